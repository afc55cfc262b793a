//! Transactions: snapshot, overlay, locks, and the way to the sequencer.
//!
//! A statement reads its snapshot S (the visible LSN when it began) merged with the overlay as of then. S lags what is
//! applied, so a writer never trusts S alone: under the row's lock it asks whether the row has changed since,
//! and READ COMMITTED goes on with the newest value while REPEATABLE READ raises 40001. The lock makes the
//! answer stable: commits release their locks after their pages are stamped.

mod change_queue;
mod check;
mod cursor;
mod handle;
mod hinted_read;
mod large;
mod load;
mod locks;
mod own_trees;
mod read;
mod sink;
mod size_limit;
mod state;
mod statements;
#[cfg(test)]
mod tests;
mod tree_ages;

pub(crate) use handle::EngineTransaction;
