//! The store of the SQL crates' tests: the real engine, over a log and page servers in memory.

use std::sync::{Arc, LazyLock};

use alluvium_base::store::{Direction, KeyRange, Store, TransactionOptions};
use alluvium_storage::{BranchId, TreeId};
use bytes::Bytes;
use tokio::runtime::{Builder, Runtime};

use super::{MemoryLog, ReplayPages};
use crate::compute::Compute;
use crate::config::{ComputeConfig, TestAids};

/// The memory limit of one store. Most of it is never touched.
const MEMORY_BYTES: usize = 256 << 20;

/// The runtime of the background tasks of all stores, so that a test needs no runtime of its own.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(2).enable_time().build().expect("a runtime starts"));

/// Starts a primary on an empty log, with all [`TestAids`]. The primary stops when the result is dropped.
///
/// The store blocks the calling thread. An asynchronous test therefore needs a runtime with several threads.
pub fn empty_store() -> Arc<dyn Store> {
    store_on(Arc::default())
}

/// Starts a primary like that of [`empty_store`] at the end of `log`. An earlier store on that log can no longer write.
pub fn store_on(log: Arc<MemoryLog>) -> Arc<dyn Store> {
    start(log, TestAids { commits_wait_for_log: true, provokes_read_ahead: true, provokes_relinking: true })
}

/// Starts a primary on an empty log that reports no cache miss unless it has one.
pub fn store_without_provoked_misses() -> Arc<dyn Store> {
    start(Arc::default(), TestAids { commits_wait_for_log: true, ..TestAids::default() })
}

fn start(log: Arc<MemoryLog>, test_aids: TestAids) -> Arc<dyn Store> {
    let config = ComputeConfig {
        spill_directory: Some(std::env::temp_dir()),
        publishes_metrics: false,
        test_aids,
        ..ComputeConfig::new(BranchId(1), MEMORY_BYTES)
    };
    let pages = Arc::new(ReplayPages::new(log.clone()));
    let started = crate::blocking::blocking(|| RUNTIME.block_on(Compute::start(config, log, pages)));
    started.expect("a compute starts on a log in memory")
}

/// Returns the keys and values that a new snapshot shows in a tree, in the order of the keys.
pub fn committed_rows(store: &dyn Store, tree: TreeId) -> Vec<(Bytes, Bytes)> {
    let transaction = store.begin(TransactionOptions::default(), Arc::default()).expect("a transaction begins");
    let statement = transaction.begin_query().expect("a statement begins");
    let mut cursor = statement.scan(tree, KeyRange::ALL, Direction::Forward).expect("the tree is readable");
    let mut rows = Vec::new();
    while cursor.advance().expect("the tree is readable") {
        rows.push((Bytes::copy_from_slice(cursor.key()), Bytes::copy_from_slice(cursor.value())));
    }
    rows
}
