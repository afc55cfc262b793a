//! Checks of the log archive: it equals the committed log without gaps, and no node trims past it or past its consumers.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_logstore::archive::Piece;
use alluvium_logstore::state_machine::StateMachine;
use alluvium_logstore_api::archive::{
    ARCHIVE_CONSUMER, ARCHIVE_KEY, ArchiveId, ArchivedRange, RANGE_PREFIX, archived_ranges,
};
use alluvium_storage::{BranchId, Lsn};
use bytes::Bytes;

use crate::machine::Machine;

/// Names a piece.
#[derive(Clone, Copy, Debug)]
pub struct PieceKey {
    pub archive: ArchiveId,
    pub branch: BranchId,
    pub start: Lsn,
}

impl PieceKey {
    /// `None`: the object is no piece.
    pub fn parse(key: &str) -> Option<PieceKey> {
        let parts: Vec<_> = key.split('/').collect();
        let ["log", archive, branch, _, start] = parts[..] else { return None };
        let hexadecimal = |text| u64::from_str_radix(text, 16).ok();
        let archive = ArchiveId(hexadecimal(archive)?);
        let start = Lsn(hexadecimal(start)?);
        Some(PieceKey { archive, branch: BranchId(branch.parse().ok()?), start })
    }
}

/// A node's state after its last round.
struct Seen {
    life: u64,
    archives: bool,
    applied: u64,
    first: BTreeMap<BranchId, Lsn>,
    consumers: BTreeMap<BranchId, BTreeSet<String>>,
}

/// See the module.
#[derive(Default)]
pub struct Trimming {
    /// The highest position that each consumer has ever sent.
    reported: BTreeMap<(BranchId, String), Lsn>,
    /// Each branch's latest archived range, with its version.
    ranges: BTreeMap<BranchId, (u64, ArchivedRange)>,
    /// Where each piece that is there ends, by where it starts.
    pieces: BTreeMap<(BranchId, Lsn), Lsn>,
    /// Up to where nodes have trimmed before there was an archive.
    before: BTreeMap<BranchId, Lsn>,
    /// When a consumer was last seen to have let a log go: at which applied index. It may have come back since.
    let_go: BTreeMap<(BranchId, String), u64>,
    /// Branches whose streams may have been dropped. Nothing of them needs to be kept.
    dropped_streams: BTreeSet<BranchId>,
    /// By node.
    seen: BTreeMap<u64, Seen>,
}

impl Trimming {
    /// A consumer is about to say that it needs nothing before a position.
    pub fn reported(&mut self, branch: BranchId, consumer: &str, durable: Lsn) {
        if durable < Lsn::MAX {
            let position = self.reported.entry((branch, consumer.to_owned())).or_default();
            *position = durable.max(*position);
        }
    }

    /// A page server is about to drop a branch's stream.
    pub fn drop_stream(&mut self, branch: BranchId) {
        self.dropped_streams.insert(branch);
    }

    /// A piece has been written: what it holds.
    pub fn archived(&mut self, key: &PieceKey, bytes: Bytes) -> Piece {
        let PieceKey { archive, branch, start } = *key;
        let piece = Piece::decode(archive, branch, start, bytes);
        let piece = piece.unwrap_or_else(|error| panic!("the piece of {branch} at {start}: {error}"));
        let before = self.pieces.insert((branch, start), piece.end_lsn());
        assert!(
            before.is_none() || self.dropped_streams.contains(&branch),
            "the piece of {branch} at {start} is written twice"
        );
        // Readers and the retention take every piece from the range's beginning on for a link of one chain.
        let begin = self.begin(branch);
        if start >= begin {
            let earlier = self.pieces.range((branch, begin)..(branch, start)).next_back();
            let within = self.pieces.range((branch, start.advance(1))..(branch, piece.end_lsn())).next();
            let overlapped = earlier.filter(|(_, end)| **end > start).or(within);
            assert!(overlapped.is_none(), "the piece of {branch} at {start} overlaps {overlapped:?}");
        }
        piece
    }

    /// A piece is deleted.
    pub fn dropped(&mut self, key: &PieceKey) {
        let PieceKey { branch, start, .. } = *key;
        let begin = self.ranges.get(&branch).map_or(Lsn::ZERO, |(_, range)| range.begin);
        let is_dropped = self.dropped_streams.contains(&branch);
        assert!(
            start < begin || is_dropped,
            "the piece of {branch} at {start} is deleted, but the archive begins at {begin}"
        );
        self.pieces.remove(&(branch, start));
    }

    /// Before this, a branch need not be readable.
    pub fn begin(&self, branch: BranchId) -> Lsn {
        if self.dropped_streams.contains(&branch) {
            return Lsn::MAX;
        }
        let range = self.ranges.get(&branch).map_or(Lsn::ZERO, |(_, range)| range.begin);
        range.max(self.before.get(&branch).copied().unwrap_or_default())
    }

    /// Up to where the map says that a branch is archived.
    pub fn range_end(&self, branch: BranchId) -> Lsn {
        if self.dropped_streams.contains(&branch) {
            return Lsn::MAX;
        }
        self.ranges.get(&branch).map_or(Lsn::ZERO, |(_, range)| range.end)
    }

    /// How far the pieces of a branch reach without a gap.
    fn archived_until(&self, branch: BranchId) -> Lsn {
        let mut until = self.ranges.get(&branch).map_or(Lsn::ZERO, |(_, range)| range.begin);
        while let Some(end) = self.pieces.get(&(branch, until)) {
            until = *end;
        }
        until
    }

    /// A node has worked: what it has trimmed was archived, and read by all who had said that they read.
    pub fn node_worked(&mut self, machine: &Machine) {
        let Some(node) = &machine.node else { return };
        self.follow_ranges(node.machine());
        let archives = node.machine().metadata(ARCHIVE_KEY).is_some();
        let before = self.seen.remove(&machine.id).filter(|seen| seen.life == machine.life);
        let applied = node.machine().applied_index();
        let mut first = BTreeMap::new();
        let mut consumers = BTreeMap::new();
        for (branch, state) in node.machine().branches() {
            let begin = node.first_lsn(branch);
            let names: BTreeSet<String> = state.consumers.keys().cloned().collect();
            let known = before.as_ref().and_then(|seen| seen.consumers.get(&branch));
            for gone in known.into_iter().flat_map(|known| known - &names) {
                let let_go = self.let_go.entry((branch, gone)).or_default();
                *let_go = applied.max(*let_go);
            }
            let begun = before.as_ref().and_then(|seen| seen.first.get(&branch)).copied().unwrap_or_default();
            if begin > begun && !self.dropped_streams.contains(&branch) {
                let archived_before = before.as_ref().is_none_or(|seen| seen.archives);
                self.trimmed(machine.id, branch, begin, archives && archived_before);
                let readers = known.into_iter().flat_map(|known| known & &names);
                for reader in readers.filter(|reader| reader != ARCHIVE_CONSUMER) {
                    // Who was sent a snapshot has not seen that it was away in between.
                    let let_go = self.let_go.get(&(branch, reader.clone())).copied().unwrap_or_default();
                    if before.as_ref().is_some_and(|seen| let_go > seen.applied) {
                        continue;
                    }
                    let holds = self.reported.get(&(branch, reader.clone())).copied().unwrap_or_default();
                    let id = machine.id;
                    assert!(
                        begin <= holds,
                        "node {id} trims {branch} up to {begin}, and {reader} holds it up to {holds}"
                    );
                }
            }
            first.insert(branch, begin);
            consumers.insert(branch, names);
        }
        self.seen.insert(machine.id, Seen { life: machine.life, archives, applied, first, consumers });
    }

    fn trimmed(&mut self, node: u64, branch: BranchId, begin: Lsn, archives: bool) {
        if !archives {
            let before = self.before.entry(branch).or_default();
            *before = begin.max(*before);
            return;
        }
        let archived = self.archived_until(branch);
        let excused = self.before.get(&branch).copied().unwrap_or_default();
        assert!(
            begin <= archived.max(excused),
            "node {node} trims {branch} up to {begin}, which is archived up to {archived} only"
        );
    }

    fn follow_ranges(&mut self, state: &StateMachine) {
        let listed: Vec<_> =
            state.metadata_with_prefix(RANGE_PREFIX).map(|(key, value)| (key.clone(), value.clone())).collect();
        for found in archived_ranges(&listed) {
            let (branch, range, version) = found.expect("the archiver's own");
            let is_known = self.ranges.get(&branch).is_some_and(|(known, _)| *known >= version);
            if is_known || self.dropped_streams.contains(&branch) {
                continue;
            }
            if let Some((_, known)) = self.ranges.get(&branch) {
                let grows = range.archive == known.archive && range.begin >= known.begin && range.end >= known.end;
                assert!(grows, "the archive of {branch}: {known:?} is followed by {range:?}");
            }
            self.ranges.insert(branch, (version, range));
            let held = self.archived_until(branch);
            assert!(held >= range.end, "{branch} is said to be archived up to {}, and is up to {held}", range.end);
        }
    }
}
