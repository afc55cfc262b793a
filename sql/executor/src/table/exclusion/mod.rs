//! EXCLUDE constraints: no two rows for which all operators of the constraint are true.
//!
//! The index accepts any rows. A writer reserves its values, so rows that conflict are
//! written by one transaction at a time. Under a deferrable constraint, a writer that would have to wait reserves them at its check.
//! When the statement ends, or the transaction if the constraint is deferred, the index is
//! searched at the newest snapshot. A writer that changes a row marks its values with a lock, so that a check which finds them
//! can wait for the outcome. Waiting for the row's own lock would deadlock with an UPDATE that is waiting for a reservation.

mod read_ahead;
mod reservation;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{
    Direction, KeyClaim, KeyRange, ProbedLocks, RowLockMode, Statement, StatementMode, WaitPolicy,
};
use alluvium_base::usage::{Counter, Meter};
use alluvium_catalog::access_method::IndexCondition;
use alluvium_catalog::{Index, Table};
use alluvium_storage::key::{KeyOrder, KeyReader};
use alluvium_types::codec::{decode_key, encode_key};
use alluvium_types::functions::{EvalContext, FunctionRef, Intrinsic, Overloads};
use alluvium_types::range::Span;
use alluvium_types::{BaseType, DataType, Datum, Row};
use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::constraint::may_read_key;
use super::{ColumnDecoder, IndexAccess, IndexCursor, RowCodec, RunContext, WrittenKey, format_row_values};
use crate::tally::index_path;

impl IndexAccess {
    /// The values of a row that can conflict with others; `None` if one is NULL or the constraint's condition is not met.
    pub(crate) fn excluded_values(&self, eval: &EvalContext, row: &[Datum]) -> Result<Option<Row>> {
        Ok(self.values(eval, row)?.filter(|values| !values.iter().any(Datum::is_null)))
    }

    /// 23514 if the index is that of a key WITHOUT OVERLAPS, and a row's period is empty: it would conflict with no row.
    pub(crate) fn require_period(&self, table: &Table, row: &[Datum]) -> Result<()> {
        let period = self.index().columns.last().filter(|_| self.index().without_overlaps);
        match period.map(|key| (&row[key.column], &table.columns[key.column].name)) {
            Some((Datum::Range(ranges), name)) if ranges.extent().is_none() => Err(SqlError::new(
                SqlState::CHECK_VIOLATION,
                format!("empty WITHOUT OVERLAPS value found in column \"{name}\" in relation \"{}\"", table.name),
            )),
            _ => Ok(()),
        }
    }

    /// Encodes as a key the values whose operators pass `test`.
    fn key_of(&self, values: &[Datum], test: impl Fn(&str) -> bool) -> Result<Vec<u8>> {
        let mut key = Vec::new();
        for ((column, value), operator) in self.columns().iter().zip(values).zip(&self.index().exclusion) {
            if test(operator) {
                encode_key(value, column.data_type, column.order, &mut key)?;
            }
        }
        Ok(key)
    }

    /// Encodes the values in the form in which they are queued for [`Exclusion::check_written`].
    pub(crate) fn excluded_key(&self, values: &[Datum]) -> Result<Vec<u8>> {
        self.key_of(values, |_| true)
    }

    /// The values of an [`IndexAccess::excluded_key`]. `None` if the key is of other types: ALTER TABLE has then rewritten the table
    /// since, and that has validated the constraint.
    fn decode_excluded(&self, key: &[u8]) -> Option<Row> {
        let mut reader = KeyReader::new(key);
        self.columns().iter().map(|column| decode_key(&mut reader, column.data_type, column.order).ok()).collect()
    }

    fn exclusion_operators(&self) -> Result<Vec<FunctionRef>> {
        let operators = self.columns().iter().zip(&self.index().exclusion).map(|(column, symbol)| {
            Ok(Overloads::builtin(symbol).operator(Some(column.data_type), column.data_type)?.function)
        });
        operators.collect()
    }

    /// Whether all operators of the constraint are true for the values of two rows.
    fn excludes(&self, operators: &[FunctionRef], a: &[Datum], b: &[Datum], eval: &EvalContext) -> Result<bool> {
        for (((operator, column), a), b) in operators.iter().zip(self.columns()).zip(a).zip(b) {
            let pair = [a.clone(), b.clone()];
            let pair =
                if column.data_type.base == BaseType::Record { as_decoded(pair, column.data_type)? } else { pair };
            if !matches!(operator.call(eval, &pair, &[column.data_type; 2])?, Datum::Bool(true)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Marks the values of a row that is being deleted or changed.
    pub(crate) fn mark_removed(&self, values: &[Datum], statement: &Statement) -> Result<()> {
        if !statement.is_own_tree(self.tree()) {
            statement.lock_row(self.tree(), &self.removal_mark(values)?, RowLockMode::Share, WaitPolicy::Block)?;
        }
        Ok(())
    }

    fn removal_mark(&self, values: &[Datum]) -> Result<Vec<u8>> {
        Ok(Sha256::digest(self.excluded_key(values)?).to_vec())
    }
}

/// Returns two values as they are read back from keys. A composite value then lacks its trailing NULL fields, so it can be compared
/// only with another such value.
fn as_decoded(pair: [Datum; 2], data_type: DataType) -> Result<[Datum; 2]> {
    let decoded = |value: &Datum| -> Result<Datum> {
        let mut key = Vec::new();
        encode_key(value, data_type, KeyOrder::ASCENDING, &mut key)?;
        decode_key(&mut KeyReader::new(&key), data_type, KeyOrder::ASCENDING)
    };
    Ok([decoded(&pair[0])?, decoded(&pair[1])?])
}

/// Returns the conditions that find the searched values themselves, if `conditions` do not. No range is adjacent to itself.
fn with_equality_for_adjacency(conditions: &[IndexCondition<Datum>]) -> Option<Vec<IndexCondition<Datum>>> {
    let is_adjacency = |condition: &IndexCondition<Datum>| condition.operator == Intrinsic::Adjacent;
    let mut changed = conditions.iter().any(is_adjacency).then(|| conditions.to_vec())?;
    changed.iter_mut().filter(|own| is_adjacency(own)).for_each(|own| own.operator = Intrinsic::EQUAL);
    Some(changed)
}

/// The key of a row, and its indexed values.
type Found = (Bytes, Row);

/// An exclusion constraint, ready to be checked.
#[derive(Debug)]
pub struct Exclusion {
    index: IndexAccess,
    operators: Vec<FunctionRef>,
    codec: RowCodec,
    /// The columns that the index reads.
    decoders: Vec<ColumnDecoder>,
}

impl Exclusion {
    /// Prepares to check the exclusion constraint that `index` backs.
    pub fn new(table: &Table, index: &Arc<Index>, eval: &EvalContext) -> Result<Self> {
        let index = IndexAccess::new(table, index, eval);
        let codec = RowCodec::new(table);
        let read: Vec<usize> = (0..table.columns.len()).filter(|column| index.reads(*column)).collect();
        Ok(Self { operators: index.exclusion_operators()?, decoders: codec.decoders(&read, &[]), codec, index })
    }

    pub fn index(&self) -> &IndexAccess {
        &self.index
    }

    fn conflict(&self, a: &[Datum], b: &[Datum], eval: &EvalContext) -> Result<bool> {
        self.index.excludes(&self.operators, a, b, eval)
    }

    fn values_of(&self, stored: &[u8], context: &RunContext<'_>) -> Result<Option<Row>> {
        let reader = self.codec.reader(stored)?;
        let mut row = vec![Datum::Null; context.table.columns.len()];
        for decoder in &self.decoders {
            row[decoder.column] = decoder.read(&reader, context.statement)?;
        }
        self.index.require_period(context.table, &row)?;
        self.index.excluded_values(context.eval, &row)
    }

    /// Visits the table rows that are able to conflict with other rows, until `visit` returns true.
    fn scan(&self, context: &RunContext<'_>, visit: &mut dyn FnMut(&[u8], Row) -> Result<bool>) -> Result<()> {
        let mut cursor = context.statement.scan(context.table.tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            context.statement.interrupt().check()?;
            if let Some(values) = self.values_of(cursor.value(), context)?
                && visit(cursor.key(), values)?
            {
                break;
            }
        }
        Ok(())
    }

    /// Visits a superset of the rows that conflict with `values`, until `visit` returns true. If any row can conflict
    /// with `values`, the rows with the same values are visited too. Under `-|-`, a row may be visited twice.
    fn search(
        &self,
        context: &RunContext<'_>,
        values: &[Datum],
        eval: &EvalContext,
        visit: &mut dyn FnMut(&[u8], Row) -> Result<bool>,
    ) -> Result<()> {
        let index = &self.index;
        let statement = context.statement;
        let mut meter = Meter::of_scan(statement.interrupt(), index_path(context.table, Some(index.index())));
        let mut fetch = |key: &[u8], meter: &mut Meter| {
            statement.interrupt().check()?;
            let stored =
                meter.in_table(|| statement.get(context.table.tree, key))?.ok_or_else(|| index.dangling_entry())?;
            meter.counters[Counter::Returned] += 1;
            meter.counters[Counter::Fetched] += 1;
            self.values_of(&stored, context)?.map_or(Ok(false), |values| visit(key, values))
        };
        if index.is_by_value() {
            let range = self.range_of(values)?;
            let mut cursor = meter.in_index(|| IndexCursor::open(statement, index, range, Direction::Forward))?;
            while let Some((key, value)) = meter.in_index(|| cursor.next(index, context))?
                && !fetch(index.row_key(key, value)?, &mut meter)?
            {}
            return Ok(());
        }
        let reader = index.reader(statement, eval, context.work_mem_bytes);
        let conditions = self.conditions(values);
        let of_same_values = with_equality_for_adjacency(&conditions);
        for conditions in std::iter::once(conditions).chain(of_same_values) {
            let Some(mut keys) = meter.in_index(|| index.method().search(reader, &conditions))? else {
                return self.scan(context, visit);
            };
            while let Some(key) = meter.in_index(|| keys.next_key(statement))? {
                if fetch(key, &mut meter)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// For a key WITHOUT OVERLAPS: visits the keys and the periods of the rows that conflict with some values.
    pub(super) fn for_each_overlapping(
        &self,
        context: &RunContext<'_>,
        values: &[Datum],
        visit: &mut dyn FnMut(&[u8], &[Span]) -> Result<()>,
    ) -> Result<()> {
        self.search(context, values, context.eval, &mut |key, found| {
            if let Some(Datum::Range(period)) = found.last()
                && self.conflict(values, &found, context.eval)?
            {
                visit(key, &period.spans)?;
            }
            Ok(false)
        })
    }

    /// Returns the key range of the entries with these values, in an index that is searched by whole values.
    fn range_of(&self, values: &[Datum]) -> Result<KeyRange> {
        let mut prefix = Vec::new();
        self.index.put_prefix(values.iter(), &mut prefix)?;
        Ok(KeyRange::prefix(prefix.into()))
    }

    /// Returns the constraint's comparisons with `values` that the index's access method can evaluate.
    fn conditions(&self, values: &[Datum]) -> Vec<IndexCondition<Datum>> {
        let conditions = self.index.columns().iter().enumerate().filter_map(|(column, key)| {
            // A search by `<>` would read nearly all entries.
            let operator = self.operators[column].intrinsic().filter(|operator| operator.symbol() != Some("<>"))?;
            let value_type = key.data_type;
            let is_answered = self.index.method().answers(key, operator, value_type);
            is_answered.then(|| IndexCondition { column, operator, value: values[column].clone(), value_type })
        });
        conditions.collect()
    }

    /// A row that conflicts with some values, other than the one of the key `except`.
    fn find(
        &self,
        context: &RunContext<'_>,
        values: &[Datum],
        except: &[u8],
        eval: &EvalContext,
    ) -> Result<Option<Found>> {
        let mut found = None;
        self.search(context, values, eval, &mut |key, other| {
            if key != except && self.conflict(values, &other, eval)? {
                found = Some((Bytes::copy_from_slice(key), other));
            }
            Ok(found.is_some())
        })?;
        Ok(found)
    }

    /// A row that has the values of an [`IndexAccess::excluded_key`], and another that conflicts with it.
    fn find_pair(&self, context: &RunContext<'_>, key: &[u8], eval: &EvalContext) -> Result<Option<(Found, Found)>> {
        let Some(values) = self.index.decode_excluded(key) else { return Ok(None) };
        let mut own = None;
        let mut other = None;
        self.search(context, &values, eval, &mut |row_key, found| {
            if own.is_none() && self.index.excluded_key(&found)? == key {
                own = Some((Bytes::copy_from_slice(row_key), found));
            } else if other.is_none() && self.conflict(&values, &found, eval)? {
                other = Some((Bytes::copy_from_slice(row_key), found));
            }
            Ok(own.is_some() && other.is_some())
        })?;
        Ok(own.zip(other))
    }

    /// Repeats `find` at the newest snapshot until no other transaction is deleting or changing the values that it
    /// finds.
    fn settled<T>(
        &self,
        context: &RunContext<'_>,
        find: impl Fn(&RunContext<'_>) -> Result<Option<T>>,
        values: impl Fn(&T) -> Vec<&Row>,
    ) -> Result<Option<T>> {
        let mut awaited = Vec::new();
        loop {
            context.statement.interrupt().check()?;
            let newest = context.statement.transaction().begin(StatementMode::at_newest_of(context.table.tree))?;
            let found = find(&RunContext { statement: &newest, ..*context })?;
            newest.finish();
            let marks = found.iter().flat_map(&values).map(|values| self.index.removal_mark(values));
            let marks = marks.collect::<Result<Vec<_>>>()?;
            if marks.iter().all(|mark| awaited.contains(mark)) || context.statement.is_own_tree(self.index.tree()) {
                return Ok(found);
            }
            marks.iter().try_for_each(|mark| context.statement.wait_for_key(self.index.tree(), mark))?;
            awaited = marks;
        }
    }

    /// A row that conflicts with some values at the newest snapshot.
    fn find_newest(&self, context: &RunContext<'_>, values: &[Datum]) -> Result<Option<Bytes>> {
        let newest = context.statement.transaction().begin(StatementMode::at_newest_of(context.table.tree))?;
        let found = self.find(&RunContext { statement: &newest, ..*context }, values, &[], context.eval)?;
        newest.finish();
        Ok(found.map(|(key, _)| key))
    }

    /// Reserves the values of a row that is about to be inserted, without waiting. [`KeyClaim::Taken`] has the key of a row that it
    /// would conflict with. Unless the values are free, the caller must give the reservation back.
    pub(crate) fn arbitrate(&self, context: &RunContext<'_>, row: &[Datum]) -> Result<KeyClaim> {
        let Some(values) = self.index.excluded_values(context.eval, row)? else { return Ok(KeyClaim::Free) };
        if !self.index.reserve_excluded(&values, context.statement, context.eval, WaitPolicy::Skip)? {
            return Ok(KeyClaim::Busy);
        }
        let Some(key) = self.find_newest(context, &values)? else { return Ok(KeyClaim::Free) };
        let is_settled = context.statement.wait_for_writer(context.table.tree, &key, WaitPolicy::Skip)?;
        Ok(if is_settled { KeyClaim::Taken(key) } else { KeyClaim::Busy })
    }

    /// Waits for the transactions that have made [`Exclusion::arbitrate`] answer [`KeyClaim::Busy`], and holds nothing meanwhile.
    pub(crate) fn wait_for_writers(&self, context: &RunContext<'_>, row: &[Datum]) -> Result<()> {
        let statement = context.statement;
        let Some(values) = self.index.excluded_values(context.eval, row)? else { return Ok(()) };
        let reserve = || self.index.reserve_excluded(&values, statement, context.eval, WaitPolicy::Block);
        statement.keep_locks_if(ProbedLocks::Rows, &mut || reserve().map(|_| false))?;
        if let Some(key) = self.find_newest(context, &values)? {
            statement.wait_for_writer(context.table.tree, &key, WaitPolicy::Block)?;
        }
        Ok(())
    }

    /// Locks exclusion constraint values that were written without being locked. Returns false instead if no row has
    /// them any more.
    fn reserve_written(&self, context: &RunContext<'_>, key: &[u8], eval: &EvalContext) -> Result<bool> {
        let Some(values) = self.index.decode_excluded(key) else { return Ok(false) };
        let mut has_row = false;
        self.search(context, &values, eval, &mut |_, found| {
            has_row = self.index.excluded_key(&found)? == key;
            Ok(has_row)
        })?;
        Ok(has_row && self.index.reserve_excluded(&values, context.statement, eval, WaitPolicy::Block)?)
    }

    /// 23P01 if a row still has values that were written, and conflicts with another. `context` is at the newest snapshot.
    pub fn check_written(&self, context: &RunContext<'_>, written: &WrittenKey, eval: &EvalContext) -> Result<()> {
        let key = &written.key[..];
        let may_conflict = match written.is_reserved {
            true => self.find_pair(context, key, eval)?.is_some(),
            false => self.reserve_written(context, key, eval)?,
        };
        if !may_conflict {
            return Ok(());
        }
        let pair =
            self.settled(context, |newest| self.find_pair(newest, key, eval), |pair| vec![&pair.0.1, &pair.1.1])?;
        pair.map_or(Ok(()), |(own, other)| {
            let message =
                format!("conflicting key value violates exclusion constraint \"{}\"", self.index.index().name);
            Err(self.violation(context.table, message, [&own.1, &other.1], "existing key", eval))
        })
    }

    /// The error for a new constraint, 23P01, if any two rows conflict.
    pub fn first_violation(&self, context: &RunContext<'_>, eval: &EvalContext) -> Result<Option<SqlError>> {
        let mut error = None;
        self.scan(context, &mut |key, values| {
            error = self.violation_by_values(context, key, &values, eval)?;
            Ok(error.is_some())
        })?;
        Ok(error)
    }

    /// Returns the error of [`Self::first_violation`] if another row conflicts with the row at `key`.
    pub fn violation_by_row(&self, context: &RunContext<'_>, key: &[u8], row: &[Datum]) -> Result<Option<SqlError>> {
        self.index.require_period(context.table, row)?;
        let values = self.index.excluded_values(context.eval, row)?;
        values.map_or(Ok(None), |values| self.violation_by_values(context, key, &values, context.eval))
    }

    fn violation_by_values(
        &self,
        context: &RunContext<'_>,
        key: &[u8],
        values: &Row,
        eval: &EvalContext,
    ) -> Result<Option<SqlError>> {
        Ok(self.find(context, values, key, eval)?.map(|(_, other)| {
            let message = format!("could not create exclusion constraint \"{}\"", self.index.index().name);
            self.violation(context.table, message, [values, &other], "key", eval)
        }))
    }

    #[cold]
    fn violation(&self, table: &Table, message: String, rows: [&Row; 2], second: &str, eval: &EvalContext) -> SqlError {
        let index = self.index.index();
        let names: Vec<_> = index.columns.iter().map(|column| index.column_name(table, column, eval)).collect();
        let [own, other] = rows.map(|values| {
            let typed = values.iter().zip(self.index.columns().iter().map(|column| column.data_type));
            format!("({})=({})", names.join(", "), format_row_values(typed, eval, None))
        });
        let detail = match may_read_key(table, index.columns.iter().map(|column| column.column), eval) {
            true => format!("Key {own} conflicts with {second} {other}."),
            false => format!("Key conflicts with {second}."),
        };
        let error = SqlError::new(SqlState::EXCLUSION_VIOLATION, message).with_detail(detail);
        error.of_table(table.schema, &table.name).with_constraint(&index.name)
    }
}
