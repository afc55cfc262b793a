//! Tests on a server that has only this service.

mod hypothetical_indexes;
mod index_advisor;

use std::sync::Arc;

use alluvium_compute::testing::empty_store;
use alluvium_session::{Server, testing};

use crate::AdvisorService;

pub(crate) fn server_with_clock(clock: Arc<dyn Fn() -> i64 + Send + Sync>) -> Arc<Server> {
    let directory = tempfile::tempdir().expect("a temporary directory").keep();
    Arc::new(testing::open(empty_store(), &directory, clock).with_service(AdvisorService::default()))
}

fn server() -> Arc<Server> {
    server_with_clock(Arc::new(|| 0))
}
