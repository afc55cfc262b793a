//! Set-up and measurement for both benchmarks.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::store::{Store, TransactionOptions};
use alluvium_compute::testing::{MemoryLog, ReplayPages};
use alluvium_compute::{BackpressureConfig, Compute, ComputeConfig};
use alluvium_storage::{BranchId, TreeId};

pub fn start_compute(log: MemoryLog, memory_bytes: usize) -> (tokio::runtime::Runtime, Arc<Compute>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.expect("a runtime");
    let log = Arc::new(log);
    let pages = Arc::new(ReplayPages::new(log.clone()));
    let config = ComputeConfig {
        backpressure: BackpressureConfig::OFF,
        branch: BranchId(1),
        memory_bytes,
        transaction_limit_bytes: 64 << 20,
        ..ComputeConfig::new(BranchId(1), 0)
    };
    let compute = runtime.block_on(Compute::start(config, log, pages)).expect("start");
    (runtime, compute)
}

pub fn load(compute: &Arc<Compute>, rows: u64) -> TreeId {
    let transaction = compute.begin(TransactionOptions::default(), Arc::default()).expect("begin");
    let statement = transaction.begin_statement().expect("statement");
    let tree = transaction.create_tree().expect("create");
    let mut loader = transaction.bulk_load(tree).expect("load");
    for row in 0..rows {
        loader.push(&row.to_be_bytes(), &[7; 92]).expect("push");
    }
    loader.finish().expect("finish");
    statement.finish();
    transaction.commit().expect("commit");
    tree
}

/// Cheap, and the same in every run.
pub fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *state >> 33
}

/// CPU time of this thread: what a busy machine does not distort.
pub fn thread_cpu() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: writes the structure that it is given.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
