//! Spilling: the containers in which operators keep any number of rows in bounded memory.
//!
//! Each container holds a [`Reservation`](crate::Reservation), and goes on in a temporary file when that may not grow. All files are
//! [`storage::spill::BlockFile`]s, and all sorts on disk are those of [`storage::spill::Sorter`].
//!
//! | container | gives | used by |
//! |---|---|---|
//! | [`RowBuffer`] | rows by their number | windows, CTEs, nested loops, cursors, queues |
//! | [`RowSorter`], [`entry_sorter::EntrySorter`] | rows or entries in order | ORDER BY, windows, aggregates, loads, REFRESH |
//! | [`Partitions`] | rows by the hash of a key | hash joins, GROUP BY, DISTINCT, set operations |
//! | [`SpillingSet`] | membership | IN, recursive UNION |

mod codec;
pub mod entry_sorter;
mod partitions;
mod row_buffer;
mod row_file;
mod row_sorter;
mod set;
mod sort_key;
mod spool;

use std::path::Path;
use std::sync::Arc;

use storage::spill::{BlockFile, SpillError, SpillSpace};

pub use codec::{read_tagged, write_tagged};
pub(crate) use partitions::{Deduplicator, PARTITIONS, Partition, Partitions, Source};
pub(crate) use row_buffer::{RowBuffer, RowPosition};
pub(crate) use row_file::RowCursor;
pub(crate) use row_sorter::{RowSorter, SortedRows};
pub(crate) use set::SpillingSet;
pub use spool::Spool;

use crate::error::{Result, SqlError, SqlState};

/// The SQL error of a temporary file. Not a `From`: a second one would leave `?` undecided in many places.
fn spill_failed(error: SpillError) -> SqlError {
    let state = match &error {
        SpillError::Limit { .. } => SqlState::PROGRAM_LIMIT_EXCEEDED,
        SpillError::Damaged => SqlState::DATA_CORRUPTED,
        SpillError::Io(_) if error.is_disk_full() => SqlState::DISK_FULL,
        SpillError::Io(_) => SqlState::IO_ERROR,
    };
    SqlError::new(state, error.to_string())
}

#[cold]
fn damaged() -> SqlError {
    spill_failed(SpillError::Damaged)
}

fn new_file(directory: &Path) -> Result<Arc<BlockFile>> {
    BlockFile::new(&SpillSpace::unlimited(directory)).map_err(spill_failed)
}
