//! [`RowTypeHistory`]: the attributes that row types have had while the routines of a session run.
//!
//! All running calls share one history, because a row that a callee has made can reach its caller after the change of its type has been
//! rolled back. The history is emptied when the outermost call ends.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::DataType;
use parking_lot::Mutex;

/// The maximum number of attributes in all recorded versions together.
const MAX_ATTRIBUTES: usize = 100_000;

/// The number, the name and the type of an attribute. The number stays when other attributes are dropped.
pub(crate) type Attribute<'a> = (usize, &'a str, DataType);

/// The attributes that a row type has had for a while.
#[derive(Clone)]
pub(crate) struct Version {
    attributes: Arc<[(usize, String, DataType)]>,
    /// The number of the last change that has replaced this version.
    replaced_by: u64,
}

impl Version {
    pub fn attributes(&self) -> Vec<Attribute<'_>> {
        self.attributes.iter().map(|(number, name, data_type)| (*number, name.as_str(), *data_type)).collect()
    }
}

#[derive(Default)]
struct Recorded {
    versions: BTreeMap<Oid, Vec<Version>>,
    attribute_count: usize,
    /// A range that includes every object of which a version was left out for lack of room. A set would grow without a bound. The
    /// price is that the unchanged objects within the range count as incomplete too.
    incomplete: Option<RangeInclusive<Oid>>,
}

impl Recorded {
    fn insert(&mut self, object: Oid, attributes: &[Attribute<'_>], replaced_by: u64) {
        let mut known = self.versions.get_mut(&object).into_iter().flatten();
        if let Some(same) = known.find(|known| known.attributes() == attributes) {
            same.replaced_by = replaced_by;
            return;
        }
        // A version without attributes also takes room.
        let count = attributes.len().max(1);
        if self.attribute_count + count > MAX_ATTRIBUTES {
            let (first, last) = self.incomplete.take().map_or((object, object), RangeInclusive::into_inner);
            self.incomplete = Some(first.min(object)..=last.max(object));
            return;
        }
        self.attribute_count += count;
        let owned = attributes.iter().map(|(number, name, data_type)| (*number, (*name).to_owned(), *data_type));
        self.versions.entry(object).or_default().push(Version { attributes: owned.collect(), replaced_by });
    }
}

/// The versions of row types that have been replaced since the session's outermost running call began.
#[derive(Default)]
pub struct RowTypeHistory {
    /// The number of recorded changes. It is zero while the history is empty.
    changes: AtomicU64,
    recorded: Mutex<Recorded>,
}

/// The part of a [`RowTypeHistory`] that has been recorded since one call began.
pub struct CallHistory {
    history: Arc<RowTypeHistory>,
    /// The number of changes that preceded the call.
    start: u64,
}

impl CallHistory {
    /// Begins a call. The running calls are counted by their references to `history`, so the session itself must hold exactly one.
    pub fn begin(history: &Arc<RowTypeHistory>) -> Self {
        Self { history: Arc::clone(history), start: history.changes.load(Ordering::Relaxed) }
    }

    /// Returns a number that is zero until a row type changes during the call, and grows with each change.
    #[inline]
    pub fn changes(&self) -> u64 {
        self.history.changes.load(Ordering::Relaxed) - self.start
    }

    /// Returns whether no other call of the session is running.
    fn is_outermost(&self) -> bool {
        Arc::strong_count(&self.history) == 2
    }

    /// Records that the catalog `after` has replaced `before`. Several calls may record the same change.
    pub fn record(&self, before: &Catalog, after: &Catalog) {
        for object in before.changed_row_types(after) {
            let mut recorded = self.history.recorded.lock();
            // A rollback can bring a dropped object back. It then has these same attributes, unless it has had others.
            if after.attributes(object).is_none() && !recorded.versions.contains_key(&object) {
                continue;
            }
            let number = self.history.changes.fetch_add(1, Ordering::Relaxed) + 1;
            recorded.insert(object, &before.attributes(object).unwrap_or_default(), number);
        }
    }

    /// Returns the versions of an object that have been replaced during the call, or `None` if some may not have been recorded.
    pub(crate) fn versions(&self, object: Oid) -> Option<Vec<Version>> {
        let recorded = self.history.recorded.lock();
        if recorded.incomplete.as_ref().is_some_and(|objects| objects.contains(&object)) {
            return None;
        }
        let versions = recorded.versions.get(&object).into_iter().flatten();
        Some(versions.filter(|version| version.replaced_by > self.start).cloned().collect())
    }
}

impl Drop for CallHistory {
    fn drop(&mut self) {
        if self.is_outermost() && self.history.changes.load(Ordering::Relaxed) > 0 {
            *self.history.recorded.lock() = Recorded::default();
            self.history.changes.store(0, Ordering::Relaxed);
        }
    }
}

/// Returns the error for a row whose type has versions that may not have been recorded.
pub(crate) fn history_overflow() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many changes of row types in one call")
        .with_detail(format!("A call remembers at most {MAX_ATTRIBUTES} attributes of replaced row types."))
        .with_hint("Divide the schema changes among several calls.")
}
