//! [`Differences`]: the rows of a table that differ between two snapshots. Writers do no work to record them.

use std::collections::BTreeSet;
use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange, Statement, Store, changed_ranges};
use alluvium_storage::TreeId;

/// A callback that receives a row's key, and its stored forms before and after. A form is `None` where the row does not exist.
pub(super) type EachDifference<'a> = &'a mut dyn FnMut(&[u8], Option<&[u8]>, Option<&[u8]>) -> Result<()>;

/// A tree whose written keys the store records, and whose writers may be slowed down. Both end when this is dropped.
pub(super) struct Watch<'a> {
    store: &'a dyn Store,
    tree: TreeId,
}

impl<'a> Watch<'a> {
    pub fn new(store: &'a dyn Store, tree: TreeId) -> Result<Self> {
        store.changed_keys().map_or(Ok(()), |keys| keys.follow(tree))?;
        Ok(Self { store, tree })
    }

    /// Slows down the commits that write the tree. A higher level slows them more.
    pub fn slow_writers(&self, level: u32) {
        self.store.slow_writers(self.tree, level);
    }

    /// Returns the differences between two snapshots, without reading a row yet.
    pub fn between<'s>(&self, before: &'s Statement, after: &'s Statement) -> Result<Differences<'s>> {
        let since = before.snapshot_lsn()?;
        let until = after.snapshot_lsn()?;
        assert!(since <= until, "a round goes back from snapshot {since:?} to {until:?}");
        let mut keys = BTreeSet::new();
        let mut note = |key: &[u8]| _ = keys.insert(key.to_vec());
        // The store remembers a bounded number of written keys. Without them, the leaves of both snapshots are compared.
        let is_known = since == until
            || self.store.changed_keys().is_some_and(|written| written.between(self.tree, since, until, &mut note));
        Ok(Differences { tree: self.tree, before, after, keys: is_known.then_some(keys) })
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.slow_writers(0);
        if let Some(keys) = self.store.changed_keys() {
            keys.unfollow(self.tree);
        }
    }
}

/// The changes of one tree between two snapshots.
pub(super) struct Differences<'s> {
    tree: TreeId,
    pub before: &'s Statement,
    pub after: &'s Statement,
    /// The written keys, unless there were too many for the store to remember.
    keys: Option<BTreeSet<Vec<u8>>>,
}

impl Differences<'_> {
    /// Returns the greatest possible number of changed rows. With `None`, finding them takes a time that grows with the table.
    pub fn bound(&self) -> Option<usize> {
        self.keys.as_ref().map(BTreeSet::len)
    }

    /// Calls `differs` for each changed row, in the order of the keys. Each write gives a row a new version, so the stored forms also
    /// differ if only a long value has changed.
    pub fn for_each(&self, differs: EachDifference<'_>) -> Result<()> {
        let Some(keys) = &self.keys else {
            let old_leaves = self.before.leaves(self.tree);
            let ranges = changed_ranges(old_leaves, self.after.leaves(self.tree), self.before.snapshot_lsn()?)?;
            return ranges.into_iter().try_for_each(|range| self.compare(range, differs));
        };
        keys.iter().try_for_each(|key| {
            let bound = Bound::Included(key.clone().into());
            self.compare(KeyRange { lower: bound.clone(), upper: bound }, differs)
        })
    }

    /// Merges the scans of one range at both snapshots.
    fn compare(&self, range: KeyRange, differs: EachDifference<'_>) -> Result<()> {
        let mut before = self.before.scan(self.tree, range.clone(), Direction::Forward)?;
        let mut after = self.after.scan(self.tree, range, Direction::Forward)?;
        let mut has_old = before.advance()?;
        let mut has_new = after.advance()?;
        while has_old || has_new {
            alluvium_base::supervision::poll()?;
            let takes_old = has_old && (!has_new || before.key() <= after.key());
            let takes_new = has_new && (!has_old || after.key() <= before.key());
            let old = takes_old.then(|| before.value());
            let new = takes_new.then(|| after.value());
            // A written key can have no difference, for example if its row was inserted and deleted between the snapshots.
            if old != new {
                differs(if takes_old { before.key() } else { after.key() }, old, new)?;
            }
            if takes_old {
                has_old = before.advance()?;
            }
            if takes_new {
                has_new = after.advance()?;
            }
        }
        Ok(())
    }
}
