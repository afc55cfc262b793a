//! Binding of queries and their clauses.

pub(crate) mod derived_locks;
pub(crate) mod from;
pub(crate) mod group;
pub(crate) mod order;
pub(crate) mod output_names;
pub(crate) mod query;
pub(crate) mod record_function;
pub(crate) mod recursion;
pub(crate) mod rows_from;
mod sample_rows;
pub(crate) mod search_cycle;
pub(crate) mod select;
pub(crate) mod sequence;
pub(crate) mod set_operation;
pub(crate) mod table_sample;
pub(crate) mod value_list;
pub(crate) mod with;
