//! [`SpillingSet`]: a set of rows that answers each question at once, for operators that cannot postpone a row to a later partition.
//!
//! The first rows are in a hash table. Of the others only normalized keys are kept, in sorted runs with Bloom filters. A filter takes one
//! byte of memory for each key.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::key::KeyOrder;
use alluvium_storage::spill::{Merge, Run, RunWriter, SpillSpace};
use alluvium_types::Datum;
use alluvium_types::value::hash::{RowSet, hash_row};
use sha2::{Digest, Sha256};

use super::sort_key::put_key;
use crate::memory::hashed_bytes;
use crate::{Context, Reservation};

/// Keys of this length or more are replaced by their SHA-256 hash.
const HASHED_KEY_BYTES: usize = 32;
/// Memory of a key in the tree, with its share of a node.
const KEY_BYTES: usize = HASHED_KEY_BYTES + 48;

pub(crate) struct SpillingSet {
    rows: RowSet,
    memory: Reservation,
    overflow: Option<Box<Overflow>>,
}

struct Overflow {
    recent: BTreeSet<Box<[u8]>>,
    memory: Reservation,
    /// The sorted runs of keys. Each run has more than twice as many keys as the next, so the number of runs is
    /// logarithmic.
    runs: Vec<Arc<Run>>,
    runs_memory: Reservation,
    space: Arc<SpillSpace>,
}

impl SpillingSet {
    pub(crate) fn new(cx: &Context) -> Self {
        Self { rows: RowSet::default(), memory: cx.hash_table_memory(), overflow: None }
    }

    /// The rows that were added before the set spilled.
    pub(crate) fn in_memory(&self) -> &RowSet {
        &self.rows
    }

    pub(crate) fn has_spilled(&self) -> bool {
        self.overflow.is_some()
    }

    #[inline]
    pub(crate) fn contains(&self, row: &[Datum]) -> Result<bool> {
        match &self.overflow {
            _ if self.rows.find(row).is_some() => Ok(true),
            Some(overflow) => overflow.contains(&key_of(row)?),
            None => Ok(false),
        }
    }

    /// Adds a row, and returns whether it is new.
    pub(crate) fn insert(&mut self, row: &[Datum], cx: &Context) -> Result<bool> {
        let hash = hash_row(row);
        if self.rows.find_hashed(hash, row).is_some() {
            return Ok(false);
        }
        if self.overflow.is_none() && self.memory.try_grow(hashed_bytes(row)) {
            self.rows.insert_hashed(hash, row);
            return Ok(true);
        }
        let overflow = self.overflow.get_or_insert_with(|| {
            let memory = cx.work_memory();
            let runs_memory = cx.work_memory();
            let space = Arc::clone(cx.spill_space());
            Box::new(Overflow { recent: BTreeSet::new(), memory, runs: Vec::new(), runs_memory, space })
        });
        let key = key_of(row)?;
        if overflow.contains(&key)? {
            return Ok(false);
        }
        overflow.recent.insert(key);
        if !overflow.memory.try_grow(KEY_BYTES) {
            overflow.write_run(cx)?;
        }
        Ok(true)
    }
}

fn key_of(row: &[Datum]) -> Result<Box<[u8]>> {
    let mut key = Vec::new();
    row.iter().try_for_each(|value| put_key(value, KeyOrder::ASCENDING, &mut key))?;
    Ok(if key.len() < HASHED_KEY_BYTES { key.into() } else { Sha256::digest(&key).to_vec().into() })
}

impl Overflow {
    fn contains(&self, key: &[u8]) -> Result<bool> {
        if self.recent.contains(key) {
            return Ok(true);
        }
        for run in &self.runs {
            if run.get(key).map_err(SqlError::of_spill)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Spills the recently added keys as a sorted run, merging in the existing runs that are not much longer.
    fn write_run(&mut self, cx: &Context) -> Result<()> {
        let mut keys = self.recent.len() as u64;
        let mut merged = Vec::new();
        while let Some(run) = self.runs.pop_if(|run| run.entries() <= 2 * keys) {
            keys += run.entries();
            merged.push(run);
        }
        let mut older = Merge::of_runs(&merged).map_err(SqlError::of_spill)?;
        let mut run = RunWriter::new(&self.space, Some(keys)).map_err(SqlError::of_spill)?;
        let mut recent = std::mem::take(&mut self.recent).into_iter().peekable();
        loop {
            cx.poll()?;
            let old = older.entry().map(|(key, _)| key);
            match (recent.next_if(|key| old.is_none_or(|old| **key < *old)), old) {
                (Some(key), _) => run.push(&key, Some(&[])),
                (None, Some(key)) => run.push(key, Some(&[])).and_then(|()| older.advance()),
                (None, None) => break,
            }
            .map_err(SqlError::of_spill)?;
        }
        self.runs.push(Arc::new(run.finish().map_err(SqlError::of_spill)?));
        self.memory.reuse();
        self.runs_memory.reuse();
        self.runs_memory.grow(self.runs.iter().map(|run| run.memory_bytes()).sum());
        Ok(())
    }
}
