//! The limits of one value: its size and the dimensions of an array. The depth of a jsonb is checked when it is built.
//!
//! Comparing, hashing, encoding and dropping a value cannot fail and do not poll, so they rely on these limits. Shared parts count each
//! time that they occur: `ROW(r, r)` doubles the work of a walk, although it takes no memory. The results of functions, casts,
//! constructors and aggregates all pass [`Datum::within_limits`].

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory::{self, Reserved};
use alluvium_base::supervision;

use crate::{Array, Datum};

/// The size below which any operation on a value takes only microseconds.
const SMALL_VALUE_BYTES: usize = 1 << 10;

impl Datum {
    /// Polls the interrupt if a step over this value may take long. A statement can have a great many such steps for one row: a cast for
    /// each column, or a comparison for each term.
    #[inline]
    pub fn poll_if_large(&self) -> Result<()> {
        match self {
            Datum::Array(_) | Datum::Record(_) | Datum::Range(_) => supervision::poll(),
            _ if self.heap_bytes() < SMALL_VALUE_BYTES => Ok(()),
            _ => supervision::poll(),
        }
    }

    /// Fails with 54000 for a new value beyond [`memory::max_value_bytes`] or with too many dimensions.
    #[inline]
    pub fn check_limits(&self) -> Result<()> {
        match self {
            Datum::Text(text) | Datum::Json(text) => memory::check_value_bytes(text.len()),
            Datum::Bpchar(_)
            | Datum::Citext(_)
            | Datum::Bytea(_)
            | Datum::Jsonb(_)
            | Datum::Bits(_)
            | Datum::Range(_)
            | Datum::Extension(_)
            | Datum::Array(_)
            | Datum::Record(_) => self.measure(),
            _ => Ok(()),
        }
    }

    /// The value, if it passes [`Datum::check_limits`].
    #[inline]
    pub fn within_limits(self) -> Result<Self> {
        self.check_limits().map(|()| self)
    }

    fn measure(&self) -> Result<()> {
        // A shared value is not new. Measuring it again would make reading a field as slow as copying it.
        let bytes = match self {
            Datum::Array(array) if array.dimensions.len() > Array::MAX_DIMENSIONS => {
                let found = array.dimensions.len();
                let most = Array::MAX_DIMENSIONS;
                let message = format!("number of array dimensions ({found}) exceeds the maximum allowed ({most})");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            Datum::Array(array) if Arc::strong_count(array) > 1 => 0,
            Datum::Record(record) if Arc::strong_count(record) > 1 => 0,
            Datum::Array(array) => measure_parts(&array.elements)?,
            Datum::Record(record) => measure_parts(&record.values)?,
            other => other.heap_bytes(),
        };
        memory::check_value_bytes(bytes)
    }

    /// Returns the size of a copy of the value's top level, as far as it is known without traversing the value.
    #[inline]
    pub(crate) fn shallow_bytes(&self) -> usize {
        match self {
            Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => text.len(),
            Datum::Bytea(bytes) => bytes.len(),
            Datum::Array(array) => array.elements.len() * size_of::<Datum>(),
            _ => 0,
        }
    }
}

/// Returns the memory of the elements of an array or the fields of a row. Fails with 54000 if they are too large
/// together.
pub(super) fn measure_parts(parts: &[Datum]) -> Result<usize> {
    parts.iter().try_fold(0, |before, part| {
        let bytes = before + size_of::<Datum>() + part.heap_bytes();
        memory::check_value_bytes(bytes).map(|()| bytes)
    })
}

/// Fails with 54000 for a row of many columns that are too large together. Its columns can all share one large value,
/// which takes no memory, but hashing or comparing the row reads each of them in one step.
#[inline]
pub fn check_wide_row(row: &[Datum]) -> Result<()> {
    /// The number of columns up to which a row is not checked, because the size limit of its values already bounds it.
    const NARROW_COLUMNS: usize = 32;
    const MAX_BYTES: usize = 2 << 30;
    if row.len() <= NARROW_COLUMNS {
        return Ok(());
    }
    let mut bytes = 0;
    for value in row {
        bytes += value.heap_bytes();
        if bytes > MAX_BYTES {
            let message = format!("the values of a row exceed the limit of {MAX_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
    }
    Ok(())
}

/// Reserves the memory for an array of `count` elements.
pub(crate) fn reserve_elements(count: usize) -> Result<Reserved> {
    let bytes = count.saturating_mul(size_of::<Datum>());
    memory::check_value_bytes(bytes)?;
    memory::reserve(bytes)
}

impl Array {
    /// Fails with 54000 unless `element` may be stored in this array in place. The array is usually not traversed. If
    /// no element exceeds its share of the size limit, the total stays within a small multiple of that limit.
    #[inline]
    pub fn check_room_for(&self, element: &Datum) -> Result<()> {
        let bytes = size_of::<Datum>() + element.heap_bytes();
        if bytes.saturating_mul(self.elements.len() + 1) <= memory::max_value_bytes() {
            return Ok(());
        }
        let present: usize = self.elements.iter().map(|own| size_of::<Datum>() + own.heap_bytes()).sum();
        memory::check_value_bytes(present + bytes)
    }
}
