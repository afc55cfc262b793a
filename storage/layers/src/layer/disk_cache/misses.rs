//! [`Misses`]: the rule by which a piece that is read often is fetched whole. Pure.
//!
//! A miss fetches only its own frames. Once the recent misses in a piece have cost more than the piece would, the next one fetches the
//! piece. A working set thus moves into the cache, while scattered reads and a single scan displace nothing.

use super::slots::Piece;

/// Approximate counts of the frames that were fetched for each piece. All counts return to zero at the end of a period.
#[derive(Debug)]
pub(super) struct Misses {
    /// The counts, by a hash of the piece. There is one for each slot of the cache.
    frames: Vec<u16>,
    /// The most that one miss counts: half of a piece. A scan is thus cached when it is repeated twice.
    most_frames: u16,
    /// The frames that have been counted in this period.
    total_frames: u64,
}

impl Misses {
    pub fn new(slots: u32, slot_frames: u64) -> Misses {
        let most_frames = u16::try_from(slot_frames / 2).expect("a slot has few frames");
        Misses { frames: vec![0; slots.max(1) as usize], most_frames, total_frames: 0 }
    }

    /// Counts a miss of some `frames` of a piece. Returns whether the piece should be fetched whole.
    pub fn count(&mut self, piece: Piece, frames: u64) -> bool {
        // Evenly scattered misses bring a count to a third of the threshold in one period.
        if self.total_frames >= self.frames.len() as u64 * u64::from(self.most_frames) {
            self.frames.fill(0);
            self.total_frames = 0;
        }
        let weight = frames.min(self.most_frames.into());
        self.total_frames += weight;
        let position = piece.object.wrapping_add(piece.number.into()) % self.frames.len() as u64;
        let count = &mut self.frames[position as usize];
        *count += weight as u16;
        let is_due = *count >= 3 * self.most_frames;
        if is_due {
            *count = 0;
        }
        is_due
    }
}
