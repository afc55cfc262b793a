//! Binding of expressions.

pub(crate) mod coerce;
pub(crate) mod comparison;
pub(crate) mod composite;
pub(crate) mod constant;
pub(crate) mod data_types;
pub(crate) mod expr;
pub(crate) mod notation;
pub(crate) mod operand;
pub(crate) mod row;
pub(crate) mod scalar_entry;
pub(crate) mod special;
pub(crate) mod sql_json;
pub(crate) mod subquery;
pub(crate) mod user_cast;
pub(crate) mod xml;
