//! [`Follower`]: runs one pass on the rows of a snapshot, and then keeps its results up to date with later snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, KeyRange, Statement};
use alluvium_catalog::Table;
use alluvium_executor::entry_sorter::EntrySorter;
use alluvium_executor::table::{ColumnDecoder, OutOfLineValues, RowCodec, TableAccess};
use alluvium_planner::stored::index_reads;
use alluvium_storage::row::RowEncoder;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::progress::Phase;
use alluvium_types::{Datum, Row};

use super::differences::Differences;
use super::index_changes::IndexChanges;
use super::plan::{Pass, columns_of};
use super::row_function::{Counters, RowFunction};
use crate::indexes::build::{EachRow, require_values};
use crate::transaction::DdlTransaction;

/// One version of a row of the target. Columns that nothing reads may be NULL.
pub(super) struct Version {
    pub key: Vec<u8>,
    pub row: Row,
}

/// An insertion, an update or a deletion in the target.
pub(super) struct Change {
    pub old: Option<Version>,
    pub new: Option<Version>,
}

/// Decodes some columns of a table's stored rows.
pub(super) struct RowDecoder {
    codec: RowCodec,
    decoders: Vec<ColumnDecoder>,
    width: usize,
}

impl RowDecoder {
    /// Creates a decoder. Positions beyond the table's columns are ignored.
    pub fn new(table: &Table, columns: impl IntoIterator<Item = usize>) -> Self {
        let width = table.columns.len();
        let codec = RowCodec::new(table);
        let columns: Vec<usize> = columns.into_iter().filter(|at| *at < width).collect();
        Self { decoders: codec.decoders(&columns, &[]), codec, width }
    }

    /// Decodes a row. `snapshot` is that from which it was read, and supplies its long values.
    pub fn decode(&self, stored: &[u8], snapshot: &Statement) -> Result<Row> {
        let mut row = vec![Datum::Null; self.width];
        self.decode_into(stored, snapshot, &mut row).map(|()| row)
    }

    fn decode_into(&self, stored: &[u8], snapshot: &Statement, row: &mut Row) -> Result<()> {
        let reader = self.codec.reader(stored)?;
        for decoder in &self.decoders {
            row[decoder.column] = decoder.read(&reader, snapshot)?;
        }
        Ok(())
    }
}

/// A pass with its compiled expressions.
pub(super) struct Follower {
    pub pass: Pass,
    function: RowFunction,
    /// The columns that conditions, indexes and keys read.
    pub read_columns: BTreeSet<usize>,
}

impl Follower {
    pub fn new(pass: Pass, function: RowFunction, eval: &EvalContext) -> Self {
        let target = &pass.target;
        let is_indexed = |at: &usize| pass.indexes.iter().any(|index| index_reads(index, target, *at, eval));
        let mut read_columns = columns_of(pass.exprs());
        read_columns.extend((0..target.columns.len()).filter(is_indexed));
        read_columns.extend(target.primary_key.iter().flat_map(|key| &key.columns));
        Self { pass, function, read_columns }
    }

    /// Tests the rows of the current step, and fills the new trees. The transaction of `work` must have created them.
    pub fn load(&self, work: &DdlTransaction<'_>, counters: &mut Counters) -> Result<()> {
        let Pass { source, target, indexes, .. } = &self.pass;
        if self.pass.is_rewrite() {
            work.report_scan(source)?;
            let order = work.order_of_pass(&self.pass)?;
            work.rewrite(target, order, |visit| self.copy_rows(work, counters, visit))?;
        } else {
            if !self.pass.conditions.is_empty() {
                work.report_scan(source)?;
                let mut done = 0;
                work.for_each_row(source, &Vec::from_iter(columns_of(self.pass.exprs())), |_, row| {
                    work.report_row(&mut done);
                    self.function.check(&self.pass, row)
                })?;
            }
            indexes.iter().try_for_each(|index| work.build_index(target, index))?;
        }
        indexes.iter().try_for_each(|index| work.validate_deferrable(target, index))
    }

    /// Computes and tests the new rows of a rewrite. If only the key changes, rows keep their stored form.
    fn copy_rows(&self, work: &DdlTransaction<'_>, counters: &mut Counters, visit: EachRow<'_>) -> Result<()> {
        let Pass { source, target, computed, reencodes, .. } = &self.pass;
        let may_keep = computed.is_empty() && !reencodes;
        let mut row_id = 0_u64;
        let statement = work.statement();
        let whole = RowDecoder::new(source, source.live_columns().map(|(at, _)| at));
        let partial = RowDecoder::new(source, self.read_columns.iter().copied());
        let shares_long_values = source.out_of_line == target.out_of_line;
        let mut row = vec![Datum::Null; source.columns.len()];
        let mut copy = |old_key: &[u8], stored: &[u8]| {
            // A row that points to long values must be encoded anew if the target stores them in another tree.
            let is_kept = may_keep && (shares_long_values || whole.codec.out_of_line(stored)?.is_empty());
            let decoder = if is_kept { &partial } else { &whole };
            decoder.decode_into(stored, &statement, &mut row)?;
            self.function.compute(&self.pass, &mut row, None, counters)?;
            if !is_kept {
                require_values(target, &row)?;
            }
            self.function.check(&self.pass, &row)?;
            row_id += 1;
            let new_key = row_id.to_be_bytes();
            let key = if *reencodes { &new_key } else { old_key };
            visit(key, &row, is_kept.then_some(stored))
        };
        // Row ids that followed a dropped primary key would reveal the order of its values.
        let mut shuffled = (*reencodes && source.has_opaque_keys).then(|| work.sorter());
        let secret = source.key_secret.derive("shuffle");
        let mut rows = 0;
        let mut cursor = statement.scan(source.tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            work.report_row(&mut rows);
            match &mut shuffled {
                Some(sorter) => sorter.push(&secret.hash(&[cursor.key()]).to_be_bytes(), cursor.value())?,
                None => copy(cursor.key(), cursor.value())?,
            }
        }
        if let Some(sorter) = shuffled {
            sorter.finish(|hash, stored| {
                statement.interrupt().check()?;
                copy(hash, stored)
            })?;
        }
        // The transaction's own writes are counted only as rows of the new tree.
        if computed.is_empty() && work.can_build_elsewhere(source) {
            let manager = work.context.manager;
            manager.analyses().record_copy(&work.catalog, source, target.tree, rows, &**manager.store());
        }
        work.report_phase(Phase::Loading);
        Ok(())
    }

    /// Applies the changes of the source, passes each to `observe`, and returns their number. The steps of `work` must read at
    /// the later snapshot.
    pub fn apply(
        &self,
        work: &DdlTransaction<'_>,
        differences: &Differences<'_>,
        counters: &mut Counters,
        observe: &mut dyn FnMut(&Change) -> Result<()>,
    ) -> Result<u64> {
        let source = &self.pass.source;
        let mut copies = self.pass.is_rewrite().then(|| Copies::new(work, &self.pass.target));
        let decoder = match copies {
            Some(_) => RowDecoder::new(source, source.live_columns().map(|(at, _)| at)),
            None => RowDecoder::new(source, self.read_columns.iter().copied()),
        };
        let mut indexes = IndexChanges::new(work, &self.pass);
        let mut rows = 0;
        differences.for_each(&mut |key, old, new| {
            work.report_row(&mut rows);
            let version =
                |stored, snapshot| decoder.decode(stored, snapshot).map(|row| Version { key: key.to_vec(), row });
            assert!(old.is_some() || new.is_some(), "a changed row exists at one of the snapshots");
            let mut change = Change {
                old: old.map(|stored| version(stored, differences.before)).transpose()?,
                new: new.map(|stored| version(stored, differences.after)).transpose()?,
            };
            match &mut copies {
                Some(copies) => self.copy_change(copies, &mut change, counters)?,
                None => change.new.iter().try_for_each(|new| self.function.check(&self.pass, &new.row))?,
            }
            observe(&change)?;
            indexes.add(change)
        })?;
        copies.map_or(Ok(()), Copies::finish)?;
        indexes.finish(&RowDecoder::new(&self.pass.target, self.read_columns.iter().copied()))?;
        Ok(rows)
    }

    /// Repeats a change of the source in the new tree of a rewrite, and turns it into the change of the target.
    fn copy_change(&self, copies: &mut Copies<'_>, change: &mut Change, counters: &mut Counters) -> Result<()> {
        // An update is a removal and an insertion, because the new key of the row may change.
        if let Some(old) = &mut change.old {
            self.function.compute_key(&self.pass, &mut old.row)?;
            copies.remove(old)?;
        }
        let Some(new) = &mut change.new else { return Ok(()) };
        self.function.compute(&self.pass, &mut new.row, change.old.as_ref().map(|old| &old.row), counters)?;
        require_values(&self.pass.target, &new.row)?;
        self.function.check(&self.pass, &new.row)?;
        copies.add(new)
    }
}

/// The writes of one round to the rows of a rewritten table. They reach neither triggers nor the change feed.
struct Copies<'w> {
    work: &'w DdlTransaction<'w>,
    statement: Statement,
    access: TableAccess,
    /// The new rows. A key may pass from one row to another, so they are written only after all old rows have been removed.
    added: EntrySorter,
}

impl<'w> Copies<'w> {
    fn new(work: &'w DdlTransaction<'w>, target: &Arc<Table>) -> Self {
        let access = TableAccess::new(target, work.context.eval);
        Self { work, statement: work.statement(), access, added: work.sorter() }
    }

    /// Replaces the source's key by the target's. A table without a storage key keeps the keys of its source.
    fn set_key(&self, version: &mut Version) -> Result<()> {
        let mut key = Vec::new();
        if self.access.primary_key(&version.row, &mut key)? {
            version.key = key;
        }
        Ok(())
    }

    /// Removes the copy of a row whose key columns have been computed, and puts that copy into `old`.
    fn remove(&mut self, old: &mut Version) -> Result<()> {
        self.set_key(old)?;
        let table = self.access.table();
        let Some(stored) = self.statement.get(table.tree, &old.key)? else {
            return Err(SqlError::internal("a changed row has no copy under its new key")
                .with_hint("A function that computes the key may be wrongly marked IMMUTABLE."));
        };
        old.row.clear();
        self.access.codec().decode_all(&stored, &self.statement, &mut old.row)?;
        self.access.codec().out_of_line(&stored)?.release(table.out_of_line, &self.statement, |_| true)?;
        self.statement.delete(table.tree, &old.key)
    }

    fn add(&mut self, new: &mut Version) -> Result<()> {
        self.set_key(new)?;
        let version = self.access.new_version(self.work.context.eval)?;
        let mut sink = self.work.write_context(&self.statement);
        let mut stored = Vec::new();
        let kept = OutOfLineValues::default();
        self.access.codec().encode(&new.row, version, &kept, &mut sink, &mut RowEncoder::new(), &mut stored)?;
        self.added.push(&new.key, &stored)
    }

    fn finish(self) -> Result<()> {
        let Self { work, statement, access, added } = self;
        let table = access.table();
        added.finish(|key, stored| {
            statement.interrupt().check()?;
            // The old rows of the round are gone, so this is a second row with the same new key.
            if statement.get_latest(table.tree, key)?.is_some() {
                return Err(work.duplicate_key(&access, stored)?);
            }
            work.reserve_row_id(table, key);
            statement.put(table.tree, key, stored.to_vec().into())
        })
    }
}
