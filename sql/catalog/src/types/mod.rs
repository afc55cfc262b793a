//! User-defined types and row types.

pub mod custom_type;
pub(crate) mod lookup;
pub(crate) mod row_type;
pub mod type_name;
