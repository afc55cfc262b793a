//! Separates the segments of a scan that have odd values from the ordinary ones.
//!
//! A segment is odd if it holds a column in another form than most rows have, or has infinite times where most segments have none.

use std::sync::atomic::AtomicUsize;

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use super::{Input, Piece, ScanExec};
use crate::bounds::are_of_nulls;
use crate::values::{BYTES, has_odd_times};

/// The form of a column with these bounds, if kernels are fast on all of its values.
fn fast_form(bounds: &ArrayRef) -> Option<&DataType> {
    Some(bounds.data_type()).filter(|form| **form != BYTES && !has_odd_times(bounds))
}

impl Piece {
    /// Whether values are converted to bytes because of other segments.
    fn is_widened(&self) -> bool {
        self.conversions.iter().zip(&self.bounds).any(|(to, bounds)| to.is_some() && !are_of_nulls(bounds))
    }
}

impl Input {
    /// Whether a segment has an infinite date or timestamp, or one beyond Arrow's calendar.
    pub(crate) fn has_odd_times(&self) -> bool {
        self.pieces.iter().flat_map(|piece| &piece.bounds).any(|bounds| has_odd_times(bounds))
    }

    /// Moves the ordinary segments to a scan of their own, if they have most rows but not all. It needs [`Input::in_forms`] before it is read.
    pub(crate) fn take_ordinary(&mut self) -> Option<Input> {
        let usual: Vec<_> = (0..self.types.len()).map(|column| self.prevailing_form(column).cloned()).collect();
        let is_ordinary = |piece: &Piece| {
            let mut columns = piece.bounds.iter().zip(&usual);
            columns
                .all(|(bounds, usual)| usual.is_none() || are_of_nulls(bounds) || fast_form(bounds) == usual.as_ref())
        };
        let all_rows: usize = self.pieces.iter().map(|piece| piece.rows).sum();
        let odd_rows: usize = self.pieces.iter().filter(|piece| !is_ordinary(piece)).map(|piece| piece.rows).sum();
        (odd_rows > 0 && 2 * odd_rows < all_rows).then(|| Input {
            schema: self.schema.clone(),
            columns: self.columns.clone(),
            types: self.types.clone(),
            pieces: self.pieces.extract_if(.., |piece| is_ordinary(piece)).collect(),
            filters: Vec::new(),
            cheap_filters: 0,
            next: AtomicUsize::new(0),
            skipped: 0,
        })
    }

    /// The [`fast_form`] of the most rows of a column.
    fn prevailing_form(&self, column: usize) -> Option<&DataType> {
        let mut counts: Vec<(Option<&DataType>, usize)> = Vec::new();
        for piece in self.pieces.iter().filter(|piece| !are_of_nulls(&piece.bounds[column])) {
            let form = fast_form(&piece.bounds[column]);
            match counts.iter_mut().find(|(known, _)| *known == form) {
                Some((_, rows)) => *rows += piece.rows,
                None => counts.push((form, piece.rows)),
            }
        }
        counts.into_iter().max_by_key(|(_, rows)| *rows)?.0
    }
}

impl ScanExec {
    /// The rows of which it converts a column to bytes.
    pub(crate) fn widened_rows(&self) -> usize {
        self.input.pieces.iter().filter(|piece| piece.is_widened()).map(|piece| piece.rows).sum()
    }
}
