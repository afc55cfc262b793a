//! [`References`]: the objects that backups need, as garbage collection has read them from their descriptors.
//!
//! A descriptor never changes, and lists every layer. Reading all of them at each collection would hold up the continuous backup for
//! a time that grows with the size of the database and with the retention. So a writer reads each one once.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use crate::record::BackupRecord;

/// The objects that backups need, as garbage collection has read them from the descriptors. Backups are numbered here
/// in the order in which they were added.
#[derive(Default)]
pub(crate) struct References {
    backups: BTreeMap<u64, BackupRecord>,
    next_number: u64,
    /// For each object, the ranges of consecutive backups that need it. Most objects have one range.
    objects: HashMap<String, Vec<Range<u64>>>,
}

impl References {
    /// Forgets the backups that are not `listed`, and returns those of `listed` that have not been added.
    pub(super) fn keep_only<'a>(&mut self, listed: impl Iterator<Item = &'a BackupRecord>) -> Vec<&'a BackupRecord> {
        let mut unknown: BTreeMap<u64, &BackupRecord> = listed.map(|record| (record.id, record)).collect();
        // The whole record is compared: a catalog that was rebuilt or put back may use an ID again.
        self.backups.retain(|_, known| unknown.get(&known.id) == Some(&&*known));
        for known in self.backups.values() {
            unknown.remove(&known.id);
        }
        self.objects.retain(|_, runs| {
            runs.retain(|run| self.backups.range(run.clone()).next().is_some());
            !runs.is_empty()
        });
        unknown.into_values().collect()
    }

    /// Adds a backup with the keys of all its objects.
    pub(super) fn add(&mut self, record: &BackupRecord, keys: impl Iterator<Item = String>) {
        let number = self.next_number;
        self.next_number += 1;
        self.backups.insert(number, record.clone());
        for key in keys {
            let runs = self.objects.entry(key).or_default();
            match runs.last_mut() {
                Some(run) if run.end >= number => run.end = number + 1,
                _ => runs.push(number..number + 1),
            }
        }
    }

    /// Removes the keys that a backup needs.
    pub(super) fn remove_needed(&self, keys: &mut HashSet<String>) {
        keys.retain(|key| !self.objects.contains_key(key));
    }
}
