//! The order of the changes of a statement with [postponed rows](crate::row_writer::postponed).
//!
//! A consumer applies one change at a time, so a unique key must be given up before another row takes it. From the first postponed row
//! on, changes that take a key are therefore held, and sorted when the statement has written all rows. An update that cannot be ordered
//! is *split* into a deletion and a later insertion: if keys are swapped, if other statements may write in between, or if the order
//! would exceed `work_mem`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::Datum;
use bytes::Bytes;

use super::TableCapture;
use crate::Context;
use crate::entry_sorter::EntrySorter;
use crate::spill::{RowBuffer, RowCursor};
use crate::table::{Entry, TableAccess};

/// The memory of the sort for each changed key.
const BYTES_PER_KEY: usize = 4 * size_of::<u32>();

/// The way in which a statement's changes are ordered for the change feed.
#[derive(Default)]
pub(crate) enum ChangeOrder {
    /// Changes are captured immediately. The update of a postponed row is split into a deletion and a later insertion.
    #[default]
    AsWritten,
    /// Changes are captured immediately until a row is postponed.
    Free,
    Held(Box<HeldChanges>),
}

/// An encoded update that is held back from logical replication until its statement ends.
pub(super) struct HeldUpdate<'a> {
    pub old: &'a [Datum],
    pub new: &'a [Datum],
    /// The key of the new row in its table.
    pub key: Bytes,
    pub whole: Vec<u8>,
    pub first_half: Vec<u8>,
}

/// The changes that wait for the end of their statement.
pub(crate) struct HeldChanges {
    tables: Vec<(Arc<TableAccess>, Arc<TableCapture>)>,
    /// The held updates. Each row holds the table's position in `tables`, the change, its first half in case it is
    /// split, and the key of the new row.
    updates: RowBuffer,
    /// The held insertions, each as the table's position and the change. Insertions release no key, so they come last.
    insertions: RowBuffer,
    /// The unique keys that updates release or take. Each value holds 0 (released) or 1 (taken), followed by the number
    /// of the update.
    keys: EntrySorter,
    changed_keys: usize,
}

fn malformed() -> SqlError {
    SqlError::internal("a held change is malformed")
}

/// Returns a row's keys for the primary key and for each unique index, each prefixed with the number of its tree. A key
/// is `None` if other rows may share it.
fn unique_keys(access: &TableAccess, row: &[Datum], cx: &Context) -> Result<Vec<Option<Vec<u8>>>> {
    let mut key = access.tree().0.0.to_be_bytes().to_vec();
    let mut keys = vec![access.primary_key(row, &mut key)?.then_some(key)];
    for index in access.indexes().iter().filter(|index| index.index().unique) {
        let mut key = index.tree().0.0.to_be_bytes().to_vec();
        let entry = index.for_stored_row(cx.eval(), || index.entry_key(cx.eval(), row, &[], &mut key))?;
        keys.push((entry == Entry::Exclusive).then_some(key));
    }
    Ok(keys)
}

/// Returns the sorted pairs of updates in which the first update releases a unique key and the second takes it.
fn handovers(keys: EntrySorter, cx: &Context) -> Result<Vec<(u32, u32)>> {
    let mut pairs = Vec::new();
    let mut last_key = Vec::<u8>::new();
    let mut last_number = 0;
    keys.finish(|key, value| {
        let (takes, number) = value.split_first().ok_or_else(malformed)?;
        let number = u32::from_le_bytes(number.try_into().map_err(|_| malformed())?);
        if key == last_key.as_slice() {
            pairs.push(if *takes == 1 { (last_number, number) } else { (number, last_number) });
        }
        key.clone_into(&mut last_key);
        last_number = number;
        cx.poll()
    })?;
    pairs.sort_unstable();
    Ok(pairs)
}

/// Sorts updates topologically, calling `emit` for each once its new unique keys have been vacated. Returns the number
/// of keys that each update still waits for.
fn in_order(count: usize, handovers: &[(u32, u32)], mut emit: impl FnMut(usize) -> Result<()>) -> Result<Vec<u32>> {
    let mut awaited = vec![0_u32; count];
    handovers.iter().for_each(|(_, taker)| awaited[*taker as usize] += 1);
    let mut ready: Vec<u32> = (0..count as u32).rev().filter(|number| awaited[*number as usize] == 0).collect();
    while let Some(number) = ready.pop() {
        emit(number as usize)?;
        let first = handovers.partition_point(|(giver, _)| *giver < number);
        for (_, taker) in handovers[first..].iter().take_while(|(giver, _)| *giver == number) {
            awaited[*taker as usize] -= 1;
            ready.extend((awaited[*taker as usize] == 0).then_some(*taker));
        }
    }
    Ok(awaited)
}

impl HeldChanges {
    #[cold]
    pub(super) fn new(cx: &Context) -> Box<Self> {
        let updates = RowBuffer::of(cx);
        let insertions = RowBuffer::of(cx);
        let keys = EntrySorter::within(cx.work_memory(), cx.spill_space());
        Box::new(Self { tables: Vec::new(), updates, insertions, keys, changed_keys: 0 })
    }

    fn place_of(&mut self, access: &Arc<TableAccess>, capture: &Arc<TableCapture>) -> Datum {
        let place = self.tables.iter().rposition(|(known, _)| Arc::ptr_eq(known, access)).unwrap_or_else(|| {
            self.tables.push((Arc::clone(access), Arc::clone(capture)));
            self.tables.len() - 1
        });
        Datum::Int8(place as i64)
    }

    pub(super) fn insert(
        &mut self,
        access: &Arc<TableAccess>,
        capture: &Arc<TableCapture>,
        change: Vec<u8>,
    ) -> Result<()> {
        let table = self.place_of(access, capture);
        self.insertions.push(vec![table, Datum::Bytea(change.into())])
    }

    pub(super) fn update(
        &mut self,
        access: &Arc<TableAccess>,
        capture: &Arc<TableCapture>,
        update: HeldUpdate<'_>,
        cx: &Context,
    ) -> Result<()> {
        let HeldUpdate { old, new, key, whole, first_half } = update;
        let old = unique_keys(access, old, cx)?;
        let new = unique_keys(access, new, cx)?;
        if old == new {
            return capture.queue(&whole, cx.statement(), cx.eval());
        }
        // A transaction cannot capture 2^32 changes.
        let [a, b, c, d] = (self.updates.len() as u32).to_le_bytes();
        for (old, new) in old.iter().zip(&new).filter(|(old, new)| old != new) {
            self.changed_keys += 1;
            old.as_ref().map_or(Ok(()), |key| self.keys.push(key, &[0, a, b, c, d]))?;
            new.as_ref().map_or(Ok(()), |key| self.keys.push(key, &[1, a, b, c, d]))?;
        }
        let table = self.place_of(access, capture);
        self.updates.push(vec![table, Datum::Bytea(whole.into()), Datum::Bytea(first_half.into()), Datum::Bytea(key)])
    }

    /// Records the held changes for logical replication. All their rows must have been written to their tables.
    #[cold]
    fn release(self, cx: &Context) -> Result<()> {
        let Self { tables, updates, insertions, keys, changed_keys } = self;
        let read = |row: &[Datum], column: usize| match (&row[0], &row[column]) {
            (Datum::Int8(table), Datum::Bytea(bytes)) => cx.poll().map(|()| (*table as usize, bytes.clone())),
            _ => Err(malformed()),
        };
        let queue = |row: &[Datum], column: usize| -> Result<()> {
            let (table, change) = read(row, column)?;
            tables[table].1.queue(&change, cx.statement(), cx.eval())
        };
        let mut cursor = RowCursor::default();
        let mut memory = cx.work_memory();
        let mut awaited = Vec::new();
        // An empty reservation grants any size at once.
        if (0..changed_keys).all(|_| memory.try_grow(BYTES_PER_KEY)) {
            let emit = |number| queue(updates.row(number, &mut cursor)?, 1);
            awaited = in_order(updates.len(), &handovers(keys, cx)?, emit)?;
        }
        let split = (0..updates.len()).filter(|number| awaited.get(*number) != Some(&0));
        split.clone().try_for_each(|number| queue(updates.row(number, &mut cursor)?, 2))?;
        for number in split {
            let (table, key) = read(updates.row(number, &mut cursor)?, 3)?;
            let (access, capture) = &tables[table];
            capture.second_half(access, &key, cx)?;
        }
        let mut cursor = RowCursor::default();
        (0..insertions.len()).try_for_each(|number| queue(insertions.row(number, &mut cursor)?, 1))
    }
}

impl Context {
    /// Runs `write`, which writes all rows of one statement, and orders the changes for logical replication.
    /// `may_be_observed` says whether a nested statement can run between two rows.
    #[inline]
    pub(crate) fn with_ordered_changes(&self, may_be_observed: bool, write: impl FnOnce() -> Result<()>) -> Result<()> {
        let may_hold = self.exec().catalog.captures_changes() && !may_be_observed;
        if may_hold {
            self.change_order.replace(ChangeOrder::Free);
        }
        let outcome = write();
        match self.change_order.take() {
            ChangeOrder::Held(held) if outcome.is_ok() => held.release(self),
            _ => outcome,
        }
    }
}
