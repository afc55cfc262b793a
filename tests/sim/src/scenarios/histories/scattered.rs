//! Large commits under the same failovers. Each of them changes more leaves than the cache holds, so the newest versions of some
//! leaves exist only in the log, which a failover may cut off.
//!
//! The rows form groups, of which a leaf holds a few. A large commit writes one *stamp* to every group. A small commit moves a unit
//! between the *balances* of two groups. In every snapshot, all stamps must be equal and the balances must add up to zero.
//!
//! A large commit also shrinks or restores the fillers of the first groups. So their leaves are packed in the background and split
//! again, beside the small commits and the failovers.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::{
    Direction, Durability, KeyRange, RowLockMode, StatementOutcome, Store, TransactionOptions, WaitPolicy,
};
use alluvium_base::testing::Sequential;
use alluvium_storage::Lsn;

use super::{FAILOVERS, Histories, Node, Run, Start, fail_over, on_thread};
use crate::pages::computes::is_expected;
use crate::threads::block_on;

/// The size of each compute's cache. The rows take more leaves than that.
pub(super) const CACHE_PAGES: usize = 64;
/// The number of groups. It exceeds the number of writes that even a large commit applies in memory.
const GROUPS: u16 = 300;
const FILLER_BYTES: usize = 900;
/// The number of groups whose fillers change their size. The other groups still take more leaves than the cache holds.
const RESIZED_GROUPS: u16 = 20;

/// The last bytes of the keys of a group's rows.
const STAMP: u8 = 0;
const BALANCE: u8 = 1;
const FILLERS: [u8; 2] = [2, 3];

/// The state that the sessions of a seed share.
#[derive(Default)]
pub(super) struct Workload {
    /// The highest stamp whose commit is known to be durable.
    durable_stamp: AtomicI64,
}

/// Runs one seed. Panics when a check fails.
pub(super) async fn simulate(seed: u64) -> Histories {
    let run = Run::new(seed);
    let workload = run.scattered.get_or_init(Workload::default);
    let mut primary = Node::start(&run, Start::Primary).await;
    run.tree.set(primary.call(Node::create_tree).await).expect("it is set once");
    primary.call(load).await.expect("no fault");
    primary.start_sessions();
    let mut stamp = 0;
    for _ in 0..FAILOVERS {
        primary = fail_over(&run, &primary).await;
        let durable_stamp = workload.durable_stamp.load(Ordering::Relaxed);
        stamp = primary.call(check_snapshot).await.expect("no fault");
        assert!(stamp >= durable_stamp, "the stamp {durable_stamp} was durable, but the rows have {stamp}");
    }
    primary.stop_sessions().await;
    let counts = std::mem::take(&mut run.record.lock().counts);
    Histories { trace: stamp as u32, ..counts }
}

/// Starts a reader, and on a primary also one session with large commits and one with small commits.
pub(super) fn start_sessions(node: &Arc<Node>) {
    start_session(node, 200, |node| check_snapshot(node).map(drop));
    if !node.compute.is_replica() {
        start_session(node, 40, stamp_all);
        start_session(node, 300, transfer);
    }
}

fn start_session(node: &Arc<Node>, longest_pause_ms: u64, transaction: fn(&Node) -> Result<()>) {
    let own = node.clone();
    let session = on_thread(&node.link, move || {
        let run = &own.link.run;
        while !own.is_stopping.load(Ordering::Relaxed) {
            if let Err(error) = transaction(&own) {
                let is_replaced = run.record.lock().history.primaries.keys().any(|later| *later > own.number);
                assert!(is_expected(&error) && is_replaced && !own.compute.is_replica(), "{error}");
                return;
            }
            block_on(run.sim.sleep(1 + run.below(longest_pause_ms)));
        }
    });
    node.sessions.lock().push(session);
}

fn key(group: u16, kind: u8) -> [u8; 3] {
    let [high, low] = group.to_be_bytes();
    [high, low, kind]
}

fn number(value: &[u8]) -> i64 {
    i64::from_le_bytes(value.try_into().expect("eight bytes"))
}

fn begin(node: &Node) -> Result<Sequential> {
    let transaction = Sequential::new(node.compute.begin(TransactionOptions::default(), Arc::default())?);
    transaction.begin_statement()?;
    Ok(transaction)
}

/// Applies a commit. If it is asynchronous, the reader may see it before it is durable.
fn commit(node: &Node, transaction: &Sequential) -> Result<Lsn> {
    transaction.end_statement(StatementOutcome::Keep);
    if node.link.run.below(100) < node.asynchronous_percent {
        transaction.allow_asynchronous_commit();
    }
    Ok(transaction.commit()?.expect("rows were written"))
}

fn load(node: &Node) -> Result<()> {
    let transaction = begin(node)?;
    for group in 0..GROUPS {
        for kind in [STAMP, BALANCE].into_iter().chain(FILLERS) {
            let bytes = if FILLERS.contains(&kind) { FILLER_BYTES } else { size_of::<i64>() };
            transaction.put(node.link.run.tree(), &key(group, kind), vec![0; bytes].into())?;
        }
    }
    node.compute.block_until_durable(commit(node, &transaction)?)
}

/// Writes a new stamp to all groups. It needs no locks, because a primary has no other writer of stamps.
fn stamp_all(node: &Node) -> Result<()> {
    let run = &node.link.run;
    let stamp = run.tick() as i64;
    let transaction = begin(node)?;
    for group in 0..GROUPS {
        transaction.put(run.tree(), &key(group, STAMP), stamp.to_le_bytes().to_vec().into())?;
    }
    let filler = vec![0; if run.below(2) == 0 { FILLER_BYTES } else { 1 }];
    for group in 0..RESIZED_GROUPS {
        FILLERS.iter().try_for_each(|kind| transaction.put(run.tree(), &key(group, *kind), filler.clone().into()))?;
    }
    let lsn = commit(node, &transaction)?;
    let has_unapplied = u64::from(node.compute.last_unapplied_lsn() == lsn);
    run.record.lock().counts.unapplied_commits += has_unapplied;
    let outcome = node.compute.block_until_durable(lsn);
    if outcome.is_ok() {
        run.scattered.get().expect("the seed has this workload").durable_stamp.fetch_max(stamp, Ordering::Relaxed);
    } else {
        run.record.lock().counts.unapplied_commits_fenced += has_unapplied;
    }
    outcome
}

fn transfer(node: &Node) -> Result<()> {
    let run = &node.link.run;
    let transaction = begin(node)?;
    let group = run.below(u64::from(GROUPS / 2)) as u16;
    for (row, change) in [(key(group, BALANCE), 1), (key(group + GROUPS / 2, BALANCE), -1)] {
        transaction.lock_row(run.tree(), &row, RowLockMode::Exclusive, WaitPolicy::Block)?;
        let balance = number(&transaction.get_latest(run.tree(), &row)?.expect("no row is deleted"));
        transaction.put(run.tree(), &row, (balance + change).to_le_bytes().to_vec().into())?;
    }
    node.compute.block_until_durable(commit(node, &transaction)?)
}

/// Checks all rows in one snapshot, and returns their stamp.
fn check_snapshot(node: &Node) -> Result<i64> {
    let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
    let transaction = node.compute.begin(options, Arc::default())?;
    let statement = transaction.begin_query()?;
    let mut cursor = statement.scan(node.link.run.tree(), KeyRange::ALL, Direction::Forward)?;
    let mut stamps = Vec::new();
    let mut sum = 0;
    while cursor.advance()? {
        match cursor.key()[2] {
            STAMP => stamps.push(number(cursor.value())),
            BALANCE => sum += number(cursor.value()),
            _ => {}
        }
    }
    assert_eq!(stamps, vec![stamps[0]; GROUPS.into()], "node {} shows a part of a large commit", node.number);
    assert_eq!(sum, 0, "node {} shows a part of a transfer", node.number);
    Ok(stamps[0])
}
