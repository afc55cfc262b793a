//! [`Window`]: the messages that have been sent to a compute after the last checkpoint.

use alluvium_protocol::gateway::{WINDOW_BYTES, header};
use bytes::{Buf, BytesMut};

/// The messages that the next compute gets again.
#[derive(Default)]
pub(super) struct Window {
    /// Whole frames, oldest first.
    frames: BytesMut,
    count: u64,
    /// The numbers of leading messages that have been on a lost compute at least once, and at least twice.
    lost_once: u64,
    lost_twice: u64,
    /// The number of leading messages up to the last substitute for a Query that may have several statements.
    until_script: u64,
}

impl Window {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn is_full(&self) -> bool {
        self.frames.len() >= WINDOW_BYTES
    }

    pub fn frames(&self) -> &[u8] {
        &self.frames
    }

    pub fn push(&mut self, frame: &[u8]) {
        // Checkpoints count messages, so a partial frame would shift all later answers.
        assert_eq!(header(frame).map(|(_, size)| size), Some(frame.len()), "the window holds whole frames");
        self.frames.extend_from_slice(frame);
        self.count += 1;
    }

    /// Removes the oldest message after `inspect` has seen it. Returns `None` if there is none.
    pub fn pop(&mut self, inspect: impl FnOnce(&[u8])) -> Option<()> {
        let (_, size) = header(&self.frames)?;
        inspect(&self.frames[..size]);
        self.frames.advance(size);
        self.count -= 1;
        assert_eq!(self.count == 0, self.frames.is_empty(), "the window counts {} messages", self.count);
        self.lost_once = self.lost_once.saturating_sub(1);
        self.lost_twice = self.lost_twice.saturating_sub(1);
        self.until_script = self.until_script.saturating_sub(1);
        Some(())
    }

    /// Notes that the compute which had these messages has been lost.
    pub fn note_loss(&mut self) {
        assert!(self.lost_once <= self.count, "{} of {} messages were lost", self.lost_once, self.count);
        self.lost_twice = self.lost_once;
        self.lost_once = self.count;
    }

    /// Notes that the last message is the substitute for a Query that may have several statements.
    pub fn note_script(&mut self) {
        self.until_script = self.count;
    }

    /// Whether a message that cannot be sent again may have begun a transaction block. `is_in_block` refers to the checkpoint.
    pub fn may_hide_begin(&self, is_in_block: bool) -> bool {
        // If the script is the first message in a block, that block is lost in any case.
        self.until_script > u64::from(is_in_block)
    }

    pub fn lost_once(&self) -> u64 {
        self.lost_once
    }

    pub fn lost_twice(&self) -> u64 {
        self.lost_twice
    }

    pub fn shrink(&mut self) {
        self.frames = BytesMut::from(&self.frames[..]);
    }
}
