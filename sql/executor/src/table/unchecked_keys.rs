//! [`UncheckedKeys`]: unique keys that a statement has claimed and written, but has not yet looked up among the committed rows.
//!
//! If a table exceeds the cache and its keys come in random order, nearly every lookup fetches a page. A statement that notices this
//! collects its keys, and looks them up in sorted runs. A run fetches each leaf at most once.
//!
//! Only the read is put off. A key is claimed with its batch, so the statement waits for other inserters where it always does, and
//! they wait for it. No other transaction can insert a claimed key, so a key that the run finds was a duplicate when its row came. The
//! statement then fails for the first such row. Its owner must therefore [check](UncheckedKeys::check) the run before it ends, waits
//! for a key, or reports the error of a later row.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Statement, WaitPolicy};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::Row;
use bytes::Bytes;

use super::access::{TableAccess, UniqueKey};
use super::loader::LoadFailure;
use super::write_context::WriteContext;
use crate::entry_sorter::EntrySorter;
use crate::{OperatorMemory, Reservation};

/// The number of keys in the first run. It bounds the work that follows an early duplicate.
const FIRST_RUN_KEYS: u64 = 1 << 20;
/// The size of a later run, as a multiple of all keys before it. So the passes over a table grow with the logarithm of the rows.
const RUN_GROWTH: u64 = 3;

/// The place of a row among the rows of its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowPlace {
    /// A number that ascends with the statement's rows, in all partitions together.
    pub(super) sequence: u64,
    /// The row's number in its [`RowBatch`](super::RowBatch), counted from 1 over all flushes.
    pub(super) number: u64,
}

impl RowPlace {
    fn encode(self) -> [u8; 16] {
        (u128::from(self.sequence) << 64 | u128::from(self.number)).to_be_bytes()
    }

    fn decode(bytes: &[u8]) -> Self {
        let both = u128::from_be_bytes(bytes.try_into().expect("a place was stored"));
        Self { sequence: (both >> 64) as u64, number: both as u64 }
    }
}

/// A unique key of one table, to which keys of a run belong.
struct Constraint {
    access: Arc<TableAccess>,
    unique: UniqueKey,
    /// The position of the table's batch among those that are flushed together.
    batch: usize,
}

/// A key of a run, without its constraint.
struct Unchecked {
    key: Vec<u8>,
    place: RowPlace,
}

/// The first row whose key is taken, among those that have been checked.
struct Duplicate {
    constraint: usize,
    key: Vec<u8>,
    place: RowPlace,
    /// The position of the constraint in the order in which a row claims its keys.
    rank: usize,
}

/// The keys of one statement that are still to be looked up. They take at most `work_mem`, and spill beyond it.
pub struct UncheckedKeys {
    /// Whether batches put off their lookups.
    is_collecting: bool,
    /// The keys, each behind the position of its constraint, and with the place of its row as the value.
    run: Option<EntrySorter>,
    run_keys: u64,
    checked_keys: u64,
    /// The number of rows that all batches have flushed.
    flushed_rows: u64,
    constraints: Vec<Constraint>,
    memory: Arc<OperatorMemory>,
    work_mem_bytes: usize,
    space: Arc<SpillSpace>,
}

impl UncheckedKeys {
    /// Creates an empty set, which does not collect keys yet.
    pub fn new(memory: &Arc<OperatorMemory>, work_mem_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        Self {
            is_collecting: false,
            run: None,
            run_keys: 0,
            checked_keys: 0,
            flushed_rows: 0,
            constraints: Vec::new(),
            memory: Arc::clone(memory),
            work_mem_bytes,
            space: Arc::clone(space),
        }
    }

    /// Makes all further batches put off their lookups.
    pub fn begin_collecting(&mut self) {
        self.is_collecting = true;
    }

    pub(super) fn is_collecting(&self) -> bool {
        self.is_collecting
    }

    /// Returns the sequence number for the next row of the statement.
    pub(super) fn next_sequence(&mut self) -> u64 {
        self.flushed_rows += 1;
        self.flushed_rows
    }

    /// Adds keys that [`claim_unread`](alluvium_base::store::UniqueKeys::claim_unread) has claimed for the batch at position `batch`.
    pub(super) fn add<'k>(
        &mut self,
        access: &Arc<TableAccess>,
        unique: UniqueKey,
        batch: usize,
        keys: impl Iterator<Item = (&'k [u8], RowPlace)>,
    ) -> Result<()> {
        let known = self.constraints.iter().position(|known| known.batch == batch && known.unique == unique);
        let position = known.unwrap_or_else(|| {
            self.constraints.push(Constraint { access: Arc::clone(access), unique, batch });
            self.constraints.len() - 1
        });
        let new = || EntrySorter::within(Reservation::new(&self.memory, self.work_mem_bytes), &self.space);
        let run = self.run.get_or_insert_with(new);
        let mut name = (position as u32).to_be_bytes().to_vec();
        for (key, place) in keys {
            name.truncate(size_of::<u32>());
            name.extend_from_slice(key);
            run.push(&name, &place.encode())?;
            self.run_keys += 1;
        }
        Ok(())
    }

    /// Returns whether the run is long enough to be checked.
    pub(super) fn is_full(&self) -> bool {
        self.run_keys >= FIRST_RUN_KEYS.max(RUN_GROWTH * self.checked_keys)
    }

    /// Looks up the collected keys, whose rows must have been written. Fails with 23505 for the first row that has a duplicate. A
    /// failure comes with the position of its batch.
    pub fn check(&mut self, context: WriteContext<'_>) -> Result<(), (usize, LoadFailure)> {
        let Some(run) = self.run.take() else { return Ok(()) };
        self.checked_keys += std::mem::take(&mut self.run_keys);
        let Some(duplicate) = self.first_duplicate(run, context).map_err(|error| (0, error.into()))? else {
            return Ok(());
        };
        let constraint = &self.constraints[duplicate.constraint];
        let (Ok(error) | Err(error)) = constraint.violation(&duplicate.key, context);
        Err((constraint.batch, LoadFailure { error, row: Some(duplicate.place.number) }))
    }

    fn first_duplicate(&self, run: EntrySorter, context: WriteContext<'_>) -> Result<Option<Duplicate>> {
        let mut sorted = run.sorted_unless(context.statement.interrupt())?;
        let mut first = None;
        let mut chunk = Vec::new();
        let mut constraint = 0;
        // The leaves of a chunk are fetched together, and stay in memory until all its keys have been looked up.
        let chunk_keys = context.store.batch_pages();
        while let Some((name, place)) = sorted.next_entry()? {
            let (position, key) = name.split_first_chunk().expect("a key has its constraint before it");
            let position = u32::from_be_bytes(*position) as usize;
            if position != constraint || chunk.len() >= chunk_keys {
                self.check_chunk(constraint, std::mem::take(&mut chunk), &mut first, context.statement)?;
                constraint = position;
            }
            chunk.push(Unchecked { key: key.to_vec(), place: RowPlace::decode(place) });
        }
        self.check_chunk(constraint, chunk, &mut first, context.statement)?;
        Ok(first)
    }

    /// Looks up ascending keys of one constraint, as far as their rows come before `first`. Updates `first`.
    fn check_chunk(
        &self,
        position: usize,
        mut chunk: Vec<Unchecked>,
        first: &mut Option<Duplicate>,
        statement: &Statement,
    ) -> Result<()> {
        while !chunk.is_empty() {
            statement.interrupt().check()?;
            let constraint = &self.constraints[position];
            let rank = constraint.access.unique_keys().take_while(|earlier| *earlier != constraint.unique).count();
            if let Some(first) = first {
                chunk.retain(|unchecked| (unchecked.place, rank) < (first.place, first.rank));
            }
            let keys: Vec<&[u8]> = chunk.iter().map(|unchecked| &unchecked.key[..]).collect();
            let tree = constraint.access.unique_tree(constraint.unique);
            let Some((at, holder)) = statement.first_committed(tree, &keys)? else { break };
            let Unchecked { key, place } = chunk.drain(..=at).next_back().expect("the range is not empty");
            if constraint.stays_taken(&key, holder, statement)? {
                *first = Some(Duplicate { constraint: position, key, place, rank });
            }
        }
        Ok(())
    }
}

impl Constraint {
    /// Waits, as PostgreSQL does, for a transaction that is writing the row which has a key. Returns whether the key is still taken
    /// then. `holder` is the committed value of the key.
    fn stays_taken(&self, key: &[u8], mut holder: Bytes, statement: &Statement) -> Result<bool> {
        // The claim of a primary key was granted, so its row had no writer then.
        if self.unique == UniqueKey::Primary {
            return Ok(true);
        }
        // Each further round needs a commit that changes the entry.
        loop {
            let row_key = self.access.row_key_of(self.unique, key, &holder)?;
            statement.wait_for_writer(self.access.tree(), row_key, WaitPolicy::Block)?;
            match statement.first_committed(self.access.unique_tree(self.unique), &[key])? {
                Some((_, now)) if now != holder => holder = now,
                found => return Ok(found.is_some()),
            }
        }
    }

    /// Returns the error for the statement's row that has a key.
    #[cold]
    fn violation(&self, key: &[u8], context: WriteContext<'_>) -> Result<SqlError> {
        let written = |tree, key: &[u8]| {
            context.statement.get_latest(tree, key)?.ok_or_else(|| SqlError::internal("an inserted row is missing"))
        };
        let entry = written(self.access.unique_tree(self.unique), key)?;
        let stored = written(self.access.tree(), self.access.row_key_of(self.unique, key, &entry)?)?;
        let mut values = Row::new();
        self.access.codec().decode_all(&stored, context.statement, &mut values)?;
        Ok(self.access.duplicate(self.unique, &values, context.eval))
    }
}
