//! The columnar engine of a SQL server: its limits, its part of the object store, and its peers.

use std::sync::Arc;

use alluvium_cluster::Computes;
use alluvium_columnar::{Columnar, Limits};
use alluvium_failover::HostError;
use alluvium_pageserver::config::WallClock;
use alluvium_session::Server;
use alluvium_storage::stored_columns;

use crate::peers::Peers;
use crate::process::{ComputeProcess, ServerSettings};

/// Gives a server its columnar engine, unless the settings leave no memory for one.
pub(crate) fn add_engine(
    server: Server,
    process: &ComputeProcess,
    settings: &ServerSettings<'_>,
) -> Result<Server, HostError> {
    let memory_bytes = settings.columnar.memory_bytes.unwrap_or(settings.operator_memory_bytes / 2);
    if memory_bytes == 0 {
        return Ok(server);
    }
    let disk_bytes = settings.columnar.disk_bytes.unwrap_or(memory_bytes.saturating_mul(32));
    let limits = Limits {
        memory_bytes: usize::try_from(memory_bytes).unwrap_or(usize::MAX),
        disk_bytes: usize::try_from(disk_bytes).unwrap_or(usize::MAX),
        directory: server.temporary_directory.to_path_buf(),
        operator_memory: server.operator_memory.clone(),
    };
    let clients = &process.node.clients;
    let computes = Computes::new(clients.log.clone(), clients.metadata.clone(), WallClock::default());
    let prefix = stored_columns::prefix(settings.branch, process.node.timeline.lineage().timeline);
    let stored = process.objects.clone().map(|objects| (objects.with_sink(computes.finding_sink()), prefix));
    let peers = Peers {
        computes,
        branch: settings.branch,
        own_address: settings.peer_address.to_owned(),
        secret: process.secret.clone(),
        known: Default::default(),
    };
    let engine = Columnar::new(limits, stored, Some(Arc::new(peers)))
        .map_err(HostError::context("cannot start the columnar engine"))?;
    Ok(server.with_engine(Arc::new(engine)))
}
