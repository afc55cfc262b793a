//! [`TableAccess`]: the state needed to write to one version of a table.

mod claim_order;
mod deferrable;
mod unique_keys;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{RowLockMode, WaitPolicy};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Index, Table};
use alluvium_storage::TreeId;
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_storage::row::RowVersion;
use alluvium_types::Datum;
use alluvium_types::codec::encode_key;
use alluvium_types::functions::{EvalContext, split_locator};
use alluvium_types::text::quote_identifier;
use bytes::Bytes;

pub(crate) use self::claim_order::AwaitedKey;
use self::claim_order::ClaimOrder;
pub use self::deferrable::WrittenKey;
use super::built_in_calls::TableCalls;
use super::codec::{RowCodec, check_key_length, version_of};
use super::computed::{GeneratedColumns, table_calls};
use super::constraint::unique_violation;
use super::index::{Entry, IndexAccess, indexed_columns};
use super::long_key::{MAX_FULL_KEY_BYTES, abbreviate};
use super::out_of_line::OutOfLineValues;
use super::write_context::WriteContext;
use crate::tally::index_path;

/// A table with codecs for its rows, its key and its indexes. Made once per plan or COPY.
#[derive(Debug)]
pub struct TableAccess {
    table: Arc<Table>,
    codec: RowCodec,
    key: Vec<KeyColumn>,
    indexes: Vec<IndexAccess>,
    generated: Option<Result<GeneratedColumns>>,
    calls: TableCalls,
    /// Positions of the indexes whose constraints are deferrable.
    deferrable: Vec<usize>,
    claim_order: ClaimOrder,
}

/// A unique key of a table: its primary key or one of its unique indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UniqueKey {
    Primary,
    /// Position in [`TableAccess::indexes`].
    Index(usize),
}

/// A decoded row locator, which holds the key and version of a row that a scan has read.
pub struct Located {
    pub key: Bytes,
    /// The version that the scan has read.
    pub version: RowVersion,
    /// Whether the row has compressed or out-of-line values.
    pub has_out_of_line: bool,
}

/// The stored row that an update replaces.
pub struct ReplacedRow<'a> {
    /// The key in the table's tree.
    pub key: &'a [u8],
    /// The version that the row has before the update.
    pub version: RowVersion,
    /// The values of the columns.
    pub values: &'a [Datum],
    /// The long values, which are stored outside the row.
    pub out_of_line: OutOfLineValues,
}

/// A new version of a row.
pub struct Written {
    pub key: Bytes,
    pub version: RowVersion,
    /// The encoded row, if it could not be written because another row has one of its unique keys. It is in neither the
    /// table nor its indexes until [`TableAccess::place`] is called.
    pub unplaced: Option<Bytes>,
}

impl TableAccess {
    /// Prepares the state needed to write to this version of a table.
    pub fn new(table: &Arc<Table>, eval: &EvalContext) -> Self {
        let key = table.key_columns(None);
        let generated = GeneratedColumns::new(table, eval);
        Self {
            codec: RowCodec::new(table),
            key,
            indexes: table.indexes.iter().map(|index| IndexAccess::new(table, index, eval)).collect(),
            calls: table_calls(table, generated.as_ref().and_then(|found| found.as_ref().ok()), eval),
            generated,
            deferrable: (0..table.indexes.len()).filter(|at| table.indexes[*at].is_checked_later()).collect(),
            claim_order: ClaimOrder::of(table),
            table: Arc::clone(table),
        }
    }

    /// The descriptor.
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Returns the codec for the table's rows.
    pub fn codec(&self) -> &RowCodec {
        &self.codec
    }

    /// Returns the tree that stores the table's rows.
    pub fn tree(&self) -> TreeId {
        self.table.tree
    }

    /// Returns the table's secondary indexes, in the descriptor's order.
    pub fn indexes(&self) -> &[IndexAccess] {
        &self.indexes
    }

    pub fn key_columns(&self) -> &[KeyColumn] {
        &self.key
    }

    /// Appends the row's key by its primary key, as it is stored; false when the table has none and the key is a row id.
    pub fn primary_key(&self, row: &[Datum], out: &mut Vec<u8>) -> Result<bool> {
        self.primary_key_of(|column| &row[column], out)
    }

    /// Appends the primary key like [`TableAccess::primary_key`], for a row whose values `value` returns by position.
    #[inline]
    pub(super) fn primary_key_of<'v>(&self, value: impl Fn(usize) -> &'v Datum, out: &mut Vec<u8>) -> Result<bool> {
        let Some(primary) = &self.table.primary_key else { return Ok(false) };
        let start = out.len();
        for column in &self.key {
            encode_key(value(column.column), column.data_type, column.order, out)?;
        }
        if out.len() - start > MAX_KEY_BYTES {
            let full = out.split_off(start);
            check_key_length(&full, MAX_FULL_KEY_BYTES, &primary.name)?;
            out.extend(abbreviate(&full));
        }
        Ok(true)
    }

    /// Returns the positions in [`TableAccess::indexes`] of the indexes that belong to deferrable or EXCLUDE
    /// constraints.
    pub fn deferrable(&self) -> &[usize] {
        &self.deferrable
    }

    /// Computes the generated columns of a row that is about to be written.
    #[inline]
    pub fn generate(&self, row: &mut [Datum], eval: &EvalContext) -> Result<()> {
        match &self.generated {
            None => Ok(()),
            Some(generated) => generated.as_ref().map_err(Clone::clone)?.fill(row, eval),
        }
    }

    /// 42501 unless the current role may execute the built-in functions of the generated columns and indexes that a write computes.
    #[inline]
    pub(crate) fn require_calls(&self, old: Option<&[Datum]>, new: &[Datum], eval: &EvalContext) -> Result<()> {
        self.calls.require(old, new, eval)
    }

    /// The version of a row that is inserted now.
    #[inline]
    pub fn new_version(&self, eval: &EvalContext) -> Result<RowVersion> {
        let version = eval.session()?.new_row_version()?;
        // A row id is not used again, so it has had no revisions.
        Ok(if self.table.primary_key.is_none() { RowVersion { revision: 0, ..version } } else { version })
    }

    /// Encodes a row for storage. `kept` are the compressed or out-of-line values that remain unchanged.
    fn stored(
        &self,
        mut context: WriteContext<'_>,
        row: &[Datum],
        version: RowVersion,
        kept: &OutOfLineValues,
    ) -> Result<Bytes> {
        let mut bytes = Vec::new();
        self.codec.encode(row, version, kept, &mut context, &mut self.codec.encoder(), &mut bytes)?;
        Ok(bytes.into())
    }

    /// Builds a row's locator, which scans pass to the operators that change the row. It holds the key and the version.
    /// If the table can have long values, a byte between them says whether the row has any.
    #[inline]
    pub(crate) fn locator(&self, key: &[u8], version: RowVersion, has_out_of_line: bool) -> Datum {
        let is_marked = self.table.out_of_line.is_some();
        let mut locator = Vec::with_capacity(key.len() + usize::from(is_marked) + RowVersion::BYTES);
        locator.extend_from_slice(key);
        if is_marked {
            locator.push(has_out_of_line.into());
        }
        version.encode(&mut locator);
        Datum::Bytea(locator.into())
    }

    /// Converts a locator of this table to the form that a scan of its hierarchy returns.
    pub(crate) fn member_locator(&self, locator: &Datum) -> Result<Datum> {
        let table = &self.table;
        alluvium_types::functions::member_locator(table.oid, locator, table.out_of_line.is_some(), table.tid_scheme())
    }

    /// Decodes a row locator into the row's key and version.
    #[inline]
    pub fn locate(&self, locator: &Datum) -> Result<Located> {
        let Datum::Bytea(locator) = locator else {
            return Err(SqlError::internal(format!("the key of a row to be changed is {locator:?}")));
        };
        let (front, version) = split_locator(locator)?;
        let (key, has_out_of_line) = match front {
            [key @ .., mark] if self.table.out_of_line.is_some() => (key, *mark != 0),
            key => (key, false),
        };
        Ok(Located { key: locator.slice(..key.len()), version, has_out_of_line })
    }

    /// The primary key of a new row, or a new row id.
    fn new_key(&self, context: WriteContext<'_>, row: &[Datum]) -> Result<Bytes> {
        let mut key = Vec::with_capacity(32);
        if !self.primary_key(row, &mut key)? {
            let id = context.row_ids.allocate(context.store, self.table.tree)?;
            key.extend_from_slice(&id.to_be_bytes());
        }
        Ok(key.into())
    }

    /// Inserts a row that passed its NOT NULL and CHECK constraints. 23505 on a duplicate.
    pub fn insert(&self, context: WriteContext<'_>, row: &[Datum]) -> Result<Written> {
        if let Some(unique) = self.take_early_keys(context, None, row)? {
            return Err(self.duplicate(unique, row, context.eval));
        }
        let key = self.new_key(context, row)?;
        let version = self.new_version(context.eval)?;
        self.place(context, &key, self.stored(context, row, version, &OutOfLineValues::default())?, row)?;
        Ok(Written { key, version, unplaced: None })
    }

    /// Inserts a row that an update moves here from another partition. Unlike in [`TableAccess::insert`], a duplicate
    /// is left [unplaced](Written::unplaced).
    pub(crate) fn insert_moved(&self, context: WriteContext<'_>, row: &[Datum]) -> Result<Written> {
        // A key that is taken is met again below.
        self.take_early_keys(context, None, row)?;
        let key = self.new_key(context, row)?;
        let mut version = self.new_version(context.eval)?;
        let is_blocked = self.table.primary_key.is_some() && self.is_key_taken(context, &key, &mut version)?
            || self.is_entry_taken(context, None, row)?;
        let stored = self.stored(context, row, version, &OutOfLineValues::default())?;
        if is_blocked {
            return Ok(Written { key, version, unplaced: Some(stored) });
        }
        self.place(context, &key, stored, row)?;
        Ok(Written { key, version, unplaced: None })
    }

    /// Inserts an already encoded row that is not in the table yet, with its index entries. Fails with 23505 on a
    /// duplicate key.
    pub fn place(&self, context: WriteContext<'_>, key: &[u8], stored: Bytes, row: &[Datum]) -> Result<()> {
        if self.table.primary_key.is_some() {
            self.require_free(context, UniqueKey::Primary, key, row)?;
        }
        for index in self.indexes.iter().filter(|index| index.cells().is_some()) {
            index.change_vector(context, &self.table, None, Some((key, row, &stored)))?;
        }
        context.statement.put(self.table.tree, key, stored)?;
        (0..self.indexes.len()).try_for_each(|position| self.insert_entry(context, position, row, key))
    }

    /// Locks a primary key value, and returns whether a row already has it. If so, `version` is advanced to a later
    /// revision, which gives it a different `ctid`.
    fn is_key_taken(&self, context: WriteContext<'_>, key: &[u8], version: &mut RowVersion) -> Result<bool> {
        let Some(holder) = self.holder(context.statement, UniqueKey::Primary, key)? else { return Ok(false) };
        version.revision = version.revision.max(version_of(&holder)?.revision.wrapping_add(1));
        Ok(true)
    }

    /// Locks a row's new unique index keys, and returns true at the first key that another row has. An index whose
    /// uniqueness is not checked yet also counts, for the entries that it contains (see
    /// [`TableAccess::is_taken_over`]).
    fn is_entry_taken(&self, context: WriteContext<'_>, old: Option<&[Datum]>, new: &[Datum]) -> Result<bool> {
        for (position, index) in self.indexes.iter().enumerate().filter(|(_, index)| index.index().unique) {
            let is_same = |old: &[Datum]| match index.is_plain() {
                true => index.columns().iter().all(|key| same_value(&old[key.column], &new[key.column])),
                false => !index.is_changed_by(old, new),
            };
            if old.is_some_and(is_same) {
                continue;
            }
            let unique_key = |row: &[Datum]| -> Result<Option<Vec<u8>>> {
                let mut key = Vec::new();
                Ok((index.entry_key(context.eval, row, &[], &mut key)? == Entry::Exclusive).then_some(key))
            };
            let before = old.map_or(Ok(None), unique_key)?;
            let after = unique_key(new)?;
            let Some(after) = after.filter(|after| before.as_ref() != Some(after)) else { continue };
            if self.holder(context.statement, UniqueKey::Index(position), &after)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the key and version of a row after an update, and whether another row has one of its new unique keys.
    /// The keys found to be free stay locked.
    pub(crate) fn successor(
        &self,
        context: WriteContext<'_>,
        key: &[u8],
        old_version: RowVersion,
        old: &[Datum],
        new: &[Datum],
    ) -> Result<(Written, bool)> {
        let mut new_key = Vec::with_capacity(key.len());
        if !self.primary_key(new, &mut new_key)? {
            new_key.extend_from_slice(key);
        }
        let moved = new_key != key;
        let own = self.new_version(context.eval)?;
        let mut version =
            RowVersion { writer: own.writer, revision: old_version.revision.wrapping_add(1), ..old_version };
        if moved {
            version.revision = version.revision.max(own.revision);
        }
        // A key that is taken is met again below.
        self.take_early_keys(context, Some(old), new)?;
        let is_blocked = moved && self.is_key_taken(context, &new_key, &mut version)?
            || self.is_entry_taken(context, Some(old), new)?;
        Ok((Written { key: new_key.into(), version, unplaced: None }, is_blocked))
    }

    /// Records that a row moves to a new primary key, which is already locked. The row lock moves too, so a transaction
    /// that reaches the new key waits until the move has been published.
    pub(crate) fn note_move(&self, context: WriteContext<'_>, from: &[u8], to: &[u8]) -> Result<()> {
        context.statement.lock_name(self.table.tree, to, RowLockMode::Delete, WaitPolicy::Block)?;
        context.statement.note_move(self.table.tree, from, to);
        Ok(())
    }

    /// Replaces the row `old`, which the caller has locked for the write. A new row with a duplicate key is returned
    /// [unwritten](Written::unplaced), and the caller then records its move. Unchanged index entries are not touched,
    /// nor are out-of-line values of columns that are not `assigned`.
    pub fn update(
        &self,
        context: WriteContext<'_>,
        old: ReplacedRow<'_>,
        new: &[Datum],
        assigned: impl Fn(usize) -> bool,
    ) -> Result<Written> {
        let ReplacedRow { key, version: old_version, values: old, out_of_line: mut long } = old;
        if !long.is_empty() {
            context.prepare_deletion(self.table.out_of_line)?;
            let gone = |column: usize| assigned(column) || self.table.columns[column].dropped;
            long.release(self.table.out_of_line, context.statement, gone)?;
        }
        let (Written { key: new_key, version, .. }, is_blocked) =
            self.successor(context, key, old_version, old, new)?;
        let moved = new_key != key;
        if moved {
            context.eval.session()?.note_removed_row(old_version)?;
        }
        let stored = self.stored(context, new, version, &long)?;
        if is_blocked {
            self.delete(context, key, old, OutOfLineValues::default())?;
            return Ok(Written { key: new_key, version, unplaced: Some(stored) });
        }
        if moved {
            self.note_move(context, key, &new_key)?;
            context.statement.delete(self.table.tree, key)?;
        }
        for index in self.indexes.iter().filter(|index| index.cells().is_some()) {
            index.change_vector(context, &self.table, Some((key, old)), Some((&new_key, new, &stored)))?;
        }
        context.statement.put(self.table.tree, &new_key, stored)?;
        let mut old_entry = Vec::new();
        let mut new_entry = Vec::new();
        for (position, index) in self.indexes.iter().enumerate() {
            let mut held = index.columns().iter().map(|column| &column.column).chain(index.included());
            let is_same = match index.is_plain() {
                true => held.all(|column| same_value(&old[*column], &new[*column])),
                false => !index.is_changed_by(old, new),
            };
            if !moved && is_same {
                continue;
            }
            if index.has_back_references() {
                self.delete_referenced_entries(context, index, key, old)?;
                self.insert_entry(context, position, new, &new_key)?;
                continue;
            }
            if !index.is_by_value() {
                self.update_terms(context, index, old, key, new, &new_key)?;
                continue;
            }
            old_entry.clear();
            new_entry.clear();
            let before = index.entry_key(context.eval, old, key, &mut old_entry)?;
            let after = index.entry_key(context.eval, new, &new_key, &mut new_entry)?;
            if before == after && old_entry == new_entry {
                // The value names the row, which may have moved, and holds the included columns. The row's lock protects those.
                if moved && after == Entry::Exclusive {
                    Self::lock_entry(context.statement, index, &new_entry)?;
                }
                let value = index.entry_value(after, new, &new_key);
                if value != index.entry_value(before, old, key) {
                    context.statement.put(index.tree(), &new_entry, Bytes::copy_from_slice(&value))?;
                }
                continue;
            }
            self.delete_entry(context, index, before, &old_entry)?;
            if after != Entry::Absent {
                let value = index.entry_value(after, new, &new_key);
                context.statement.put(index.tree(), &new_entry, Bytes::copy_from_slice(&value))?;
            }
        }
        Ok(Written { key: new_key, version, unplaced: None })
    }

    /// Deletes the row at `key`, which the caller has locked and which is `row`.
    pub fn delete(
        &self,
        context: WriteContext<'_>,
        key: &[u8],
        row: &[Datum],
        mut long: OutOfLineValues,
    ) -> Result<()> {
        context.prepare_deletion(self.table.primary_key.is_none().then_some(self.table.tree))?;
        context.prepare_deletion(self.table.out_of_line.filter(|_| !long.is_empty()))?;
        context.statement.delete(self.table.tree, key)?;
        long.release(self.table.out_of_line, context.statement, |_| true)?;
        let mut entry = Vec::new();
        for index in &self.indexes {
            if index.has_back_references() {
                self.delete_referenced_entries(context, index, key, row)?;
            } else {
                self.delete_computed_entries(context, index, key, row, &mut entry)?;
            }
        }
        Ok(())
    }

    /// Deletes the entries that a row would get if it were written now. `entry` is scratch space.
    #[inline]
    fn delete_computed_entries(
        &self,
        context: WriteContext<'_>,
        index: &IndexAccess,
        key: &[u8],
        row: &[Datum],
        entry: &mut Vec<u8>,
    ) -> Result<()> {
        index.for_stored_row(context.eval, || {
            if index.cells().is_some() {
                return index.change_vector(context, &self.table, Some((key, row)), None);
            }
            if !index.is_by_value() {
                let entries = index.entry_keys(context.eval, row, key)?;
                return index.remove(context.statement, entries.iter().map(Vec::as_slice));
            }
            index.for_each_entry(context.eval, row, key, entry, &mut |stands, entry| {
                self.delete_entry(context, index, stands, entry)
            })
        })
    }

    /// Deletes a row's index entries together with its back reference, the index item that lists those entries.
    fn delete_referenced_entries(
        &self,
        context: WriteContext<'_>,
        index: &IndexAccess,
        key: &[u8],
        row: &[Datum],
    ) -> Result<()> {
        let mut listed = index.take_back_reference(context.statement, key)?;
        // An unchecked index may lag behind its table, and have caught up when this transaction commits. The list may then be that of an
        // earlier version of the row, whose unique key has passed to another row. The build counts the entries of a unique index at its end.
        if index.index().is_unchecked() {
            listed.retain(|(stands, _)| *stands != Entry::Exclusive);
            self.delete_computed_entries(context, index, key, row, &mut Vec::new())?;
        }
        if !index.is_by_value() {
            return index.remove(context.statement, listed.iter().map(|(_, entry)| entry.as_slice()));
        }
        listed.iter().try_for_each(|(stands, entry)| self.delete_entry(context, index, *stands, entry))
    }

    /// Replaces the entries of a row in an inverted index; those of terms that stay are not touched.
    fn update_terms(
        &self,
        context: WriteContext<'_>,
        index: &IndexAccess,
        old: &[Datum],
        old_key: &[u8],
        new: &[Datum],
        new_key: &[u8],
    ) -> Result<()> {
        let old = index.entry_keys(context.eval, old, old_key)?;
        let new = index.entry_keys(context.eval, new, new_key)?;
        let gone = old.iter().filter(|entry| new.binary_search(entry).is_err());
        index.remove(context.statement, gone.map(Vec::as_slice))?;
        for added in new.iter().filter(|entry| old.binary_search(entry).is_err()) {
            context.statement.put(index.tree(), added, Bytes::new())?;
        }
        Ok(())
    }

    fn delete_entry(&self, context: WriteContext<'_>, index: &IndexAccess, stands: Entry, entry: &[u8]) -> Result<()> {
        match stands {
            Entry::Absent => return Ok(()),
            Entry::Shared | Entry::SharedAbbreviated => {}
            Entry::Exclusive => {
                Self::lock_entry(context.statement, index, entry)?;
                if index.index().is_unchecked() && self.is_taken_over(context, index, entry)? {
                    return Ok(());
                }
            }
        }
        context.statement.delete(index.tree(), entry)
    }

    /// Returns whether this transaction gave a unique key to another row before the row that was just replaced or
    /// deleted released it. An unchecked index may lag behind its table, so the key may have seemed free.
    #[cold]
    fn is_taken_over(&self, context: WriteContext<'_>, index: &IndexAccess, entry: &[u8]) -> Result<bool> {
        let statement = context.statement;
        let Some(value) = statement.get_latest(index.tree(), entry)? else { return Ok(false) };
        let row_key = index.row_key(entry, &value)?;
        let Some(stored) = statement.get_latest(self.table.tree, row_key)? else { return Ok(false) };
        if !context.eval.session()?.is_own_row(version_of(&stored)?)? {
            return Ok(false);
        }
        let row = indexed_columns(index, &self.table, &stored, statement)?;
        let mut key = Vec::new();
        Ok(index.entry_key(context.eval, &row, row_key, &mut key)? == Entry::Exclusive && key == entry)
    }

    fn insert_entry(&self, context: WriteContext<'_>, position: usize, row: &[Datum], row_key: &[u8]) -> Result<()> {
        let index = &self.indexes[position];
        index.for_each_item(context.eval, row, row_key, &mut Vec::with_capacity(32), |stands, key, value| {
            if stands == Some(Entry::Exclusive) {
                self.require_free(context, UniqueKey::Index(position), key, row)?;
            }
            context.statement.put(index.tree(), key, Bytes::copy_from_slice(value))
        })
    }

    /// Returns the unique violation error (23505) for a row.
    #[cold]
    pub fn duplicate(&self, unique: UniqueKey, row: &[Datum], eval: &EvalContext) -> SqlError {
        match unique {
            UniqueKey::Primary => {
                let name = self.table.primary_key.as_ref().map_or("", |key| &*key.name);
                let columns: Vec<_> =
                    self.key.iter().map(|column| quote_identifier(&self.table.columns[column.column].name)).collect();
                let values = self.key.iter().map(|column| (&row[column.column], column.data_type));
                let positions = self.key.iter().map(|column| column.column);
                unique_violation(&self.table, name, &columns.join(", "), positions, values, eval)
            }
            UniqueKey::Index(position) => match self.indexes[position].values(eval, row) {
                Ok(values) => self.indexes[position].violation(&self.table, &values.unwrap_or_default(), eval),
                Err(error) => error,
            },
        }
    }

    /// Returns the positions of the columns in keys that foreign keys can reference. As in PostgreSQL, partial and
    /// expression indexes do not count. Deferrable keys and keys WITHOUT OVERLAPS count, although their indexes accept
    /// any rows.
    pub(crate) fn unique_columns(&self) -> Vec<usize> {
        let is_key = |index: &Index| {
            index.unique || index.without_overlaps || index.deferral.is_deferrable() && !index.is_exclusion()
        };
        let indexes = self.indexes.iter().filter(|index| is_key(index.index()) && index.is_plain());
        let indexed = indexes.flat_map(|index| index.index().columns.iter().map(|column| column.column));
        let mut columns: Vec<usize> = self.key.iter().map(|column| column.column).chain(indexed).collect();
        columns.sort_unstable();
        columns.dedup();
        columns
    }

    pub(crate) fn unique_tree(&self, unique: UniqueKey) -> TreeId {
        match unique {
            UniqueKey::Primary => self.table.tree,
            UniqueKey::Index(position) => self.indexes[position].tree(),
        }
    }

    /// Returns the table and index whose statistics count a search of a unique key.
    pub(crate) fn unique_path(&self, unique: UniqueKey) -> AccessPath {
        match unique {
            UniqueKey::Primary => index_path(&self.table, None),
            UniqueKey::Index(position) => index_path(&self.table, Some(self.indexes[position].index())),
        }
    }
}

/// Whether two values are certainly the same bytes in a key; false is always safe.
fn same_value(a: &Datum, b: &Datum) -> bool {
    match (a, b) {
        (Datum::Null, Datum::Null) => true,
        (Datum::Bool(a), Datum::Bool(b)) => a == b,
        (Datum::Int2(a), Datum::Int2(b)) => a == b,
        (Datum::Int4(a), Datum::Int4(b)) | (Datum::Date(a), Datum::Date(b)) => a == b,
        (Datum::Int8(a), Datum::Int8(b))
        | (Datum::Timestamp(a), Datum::Timestamp(b))
        | (Datum::Timestamptz(a), Datum::Timestamptz(b)) => a == b,
        (Datum::Text(a), Datum::Text(b)) | (Datum::Bpchar(a), Datum::Bpchar(b)) => a == b,
        _ => false,
    }
}
