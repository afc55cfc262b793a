//! Tests on a server that has only this service.

mod auto_analyze;
mod order_indexes;

use std::sync::Arc;

use alluvium_compute::testing::empty_store;
use alluvium_session::{Server, testing};

use crate::MaintenanceService;

pub(crate) fn server_with_clock(clock: Arc<dyn Fn() -> i64 + Send + Sync>) -> Arc<Server> {
    let directory = tempfile::tempdir().expect("a temporary directory").keep();
    Arc::new(testing::open(empty_store(), &directory, clock).with_service(MaintenanceService::default()))
}
