//! Warm lookups at a snapshot, and TPC-B-like commits through the sequencer into a log that forgets them.
//!
//! `cargo bench -p alluvium-compute --bench engine`. Plain figures, one line each; compare within one run.

#![allow(clippy::disallowed_methods)]

mod common;

use std::sync::Arc;
use std::time::{Duration, Instant};

use alluvium_base::store::{
    Interrupt, IsolationLevel, RowLockMode, Store, Transaction, TransactionOptions, WaitPolicy,
};
use alluvium_compute::Compute;
use alluvium_compute::testing::MemoryLog;
use alluvium_storage::TreeId;
use bytes::Bytes;

use self::common::{load, random, start_compute, thread_cpu};

const ROWS: u64 = 1_000_000;
const LOOKUPS: u64 = 3_000_000;
const RUN: Duration = Duration::from_secs(3);

fn main() {
    let (runtime, compute) = start_compute(MemoryLog::slow(Duration::from_millis(1)), 768 << 20);

    let accounts = load(&compute, ROWS);
    let tellers = load(&compute, 100);
    let branches = load(&compute, 10);
    let history = load(&compute, 1);

    lookups(&compute, accounts);
    for (name, locks) in [("writes and commit", false), ("reads, locks, writes, commit", true)] {
        for threads in [1, 2] {
            let began = Instant::now();
            let (done, cpu): (Vec<u64>, Vec<Duration>) = std::thread::scope(|scope| {
                let workers: Vec<_> = (0..threads)
                    .map(|number| {
                        let compute = &compute;
                        let trees = [accounts, tellers, branches, history];
                        scope.spawn(move || tpcb(compute, trees, number, locks))
                    })
                    .collect();
                workers.into_iter().map(|worker| worker.join().expect("no panic")).unzip()
            });
            let done = done.iter().sum::<u64>() as f64;
            let cpu = cpu.iter().sum::<Duration>().as_secs_f64();
            let rate = done / began.elapsed().as_secs_f64() / 1e3;
            let cost = cpu / done * 1e6;
            println!(
                "tpc-b-like ({name}), {threads} threads: {rate:.0} k transactions/s, {cost:.2} us of their CPU each"
            );
        }
    }
    runtime.block_on(compute.shutdown()).expect("shutdown");
}

fn key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

fn begin(compute: &Arc<Compute>, interrupt: &Arc<Interrupt>) -> Arc<dyn Transaction> {
    let options = TransactionOptions { isolation: IsolationLevel::ReadCommitted, read_only: false };
    compute.begin(options, interrupt.clone()).expect("begin")
}

fn lookups(compute: &Arc<Compute>, tree: TreeId) {
    let transaction = begin(compute, &Arc::default());
    let statement = transaction.begin_statement().expect("statement");
    let mut state = 1;
    for round in 0..2 {
        let began = Instant::now();
        let cpu_before = thread_cpu();
        let mut bytes = 0;
        for _ in 0..LOOKUPS {
            let found = statement.get(tree, &key(random(&mut state) % ROWS)).expect("get");
            bytes += found.expect("it exists").len();
        }
        assert_eq!(bytes as u64, LOOKUPS * 92);
        let rate = LOOKUPS as f64 / began.elapsed().as_secs_f64();
        let cost = (thread_cpu() - cpu_before).as_nanos() as f64 / LOOKUPS as f64;
        println!("warm lookups, 1 thread, round {round}: {:.2} M/s, {cost:.0} ns of CPU each", rate / 1e6);
    }
}

fn tpcb(compute: &Arc<Compute>, trees: [TreeId; 4], thread: u64, locks: bool) -> (u64, Duration) {
    let cpu_before = thread_cpu();
    let [accounts, tellers, branches, history] = trees;
    let interrupt = Arc::new(Interrupt::default());
    let mut state = thread + 1;
    let began = Instant::now();
    let mut done = 0_u64;
    // Rows of history are a thread's own.
    let unique = (began.elapsed().as_nanos() as u64) << 20 | thread << 56 | u64::from(locks) << 55;
    while !done.is_multiple_of(64) || began.elapsed() < RUN {
        let transaction = begin(compute, &interrupt);
        let number = random(&mut state);
        for (tree, row) in [(accounts, number % ROWS), (tellers, number % 100), (branches, number % 10)] {
            let statement = transaction.begin_statement().expect("statement");
            let mut value = vec![7; 92];
            value[..8].copy_from_slice(&done.to_le_bytes());
            if locks {
                statement.get(tree, &key(row)).expect("get").expect("it exists");
                statement.lock_row(tree, &key(row), RowLockMode::Exclusive, WaitPolicy::Block).expect("no cycle");
            }
            statement.put(tree, &key(row), Bytes::from(value)).expect("put");
            statement.finish();
        }
        let statement = transaction.begin_statement().expect("statement");
        statement.put(history, &key(unique + done), Bytes::from_static(&[1; 40])).expect("put");
        statement.finish();
        transaction.commit().expect("commit").expect("wrote");
        done += 1;
    }
    (done, thread_cpu() - cpu_before)
}
