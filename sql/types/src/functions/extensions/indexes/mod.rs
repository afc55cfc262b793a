//! The extensions that have only operator classes and access methods.

pub mod bloom;
pub(super) mod btree_gin;
pub(super) mod btree_gist;
