//! Hash keys: equality and hashes that agree with each other and with `=`.

use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::arena::RowArena;
use crate::{Datum, rows_identical};

/// The seed of all hash tables in this module. It is fixed so that executions are repeatable.
const SEED: u64 = 0x616c_6c75_7669_756d;

/// Hash of a key of several values.
#[inline]
pub fn hash_row(row: &[Datum]) -> u64 {
    let mut hasher = FixedState::with_seed(SEED).build_hasher();
    for datum in row {
        datum.hash(&mut hasher);
    }
    hasher.finish()
}

/// Whether two keys are equal; NULLs are equal to each other.
#[inline]
pub fn rows_equal(a: &[Datum], b: &[Datum]) -> bool {
    a == b
}

/// Bytes that a row takes in memory.
#[inline]
pub fn row_bytes(row: &[Datum]) -> usize {
    24 + row.iter().map(|datum| size_of::<Datum>() + datum.heap_bytes()).sum::<usize>()
}

/// A set of distinct rows of one width, numbered from 0 in insertion order.
#[derive(Default)]
pub struct RowSet {
    rows: RowArena<Datum>,
    table: HashTable<Slot>,
}

/// The entry of a row in the hash table. It has a part of the hash, so that the table grows without reading the rows.
struct Slot {
    short_hash: u32,
    number: u32,
}

#[inline]
fn shorten(hash: u64) -> u32 {
    (hash ^ (hash >> 32)) as u32
}

/// Spreads a short hash over 64 bits, because the table uses both the lowest and the highest bits.
#[inline]
fn spread(short_hash: u32) -> u64 {
    u64::from(short_hash).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

impl RowSet {
    /// Number of rows.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns whether the set has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the index of an equal row.
    #[inline]
    pub fn find(&self, row: &[Datum]) -> Option<usize> {
        self.find_hashed(hash_row(row), row)
    }

    /// Returns the index of a row with identical values, given the row's [`hash_row`].
    #[inline]
    pub fn find_identical(&self, hash: u64, row: &[Datum]) -> Option<usize> {
        self.find_by(hash, |own| rows_identical(own, row))
    }

    /// Returns the number of an equal row like [`RowSet::find`], given the row's precomputed [`hash_row`].
    #[inline]
    pub fn find_hashed(&self, hash: u64, row: &[Datum]) -> Option<usize> {
        self.find_by(hash, |own| rows_equal(own, row))
    }

    #[inline]
    fn find_by(&self, hash: u64, matches: impl Fn(&[Datum]) -> bool) -> Option<usize> {
        let short_hash = shorten(hash);
        let is_match = |slot: &Slot| slot.short_hash == short_hash && matches(self.rows.row(slot.number as usize));
        self.table.find(spread(short_hash), is_match).map(|slot| slot.number as usize)
    }

    /// Adds a row unless an equal row is present. Returns the row's number, and whether it was added.
    #[inline]
    pub fn insert(&mut self, row: &[Datum]) -> (usize, bool) {
        let hash = hash_row(row);
        match self.find_hashed(hash, row) {
            Some(number) => (number, false),
            None => (self.insert_hashed(hash, row), true),
        }
    }

    /// Adds a row that is not yet in the set, given its [`hash_row`]. Returns the row's number.
    #[inline]
    pub fn insert_hashed(&mut self, hash: u64, row: &[Datum]) -> usize {
        let number = self.rows.push(row.iter().cloned());
        let slot = Slot { short_hash: shorten(hash), number: number as u32 };
        self.table.insert_unique(spread(slot.short_hash), slot, |slot| spread(slot.short_hash));
        number
    }

    /// A row by its number.
    pub fn row(&self, index: usize) -> &[Datum] {
        self.rows.row(index)
    }

    /// The rows in the order of their numbers.
    pub fn into_rows(self) -> RowArena<Datum> {
        self.rows
    }
}
