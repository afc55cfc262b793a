//! [`CatalogHistory`]: the catalog rows written by recent commits. A cached catalog is updated from them, without
//! reading the whole tree.

use std::collections::VecDeque;

use alluvium_base::store::CatalogDelta;
use alluvium_storage::Lsn;
use bytes::Bytes;

/// The maximum number of keys in the history. A cached catalog that is further behind is read again in full.
const KEYS_LIMIT: usize = 16_384;

/// The catalog rows written by recent commits, from which cached catalogs are updated. It is protected by the
/// sequencer's mutex.
pub(super) struct CatalogHistory {
    /// The LSN after which every catalog change is recorded in `commits`.
    complete_after: Lsn,
    /// The LSN and the written keys of each commit, oldest first.
    commits: VecDeque<(Lsn, Vec<Bytes>)>,
    keys: usize,
}

impl CatalogHistory {
    /// The history of a store that starts at an LSN.
    pub(super) fn new(start: Lsn) -> Self {
        Self { complete_after: start, commits: VecDeque::new(), keys: 0 }
    }

    /// Records the keys that a commit has written. `keys` is `None` if there are too many to list.
    pub(super) fn record(&mut self, commit: Lsn, keys: Option<Vec<Bytes>>) {
        let Some(keys) = keys.filter(|keys| keys.len() <= KEYS_LIMIT) else {
            *self = Self::new(commit);
            return;
        };
        self.keys += keys.len();
        self.commits.push_back((commit, keys));
        while self.keys > KEYS_LIMIT
            && let Some((lsn, keys)) = self.commits.pop_front()
        {
            self.complete_after = lsn;
            self.keys -= keys.len();
        }
    }

    /// The changes of commits after `after` and up to `until`; `None` if they are no longer known.
    pub(super) fn between(&self, after: Lsn, until: Lsn) -> Option<CatalogDelta> {
        if after < self.complete_after {
            return None;
        }
        let commits = self.commits.iter().filter(|(lsn, _)| *lsn > after && *lsn <= until);
        let version = commits.clone().map(|(lsn, _)| *lsn).next_back().unwrap_or(after);
        let mut keys: Vec<Bytes> = commits.flat_map(|(_, keys)| keys).cloned().collect();
        keys.sort_unstable();
        keys.dedup();
        Some(CatalogDelta { version, keys })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(range: std::ops::Range<u32>) -> Vec<Bytes> {
        range.map(|key| Bytes::copy_from_slice(&key.to_be_bytes())).collect()
    }

    #[test]
    fn tells_each_changed_key_once_and_admits_what_it_has_forgotten() {
        let mut history = CatalogHistory::new(Lsn(10));
        assert_eq!(history.between(Lsn(9), Lsn(50)), None);
        history.record(Lsn(20), Some(keys(0..3)));
        history.record(Lsn(30), Some(keys(2..5)));
        let delta = |version, range| Some(CatalogDelta { version: Lsn(version), keys: keys(range) });
        assert_eq!(history.between(Lsn(10), Lsn(30)), delta(30, 0..5));
        assert_eq!(history.between(Lsn(10), Lsn(29)), delta(20, 0..3));
        assert_eq!(history.between(Lsn(30), Lsn(99)), delta(30, 0..0));
        history.record(Lsn(40), Some(keys(0..KEYS_LIMIT as u32)));
        assert_eq!(history.between(Lsn(29), Lsn(40)), None);
        assert_eq!(history.between(Lsn(30), Lsn(40)), delta(40, 0..KEYS_LIMIT as u32));
        history.record(Lsn(50), None);
        assert_eq!(history.between(Lsn(40), Lsn(50)), None);
        assert_eq!(history.between(Lsn(50), Lsn(50)), delta(50, 0..0));
    }
}
