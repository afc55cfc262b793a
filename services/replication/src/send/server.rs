//! The replication slots of a server: their maintenance and their status.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Interrupt;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_decoding::slots::{Databases, SlotStatus, Slots};
use alluvium_session::Server;
use alluvium_types::functions::system::replication::SlotEntry;

use crate::service::ReplicationService;

pub(super) fn slots_of(server: &Server) -> Result<&Arc<Slots>> {
    let slots = server.service::<ReplicationService>().and_then(|service| service.slots.as_ref());
    slots.ok_or_else(|| SqlError::unsupported("logical decoding on a server without replication slots"))
}

pub(super) fn known_databases(server: &Server) -> Result<Databases> {
    let as_of = server.store.durable_lsn();
    let catalog = server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    let oids = catalog.databases().map(|database| database.oid).collect();
    Ok(Databases { as_of, oids })
}

/// The slots of the branch, whichever compute serves them. It waits for the log service.
pub fn slot_statuses(server: &Server) -> Result<Vec<SlotStatus>> {
    ReplicationService::of(server)
        .slots
        .as_ref()
        .map_or(Ok(Vec::new()), |slots| slots.statuses(&known_databases(server)?))
}

pub(crate) fn slot_entries(server: &Server) -> Result<Vec<SlotEntry>> {
    let entry = |status: SlotStatus| SlotEntry {
        name: status.name,
        plugin: status.slot.plugin.name(),
        database: status.slot.database,
        is_temporary: status.slot.is_temporary,
        is_lost: status.slot.lost.is_some(),
        failover: status.slot.failover,
        process: status.slot.holder.map(|holder| holder.process),
        restart_lsn: status.restart_lsn.0,
        confirmed_lsn: status.slot.confirmed,
        safe_bytes: status.safe_bytes,
        total_transactions: status.totals.transactions,
        total_bytes: status.totals.bytes,
    };
    Ok(slot_statuses(server)?.into_iter().map(entry).collect())
}

/// Runs [`Slots::maintain`], and stops the capture of all tables where no slot needs it, as in a new branch.
pub fn maintain_slots(server: &Server, interrupt: &Arc<Interrupt>) -> Result<()> {
    let slots = slots_of(server)?;
    slots.maintain(&known_databases(server)?)?;
    if server.store.is_standby() {
        return Ok(());
    }
    interrupt.set_lock_timeout_ms(1);
    let catalog = server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    for database in catalog.databases().filter(|database| database.captures_all) {
        let mut is_needed = || slots.needs_all_tables(database.oid);
        if !is_needed()?
            && let Err(error) = server.catalogs.stop_capturing_all(database.oid, interrupt, &mut is_needed)
            && error.state() != SqlState::LOCK_NOT_AVAILABLE
        {
            return Err(error);
        }
    }
    Ok(())
}
