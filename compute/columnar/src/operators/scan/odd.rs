//! Separates the rows of a scan that have odd values from the ordinary ones.
//!
//! A value is odd if it does not fit the form that most rows of its column have, or is an infinite time. A segment that holds a `numeric` as
//! bytes, or has such times, is read by both scans, each of which takes its own rows. Any other segment in an unusual form is odd as a whole.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use datafusion_common::Result;

use super::{Input, Piece, both};
use crate::columns::bounds::are_of_nulls;
use crate::columns::forms::{form_of_most, is_number};
use crate::columns::numeric_bytes::are_decimals;
use crate::columns::packed::Rows;
use crate::columns::values::{BYTES, has_odd_times, odd_times};

/// The number of rows sampled from a segment to find the decimal type that fits most of its byte-encoded numerics.
const SAMPLED_ROWS: usize = 1024;

/// The rows of a segment that one of a pair of scans reads. One scan reads the rows with exceptional values, such as
/// NaN, and the other reads the rest.
#[derive(Clone)]
pub(super) struct Share {
    /// The columns that have odd values, such as NaN, each with the Arrow type of its ordinary values.
    columns: Vec<(usize, DataType)>,
    /// The mask of the ordinary rows. Whichever of the two scans comes first computes it.
    ordinary_rows: Arc<OnceLock<BooleanBuffer>>,
    is_ordinary: bool,
}

/// Returns a mask of the rows whose values fit the compact Arrow type `form`, unlike exceptional values such as NaN.
fn ordinary(values: &ArrayRef, form: &DataType) -> BooleanBuffer {
    let found = match form {
        DataType::Decimal128(precision, scale) => are_decimals(values.as_binary_view(), *precision, *scale),
        _ => !&odd_times(values),
    };
    values.nulls().map(|nulls| &found | &!nulls.inner()).unwrap_or(found)
}

impl Piece {
    /// Masks out the rows that belong to the other scan.
    pub(super) fn with_own_rows(mut self) -> Result<Piece> {
        let Some(share) = &self.share else { return Ok(self) };
        let ordinary = match share.ordinary_rows.get() {
            Some(known) => known,
            None => {
                let found = self.ordinary_rows(&share.columns)?;
                share.ordinary_rows.get_or_init(|| found)
            }
        };
        let own = if share.is_ordinary { ordinary.clone() } else { !ordinary };
        self.live = Some(both(self.live.take(), own));
        Ok(self)
    }

    fn ordinary_rows(&self, columns: &[(usize, DataType)]) -> Result<BooleanBuffer> {
        let all = Rows { from: 0, length: self.rows, passing: None };
        columns.iter().try_fold(BooleanBuffer::new_set(self.rows), |found, (at, form)| {
            let column = self.column(*at)?;
            let here = match column.codes() {
                Some((codes, values)) => codes.passing(all, &ordinary(values, form)),
                None => ordinary(&column.read(all)?, form),
            };
            Ok(&found & &here)
        })
    }
}

impl Input {
    /// Moves the ordinary rows to a separate scan, if some rows may have odd values such as NaN. Infinite times count
    /// as odd only if `with_times`. Returns the new scan and its Arrow types. That scan needs [`Input::in_forms`]
    /// before it is read.
    pub(crate) fn take_ordinary(&mut self, with_times: bool) -> Result<Option<(Input, Vec<DataType>)>> {
        let forms = (0..self.types.len()).map(|column| self.usual_form(column)).collect::<Result<Vec<_>>>()?;
        let odd: Vec<_> = self.pieces.iter().map(|piece| self.odd_columns(piece, &forms, with_times)).collect();
        if odd.iter().all(|columns| columns.as_ref().is_some_and(Vec::is_empty)) {
            return Ok(None);
        }
        let mut pieces = Vec::new();
        for (piece, columns) in std::mem::take(&mut self.pieces).into_iter().zip(odd) {
            match columns {
                None => self.pieces.push(piece),
                Some(columns) if columns.is_empty() => pieces.push(piece),
                Some(columns) => {
                    let share = Share { columns, ordinary_rows: Arc::default(), is_ordinary: false };
                    pieces.push(Piece { share: Some(Share { is_ordinary: true, ..share.clone() }), ..piece.clone() });
                    self.pieces.push(Piece { share: Some(share), ..piece });
                }
            }
        }
        let ordinary = Input {
            schema: self.schema.clone(),
            columns: self.columns.clone(),
            types: self.types.clone(),
            pieces,
            filters: Vec::new(),
            cheap_filters: 0,
            next: AtomicUsize::new(0),
            skipped: 0,
        };
        Ok(Some((ordinary, forms)))
    }

    /// Returns the columns in which some rows of a segment have exceptional values, such as NaN. Returns `None` if all
    /// rows count as exceptional.
    fn odd_columns(&self, piece: &Piece, forms: &[DataType], with_times: bool) -> Option<Vec<(usize, DataType)>> {
        let mut columns = Vec::new();
        for (at, (bounds, usual)) in piece.bounds.iter().zip(forms).enumerate() {
            let has_odd_rows = match bounds.data_type() {
                _ if are_of_nulls(bounds) || *usual == BYTES => false,
                form if form == usual => with_times && has_odd_times(bounds),
                form if *form == BYTES && is_number(self.types[at]) => true,
                _ => return None,
            };
            columns.extend(has_odd_rows.then(|| (at, usual.clone())));
        }
        Some(columns)
    }

    /// Returns the Arrow type that holds more than half of a column's rows, or the byte encoding if there is no such
    /// type.
    fn usual_form(&self, column: usize) -> Result<DataType> {
        let of = self.types[column];
        let narrowest = self.narrowest_form(column, of);
        if narrowest != BYTES {
            return Ok(narrowest);
        }
        let known = || self.pieces.iter().filter(|piece| !are_of_nulls(&piece.bounds[column]));
        let of_bytes = known().filter(|piece| is_number(of) && *piece.bounds[column].data_type() == BYTES);
        let sampled = match of_bytes.max_by_key(|piece| piece.rows) {
            Some(piece) => {
                let first = Rows { from: 0, length: piece.rows.min(SAMPLED_ROWS), passing: None };
                form_of_most(piece.clone().column(column)?.read(first)?.as_binary_view(), of).unwrap_or(BYTES)
            }
            None => BYTES,
        };
        let mut counts: Vec<(&DataType, usize)> = Vec::new();
        for piece in known() {
            let form = Some(piece.bounds[column].data_type()).filter(|form| **form != BYTES).unwrap_or(&sampled);
            match counts.iter_mut().find(|(known, _)| *known == form) {
                Some((_, rows)) => *rows += piece.rows,
                None => counts.push((form, piece.rows)),
            }
        }
        let all_rows: usize = known().map(|piece| piece.rows).sum();
        Ok(counts.into_iter().find(|(_, rows)| 2 * rows > all_rows).map_or(BYTES, |(form, _)| form.clone()))
    }
}
