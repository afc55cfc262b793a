//! [`CheckedTrees`]: the tables that the session of a backup's verification checks.

use alluvium_storage::TreeId;

/// The extent of a verification's check.
pub enum CheckedTrees {
    /// All tables and indexes, and the accounting of all pages.
    All,
    /// The tables that have a tree for which the function returns true, with their indexes.
    Chosen(Box<dyn Fn(TreeId) -> bool + Send + Sync>),
}
