//! The stored record of a primary's gateways.
//!
//! It is a sequence of little-endian numbers of 64 bits, after the ID of the branch and a zero byte. Each gateway has its ID, its
//! tenure, the count of its unacknowledged terminations, and the numbers of those sessions.

use std::collections::BTreeMap;

use super::{Gateway, Kind, Roster};

impl Roster {
    /// Whether the record must be read before the roster is used.
    pub fn is_unread(&self) -> bool {
        self.kind == Kind::Unread
    }

    /// Awaits the gateways of a stored record, unless one has been read already. A record that is damaged, or is inherited from
    /// another branch, has no tenures. No earlier session can then resume.
    pub fn read_record(&mut self, branch: &str, record: &[u8]) {
        if self.is_unread() {
            self.kind = Kind::Primary;
            self.gateways = decode(branch, record).unwrap_or_default();
        }
    }

    /// Whether the record has changes that are not known to be durable.
    pub fn has_changes(&self) -> bool {
        self.stored_version < self.version
    }

    /// Returns the record and its version, if it [has changes](Roster::has_changes).
    pub fn changed_record(&self, branch: &str) -> Option<(Vec<u8>, u64)> {
        if !self.has_changes() {
            return None;
        }
        let mut record = [branch.as_bytes(), b"\0"].concat();
        for (id, gateway) in &self.gateways {
            let head = [*id, gateway.tenure, gateway.terminated.len() as u64];
            record.extend(head.iter().chain(&gateway.terminated).flat_map(|number| number.to_le_bytes()));
        }
        Some((record, self.version))
    }

    /// Notes that a version of the record is durable.
    pub fn note_stored(&mut self, version: u64) {
        assert!(version <= self.version, "version {version} follows {}", self.version);
        self.stored_version = self.stored_version.max(version);
    }
}

fn decode(branch: &str, record: &[u8]) -> Option<BTreeMap<u64, Gateway>> {
    let (numbers, rest) = record.strip_prefix(branch.as_bytes())?.strip_prefix(b"\0")?.as_chunks::<8>();
    let mut numbers = numbers.iter().map(|bytes| u64::from_le_bytes(*bytes));
    let mut gateways = BTreeMap::new();
    while let Some(id) = numbers.next() {
        let mut gateway = Gateway { is_awaited: true, ..Gateway::new(numbers.next()?, 0) };
        for _ in 0..numbers.next()? {
            gateway.terminated.insert(numbers.next()?);
        }
        gateways.insert(id, gateway);
    }
    rest.is_empty().then_some(gateways)
}
