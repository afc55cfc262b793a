//! [`IndexChanges`]: the writes of one catch-up round to the new indexes of a pass, and the checks of their constraints.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Statement;
use alluvium_catalog::Table;
use alluvium_executor::entry_sorter::EntrySorter;
use alluvium_executor::table::{Exclusion, IndexAccess};
use alluvium_types::value::hash::row_bytes;
use alluvium_types::{Datum, Row};

use super::follower::{Change, RowDecoder, Version};
use super::plan::Pass;
use crate::indexes::build::PENDING_BYTES;
use crate::transaction::DdlTransaction;

/// The keys and values that an index stores for a row, ascending.
type Items = Vec<(Vec<u8>, Vec<u8>)>;

/// The changes of one round. A unique value may pass from one row to another, so all old entries are removed before the first new
/// one is added.
pub(super) struct IndexChanges<'w> {
    indexes: Vec<IndexWriter<'w>>,
    /// The changes that the indexes have not received yet. They are passed on in batches, as the table's owner.
    pending: Vec<Change>,
    pending_bytes: usize,
}

impl<'w> IndexChanges<'w> {
    pub fn new(work: &'w DdlTransaction<'w>, pass: &'w Pass) -> Self {
        let writer = |index| IndexWriter {
            work,
            table: &pass.target,
            access: IndexAccess::new(&pass.target, index, work.context.eval),
            added: work.sorter(),
            revisited: work.sorter(),
        };
        Self { indexes: pass.indexes.iter().map(writer).collect(), pending: Vec::new(), pending_bytes: 0 }
    }

    /// Takes the change of one row.
    pub fn add(&mut self, change: Change) -> Result<()> {
        let versions = change.old.iter().chain(&change.new);
        self.pending_bytes += versions.map(|version| version.key.len() + row_bytes(&version.row)).sum::<usize>();
        self.pending.push(change);
        if self.pending_bytes < PENDING_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Result<()> {
        for index in &mut self.indexes {
            let statement = index.work.statement();
            index.as_owner(|index| self.pending.iter().try_for_each(|change| index.change(&statement, change)))?;
        }
        self.pending.clear();
        self.pending_bytes = 0;
        Ok(())
    }

    /// Adds the new entries, and fails with 23505 or 23P01 if they conflict. The target must have all new rows, and `decoder` must
    /// read their indexed columns.
    pub fn finish(mut self, decoder: &RowDecoder) -> Result<()> {
        self.flush()?;
        for index in &mut self.indexes {
            index.work.next_step_at_newest()?;
            assert!(self.pending.is_empty(), "new entries are added only after all old ones have been removed");
            index.as_owner(|index| index.add_entries(decoder))?;
            // A new step lets the checks see the entries that have just been added.
            if !index.revisited.is_empty() {
                index.work.next_step_at_newest()?;
                index.as_owner(|index| index.revisit_rows(decoder))?;
            }
        }
        Ok(())
    }
}

/// The writes to one index.
struct IndexWriter<'w> {
    work: &'w DdlTransaction<'w>,
    table: &'w Table,
    access: IndexAccess,
    added: EntrySorter,
    /// The keys of the rows that a vector index still lacks, or that a deferrable or exclusion constraint has to check.
    revisited: EntrySorter,
}

impl IndexWriter<'_> {
    fn as_owner(&mut self, mut run: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        let index = self.access.index().clone();
        self.work.for_index(self.table, &index, &mut || run(self))
    }

    /// Removes the entries that a row has lost, and notes those that it has gained.
    fn change(&mut self, statement: &Statement, change: &Change) -> Result<()> {
        statement.interrupt().check()?;
        if self.access.cells().is_some() {
            return self.change_vector(statement, change);
        }
        if let Some(new) = change.new.as_ref().filter(|_| self.access.index().is_checked_later()) {
            self.revisited.push(&new.key, &[])?;
        }
        let new = self.items(change.new.as_ref())?;
        // The old entries are listed in the index, and computing them again might give other values.
        if self.access.has_back_references() {
            if let Some(old) = &change.old {
                let listed = self.access.take_back_reference(statement, &old.key)?;
                self.access.remove(statement, listed.iter().map(|(_, entry)| entry.as_slice()))?;
            }
            return new.iter().try_for_each(|(key, value)| self.added.push(key, value));
        }
        let old = self.items(change.old.as_ref())?;
        // An entry that both versions have stays in place.
        let gone = old.iter().filter(|entry| new.binary_search(entry).is_err());
        self.access.remove(statement, gone.map(|(entry, _)| entry.as_slice()))?;
        let mut missing = new.iter().filter(|entry| old.binary_search(entry).is_err());
        missing.try_for_each(|(entry, value)| self.added.push(entry, value))
    }

    fn change_vector(&mut self, statement: &Statement, change: &Change) -> Result<()> {
        let old = change.old.as_ref().map(|old| (&old.key[..], &old.row[..]));
        let mut new = change.new.as_ref().map(|new| (&new.key[..], &new.row[..], &[][..]));
        // The index may still list another row under a new key.
        if let Some((key, ..)) = new.take_if(|new| old.is_none_or(|old| old.0 != new.0)) {
            self.revisited.push(key, &[])?;
        }
        self.access.change_vector(self.work.write_context(statement), self.table, old, new)
    }

    fn items(&self, version: Option<&Version>) -> Result<Items> {
        let mut items = Items::new();
        if let Some(Version { key, row }) = version {
            self.access.for_each_item(self.work.context.eval, row, key, &mut Vec::new(), |_, key, value| {
                items.push((key.to_vec(), value.to_vec()));
                Ok(())
            })?;
        }
        items.sort_unstable();
        Ok(items)
    }

    fn add_entries(&mut self, decoder: &RowDecoder) -> Result<()> {
        let statement = self.work.statement();
        let tree = self.access.tree();
        std::mem::replace(&mut self.added, self.work.sorter()).finish(|entry, value| {
            statement.interrupt().check()?;
            if self.access.index().unique && statement.get_latest(tree, entry)?.is_some() {
                let row = self.read(self.access.row_key(entry, value)?, decoder)?;
                return Err(self.duplicate(&self.access.values(self.work.context.eval, &row)?.unwrap_or_default()));
            }
            statement.put(tree, entry, value.to_vec().into())
        })
    }

    fn revisit_rows(&mut self, decoder: &RowDecoder) -> Result<()> {
        let statement = self.work.statement();
        let context = self.work.run_context(&statement, self.table);
        let index = self.access.index();
        let exclusion = index.is_exclusion().then(|| Exclusion::new(self.table, index, context.eval)).transpose()?;
        std::mem::replace(&mut self.revisited, self.work.sorter()).finish(|key, _| {
            statement.interrupt().check()?;
            let row = self.read(key, decoder)?;
            if self.access.cells().is_some() {
                let new = Some((key, &row[..], &[][..]));
                return self.access.change_vector(self.work.write_context(&statement), self.table, None, new);
            }
            let violation = match &exclusion {
                Some(exclusion) => exclusion.violation_by_row(&context, key, &row)?,
                None => self.access.find_duplicate_of(&context, &row)?.map(|values| self.duplicate(&values)),
            };
            violation.map_or(Ok(()), Err)
        })
    }

    fn read(&self, key: &[u8], decoder: &RowDecoder) -> Result<Row> {
        let statement = self.work.statement();
        let stored = statement.get(self.table.tree, key)?;
        decoder.decode(&stored.ok_or_else(|| SqlError::internal("an indexed row no longer exists"))?, &statement)
    }

    fn duplicate(&self, values: &[Datum]) -> SqlError {
        self.work
            .not_unique(self.access.violation(self.table, values, self.work.context.eval), &self.access.index().name)
    }
}
