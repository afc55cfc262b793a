//! The sequencer alone: TPC-B-like commits (three updates, one insert) that are ready before the clock starts, into a
//! log that answers at once, and into one that takes a millisecond, so that commits gather into groups.
//!
//! A log that answers at once makes each commit a group of its own, which copies each page that it changes: more work
//! than any real log asks for.
//!
//! `cargo bench -p alluvium-compute --bench sequencer`. Rates are by the clock, of all threads together, which begin each
//! round of commits at once; CPU figures are the committing threads' own: what a busy machine distorts less.

#![allow(clippy::disallowed_methods)]

mod common;

use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use alluvium_compute::Compute;
use alluvium_compute::testing::{BareCommit, MemoryLog};
use alluvium_storage::TreeId;
use bytes::Bytes;

use self::common::{load, random, start_compute, thread_cpu};

const ACCOUNTS: u64 = 1_000_000;
const TELLERS: u64 = 100;
const BRANCHES: u64 = 10;
/// The program's allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Commits made ready at a time.
const ROUND: u64 = 2_000;
const ROUNDS: u64 = 150;

fn main() {
    for (name, log) in [
        ("log without latency", MemoryLog::default()),
        ("log with 1 ms latency", MemoryLog::slow(Duration::from_millis(1))),
    ] {
        let (runtime, compute) = start_compute(log, 384 << 20);
        let trees = [load(&compute, ACCOUNTS), load(&compute, TELLERS), load(&compute, BRANCHES), load(&compute, 1)];
        // Until every page of memory was used once: a new one costs a page fault, which no server has for long.
        commits(&compute, trees, 0, 0, 1, &Barrier::new(1));
        let mut first = ROUND * ROUNDS;
        for threads in [1, 2] {
            let (begin_lsn, _, _) = compute.positions();
            let start = Barrier::new(threads as usize);
            let spent: Spent = std::thread::scope(|scope| {
                let compute = &compute;
                let start = &start;
                let run = |thread| scope.spawn(move || commits(compute, trees, first, thread, threads, start));
                let workers: Vec<_> = (0..threads).map(run).collect();
                let all = workers.into_iter().map(|worker| worker.join().expect("no panic"));
                all.reduce(|one, other| Spent { cpu: one.cpu + other.cpu, clock: one.clock.max(other.clock) })
                    .expect("one thread at least")
            });
            let count = threads * ROUND * ROUNDS;
            first += count;
            let bytes = compute.positions().0.since(begin_lsn) as f64 / count as f64;
            println!(
                "{name}, {threads} threads: {:.0} k commits/s; {:.2} us of CPU and {bytes:.0} log bytes a commit",
                count as f64 / spent.clock.as_secs_f64() / 1e3,
                spent.cpu.as_secs_f64() * 1e6 / count as f64,
            );
        }
        runtime.block_on(compute.shutdown()).expect("shutdown");
    }
}

/// The cost of committing, without preparing the commits.
struct Spent {
    cpu: Duration,
    clock: Duration,
}

/// Commits, in rounds that all threads start together. Rows of the history ascend over all threads, from `first`.
fn commits(
    compute: &Arc<Compute>,
    trees: [TreeId; 4],
    first: u64,
    thread: u64,
    threads: u64,
    start: &Barrier,
) -> Spent {
    let [accounts, tellers, branches, history] = trees;
    let mut state = first + 17 + thread;
    let mut spent = Spent { cpu: Duration::ZERO, clock: Duration::ZERO };
    for round in 0..ROUNDS {
        let ready: Vec<BareCommit> = (0..ROUND)
            .map(|number| {
                let serial = first + (round * ROUND + number) * threads + thread;
                let random = random(&mut state);
                let mut row = vec![7; 92];
                row[..8].copy_from_slice(&serial.to_le_bytes());
                let row = Bytes::from(row);
                BareCommit::new([
                    (accounts, key(random % ACCOUNTS), row.clone()),
                    (tellers, key(random % TELLERS), row.clone()),
                    (branches, key(random % BRANCHES), row),
                    (history, key(1 << 60 | serial), Bytes::from_static(&[1; 40])),
                ])
            })
            .collect();
        start.wait();
        let cpu = thread_cpu();
        let clock = Instant::now();
        for commit in &ready {
            commit.run(compute).expect("the commit goes through");
        }
        spent.cpu += thread_cpu() - cpu;
        spent.clock += clock.elapsed();
    }
    spent
}

fn key(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}
