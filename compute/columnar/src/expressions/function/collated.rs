//! Comparisons of strings under a collation, without their sort keys.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_types::Datum;
use alluvium_types::collation::Collator;
use alluvium_types::functions::Comparison;
use arrow::array::{AsArray, BooleanArray};
use arrow::datatypes::DataType;
use datafusion_common::{DataFusionError, Result};

use super::{Function, Physical};

/// Compares two strings under a collator, or by their bytes.
#[inline]
pub(crate) fn compare_texts(left: &str, right: &str, collator: Option<&Collator>) -> Result<Ordering> {
    let Some(collator) = collator else { return Ok(left.cmp(right)) };
    match collator.compare_utf8(left.as_bytes(), right.as_bytes()) {
        Some(order) => Ok(order),
        None => collator
            .compare(&Datum::text(left), &Datum::text(right))
            .map_err(|error| DataFusionError::External(Box::new(error))),
    }
}

/// Returns the comparison of two arguments whose values are strings.
pub(crate) fn comparison(comparison: Comparison, arguments: Vec<Physical>, collator: Collator) -> Physical {
    Function::total(format!("{comparison:?} in {collator:?}"), arguments, DataType::Boolean, move |arrays| {
        let pairs = arrays[0].as_string_view().iter().zip(arrays[1].as_string_view());
        let results = pairs.map(|pair| match pair {
            (Some(left), Some(right)) => Ok(Some(comparison.holds(compare_texts(left, right, Some(&collator))?))),
            _ => Ok(None),
        });
        Ok(Arc::new(results.collect::<Result<BooleanArray>>()?))
    })
}
