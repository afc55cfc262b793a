//! [`RecentKeys`]: the referenced keys of many checks, looked up together before the first check.
//!
//! A check reads the newest entry of its key before it locks the row, and again afterwards. A recent entry stands for both reads
//! while its key has not been written. The checks still run one by one, so their locks, waits and errors keep their order.

use alluvium_base::store::{Answer, Lookups};
use alluvium_storage::Lsn;

use super::ForeignKeyAccess;
use crate::Context;
use crate::table::UniqueKey;

/// The number of checks below which a shared descent does not pay for its buffers.
const MIN_CHECKS: usize = 4;
/// The maximum size of the keys and entries of one constraint. Further entries are read by their checks.
const MAX_BYTES: usize = 64 << 10;

/// The entry that a referenced key had at an LSN. The value is empty for a primary key.
#[derive(Clone, Copy)]
pub(crate) struct RecentEntry<'a> {
    pub(super) value: &'a [u8],
    pub(super) at: Lsn,
}

/// The recent entries for a list of checks.
#[derive(Default)]
pub(crate) struct RecentKeys<'a> {
    groups: Vec<Group<'a>>,
    /// For each check whose key was looked up, the number of its group and its position in that group.
    places: Vec<Option<(usize, usize)>>,
}

/// The keys of one constraint.
struct Group<'a> {
    constraint: &'a ForeignKeyAccess,
    lookups: Lookups,
    at: Lsn,
}

impl<'a> RecentKeys<'a> {
    /// Looks up the keys of some checks. Each check is a constraint and the key that it requires, if a row can have that key.
    pub(crate) fn seek(
        checks: impl ExactSizeIterator<Item = (&'a ForeignKeyAccess, Option<&'a [u8]>)>,
        cx: &Context,
    ) -> Self {
        let mut keys = Self::default();
        if checks.len() < MIN_CHECKS {
            return keys;
        }
        keys.places = checks.map(|(constraint, key)| keys.add(constraint, key?)).collect();
        for Group { constraint, lookups, at } in &mut keys.groups {
            let ForeignKeyAccess { parent, key, .. } = constraint;
            let is_primary = *key == UniqueKey::Primary;
            let seek = || cx.statement().transaction().seek_recent(parent.unique_tree(*key), lookups, !is_primary);
            *at = cx.tally.in_key(parent.unique_path(*key), is_primary, seek);
        }
        keys
    }

    fn add(&mut self, constraint: &'a ForeignKeyAccess, key: &[u8]) -> Option<(usize, usize)> {
        // The way to a partition takes locks, which must not precede the earlier checks. A period is no single key.
        if constraint.parent().is_partitioned() || constraint.period.is_some() {
            return None;
        }
        let known = self.groups.iter().position(|group| std::ptr::eq(group.constraint, constraint));
        let number = known.unwrap_or_else(|| {
            let mut lookups = Lookups::default();
            lookups.reset(MAX_BYTES);
            self.groups.push(Group { constraint, lookups, at: Lsn::ZERO });
            self.groups.len() - 1
        });
        let lookups = &mut self.groups[number].lookups;
        if lookups.is_full() {
            return None;
        }
        lookups.push(key);
        Some((number, lookups.count() - 1))
    }

    /// Returns the entry that was found for the check at a position.
    pub(crate) fn entry(&self, check: usize) -> Option<RecentEntry<'_>> {
        let (number, position) = (*self.places.get(check)?)?;
        let Group { lookups, at, .. } = &self.groups[number];
        let (_, Answer::Value(value)) = lookups.get(position)? else { return None };
        Some(RecentEntry { value, at: *at })
    }
}
