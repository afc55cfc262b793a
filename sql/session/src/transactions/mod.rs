//! Transaction blocks, their snapshots and locks, and the checks before a commit.

pub(crate) mod advisory;
pub(crate) mod block;
mod checks;
pub(crate) mod deferred;
mod dependencies;
pub(crate) mod foreign_keys;
pub(crate) mod history;
pub(crate) mod large_objects;
mod messages;
pub(crate) mod recovery;
pub(crate) mod snapshots;
pub(crate) mod transaction_numbers;
mod unique_checks;
