//! Transition functions of built-in aggregates, which a user-defined aggregate can name.

use alluvium_base::error::Result;

use crate::functions::framework::define::scalar;
use crate::functions::{ScalarFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum};

const ELEMENT: T = T::new(BaseType::AnyElement);
const MONEY: T = T::new(BaseType::Money);

/// The signatures of the transition functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("any_value_transfn", &[ELEMENT; 2], ELEMENT, |_, args| Ok(args[0].clone())),
    scalar("bytea_larger", &[T::BYTEA; 2], T::BYTEA, larger),
    scalar("bytea_smaller", &[T::BYTEA; 2], T::BYTEA, smaller),
    scalar("cashlarger", &[MONEY; 2], MONEY, larger),
    scalar("cashsmaller", &[MONEY; 2], MONEY, smaller),
];

fn larger(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(std::cmp::max_by(&args[0], &args[1], |a, b| a.compare(b)).clone())
}

fn smaller(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(std::cmp::min_by(&args[0], &args[1], |a, b| a.compare(b)).clone())
}
