//! [`Digest`]: a fingerprint of rows that does not depend on their order.

use sha2::{Digest as _, Sha256};

/// The sum of the hashes of some lines. Equal lines have the same digest on both sides, in any order.
#[derive(Default)]
pub(crate) struct Digest {
    sum: u128,
    /// The hash of the line that has not ended yet.
    line: Sha256,
}

impl Digest {
    /// Adds text in which each line ends with a newline, as in the output of COPY. A line may continue in the next call.
    pub fn add(&mut self, text: &[u8]) {
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            self.line.update(piece);
            if piece.ends_with(b"\n") {
                let hash = std::mem::take(&mut self.line).finalize();
                let hash = hash.iter().take(16).fold(0_u128, |hash, byte| (hash << 8) | u128::from(*byte));
                self.sum = self.sum.wrapping_add(hash);
            }
        }
    }

    /// Returns the digest of a set of facts.
    pub fn of<'a>(facts: impl IntoIterator<Item = &'a String>) -> String {
        let mut digest = Self::default();
        facts.into_iter().for_each(|fact| digest.add(format!("{fact:?}\n").as_bytes()));
        digest.finish()
    }

    pub fn finish(self) -> String {
        format!("{:x}", self.sum)
    }
}
