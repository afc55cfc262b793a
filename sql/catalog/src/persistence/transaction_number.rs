//! Numbers of transactions, for those that write rows (`xmin`) or ask for one (`txid_current()`).
//!
//! They come from blocks that are reserved in the counters tree before use, so no number repeats after a restart or a failover,
//! or in the history of a branch. The outcomes of the latest transactions are kept in
//! memory, so that a snapshot, which is an LSN, can be told in numbers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Store, Transaction};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

/// Key of the next number not yet reserved.
const KEY: &[u8] = b"transaction";
/// As in PostgreSQL, where lower ones have a meaning of their own.
const FIRST: u64 = 3;
/// Numbers reserved at once.
const BLOCK: u64 = 4096;
/// Commits whose LSNs are kept, and rollbacks that are kept.
const OUTCOMES: usize = 1 << 16;

/// The numbers of one primary.
#[derive(Default)]
pub struct TransactionNumbers {
    /// Never held during a wait: every writer takes it, also on the threads of the runtime.
    states: Mutex<States>,
}

/// The means to reserve numbers.
#[derive(Clone, Copy)]
pub struct NumberSource<'a> {
    /// The running transaction.
    pub transaction: &'a dyn Transaction,
    pub store: &'a dyn Store,
    /// Finds the counters tree.
    pub counters: &'a dyn Fn() -> Result<TreeId>,
}

#[derive(Default)]
struct States {
    /// Durably reserved and not yet given out.
    block: Range<u64>,
    /// The first number of the next block, and the LSN of its reservation.
    spare: Option<(u64, Lsn)>,
    /// Each with the LSN of its commit, which snapshots may see before the transaction has ended.
    running: BTreeMap<u64, Arc<OnceLock<Lsn>>>,
    /// The latest commits, in the order of the log.
    commits: VecDeque<(Lsn, u64)>,
    /// The newest commit that is no longer among them.
    forgotten: u64,
    aborted: BTreeSet<u64>,
    /// From this number on, a transaction that has ended and is not among `aborted` has committed.
    known_from: u64,
}

impl States {
    /// The transactions that have ended with a commit after an LSN.
    fn committed_after(&self, at: Lsn) -> impl Iterator<Item = u64> {
        self.commits.iter().rev().take_while(move |(lsn, _)| *lsn > at).map(|(_, number)| *number)
    }
}

impl TransactionNumbers {
    /// Reserves the next block, unless there is one. The lock of the counter's key admits one transaction at a time.
    #[cold]
    fn reserve(&self, NumberSource { transaction, store, counters }: NumberSource<'_>) -> Result<()> {
        let counters = counters()?;
        let mut reserve = || -> Result<bool> {
            transaction.lock_key(counters, KEY)?;
            if self.states.lock().spare.is_none() {
                let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "transaction counter is damaged");
                let first = match store.get_newest(counters, KEY)? {
                    None => FIRST,
                    Some(value) => u64::from_be_bytes(value[..].try_into().map_err(damaged)?),
                };
                let lsn = store.put_immediate(counters, KEY, Bytes::copy_from_slice(&(first + BLOCK).to_be_bytes()))?;
                self.states.lock().spare = Some((first, lsn));
            }
            Ok(false)
        };
        transaction.keep_locks_if(&mut reserve).map(drop)
    }

    /// The states, with a block that is not used up. Another round is needed only if other transactions have used a whole block.
    fn filled(&self, source: NumberSource<'_>) -> Result<MutexGuard<'_, States>> {
        let mut states = self.states.lock();
        while states.block.is_empty() {
            let Some((first, lsn)) = states.spare else {
                MutexGuard::unlocked(&mut states, || self.reserve(source))?;
                continue;
            };
            // A client may keep the number although its transaction never commits.
            MutexGuard::unlocked(&mut states, || source.store.block_until_durable(lsn))?;
            if states.spare.take_if(|spare| spare.0 == first).is_some() {
                if states.block.end != first {
                    states.known_from = first;
                }
                states.block = first..first + BLOCK;
            }
        }
        Ok(states)
    }

    /// The next number, whose transaction counts as running until [`TransactionNumbers::end`]. It is never given out twice.
    pub fn allocate(&self, source: NumberSource<'_>) -> Result<u64> {
        let commit = source.transaction.commit_lsn();
        let mut states = self.filled(source)?;
        let number = states.block.next().expect("the block was filled");
        states.running.insert(number, commit);
        let is_half_used = states.block.end - number == BLOCK / 2;
        drop(states);
        // An early reservation is durable when it is needed, so writers do not wait for it.
        if is_half_used {
            self.reserve(source).inspect_err(|_| self.end(number, None))?;
        }
        Ok(number)
    }

    /// Records the LSN of a transaction's commit, which is 0 if it wrote nothing, or with `None` its rollback.
    pub fn end(&self, number: u64, commit: Option<Lsn>) {
        let states = &mut *self.states.lock();
        states.running.remove(&number);
        match commit {
            Some(Lsn(0)) => {}
            Some(lsn) => {
                if states.commits.len() == OUTCOMES
                    && let Some((oldest, _)) = states.commits.pop_front()
                {
                    states.forgotten = states.forgotten.max(oldest.0);
                }
                let place = states.commits.len() - states.committed_after(lsn).count();
                states.commits.insert(place, (lsn, number));
            }
            None => {
                if states.aborted.len() == OUTCOMES
                    && let Some(oldest) = states.aborted.pop_first()
                {
                    states.known_from = states.known_from.max(oldest + 1);
                }
                states.aborted.insert(number);
            }
        }
    }

    /// `xmin`, `xmax`, and the transactions other than `own` whose writes a snapshot at an LSN may yet lack.
    pub fn snapshot(&self, at: Lsn, own: Option<u64>, source: NumberSource<'_>) -> Result<Vec<u64>> {
        let states = self.filled(source)?;
        if states.forgotten > at.0 {
            return Err(SqlError::new(SqlState::new("72000"), "snapshot too old"));
        }
        let running = states.running.iter().filter(|(_, commit)| commit.get().is_none_or(|lsn| *lsn > at));
        let mut unseen: BTreeSet<u64> = running.map(|(number, _)| *number).collect();
        unseen.extend(states.committed_after(at));
        // `xmax` follows the last transaction that has ended. So the own one is not visible until a later one has.
        let mut xmax = states.block.start;
        while unseen.remove(&(xmax - 1)) {
            xmax -= 1;
        }
        let bounds = [unseen.first().copied().unwrap_or(xmax), xmax];
        Ok(bounds.into_iter().chain(unseen.into_iter().filter(|number| Some(*number) != own)).collect())
    }

    /// The answer of `pg_xact_status`; `None` if the outcome is no longer known.
    pub fn status(&self, number: u64, source: NumberSource<'_>) -> Result<Option<&'static str>> {
        let states = self.filled(source)?;
        if number >= states.block.start {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("transaction ID {number} is in the future"),
            ));
        }
        // A synchronous commit counts only when it is durable.
        let visible = source.store.visible_lsn();
        Ok(match states.running.get(&number) {
            Some(commit) if commit.get().is_some_and(|lsn| *lsn <= visible) => Some("committed"),
            Some(_) => Some("in progress"),
            None if states.aborted.contains(&number) => Some("aborted"),
            None if states.committed_after(visible).any(|other| other == number) => Some("in progress"),
            None => (number >= states.known_from || (1..FIRST).contains(&number)).then_some("committed"),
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
        let source = NumberSource { transaction: &*writer, store: &store, counters: &|| Ok(counters) };
        let number = numbers.allocate(source)?;
        writer.create_tree()?;
        let commit = writer.commit()?.expect("it made a tree");
        assert_eq!(numbers.snapshot(before, None, source)?, [number, number]);
        assert_eq!(numbers.snapshot(commit, None, source)?, [number + 1, number + 1]);
        Ok(())
    }

    #[test]
    fn outcomes_are_bounded_and_numbers_outlive_their_primary() -> Result<()> {
        let store = MemoryStore::new();
        let transaction = store.begin(TransactionOptions::default(), Arc::default())?;
        let counters = transaction.create_tree()?;
        let source = NumberSource { transaction: &*transaction, store: &store, counters: &|| Ok(counters) };
        let (numbers, lsn) = (TransactionNumbers::default(), store.durable_lsn());
        for (commit, status) in [(Some(lsn), Some("committed")), (None, None)] {
            let first = numbers.allocate(source)?;
            numbers.end(first, commit);
            for expected in (first + 1..).take(OUTCOMES) {
                assert_eq!(numbers.allocate(source)?, expected);
                numbers.end(expected, commit);
            }
            assert_eq!(numbers.status(first, source)?, status);
        }
        assert_eq!(numbers.snapshot(Lsn(1), None, source).unwrap_err().code(), "72000");

        let (last, successor) = (numbers.allocate(source)?, TransactionNumbers::default());
        assert_eq!(numbers.status(last - 1, source)?, Some("aborted"));
        assert!(successor.allocate(source)? > last);
        assert_eq!(successor.status(last, source)?, None);
        Ok(())
    }
}
