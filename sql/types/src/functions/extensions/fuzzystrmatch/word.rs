//! [`Word`]: a position in a word, from which the phonetic codes look at the letters around it.

/// A word in upper case, and the position of the letter that is being encoded.
pub(super) struct Word {
    bytes: Vec<u8>,
    pub at: usize,
}

impl Word {
    pub fn new(text: &str) -> Self {
        Self { bytes: text.as_bytes().to_ascii_uppercase(), at: 0 }
    }

    /// The number of bytes after the position.
    pub fn left(&self) -> usize {
        self.bytes.len().saturating_sub(self.at + 1)
    }

    /// The byte at a distance from the position; 0 outside the word.
    pub fn get(&self, offset: isize) -> u8 {
        self.at.checked_add_signed(offset).and_then(|at| self.bytes.get(at)).copied().unwrap_or(0)
    }

    /// Returns whether the byte at `offset` from the current position is one of `letters`.
    pub fn is(&self, offset: isize, letters: &str) -> bool {
        letters.as_bytes().contains(&self.get(offset))
    }

    /// Returns whether one of the `|`-separated alternatives begins at `offset` from the current position. The word is
    /// treated as padded with spaces.
    pub fn has(&self, offset: isize, alternatives: &str) -> bool {
        let Some(start) = self.at.checked_add_signed(offset) else { return false };
        let rest = || self.bytes.iter().skip(start).copied().chain(std::iter::repeat(b' '));
        alternatives.split('|').any(|wanted| wanted.bytes().zip(rest()).all(|(wanted, found)| wanted == found))
    }

    /// Whether the word begins with one of some alternatives.
    pub fn begins(&self, alternatives: &str) -> bool {
        self.has(-self.at.cast_signed(), alternatives)
    }

    /// Whether the word ends with one of some alternatives.
    pub fn ends(&self, alternatives: &str) -> bool {
        alternatives.split('|').any(|wanted| self.bytes.ends_with(wanted.as_bytes()))
    }
}
