//! [`Reference`]: the content of a [`Datum::Deferred`], which stands for a long value that a scan has not read.
//!
//! ```text
//! source u32 · the in-row form of the value (see `out_of_line`)
//! ```
//!
//! The source is the position of the column's decoder in a list that belongs to the compiled plan. Rows of several partitions
//! can therefore be mixed.
//!
//! A reference is read through the statement whose scan made it. That statement sees neither its own writes nor later ones, so it
//! still finds the value after the row has been updated or deleted.

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, Statement};
use alluvium_types::Datum;

use super::{ColumnDecoder, out_of_line};

/// A reference to a compressed or out-of-line value.
#[derive(Clone, Copy)]
pub(crate) struct Reference<'a> {
    pub(super) source: u32,
    pub(super) stored: &'a [u8],
}

impl<'a> Reference<'a> {
    /// Returns the reference in a datum, or `None` if the datum is an ordinary value.
    #[inline]
    pub(crate) fn of(datum: &'a Datum) -> Option<Self> {
        let Datum::Deferred(bytes) = datum else { return None };
        let (source, stored) = bytes.split_first_chunk().expect("a reference begins with its source");
        Some(Self { source: u32::from_le_bytes(*source), stored })
    }

    #[cold]
    pub(super) fn to_datum(self) -> Datum {
        Datum::Deferred([&self.source.to_le_bytes(), self.stored].concat().into())
    }

    /// Returns the uncompressed length of the value, without reading it.
    pub(crate) fn length_bytes(self) -> Result<usize> {
        out_of_line::length_bytes(self.stored)
    }

    /// Reads the value. `sources` are the plan's decoders of deferred columns.
    pub(crate) fn read(self, sources: &[ColumnDecoder], statement: &Statement) -> Result<Datum> {
        sources[self.source as usize].read_stored(self.stored, statement)
    }

    /// Adds the keys of the value's pieces to a batch. Returns an upper bound on the number of their pages.
    pub(crate) fn add_keys(self, sources: &[ColumnDecoder], keys: &mut KeyBatch) -> usize {
        let Some(tree) = sources[self.source as usize].out_of_line else { return 0 };
        let Some((numbers, pages)) = out_of_line::place(self.stored) else { return 0 };
        numbers.for_each(|number| keys.push(tree, &number.to_be_bytes()));
        pages
    }
}
