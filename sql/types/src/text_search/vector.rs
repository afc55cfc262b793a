//! `tsvector`: distinct lexemes in byte order, each with its positions. The stored form is searched without being decoded.
//!
//! ```text
//! count u32 · count × end of the entry u32 · entries
//! entry: length u16 · lexeme · positions u16 …                     all little-endian
//! ```

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::position::{Position, WEIGHTS, weight_of};
use super::query_parser::{Notation, Scanner};
use super::{MAX_LEXEME_BYTES, MAX_VALUE_BYTES, Operand, quote, take, take_lexeme};

/// The maximum number of positions of one lexeme.
pub(super) const MAX_POSITIONS: usize = 256;

/// A lexeme of a vector.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub lexeme: &'a [u8],
    positions: &'a [[u8; 2]],
}

impl<'a> Entry<'a> {
    pub fn positions(self) -> impl ExactSizeIterator<Item = Position> + Clone + 'a {
        self.positions.iter().map(|bytes| Position(u16::from_le_bytes(*bytes)))
    }

    /// Returns whether the lexeme has no positions.
    pub fn is_stripped(self) -> bool {
        self.positions.is_empty()
    }

    /// Returns the lexeme's positions, or `default` if it has none.
    pub fn positions_or(self, default: Position) -> impl Iterator<Item = Position> + Clone + 'a {
        self.positions().chain(self.is_stripped().then_some(default))
    }
}

/// A view of a stored `tsvector`. Damaged parts read as empty.
#[derive(Clone, Copy)]
pub struct Vector<'a> {
    ends: &'a [[u8; 4]],
    entries: &'a [u8],
}

impl<'a> Vector<'a> {
    /// The vector in these stored bytes.
    pub fn new(mut stored: &'a [u8]) -> Self {
        let count = take(&mut stored).map_or(0, u32::from_le_bytes) as usize;
        let (ends, entries) = stored.split_at_checked(4 * count).unwrap_or_default();
        Self { ends: ends.as_chunks().0, entries }
    }

    /// Returns the vector's lexemes in ascending order.
    pub fn lexemes(self) -> impl Iterator<Item = &'a [u8]> {
        self.entries().map(|entry| entry.lexeme)
    }

    fn entry(self, at: usize) -> Entry<'a> {
        let end = |at: usize| u32::from_le_bytes(self.ends[at]) as usize;
        let mut bytes = self.entries.get(at.checked_sub(1).map_or(0, end)..end(at)).unwrap_or_default();
        let length = take(&mut bytes).map_or(0, u16::from_le_bytes);
        let (lexeme, positions) = bytes.split_at_checked(length.into()).unwrap_or_default();
        Entry { lexeme, positions: positions.as_chunks().0 }
    }

    pub(super) fn entries(self) -> impl ExactSizeIterator<Item = Entry<'a>> {
        (0..self.ends.len()).map(move |at| self.entry(at))
    }

    /// Each lexeme with each of its positions, as [`build`] takes them.
    pub(super) fn words(self) -> impl Iterator<Item = (&'a [u8], Position)> {
        self.entries().flat_map(|entry| entry.positions_or(Position::NONE).map(move |at| (entry.lexeme, at)))
    }

    /// The entries whose lexemes an operand matches, whatever their weights.
    pub(super) fn find(self, operand: Operand<'_>) -> impl Iterator<Item = Entry<'a>> {
        let mut low = 0;
        let mut high = self.ends.len();
        while low < high {
            let middle = low.midpoint(high);
            // Most lexemes differ in their first bytes, so a loop is faster than a call of `memcmp`.
            if self.entry(middle).lexeme.iter().lt(operand.lexeme) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        (low..self.ends.len()).map(move |at| self.entry(at)).take_while(move |entry| operand.matches(entry.lexeme))
    }

    /// Returns the size that the lexemes and positions would have in PostgreSQL. The sort order and the size limit of
    /// vectors depend on it.
    fn nominal_bytes(self) -> usize {
        self.entries().fold(0, |bytes, entry| match entry.positions.len() {
            0 => bytes + entry.lexeme.len(),
            count => (bytes + entry.lexeme.len()).next_multiple_of(2) + 2 + 2 * count,
        })
    }
}

/// Builds a stored vector from words in any order. Among equal positions, the one with the highest weight is kept.
pub(super) fn build<L: AsRef<[u8]>>(mut words: Vec<(L, Position)>, max_positions: usize) -> Result<Vec<u8>> {
    words.sort_by(|(a, p), (b, q)| (a.as_ref(), p.number(), q.weight()).cmp(&(b.as_ref(), q.number(), p.weight())));
    let groups = || words.chunk_by(|a, b| a.0.as_ref() == b.0.as_ref());
    let count = groups().count();
    let start = 4 + 4 * count;
    let mut out = Vec::with_capacity(start + 12 * words.len());
    out.extend((count as u32).to_le_bytes());
    out.resize(start, 0);
    for (at, group) in groups().enumerate() {
        let lexeme = group[0].0.as_ref();
        if lexeme.len() > MAX_LEXEME_BYTES {
            let message = format!("word is too long ({} bytes, max {MAX_LEXEME_BYTES} bytes)", lexeme.len());
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        out.extend((lexeme.len() as u16).to_le_bytes());
        out.extend(lexeme);
        let distinct = group.chunk_by(|a, b| a.1.number() == b.1.number()).map(|equal| equal[0].1);
        for position in distinct.filter(|position| position.number() != 0).take(max_positions) {
            out.extend(position.0.to_le_bytes());
        }
        let end = (out.len() - start) as u32;
        out[4 + 4 * at..][..4].copy_from_slice(&end.to_le_bytes());
    }
    let bytes = if out.len() > MAX_VALUE_BYTES { Vector::new(&out).nominal_bytes() } else { 0 };
    if bytes > MAX_VALUE_BYTES {
        let message = format!("string is too long for tsvector ({bytes} bytes, max {MAX_VALUE_BYTES} bytes)");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(out)
}

/// Parses a `tsvector` from text into its stored form.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>> {
    let mut scanner = Scanner::new(text, Notation::Vector);
    let mut words = Vec::new();
    while scanner.skip_spaces() {
        let lexeme: std::rc::Rc<[u8]> = scanner.lexeme()?.as_bytes().into();
        if !scanner.eat(":") {
            words.push((lexeme, Position::NONE));
            continue;
        }
        loop {
            let number = scanner.number().ok_or_else(|| scanner.syntax_error())?;
            if number == 0 {
                return Err(scanner.error("wrong position info in tsvector"));
            }
            let mut weight = 0;
            while let Some(letter) = scanner.next_if(|next| next != ',' && !next.is_whitespace()) {
                let given = if letter == '*' { weight_of('A') } else { weight_of(letter) };
                weight = given.filter(|_| weight == 0).ok_or_else(|| scanner.syntax_error())?;
            }
            words.push((lexeme.clone(), Position::new(number, weight)));
            if !scanner.eat(",") {
                break;
            }
        }
    }
    build(words, MAX_POSITIONS)
}

/// Appends a stored `tsvector` as text.
pub(crate) fn format(stored: &[u8], out: &mut String) {
    for (at, entry) in Vector::new(stored).entries().enumerate() {
        out.extend((at > 0).then_some(' '));
        quote(entry.lexeme, out);
        for (at, position) in entry.positions().enumerate() {
            let _ = write!(out, "{}{}", if at == 0 { ':' } else { ',' }, position.number());
            out.extend((position.weight() > 0).then(|| WEIGHTS[position.weight()]));
        }
    }
}

/// Reads a `tsvector` in the binary wire format.
pub(crate) fn receive(mut message: &[u8]) -> Option<Vec<u8>> {
    let mut words = Vec::new();
    for _ in 0..u32::from_be_bytes(take(&mut message)?) {
        let lexeme = take_lexeme(&mut message).filter(|lexeme| !lexeme.is_empty())?;
        words.push((lexeme, Position::NONE));
        for _ in 0..u16::from_be_bytes(take(&mut message)?) {
            words.push((lexeme, Position(u16::from_be_bytes(take(&mut message)?))));
        }
    }
    build(words, MAX_POSITIONS).ok().filter(|_| message.is_empty())
}

/// Appends a stored `tsvector` in the binary wire format.
pub(crate) fn send(stored: &[u8], out: &mut Vec<u8>) {
    let entries = Vector::new(stored).entries();
    out.extend((entries.len() as u32).to_be_bytes());
    for entry in entries {
        out.extend(entry.lexeme);
        out.push(0);
        out.extend((entry.positions.len() as u16).to_be_bytes());
        out.extend(entry.positions().flat_map(|position| position.0.to_be_bytes()));
    }
}

/// Bytes that sort as PostgreSQL sorts vectors: by size first.
pub(crate) fn sort_key(stored: &[u8]) -> Vec<u8> {
    let vector = Vector::new(stored);
    let mut key = Vec::with_capacity(stored.len() + 8);
    key.extend(sizes(stored).into_iter().flat_map(|size| (size as u32).to_be_bytes()));
    for entry in vector.entries() {
        key.push(entry.is_stripped().into());
        key.extend(entry.lexeme);
        key.push(0);
        key.extend((!(entry.positions.len() as u16)).to_be_bytes());
        key.extend(entry.positions().flat_map(|position| (!position.0.rotate_left(2)).to_be_bytes()));
    }
    key
}

/// Returns the size that PostgreSQL gives a vector, and its number of lexemes. They decide most comparisons.
pub(crate) fn sizes(stored: &[u8]) -> [usize; 2] {
    let vector = Vector::new(stored);
    [vector.nominal_bytes() + 4 * vector.ends.len(), vector.ends.len()]
}
