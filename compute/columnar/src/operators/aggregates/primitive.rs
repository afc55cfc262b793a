//! The aggregates that operators compute. Each of SQL's is an expression over some of these.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_types::collation::Collator;
use arrow::datatypes::DataType;
use datafusion_expr::AggregateUDF;

use super::Texts;
use super::collect::{Collect, First, list_of};
use super::custom::custom;
use super::fold::Fold;
use super::semigroups::{Count, Datums, DecimalSum, Floats, Moments, Numerics, SUMS};
use crate::columns::forms::is_number;
use crate::columns::values::BYTES;
use crate::operators::exact_sum::exact_sum;

/// An aggregate that operators compute directly. Each SQL aggregate is an expression over such primitives. The methods
/// take the Arrow type of the first argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Primitive {
    Count,
    /// The number of distinct integers.
    CountDistinct,
    /// The sum of values of this type.
    Sum(alluvium_types::DataType),
    /// The least (`Less`) or the greatest value of this type.
    Extreme(Ordering, alluvium_types::DataType),
    /// The least or the greatest string under a deterministic collation.
    CollatedExtreme(Ordering, Collator),
    First,
    /// The running sums for a statistical aggregate, such as a variance or regression, over one or two float arguments.
    Moments {
        has_pairs: bool,
    },
    Collect {
        is_distinct: bool,
    },
    /// An aggregate that collects the distinct comparison keys of `numeric` values.
    NumberKeys,
}

impl Primitive {
    pub(crate) fn result(&self, of: &DataType) -> DataType {
        match (self, of) {
            (Primitive::Count | Primitive::CountDistinct, _) => DataType::Int64,
            (Primitive::Sum(_), DataType::Decimal128(_, scale)) => DataType::Decimal128(38, *scale),
            (Primitive::Sum(_), of) if of.is_integer() => DataType::Decimal128(38, 0),
            (Primitive::Sum(_) | Primitive::Extreme(..) | Primitive::CollatedExtreme(..) | Primitive::First, of) => {
                of.clone()
            }
            (Primitive::Moments { .. }, _) => SUMS,
            (Primitive::Collect { .. } | Primitive::NumberKeys, of) => list_of(of),
        }
    }

    /// Returns the implementation for window frames, if there is one.
    pub(crate) fn fold(&self, form: &DataType) -> Option<Arc<dyn Fold>> {
        let (extreme, of) = match *self {
            Primitive::Count => return Some(Arc::new(Count)),
            Primitive::Moments { has_pairs } => return Some(Arc::new(Moments { has_pairs })),
            Primitive::Sum(of) => (None, of),
            Primitive::Extreme(wanted, of) => (Some(wanted), of),
            Primitive::CountDistinct
            | Primitive::CollatedExtreme(..)
            | Primitive::First
            | Primitive::Collect { .. }
            | Primitive::NumberKeys => {
                return None;
            }
        };
        let fold: Arc<dyn Fold> = match (extreme, self.result(form)) {
            (_, of) if of.is_floating() => Arc::new(Floats { extreme, of }),
            (None, sum @ DataType::Decimal128(..)) => Arc::new(DecimalSum(sum)),
            (_, BYTES) if is_number(of) => Arc::new(Numerics { extreme }),
            (_, form) => Arc::new(Datums { extreme, of, form }),
        };
        Some(fold)
    }

    /// Returns the implementation for groups.
    pub(crate) fn function(&self, form: &DataType) -> Arc<AggregateUDF> {
        let result = self.result(form);
        let of = form.clone();
        let is_own_key = crate::columns::keys::is_own_key(form);
        match (self.clone(), self.fold(form)) {
            (Primitive::Count | Primitive::CountDistinct, _) => super::count(),
            (Primitive::Sum(_), _) if matches!(result, DataType::Decimal128(..)) => exact_sum(),
            (Primitive::Extreme(wanted, _), _) if *form == DataType::Utf8View => {
                custom(result, move || Ok(Box::new(Texts { is_max: wanted.is_gt(), ..Texts::default() })))
            }
            (Primitive::CollatedExtreme(wanted, collator), _) => custom(result, move || {
                Ok(Box::new(Texts { is_max: wanted.is_gt(), collator: Some(collator.clone()), ..Texts::default() }))
            }),
            (Primitive::Extreme(Ordering::Less, _), _) if is_own_key => super::min(),
            (Primitive::Extreme(..), _) if is_own_key => super::max(),
            (Primitive::Collect { is_distinct }, _) => {
                custom(result, move || Ok(Box::new(Collect::new(&of, is_distinct)?)))
            }
            (Primitive::NumberKeys, _) => custom(result, move || Ok(Box::new(Collect::new(&of, true)?))),
            (_, Some(fold)) => custom(result, move || Ok(fold.clone().states())),
            (_, None) => custom(result, move || Ok(Box::new(First::new(&of)))),
        }
    }
}
