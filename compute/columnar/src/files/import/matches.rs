//! The objects whose names match a pattern: all at once, or in batches.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Interrupt;
use alluvium_executor::copy::CopyIn;
use alluvium_executor::engine::Listing;
use alluvium_objects::ObjectStore;
use alluvium_storage::object::{ForeignObject, ObjectError};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use glob::{MatchOptions, Pattern};

use super::download::failed;
use crate::execution::part::Workers;

/// The maximum number of files in one statement without NEW_FILES.
pub(super) const MAX_FILES: usize = 100_000;
/// Files of one batch.
pub(super) const BATCH_FILES: usize = 1000;
const OPTIONS: MatchOptions =
    MatchOptions { require_literal_separator: true, require_literal_leading_dot: true, case_sensitive: true };

/// The directory before the first wildcard, and the compiled pattern; `None` for a plain name. 42602 for a bad pattern.
fn compile(pattern: &str) -> Result<Option<(&str, Pattern)>> {
    let invalid = |reason: &str| {
        SqlError::new(SqlState::INVALID_NAME, format!("invalid object name \"{pattern}\"")).with_detail(reason)
    };
    // Some stores take a backslash for a slash.
    if pattern
        .split(['/', '\\'])
        .any(|part| part.is_empty() || part.starts_with('.') || part.contains(char::is_control))
    {
        return Err(invalid("No part between slashes may be empty, begin with a dot or contain a control character."));
    }
    let Some(wildcard) = pattern.find(['*', '?', '[']) else { return Ok(None) };
    let glob = Pattern::new(pattern).map_err(|error| invalid(&format!("The pattern is invalid: {}.", error.msg)))?;
    Ok(Some((pattern[..wildcard].rsplit_once('/').map_or("", |(below, _)| below), glob)))
}

/// Whether a pattern matches a key. Spark and Hadoop keep markers and unfinished parts under names that begin with `_`, so a part of the
/// key may begin with that only if a part of the pattern spells it so. A partition such as `_day=1` is no such name.
fn is_match(glob: &Pattern, key: &str) -> bool {
    let is_spelled = |part: &str| {
        let mut spelled = glob.as_str().split('/').filter(|written| written.starts_with('_'));
        spelled.any(|written| Pattern::new(written).is_ok_and(|written| written.matches(part)))
    };
    let mut hidden = key.split('/').filter(|part| part.starts_with('_') && !part.contains('='));
    glob.matches_with(key, OPTIONS) && hidden.all(is_spelled)
}

/// The objects that match, ordered by name. 58P01 if there is none.
pub(super) async fn find(store: &ObjectStore, pattern: &str) -> Result<Vec<ForeignObject>> {
    let found = match compile(pattern)? {
        None => store.find(pattern).await.map(|object| vec![object]),
        Some((below, glob)) => store.find_all(below, &|key| is_match(&glob, key), MAX_FILES + 1).await,
    };
    match found {
        Ok(found) if found.len() > MAX_FILES => Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("more than {MAX_FILES} objects match \"{pattern}\""),
        )),
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) | Err(ObjectError::NotFound { .. }) => {
            Err(SqlError::new(SqlState::UNDEFINED_FILE, format!("no object matches \"{pattern}\""))
                .with_hint("Names are relative to a named store, or else to exports/ in the server's object store."))
        }
        Err(error) => Err(failed(error)),
    }
}

/// A listing in progress.
pub(crate) struct Matches {
    listed: BoxStream<'static, Result<ForeignObject, ObjectError>>,
    glob: Option<Pattern>,
    store: ObjectStore,
    workers: Arc<Workers>,
    interrupt: Arc<Interrupt>,
}

impl Matches {
    pub(crate) fn begin(
        store: ObjectStore,
        workers: Arc<Workers>,
        pattern: &str,
        interrupt: Arc<Interrupt>,
    ) -> Result<Self> {
        let (listed, glob) = match compile(pattern)? {
            Some((below, glob)) => (store.find_below(below).map_err(failed)?.fuse().boxed(), Some(glob)),
            None => match workers.pool.wait(&interrupt, store.find(pattern))? {
                // A lookup gets the same answer for a missing bucket as for a missing object. A listing fails for the bucket.
                Err(ObjectError::NotFound { .. }) => {
                    let first = store.find_below(pattern).map_err(failed)?.take(1);
                    (first.filter(|listed| std::future::ready(listed.is_err())).fuse().boxed(), None)
                }
                found => (stream::iter([found]).boxed(), None),
            },
        };
        Ok(Self { listed, glob, store, workers, interrupt })
    }
}

impl Listing for Matches {
    fn next_batch(&mut self) -> Result<Vec<ForeignObject>> {
        let mut batch = Vec::new();
        while batch.len() < BATCH_FILES
            && let Some(found) = self.workers.pool.wait(&self.interrupt, self.listed.next())?
        {
            match found {
                Ok(object) if self.glob.as_ref().is_none_or(|glob| is_match(glob, object.key())) => batch.push(object),
                Ok(_) | Err(ObjectError::NotFound { .. }) => {}
                Err(error) => return Err(failed(error)),
            }
        }
        batch.sort_unstable_by(|a, b| a.key().cmp(b.key()));
        batch.dedup_by(|a, b| a.key() == b.key());
        Ok(batch)
    }

    fn import(&self, object: ForeignObject, copy: &mut CopyIn) -> Result<()> {
        super::feed(&self.store, &self.workers, vec![object], copy, &self.interrupt)
    }
}
