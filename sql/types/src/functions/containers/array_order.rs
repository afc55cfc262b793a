//! Functions that reorder an array along its first dimension, and `width_bucket` over sorted thresholds.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::{array, boolean, int4, scalar};
use crate::functions::numbers::random::up_to;
use crate::functions::{ScalarFunction, ValueContext};
use crate::{Array, BaseType, DataType as T, Datum, Parts};

const ARRAY: T = T::new(BaseType::AnyArray);

/// The signatures of the functions that reorder arrays, and of `width_bucket` over thresholds.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("array_sort", &[ARRAY], ARRAY, sort),
    scalar("array_sort", &[ARRAY, T::BOOL], ARRAY, sort),
    scalar("array_sort", &[ARRAY, T::BOOL, T::BOOL], ARRAY, sort),
    scalar("array_reverse", &[ARRAY], ARRAY, |_, args| {
        let from = array(&args[0])?;
        assemble(from, &items(from).into_iter().rev().collect::<Vec<_>>(), None)
    }),
    scalar("array_shuffle", &[ARRAY], ARRAY, sample).volatile(),
    scalar("array_sample", &[ARRAY, T::INT4], ARRAY, sample).volatile(),
    scalar(
        "width_bucket",
        &[T::new(BaseType::AnyCompatible), T::new(BaseType::AnyCompatibleArray)],
        T::INT4,
        |_, args| {
            let thresholds = array(&args[1])?;
            if thresholds.dimensions.len() > 1 {
                return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "thresholds must be one-dimensional array"));
            }
            if thresholds.elements.iter().any(Datum::is_null) {
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "thresholds array must not contain NULLs"));
            }
            Ok(Datum::Int4(thresholds.elements.partition_point(|threshold| threshold.compare(&args[0]).is_le()) as i32))
        },
    ),
];

/// The elements under each subscript of the first dimension.
fn items(from: &Array) -> Vec<&[Datum]> {
    let length = from.dimensions.first().map_or(1, |(length, _)| (*length as usize).max(1));
    from.elements.chunks((from.elements.len() / length).max(1)).collect()
}

/// Builds an array from selected items of `from`. The result keeps the lower bound of `from`, unless `lower_bound` is
/// given.
fn assemble(from: &Array, items: &[&[Datum]], lower_bound: Option<i32>) -> Result<Datum> {
    let mut dimensions = if items.is_empty() { Vec::new() } else { from.dimensions.clone() };
    if let Some(first) = dimensions.first_mut() {
        *first = (items.len() as u32, lower_bound.unwrap_or(first.1));
    }
    Parts::concat(items.iter().copied())?.into_array(from.element, dimensions)
}

impl Array {
    /// Fails with 42883 unless the array's element type has an equality operator.
    pub(crate) fn require_equality(&self) -> Result<()> {
        self.require_comparison("an equality operator")
    }

    /// Fails with 42883 unless the array's element type has an ordering.
    pub(crate) fn require_order(&self) -> Result<()> {
        self.require_comparison("a comparison function")
    }

    fn require_comparison(&self, wanted: &str) -> Result<()> {
        if self.element.has_equality() {
            return Ok(());
        }
        let message = format!("could not identify {wanted} for type {}", self.element.builtin_name());
        Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
    }
}

fn sort(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let from = array(&args[0])?;
    let descending = args.get(1).map_or(Ok(false), boolean)?;
    if from.elements.len() > 1 {
        from.require_order()?;
    }
    // Within a subarray, null is the greatest value.
    let nulls_first = args.get(2).filter(|_| from.dimensions.len() == 1).map_or(Ok(descending), boolean)?;
    let compare = |(a, b): (&Datum, &Datum)| match (a.is_null(), b.is_null()) {
        (false, false) if descending => b.compare(a),
        (false, false) => a.compare(b),
        (a, b) if nulls_first => b.cmp(&a),
        (a, b) => a.cmp(&b),
    };
    let mut items = items(from);
    items.sort_by(|a, b| a.iter().zip(*b).map(compare).find(|order| order.is_ne()).unwrap_or(Ordering::Equal));
    assemble(from, &items, None)
}

/// A Fisher-Yates shuffle, which stops after the number of items that is asked for.
fn sample(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let from = array(&args[0])?;
    let mut items = items(from);
    let wanted = args.get(1).map(int4).transpose()?;
    let count =
        wanted.map_or(Some(items.len()), |wanted| usize::try_from(wanted).ok().filter(|count| *count <= items.len()));
    let Some(count) = count else {
        let message = format!("sample size must be between 0 and {}", items.len());
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    for at in 0..count {
        let other = at + up_to(context, (items.len() - 1 - at) as u64) as usize;
        items.swap(at, other);
    }
    assemble(from, &items[..count], wanted.map(|_| 1))
}
