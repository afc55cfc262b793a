//! A vector index under the same failovers: eight writers, two threads of steps, and a reader on each compute.
//!
//! The writers have rows of their own, so any conflict would come from the index, and fails the seed. Every snapshot that a reader
//! takes must hold the index's invariant, and a search in it must find as many rows as a scan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{
    Direction, Durability, Interrupt, IsolationLevel, KeyRange, RowLockMode, Statement, Store, Transaction,
    TransactionOptions, TreeStatus, WaitPolicy,
};
use alluvium_storage::TreeId;
use alluvium_vector::testing::{Random, Table, normal, query};
use alluvium_vector::{Metric, Query, Sizes, Step, Value, VectorIndex};
use parking_lot::Mutex;

use super::{FAILOVERS, Node, Run, Start, fail_over, on_thread};
use crate::simulation::{self, RECOVERY_MS};
use crate::threads::block_on;

const WRITERS: u32 = 8;
const STEPPERS: u32 = 2;
/// The rows of each writer.
const ROWS: usize = 60;
const DIMENSIONS: usize = 10;

/// The work that a seed has done.
#[derive(Debug, Default)]
pub struct Vectors {
    /// A checksum of the index at the end.
    pub trace: u32,
    /// Acknowledged transactions of writers.
    pub commits: u64,
    /// Acknowledged steps that drained pending entries.
    pub placements: u64,
    /// Acknowledged steps for a cell that was due.
    pub reshapings: u64,
    /// Steps that met another.
    pub busy_steps: u64,
    /// Sessions that a failover ended.
    pub fenced: u64,
    /// Snapshots that were checked on a primary, with or without own writes.
    pub primary_checks: u64,
    /// The same on a standby.
    pub standby_checks: u64,
    /// Failovers to the standby.
    pub promotions: u64,
}

impl Vectors {
    /// The names of the counts.
    pub const SITUATIONS: &[&str] = &[
        "commits",
        "placements",
        "reshapings",
        "busy_steps",
        "fenced",
        "primary_checks",
        "standby_checks",
        "promotions",
    ];
}

/// The indexed table, and the state that its sessions share.
pub(super) struct Workload {
    table: Table,
    tree: TreeId,
    /// The last number of a pending entry, by node. As in SQL, each primary begins above the tree's last key.
    numbers: Mutex<BTreeMap<u64, u64>>,
    counts: Mutex<Vectors>,
}

/// Runs one seed on this thread. Panics when a check fails.
pub fn check_vectors(seed: u64) -> Vectors {
    let limit = Duration::from_millis(RECOVERY_MS);
    simulation::block_on(async { tokio::time::timeout(limit, simulate(seed)).await.expect("no session hangs") })
}

async fn simulate(seed: u64) -> Vectors {
    let run = Run::new(seed);
    let mut primary = Node::start(&run, Start::Primary).await;
    let tree = primary.call(Node::create_tree).await;
    let rows = primary.call(Node::create_tree).await;
    let metric = [Metric::L2, Metric::InnerProduct, Metric::Cosine][run.below(3) as usize];
    let table = Table::new(VectorIndex::new("nearest", tree, rows, metric, DIMENSIONS).with_sizes(Sizes::SMALL));
    let workload =
        run.vectors.get_or_init(|| Workload { table, tree, numbers: Mutex::default(), counts: Mutex::default() });
    primary.start_sessions();
    for _ in 0..FAILOVERS {
        primary = fail_over(&run, &primary).await;
    }
    run.sim.sleep(200).await;
    primary.stop_sessions().await;
    primary.call(|node| block_on(node.compute.shutdown())).await.expect("no fault");
    let last = Node::start(&run, Start::Primary).await;
    let trace = last.call(|node| Session::new(node, 1).finish().expect("no fault")).await;
    let promotions = run.record.lock().counts.promotions;
    Vectors { trace, promotions, ..std::mem::take(&mut *workload.counts.lock()) }
}

/// Starts the reader, and on a primary the writers and the steps.
pub(super) fn start_sessions(node: &Arc<Node>) {
    for process in 1..=if node.compute.is_replica() { 1 } else { 1 + WRITERS + STEPPERS } {
        let own = node.clone();
        node.sessions.lock().push(on_thread(&node.link, move || Session::new(&own, process).serve()));
    }
}

struct Session<'a> {
    node: &'a Node,
    workload: &'a Workload,
    process: u32,
    random: Random,
}

impl<'a> Session<'a> {
    fn new(node: &'a Node, process: u32) -> Self {
        let workload = node.link.run.vectors.get().expect("the seed has a vector index");
        Self { node, workload, process, random: Random::new(node.link.run.below(u64::MAX)) }
    }

    fn serve(mut self) {
        while !self.node.is_stopping.load(Ordering::Relaxed) {
            let (outcome, longest_pause_ms) = match self.process {
                1 => (self.read(), 200),
                writer if writer <= 1 + WRITERS => (self.write(), 40),
                _ => (self.step().map(drop), 10),
            };
            if let Err(error) = outcome {
                let ends =
                    [SqlState::TRANSACTION_RESOLUTION_UNKNOWN, SqlState::ADMIN_SHUTDOWN].contains(&error.state());
                let is_replaced =
                    self.node.link.run.record.lock().history.primaries.keys().any(|later| *later > self.node.number);
                assert!(ends && is_replaced && !self.node.compute.is_replica(), "session {}: {error}", self.process);
                // The session ends: its next transaction could conflict with a commit of its own that never becomes durable.
                self.workload.counts.lock().fenced += 1;
                return;
            }
            self.pause(longest_pause_ms);
        }
    }

    fn pause(&mut self, longest_ms: usize) {
        block_on(self.node.link.run.sim.sleep(1 + self.random.below(longest_ms) as u64));
    }

    fn begin(&self, isolation: IsolationLevel, read_only: bool) -> Result<Arc<dyn Transaction>> {
        self.node
            .compute
            .begin(TransactionOptions { isolation, read_only }, Arc::new(Interrupt::of_process(self.process)))
    }

    fn commit(&mut self, transaction: &dyn Transaction) -> Result<()> {
        let is_asynchronous = (self.random.below(100) as u64) < self.node.asynchronous_percent;
        if is_asynchronous {
            transaction.allow_asynchronous_commit();
        }
        match transaction.commit()? {
            Some(lsn) if !is_asynchronous || lsn > self.node.compute.visible_lsn() => {
                self.node.compute.block_until_durable(lsn)
            }
            _ => Ok(()),
        }
    }

    /// Checks a snapshot that has become old while steps went on.
    fn read(&mut self) -> Result<()> {
        let statement = self.begin(IsolationLevel::RepeatableRead, true)?.begin_query()?;
        statement.fix_snapshot()?;
        self.pause(50);
        self.verify(&statement)
    }

    fn verify(&mut self, statement: &Statement) -> Result<()> {
        let table = &self.workload.table;
        assert_eq!(table.problems(statement)?, Vec::<String>::new());
        let rows = [1, 10, 1000][self.random.below(3)];
        let modulus = [1, 20][self.random.below(2)];
        let query =
            Query { prefixes: vec![vec![0]], least_cells: 2, ..query(&normal(&mut self.random, DIMENSIONS), rows) };
        let passes = |key: &[u8]| key[1].is_multiple_of(modulus);
        assert_eq!(table.exact(statement, &query, &passes)?.len(), table.search(statement, query, &passes)?.0.len());
        let counts = &mut *self.workload.counts.lock();
        *if self.node.compute.is_replica() { &mut counts.standby_checks } else { &mut counts.primary_checks } += 1;
        Ok(())
    }

    fn write(&mut self) -> Result<()> {
        let isolation = [IsolationLevel::ReadCommitted, IsolationLevel::RepeatableRead][self.random.below(2)];
        let transaction = self.begin(isolation, false)?;
        for _ in 0..=self.random.below(2) {
            let statement = transaction.begin_statement()?;
            (0..=self.random.below(6)).try_for_each(|_| self.write_row(&statement))?;
            // Otherwise the drop discards it.
            if self.random.below(10) > 0 {
                statement.finish();
            }
            self.pause(5);
        }
        if self.random.below(40) == 0 {
            self.verify(&*transaction.begin_query()?)?;
        }
        if self.random.below(20) > 0 {
            self.commit(&*transaction)?;
            self.workload.counts.lock().commits += 1;
        }
        Ok(())
    }

    fn write_row(&mut self, statement: &Statement) -> Result<()> {
        let table = &self.workload.table;
        let key = [self.process as u8, self.random.below(ROWS) as u8];
        statement.lock_row(table.row_tree(), &key, RowLockMode::Exclusive, WaitPolicy::Block)?;
        let vector = match self.random.below(20) {
            0 => None,
            1 => Some(vec![1.0; DIMENSIONS]),
            _ => Some(normal(&mut self.random, DIMENSIONS)),
        };
        let value = (self.random.below(5) > 0).then(|| Value { prefix: vec![self.random.below(5) as u8 / 4], vector });
        match &value {
            Some(value) => table.put_row(statement, &key, Some(value))?,
            None => statement.delete(table.row_tree(), &key)?,
        }
        table.index.put(statement, self.next_number()?, &key, value.as_ref())
    }

    fn next_number(&self) -> Result<u64> {
        let is_known = self.workload.numbers.lock().contains_key(&self.node.number);
        let last_key = if is_known { None } else { self.node.compute.last_key(self.workload.tree)? };
        let last = last_key.map_or(0, |key| u64::from_be_bytes(key[..].try_into().expect("the last key has 8 bytes")));
        let mut numbers = self.workload.numbers.lock();
        let number = numbers.entry(self.node.number).or_insert(last);
        *number += 1;
        Ok(*number)
    }

    fn step(&mut self) -> Result<Step> {
        let transaction = self.begin(IsolationLevel::ReadCommitted, false)?;
        let table = &self.workload.table;
        let wait = if self.process.is_multiple_of(2) { WaitPolicy::Skip } else { WaitPolicy::Block };
        // Each transaction waits for the log, so a few steps at once keep up with the writers.
        let most = 1 + self.random.below(12);
        let mut steps = vec![table.index.step(&transaction, &mut table.clone(), wait)?];
        while steps.len() < most && steps[steps.len() - 1].has_worked() {
            steps.push(table.index.step(&transaction, &mut table.clone(), wait)?);
        }
        self.commit(&*transaction)?;
        let counts = &mut *self.workload.counts.lock();
        for step in &steps {
            match step {
                Step::Idle => {}
                Step::Busy => counts.busy_steps += 1,
                Step::Placed { .. } => counts.placements += 1,
                Step::Reshaped => counts.reshapings += 1,
                Step::Stuck(error) => panic!("no row fails: {error}"),
            }
        }
        Ok(steps.swap_remove(0))
    }

    /// Drains the index, checks it, and returns a checksum of it.
    fn finish(mut self) -> Result<u32> {
        while self.step()?.has_worked() {}
        let statement = self.begin(IsolationLevel::ReadCommitted, true)?.begin_query()?;
        assert_eq!(self.workload.table.index.pending(&statement, 1)?, 0);
        self.verify(&statement)?;
        let mut entries = statement.scan(self.workload.tree, KeyRange::ALL, Direction::Forward)?;
        let mut trace = crc32fast::Hasher::new();
        while entries.advance()? {
            trace.update(entries.key());
            trace.update(entries.value());
        }
        Ok(trace.finalize())
    }
}
