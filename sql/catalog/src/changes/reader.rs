//! [`ChangeReader`]: a cursor of the change feed that decodes the changes.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{DescriptionId, FeedCommit, FeedCursor};
use alluvium_storage::Lsn;
use hashbrown::HashMap;

use super::{Change, Description};

/// The limit on the stored size of the table descriptions that one reader caches. Beyond it, all descriptions are read
/// again.
const CACHE_BYTES: usize = 8 << 20;

/// A cursor over the change feed that decodes the changes. It waits and fails in the same cases as [`FeedCursor`].
pub struct ChangeReader {
    cursor: Box<dyn FeedCursor>,
    descriptions: HashMap<DescriptionId, Arc<Description>>,
    cached_bytes: usize,
}

impl ChangeReader {
    /// A reader of the commits that a cursor has yet to return.
    pub fn new(cursor: Box<dyn FeedCursor>) -> Self {
        Self { cursor, descriptions: HashMap::new(), cached_bytes: 0 }
    }

    /// Returns the next commit, or `None` if there is none yet. As in [`FeedCursor::next_commit`], unread changes of
    /// the previous commit are skipped.
    pub fn next_commit(&mut self) -> Result<Option<FeedCommit>> {
        self.cursor.next_commit()
    }

    /// Returns a position below which all commits have been returned, as [`FeedCursor::position`] does.
    pub fn position(&self) -> Lsn {
        self.cursor.position()
    }

    /// The next change of the last commit, with its position. Equal descriptions are usually the same `Arc`, but not always.
    pub fn next_change(&mut self) -> Result<Option<(Lsn, Change)>> {
        let Some(change) = self.cursor.next_change()? else { return Ok(None) };
        let descriptions = change.descriptions.iter().map(|id| self.description(*id)).collect::<Result<_>>()?;
        Ok(Some((change.lsn, Change::decode(&change.bytes, descriptions)?)))
    }

    fn description(&mut self, id: DescriptionId) -> Result<Arc<Description>> {
        if let Some(known) = self.descriptions.get(&id) {
            return Ok(Arc::clone(known));
        }
        let bytes = self.cursor.description(id)?;
        let description = Arc::new(Description::decode(&bytes)?);
        self.cached_bytes += bytes.len();
        if self.cached_bytes > CACHE_BYTES {
            self.descriptions.clear();
            self.cached_bytes = bytes.len();
        }
        self.descriptions.insert(id, Arc::clone(&description));
        Ok(description)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::store::FeedChange;
    use bytes::Bytes;

    use super::*;

    /// A feed without commits, in which every description has these bytes.
    struct Described(Bytes);

    impl FeedCursor for Described {
        fn next_commit(&mut self) -> Result<Option<FeedCommit>> {
            Ok(None)
        }

        fn next_change(&mut self) -> Result<Option<FeedChange>> {
            Ok(None)
        }

        fn description(&mut self, _: DescriptionId) -> Result<Bytes> {
            Ok(self.0.clone())
        }

        fn position(&self) -> Lsn {
            Lsn::ZERO
        }
    }

    #[test]
    fn descriptions_are_checked_and_their_cache_is_bounded() {
        let table = r#"{"oid":1,"schema":"s","name":"t","identity":"Full","columns":[]}"#;
        let stored = |ancestors: &str| format!(r#"{{"table":{table},"ancestors":[{ancestors}],"publications":[]}}"#);
        let unsound = stored(&format!(r#"{{"table":{table},"positions":[0]}}"#));
        assert_eq!(Description::decode(unsound.as_bytes()).unwrap_err().code(), "XX001");

        let mut bytes = stored("").into_bytes();
        bytes.resize(CACHE_BYTES / 2, b' ');
        let mut reader = ChangeReader::new(Box::new(Described(bytes.into())));
        for (number, cached) in [(0, 1), (1, 2), (0, 2), (2, 1)] {
            reader.description(DescriptionId { tree: Default::default(), number }).unwrap();
            assert_eq!(reader.descriptions.len(), cached);
        }
    }
}
