//! DDL of constraints.

pub(crate) mod constraint;
pub(crate) mod exclusion;
pub(crate) mod foreign_key;
pub(crate) mod key_columns;
pub(crate) mod not_null;
pub(crate) mod using_index;
