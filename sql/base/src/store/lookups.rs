//! [`Lookups`]: keys of one tree that are [looked up together](super::Statement::seek_many), with their answers.
//!
//! The values are copied into one buffer. A batch thus pins no page, however long its reader keeps it.

use std::ops::Range;

/// The first capacities of the buffers, with which a short list need not grow.
const FIRST_KEY_BYTES: usize = 256;
const FIRST_VALUE_BYTES: usize = 1024;

/// The result of the lookup of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer<V> {
    /// The key has not been looked up, so the reader must do that by itself.
    Unknown,
    /// The tree does not have the key.
    Absent,
    /// The key has this value.
    Value(V),
}

/// A list of keys in any order, and their answers.
#[derive(Debug, Default)]
pub struct Lookups {
    key_bytes: Vec<u8>,
    keys: Vec<Range<usize>>,
    answers: Answers,
}

/// The answers of [`Lookups`], by the positions of their keys.
#[derive(Debug, Default)]
pub struct Answers {
    value_bytes: Vec<u8>,
    answers: Vec<Answer<Range<usize>>>,
    /// The number of bytes that further keys and values may take.
    room_bytes: usize,
}

impl Answers {
    /// Sets the value of a key, or its absence. Returns false, and leaves the answer unknown, if there is no room for the value.
    #[inline]
    pub fn set(&mut self, position: usize, value: Option<&[u8]>) -> bool {
        let bytes = value.unwrap_or_default();
        let Some(room_bytes) = self.room_bytes.checked_sub(bytes.len()) else { return false };
        self.room_bytes = room_bytes;
        let start = self.value_bytes.len();
        self.value_bytes.extend_from_slice(bytes);
        self.answers[position] = value.map_or(Answer::Absent, |value| Answer::Value(start..start + value.len()));
        true
    }
}

impl Lookups {
    /// Empties the list. Its keys and values may then take `limit_bytes`.
    pub fn reset(&mut self, limit_bytes: usize) {
        self.key_bytes.clear();
        self.keys.clear();
        self.answers.value_bytes.clear();
        self.answers.answers.clear();
        self.answers.room_bytes = limit_bytes;
        self.key_bytes.reserve(limit_bytes.min(FIRST_KEY_BYTES));
        self.answers.value_bytes.reserve(limit_bytes.min(FIRST_VALUE_BYTES));
    }

    /// Adds a key, even if that exceeds the limit.
    #[inline]
    pub fn push(&mut self, key: &[u8]) {
        let start = self.key_bytes.len();
        self.key_bytes.extend_from_slice(key);
        self.keys.push(start..start + key.len());
        self.answers.answers.push(Answer::Unknown);
        self.answers.room_bytes = self.answers.room_bytes.saturating_sub(key.len());
    }

    /// Returns the number of keys.
    #[inline]
    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// Returns whether the limit has been reached.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.answers.room_bytes == 0
    }

    /// Returns the size of the buffers.
    pub fn allocated_bytes(&self) -> usize {
        let key_overhead_bytes = size_of::<Range<usize>>() + size_of::<Answer<Range<usize>>>();
        self.key_bytes.capacity() + self.answers.value_bytes.capacity() + self.keys.capacity() * key_overhead_bytes
    }

    /// Returns the key at a position, with its answer.
    #[inline]
    pub fn get(&self, position: usize) -> Option<(&[u8], Answer<&[u8]>)> {
        let key = &self.key_bytes[self.keys.get(position)?.clone()];
        let answer = match &self.answers.answers[position] {
            Answer::Unknown => Answer::Unknown,
            Answer::Absent => Answer::Absent,
            Answer::Value(value) => Answer::Value(&self.answers.value_bytes[value.clone()]),
        };
        Some((key, answer))
    }

    /// Returns the keys, and the answers for the store to set.
    pub fn split(&mut self) -> (impl ExactSizeIterator<Item = &[u8]>, &mut Answers) {
        (self.keys.iter().map(|key| &self.key_bytes[key.clone()]), &mut self.answers)
    }
}
