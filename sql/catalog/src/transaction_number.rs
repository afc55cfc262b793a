//! Numbers of transactions, for those that ask (`txid_current()`). Rows do not carry them; they serve only such functions.
//!
//! They come from blocks that are reserved in the counters tree before use. The outcomes of the latest transactions are kept in
//! memory, so that a snapshot, which is an LSN, can be told in numbers.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::{Lsn, TreeId};

use crate::error::{Result, SqlError, SqlState};
use crate::store::Store;

/// Key of the next number not yet reserved.
const KEY: &[u8] = b"transaction";
/// As in PostgreSQL, where lower ones have a meaning of their own.
const FIRST: u64 = 3;
/// Numbers reserved at once.
const BLOCK: u64 = 1024;
/// Outcomes that are kept.
const OUTCOMES: usize = 1 << 16;

/// The numbers of one primary.
#[derive(Default)]
pub struct TransactionNumbers {
    /// Reserved and not yet given out. It is locked before `states`, and while the log is awaited.
    block: Mutex<std::ops::Range<u64>>,
    states: Mutex<States>,
}

#[derive(Default)]
struct States {
    running: BTreeSet<u64>,
    /// Oldest first, each with its commit's LSN; `None` after a rollback.
    ended: VecDeque<(u64, Option<Lsn>)>,
    /// The newest commit that is no longer among them.
    forgotten: u64,
}

/// Reserves a block if the last is used up.
fn refill(block: &mut std::ops::Range<u64>, store: &dyn Store, counters: TreeId) -> Result<()> {
    if block.start < block.end {
        return Ok(());
    }
    let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "transaction counter is damaged");
    let first = match store.get_newest(counters, KEY)? {
        None => FIRST,
        Some(value) => u64::from_be_bytes(value[..].try_into().map_err(damaged)?),
    };
    let lsn = store.put_immediate(counters, KEY, Bytes::copy_from_slice(&(first + BLOCK).to_be_bytes()))?;
    // A client may keep the number although its transaction writes nothing.
    store.block_until_durable(lsn)?;
    *block = first..first + BLOCK;
    Ok(())
}

impl TransactionNumbers {
    /// The next number, whose transaction counts as running until [`TransactionNumbers::end`]. It is never given out twice.
    pub fn allocate(&self, store: &dyn Store, counters: TreeId) -> Result<u64> {
        let mut block = self.block.lock();
        refill(&mut block, store, counters)?;
        let number = block.next().expect("the block was refilled");
        self.states.lock().running.insert(number);
        Ok(number)
    }

    /// Records the LSN of a transaction's commit, or with `None` its rollback.
    pub fn end(&self, number: u64, commit: Option<Lsn>) {
        let mut states = self.states.lock();
        states.running.remove(&number);
        states.ended.push_back((number, commit));
        if states.ended.len() > OUTCOMES
            && let Some((_, Some(lsn))) = states.ended.pop_front()
        {
            states.forgotten = states.forgotten.max(lsn.0);
        }
    }

    /// `xmin`, `xmax`, and the transactions other than `own` whose writes a snapshot at an LSN may yet lack.
    pub fn snapshot(&self, at: Lsn, own: Option<u64>, store: &dyn Store, counters: TreeId) -> Result<Vec<u64>> {
        let mut block = self.block.lock();
        refill(&mut block, store, counters)?;
        let states = self.states.lock();
        if states.forgotten > at.0 {
            return Err(SqlError::new(SqlState("72000"), "snapshot too old"));
        }
        let mut unseen = states.running.clone();
        unseen.extend(
            states.ended.iter().filter(|(_, commit)| commit.is_some_and(|lsn| lsn > at)).map(|(number, _)| *number),
        );
        // `xmax` follows the last transaction that has ended. So the own one is not visible until a later one has.
        let mut xmax = block.start;
        while unseen.remove(&(xmax - 1)) {
            xmax -= 1;
        }
        let bounds = [unseen.first().copied().unwrap_or(xmax), xmax];
        Ok(bounds.into_iter().chain(unseen.into_iter().filter(|number| Some(*number) != own)).collect())
    }

    /// The answer of `pg_xact_status`; `None` if the outcome is no longer known.
    pub fn status(&self, number: u64, store: &dyn Store, counters: TreeId) -> Result<Option<&'static str>> {
        let mut block = self.block.lock();
        refill(&mut block, store, counters)?;
        if number >= block.start {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("transaction ID {number} is in the future"),
            ));
        }
        drop(block);
        let states = self.states.lock();
        Ok(match states.ended.iter().rfind(|(ended, _)| *ended == number) {
            // A commit that is not durable can still be lost.
            Some((_, Some(lsn))) if *lsn > store.durable_lsn() => Some("in progress"),
            Some((_, commit)) => Some(if commit.is_some() { "committed" } else { "aborted" }),
            None if (1..FIRST).contains(&number) => Some("committed"),
            None => states.running.contains(&number).then_some("in progress"),
        })
    }
}
