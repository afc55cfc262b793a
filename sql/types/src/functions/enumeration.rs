//! Functions of enums: their labels in order.

use alluvium_base::error::Result;

use super::framework::define::typed;
use super::{ScalarFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum, Parts};

const ENUM: T = T::new(BaseType::AnyEnum);
const ARRAY: T = T::new(BaseType::AnyArray);

/// The signatures of the enum functions. They use the type of their argument, whose value may be NULL.
pub static FUNCTIONS: &[ScalarFunction] = &[
    typed("enum_first", &[ENUM], ENUM, |context, _, types| Ok(labels(context, types[0]).next().unwrap_or_default()))
        .nullable(),
    typed("enum_last", &[ENUM], ENUM, |context, _, types| Ok(labels(context, types[0]).last().unwrap_or_default()))
        .nullable(),
    typed("enum_range", &[ENUM], ARRAY, |context, _, types| range(context, types[0], &Datum::Null, &Datum::Null))
        .nullable(),
    typed("enum_range", &[ENUM, ENUM], ARRAY, |context, args, types| range(context, types[0], &args[0], &args[1]))
        .nullable(),
];

fn labels(context: &ValueContext, data_type: T) -> impl Iterator<Item = Datum> {
    let labels = context.types().map_or(&[][..], |catalog| catalog.enum_labels(data_type.base_oid()));
    labels.iter().map(|label| Datum::Enum(label.position))
}

/// Returns the labels from `from` to `to`, inclusive. A NULL bound stands for the first or the last label.
fn range(context: &ValueContext, data_type: T, from: &Datum, to: &Datum) -> Result<Datum> {
    let inside = |label: &Datum| (from.is_null() || label >= from) && (to.is_null() || label <= to);
    let labels = Parts::collect(labels(context, data_type).filter(inside).map(Ok))?;
    Ok(labels.into_list(data_type.bare()))
}
