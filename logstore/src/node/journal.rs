//! [`Journal`]: the recent changes of the state machine, so that a reader's work follows the changes and not the size of the state.
//!
//! The journal is kept in memory, and is bounded. A reader that is further behind than the journal reaches reads everything again.

use std::collections::VecDeque;

/// The number of changes of keys that are remembered.
pub(crate) const MAX_CHANGES: usize = 4096;

/// The changes that one node has applied recently. All indexes are Raft entry indexes.
#[derive(Default)]
pub(crate) struct Journal {
    /// The journal has every change after this index.
    complete_after: u64,
    /// The changed keys with the indexes of their entries, oldest first.
    keys: VecDeque<(u64, String)>,
    /// The last entry that has changed a stream, its epoch or its consumers.
    streams_changed_at: u64,
}

impl Journal {
    /// Forgets all changes, because the state has been replaced by that at `index`.
    pub(crate) fn restart_at(&mut self, index: u64) {
        *self = Journal { complete_after: index, keys: VecDeque::new(), streams_changed_at: index };
    }

    /// Records that the entry at `index` has set or removed a key.
    pub(crate) fn note_key(&mut self, index: u64, key: String) {
        if self.keys.len() == MAX_CHANGES {
            self.complete_after = self.keys.pop_front().expect("the journal is full").0;
        }
        self.keys.push_back((index, key));
    }

    /// Records that the entry at `index` may have changed a stream.
    pub(crate) fn note_streams(&mut self, index: u64) {
        self.streams_changed_at = index;
    }

    /// The index of the last change.
    pub(crate) fn newest(&self) -> u64 {
        self.keys.back().map_or(self.complete_after, |(index, _)| *index).max(self.streams_changed_at)
    }

    /// The keys that have changed after `index`, with repetitions. `None` if the journal does not reach back so far.
    pub(crate) fn keys_after(&self, index: u64) -> Option<impl Iterator<Item = &str>> {
        let later = self.keys.iter().rev().take_while(move |(changed_at, _)| *changed_at > index);
        (index >= self.complete_after).then(|| later.map(|(_, key)| key.as_str()))
    }

    /// Whether a key that `matters` may have changed after `index`.
    pub(crate) fn may_have_key_after(&self, index: u64, matters: impl Fn(&str) -> bool) -> bool {
        self.keys_after(index).is_none_or(|mut keys| keys.any(matters))
    }

    /// Whether a stream may have changed after `index`.
    pub(crate) fn may_have_streams_after(&self, index: u64) -> bool {
        self.streams_changed_at > index
    }
}
