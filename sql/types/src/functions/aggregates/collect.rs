//! Collecting aggregates: string_agg, array_agg.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::super::operators::mistyped;
use super::super::{AggregateFunction, AggregateState, ValueContext};
use super::{MAX_RESULT_BYTES, aggregate, check_size};
use crate::{Array, BaseType, DataType, Datum, Parts};

/// The state of `string_agg` for text or bytea. Each value except the first is preceded by its own delimiter.
#[derive(Default)]
struct Concatenation {
    bytes: Option<Vec<u8>>,
    binary: bool,
}

fn bytes(value: &Datum) -> Option<&[u8]> {
    match value {
        Datum::Bytea(bytes) => Some(bytes),
        other => other.as_str().map(str::as_bytes),
    }
}

impl AggregateState for Concatenation {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        let delimiter = bytes(&args[1]).filter(|_| self.bytes.is_some()).unwrap_or_default();
        bytes(&args[0]).map_or(0, |value| value.len() + delimiter.len())
    }

    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if args[0].is_null() {
            return Ok(());
        }
        let value = bytes(&args[0]).ok_or_else(|| mistyped("string_agg", args))?;
        match &mut self.bytes {
            None => self.bytes = Some(value.to_vec()),
            Some(so_far) => {
                let delimiter = bytes(&args[1]).unwrap_or_default();
                check_size(so_far.len() + delimiter.len() + value.len(), MAX_RESULT_BYTES)?;
                so_far.extend_from_slice(delimiter);
                so_far.extend_from_slice(value);
            }
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(match self.bytes.take() {
            None => Datum::Null,
            Some(bytes) if self.binary => Datum::Bytea(bytes.into()),
            Some(bytes) => Datum::text(String::from_utf8(bytes).expect("a concatenation of texts is text")),
        })
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes.as_ref().map_or(0, Vec::capacity)
    }
}

/// The aggregate state of `array_agg`. NULLs are kept.
struct Elements {
    element: DataType,
    elements: Vec<Datum>,
    bytes: usize,
}

impl AggregateState for Elements {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        size_of::<Datum>() + args[0].heap_bytes()
    }

    fn declare(&mut self, types: &[DataType]) {
        self.element = types[0].bare();
    }

    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        self.bytes += self.least_added_bytes(args);
        check_size(self.bytes, MAX_RESULT_BYTES)?;
        self.elements.push(args[0].clone());
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        if self.elements.is_empty() {
            return Ok(Datum::Null);
        }
        let elements = std::mem::take(&mut self.elements);
        Ok(Parts::of(elements)?.into_list(self.element))
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes
    }
}

/// The state of `array_agg` over arrays. The result has one more dimension than the input.
#[derive(Default)]
struct Arrays {
    arrays: Vec<Arc<Array>>,
    bytes: usize,
}

impl AggregateState for Arrays {
    fn least_added_bytes(&self, args: &[Datum]) -> usize {
        args[0].heap_bytes()
    }

    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        let invalid = |message: &str| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        match &args[0] {
            Datum::Null => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays")),
            Datum::Array(array) if array.elements.is_empty() => invalid("cannot accumulate empty arrays"),
            Datum::Array(array) => {
                if self.arrays.first().is_some_and(|first| first.dimensions != array.dimensions) {
                    return invalid("cannot accumulate arrays of different dimensionality");
                }
                self.bytes += args[0].heap_bytes();
                check_size(self.bytes, MAX_RESULT_BYTES)?;
                self.arrays.push(array.clone());
                Ok(())
            }
            _ => Err(mistyped("array_agg", args)),
        }
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        let Some(first) = self.arrays.first().cloned() else { return Ok(Datum::Null) };
        let length = self.arrays.len() as u32;
        let dimensions = [(length, 1)].into_iter().chain(first.dimensions.iter().copied()).collect();
        let elements = Parts::concat(std::mem::take(&mut self.arrays).iter().map(|array| &array.elements[..]))?;
        elements.into_array(first.element, dimensions)?.within_limits()
    }

    fn memory_bytes(&self) -> usize {
        64 + self.bytes
    }
}

const ELEMENT: DataType = DataType::new(BaseType::AnyElement);
const ARRAY: DataType = DataType::new(BaseType::AnyArray);

/// The aggregates of this file.
pub const AGGREGATES: &[AggregateFunction] = &[
    aggregate("string_agg", &[DataType::TEXT, DataType::TEXT], DataType::TEXT, || Box::new(Concatenation::default())),
    aggregate("string_agg", &[DataType::BYTEA, DataType::BYTEA], DataType::BYTEA, || {
        Box::new(Concatenation { binary: true, ..Concatenation::default() })
    }),
    aggregate("array_agg", &[ARRAY], ARRAY, || Box::new(Arrays::default())),
    aggregate("array_agg", &[ELEMENT], ARRAY, || {
        Box::new(Elements { element: DataType::TEXT, elements: Vec::new(), bytes: 0 })
    }),
];
