//! Spilling: the containers in which operators keep any number of rows in bounded memory.
//!
//! Each container holds a [`Reservation`](crate::Reservation), and goes on in a temporary file when that may not grow. All files are
//! [`alluvium_storage::spill::BlockFile`]s, and all sorts on disk are those of [`alluvium_storage::spill::Sorter`].
//!
//! | container | gives | used by |
//! |---|---|---|
//! | [`RowBuffer`] | rows by their number | windows, CTEs, nested loops, merge joins, cursors, queues |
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

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::spill::{BlockFile, SpillError, SpillSpace};
pub use codec::{read_tagged, write_tagged};
pub(crate) use partitions::{Deduplicator, PARTITIONS, Partition, Partitions, Source};
pub(crate) use row_buffer::{RowBuffer, RowPosition};
pub(crate) use row_file::RowCursor;
pub(crate) use row_sorter::{RowSorter, SortedRows};
pub(crate) use set::SpillingSet;
pub use spool::Spool;

#[cold]
fn damaged() -> SqlError {
    SqlError::of_spill(SpillError::Damaged)
}

fn new_file(space: &Arc<SpillSpace>) -> Result<Arc<BlockFile>> {
    BlockFile::new(space).map_err(SqlError::of_spill)
}
