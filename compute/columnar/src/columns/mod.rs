//! Columns: the representation of PostgreSQL's values in Arrow arrays and in packed form.

pub(crate) mod bounds;
pub(crate) mod forms;
pub(crate) mod id;
pub(crate) mod keys;
pub(crate) mod numeric_bytes;
pub(crate) mod packed;
pub(crate) mod values;
pub(crate) mod word;
