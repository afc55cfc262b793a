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

use std::ops::Range;

use alluvium_base::error::Result;
use alluvium_base::store::KeyBatch;
use alluvium_types::Datum;

use super::{ColumnDecoder, out_of_line};
use crate::Context;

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

    /// Returns whether a part of the value costs less than all of it.
    pub(crate) fn has_blocks(self) -> bool {
        out_of_line::has_blocks(self.stored)
    }

    fn decoder(self, cx: &Context) -> &ColumnDecoder {
        &cx.deferred_columns.as_ref().expect("a reference stays in its execution")[self.source as usize]
    }

    /// Reads the value.
    pub(crate) fn read(self, cx: &Context) -> Result<Datum> {
        self.decoder(cx).read_stored(self.stored, cx.statement())
    }

    /// Reads a range of the bytes of a text or a `bytea`. The range may reach beyond their end.
    pub(crate) fn read_part(self, part: Range<usize>, cx: &Context) -> Result<Vec<u8>> {
        out_of_line::read_part(self.decoder(cx).out_of_line, self.stored, part, cx.statement())
    }

    /// Returns whether the value, which is a text or a `bytea`, equals another one. It is read only if the lengths agree.
    #[cold]
    pub(crate) fn equals(self, other: &Datum, cx: &Context) -> Result<bool> {
        Ok(match other {
            Datum::Text(text) if text.len() != self.length_bytes()? => false,
            Datum::Bytea(bytes) if bytes.len() != self.length_bytes()? => false,
            _ => self.read(cx)? == *other,
        })
    }

    /// Adds the keys of the value's pieces to a batch. Returns an upper bound on the number of their pages.
    pub(crate) fn add_keys(self, cx: &Context, keys: &mut KeyBatch) -> usize {
        let Some(tree) = self.decoder(cx).out_of_line.filter(|_| !self.has_blocks()) else { return 0 };
        let Some((numbers, pages)) = out_of_line::place(self.stored) else { return 0 };
        numbers.for_each(|number| keys.push(tree, &number.to_be_bytes()));
        pages
    }
}
