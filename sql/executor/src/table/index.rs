//! One index (or the primary key) of a table: entries, and byte ranges from values.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, PeekVisitor, Statement};
use alluvium_catalog::terms::{self, TermClass, put_term};
use alluvium_catalog::{Index, IndexColumn, IndexMethod, Table};
use alluvium_storage::TreeId;
use alluvium_storage::key::{KeyOrder, KeyReader};
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_types::collation::VERSION;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::codec::check_key_length;
use super::computed::CompiledIndex;
use super::constraint::unique_violation;
use super::key_column::KeyColumn;
use super::long_key::{
    MAX_FULL_KEY_BYTES, PREFIX_BYTES, RunContext, Runs, abbreviate, full_primary_key, is_abbreviated, some_columns,
};

/// How a row stands in an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Not at all: the index is partial.
    Absent,
    /// By an entry of its own. Its value is empty.
    Shared,
    /// By an entry of its own with an abbreviated key. Its value is the row's key.
    SharedAbbreviated,
    /// By an entry that only one row may have: the index is unique and no column is NULL. Its value is the row's key.
    Exclusive,
}

impl Entry {
    /// Whether the entry's value is the row's key. Otherwise it is empty.
    pub fn holds_row_key(self) -> bool {
        matches!(self, Entry::Exclusive | Entry::SharedAbbreviated)
    }
}

/// A secondary index, ready to encode its entries.
#[derive(Debug)]
pub struct IndexAccess {
    index: Arc<Index>,
    columns: Vec<KeyColumn>,
    tree: TreeId,
    /// Of a partial index or one on expressions. An error is raised for every entry that is asked for.
    bound: Option<Result<CompiledIndex>>,
    /// Of an inverted index: how each column is taken apart.
    terms: Option<Vec<TermClass>>,
}

impl IndexAccess {
    /// An index of the table.
    pub fn new(table: &Table, index: &Arc<Index>, eval: &EvalContext) -> Self {
        let columns = index.columns.iter().enumerate().map(|(at, column)| KeyColumn {
            column: column.column,
            data_type: index.data_type(table, column),
            order: KeyOrder { descending: column.descending, nulls_first: column.nulls_first },
            collator: index.collator(at).cloned(),
        });
        let bound = match index.has_stale_keys() {
            true => Some(Err(stale_keys(index))),
            false => (!index.is_plain()).then(|| CompiledIndex::new(index, table, eval)),
        };
        let terms = TermClass::of_index(index, table);
        Self { index: Arc::clone(index), columns: columns.collect(), tree: index.tree(), bound, terms }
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

    /// Whether a row's entry follows from the columns alone, so that it stays when they do.
    pub(super) fn is_plain(&self) -> bool {
        self.bound.is_none()
    }

    /// Whether a row's entry depends on a column.
    pub(super) fn reads(&self, column: usize) -> bool {
        self.index.columns.iter().any(|indexed| indexed.column == column)
            || self
                .bound
                .as_ref()
                .is_some_and(|bound| bound.as_ref().map_or(true, |bound| bound.reads.contains(&column)))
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

    /// [`IndexAccess::entry_key`] of an index without expressions, such as one that a foreign key refers to.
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
        let start = out.len();
        let mut has_null = false;
        if self.is_plain() {
            for column in &self.columns {
                let datum = &row[column.column];
                has_null |= datum.is_null();
                column.encode(datum, out)?;
            }
        } else {
            let Some(values) = self.values(eval, row)? else { return Ok(Entry::Absent) };
            for (column, datum) in self.columns.iter().zip(&values) {
                has_null |= datum.is_null();
                column.encode(datum, out)?;
            }
        }
        if self.is_hashed() {
            replace_by_hash(out, start);
        }
        let exclusive = self.index.unique && (!has_null || self.index.nulls_not_distinct);
        if !exclusive {
            out.extend_from_slice(row_key);
        }
        Ok(if exclusive { Entry::Exclusive } else { Entry::Shared })
    }

    /// Whether entries begin with a hash of the values.
    #[inline]
    pub(crate) fn is_hashed(&self) -> bool {
        self.index.method == IndexMethod::Hash
    }

    /// The entries of a hash index for the values of all its columns.
    pub(crate) fn hash_range(&self, values: &[Datum]) -> Result<KeyRange> {
        assert_eq!(values.len(), self.columns.len(), "hash index {} supports only equality searches", self.index.name);
        let mut key = Vec::new();
        for (column, value) in self.columns.iter().zip(values) {
            column.encode(value, &mut key)?;
        }
        replace_by_hash(&mut key, 0);
        Ok(KeyRange::prefix(key.into()))
    }

    /// Whether it is an inverted index, in which a row has an entry for each of its terms.
    pub(super) fn is_inverted(&self) -> bool {
        self.terms.is_some()
    }

    /// Gives `each` all entries of a row, in ascending order.
    #[inline]
    pub fn for_each_entry(
        &self,
        eval: &EvalContext,
        row: &[Datum],
        row_key: &[u8],
        entry: &mut Vec<u8>,
        each: &mut dyn FnMut(Entry, &[u8]) -> Result<()>,
    ) -> Result<()> {
        if self.is_inverted() {
            return self.for_each_term(eval, row, row_key, entry, each);
        }
        entry.clear();
        match self.entry_key(eval, row, row_key, entry)? {
            Entry::Absent => Ok(()),
            stands => each(stands, entry),
        }
    }

    fn for_each_term(
        &self,
        eval: &EvalContext,
        row: &[Datum],
        row_key: &[u8],
        entry: &mut Vec<u8>,
        each: &mut dyn FnMut(Entry, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let Some(values) = self.values(eval, row)? else { return Ok(()) };
        for (at, (class, value)) in self.terms.iter().flatten().zip(&values).enumerate() {
            for term in class.terms(value, self.columns[at].data_type)? {
                entry.clear();
                put_term(at, &term, entry);
                entry.extend_from_slice(row_key);
                check_key_length(entry, MAX_KEY_BYTES, &self.index.name)?;
                each(Entry::Shared, entry)?;
            }
        }
        Ok(())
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

    /// The values that two entries in a range have in common although the index is of a UNIQUE constraint.
    pub fn find_duplicate(&self, context: &RunContext<'_>, range: KeyRange) -> Result<Option<Row>> {
        let mut cursor = IndexCursor::open(context.statement, self, range, Direction::Forward)?;
        let mut last = Vec::new();
        while let Some((key, value)) = cursor.next(self, context)? {
            context.statement.interrupt().check()?;
            let own = &key[..key.len() - self.row_key(key, &[])?.len()];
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
    pub(crate) fn row_key<'a>(&self, key: &'a [u8], value: &'a [u8]) -> Result<&'a [u8]> {
        if !value.is_empty() {
            return Ok(value);
        }
        if self.is_inverted() {
            return terms::row_key(key);
        }
        if self.is_hashed() {
            let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "an entry of a hash index is too short");
            return key.get(HASH_BYTES..).ok_or_else(damaged);
        }
        let mut reader = KeyReader::new(key);
        for column in &self.columns {
            column.skip(&mut reader)?;
        }
        Ok(reader.rest())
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

const HASH_BYTES: usize = 32;

/// Replaces the bytes from `start` on by their hash. It must be collision resistant: searches do not compare the values again.
fn replace_by_hash(key: &mut Vec<u8>, start: usize) {
    let hash: [u8; HASH_BYTES] = Sha256::digest(&key[start..]).into();
    key.truncate(start);
    key.extend_from_slice(&hash);
}

/// Bounds of a search in values, none of them NULL; see [`alluvium_planner::plan::IndexRange`].
pub(crate) struct ValueRange<'a> {
    /// Equalities on the leading columns.
    pub(crate) equal: &'a [Datum],
    /// Lower end on the next columns, and whether it is included. No values: any, but no NULL.
    pub(crate) lower: Option<(&'a [Datum], bool)>,
    /// Upper end on the next columns, and whether it is included.
    pub(crate) upper: Option<(&'a [Datum], bool)>,
}

/// The bytes between which the keys of a range lie.
pub(crate) fn key_range(columns: &[KeyColumn], range: &ValueRange<'_>) -> Result<KeyRange> {
    let mut prefix = Vec::with_capacity(64);
    for (column, value) in columns.iter().zip(range.equal) {
        column.encode(value, &mut prefix)?;
    }
    if range.lower.is_none() && range.upper.is_none() {
        return Ok(if prefix.is_empty() { KeyRange::ALL } else { KeyRange::prefix(prefix.into()) });
    }
    let next = &columns[range.equal.len()..];
    let encoded = |values: &[Datum]| -> Result<Bytes> {
        let mut bytes = prefix.clone();
        for (column, value) in next.iter().zip(values) {
            column.encode(value, &mut bytes)?;
        }
        Ok(Bytes::from(bytes))
    };
    // A range never finds NULLs: it stays among the keys whose next column has a value.
    let present = {
        let mut bytes = prefix.clone();
        bytes.push(PRESENT);
        KeyRange::prefix(bytes.into())
    };
    let (low, high) = if next[0].order.descending { (range.upper, range.lower) } else { (range.lower, range.upper) };
    let lower = match low {
        None | Some(([], _)) => present.lower,
        Some((values, true)) => Bound::Included(encoded(values)?),
        Some((values, false)) => after(encoded(values)?),
    };
    let upper = match high {
        None | Some(([], _)) => present.upper,
        Some((values, true)) => KeyRange::prefix(encoded(values)?).upper,
        Some((values, false)) => Bound::Excluded(encoded(values)?),
    };
    Ok(KeyRange { lower, upper })
}

/// The marker of a non-NULL column, see [`alluvium_storage::key`].
const PRESENT: u8 = 1;

/// Behind every key that begins with `prefix`.
fn after(prefix: Bytes) -> Bound<Bytes> {
    match KeyRange::prefix(prefix).upper {
        Bound::Excluded(end) => Bound::Included(end),
        // Only 0xFF bytes: impossible behind the marker of a column, which is at most 2.
        other => other,
    }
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
        Runs::open(statement, index.tree(), range, direction).map(Self)
    }

    /// [`alluvium_base::store::Cursor::peek`] at the stored entries.
    pub(crate) fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.0.peek(visit)
    }

    /// The next entry's full key and its value.
    #[inline]
    pub(crate) fn next(&mut self, index: &IndexAccess, context: &RunContext<'_>) -> Result<Option<(&[u8], &[u8])>> {
        let found = self.0.advance(context, &|key, value| full_key(index, key, value, context))?;
        Ok(found.then(|| self.0.entry()))
    }
}

/// The full key of an abbreviated entry. If it ends with the row's key, that is in full too.
fn full_key(index: &IndexAccess, key: &[u8], value: &[u8], context: &RunContext<'_>) -> Result<Vec<u8>> {
    let RunContext { statement, table, eval, .. } = context;
    let damaged = || {
        let message = format!("index \"{}\" has an entry without a matching row", index.index().name);
        SqlError::new(SqlState::DATA_CORRUPTED, message)
    };
    let stored = statement.get(table.tree, value)?.ok_or_else(damaged)?;
    let row_key = if is_abbreviated(value) { full_primary_key(table, &stored, statement)? } else { value.to_vec() };
    let mut full = Vec::new();
    index.full_key(eval, &indexed_columns(index, table, &stored, statement)?, &row_key, &mut full)?;
    if full.starts_with(&key[..PREFIX_BYTES]) { Ok(full) } else { Err(damaged()) }
}

/// Decodes the columns of a stored row that an index reads. The others are NULL.
pub(super) fn indexed_columns(index: &IndexAccess, table: &Table, stored: &[u8], statement: &Statement) -> Result<Row> {
    some_columns(table, stored, statement, |column| index.reads(column))
}
