//! Numbers of transactions, for those that ask (`txid_current()`). Rows do not carry them; they serve only such functions.
//!
//! They come from blocks that are reserved in the counters tree before use. The outcomes of the latest transactions are kept in
//! memory, so that a snapshot, which is an LSN, can be told in numbers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Store, Transaction};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::Mutex;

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
    /// Each with the LSN of its commit, which snapshots may see before the transaction has ended.
    running: BTreeMap<u64, Arc<OnceLock<Lsn>>>,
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
    pub fn allocate(&self, transaction: &dyn Transaction, store: &dyn Store, counters: TreeId) -> Result<u64> {
        let mut block = self.block.lock();
        refill(&mut block, store, counters)?;
        let number = block.next().expect("the block was refilled");
        self.states.lock().running.insert(number, transaction.commit_lsn());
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
            return Err(SqlError::new(SqlState::new("72000"), "snapshot too old"));
        }
        let running = states.running.iter().filter(|(_, commit)| commit.get().is_none_or(|lsn| *lsn > at));
        let mut unseen: BTreeSet<u64> = running.map(|(number, _)| *number).collect();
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
        let committing = states.running.get(&number).and_then(|commit| commit.get()).map(|lsn| (number, Some(*lsn)));
        Ok(match committing.as_ref().or_else(|| states.ended.iter().rfind(|(ended, _)| *ended == number)) {
            // A synchronous commit counts only when it is durable.
            Some((_, Some(lsn))) if *lsn > store.visible_lsn() => Some("in progress"),
            Some((_, commit)) => Some(if commit.is_some() { "committed" } else { "aborted" }),
            None if (1..FIRST).contains(&number) => Some("committed"),
            None => states.running.contains_key(&number).then_some("in progress"),
        })
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::store::{IsolationLevel, TransactionOptions};
    use alluvium_base::testing::MemoryStore;

    use super::*;

    #[test]
    fn a_snapshot_sees_a_commit_before_its_transaction_has_ended() -> Result<()> {
        let store = MemoryStore::new();
        let options = TransactionOptions { isolation: IsolationLevel::ReadCommitted, read_only: false };
        let setup = store.begin(options, Arc::default())?;
        let counters = setup.create_tree()?;
        let before = setup.commit()?.expect("it made a tree");

        let (numbers, writer) = (TransactionNumbers::default(), store.begin(options, Arc::default())?);
        let number = numbers.allocate(&*writer, &store, counters)?;
        writer.create_tree()?;
        let commit = writer.commit()?.expect("it made a tree");
        assert_eq!(numbers.snapshot(before, None, &store, counters)?, [number, number]);
        assert_eq!(numbers.snapshot(commit, None, &store, counters)?, [number + 1, number + 1]);
        Ok(())
    }
}
