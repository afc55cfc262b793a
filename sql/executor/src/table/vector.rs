//! Vector indexes in a table: the values of rows, the pending entries of writers, builds, steps and checks.
//!
//! The structure is [`alluvium_vector`]'s. A writer only puts a pending entry for each row whose key, prefix, vector or membership
//! changes. A *step* later moves such rows into their cells.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyBatch, Statement, Store, Transaction, WaitPolicy};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Index, Table};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::extensions::vector::{self, Metric};
use alluvium_types::functions::system::service::ServiceRequest;
use alluvium_types::{Datum, Row};
use alluvium_vector::{Builder, Rows, STEP_ROWS, Step, Value, VectorIndex};

use super::access::TableAccess;
use super::codec::ColumnDecoder;
use super::index::{IndexAccess, indexed_columns};
use super::out_of_line::UNREAD;
use super::write_context::WriteContext;
use crate::read_ahead::RowLoader;

/// The share (1/n) of the server's memory that the builds of one table take at most, whatever `maintenance_work_mem` is.
const BUILD_SHARE: usize = 4;

/// Returns the structure of a vector index that stores clusters of vectors. Returns `None` for any other index.
pub(super) fn cells_of(table: &Table, index: &Index) -> Option<VectorIndex> {
    let (metric, dimensions) = index.cell_shape(table)?;
    let metric = match metric {
        Metric::L2 => alluvium_vector::Metric::L2,
        Metric::InnerProduct => alluvium_vector::Metric::InnerProduct,
        Metric::Cosine => alluvium_vector::Metric::Cosine,
        Metric::Hamming => alluvium_vector::Metric::Hamming,
        Metric::L1 | Metric::Jaccard => return None,
    };
    Some(VectorIndex::new(&index.name, index.tree(), table.tree, metric, dimensions))
}

/// The elements of a vector, or of a string of bits as ±1; `None` for NULL.
pub(crate) fn elements_of(value: &Datum) -> Result<Option<Vec<f32>>> {
    if value.is_null() {
        return Ok(None);
    }
    let mut elements = Vec::new();
    vector::floats(value, &mut elements)?;
    Ok(Some(elements))
}

impl IndexAccess {
    fn require_cells(&self) -> Result<&VectorIndex> {
        self.cells().ok_or_else(|| SqlError::internal("an index has no cells"))
    }

    /// Splits a row's indexed [values](IndexAccess::values) into the prefix of leading columns and the vector.
    fn vector_value(&self, values: &[Datum]) -> Result<Value> {
        let (vector, leading) = values.split_last().ok_or_else(|| SqlError::internal("an index has no columns"))?;
        let mut prefix = Vec::new();
        self.columns().iter().zip(leading).try_for_each(|(column, value)| column.encode(value, &mut prefix))?;
        Ok(Value { prefix, vector: elements_of(vector)? })
    }

    /// Queues a row change in a vector index as pending entries. `old` is absent for an insert, and `new` for a delete.
    /// Each holds a row's key and columns. `new` also holds the encoded row, unless its vector has been read.
    pub fn change_vector(
        &self,
        context: WriteContext<'_>,
        table: &Table,
        old: Option<(&[u8], &[Datum])>,
        new: Option<(&[u8], &[Datum], &[u8])>,
    ) -> Result<()> {
        let versions = old.zip(new).filter(|(old, new)| old.0 == new.0).map(|(old, new)| (old.1, new.1));
        let is_same = |old: &[Datum], new: &[Datum], at: usize| old[at].is_identical(&new[at]);
        if versions.is_some_and(|(old, new)| (0..old.len()).all(|at| !self.reads(at) || is_same(old, new, at))) {
            return Ok(());
        }
        let values = |row: Option<&[Datum]>| row.map_or(Ok(None), |row| self.values(context.eval, row));
        // If the expressions may have given another result when the old version was written, any row may have a place.
        let is_repeatable = self.is_repeatable();
        let before = values(old.filter(|_| is_repeatable).map(|old| old.1))?;
        let after = values(new.map(|new| new.1))?;
        let stays = versions.is_some() && after.is_some();
        if let Some((key, _)) = old.filter(|_| before.is_some() || !is_repeatable) {
            let is_unchanged = |(before, after): (&Row, &Row)| (0..after.len()).all(|at| is_same(before, after, at));
            if !stays {
                self.put_pending(context, key, None)?;
            } else if before.as_ref().zip(after.as_ref()).is_some_and(is_unchanged) {
                return Ok(());
            }
        }
        let Some(((key, _, stored), mut after)) = new.zip(after) else { return Ok(()) };
        if after.last().is_some_and(|vector| vector.is_identical(&UNREAD)) {
            let row = indexed_columns(self, table, stored, context.statement)?;
            after = self.values(context.eval, &row)?.unwrap_or_default();
        }
        self.put_pending(context, key, Some(&self.vector_value(&after)?))
    }

    fn put_pending(&self, context: WriteContext<'_>, key: &[u8], value: Option<&Value>) -> Result<()> {
        let number = context.row_ids.allocate_pending(context.store, self.tree())?;
        // All writers share the numbers, so on average each owes a step for as many entries as a step takes.
        if number.is_multiple_of(STEP_ROWS as u64) {
            context.eval.ask_service(OweVectorStep { table: self.index().table, index: self.index().oid }, &[])?;
        }
        self.require_cells()?.put(context.statement, number, key, value)
    }

    /// Runs one maintenance step of a vector index, in a READ COMMITTED transaction that has locked the table. `eval`
    /// must have the privileges of the table's owner.
    pub fn step(
        &self,
        table: &Arc<Table>,
        store: &dyn Store,
        transaction: &Arc<dyn Transaction>,
        eval: &EvalContext,
        wait: WaitPolicy,
    ) -> Result<Step> {
        let mut rows = IndexedRows::new(self, table, eval, store.batch_pages());
        self.require_cells()?.step(transaction, &mut rows, wait)
    }

    /// Verifies a vector index. Every row must either be pending, or have the cluster assignment and entries that match
    /// its current value.
    pub(super) fn check_cells(
        &self,
        table: &Arc<Table>,
        statement: &Statement,
        eval: &EvalContext,
        found: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<()> {
        self.require_cells()?.check(statement, &mut IndexedRows::new(self, table, eval, STEP_ROWS), found)
    }
}

/// The rows of a table as a vector index reads them.
struct IndexedRows<'a> {
    index: &'a IndexAccess,
    access: TableAccess,
    eval: &'a EvalContext,
    /// The columns that the index reads, and their decoders.
    columns: Vec<usize>,
    decoders: Vec<ColumnDecoder>,
    batch_pages: usize,
    /// The last row. Its other columns are NULL.
    row: Row,
}

impl<'a> IndexedRows<'a> {
    fn new(index: &'a IndexAccess, table: &Arc<Table>, eval: &'a EvalContext, batch_pages: usize) -> Self {
        let access = TableAccess::new(table, eval);
        let columns: Vec<usize> = (0..table.columns.len()).filter(|column| index.reads(*column)).collect();
        let decoders = access.codec().decoders(&columns, &[]);
        let row = vec![Datum::Null; table.columns.len()];
        Self { index, access, eval, columns, decoders, batch_pages, row }
    }
}

impl Rows for IndexedRows<'_> {
    fn read(&mut self, statement: &Statement, key: &[u8]) -> Result<alluvium_vector::Row> {
        let Some(stored) = statement.get(self.access.tree(), key)? else { return Ok(alluvium_vector::Row::Absent) };
        let reader = self.access.codec().reader(&stored)?;
        for decoder in &self.decoders {
            self.row[decoder.column] = decoder.read(&reader, statement)?;
        }
        match self.index.for_stored_row(self.eval, || self.index.values(self.eval, &self.row)) {
            Ok(Some(values)) => self.index.vector_value(&values).map(alluvium_vector::Row::Present),
            Ok(None) => Ok(alluvium_vector::Row::Absent),
            // These are no faults of the row.
            Err(error) if statement.interrupt().check().is_err() || error.state() == SqlState::OUT_OF_MEMORY => {
                Err(error)
            }
            Err(error) => Ok(alluvium_vector::Row::Failed(error)),
        }
    }

    fn load(&mut self, statement: &Statement, keys: &[&[u8]]) -> Result<()> {
        let mut batch = KeyBatch::default();
        keys.iter().for_each(|key| batch.push(self.access.tree(), key));
        let reads_long = self.decoders.iter().any(|decoder| self.access.codec().reads_out_of_line(decoder));
        let long_columns = if reads_long { &self.columns[..] } else { &[] };
        let loader = RowLoader { statement, access: &self.access, long_columns, batch_pages: self.batch_pages };
        loader.load_rows(&batch).map(drop)
    }
}

/// The build of a vector index from all rows of its table.
pub struct VectorBuilder {
    builder: Builder,
    has_rows: bool,
}

impl VectorBuilder {
    /// Starts the build of a vector index. Returns `None` unless the index has cells. The vector indexes of a table
    /// share `maintenance_work_mem`.
    pub fn new(index: &IndexAccess, table: &Table, eval: &EvalContext, space: &Arc<SpillSpace>) -> Option<Self> {
        let cells = index.cells()?;
        let most_bytes = alluvium_base::memory::limit_bytes() / BUILD_SHARE;
        let builds = table.indexes.iter().filter(|other| other.method.is_vector()).count().max(1);
        let memory_bytes = eval.vector_settings().build_bytes.min(most_bytes) / builds;
        Some(Self { builder: Builder::new(cells, memory_bytes, space), has_rows: false })
    }

    /// Adds a row, if it meets the index's condition. Rows come in any order.
    pub fn push(&mut self, index: &IndexAccess, eval: &EvalContext, key: &[u8], row: &[Datum]) -> Result<()> {
        let Some(values) = index.values(eval, row)? else { return Ok(()) };
        self.has_rows = true;
        self.builder.push(key, &index.vector_value(&values)?)
    }

    /// Gives `put` the entries in ascending order. It returns false for a key that the tree has already.
    pub fn finish(self, put: &mut dyn FnMut(&[u8], &[u8]) -> Result<bool>) -> Result<()> {
        // The tree stays empty, so that a load can still build it.
        if !self.has_rows {
            return Ok(());
        }
        self.builder.finish(&mut |key, value| match put(key, value)? {
            true => Ok(()),
            false => Err(SqlError::internal("the build of a vector index has made an entry twice")),
        })
    }
}

/// A notification that the transaction has queued enough pending entries in a vector index to fill one maintenance
/// step.
pub struct OweVectorStep {
    /// The OID of the table.
    pub table: u32,
    /// The OID of the index.
    pub index: u32,
}

impl ServiceRequest for OweVectorStep {
    type Answer = ();

    fn without_service() -> Result<Self::Answer> {
        // Searches read pending entries too, and VACUUM places them.
        Ok(())
    }
}
