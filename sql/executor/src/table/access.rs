//! [`TableAccess`]: the state needed to write to one version of a table.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Table;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_storage::TreeId;
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_storage::row::RowEncoder;
use alluvium_types::Datum;
use alluvium_types::codec::encode_key;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::quote_identifier;
use bytes::Bytes;

use super::codec::{RowCodec, check_key_length};
use super::computed::GeneratedColumns;
use super::constraint::unique_violation;
use super::index::{Entry, IndexAccess};
use super::long_key::{MAX_FULL_KEY_BYTES, abbreviate};
use super::out_of_line::OutOfLineValues;
use super::write_context::WriteContext;

/// A table with codecs for its rows, its key and its indexes. Made once per plan or COPY.
#[derive(Debug)]
pub struct TableAccess {
    table: Arc<Table>,
    codec: RowCodec,
    key: Vec<KeyColumn>,
    indexes: Vec<IndexAccess>,
    generated: Option<Result<GeneratedColumns>>,
    /// Positions of the indexes whose constraints are deferrable.
    deferrable: Vec<usize>,
}

/// A unique key of a table: its primary key or one of its unique indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UniqueKey {
    Primary,
    /// Position in [`TableAccess::indexes`].
    Index(usize),
}

impl TableAccess {
    /// The access to a table as its descriptor describes it.
    pub fn new(table: &Arc<Table>, eval: &EvalContext) -> Self {
        let key = table.key_columns(None);
        Self {
            codec: RowCodec::new(table),
            key,
            indexes: table.indexes.iter().map(|index| IndexAccess::new(table, index, eval)).collect(),
            generated: GeneratedColumns::new(table, eval),
            deferrable: (0..table.indexes.len()).filter(|at| table.indexes[*at].is_checked_later()).collect(),
            table: Arc::clone(table),
        }
    }

    /// The descriptor.
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The codec of its rows.
    pub fn codec(&self) -> &RowCodec {
        &self.codec
    }

    /// The tree of its rows.
    pub fn tree(&self) -> TreeId {
        self.table.tree
    }

    /// Its secondary indexes, in the descriptor's order.
    pub fn indexes(&self) -> &[IndexAccess] {
        &self.indexes
    }

    pub fn key_columns(&self) -> &[KeyColumn] {
        &self.key
    }

    /// Appends the row's key by its primary key, as it is stored; false when the table has none and the key is a row id.
    pub fn primary_key(&self, row: &[Datum], out: &mut Vec<u8>) -> Result<bool> {
        let Some(primary) = &self.table.primary_key else { return Ok(false) };
        let start = out.len();
        for column in &self.key {
            encode_key(&row[column.column], column.data_type, column.order, out)?;
        }
        if out.len() - start > MAX_KEY_BYTES {
            let full = out.split_off(start);
            check_key_length(&full, MAX_FULL_KEY_BYTES, &primary.name)?;
            out.extend(abbreviate(&full));
        }
        Ok(true)
    }

    /// Positions in [`TableAccess::indexes`] of those whose constraint is deferrable, or is an EXCLUDE constraint.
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

    /// The row as stored. `kept` are long values that stay as they are.
    fn stored(&self, mut context: WriteContext<'_>, row: &[Datum], kept: &OutOfLineValues) -> Result<Bytes> {
        let mut bytes = Vec::new();
        self.codec.encode(row, kept, &mut context, &mut RowEncoder::new(), &mut bytes)?;
        Ok(bytes.into())
    }

    /// A row's key as scans hand it to what changes the row. Where the table can have long values, a byte behind it tells
    /// whether the row has any.
    #[inline]
    pub(crate) fn locator(&self, key: &[u8], has_out_of_line: bool) -> Datum {
        if self.table.out_of_line.is_none() {
            return Datum::Bytea(Bytes::copy_from_slice(key));
        }
        let mut locator = Vec::with_capacity(key.len() + 1);
        locator.extend_from_slice(key);
        locator.push(has_out_of_line.into());
        Datum::Bytea(locator.into())
    }

    /// The key in a locator, and whether the row has long values.
    #[inline]
    pub fn locate(&self, locator: &Datum) -> Result<(Bytes, bool)> {
        match locator {
            Datum::Bytea(key) if self.table.out_of_line.is_none() => Ok((key.clone(), false)),
            Datum::Bytea(locator) if !locator.is_empty() => {
                let end = locator.len() - 1;
                Ok((locator.slice(..end), locator[end] != 0))
            }
            other => Err(SqlError::internal(format!("the key of a row to be changed is {other:?}"))),
        }
    }

    /// Inserts a row that passed its NOT NULL and CHECK constraints; answers its key. 23505 on a duplicate.
    pub fn insert(&self, context: WriteContext<'_>, row: &[Datum]) -> Result<Bytes> {
        let mut key = Vec::with_capacity(32);
        if self.primary_key(row, &mut key)? {
            self.claim(context, UniqueKey::Primary, &key, row)?;
        } else {
            let id = context.row_ids.allocate(context.store, self.table.tree)?;
            key.extend_from_slice(&id.to_be_bytes());
        }
        let key = Bytes::from(key);
        context.statement.put(self.table.tree, &key, self.stored(context, row, &OutOfLineValues::default())?)?;
        for position in 0..self.indexes.len() {
            self.insert_entry(context, position, row, &key)?;
        }
        Ok(key)
    }

    /// Replaces the row at `key`, which is `old`; answers its new key. The caller has locked it, exclusively if a key changes.
    /// Index entries that stay the same are not touched, nor are long values of columns that are not `assigned`.
    pub fn update(
        &self,
        context: WriteContext<'_>,
        key: &[u8],
        (old, mut long): (&[Datum], OutOfLineValues),
        new: &[Datum],
        assigned: impl Fn(usize) -> bool,
    ) -> Result<Bytes> {
        if !long.is_empty() {
            let gone = |column: usize| assigned(column) || self.table.columns[column].dropped;
            long.release(self.table.out_of_line, context.statement, gone)?;
        }
        let mut new_key = Vec::with_capacity(key.len());
        if !self.primary_key(new, &mut new_key)? {
            new_key.extend_from_slice(key);
        }
        let moved = new_key != key;
        if moved {
            self.claim(context, UniqueKey::Primary, &new_key, new)?;
            context.statement.note_move(self.table.tree, key, &new_key);
            context.statement.delete(self.table.tree, key)?;
        } else if old.iter().zip(new).enumerate().all(|(column, (old, new))| !assigned(column) || old == new) {
            context.statement.note_move(self.table.tree, key, key);
        }
        context.statement.put(self.table.tree, &new_key, self.stored(context, new, &long)?)?;
        let (mut old_entry, mut new_entry) = (Vec::new(), Vec::new());
        for (position, index) in self.indexes.iter().enumerate() {
            let mut held = index.columns().iter().map(|column| &column.column).chain(index.included());
            if !moved && index.is_plain() && held.all(|column| same_value(&old[*column], &new[*column])) {
                continue;
            }
            if !index.is_by_value() {
                self.update_terms(context, index, (old, key), (new, &new_key))?;
                continue;
            }
            old_entry.clear();
            new_entry.clear();
            let before = index.entry_key(context.eval, old, key, &mut old_entry)?;
            let after = index.entry_key(context.eval, new, &new_key, &mut new_entry)?;
            if before == after && old_entry == new_entry {
                // The value names the row, which may have moved, and holds the included columns. The row's lock protects those:
                // waiting for the key as well would deadlock with ON CONFLICT, which locks the key first.
                if moved && after == Entry::Exclusive {
                    self.lock(context, index.tree(), &new_entry)?;
                }
                let value = index.entry_value(after, new, &new_key);
                if value != index.entry_value(before, old, key) {
                    context.statement.put(index.tree(), &new_entry, Bytes::copy_from_slice(&value))?;
                }
                continue;
            }
            self.delete_entry(context, index, before, &old_entry)?;
            self.insert_entry(context, position, new, &new_key)?;
        }
        Ok(new_key.into())
    }

    /// Deletes the row at `key`, which the caller has locked and which is `row`.
    pub fn delete(
        &self,
        context: WriteContext<'_>,
        key: &[u8],
        (row, mut long): (&[Datum], OutOfLineValues),
    ) -> Result<()> {
        context.statement.delete(self.table.tree, key)?;
        long.release(self.table.out_of_line, context.statement, |_| true)?;
        let mut entry = Vec::new();
        for index in &self.indexes {
            index.for_each_entry(context.eval, row, key, &mut entry, &mut |stands, entry| {
                self.delete_entry(context, index, stands, entry)
            })?;
        }
        Ok(())
    }

    /// Replaces the entries of a row in an inverted index; those of terms that stay are not touched.
    fn update_terms(
        &self,
        context: WriteContext<'_>,
        index: &IndexAccess,
        old: (&[Datum], &[u8]),
        new: (&[Datum], &[u8]),
    ) -> Result<()> {
        let entries = |(row, key): (&[Datum], &[u8])| {
            let mut entries = Vec::new();
            let added = index.for_each_entry(context.eval, row, key, &mut Vec::new(), &mut |_, entry| {
                entries.push(entry.to_vec());
                Ok(())
            });
            added.map(|()| entries)
        };
        let (old, new) = (entries(old)?, entries(new)?);
        for gone in old.iter().filter(|entry| new.binary_search(entry).is_err()) {
            context.statement.delete(index.tree(), gone)?;
        }
        for added in new.iter().filter(|entry| old.binary_search(entry).is_err()) {
            context.statement.put(index.tree(), added, Bytes::new())?;
        }
        Ok(())
    }

    fn delete_entry(&self, context: WriteContext<'_>, index: &IndexAccess, stands: Entry, entry: &[u8]) -> Result<()> {
        match stands {
            Entry::Absent => return Ok(()),
            Entry::Shared | Entry::SharedAbbreviated => {}
            Entry::Exclusive => self.lock(context, index.tree(), entry)?,
        }
        context.statement.delete(index.tree(), entry)
    }

    fn insert_entry(&self, context: WriteContext<'_>, position: usize, row: &[Datum], row_key: &[u8]) -> Result<()> {
        let index = &self.indexes[position];
        index.for_each_entry(context.eval, row, row_key, &mut Vec::with_capacity(32), &mut |stands, entry| {
            if stands == Entry::Exclusive {
                self.claim(context, UniqueKey::Index(position), entry, row)?;
            }
            context.statement.put(index.tree(), entry, Bytes::copy_from_slice(&index.entry_value(stands, row, row_key)))
        })
    }

    fn lock(&self, context: WriteContext<'_>, tree: TreeId, key: &[u8]) -> Result<()> {
        if !context.statement.is_own_tree(tree) {
            context.statement.lock_key(tree, key)?;
        }
        Ok(())
    }

    /// Locks a unique key and checks that no row has it.
    fn claim(&self, context: WriteContext<'_>, unique: UniqueKey, key: &[u8], row: &[Datum]) -> Result<()> {
        match self.holder(context, unique, key)? {
            None => Ok(()),
            Some(_) => Err(self.duplicate(unique, row, context.eval)),
        }
    }

    /// 23505 of a row.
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

    /// Locks a unique key and answers what stands there now: the row (primary key) or the entry's value (index).
    pub(crate) fn holder(&self, context: WriteContext<'_>, unique: UniqueKey, key: &[u8]) -> Result<Option<Bytes>> {
        let tree = self.unique_tree(unique);
        if context.statement.is_own_tree(tree) {
            return context.statement.get_latest(tree, key);
        }
        context.statement.lock_key(tree, key)?;
        context.statement.get_latest(tree, key)
    }

    /// Positions of the columns that are part of a key that others can refer to: partial indexes and those over expressions
    /// are none, as in Postgres.
    pub(crate) fn unique_columns(&self) -> Vec<usize> {
        let indexes = self.indexes.iter().filter(|index| index.index().unique && index.is_plain());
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

    /// Every unique key: the primary key first.
    pub(crate) fn unique_keys(&self) -> impl Iterator<Item = UniqueKey> + '_ {
        let primary = self.table.primary_key.iter().map(|_| UniqueKey::Primary);
        let unique = self.indexes.iter().enumerate().filter(|(_, index)| index.index().unique);
        primary.chain(unique.map(|(position, _)| UniqueKey::Index(position)))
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
