//! Servers with all services.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::Store;
use alluvium_session::Server;

use crate::assembly::{ServiceOptions, with_services};

/// [`Server::open`] with all services and their default options.
pub fn open_server(
    store: Arc<dyn Store>,
    temporary: PathBuf,
    clock: Arc<dyn Fn() -> i64 + Send + Sync>,
) -> Result<Server> {
    Ok(with_services(Server::open(store, temporary, clock)?, ServiceOptions::default()))
}

/// A server on a store, with a clock that stands at zero.
pub fn server(store: Arc<dyn Store>, temporary: &Path) -> Arc<Server> {
    Arc::new(with_services(
        alluvium_session::testing::open(store, temporary, Arc::new(|| 0)),
        ServiceOptions::default(),
    ))
}
