//! The positions of words in a document, and their weights.

/// The letters of the weights 0 to 3.
pub(super) const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];

/// The weight that a letter of either case names.
pub(super) fn weight_of(letter: char) -> Option<usize> {
    WEIGHTS.iter().position(|known| known.eq_ignore_ascii_case(&letter))
}

/// A word's number in its document, from 1, in the low 14 bits, and its weight in the high two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position(pub u16);

impl Position {
    /// The highest word position. All later words of a document share it.
    pub const MAX: usize = (1 << 14) - 1;
    /// The mark of a lexeme without positions.
    pub const NONE: Self = Self(0);

    pub fn new(number: usize, weight: usize) -> Self {
        Self((weight << 14 | number.min(Self::MAX)) as u16)
    }

    pub fn number(self) -> usize {
        usize::from(self.0) & Self::MAX
    }

    pub fn weight(self) -> usize {
        usize::from(self.0 >> 14)
    }
}
