//! Packed columns as Arrow arrays with one value for each row, which is how they are stored.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, DictionaryArray, PrimitiveArray};
use arrow::datatypes::{DataType, Int64Type, UInt8Type, UInt16Type, UInt32Type};
use datafusion_common::{DataFusionError, Result};

use super::{Codes, Column, Distances, Numbers};
use crate::columns::values::copied;

fn numbers<T: ArrowPrimitiveType>(values: &[T::Native], column: &Numbers) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(values.to_vec().into(), column.nulls.clone()))
}

fn values<T: ArrowPrimitiveType>(array: &ArrayRef) -> Vec<T::Native> {
    array.as_primitive::<T>().values().to_vec()
}

impl Column {
    /// Converts the packed column to an Arrow array. If the values are stored as offsets, also returns their base.
    pub(crate) fn to_array(&self) -> Result<(ArrayRef, Option<i64>)> {
        Ok(match self {
            Column::Plain(array) => (array.clone(), None),
            Column::Numbers(column) => {
                let array = match &column.distances {
                    Distances::One(of) => numbers::<UInt8Type>(of, column),
                    Distances::Two(of) => numbers::<UInt16Type>(of, column),
                    Distances::Four(of) => numbers::<UInt32Type>(of, column),
                    Distances::Eight(of) => numbers::<Int64Type>(of, column),
                };
                (array, Some(column.least))
            }
            Column::Codes(Codes::One(codes), of) => {
                (Arc::new(DictionaryArray::<UInt8Type>::try_new(codes.clone().into(), of.clone())?), None)
            }
            Column::Codes(Codes::Two(codes), of) => {
                (Arc::new(DictionaryArray::<UInt16Type>::try_new(codes.clone().into(), of.clone())?), None)
            }
        })
    }

    /// Rebuilds a packed column of type `of` from the result of `to_array`.
    pub(crate) fn from_array(array: &ArrayRef, least: Option<i64>, of: &DataType) -> Result<Column> {
        let unknown =
            || DataFusionError::Execution(format!("{} is not a valid representation of {of}", array.data_type()));
        if let Some(least) = least {
            let distances = match array.data_type() {
                DataType::UInt8 => Distances::One(values::<UInt8Type>(array)),
                DataType::UInt16 => Distances::Two(values::<UInt16Type>(array)),
                DataType::UInt32 => Distances::Four(values::<UInt32Type>(array)),
                DataType::Int64 => Distances::Eight(values::<Int64Type>(array)),
                _ => return Err(unknown()),
            };
            return Ok(Column::Numbers(Numbers { of: of.clone(), least, distances, nulls: array.nulls().cloned() }));
        }
        if array.as_any_dictionary_opt().is_some_and(|codes| codes.values().data_type() != of) {
            return Err(unknown());
        }
        if let Some(codes) = array.as_dictionary_opt::<UInt8Type>() {
            return Ok(Column::Codes(Codes::One(codes.keys().values().to_vec()), copied(codes.values())?));
        }
        if let Some(codes) = array.as_dictionary_opt::<UInt16Type>() {
            return Ok(Column::Codes(Codes::Two(codes.keys().values().to_vec()), copied(codes.values())?));
        }
        if array.data_type() == of { Ok(Column::Plain(array.clone())) } else { Err(unknown()) }
    }
}
