//! Maintenance of the pages of a branch: freeing them, and finding their trees.

pub(crate) mod gc;
pub(crate) mod owners;
