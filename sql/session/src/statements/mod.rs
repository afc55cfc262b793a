//! Statements from text to portals, and the plan cache.

pub(crate) mod fragment;
mod function_call;
mod nonconforming;
pub(crate) mod plan_cache;
pub(crate) mod plan_dependencies;
pub(crate) mod portal;
pub(crate) mod portal_map;
pub(crate) mod prepared;
pub(crate) mod simple;
pub(crate) mod table_sizes;
