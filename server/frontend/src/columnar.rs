//! The columnar engine of a SQL server: its limits, and its part of the object store.

use std::sync::Arc;

use alluvium_cluster::Computes;
use alluvium_cluster::branches::effects::{Fate, OuterEffect, separate_directory};
use alluvium_columnar::{Columnar, Limits};
use alluvium_failover::HostError;
use alluvium_objects::stored_columns;
use alluvium_process::disk::free_bytes;
use alluvium_session::Server;
use alluvium_storage::local_cache::Headroom;

use crate::process::{ComputeProcess, ServerSettings};

/// The default disk space for columns, as a multiple of their memory, for a hosted branch or a disk of unknown size.
const DISK_TIMES: u64 = 32;

/// Gives a server its columnar engine, unless the settings leave no memory for one.
pub(crate) fn add_engine(
    server: Server,
    process: &ComputeProcess,
    settings: &ServerSettings<'_>,
    computes: &Computes,
) -> Result<Server, HostError> {
    let memory_bytes = settings.columnar.memory_bytes.unwrap_or(settings.operator_memory_bytes / 2);
    if memory_bytes == 0 {
        return Ok(server);
    }
    let headroom =
        Headroom::measure(&server.temporary_directory, free_bytes).filter(|_| settings.columnar.disk_bytes.is_none());
    // A process hosts many branches, so only its own compute may take a share of the disk.
    let share_bytes = headroom.as_ref().filter(|_| !settings.is_hosted).map(Headroom::cache_bytes);
    let default_bytes = share_bytes.unwrap_or(memory_bytes.saturating_mul(DISK_TIMES));
    let disk_bytes = settings.columnar.disk_bytes.unwrap_or(default_bytes);
    let limits = Limits {
        memory_bytes: usize::try_from(memory_bytes).unwrap_or(usize::MAX),
        disk_bytes: usize::try_from(disk_bytes).unwrap_or(usize::MAX),
        directory: server.temporary_directory.to_path_buf(),
        headroom,
        operator_memory: server.operator_memory.clone(),
    };
    let prefix = stored_columns::prefix(settings.branch.id, process.node.timeline.lineage().timeline);
    let stored = process.objects.clone().map(|objects| (objects.with_sink(computes.finding_sink()), prefix));
    let engine = Columnar::new(limits, stored).map_err(HostError::context("cannot start the columnar engine"))?;
    let engine = match process.node.standing(settings.branch).fate(OuterEffect::OwnStore) {
        Fate::Kept => engine,
        // A statement without the right to the store is refused before it reaches the engine.
        Fate::Separate | Fate::OnRequest | Fate::Refused => {
            engine.with_separate_exports(&separate_directory(settings.branch.id))
        }
    };
    Ok(server.with_engine(Arc::new(engine)))
}
