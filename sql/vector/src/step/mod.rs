//! Steps: the only writer of cells. One step reshapes a cell that is due, or else moves pending rows into cells.
//!
//! A step holds the lock of the header, and reads at a snapshot that has every earlier step. It reads each row as it is in that
//! snapshot, whatever its pending entry says, and deletes exactly the entries that it has read. A later change of the row has an
//! entry of its own, so no order of commits loses one.

mod place;
mod reshape;

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, RowLockMode, Statement, StatementMode, Transaction, WaitPolicy};
use alluvium_base::supervision;
use bytes::Bytes;

use crate::cells::{Cache, Cells};
use crate::format::keys::{self, Kind};
use crate::format::{Header, Prefix};
use crate::{Rows, VectorIndex};

/// The number of pending entries that one maintenance step processes.
pub const STEP_ROWS: usize = 256;

/// The number of pending entries above which writers should run maintenance steps themselves. Every search reads all
/// pending entries.
pub const MAX_PENDING_ROWS: usize = 4096;

/// The outcome of a maintenance step, which reshapes a cell or moves pending rows into cells.
#[derive(Clone, Debug)]
pub enum Step {
    /// Nothing was to be done.
    Idle,
    /// Another transaction has run a maintenance step, and has not ended. Only with [`WaitPolicy::Skip`].
    Busy,
    /// Pending rows were moved into their clusters.
    Placed {
        /// The number of pending entries that were drained.
        rows: usize,
    },
    /// A cell that was due to split or dissolve has been processed.
    Reshaped,
    /// None of the pending rows could be processed. The error is that of the first row.
    Stuck(SqlError),
}

impl Step {
    /// Returns whether the step changed the index, in which case another step may have work to do.
    pub fn has_worked(&self) -> bool {
        matches!(self, Self::Placed { .. } | Self::Reshaped)
    }
}

impl VectorIndex {
    /// Runs one step of index maintenance as a statement of `transaction`, which the caller commits. Other steps are
    /// locked out until then; writers and searches are not. The caller keeps the table from being dropped. After an
    /// error nothing has been written.
    pub fn step(&self, transaction: &Arc<dyn Transaction>, rows: &mut dyn Rows, wait: WaitPolicy) -> Result<Step> {
        if !self.tree.is_temporary()
            && !transaction.begin_query()?.lock_name(self.tree, keys::HEADER, RowLockMode::Exclusive, wait)?
        {
            return Ok(Step::Busy);
        }
        let statement = transaction.begin(StatementMode::at_newest_of(self.tree))?;
        let header = self.header(&statement)?;
        let caches = BTreeMap::new();
        let writes = BTreeMap::new();
        let mut stepper = Stepper { index: self, statement: &statement, rows, header, caches, writes };
        let step = if stepper.reshape()? { Step::Reshaped } else { stepper.drain()? };
        if step.has_worked() {
            stepper.write()?;
        }
        statement.finish();
        Ok(step)
    }

    /// Counts the outstanding maintenance work, up to `most`. The count includes pending entries and cells that are due
    /// to split or dissolve.
    pub fn pending(&self, statement: &Statement, most: usize) -> Result<usize> {
        let mut count = 0;
        for kind in [Kind::Pending, Kind::Due] {
            let mut entries = statement.scan(self.tree, kind.range(), Direction::Forward)?;
            while count < most && entries.advance()? {
                supervision::poll()?;
                count += usize::from(kind == Kind::Due || !entries.value().is_empty());
            }
        }
        Ok(count)
    }
}

/// The state of one maintenance step of a vector index. Its changes stay in memory until [`Stepper::write`], since a
/// statement does not see its own writes.
struct Stepper<'a> {
    index: &'a VectorIndex,
    statement: &'a Statement,
    rows: &'a mut dyn Rows,
    header: Header,
    caches: BTreeMap<Prefix, Cache>,
    /// The changes of all keys but those of cells. `None` is a deletion.
    writes: BTreeMap<Vec<u8>, Option<Bytes>>,
}

impl Stepper<'_> {
    fn cells(&mut self, prefix: &Prefix) -> Cells<'_> {
        let cache = self.caches.entry(prefix.clone()).or_insert_with(|| Cache::new(prefix.clone()));
        Cells { index: self.index, statement: Some(self.statement), cache }
    }

    fn mark_due(&mut self, prefix: &Prefix, cell: u32) {
        self.writes.insert(keys::due(prefix, cell), Some(Bytes::new()));
    }

    fn write(mut self) -> Result<()> {
        self.writes.insert(keys::HEADER.to_vec(), Some(self.header.encode(self.index).into()));
        let parts = self.caches.values().flat_map(Cache::changes).map(|(key, value)| (key, value.cloned()));
        for (key, value) in parts.chain(self.writes) {
            supervision::poll()?;
            match value {
                Some(value) => self.statement.put(self.index.tree, &key, value)?,
                None => self.statement.delete(self.index.tree, &key)?,
            }
        }
        Ok(())
    }
}
