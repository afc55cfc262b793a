//! DDL of types and collations.

pub(crate) mod collated;
pub(crate) mod collation;
pub(crate) mod composite_type;
pub(crate) mod custom_type;
pub(crate) mod domain;
pub(crate) mod enum_type;
pub(crate) mod range_type;
pub(crate) mod row_type;
