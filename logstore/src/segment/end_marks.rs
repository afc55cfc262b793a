//! Durable-end marks, which reveal a truncated log at startup.
//!
//! Each record says that those before it were durable. Of the last group none does, and damage to it looks like a write that was
//! torn when the machine stopped: to cut it off would be to forget what was acknowledged. So two marks stand far behind, in
//! the last sectors of the same file, written in turns:
//!
//! ```text
//!  [head][entry] … [entry]         unused, at least 1/16 of the file or 1 MiB          [mark][mark]
//!                         └ the log ends here                              "all up to there was durable" ┘
//! ```
//!
//! No append waits for a mark. One is written after a tick in which something became durable; the next group's sync makes
//! it durable as well, and if none comes for a while, one of its own does.
//!
//! **What it cannot tell.** The machine stops right after an acknowledgement, before the mark is durable, *and* a write that went
//! astray has hit just that group. Nothing local could tell this from a torn write but a second sync on the way of each commit.
//! Raft could: a node that may have forgotten something would not vote before it has heard from all others. But after a power
//! cut that is every node, and three of which one does not come back would stand still for good. That happens; the other takes a
//! stray write, a power cut within the same moment and the absence of the node that has the group as well. A leader that is
//! still there does know what was acknowledged, and tells (`Node::step`).

/// A sector is written whole or not at all.
const SECTOR_BYTES: u64 = 512;
const PLACES: u64 = 2;
/// The maximum gap reserved between a segment's records and its end marks. It exceeds the size of a single disk write.
const MAX_DISTANCE_BYTES: u64 = 1 << 20;

/// Returns the offset of the durable-end markers in a segment file of this length.
pub(super) fn begin(length_bytes: u64) -> u64 {
    length_bytes.saturating_sub(PLACES * SECTOR_BYTES)
}

/// Returns the offset at which a segment's `number`th durable-end marker is written.
pub(super) fn place(length_bytes: u64, number: u64) -> u64 {
    begin(length_bytes) + number % PLACES * SECTOR_BYTES
}

/// Returns the space available for records in a segment of this length, excluding the durable-end markers.
pub(super) fn room(length_bytes: u64) -> u64 {
    begin(length_bytes).saturating_sub(MAX_DISTANCE_BYTES.min(length_bytes / 16))
}

/// Returns the minimum segment length that has `bytes` of space for records.
pub(super) fn length_with_room(bytes: u64) -> u64 {
    let bytes = bytes + PLACES * SECTOR_BYTES;
    bytes + MAX_DISTANCE_BYTES.min(bytes.div_ceil(15))
}
