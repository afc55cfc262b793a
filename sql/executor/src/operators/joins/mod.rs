//! Join operators.

pub(crate) mod hash_join;
pub(crate) mod index_join;
pub(crate) mod kept_runs;
pub(crate) mod merge_join;
pub(crate) mod nested_loop;
