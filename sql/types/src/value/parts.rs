//! [`Parts`]: the builder of values that have fields or elements.
//!
//! A short input can stand for a large part: a type's modifier pads it, an exponent spells out its digits, or a key selects it again.
//! So the size of the input says nothing about the sum of the parts. The builder adds them up as they are made, and polls after each.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};

use crate::{Array, DataType, Datum, Record, RowType};

/// A builder that collects the fields of a row or the elements of an array. Together they are within
/// [`memory::max_value_bytes`].
#[derive(Debug, Default)]
pub struct Parts {
    values: Vec<Datum>,
    /// The memory of the parts. A shared part is counted each time that it occurs.
    bytes: usize,
}

impl Parts {
    /// Collects fields or elements from an iterator. Errors as for [`Parts::push`].
    #[inline]
    pub fn collect(parts: impl IntoIterator<Item = Result<Datum>>) -> Result<Self> {
        let parts = parts.into_iter();
        let mut all = Self::with_capacity(parts.size_hint().0)?;
        for part in parts {
            all.push(part?)?;
        }
        Ok(all)
    }

    /// Creates a builder from existing values. Fails with 54000 if they are too large together, and on an interrupt.
    pub fn of(values: Vec<Datum>) -> Result<Self> {
        supervision::poll()?;
        let bytes = super::limit::measure_parts(&values)?;
        Ok(Self { values, bytes })
    }

    /// Concatenates copies of several slices of fields or elements. Errors as for [`Parts::push`], before anything is
    /// copied.
    pub fn concat<'a>(runs: impl IntoIterator<Item = &'a [Datum]> + Clone) -> Result<Self> {
        let mut bytes = 0;
        let mut count = 0;
        for run in runs.clone() {
            supervision::poll()?;
            bytes += super::limit::measure_parts(run)?;
            memory::check_value_bytes(bytes)?;
            count += run.len();
        }
        let _reserved = super::limit::reserve_elements(count)?;
        let mut values = Vec::with_capacity(count);
        runs.into_iter().for_each(|run| values.extend_from_slice(run));
        Ok(Self { values, bytes })
    }

    /// Creates an empty builder with room for `count` parts. Fails with 54000 or 53200 if that many parts can never
    /// fit.
    #[inline]
    pub fn with_capacity(count: usize) -> Result<Self> {
        let _reserved = super::limit::reserve_elements(count)?;
        Ok(Self { values: Vec::with_capacity(count), bytes: 0 })
    }

    /// Adds a field or an element. Fails with 54000 beyond the size limit of values, 53200 beyond the memory limit, and
    /// the error of an interrupt.
    #[inline]
    pub fn push(&mut self, part: Datum) -> Result<()> {
        self.bytes += size_of::<Datum>() + part.heap_bytes();
        memory::check_value_bytes(self.bytes)?;
        supervision::poll()?;
        let is_full = self.values.len() == self.values.capacity();
        let _reserved = memory::reserve(if is_full { size_of_val(&self.values[..]) } else { 0 })?;
        self.values.push(part);
        Ok(())
    }

    /// Returns the fields or elements collected so far.
    pub fn as_slice(&self) -> &[Datum] {
        &self.values
    }

    /// Returns the number of fields or elements.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns whether there is no field or element.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The array of these elements. `dimensions` are as in [`Array`].
    ///
    /// Errors: 54000 if a subscript would reach the largest `integer`. The text form of such an array is not valid input.
    pub fn into_array(self, element: DataType, dimensions: Vec<(u32, i32)>) -> Result<Datum> {
        if let Some((_, lower)) =
            dimensions.iter().find(|(length, lower)| lower.checked_add_unsigned(*length).is_none())
        {
            let message = format!("array lower bound is too large: {lower}");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Array::unchecked(element, dimensions, self.values))
    }

    /// The one-dimensional array of these elements.
    pub fn into_list(self, element: DataType) -> Datum {
        Array::unchecked_list(element, self.values)
    }

    /// The array of these elements with the subscripts of `int2vector` and `oidvector`, which begin at 0 even if it is empty.
    pub fn into_vector(self, element: DataType) -> Datum {
        let dimensions = vec![(self.values.len() as u32, 0)];
        Array::unchecked(element, dimensions, self.values)
    }

    /// Returns the row of these fields. Fails with 54001 when rows nest too deeply in it.
    pub fn into_record(self, row_type: &Arc<RowType>) -> Result<Datum> {
        Record::within_depth(row_type, self.values)
    }

    /// Returns the values.
    pub fn into_values(self) -> Vec<Datum> {
        self.values
    }
}
