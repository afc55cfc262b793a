//! The creation, use and removal of slots by a session.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_catalog::Oid;
use alluvium_decoding::slots::HeldSlot;
use alluvium_decoding::{Decoder, OutputPlugin, PluginOption};
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;

use crate::{Session, SessionContext};

/// The time between two attempts at a slot that is in use.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The retries of a command that does not wait. A release takes a write to the log, and clients reconnect at once.
const RETRIES: u64 = 50;

/// The state that a session keeps between commands.
#[derive(Default)]
pub(crate) struct SessionSlots {
    temporary: Vec<Arc<HeldSlot>>,
    /// The transaction that keeps the snapshot of a new slot until the next command.
    pub(super) exporter: Option<Arc<dyn Transaction>>,
}

/// Frees a slot, unless it is a temporary one that its session still has. After a failure, maintenance does so.
pub(super) fn release(slot: Arc<HeldSlot>) {
    if let Some(Err(error)) = Arc::into_inner(slot).map(HeldSlot::release) {
        tracing::warn!(%error, "cannot store the release of a replication slot");
    }
}

impl SessionContext {
    /// 42501 unless a role may replicate.
    pub(super) fn require_replication_role(&self, role: Oid, action: &str) -> Result<()> {
        let catalog = self.server.catalogs.committed(self.database)?;
        if catalog.role(role).is_some_and(|role| role.superuser || role.replication) {
            return Ok(());
        }
        Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("must be superuser or replication role to {action}"),
        ))
    }

    /// Creates a slot, and returns its consistent point. That is the snapshot of `reader`, if one is given, which must not have a
    /// snapshot yet.
    pub(super) fn create_slot(
        &self,
        name: &str,
        plugin: OutputPlugin,
        is_temporary: bool,
        reader: Option<&Arc<dyn Transaction>>,
    ) -> Result<Lsn> {
        if self.transaction_number().is_some() || self.has_changed_catalog() {
            let message = "cannot create logical replication slot in transaction that has performed writes";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        let (slots, store) = (self.server.slots()?, &self.server.store);
        slots.keep_databases(&self.server.known_databases()?)?;
        let (slot, mut point) = slots.reserve(name, plugin, self.database, store.durable_lsn(), &self.interrupt)?;
        if plugin.needs_all_tables() {
            point = point.max(self.server.catalogs.start_capturing_all(self.database, &self.interrupt)?);
        }
        point = point.max(store.visible_lsn());
        store.block_until_durable(point)?;
        if let Some(reader) = reader {
            let _statement = reader.begin_query()?;
            let snapshot = reader.retain_snapshot()?;
            if snapshot < point {
                return Err(SqlError::internal(format!("the snapshot {snapshot} of a new slot is before {point}")));
            }
            point = snapshot;
        }
        slot.complete(point, is_temporary)?;
        if is_temporary {
            self.slots.lock().temporary.push(Arc::new(slot));
        } else {
            release(Arc::new(slot));
        }
        Ok(point)
    }

    fn any_slot(&self, name: &str) -> Result<Arc<HeldSlot>> {
        let own = self.slots.lock().temporary.iter().find(|slot| slot.name() == name).cloned();
        own.map_or_else(|| self.server.slots()?.acquire(name, &self.interrupt).map(Arc::new), Ok)
    }

    /// Repeats an attempt while it finds its slot in use.
    fn when_free<T>(&self, retries: u64, attempt: impl Fn() -> Result<T>) -> Result<T> {
        for _ in 0..retries {
            match attempt() {
                Err(error) if error.state() == SqlState::OBJECT_IN_USE => self.interrupt.check()?,
                outcome => return outcome,
            }
            blocking::sleep(RETRY_INTERVAL);
        }
        attempt()
    }

    /// Takes a slot of this database that is not lost.
    pub(super) fn acquire_slot(&self, name: &str) -> Result<Arc<HeldSlot>> {
        let slot = self.when_free(RETRIES, || self.any_slot(name))?;
        if slot.readable()?.database != self.database {
            let message = format!("replication slot \"{name}\" was not created in this database");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(slot)
    }

    pub(super) fn open_decoder(
        &self,
        slot: &HeldSlot,
        range: Range<Lsn>,
        options: &[PluginOption],
        eval: &EvalContext,
    ) -> Result<Decoder> {
        let mut decoder = Decoder::new(slot, range, options, eval)?;
        self.require_publications(&mut decoder)?;
        Ok(decoder)
    }

    pub(super) fn require_publications(&self, decoder: &mut Decoder) -> Result<()> {
        let catalog = self.server.catalogs.committed(self.database)?;
        decoder.require_publications(&catalog)
    }

    pub(super) fn drop_slot(&self, name: &str, waits: bool) -> Result<()> {
        self.when_free(if waits { u64::MAX } else { RETRIES }, || self.any_slot(name)?.remove())?;
        self.slots.lock().temporary.retain(|slot| slot.name() != name);
        Ok(())
    }

    /// Withdraws the snapshot that CREATE_REPLICATION_SLOT has exported.
    pub(super) fn end_slot_export(&self) {
        let exporter = self.slots.lock().exporter.take();
        if let Some(exporter) = exporter {
            self.end_exports();
            exporter.rollback();
        }
    }

    /// Gives up the temporary slots without waiting, as after any error in PostgreSQL.
    pub(crate) fn abandon_slots(&self) {
        self.slots.lock().temporary.clear();
    }

    /// Drops the temporary slots of a session that ends.
    pub(crate) fn close_slots(&self) {
        self.end_slot_export();
        let temporary = std::mem::take(&mut self.slots.lock().temporary);
        temporary.into_iter().for_each(release);
    }
}

impl Session {
    /// Whether [`Session::close`] waits for the log service to drop slots.
    pub fn has_temporary_slots(&self) -> bool {
        !self.context.slots.lock().temporary.is_empty()
    }
}
