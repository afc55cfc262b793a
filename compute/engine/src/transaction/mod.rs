//! Transactions: snapshot, overlay, locks, and the way to the sequencer.
//!
//! A statement reads its snapshot S (the visible LSN when it began) merged with the overlay as of then. S lags what is
//! applied, so a writer never trusts S alone: under the row's lock it asks whether the row has changed since,
//! and READ COMMITTED goes on with the newest value while REPEATABLE READ raises 40001. The lock makes the
//! answer stable: commits release their locks after their pages are stamped.

mod check;
mod cursor;
mod handle;
mod hinted_read;
mod large;
mod load;
mod locks;
mod moved_rows;
mod overlay;
mod own_trees;
pub(crate) mod read;
mod runs;
mod sink;
pub(crate) mod snapshot;
mod spilling;
mod state;
mod statements;
mod temporary;
#[cfg(test)]
mod tests;
mod write_counts;
mod writes;

pub(crate) use handle::EngineTransaction;
pub(crate) use handle::omitted_indexes::OmittedIndexes;
pub(crate) use moved_rows::MovedRows;
pub(crate) use overlay::reservations::ReservationTable;
pub(crate) use spilling::Spilling;
pub(crate) use temporary::TemporaryStore;
pub(crate) use write_counts::WriteCounts;
pub(crate) use writes::{TreeWrites, Write, Writes, spill_failed};
