//! A secondary index of a table: its entries, and scans of them.

mod back_reference;

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{BulkLoader, Cursor, Direction, KeyRange, Lookups, PeekVisitor, Statement};
use alluvium_catalog::access_method::{
    self, AccessMethod, BACK_REFERENCES, IndexReader, KeyColumn, Ranges, posting_lists,
};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Index, IndexColumn, Oid, Table};
use alluvium_storage::TreeId;
use alluvium_storage::key::KeyReader;
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_types::codec::{Shape, decode_shaped};
use alluvium_types::collation::VERSION;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use alluvium_vector::VectorIndex;
use bytes::Bytes;

use super::codec::check_key_length;
use super::computed::{CompiledIndex, runs_code};
use super::constraint::unique_violation;
use super::included;
use super::long_key::{
    MAX_FULL_KEY_BYTES, PREFIX_BYTES, RunContext, Runs, abbreviate, full_primary_key, is_abbreviated, some_columns,
};

/// The kind of entry that a row has in an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The row has no entry, because the index is partial.
    Absent,
    /// The row has its own entry, whose key ends with the row's key.
    Shared,
    /// The row has its own entry with an abbreviated key. The entry's value holds the row's key.
    SharedAbbreviated,
    /// The row has an entry that no other row may have, because the index is unique and no column is NULL. The entry's
    /// value holds the row's key.
    Exclusive,
}

/// A secondary index, ready to encode its entries.
#[derive(Debug)]
pub struct IndexAccess {
    index: Arc<Index>,
    columns: Vec<KeyColumn>,
    tree: TreeId,
    /// The compiled expressions and predicate of an expression index or a partial index. A stored error is raised
    /// whenever an entry is requested.
    bound: Option<Result<CompiledIndex>>,
    /// The owner of the table, if the expressions or the predicate may run user-defined code.
    code_owner: Option<Oid>,
    /// Whether the same row always produces the same index entries. The answer never changes for a given tree. It is
    /// false if the index's expressions cannot be bound.
    is_repeatable: bool,
    method: &'static dyn AccessMethod,
    /// The kinds of range search that the access method supports. It is cached because every search and write needs it.
    ranges: Ranges,
    /// The INCLUDE columns that the entries hold (see [`Index::stored_columns`]).
    included: Vec<usize>,
    /// The shape of each column in `included`.
    shapes: Vec<Option<Arc<Shape>>>,
    /// The structure of a vector index, unless its operator class stores nothing.
    cells: Option<VectorIndex>,
}

impl IndexAccess {
    /// An index of the table.
    pub fn new(table: &Table, index: &Arc<Index>, eval: &EvalContext) -> Self {
        let bound = match index.has_stale_keys() {
            true => Some(Err(stale_keys(index))),
            false => (!index.is_plain()).then(|| CompiledIndex::new(index, table, eval)),
        };
        let method = access_method::of(Some(&**index));
        let runs_code = runs_code(index, eval);
        let is_fixed = |bound: &Result<CompiledIndex>| bound.as_ref().is_ok_and(|bound| !bound.depends_on_definitions);
        let is_repeatable = index.is_plain() || !runs_code && bound.as_ref().is_some_and(is_fixed);
        Self {
            index: Arc::clone(index),
            columns: table.key_columns(Some(&**index)),
            tree: index.tree(),
            bound,
            code_owner: runs_code.then_some(table.owner),
            is_repeatable,
            method,
            ranges: method.ranges(),
            included: index.stored_columns().to_vec(),
            cells: super::vector::cells_of(table, index),
            shapes: index.stored_columns().iter().map(|column| table.columns[*column].shape.clone()).collect(),
        }
    }

    pub(crate) fn method(&self) -> &'static dyn AccessMethod {
        self.method
    }

    /// The structure of a vector index. `None` for any other, and for one whose operator class stores nothing.
    pub fn cells(&self) -> Option<&VectorIndex> {
        self.cells.as_ref()
    }

    /// Returns the reader through which the access method searches this index.
    pub(crate) fn reader<'a>(
        &'a self,
        statement: &'a Statement,
        eval: &'a EvalContext,
        memory_bytes: usize,
    ) -> IndexReader<'a> {
        let has_lists = self.index.has_posting_lists();
        IndexReader {
            statement,
            tree: self.tree,
            has_lists,
            keys: &self.columns,
            eval,
            memory_bytes,
            on_entry: &|| Ok(()),
        }
    }

    /// Returns a bulk loader for the index's entries. The tree must be new and empty.
    pub fn bulk_load(&self, statement: &Statement) -> Result<Box<dyn BulkLoader>> {
        let loader = statement.bulk_load(self.tree)?;
        if !self.index.has_posting_lists() {
            return Ok(loader);
        }
        Ok(Box::new(posting_lists::ListLoader::new(loader)))
    }

    /// Opens a forward scan of the index's entries, including the entries in posting lists. Long keys stay abbreviated.
    pub fn scan(&self, statement: &Statement, range: KeyRange) -> Result<Box<dyn Cursor>> {
        posting_lists::scan(statement, self.tree, self.of_entries(range), self.index.has_posting_lists())
    }

    /// Restricts a key range to the index's entries. This excludes the back references (per-row lists of entries)
    /// stored after them. A scan of posting lists stops before those anyway.
    #[inline]
    fn of_entries(&self, mut range: KeyRange) -> KeyRange {
        if self.has_back_references() && !self.index.has_posting_lists() && range.upper == Bound::Unbounded {
            range.upper = Bound::Excluded(Bytes::from_static(BACK_REFERENCES));
        }
        range
    }

    /// Returns whether the index lists the entries of each row, so that they can be removed without being recomputed.
    #[inline]
    pub fn has_back_references(&self) -> bool {
        // A vector index finds the place of a row by the row's key anyway.
        !self.is_repeatable && !self.index.method.is_vector()
    }

    /// Whether a row always gets the same entries, so that they can be computed again in order to find them.
    pub(super) fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Deletes the back reference of a row, and returns the entries that it listed. No other transaction may be able to change the row.
    pub fn take_back_reference(&self, statement: &Statement, row_key: &[u8]) -> Result<Vec<(Entry, Vec<u8>)>> {
        assert!(self.has_back_references(), "index \"{}\" has no back references", self.index.name);
        // Whether an index that cannot be bound has back references is not known.
        if let Some(Err(error)) = &self.bound {
            return Err(error.clone());
        }
        let key = back_reference::key(row_key);
        let value = statement.get_latest(self.tree, &key)?;
        // A concurrent build may add an absent one before this transaction commits.
        if value.is_some() || self.index.is_unchecked() {
            statement.delete(self.tree, &key)?;
        }
        back_reference::entries(&value.unwrap_or_default(), row_key)
    }

    /// Removes entries of one row, without locking them.
    pub fn remove<'e>(&self, statement: &Statement, mut entries: impl Iterator<Item = &'e [u8]>) -> Result<()> {
        if self.index.has_posting_lists() {
            return posting_lists::remove(statement, self.tree, &entries.collect::<Vec<_>>());
        }
        entries.try_for_each(|entry| statement.delete(self.tree, entry))
    }

    /// The keys of a row's entries, ascending.
    pub(super) fn entry_keys(&self, eval: &EvalContext, row: &[Datum], row_key: &[u8]) -> Result<Vec<Vec<u8>>> {
        let mut entries = Vec::new();
        self.for_each_entry(eval, row, row_key, &mut Vec::new(), &mut |_, entry| {
            entries.push(entry.to_vec());
            Ok(())
        })?;
        Ok(entries)
    }

    /// Returns the table positions of the columns that are stored in the entries' values.
    pub(crate) fn included(&self) -> &[usize] {
        &self.included
    }

    /// The descriptor.
    pub fn index(&self) -> &Arc<Index> {
        &self.index
    }

    /// The tree of the entries.
    pub fn tree(&self) -> TreeId {
        self.tree
    }

    pub fn columns(&self) -> &[KeyColumn] {
        &self.columns
    }

    /// Returns whether a row's entry depends only on its columns, so that the entry is unchanged if the columns are.
    pub(super) fn is_plain(&self) -> bool {
        self.bound.is_none()
    }

    /// Whether the key of a row's entry depends on a column.
    pub(super) fn reads(&self, column: usize) -> bool {
        self.index.columns.iter().any(|indexed| indexed.column == column)
            || self
                .bound
                .as_ref()
                .is_some_and(|bound| bound.as_ref().map_or(true, |bound| bound.reads.contains(&column)))
    }

    /// Whether an update changes a column that the key or the value of an entry depends on. True is always safe.
    pub(super) fn is_changed_by(&self, old: &[Datum], new: &[Datum]) -> bool {
        let is_held = |column: usize| self.reads(column) || self.included.contains(&column);
        (0..old.len()).any(|column| is_held(column) && !old[column].is_identical(&new[column]))
    }

    /// Runs something that computes the entry of a row which the statement does not write: it deletes or finds the row.
    ///
    /// PostgreSQL evaluates no index expression for such a row, so a superuser does not expect to lend its rights to one. For a caller
    /// that has the rights of the table's owner, the expressions run as that owner, in a restricted operation.
    #[inline]
    pub(crate) fn for_stored_row<T>(&self, eval: &EvalContext, mut compute: impl FnMut() -> Result<T>) -> Result<T> {
        let Some(owner) = self.code_owner else { return compute() };
        let mut computed = None;
        eval.reader()?.as_index_owner(owner, &mut || compute().map(|value| computed = Some(value)))?;
        Ok(computed.expect("the computation has succeeded"))
    }

    /// The indexed values of a row; `None`: it has no entry. `eval` runs the user-defined functions of its expressions.
    pub fn values(&self, eval: &EvalContext, row: &[Datum]) -> Result<Option<Row>> {
        let computed = match &self.bound {
            None => Row::new(),
            Some(bound) => match bound.as_ref().map_err(Clone::clone)?.compute(row, eval)? {
                Some(computed) => computed,
                None => return Ok(None),
            },
        };
        let value = |column: &IndexColumn| match column.expression() {
            Some(number) => computed[number].clone(),
            None => row[column.column].clone(),
        };
        Ok(Some(self.index.columns.iter().map(value).collect()))
    }

    /// Appends the key of a row's entry, as it is stored.
    #[inline]
    pub fn entry_key(&self, eval: &EvalContext, row: &[Datum], row_key: &[u8], out: &mut Vec<u8>) -> Result<Entry> {
        let start = out.len();
        let entry = self.full_key(eval, row, row_key, out)?;
        if out.len() - start <= MAX_KEY_BYTES {
            return Ok(entry);
        }
        let full = out.split_off(start);
        check_key_length(&full, MAX_FULL_KEY_BYTES, &self.index.name)?;
        out.extend(abbreviate(&full));
        Ok(if entry == Entry::Shared { Entry::SharedAbbreviated } else { entry })
    }

    /// Appends the key of a row's entry like [`IndexAccess::entry_key`], for an index without expressions, such as an
    /// index that a foreign key references.
    pub(super) fn plain_key(&self, row: &[Datum], out: &mut Vec<u8>) -> Result<Entry> {
        static UNUSED: std::sync::LazyLock<EvalContext> = std::sync::LazyLock::new(EvalContext::detached);
        self.entry_key(&UNUSED, row, &[], out)
    }

    /// Appends the key of a row's entry without abbreviating it.
    pub(crate) fn full_key(
        &self,
        eval: &EvalContext,
        row: &[Datum],
        row_key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Entry> {
        let has_null = if self.is_plain() {
            let mut values = self.columns.iter().map(|column| &row[column.column]);
            self.put_prefix(values.clone(), out)?;
            values.any(Datum::is_null)
        } else {
            let Some(values) = self.values(eval, row)? else { return Ok(Entry::Absent) };
            self.put_prefix(values.iter(), out)?;
            values.iter().any(Datum::is_null)
        };
        let exclusive = self.index.unique && (!has_null || self.index.nulls_not_distinct);
        if !exclusive {
            out.extend_from_slice(row_key);
        }
        Ok(if exclusive { Entry::Exclusive } else { Entry::Shared })
    }

    /// Appends the beginning of the entries that have these values in all columns. The index must be [`Self::is_by_value`].
    pub(crate) fn put_prefix<'v>(&self, mut values: impl Iterator<Item = &'v Datum>, out: &mut Vec<u8>) -> Result<()> {
        self.method.put_entries(&self.columns, &mut values, out, &mut |_| Ok(()))
    }

    /// The value of a row's entry.
    #[inline]
    pub(super) fn entry_value<'k>(&self, stands: Entry, row: &[Datum], row_key: &'k [u8]) -> Cow<'k, [u8]> {
        let row_key: &[u8] = if matches!(stands, Entry::Exclusive | Entry::SharedAbbreviated) { row_key } else { &[] };
        if self.included.is_empty() || stands == Entry::Absent {
            return Cow::Borrowed(row_key);
        }
        let values = self.included.iter().map(|column| &row[*column]);
        Cow::Owned(included::encode(row_key, values.zip(self.shapes.iter().map(Option::as_deref))))
    }

    /// The value of an entry as it would be written now. A stored composite value has the attributes that its type had at the time.
    pub(super) fn current_value<'v>(&self, table: &Table, mut value: &'v [u8]) -> Result<Cow<'v, [u8]>> {
        if self.shapes.iter().all(Option::is_none) {
            return Ok(Cow::Borrowed(value));
        }
        let row_key = included::take_field(&mut value)?.unwrap_or_default();
        let mut values = Row::new();
        for (column, shape) in self.included.iter().zip(&self.shapes) {
            values.push(match included::take_field(&mut value)? {
                Some(bytes) => decode_shaped(table.columns[*column].data_type, shape.as_deref(), bytes)?,
                None => Datum::Null,
            });
        }
        let mut current = included::encode(row_key, values.iter().zip(self.shapes.iter().map(Option::as_deref)));
        // Trailing bytes are damage, which a comparison must still see.
        current.extend_from_slice(value);
        Ok(Cow::Owned(current))
    }

    /// Returns whether the entry keys begin with the indexed values, and are therefore sorted by them.
    #[inline]
    pub(crate) fn is_ordered(&self) -> bool {
        self.ranges == Ranges::Ordered
    }

    /// Returns whether each row has one entry, which is found by the row's complete indexed values. Otherwise a row may
    /// have any number of entries.
    pub(super) fn is_by_value(&self) -> bool {
        self.ranges != Ranges::Unsupported
    }

    /// Calls `each` for every index entry of a row, in ascending order. The entries of a vector index cannot be
    /// computed from the row, so none are visited.
    #[inline]
    pub fn for_each_entry(
        &self,
        eval: &EvalContext,
        row: &[Datum],
        row_key: &[u8],
        entry: &mut Vec<u8>,
        each: &mut dyn FnMut(Entry, &[u8]) -> Result<()>,
    ) -> Result<()> {
        entry.clear();
        if self.is_by_value() {
            return match self.entry_key(eval, row, row_key, entry)? {
                Entry::Absent => Ok(()),
                stands => each(stands, entry),
            };
        }
        if self.index.method.is_vector() {
            return Ok(());
        }
        let Some(values) = self.values(eval, row)? else { return Ok(()) };
        self.method.put_entries(&self.columns, &mut values.iter(), entry, &mut |entry| {
            entry.extend_from_slice(row_key);
            check_key_length(entry, MAX_KEY_BYTES, &self.index.name)?;
            each(Entry::Shared, entry)
        })
    }

    /// Gives `each` the keys and values that the index stores for a row, in ascending order: the row's entries with their kinds, and then
    /// its back reference, which has no kind. `entry` is scratch space.
    #[inline]
    pub fn for_each_item(
        &self,
        eval: &EvalContext,
        row: &[Datum],
        row_key: &[u8],
        entry: &mut Vec<u8>,
        mut each: impl FnMut(Option<Entry>, &[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut listed = Vec::new();
        self.for_each_entry(eval, row, row_key, entry, &mut |stands, entry| {
            if self.has_back_references() {
                back_reference::append(&mut listed, stands, entry, row_key);
            }
            each(Some(stands), entry, &self.entry_value(stands, row, row_key))
        })?;
        if listed.is_empty() { Ok(()) } else { each(None, &back_reference::key(row_key), &listed) }
    }

    /// XX001 for an entry whose row does not exist.
    #[cold]
    pub(crate) fn dangling_entry(&self) -> SqlError {
        SqlError::new(SqlState::DATA_CORRUPTED, format!("index \"{}\" has an entry without a row", self.index.name))
    }

    /// 23505 for a row whose entry another row has.
    #[cold]
    pub fn violation(&self, table: &Table, values: &[Datum], eval: &EvalContext) -> SqlError {
        let names = self.index.columns.iter().map(|column| self.index.column_name(table, column, eval));
        let typed = values.iter().zip(self.columns.iter().map(|column| column.data_type));
        let positions = self.index.columns.iter().map(|column| column.column);
        unique_violation(table, &self.index.name, &names.collect::<Vec<_>>().join(", "), positions, typed, eval)
    }

    /// Returns the values of a stored row if another row has them too, although the index is of a deferrable UNIQUE constraint.
    pub fn find_duplicate_of(&self, context: &RunContext<'_>, row: &[Datum]) -> Result<Option<Row>> {
        let is_compared = |values: &Row| self.index.nulls_not_distinct || !values.iter().any(Datum::is_null);
        let Some(values) = self.values(context.eval, row)?.filter(is_compared) else { return Ok(None) };
        let mut prefix = Vec::new();
        self.put_prefix(values.iter(), &mut prefix)?;
        self.find_duplicate(context, KeyRange::prefix(prefix.into()))
    }

    /// The values that two entries in a range have in common although the index is of a UNIQUE constraint.
    pub fn find_duplicate(&self, context: &RunContext<'_>, range: KeyRange) -> Result<Option<Row>> {
        let mut cursor = IndexCursor::open(context.statement, self, range, Direction::Forward)?;
        let mut last = Vec::new();
        while let Some((key, value)) = cursor.next(self, context)? {
            context.statement.interrupt().check()?;
            let own = &key[..key.len() - self.method.row_key(&self.columns, key)?.len()];
            if own != last {
                last.clear();
                last.extend_from_slice(own);
                continue;
            }
            let values = if self.index.collators.is_empty() {
                let mut reader = KeyReader::new(key);
                self.columns.iter().map(|column| column.decode(&mut reader)).collect::<Result<Row>>()?
            } else {
                let stored = context.statement.get(context.table.tree, self.row_key(key, value)?)?;
                let stored = stored.ok_or_else(|| self.dangling_entry())?;
                let row = indexed_columns(self, context.table, &stored, context.statement)?;
                self.values(context.eval, &row)?.unwrap_or_default()
            };
            if self.index.nulls_not_distinct || !values.iter().any(Datum::is_null) {
                return Ok(Some(values));
            }
        }
        Ok(None)
    }

    /// The key of the row that an entry stands for.
    #[inline]
    pub fn row_key<'a>(&self, key: &'a [u8], mut value: &'a [u8]) -> Result<&'a [u8]> {
        let held = if self.included.is_empty() { value } else { included::take_field(&mut value)?.unwrap_or_default() };
        if held.is_empty() { self.method.row_key(&self.columns, key) } else { Ok(held) }
    }
}

/// 55000 for a write to an index whose sort keys are of another version.
#[cold]
fn stale_keys(index: &Index) -> SqlError {
    let message = format!("index \"{}\" has a collation version mismatch", index.name);
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(format!("It was built with version {}, but this server has {VERSION}.", index.collator_version))
        .with_hint("Rebuild it with REINDEX.")
}

/// A scan of a secondary index that returns full keys, in their order.
pub(crate) struct IndexCursor(Runs);

impl IndexCursor {
    /// Opens a scan of a range of full keys.
    pub(crate) fn open(
        statement: &Statement,
        index: &IndexAccess,
        range: KeyRange,
        direction: Direction,
    ) -> Result<Self> {
        Runs::open(statement, index.tree(), index.of_entries(range), direction).map(Self)
    }

    /// [`Cursor::peek`] at the stored entries.
    pub(crate) fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.0.peek(visit)
    }

    /// The next entry's full key and its value.
    #[inline]
    pub(crate) fn next(&mut self, index: &IndexAccess, context: &RunContext<'_>) -> Result<Option<(&[u8], &[u8])>> {
        let found = self.0.advance(context, &|key, value| full_key(index, key, value, context))?;
        Ok(found.then(|| self.0.entry()))
    }

    /// Moves over at most `most` further entries of the current leaf, and adds the keys of their rows to `row_keys` until that is
    /// full. It stops before an entry that only [`IndexCursor::next`] can read. `key` is a buffer.
    pub(crate) fn take_from_leaf(
        &mut self,
        index: &IndexAccess,
        most: usize,
        key: &mut Vec<u8>,
        row_keys: &mut Lookups,
    ) -> Result<()> {
        let Some(cursor) = self.0.outside_run() else { return Ok(()) };
        let Some(entries) = cursor.rows_ahead(most) else { return Ok(()) };
        let mut taken = 0;
        while taken < entries.count()
            && !row_keys.is_full()
            && let Some(value) = entries.value(taken)
        {
            entries.read_key(taken, key);
            // A long key may begin a run, whose entries are not stored in their order.
            if key.len() >= PREFIX_BYTES {
                break;
            }
            row_keys.push(index.row_key(key, value)?);
            taken += 1;
        }
        if taken > 0 {
            cursor.step_in_leaf(taken, true);
        }
        Ok(())
    }
}

/// Reconstructs the full key of an index entry that was shortened to fit the tree. A row key at its end is also
/// restored in full, unless it is opaque.
fn full_key(index: &IndexAccess, key: &[u8], value: &[u8], context: &RunContext<'_>) -> Result<Vec<u8>> {
    let RunContext { statement, table, eval, .. } = context;
    let damaged = || {
        let message = format!("index \"{}\" has an entry without a matching row", index.index().name);
        SqlError::new(SqlState::DATA_CORRUPTED, message)
    };
    let held = index.row_key(key, value)?;
    let stored = statement.get(table.tree, held)?.ok_or_else(damaged)?;
    let is_restored = is_abbreviated(held) && table.primary_key.is_some();
    let row_key = if is_restored { full_primary_key(table, &stored, statement)? } else { held.to_vec() };
    let mut full = Vec::new();
    let row = indexed_columns(index, table, &stored, statement)?;
    index.for_stored_row(eval, || index.full_key(eval, &row, &row_key, &mut full))?;
    if full.starts_with(&key[..PREFIX_BYTES]) { Ok(full) } else { Err(damaged()) }
}

/// Decodes the columns of a stored row that an index reads. The others are NULL.
pub(super) fn indexed_columns(index: &IndexAccess, table: &Table, stored: &[u8], statement: &Statement) -> Result<Row> {
    some_columns(table, stored, statement, |column| index.reads(column))
}
