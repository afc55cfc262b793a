//! Hash keys: equality and hashes that agree with each other and with `=`.

use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::{Datum, Row, rows_identical};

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

/// A set of distinct rows, numbered from 0 in insertion order.
#[derive(Default)]
pub struct RowSet {
    rows: Vec<Row>,
    table: HashTable<u32>,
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
        let found = self.table.find(hash, |index| rows_identical(&self.rows[*index as usize], row));
        found.map(|index| *index as usize)
    }

    /// Returns the number of an equal row like [`RowSet::find`], given the row's precomputed [`hash_row`].
    #[inline]
    pub fn find_hashed(&self, hash: u64, row: &[Datum]) -> Option<usize> {
        let found = self.table.find(hash, |index| rows_equal(&self.rows[*index as usize], row));
        found.map(|index| *index as usize)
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
        let index = self.rows.len();
        self.rows.push(row.to_vec());
        let Self { rows, table } = self;
        table.insert_unique(hash, index as u32, |index| hash_row(&rows[*index as usize]));
        index
    }

    /// A row by its number.
    pub fn row(&self, index: usize) -> &Row {
        &self.rows[index]
    }

    /// The rows in the order of their numbers.
    pub fn into_rows(self) -> Vec<Row> {
        self.rows
    }
}
