//! Numbers of transactions, for those that write rows (`xmin`) or ask for one (`txid_current()`).
//!
//! They come from blocks that are reserved in the counters tree before use, so no number repeats after a restart or a failover,
//! or in the history of a branch. The outcomes of the latest transactions are kept in
//! memory, so that a snapshot, which is an LSN, can be told in numbers. A snapshot that stays in use is translated before they are forgotten.
//!
//! A subtransaction that writes rows gets a number too, so that `xmin` changes with each savepoint. As in PostgreSQL, snapshots list
//! only top-level transactions.
//!
//! A writer locks only the stripe of its session, and passes outcomes on in batches. The functions that read them lock all stripes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ProbedLocks, Store, Transaction};
use alluvium_base::striped::Striped;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::number_block::NumberBlock;

/// The key of the counter that holds the first transaction ID that is not reserved yet.
const KEY: &[u8] = b"transaction";
/// The first transaction number. As in PostgreSQL, lower numbers have special meanings.
pub const FIRST: u64 = 3;
/// The number of transaction IDs that are reserved at a time.
const BLOCK: u64 = 4096;
/// The number of recent commits whose LSNs are remembered, and the number of rollbacks that are remembered.
const OUTCOMES: usize = 1 << 16;
/// The number of transaction outcomes that a lock stripe passes to the shared state at a time.
const BATCH: usize = 64;
/// The greatest transaction ID that [`TransactionNumbers::advance`] accepts. All later IDs still fit into a `bigint`.
const MAX_ADVANCE: u64 = 1 << 62;

/// The transaction numbers of one primary.
#[derive(Default)]
pub struct TransactionNumbers {
    /// The durably reserved numbers, refilled under `states`. A number is taken under the mutex of a stripe, so a
    /// thread that locks all stripes sees every number taken earlier.
    block: NumberBlock,
    stripes: Striped<Stripe>,
    /// The shared state, which is locked after the stripes. The mutex is never held during a wait, because writers also
    /// take it on the runtime's threads.
    states: Mutex<States>,
}

/// The access to the store that is needed to reserve transaction IDs.
#[derive(Clone, Copy)]
pub struct NumberSource<'a> {
    /// The running transaction.
    pub transaction: &'a dyn Transaction,
    pub store: &'a dyn Store,
    /// Finds the counters tree.
    pub counters: &'a dyn Fn() -> Result<TreeId>,
}

#[derive(Default)]
struct Stripe {
    /// The running transactions, each with a cell for its commit LSN. Snapshots may see the commit before the
    /// transaction has ended.
    running: Vec<(u64, Arc<OnceLock<Lsn>>)>,
    /// The transaction outcomes that [`States`] does not have yet, as [`TransactionNumbers::end`] got them.
    ended: Vec<(u64, Option<Lsn>)>,
    /// The ascending numbers of the subtransactions of each running transaction that has any.
    subtransactions: BTreeMap<u64, Vec<u64>>,
}

/// A number that has just been taken from its block.
#[derive(Clone, Copy)]
struct Taken {
    number: u64,
    is_middle_of_block: bool,
}

struct Commit {
    number: u64,
    lsn: Lsn,
    /// The greatest LSN among this commit and all commits recorded before it.
    greatest_lsn: Lsn,
}

#[derive(Default)]
struct States {
    /// The first transaction ID of the next reserved block, and the LSN of its reservation.
    spare: Option<(u64, Lsn)>,
    /// The latest commits, in the order in which they were recorded.
    commits: VecDeque<Commit>,
    /// The LSN of the newest commit that has been evicted from `commits`, or that an earlier primary may have made.
    forgotten: u64,
    /// The greatest transaction number among the commits evicted from `commits`.
    forgotten_number: u64,
    /// The old snapshots in use, each with its `xmax` and the lower transaction IDs that it does not see.
    preserved: BTreeMap<Lsn, (u64, BTreeSet<u64>)>,
    aborted: BTreeSet<u64>,
    /// The transaction ID from which outcomes are known. From this ID on, a transaction that has ended and is not among
    /// `aborted` has committed.
    known_from: u64,
}

impl States {
    /// The transactions that have ended with a commit after an LSN.
    fn committed_after(&self, at: Lsn) -> impl Iterator<Item = u64> {
        let recent = self.commits.iter().rev().take_while(move |commit| commit.greatest_lsn > at);
        recent.filter(move |commit| commit.lsn > at).map(|commit| commit.number)
    }

    /// Moves the transaction outcomes that a lock stripe has buffered into the shared state.
    fn record(&mut self, stripe: &mut Stripe) {
        for (number, commit) in stripe.ended.drain(..) {
            match commit {
                Some(Lsn(0)) => {}
                Some(lsn) => {
                    if self.commits.len() == OUTCOMES
                        && let Some(oldest) = self.commits.pop_front()
                    {
                        self.forgotten = self.forgotten.max(oldest.lsn.0);
                        self.forgotten_number = self.forgotten_number.max(oldest.number);
                    }
                    let greatest_lsn = self.commits.back().map_or(lsn, |last| last.greatest_lsn.max(lsn));
                    self.commits.push_back(Commit { number, lsn, greatest_lsn });
                }
                None => {
                    if self.aborted.len() == OUTCOMES
                        && let Some(oldest) = self.aborted.pop_first()
                    {
                        self.known_from = self.known_from.max(oldest + 1);
                    }
                    self.aborted.insert(number);
                }
            }
        }
    }
}

/// A consistent view of the states of all transactions at one moment.
struct Census<'a> {
    next: u64,
    running: Vec<(u64, Arc<OnceLock<Lsn>>)>,
    states: MutexGuard<'a, States>,
}

impl Census<'_> {
    /// The transactions whose writes a snapshot may lack.
    fn unseen(&self, at: Lsn) -> impl Iterator<Item = u64> {
        let running = self.running.iter().filter(move |(_, commit)| commit.get().is_none_or(|lsn| *lsn > at));
        running.map(|(number, _)| *number).chain(self.states.committed_after(at))
    }

    /// Returns the `xmax` of a snapshot, and the lower transaction IDs that it does not see. Fails with 72000 if they
    /// are no longer known.
    fn translate(&self, at: Lsn) -> Result<(u64, BTreeSet<u64>)> {
        if self.states.forgotten > at.0 {
            return self.states.preserved.get(&at).cloned().ok_or_else(too_old);
        }
        // `xmax` follows the last transaction that has ended. So the own one is not visible until a later one has.
        let mut xmax = self.next;
        let mut unseen = self.unseen(at).collect::<BTreeSet<u64>>();
        while unseen.remove(&(xmax - 1)) {
            xmax -= 1;
        }
        Ok((xmax, unseen))
    }

    fn snapshot(&self, at: Lsn, own: Option<u64>) -> Result<Vec<u64>> {
        let (xmax, unseen) = self.translate(at)?;
        let bounds = [unseen.first().copied().unwrap_or(xmax), xmax];
        Ok(bounds.into_iter().chain(unseen.into_iter().filter(|number| Some(*number) != own)).collect())
    }

    /// Returns the status of a transaction for a reader that sees the commits up to `visible`.
    fn status(&self, number: u64, visible: Lsn) -> Result<Option<&'static str>> {
        let Census { next, running, states } = self;
        if number >= *next {
            let message = format!("transaction ID {number} is in the future");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok(match running.iter().find(|(other, _)| *other == number) {
            Some((_, commit)) if commit.get().is_some_and(|lsn| *lsn <= visible) => Some("committed"),
            Some(_) => Some("in progress"),
            None if states.aborted.contains(&number) => Some("aborted"),
            None if states.committed_after(visible).any(|other| other == number) => Some("in progress"),
            None => (number >= states.known_from || (1..FIRST).contains(&number)).then_some("committed"),
        })
    }

    /// Translates a snapshot like [`Census::translate`], but with a low `xmax`, so that only the transactions that were
    /// running at the snapshot are listed.
    fn translate_briefly(&self, at: Lsn) -> (u64, BTreeSet<u64>) {
        let running = self.running.iter().filter(|(_, commit)| commit.get().is_some_and(|lsn| *lsn <= at));
        let ended = self.states.commits.iter().filter(|commit| commit.lsn <= at).map(|commit| commit.number);
        let last_seen = running.map(|(number, _)| *number).chain(ended).fold(self.states.forgotten_number, u64::max);
        let xmax = self.unseen(at).min().unwrap_or(self.next).max(last_seen + 1);
        (xmax, self.unseen(at).filter(|number| *number < xmax).collect())
    }

    /// Saves the translation of each snapshot in use that has reached half the maximum age. Discards the translations
    /// of snapshots that have ended. `in_use` must be ascending.
    fn preserve(&mut self, in_use: &[Lsn]) {
        self.states.preserved.retain(|at, _| in_use.binary_search(at).is_ok());
        let Some(old) = self.states.commits.iter().nth_back(OUTCOMES / 2).map(|commit| commit.greatest_lsn) else {
            return;
        };
        for at in in_use.iter().copied().take_while(|at| *at < old) {
            if self.states.forgotten <= at.0 && !self.states.preserved.contains_key(&at) {
                let translated = self.translate_briefly(at);
                self.states.preserved.insert(at, translated);
            }
        }
    }
}

/// The states of transactions as a replica must show them. Only the primary can make this report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionReport {
    /// The replica's snapshot, in the form of [`TransactionNumbers::snapshot`].
    pub snapshot: Vec<u64>,
    /// The ID that the next transaction will get.
    pub next: u64,
    /// The answer of `pg_xact_status` for the transaction that the replica has named, if its outcome is known.
    pub status: Option<String>,
}

fn too_old() -> SqlError {
    SqlError::new(SqlState::new("72000"), "snapshot too old")
        .with_detail("The primary does not know which transactions were running when the snapshot was taken.")
}

/// Reads the first transaction ID that is not reserved yet. The caller must hold the lock of the counter's key.
fn first_unreserved(store: &dyn Store, counters: TreeId) -> Result<u64> {
    let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "transaction counter is damaged");
    match store.get_newest(counters, KEY)? {
        None => Ok(FIRST),
        Some(value) => Ok(u64::from_be_bytes(value[..].try_into().map_err(damaged)?)),
    }
}

/// Returns the lowest beginning of a block from `first` on in which no ID has the low 32 bits of a special one.
fn avoiding_special(first: u64) -> u64 {
    let last_epoch = (first + BLOCK - 1) & !u64::from(u32::MAX);
    first.max(last_epoch + FIRST)
}

/// Reserves the block that begins at `first`, and returns the LSN from which the reservation is durable. The caller must hold the lock
/// of the counter's key.
#[expect(clippy::disallowed_methods, reason = "a repeated request only leaves a gap")]
fn reserve_block(store: &dyn Store, counters: TreeId, first: u64) -> Result<Lsn> {
    store.put_immediate(counters, KEY, Bytes::copy_from_slice(&(first + BLOCK).to_be_bytes()))
}

impl TransactionNumbers {
    /// Creates the state of a primary that knows nothing of the commits up to `opened_at`.
    pub fn new(opened_at: Lsn) -> Self {
        Self { states: Mutex::new(States { forgotten: opened_at.0, ..States::default() }), ..Self::default() }
    }

    /// Makes all later transaction IDs greater than `last`, and returns the next one. The change is durable, and no rollback undoes it.
    /// Fails with 22023 if `last` is above 2^62.
    pub fn advance(&self, last: u64, source: NumberSource<'_>) -> Result<u64> {
        if last > MAX_ADVANCE {
            let message = format!("transaction ID {last} is out of range");
            let detail = format!("Transaction IDs can be advanced up to {MAX_ADVANCE}.");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail(detail));
        }
        self.fill(source)?;
        let counters = (source.counters)()?;
        let mut advance = || -> Result<bool> {
            source.transaction.lock_key(counters, KEY)?;
            if self.block.remaining().start > last {
                return Ok(false);
            }
            // Rows store the low 32 bits of their writer's ID. Those bits must not go back, or new rows would repeat a recent `xmin`.
            let unreserved = first_unreserved(source.store, counters)?;
            let wanted = unreserved.max(last + 1);
            let low_bits = u64::from(u32::MAX);
            let first = avoiding_special(wanted.max((wanted & !low_bits) | (unreserved & low_bits)));
            let lsn = reserve_block(source.store, counters, first)?;
            source.store.block_until_durable(lsn)?;
            // No number is taken while all stripes are locked, so the block may be replaced before it is used up.
            let _stripes: Vec<_> = self.stripes.lock_each().collect();
            let mut states = self.states.lock();
            states.spare = None;
            states.known_from = first;
            self.block.refill(first..first + BLOCK);
            Ok(false)
        };
        source.transaction.keep_locks_if(ProbedLocks::Rows, &mut advance)?;
        self.next_number(source)
    }

    /// Reserves the next block and preserves old snapshots. This runs once per block. An early reservation is durable
    /// by the time that it is needed, so writers do not wait for it.
    #[cold]
    fn look_ahead(&self, source: NumberSource<'_>) -> Result<()> {
        self.reserve(source)?;
        let in_use = source.store.snapshots_in_use();
        self.census(source)?.preserve(&in_use);
        Ok(())
    }

    /// Reserves the next block of transaction IDs, unless it is already reserved. The lock of the counter's key admits
    /// one transaction at a time.
    #[cold]
    fn reserve(&self, NumberSource { transaction, store, counters }: NumberSource<'_>) -> Result<()> {
        let counters = counters()?;
        let mut reserve = || -> Result<bool> {
            transaction.lock_key(counters, KEY)?;
            if self.states.lock().spare.is_none() {
                let first = avoiding_special(first_unreserved(store, counters)?);
                let lsn = reserve_block(store, counters, first)?;
                self.states.lock().spare = Some((first, lsn));
            }
            Ok(false)
        };
        transaction.keep_locks_if(ProbedLocks::Rows, &mut reserve).map(drop)
    }

    /// Switches to the next block of transaction IDs if the current block is used up. A retry is needed only if other
    /// transactions have used a whole block meanwhile.
    fn fill(&self, source: NumberSource<'_>) -> Result<()> {
        let mut states = self.states.lock();
        while self.block.remaining().is_empty() {
            let Some((first, lsn)) = states.spare else {
                MutexGuard::unlocked(&mut states, || self.reserve(source))?;
                continue;
            };
            // A client may keep the number although its transaction never commits.
            MutexGuard::unlocked(&mut states, || source.store.block_until_durable(lsn))?;
            if states.spare.take_if(|spare| spare.0 == first).is_some() && self.block.refill(first..first + BLOCK) {
                states.known_from = first;
            }
        }
        Ok(())
    }

    fn census(&self, source: NumberSource<'_>) -> Result<Census<'_>> {
        self.fill(source)?;
        let mut stripes: Vec<_> = self.stripes.lock_each().collect();
        let mut states = self.states.lock();
        let mut running = Vec::new();
        for stripe in &mut stripes {
            states.record(stripe);
            running.extend_from_slice(&stripe.running);
        }
        Ok(Census { next: self.block.remaining().start, running, states })
    }

    /// Allocates the next transaction ID, for the transaction of a process. It counts as running until
    /// [`TransactionNumbers::end`], and is never given out twice.
    pub fn allocate(&self, process: u32, source: NumberSource<'_>) -> Result<u64> {
        let commit = source.transaction.commit_lsn();
        let taken = self.take(process, source, |stripe, number| stripe.running.push((number, commit)))?;
        self.look_ahead_if_due(taken, source).inspect_err(|_| self.end(process, taken.number, None))
    }

    /// Allocates the ID of a subtransaction of the running transaction `top`. Unless it is
    /// [rolled back](Self::roll_back_within), it has the outcome of that transaction.
    pub fn allocate_within(&self, process: u32, top: u64, source: NumberSource<'_>) -> Result<u64> {
        let note = |stripe: &mut Stripe, number| stripe.subtransactions.entry(top).or_default().push(number);
        self.look_ahead_if_due(self.take(process, source, note)?, source)
    }

    /// Records the rollback of all but the first `kept` subtransactions that still count for the running transaction `top`.
    pub fn roll_back_within(&self, process: u32, top: u64, kept: usize) {
        let mut stripe = self.stripes.lock(process);
        let undone = stripe.subtransactions.get_mut(&top).expect("the transaction has subtransactions").split_off(kept);
        stripe.ended.extend(undone.into_iter().map(|number| (number, None)));
        if stripe.ended.len() >= BATCH {
            self.states.lock().record(&mut stripe);
        }
    }

    /// Returns whether `writer` is the low half of the ID of a subtransaction of the running transaction `top`.
    pub fn is_within(&self, process: u32, top: u64, writer: u32) -> bool {
        let number = top + u64::from(writer.wrapping_sub(top as u32));
        self.stripes.lock(process).subtransactions.get(&top).is_some_and(|own| own.binary_search(&number).is_ok())
    }

    fn look_ahead_if_due(&self, taken: Taken, source: NumberSource<'_>) -> Result<u64> {
        if taken.is_middle_of_block {
            self.look_ahead(source)?;
        }
        Ok(taken.number)
    }

    /// Takes the next number, and calls `note` with it before the stripe of the process is unlocked.
    #[inline]
    fn take(&self, process: u32, source: NumberSource<'_>, note: impl FnOnce(&mut Stripe, u64)) -> Result<Taken> {
        loop {
            let mut stripe = self.stripes.lock(process);
            let Some((number, end)) = self.block.take() else {
                drop(stripe);
                self.fill(source)?;
                continue;
            };
            note(&mut stripe, number);
            return Ok(Taken { number, is_middle_of_block: end - number == BLOCK / 2 });
        }
    }

    /// Records the LSN of a transaction's commit, which is 0 if it wrote nothing, or with `None` its rollback.
    pub fn end(&self, process: u32, number: u64, commit: Option<Lsn>) {
        let mut stripe = self.stripes.lock(process);
        stripe.running.retain(|(other, _)| *other != number);
        stripe.ended.push((number, commit));
        // A number that has no record counts as committed.
        if let Some(within) = stripe.subtransactions.remove(&number)
            && commit.is_none()
        {
            stripe.ended.extend(within.into_iter().map(|number| (number, None)));
        }
        if stripe.ended.len() >= BATCH {
            self.states.lock().record(&mut stripe);
        }
    }

    /// `xmin`, `xmax`, and the transactions other than `own` whose writes a snapshot at an LSN may yet lack.
    pub fn snapshot(&self, at: Lsn, own: Option<u64>, source: NumberSource<'_>) -> Result<Vec<u64>> {
        self.census(source)?.snapshot(at, own)
    }

    /// Returns the transaction ID that the next transaction will get.
    pub fn next_number(&self, source: NumberSource<'_>) -> Result<u64> {
        self.fill(source).map(|()| self.block.remaining().start)
    }

    /// The answer of `pg_xact_status`; `None` if the outcome is no longer known.
    pub fn status(&self, number: u64, source: NumberSource<'_>) -> Result<Option<&'static str>> {
        let number = self.top_level(number);
        let census = self.census(source)?;
        // A synchronous commit counts only when it is durable.
        census.status(number, source.store.visible_lsn())
    }

    /// Returns the running transaction that has the subtransaction `number`, or else `number` itself.
    fn top_level(&self, number: u64) -> u64 {
        let find = |stripe: &Stripe| {
            stripe.subtransactions.iter().find(|(_, within)| within.binary_search(&number).is_ok()).map(|(top, _)| *top)
        };
        self.stripes.lock_each().find_map(|stripe| find(&stripe)).unwrap_or(number)
    }

    /// Describes the transactions for a replica that reads at the durable LSN `at`, with the status of `number` if one is given. Fails
    /// with 72000 if the commits after `at` are not all known.
    pub fn report(&self, at: Lsn, number: Option<u64>, source: NumberSource<'_>) -> Result<TransactionReport> {
        let number = number.map(|number| self.top_level(number));
        let census = self.census(source)?;
        if census.states.forgotten > at.0 {
            return Err(too_old());
        }
        let status = number.map(|number| census.status(number, at)).transpose()?.flatten();
        Ok(TransactionReport {
            snapshot: census.snapshot(at, None)?,
            next: census.next,
            status: status.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::store::{IsolationLevel, TransactionOptions};
    use alluvium_compute::testing::empty_store;

    use super::*;

    #[test]
    fn a_snapshot_sees_a_commit_before_its_transaction_has_ended() -> Result<()> {
        let store = empty_store();
        let options = TransactionOptions { isolation: IsolationLevel::ReadCommitted, read_only: false };
        let setup = store.begin(options, Arc::default())?;
        let counters = setup.create_tree()?;
        let before = setup.commit()?.expect("it made a tree");

        let numbers = TransactionNumbers::default();
        let writer = store.begin(options, Arc::default())?;
        let source = NumberSource { transaction: &*writer, store: &*store, counters: &|| Ok(counters) };
        let number = numbers.allocate(1, source)?;
        writer.create_tree()?;
        let commit = writer.commit()?.expect("it made a tree");
        assert_eq!(numbers.snapshot(before, None, source)?, [number, number]);
        assert_eq!(numbers.snapshot(commit, None, source)?, [number + 1, number + 1]);
        Ok(())
    }

    #[test]
    fn a_snapshot_finds_commits_that_were_recorded_out_of_order() -> Result<()> {
        let store = empty_store();
        let transaction = store.begin(TransactionOptions::default(), Arc::default())?;
        let counters = transaction.create_tree()?;
        let source = NumberSource { transaction: &*transaction, store: &*store, counters: &|| Ok(counters) };
        let numbers = TransactionNumbers::default();
        let running = numbers.allocate(3, source)?;
        let late = numbers.allocate(1, source)?;
        let early = numbers.allocate(2, source)?;
        numbers.end(2, early, Some(Lsn(10)));
        numbers.end(1, late, Some(Lsn(20)));
        assert_eq!(numbers.snapshot(Lsn(15), None, source)?, [running, early + 1, running, late]);
        Ok(())
    }

    #[test]
    fn numbers_advance_durably_and_never_go_back() -> Result<()> {
        let store = empty_store();
        let transaction = store.begin(TransactionOptions::default(), Arc::default())?;
        let counters = transaction.create_tree()?;
        let source = NumberSource { transaction: &*transaction, store: &*store, counters: &|| Ok(counters) };
        let numbers = TransactionNumbers::default();
        let running = numbers.allocate(1, source)?;
        assert_eq!(numbers.advance(running, source)?, running + 1);
        assert_eq!(numbers.advance(1_000_000, source)?, 1_000_001);
        // The low bits go on from the end of the reserved block.
        let next = (1 << 32) + 1_000_001 + BLOCK;
        assert_eq!(numbers.advance(1 << 32, source)?, next);
        assert_eq!(numbers.allocate(2, source)?, next);
        assert_eq!(numbers.snapshot(store.durable_lsn(), None, source)?, [running, next, running]);
        assert_eq!(numbers.status(1_000_000, source)?, None);
        assert_eq!(numbers.advance(MAX_ADVANCE + 1, source).unwrap_err().code(), "22023");
        assert_eq!(numbers.advance((2 << 32) - 10, source)?, (2 << 32) + FIRST);
        assert!(TransactionNumbers::default().allocate(1, source)? > 2 << 32);
        Ok(())
    }

    #[test]
    fn a_report_hides_the_commits_that_a_replica_lacks() -> Result<()> {
        let store = empty_store();
        let transaction = store.begin(TransactionOptions::default(), Arc::default())?;
        let counters = transaction.create_tree()?;
        let source = NumberSource { transaction: &*transaction, store: &*store, counters: &|| Ok(counters) };
        let numbers = TransactionNumbers::new(Lsn(10));
        let number = numbers.allocate(1, source)?;
        numbers.end(1, number, Some(Lsn(20)));
        for (at, xmin, status) in [(10, number, "in progress"), (20, number + 1, "committed")] {
            let report = numbers.report(Lsn(at), Some(number), source)?;
            assert_eq!((report.snapshot[0], report.status.as_deref()), (xmin, Some(status)));
        }
        assert_eq!(numbers.report(Lsn(9), None, source).unwrap_err().code(), "72000");
        Ok(())
    }

    #[test]
    fn a_snapshot_outlives_the_outcomes_while_it_is_in_use() -> Result<()> {
        let states = Mutex::new(States::default());
        let mut census = Census { next: FIRST, running: Vec::new(), states: states.lock() };
        let at = Lsn(10);
        for _ in 0..2 * OUTCOMES as u64 / BLOCK {
            let outcome = |number: u64| (number, (number != 50).then_some(Lsn(if number == 7 { 20 } else { number })));
            let ended = (census.next..census.next + BLOCK).map(outcome).collect();
            census.states.record(&mut Stripe { ended, ..Stripe::default() });
            census.next += BLOCK;
            census.preserve(&[at]);
        }
        assert_eq!(census.translate(at)?, (11, BTreeSet::from([7])));
        census.preserve(&[]);
        assert_eq!(census.translate(at).unwrap_err().code(), "72000");
        Ok(())
    }

    #[test]
    fn outcomes_are_bounded_and_numbers_outlive_their_primary() -> Result<()> {
        let store = empty_store();
        let transaction = store.begin(TransactionOptions::default(), Arc::default())?;
        let counters = transaction.create_tree()?;
        let source = NumberSource { transaction: &*transaction, store: &*store, counters: &|| Ok(counters) };
        let numbers = TransactionNumbers::default();
        let lsn = store.durable_lsn();
        for (commit, status) in [(Some(lsn), Some("committed")), (None, None)] {
            let first = numbers.allocate(1, source)?;
            numbers.end(1, first, commit);
            for expected in (first + 1..).take(OUTCOMES) {
                assert_eq!(numbers.allocate(1, source)?, expected);
                numbers.end(1, expected, commit);
            }
            assert!(numbers.stripes.lock(1).ended.len() < BATCH);
            assert_eq!(numbers.status(first, source)?, status);
        }
        assert_eq!(numbers.snapshot(Lsn(1), None, source).unwrap_err().code(), "72000");

        let last = numbers.allocate(1, source)?;
        let successor = TransactionNumbers::default();
        assert_eq!(numbers.status(last - 1, source)?, Some("aborted"));
        assert!(successor.allocate(1, source)? > last);
        assert_eq!(successor.status(last, source)?, None);
        Ok(())
    }
}
