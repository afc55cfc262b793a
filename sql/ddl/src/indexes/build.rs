//! Index builds and table rewrites: filling new trees from a table's rows.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{BulkLoader, BulkPush, Direction, KeyRange, Statement};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Index, Table};
use alluvium_executor::Reservation;
use alluvium_executor::entry_sorter::EntrySorter;
use alluvium_executor::table::{
    ColumnDecoder, IndexAccess, LoadingOutOfLine, OutOfLineLoader, OutOfLineValues, RowCodec, RunContext, TableAccess,
    UniqueKey, VectorBuilder, WriteContext,
};
use alluvium_planner::stored::index_reads;
use alluvium_storage::row::RowEncoder;
use alluvium_types::functions::system::progress::Phase;
use alluvium_types::value::hash::row_bytes;
use alluvium_types::{Datum, Row};

use crate::transaction::DdlTransaction;

/// A callback that receives a row's key and columns, and also the stored form if that is to be kept unchanged.
pub type EachRow<'a> = &'a mut dyn FnMut(&[u8], &Row, Option<&[u8]>) -> Result<()>;

/// The memory of the rows that a rewrite collects for its expression indexes. Switching to the table's owner copies the session's
/// settings, which is too slow to do for each row.
pub const PENDING_BYTES: usize = 256 << 10;

/// The order in which a rewrite receives the rows, relative to the new primary key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RowOrder {
    /// The new keys are known to ascend strictly, so the rows need no sort.
    Ascending,
    /// The new keys may come in any order.
    Unknown,
}

/// Fails with 23502 if a row has NULL in a column with a valid NOT NULL constraint.
pub fn require_values(table: &Table, row: &[Datum]) -> Result<()> {
    let empty = table.columns.iter().zip(row).find(|(column, value)| value.is_null() && column.has_no_nulls());
    empty.map_or(Ok(()), |(column, _)| Err(crate::constraints::not_null::contains_nulls(table, &column.name)))
}

impl DdlTransaction<'_> {
    pub fn write_context<'a>(&'a self, statement: &'a Statement) -> WriteContext<'a> {
        WriteContext {
            statement,
            store: &**self.context.manager.store(),
            row_ids: self.context.row_ids,
            eval: self.context.eval,
        }
    }

    /// Calls `visit` with the key and values of every row of a table. Only `columns` are read, and the others are NULL.
    /// The caller must have advanced to the newest snapshot.
    pub fn for_each_row(
        &self,
        table: &Table,
        columns: &[usize],
        mut visit: impl FnMut(&[u8], &Row) -> Result<()>,
    ) -> Result<()> {
        let decoders = RowCodec::new(table).decoders(columns, &[]);
        self.for_each_decoded(table, &decoders, &mut |key, row, _| visit(key, row))
    }

    /// Visits every row of a table with its key, the columns that `decoders` read, and its stored form.
    pub fn for_each_decoded(&self, table: &Table, decoders: &[ColumnDecoder], visit: EachRow<'_>) -> Result<()> {
        let statement = self.statement();
        let codec = RowCodec::new(table);
        let mut cursor = statement.scan(table.tree, KeyRange::ALL, Direction::Forward)?;
        let mut row: Row = vec![Datum::Null; table.columns.len()];
        let interrupt = statement.interrupt();
        while cursor.advance()? {
            interrupt.check()?;
            let stored = cursor.value();
            let reader = codec.reader(stored)?;
            for decoder in decoders {
                row[decoder.column] = decoder.read(&reader, &statement)?;
            }
            visit(cursor.key(), &row, Some(stored))?;
        }
        Ok(())
    }

    pub(crate) fn run_context<'a>(&'a self, statement: &'a Statement, table: &'a Table) -> RunContext<'a> {
        RunContext {
            statement,
            table,
            work_mem_bytes: self.context.work_mem_bytes,
            spill_space: &self.context.spill_space,
            eval: self.context.eval,
            on_entry: &|| Ok(()),
        }
    }

    pub fn sorter(&self) -> EntrySorter {
        let memory = Reservation::new(self.context.operator_memory, self.context.work_mem_bytes);
        EntrySorter::within(memory, &self.context.spill_space)
    }

    /// Calls `run`, which evaluates an index's expressions. User-defined functions in them run as the table's owner,
    /// not as the role that maintains the table.
    pub fn for_index(&self, table: &Table, index: &Index, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        // Any expression may reach one, through the check of a domain for example.
        if index.definitions().next().is_some() {
            self.context.eval.session()?.as_owner(table.owner, run)
        } else {
            run()
        }
    }

    /// Fills an index's B+tree from the rows at the current snapshot. This transaction must have created the tree.
    pub fn build_index(&self, table: &Arc<Table>, index: &Arc<Index>) -> Result<()> {
        self.for_index(table, index, &mut || self.fill_index(table, index))
    }

    fn fill_index(&self, table: &Arc<Table>, index: &Arc<Index>) -> Result<()> {
        let mut builder = IndexBuilder::new(self, table, index);
        let columns: Vec<usize> =
            (0..table.columns.len()).filter(|column| index_reads(index, table, *column, self.context.eval)).collect();
        let mut done = 0;
        self.report_scan(table)?;
        self.for_each_row(table, &columns, |key, row| {
            self.report_row(&mut done);
            builder.add(key, row)
        })?;
        self.report_phase(Phase::Loading);
        builder.finish(self, table)
    }

    /// Asks for an index of a table whose writers the statement locks out, and returns it with its new tree.
    pub fn build_locked(&self, table: &Arc<Table>, index: Index) -> Result<Arc<Index>> {
        Ok(self.build_all_locked(table, vec![index])?.remove(0))
    }

    /// Does the same for several indexes that enter the catalog together.
    pub fn build_all_locked(&self, table: &Arc<Table>, indexes: Vec<Index>) -> Result<Vec<Arc<Index>>> {
        let with_tree = |index| Ok(Arc::new(Index { tree: self.create_tree_in(table.oid)?.0.0, ..index }));
        let indexes = indexes.into_iter().map(with_tree).collect::<Result<Vec<_>>>()?;
        if !indexes.is_empty() {
            self.submit_indexes(table, &indexes)?;
        }
        Ok(indexes)
    }

    /// Checks existing rows against a new constraint whose index does not reject conflicts by itself. Fails with 23505
    /// or 23P01 on a violation.
    pub fn validate_deferrable(&self, table: &Table, index: &Arc<Index>) -> Result<()> {
        if !index.is_checked_later() {
            return Ok(());
        }
        self.next_step_at_newest()?;
        self.first_violation(table, index)?.map_or(Ok(()), Err)
    }

    fn first_violation(&self, table: &Table, index: &Arc<Index>) -> Result<Option<SqlError>> {
        let mut violation = None;
        self.for_index(table, index, &mut || self.find_violation(table, index).map(|found| violation = found))?;
        Ok(violation)
    }

    fn find_violation(&self, table: &Table, index: &Arc<Index>) -> Result<Option<SqlError>> {
        let statement = self.statement();
        let eval = self.context.eval;
        let context = self.run_context(&statement, table);
        if index.is_exclusion() {
            return alluvium_executor::table::Exclusion::new(table, index, eval)?.first_violation(&context, eval);
        }
        let access = IndexAccess::new(table, index, eval);
        let values = access.find_duplicate(&context, KeyRange::ALL)?;
        Ok(values.map(|values| self.not_unique(access.violation(table, &values, eval), &index.name)))
    }

    /// Writes rows into the trees of `new`, which must be empty and created by this transaction. `source` supplies every row with
    /// its old key and its new values. The old keys ascend, and a table without a storage key keeps them. If the stored form can
    /// be kept, `source` supplies that too, and only the key and index values are needed. Stops at the first duplicate key.
    pub fn rewrite(
        &self,
        new: &Arc<Table>,
        order: RowOrder,
        source: impl FnOnce(EachRow<'_>) -> Result<()>,
    ) -> Result<()> {
        let access = TableAccess::new(new, self.context.eval);
        let mut indexes = RewrittenIndexes::new(self, new);
        let sorted = new.primary_key.is_none() || order == RowOrder::Ascending;
        let mut sorter = self.sorter();
        let mut loader = if sorted { Some(self.context.transaction.bulk_load(new.tree)?) } else { None };
        let mut encoder = RowEncoder::new();
        let mut key = Vec::new();
        let mut value = Vec::new();
        // The greatest row id used.
        let mut last_id = 0u64;
        let mut out_of_line = OutOfLineLoader::default();
        source(&mut |old_key, row, stored| {
            key.clear();
            value.clear();
            if !access.primary_key(row, &mut key)? {
                key.extend_from_slice(old_key);
                last_id = row_id(old_key).unwrap_or(last_id);
            }
            let stored = match stored {
                Some(stored) => stored,
                None => {
                    let statement = self.statement();
                    let mut sink =
                        LoadingOutOfLine { loader: &mut out_of_line, context: self.write_context(&statement) };
                    let version = access.new_version(self.context.eval)?;
                    access.codec().encode(
                        row,
                        version,
                        &OutOfLineValues::default(),
                        &mut sink,
                        &mut encoder,
                        &mut value,
                    )?;
                    &value
                }
            };
            match &mut loader {
                Some(loader) => {
                    if loader.push(&key, stored)? == BulkPush::OutOfOrder {
                        return Err(SqlError::internal("a locked table changed while its rows were copied"));
                    }
                }
                None => sorter.push(&key, stored)?,
            }
            indexes.add(self, new, &key, row)
        })?;
        indexes.flush(self, new)?;
        out_of_line.finish()?;
        if new.primary_key.is_none() {
            self.context.row_ids.raise(&**self.context.manager.store(), new.tree, last_id + 1);
        }
        match loader {
            Some(loader) => loader.finish()?,
            None => {
                let loader = self.context.transaction.bulk_load(new.tree)?;
                self.load(loader, sorter, |_, stored| self.duplicate_key(&access, stored))?;
            }
        }
        if new.indexes.iter().any(|index| index.unique) {
            // The error for a duplicate reads the new rows.
            self.next_step_at_newest()?;
        }
        for (builder, index) in indexes.builders.into_iter().zip(&new.indexes) {
            let mut builder = Some(builder);
            self.for_index(new, index, &mut || builder.take().map_or(Ok(()), |builder| builder.finish(self, new)))?;
        }
        Ok(())
    }

    /// Returns the error (23505) for a stored row whose new storage key another row has.
    pub fn duplicate_key(&self, access: &TableAccess, stored: &[u8]) -> Result<SqlError> {
        let primary = access.table().primary_key.as_ref().expect("only a primary key can have duplicates");
        let mut row = Row::new();
        access.codec().decode_all(stored, &self.statement(), &mut row)?;
        Ok(self.not_unique(access.duplicate(UniqueKey::Primary, &row, self.context.eval), &primary.name))
    }

    /// Keeps later rows of a rewritten table from getting the row id of a copied row.
    pub fn reserve_row_id(&self, table: &Table, key: &[u8]) {
        if let Some(id) = row_id(key) {
            self.context.row_ids.raise(&**self.context.manager.store(), table.tree, id + 1);
        }
    }

    /// Loads sorted entries into a tree; `duplicate` makes the error for two equal keys.
    fn load(
        &self,
        mut loader: Box<dyn BulkLoader>,
        sorter: EntrySorter,
        duplicate: impl Fn(&[u8], &[u8]) -> Result<SqlError>,
    ) -> Result<()> {
        let mut done = 0;
        let interrupt = self.context.transaction.interrupt();
        sorter.finish(|key, value| {
            self.report_row(&mut done);
            interrupt.check()?;
            match loader.push(key, value)? {
                BulkPush::Added => Ok(()),
                BulkPush::OutOfOrder => Err(duplicate(key, value)?),
            }
        })?;
        loader.finish()
    }

    fn load_vectors(&self, mut loader: Box<dyn BulkLoader>, vectors: VectorBuilder) -> Result<()> {
        let mut done = 0;
        vectors.finish(&mut |key, value| {
            self.report_row(&mut done);
            Ok(loader.push(key, value)? == BulkPush::Added)
        })?;
        loader.finish()
    }

    /// Converts the unique violation of a row insertion to the error (23505) for an index that cannot be built.
    pub fn not_unique(&self, violation: SqlError, index: &str) -> SqlError {
        let fields = violation.fields();
        let detail = fields.detail.clone().unwrap_or_default().replace(" already exists.", " is duplicated.");
        let message = format!("could not create unique index \"{index}\"");
        let error = SqlError::new(SqlState::UNIQUE_VIOLATION, message).with_detail(detail).with_constraint(index);
        match (fields.schema_oid, &fields.table) {
            (Some(schema), Some(table)) => error.of_table(schema, table),
            _ => error,
        }
    }
}

/// Returns the number in a row's key, unless that is a present or former primary key. Those do not begin with a zero.
fn row_id(key: &[u8]) -> Option<u64> {
    key.try_into().ok().filter(|_| key[0] == 0).map(u64::from_be_bytes)
}

/// The indexes of a table that is being rewritten.
struct RewrittenIndexes {
    builders: Vec<IndexBuilder>,
    /// Whether any index has an expression or a predicate, which must be evaluated as the table's owner.
    has_expressions: bool,
    /// The keys and rows that the builders have not received yet.
    pending: Vec<(Vec<u8>, Row)>,
    pending_bytes: usize,
}

impl RewrittenIndexes {
    fn new(work: &DdlTransaction<'_>, table: &Table) -> Self {
        Self {
            builders: table.indexes.iter().map(|index| IndexBuilder::new(work, table, index)).collect(),
            has_expressions: table.indexes.iter().any(|index| index.definitions().next().is_some()),
            pending: Vec::new(),
            pending_bytes: 0,
        }
    }

    /// Adds a row to all indexes. [`Self::flush`] must follow the last row.
    fn add(&mut self, work: &DdlTransaction<'_>, table: &Table, key: &[u8], row: &Row) -> Result<()> {
        if !self.has_expressions {
            return self.builders.iter_mut().try_for_each(|builder| builder.add(key, row));
        }
        self.pending_bytes += key.len() + row_bytes(row);
        self.pending.push((key.to_vec(), row.clone()));
        if self.pending_bytes < PENDING_BYTES { Ok(()) } else { self.flush(work, table) }
    }

    /// Passes the pending rows to the builders.
    fn flush(&mut self, work: &DdlTransaction<'_>, table: &Table) -> Result<()> {
        let interrupt = work.context.transaction.interrupt();
        for (builder, index) in self.builders.iter_mut().zip(&table.indexes) {
            work.for_index(table, index, &mut || {
                self.pending.iter().try_for_each(|(key, row)| interrupt.check().and_then(|()| builder.add(key, row)))
            })?;
        }
        self.pending.clear();
        self.pending_bytes = 0;
        Ok(())
    }
}

/// Entries of an index being built.
struct IndexBuilder {
    eval: Arc<alluvium_types::functions::EvalContext>,
    access: IndexAccess,
    sorter: EntrySorter,
    /// The builder that a vector index uses instead of the sorter.
    vectors: Option<VectorBuilder>,
    entry: Vec<u8>,
}

impl IndexBuilder {
    fn new(work: &DdlTransaction<'_>, table: &Table, index: &Arc<Index>) -> Self {
        let eval = Arc::clone(work.context.eval);
        let access = IndexAccess::new(table, index, &eval);
        let vectors = VectorBuilder::new(&access, table, &eval, &work.context.spill_space);
        Self { access, eval, sorter: work.sorter(), vectors, entry: Vec::new() }
    }

    fn add(&mut self, key: &[u8], row: &Row) -> Result<()> {
        if let Some(vectors) = &mut self.vectors {
            return vectors.push(&self.access, &self.eval, key, row);
        }
        let sorter = &mut self.sorter;
        self.access.for_each_item(&self.eval, row, key, &mut self.entry, |_, key, value| sorter.push(key, value))
    }

    /// Completes the index of a table whose rows are visible in the current snapshot.
    fn finish(self, work: &DdlTransaction<'_>, table: &Arc<Table>) -> Result<()> {
        let access = self.access;
        let codec = RowCodec::new(table);
        let loader = access.bulk_load(&work.statement())?;
        if let Some(vectors) = self.vectors {
            return work.load_vectors(loader, vectors);
        }
        work.load(loader, self.sorter, |entry, value| {
            let mut row = Row::new();
            match work.statement().get(table.tree, access.row_key(entry, value)?)? {
                Some(value) => codec.decode_all(&value, &work.statement(), &mut row)?,
                None => return Err(SqlError::internal("an indexed row no longer exists")),
            }
            let values = access.values(work.context.eval, &row)?.unwrap_or_default();
            Ok(work.not_unique(access.violation(table, &values, work.context.eval), &access.index().name))
        })
    }
}
