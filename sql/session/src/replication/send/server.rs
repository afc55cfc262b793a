//! The replication slots of a server: their maintenance and their status.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Interrupt;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_decoding::slots::{Databases, SlotStatus, Slots};
use alluvium_settings::Settings;
use alluvium_types::functions::system::replication::SlotEntry;

use crate::Server;

impl Server {
    /// The same with replication slots. [`Server::maintain_slots`] must then be called once a second.
    pub fn with_slots(self, slots: Arc<Slots>) -> Self {
        Self { slots: Some(slots), ..self }
    }

    pub(super) fn slots(&self) -> Result<&Arc<Slots>> {
        self.slots.as_ref().ok_or_else(|| SqlError::unsupported("logical decoding in a store without a log"))
    }

    pub(crate) fn show_slot_limits(&self, settings: &mut Settings) {
        if let Some(slots) = &self.slots {
            settings.overwrite("max_replication_slots", &slots.config().max_slots.to_string());
            settings.overwrite("max_slot_wal_keep_size", &(slots.config().max_retained_bytes >> 20).to_string());
        }
    }

    pub(super) fn known_databases(&self) -> Result<Databases> {
        let as_of = self.store.durable_lsn();
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let oids = catalog.databases().map(|database| database.oid).collect();
        Ok(Databases { as_of, oids })
    }

    /// The slots of the branch, whichever compute serves them. It waits for the log service.
    pub fn slot_statuses(&self) -> Result<Vec<SlotStatus>> {
        self.slots.as_ref().map_or(Ok(Vec::new()), |slots| slots.statuses(&self.known_databases()?))
    }

    pub(crate) fn slot_entries(&self) -> Result<Vec<SlotEntry>> {
        let entry = |status: SlotStatus| SlotEntry {
            name: status.name,
            plugin: status.slot.plugin.name(),
            database: status.slot.database,
            is_temporary: status.slot.is_temporary,
            is_lost: status.slot.lost.is_some(),
            process: status.slot.holder.map(|holder| holder.process),
            restart_lsn: status.restart_lsn.0,
            confirmed_lsn: status.slot.confirmed,
            safe_bytes: status.safe_bytes,
            total_transactions: status.totals.transactions,
            total_bytes: status.totals.bytes,
        };
        Ok(self.slot_statuses()?.into_iter().map(entry).collect())
    }

    /// Runs [`Slots::maintain`], and stops the capture of all tables where no slot needs it, as in a new branch.
    pub fn maintain_slots(&self, interrupt: &Arc<Interrupt>) -> Result<()> {
        let slots = self.slots()?;
        slots.maintain(&self.known_databases()?)?;
        if self.store.is_standby() {
            return Ok(());
        }
        interrupt.set_lock_timeout_ms(1);
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        for database in catalog.databases().filter(|database| database.captures_all) {
            let mut is_needed = || slots.needs_all_tables(database.oid);
            if !is_needed()?
                && let Err(error) = self.catalogs.stop_capturing_all(database.oid, interrupt, &mut is_needed)
                && error.state() != SqlState::LOCK_NOT_AVAILABLE
            {
                return Err(error);
            }
        }
        Ok(())
    }
}
