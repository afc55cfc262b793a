//! Computes: the real engine, on threads that run one at a time. Two of them compete for the first branch, so that one
//! takes over from the other again and again, also while that is paused. A read replica may follow them. In other seeds
//! they are nodes that elect their primary ([`super::nodes`]).
//!
//! Each runs sessions with transactions on the database of [`super::tables`] (checkers B and C, in its own snapshots too), and
//! remembers what it was told: what was acknowledged is there, for every snapshot that begins later and at the end; what was
//! refused is nowhere (checker A). An unknown outcome may be reported only as 08007. Some transactions are on lists alone
//! ([`super::lists`], checker E).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{
    Direction, Durability, IsolationLevel, KeyRange, RowLockMode, StatementOutcome, Store, TransactionOptions,
    WaitPolicy,
};
use alluvium_base::supervision::interruptible;
use alluvium_base::testing::Sequential;
use alluvium_compute::{BackpressureConfig, Compute, ComputeConfig, StartError, TestAids};
use alluvium_directory::Directory;
use alluvium_logstore_api::client::LogError;
use alluvium_pageserver::cluster::routes::RoutedPages;
use alluvium_storage::PageNo;

use super::lists::Recorded;
use super::log::SimLog;
use super::process::Process;
use super::servers::connect;
use super::sessions::SessionThreads;
use super::tables::{ACCOUNT, Fetched, ITEM, LISTS, MAX_ACCOUNTS, NODE, NODES, Rows, TREE, begun, key, number, value};
use super::{Plane, tables};
use crate::threads::{block_on, spawn};
use crate::world::{MAIN, World};

/// Computes are numbered from here.
pub const FIRST_COMPUTE: u64 = 500;
/// And read replicas from here, as processes and as sources of what checker E hears.
const FIRST_REPLICA: u64 = 600;
const REPLICA_LIVES: u64 = 1 << 32;
/// Interval at which a session checks whether the clients are back.
const AWAY_CHECK_MS: u64 = 100;

/// The outcomes reported to sessions, for transactions with tagged items.
#[derive(Default)]
pub struct Ledger {
    next_tag: u64,
    /// In the order of their acknowledgement.
    acknowledged: Vec<Acknowledged>,
    /// Refused, rolled back or never asked to be committed.
    refused: BTreeSet<u64>,
    lives: u64,
    pub commits: u64,
    /// Transactions that were refused because the log was full.
    pub refused_as_full: u64,
    /// The number of transactions that ended with an error other than a conflict. Unknown outcomes are among them.
    failures: u64,
    pub snapshots_checked: u64,
    /// Transactions on lists.
    pub recorded: Recorded,
}

/// A transaction that was acknowledged.
struct Acknowledged {
    tag: u64,
    /// The life of its compute.
    life: u64,
    at_ms: u64,
}

/// The beginning of a compute's life, which decides the commits that its snapshots must show.
#[derive(Clone, Copy)]
pub struct Origin {
    pub number: u64,
    /// The number of transactions that had been acknowledged when it asked for its epoch.
    pub known: usize,
    /// A statement sees all commits that any primary acknowledged longer than this before it began: a replaced primary must
    /// stop answering. None for replicas, and for primaries without a silence limit.
    pub staleness_limit_ms: Option<u64>,
}

impl Ledger {
    /// Counts the error of a transaction, unless it is a serialization failure or a deadlock.
    pub fn note_error(&mut self, error: &SqlError) {
        self.failures += u64::from(!matches!(error.code(), "40001" | "40P01"));
    }

    /// A primary is about to ask for its epoch.
    pub fn primary_begins(&mut self) -> Origin {
        self.lives += 1;
        self.recorded.primary_begins(self.lives);
        Origin { number: self.lives, known: self.acknowledged.len(), staleness_limit_ms: None }
    }

    /// A replica begins. It may show an older state than others.
    pub fn replica_begins(&mut self) -> Origin {
        self.lives += 1;
        Origin { number: REPLICA_LIVES + self.lives, known: 0, staleness_limit_ms: None }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct ToldSoFar {
    /// Transactions that were acknowledged.
    pub commits: u64,
    /// Transactions that were refused because the log was full.
    pub refused_as_full: u64,
    /// The number of transactions that ended with an error other than a conflict. Unknown outcomes are among them.
    pub failures: u64,
}

#[derive(Default)]
pub struct Outcomes {
    /// Transactions that they acknowledged.
    pub commits: u64,
    /// Their snapshots that were read whole.
    pub snapshots: u64,
    /// Transactions on lists.
    pub histories: u64,
}

/// One life of a compute, as its threads see it.
pub struct Life {
    pub plane: Arc<Plane>,
    pub process: Arc<Process>,
    pub number: u64,
    origin: Origin,
    pub sessions: SessionThreads,
}

/// How a transaction's work ended.
#[derive(PartialEq, Eq)]
pub enum Work {
    Commit,
    Rollback,
}

impl Plane {
    /// Computes, if the seed has them.
    pub fn start_computes(self: &Arc<Plane>) {
        let pages = |world: &mut World| {
            let pages = world.options.pages.as_ref();
            pages.map_or((0, 0), |pages| (pages.computes, pages.replicas()))
        };
        let (computes, replicas) = self.sim.with(pages);
        let ids = (0..computes).map(|number| FIRST_COMPUTE + number);
        for id in ids.chain((0..replicas).map(|number| FIRST_REPLICA + number)) {
            self.sim.with(|world| world.others.push(id));
            tokio::spawn(supervise(self.clone(), id));
        }
    }

    /// The process of a compute. It may be set to end at one of its first durable steps.
    pub fn start_compute_process(&self, id: u64) -> Arc<Process> {
        let process = Process::new(&self.sim, id);
        let (points, crashes) = self.sim.with(|world| {
            let crashes = world.faulty && world.options.pages.as_ref().is_some_and(|pages| pages.crash_points);
            (world.random.between(1, 12), crashes && world.random.percent(20))
        });
        if crashes {
            process.crash_in(points);
        }
        self.sim.note("compute starts", &[id]);
        self.computes.lock().insert(id, process.clone());
        process
    }

    /// Forgets the process of a compute.
    pub fn compute_process_ended(&self, id: u64) {
        self.computes.lock().remove(&id);
        self.sim.note("compute ended", &[id]);
    }

    /// A client of all page servers in a process.
    pub fn pages_of(self: &Arc<Plane>, process: &Arc<Process>, log: &Arc<SimLog>) -> Arc<RoutedPages> {
        let plane = Arc::downgrade(self);
        let from = process.clone();
        let to_server = move |address: &str| connect(plane.clone(), from.clone(), address);
        Arc::new(RoutedPages::new(Directory::new(log.clone()), to_server).in_zone(&self.zone_of(process.id)))
    }

    /// Settings of a compute in a process.
    pub fn compute_config(self: &Arc<Plane>, process: &Arc<Process>) -> ComputeConfig {
        let (pages, ingest_lag_bytes) = self.sim.with(|world| {
            let options = world.options.pages.as_ref().expect("there are page servers");
            (options.compute_pages, options.lag_bytes)
        });
        let memory_bytes = pages as usize * alluvium_storage::page::PAGE_SIZE_BYTES;
        let limit_bytes = 1 << 20;
        ComputeConfig {
            memory_bytes,
            transaction_limit_bytes: limit_bytes,
            transactions_limit_bytes: 4 * limit_bytes,
            backpressure: BackpressureConfig { ingest_lag_bytes, ..BackpressureConfig::default() },
            clock: self.clock(process.id),
            tiers: self.tier_config(process),
            test_aids: TestAids { provokes_relinking: pages.is_multiple_of(2), ..TestAids::default() },
            ..ComputeConfig::new(MAIN, memory_bytes)
        }
    }

    /// So far.
    pub fn told(&self) -> ToldSoFar {
        let ledger = self.ledger.lock();
        ToldSoFar { commits: ledger.commits, refused_as_full: ledger.refused_as_full, failures: ledger.failures }
    }

    /// Waits until the log's nodes show all that was acknowledged. A leader may have ended just after it said so, and the others
    /// hear from the next one that it is committed.
    pub async fn acknowledged_is_shown(&self, deadline: u64) {
        while self.sim.now() < deadline {
            let shown = self.sim.with(|world| {
                world.look_at(MAIN);
                world.history.shows_acknowledged(MAIN)
            });
            if shown {
                return;
            }
            self.sim.sleep(100).await;
        }
    }

    /// Ends them, and looks whether everything is as they said.
    pub fn finish_computes(&self) -> Outcomes {
        self.computes.lock().values().for_each(|process| process.end());
        let mut ledger = self.ledger.lock();
        if ledger.lives == 0 {
            return Outcomes::default();
        }
        let (last, pages) = self.sim.with(|world| {
            world.look_at(MAIN);
            let oracle = &world.oracles[&MAIN];
            (oracle.last_batch(), oracle.pages(oracle.last_batch()))
        });
        let copy = |(page_no, page): (PageNo, Arc<alluvium_storage::page::Page>)| (page_no, Box::new((*page).clone()));
        let pages = Fetched(pages.into_iter().map(copy).collect());
        let at = format!("at the end, {last}");
        let rows = tables::check(&pages, &at).expect("all pages are there");
        let told: BTreeSet<u64> = ledger.acknowledged.iter().map(|acknowledged| acknowledged.tag).collect();
        let lost: Vec<_> = told.difference(&rows.tags).collect();
        assert!(lost.is_empty(), "{at}: acknowledged and not there: {lost:?}");
        let undead: Vec<_> = ledger.refused.intersection(&rows.tags).collect();
        assert!(undead.is_empty(), "{at}: refused and there: {undead:?}");
        // As one would see it who comes after all others.
        let last = ledger.primary_begins().number;
        let begun = ledger.recorded.tick();
        ledger.recorded.read_all(last, begun, &rows.histories);
        let histories = ledger.recorded.check();
        Outcomes { commits: ledger.commits, snapshots: ledger.snapshots_checked, histories }
    }
}

/// Starts a compute whenever it has ended.
async fn supervise(plane: Arc<Plane>, id: u64) {
    let sim = plane.sim.clone();
    let is_replica = id >= FIRST_REPLICA;
    let mut rest_ms = if id == FIRST_COMPUTE { 10 } else { sim.random(|random| random.between(1_000, 6_000)) };
    loop {
        sim.sleep(rest_ms).await;
        let process = plane.start_compute_process(id);
        let origin =
            if is_replica { plane.ledger.lock().replica_begins() } else { plane.ledger.lock().primary_begins() };
        let life = Life::new(plane.clone(), process.clone(), origin);
        spawn(&process, "primary", move || live(&life, is_replica));
        process.ended().await;
        plane.compute_process_ended(id);
        rest_ms = sim.random(|random| random.between(300, 6_000));
    }
}

/// From its start until another has taken over, and a little longer.
fn live(life: &Arc<Life>, is_replica: bool) {
    let sim = &life.plane.sim;
    let process = &life.process;
    let log = SimLog::new(process.clone());
    let pages = life.plane.pages_of(process, &log);
    let config = life.plane.compute_config(process);
    let started = match is_replica {
        true => block_on(Compute::follow(config, log, pages, alluvium_compute::testing::always_open())),
        false => block_on(Compute::start(config, log, pages)),
    };
    let compute = match started {
        Ok(compute) => compute,
        Err(error) => {
            assert!(is_expected_at_start(&error), "a compute does not start: {error}");
            return process.end();
        }
    };
    let cached = compute.clone();
    process.spawn(async move { cached.use_cache_nodes("simulated").await.await });
    let cached = compute.clone();
    process.spawn(async move { cached.resume_disk_cache("simulated").await.await });
    life.serve(&compute);
    let failure = block_on(compute.failed());
    sim.note("compute failed", &[process.id]);
    assert!(is_expected(&failure), "a compute ended by itself: {failure}");
    // Its sessions go on, and are told nothing good any more.
    let longer_ms = sim.random(|random| random.below(3_000));
    block_on(sim.sleep(longer_ms));
    process.end();
}

/// Whether an error is expected under faults. Corruption and broken invariants are not.
pub fn is_expected(error: &SqlError) -> bool {
    let wrong = [SqlState::DATA_CORRUPTED, SqlState::INTERNAL_ERROR];
    !wrong.contains(&error.state())
}

/// The same for the start of a compute.
pub fn is_expected_at_start(error: &StartError) -> bool {
    match error {
        StartError::Log(LogError::Unavailable { .. } | LogError::NoSpace { .. }) => true,
        StartError::Initialize(error) => is_expected(error),
        _ => false,
    }
}

/// Whether a primary has written the first rows of the database.
pub fn has_first_rows(compute: &Compute) -> Result<bool> {
    has_rows(&Sequential::new(compute.begin(TransactionOptions::default(), Arc::default())?))
}

fn has_rows(transaction: &Sequential) -> Result<bool> {
    transaction.begin_statement()?;
    let found = transaction.get(TREE, &key(NODE, 0, 0))?;
    transaction.end_statement(StatementOutcome::Keep);
    Ok(found.is_some())
}

fn session(life: &Life, compute: &Compute) {
    let sim = &life.plane.sim;
    loop {
        let pause_ms = sim.with(|world| {
            let pace = world.options.pages.as_ref().map_or(50, |pages| pages.writer_every_ms);
            world.random.below(2 * pace * world.slowness())
        });
        if !life.pause(pause_ms) {
            return;
        }
        if sim.random(|random| random.percent(40)) {
            life.list_transaction(compute);
        } else {
            life.transaction(compute);
        }
    }
}

impl Life {
    pub fn new(plane: Arc<Plane>, process: Arc<Process>, origin: Origin) -> Arc<Life> {
        Arc::new(Life { plane, process, number: origin.number, origin, sessions: SessionThreads::default() })
    }

    /// Starts a reader and, on a primary, the sessions that write.
    pub fn serve(self: &Arc<Life>, compute: &Arc<Compute>) {
        let sim = &self.plane.sim;
        sim.note("compute started", &[self.process.id, compute.durable_lsn().0]);
        let sessions = sim.with(|world| world.options.pages.as_ref().expect("there are page servers").sessions);
        for _ in 0..if compute.is_replica() { 0 } else { sessions } {
            let life = self.clone();
            let compute = compute.clone();
            self.sessions.spawn(&self.process, "session", move || session(&life, &compute));
        }
        let life = self.clone();
        let compute = compute.clone();
        self.sessions.spawn(&self.process, "reader", move || reader(&life, &compute));
    }

    /// Waits between two transactions, and for as long as clients are away. False: the session is to end.
    fn pause(&self, pause_ms: u64) -> bool {
        let mut goes_on = self.sessions.pause(pause_ms);
        while goes_on && self.plane.nodes.clients_are_away() {
            goes_on = self.sessions.pause(AWAY_CHECK_MS);
        }
        goes_on
    }

    fn transaction(&self, compute: &Compute) {
        let sim = &self.plane.sim;
        let tag = {
            let mut ledger = self.plane.ledger.lock();
            ledger.next_tag += 1;
            ledger.next_tag
        };
        let mut has_item = false;
        let outcome = self.commit(compute, tag, &mut has_item);
        let code = match &outcome {
            Ok(true) => 0,
            Ok(false) => 1,
            Err(error) => u64::from(crc32fast::hash(error.to_string().as_bytes())),
        };
        sim.note("transaction", &[self.process.id, tag, code]);
        let mut ledger = self.plane.ledger.lock();
        if let Err(error) = &outcome {
            ledger.note_error(error);
        }
        match outcome {
            Ok(true) => {
                ledger.commits += 1;
                if has_item {
                    ledger.acknowledged.push(Acknowledged { tag, life: self.number, at_ms: sim.now() });
                }
                sim.with(|world| *world.commits.entry(MAIN).or_default() += 1);
            }
            Ok(false) => drop(ledger.refused.insert(tag)),
            Err(error) if error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN => {}
            Err(error) => {
                assert!(is_expected(&error), "a transaction: {error}");
                ledger.refused_as_full += u64::from(error.state() == SqlState::DISK_FULL);
                ledger.refused.insert(tag);
            }
        }
    }

    /// True: acknowledged. False: given up.
    fn commit(&self, compute: &Compute, tag: u64, has_item: &mut bool) -> Result<bool> {
        let repeatable = self.plane.sim.random(|random| random.percent(50));
        let isolation = if repeatable { IsolationLevel::RepeatableRead } else { IsolationLevel::ReadCommitted };
        let options = TransactionOptions { isolation, read_only: false };
        let transaction = Sequential::new(compute.begin(options, self.sessions.interrupt())?);
        let running = Running { life: self, transaction, tag };
        if running.work(has_item)? == Work::Rollback {
            running.transaction.rollback();
            return Ok(false);
        }
        let Some(lsn) = running.transaction.commit()? else { return Ok(false) };
        match compute.block_until_durable(lsn) {
            Ok(()) => Ok(true),
            Err(error) => {
                let unknown = error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN;
                assert!(unknown, "after its commit a transaction was told: {error}");
                Err(error)
            }
        }
    }
}

/// A transaction that writes.
struct Running<'a> {
    life: &'a Life,
    transaction: Sequential,
    tag: u64,
}

impl Running<'_> {
    fn below(&self, bound: u32) -> u32 {
        self.life.plane.sim.random(|random| random.below(u64::from(bound))) as u32
    }

    /// Time in which others come by.
    fn think(&self) {
        let sim = &self.life.plane.sim;
        if let Some(pause_ms) = sim.random(|random| random.percent(40).then(|| random.below(20))) {
            block_on(sim.sleep(pause_ms));
        }
    }

    /// The newest number of a row, which is locked from then on.
    fn locked(&self, row: &[u8]) -> Result<Option<i64>> {
        self.transaction.lock_row(TREE, row, RowLockMode::Exclusive, WaitPolicy::Block)?;
        self.think();
        Ok(self.transaction.get_latest(TREE, row)?.map(|value| number(&value)))
    }

    fn put(&self, row: &[u8], number: i64, tag: u64) -> Result<()> {
        let value = self.life.plane.sim.random(|random| value(number, tag, random));
        self.transaction.put(TREE, row, value.into())
    }

    fn work(&self, has_item: &mut bool) -> Result<Work> {
        if !has_rows(&self.transaction)? {
            return self.begin();
        }
        let statements = 1 + self.below(3);
        for _ in 0..statements {
            let savepoint = (self.below(10) == 0).then(|| self.transaction.savepoint());
            self.transaction.begin_statement()?;
            let keeps = self.below(12) != 0;
            let which = if *has_item { self.below(8) } else { self.below(14) };
            let done = match which {
                0..=3 => self.transfer(),
                4 => self.open_or_close(),
                5..=7 => self.move_node(),
                _ => self.append(),
            };
            let outcome = if keeps && done.is_ok() { StatementOutcome::Keep } else { StatementOutcome::Discard };
            self.transaction.end_statement(outcome);
            done?;
            match savepoint {
                Some(savepoint) => self.transaction.rollback_to(savepoint),
                None => *has_item |= which > 7 && keeps,
            }
            self.think();
        }
        Ok(if self.below(20) == 0 || !*has_item && self.below(4) == 0 { Work::Rollback } else { Work::Commit })
    }

    /// The first rows of all.
    fn begin(&self) -> Result<Work> {
        self.transaction.begin_statement_at_newest()?;
        if self.locked(&key(NODE, 0, 0))?.is_some() {
            return Ok(Work::Rollback);
        }
        for (row, value) in self.life.plane.sim.random(begun) {
            self.transaction.put(TREE, &row, value.expect("a row").into())?;
        }
        self.transaction.end_statement(StatementOutcome::Keep);
        // It has no item to be known by.
        match self.transaction.commit()? {
            Some(_) => Ok(Work::Rollback),
            None => panic!("rows were written"),
        }
    }

    fn account(&self) -> Result<(Vec<u8>, Option<i64>)> {
        let row = key(ACCOUNT, self.below(MAX_ACCOUNTS), 0);
        let balance = self.locked(&row)?;
        Ok((row, balance))
    }

    fn transfer(&self) -> Result<()> {
        let (from, has) = self.account()?;
        let (to, had) = self.account()?;
        let (Some(has), Some(had)) = (has, had) else { return Ok(()) };
        if from != to {
            let amount = i64::from(self.below(50));
            self.put(&from, has - amount, 0)?;
            self.put(&to, had + amount, 0)?;
        }
        Ok(())
    }

    fn open_or_close(&self) -> Result<()> {
        let (account, left) = self.account()?;
        let Some(left) = left else { return self.put(&account, 0, 0) };
        let (to, had) = self.account()?;
        if let Some(had) = had
            && to != account
        {
            self.transaction.delete(TREE, &account)?;
            self.put(&to, had + left, 0)?;
        }
        Ok(())
    }

    /// As [`tables::Tables`] does. What a node names is locked before it is relied on.
    fn move_node(&self) -> Result<()> {
        let a = self.below(NODES);
        let d = self.below(NODES);
        let next = |node: u32| -> Result<u32> { Ok(self.locked(&key(NODE, node, 0))?.expect("nodes stay") as u32) };
        let b = next(a)?;
        if a == d || b == d {
            return Ok(());
        }
        let c = next(b)?;
        let e = next(d)?;
        for (node, follower) in [(a, c), (d, b), (b, e)] {
            self.put(&key(NODE, node, 0), i64::from(follower), 0)?;
        }
        Ok(())
    }

    /// Behind the last item, wherever that is by now.
    fn append(&self) -> Result<()> {
        let list = self.below(LISTS);
        let items = KeyRange::prefix(key(ITEM, list, 0)[..5].to_vec().into());
        let mut cursor = self.transaction.scan(TREE, items, Direction::Backward)?;
        let mut position = if cursor.advance()? { number(cursor.value()) as u32 + 1 } else { 0 };
        drop(cursor);
        while self.locked(&key(ITEM, list, position))?.is_some() {
            position += 1;
        }
        self.put(&key(ITEM, list, position), i64::from(position), self.tag)
    }
}

/// Reads everything from time to time.
fn reader(life: &Life, compute: &Compute) {
    let sim = &life.plane.sim;
    loop {
        let pause_ms = sim.with(|world| {
            let pace = world.options.pages.as_ref().map_or(50, |pages| pages.writer_every_ms);
            world.random.between(50, 1_500.max(10 * pace)) * world.calm()
        });
        if !life.pause(pause_ms) {
            return;
        }
        if let Err(error) = life.read(compute) {
            assert!(is_expected(&error), "a reader: {error}");
        }
    }
}

impl Life {
    /// The whole database in one snapshot, with all that this compute has acknowledged before.
    fn read(&self, compute: &Compute) -> Result<()> {
        let options = TransactionOptions { isolation: IsolationLevel::RepeatableRead, read_only: true };
        let interrupt = self.sessions.interrupt();
        // As in a real session, the interrupt ends waits for pages. Otherwise a promotion would wait for the whole scan.
        let _waits = interruptible(&interrupt);
        let transaction = compute.begin(options, interrupt)?;
        let (begun, expected): (_, Vec<u64>) = {
            let mut ledger = self.plane.ledger.lock();
            let begun = ledger.recorded.tick();
            let Origin { known, staleness_limit_ms, .. } = self.origin;
            let now = self.plane.sim.now();
            let must_show = |(position, acknowledged): &(usize, &Acknowledged)| {
                *position < known
                    || acknowledged.life == self.number
                    || staleness_limit_ms.is_some_and(|limit_ms| acknowledged.at_ms + limit_ms < now)
            };
            let acknowledged = ledger.acknowledged.iter().enumerate();
            (begun, acknowledged.filter(must_show).map(|(_, acknowledged)| acknowledged.tag).collect())
        };
        let statement = transaction.begin_query()?;
        let at = statement.snapshot_lsn()?;
        let name = format!("compute {} at {at}", self.process.id);
        let mut rows = Rows::default();
        let mut cursor = statement.scan(TREE, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            rows.add(cursor.key(), cursor.value(), &name);
        }
        rows.check(&name);
        let lost: Vec<_> = expected.iter().filter(|tag| !rows.tags.contains(tag)).collect();
        assert!(lost.is_empty(), "{name}: acknowledged before and not there: {lost:?}");
        self.compare_memory(compute, at);
        let mut ledger = self.plane.ledger.lock();
        let undead: Vec<_> = ledger.refused.intersection(&rows.tags).collect();
        assert!(undead.is_empty(), "{name}: refused and there: {undead:?}");
        ledger.recorded.read_all(self.number, begun, &rows.histories);
        ledger.snapshots_checked += 1;
        Ok(())
    }

    /// Pages in its memory are what replay of the log gives (checker P).
    fn compare_memory(&self, compute: &Compute, at: alluvium_storage::Lsn) {
        let expected: BTreeMap<_, _> = self
            .plane
            .sim
            .with(|world| if world.look_at(MAIN) >= at { world.oracles[&MAIN].pages(at) } else { BTreeMap::new() });
        for (page_no, page) in expected {
            if let Some(found) = compute.page_in_memory(page_no, at) {
                let same = found.lsn() == page.lsn() && found.bytes() == page.bytes();
                assert!(same, "compute {}: page {page_no} at {at} is not what the log gives", self.process.id);
            }
        }
    }
}
