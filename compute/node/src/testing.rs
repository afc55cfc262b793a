//! A server with all services, for tests.

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::Store;
use alluvium_session::Server;

use crate::{ServiceOptions, with_services};

/// [`Server::open`] with all services and their default options.
pub fn open_server(
    store: Arc<dyn Store>,
    temporary: PathBuf,
    clock: Arc<dyn Fn() -> i64 + Send + Sync>,
) -> Result<Server> {
    Ok(with_services(Server::open(store, temporary, clock)?, ServiceOptions::default()))
}
