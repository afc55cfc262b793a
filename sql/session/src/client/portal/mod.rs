//! The messages that make, run and close [portals](crate::features::portal).
//!
//! | file | job |
//! |---|---|
//! | `table` | finds a portal by its name, and closes portals |
//! | `bind` | decodes the parameters, and makes the portal |
//! | `start` | locks the plan and begins the statement, or runs a utility statement |
//! | `execute` | runs a portal for one Execute message, and measures it |
//! | `rows` | passes the rows of a started portal to a [`RowSink`] |
//! | `scheduling` | chooses the kind of thread for that work |

mod bind;
mod execute;
mod rows;
mod scheduling;
mod start;
mod table;

use alluvium_base::error::Result;
use alluvium_base::store::LockWait;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

pub use self::scheduling::SchedulingClass;
pub(super) use self::table::UnnamedPortal;
use crate::format::Format;

/// How a fetch ended.
pub enum Fetched {
    /// The sink asked for a pause. The caller writes the output, and then fetches again.
    Paused,
    /// The statement has queued for a row lock, because the sink [awaits locks](RowSink::awaits_locks). The caller awaits this or an
    /// interrupt, and then fetches again. It must not use the session otherwise, except to drop it.
    Queued(LockWait),
    /// The row limit was reached and there may be more.
    Suspended,
    /// The statement has finished with this command tag.
    Complete(String),
    /// There was no statement.
    Empty,
    /// COPY FROM STDIN: send data with [`crate::Session::copy_data`].
    CopyIn {
        /// Number of columns.
        columns: usize,
        /// Binary format.
        binary: bool,
    },
    /// COPY TO STDOUT: take data with [`crate::Session::copy_out`].
    CopyOut {
        /// Number of columns.
        columns: usize,
        /// Binary format.
        binary: bool,
    },
}

/// A receiver of result rows.
pub trait RowSink {
    /// Returns whether a statement that turns out to be `SchedulingClass::Bulk` pauses before its first row, so that it
    /// can continue on another thread.
    fn pauses_before_bulk(&self) -> bool {
        false
    }

    /// Returns whether a fetch may end with [`Fetched::Queued`] instead of blocking. The answer must not change during a statement.
    fn awaits_locks(&self) -> bool {
        false
    }

    /// Receives one row of `columns`, to be encoded in `formats`. Returns false to ask for a pause after this row.
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], formats: &[Format], eval: &EvalContext) -> Result<bool>;
}

/// Returns whether the client has limited the rows of a fetch. Such a limit has 32 bits. Without one, the count runs down from the
/// greatest number of 64 bits.
fn is_limited(limit: u64) -> bool {
    u32::try_from(limit).is_ok()
}
