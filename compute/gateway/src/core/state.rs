//! [`State`]: the copy of a session's state, as its compute has reported it.

use std::collections::BTreeMap;

/// The estimated memory of an entry besides its key and its value.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// The state from which a session resumes.
#[derive(Default)]
pub(super) struct State {
    pub seal: Vec<u8>,
    pub pin: Option<String>,
    pub idle_limit_ms: u64,
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
    entry_bytes: usize,
    /// The body of the unnamed statement's Parse message. It is empty if there is none.
    unnamed: Vec<u8>,
    /// Whether the state has been dropped for lack of memory. Later changes are then ignored.
    is_dropped: bool,
}

impl State {
    pub fn entries(&self) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.entries
    }

    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        let size = |value: &[u8]| key.len() + value.len() + ENTRY_OVERHEAD_BYTES;
        if let Some(earlier) = self.entries.remove(key) {
            self.entry_bytes -= size(&earlier);
        }
        if let Some(value) = value.filter(|_| !self.is_dropped) {
            self.entry_bytes += size(value);
            self.entries.insert(key.to_vec(), value.to_vec());
        }
    }

    pub fn unnamed(&self) -> Option<&[u8]> {
        (!self.unnamed.is_empty()).then_some(&self.unnamed)
    }

    pub fn set_unnamed(&mut self, parse: Option<&[u8]>) {
        self.unnamed = parse.filter(|_| !self.is_dropped).unwrap_or_default().to_vec();
    }

    pub fn bytes(&self) -> usize {
        self.entry_bytes + self.unnamed.len()
    }

    pub fn is_dropped(&self) -> bool {
        self.is_dropped
    }

    pub fn drop_all(&mut self) {
        *self = State { is_dropped: true, ..State::default() };
    }
}
