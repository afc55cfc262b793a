//! REFRESH MATERIALIZED VIEW CONCURRENTLY: the difference between the old rows and the new ones, by a merge of their sorted digests.

use std::hash::BuildHasher;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::Table;
use alluvium_executor::entry_sorter::{EntrySorter, SortedEntries};
use alluvium_executor::table::{RowCodec, TableAccess};
use alluvium_executor::{Reservation, Spool};
use alluvium_types::codec::encode_value;
use alluvium_types::{Datum, Row};
use foldhash::quality::FixedState;

use crate::tables::create_table_as::SourcePlan;
use crate::transaction::DdlTransaction;

/// A hash of a row's stored form.
fn digest(row: &[Datum]) -> [u8; 16] {
    let mut bytes = Vec::new();
    for value in row {
        let start = bytes.len();
        bytes.extend([0; 5]);
        if !value.is_null() {
            encode_value(value, &mut bytes);
            bytes[start] = 1;
            let length = (bytes.len() - start) as u32;
            bytes[start + 1..start + 5].copy_from_slice(&length.to_le_bytes());
        }
    }
    let [high, low] = [1, 2].map(|seed| u128::from(FixedState::with_seed(seed).hash_one(&bytes)));
    ((high << 64) | low).to_be_bytes()
}

/// A reader of sorted entries that shows the next one.
struct Lookahead {
    entries: SortedEntries,
    key: Option<Vec<u8>>,
    value: Vec<u8>,
}

impl Lookahead {
    fn new(sorter: EntrySorter, interrupt: &Interrupt) -> Result<Self> {
        let mut reader = Self { entries: sorter.sorted_unless(interrupt)?, key: None, value: Vec::new() };
        reader.advance()?;
        Ok(reader)
    }

    fn advance(&mut self) -> Result<()> {
        match self.entries.next_entry()? {
            Some((key, value)) => {
                key.clone_into(self.key.get_or_insert_default());
                value.clone_into(&mut self.value);
            }
            None => self.key = None,
        }
        Ok(())
    }

    /// Skips the next entry if it has this key. Returns whether the entry was skipped.
    fn take(&mut self, key: &[u8]) -> Result<bool> {
        if self.key.as_deref() == Some(key) { self.advance().map(|()| true) } else { Ok(false) }
    }
}

impl DdlTransaction<'_> {
    /// Makes a table's rows equal to the result of a plan. Deletes the rows that the plan does not return, and inserts
    /// the missing rows.
    pub(crate) fn change_rows(&self, table: &Arc<Table>, source: SourcePlan) -> Result<()> {
        self.context.manager.require_same_rows(table, &**self.context.transaction)?;
        let memory = || Reservation::new(self.context.operator_memory, self.context.work_mem_bytes);
        let sorter = || EntrySorter::within(memory(), &self.context.spill_space);
        let decoders = RowCodec::new(table).all_decoders(&[]);

        // Old rows are named by their keys, and new ones by their numbers.
        let mut old = sorter();
        let mut new = sorter();
        self.for_each_decoded(table, &decoders, &mut |key, row, _| old.push(&digest(row), key))?;
        let mut new_rows = Spool::within(memory(), &self.context.spill_space);
        let mut execution = self.execute(source.plan.clone())?;
        let mut row = Row::new();
        let mut count = 0u64;
        while execution.next(&mut row)? {
            source.admit_row()?;
            new.push(&digest(&row), &count.to_be_bytes())?;
            new_rows.push(std::mem::take(&mut row))?;
            count += 1;
        }
        drop(execution);

        let statement = self.statement();
        let interrupt = statement.interrupt();
        let mut old = Lookahead::new(old, interrupt)?;
        let mut new = Lookahead::new(new, interrupt)?;
        let mut deleted = sorter();
        let mut added = sorter();
        while old.key.is_some() || new.key.is_some() {
            interrupt.check()?;
            if old.key == new.key {
                old.advance()?;
                new.advance()?;
            } else if new.key.is_none() || old.key.is_some() && old.key < new.key {
                deleted.push(&old.value, &[])?;
                old.advance()?;
            } else {
                added.push(&new.value, &[])?;
                new.advance()?;
            }
        }
        drop((old, new));

        let access = TableAccess::new(table, self.context.eval);
        let context = self.write_context(&statement);
        let mut deleted = Lookahead::new(deleted, interrupt)?;
        self.for_each_decoded(table, &decoders, &mut |key, row, stored| {
            if !deleted.take(key)? {
                return Ok(());
            }
            access.delete(context, key, row, access.codec().out_of_line(stored.unwrap_or_default())?)
        })?;
        let mut added = Lookahead::new(added, interrupt)?;
        for (number, row) in (0u64..).zip(new_rows) {
            interrupt.check()?;
            let row = row?;
            if added.take(&number.to_be_bytes())? {
                access.insert(context, &row)?;
            }
        }
        Ok(())
    }
}
