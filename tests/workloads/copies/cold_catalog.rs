//! The first login to a new branch, while a background service of that branch is reading the catalog.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use alluvium_catalog::{CatalogManager, POSTGRES_DATABASE_OID};
use alluvium_compute::testing::{MemoryLog, ReplayPages, store_on};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_session::testing::{connect, query, server};
use alluvium_storage::BranchId;
use tokio::runtime::Builder;

use crate::harness::wait_for;

#[test]
fn a_worker_that_waits_for_the_catalog_does_not_stop_the_fetch_of_its_pages() {
    let temporary = tempfile::tempdir().unwrap();
    let log = Arc::new(MemoryLog::default());
    let mut session = connect(&server(store_on(log.clone()), temporary.path()));
    for number in 0..100 {
        query(&mut session, &format!("CREATE TABLE t{number} (id serial PRIMARY KEY)"));
    }

    let runtime = Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
    let pages = Arc::new(ReplayPages::new(log.clone()));
    let compute = runtime.block_on(Compute::start(ComputeConfig::new(BranchId(1), 64 << 20), log, pages)).unwrap();
    let catalogs = CatalogManager::open(compute).unwrap();
    let (done, outcome) = mpsc::channel();
    let metrics = runtime.metrics();
    runtime.spawn(async move {
        // This task occupies the only worker, so no other task can run or end meanwhile.
        let tasks_before = metrics.num_alive_tasks();
        std::thread::scope(|scope| {
            let service = scope.spawn(|| catalogs.committed(POSTGRES_DATABASE_OID).unwrap());
            // The service holds the catalog's lock when it starts the task that prefetches its pages.
            wait_for("the service's prefetch", || metrics.num_alive_tasks() > tasks_before);
            let was_waiting = !service.is_finished();
            catalogs.committed(POSTGRES_DATABASE_OID).unwrap();
            service.join().unwrap();
            done.send(was_waiting).unwrap();
        });
    });
    let outcome = outcome.recv_timeout(Duration::from_secs(60));
    // After a deadlock, dropping the runtime would wait for ever.
    std::mem::forget(runtime);
    assert_eq!(outcome, Ok(true));
}
