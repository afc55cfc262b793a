//! The creation, use and removal of slots by a session.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_catalog::{Oid, denied_action};
use alluvium_decoding::command::NewSlot;
use alluvium_decoding::slots::HeldSlot;
use alluvium_decoding::{Decoder, PluginOption};
use alluvium_session::{Effect, SessionContext, SessionExtension, SnapshotExports};
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;
use parking_lot::Mutex;

use super::server::{known_databases, slots_of};

/// The time between two attempts at a slot that is in use.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// The number of retries for a command that does not wait for a slot. Releasing a slot takes a write to the log, and
/// clients reconnect immediately.
const RETRIES: u64 = 50;

/// The state that a session keeps between commands.
#[derive(Default)]
pub(crate) struct SessionSlots {
    temporary: Mutex<Vec<Arc<HeldSlot>>>,
    export: Mutex<Option<SlotExport>>,
}

/// The snapshot of a new slot, which other sessions can import until the next command.
struct SlotExport {
    exports: SnapshotExports,
    /// The transaction that retains the snapshot.
    exporter: Arc<dyn Transaction>,
}

impl SessionSlots {
    /// Keeps the snapshot that CREATE_REPLICATION_SLOT has exported.
    pub(super) fn keep_export(&self, exports: SnapshotExports, exporter: Arc<dyn Transaction>) {
        *self.export.lock() = Some(SlotExport { exports, exporter });
    }

    /// Releases the snapshot that CREATE_REPLICATION_SLOT exported.
    pub(super) fn end_export(&self) {
        let export = self.export.lock().take();
        if let Some(SlotExport { exports, exporter }) = export {
            drop(exports);
            exporter.rollback();
        }
    }
}

impl SessionExtension for SessionSlots {
    fn pin(&self, _: &SessionContext) -> Option<&'static str> {
        // Only a replication connection exports a snapshot, and that is pinned in any case.
        let Self { temporary, export: _ } = self;
        (!temporary.lock().is_empty()).then_some("temporary replication slots")
    }

    /// Gives up the temporary slots without waiting, as after any error in PostgreSQL.
    fn statement_failed(&self) {
        self.temporary.lock().clear();
    }

    /// Returns whether closing the session may block. Releasing a temporary slot waits for the log service.
    fn close_may_wait(&self) -> bool {
        !self.temporary.lock().is_empty()
    }

    fn close(&self, _: &SessionContext) {
        self.end_export();
        let temporary = std::mem::take(&mut *self.temporary.lock());
        temporary.into_iter().for_each(release);
    }
}

/// Releases a slot, unless it is a temporary slot that its session still holds. If the release fails, slot maintenance
/// does it later.
pub(super) fn release(slot: Arc<HeldSlot>) {
    if let Some(Err(error)) = Arc::into_inner(slot).map(HeldSlot::release) {
        tracing::warn!(%error, "cannot store the release of a replication slot");
    }
}

/// An action that needs the REPLICATION attribute.
#[derive(Clone, Copy)]
pub(super) enum ReplicationAction {
    StartSender,
    UseSlots,
}

/// Fails with 42501 unless a role may use replication.
pub(super) fn require_replication_role(context: &SessionContext, role: Oid, action: ReplicationAction) -> Result<()> {
    let catalog = context.server.catalogs.committed(context.database)?;
    if catalog.role(role).is_some_and(|role| role.superuser || role.replication) {
        return Ok(());
    }
    let (brief, full) = match action {
        ReplicationAction::StartSender => ("start WAL sender", "start a WAL sender process"),
        ReplicationAction::UseSlots => ("use replication slots", "use replication slots"),
    };
    Err(denied_action(brief, format!("Only roles with the REPLICATION attribute may {full}.")))
}

/// Creates a slot, and returns its consistent point. If `reader` is given, that point becomes its snapshot, so `reader`
/// must not have a snapshot yet.
#[expect(clippy::disallowed_methods, reason = "it passes as `Effect::SlotChange`")]
pub(super) fn create_slot(
    context: &SessionContext,
    new: &NewSlot,
    reader: Option<&Arc<dyn Transaction>>,
) -> Result<Lsn> {
    let NewSlot { ref name, plugin, is_temporary, failover } = *new;
    check_failover(is_temporary, failover)?;
    if context.transaction_number().is_some() || context.has_changed_catalog() {
        let message = "cannot create logical replication slot in transaction that has performed writes";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    let slots = slots_of(&context.server)?;
    let store = &context.server.store;
    slots.keep_databases(&known_databases(&context.server)?)?;
    context.before_effect(Effect::SlotChange)?;
    let (slot, mut point) = slots.reserve(name, plugin, context.database, store.durable_lsn(), &context.interrupt)?;
    if plugin.needs_all_tables() {
        point = point.max(context.server.catalogs.start_capturing_all(context.database, &context.interrupt)?);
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
    if failover {
        slot.set_failover(true)?;
    }
    slot.complete(point, is_temporary)?;
    if is_temporary {
        context.extension::<SessionSlots>().temporary.lock().push(Arc::new(slot));
    } else {
        release(Arc::new(slot));
    }
    Ok(point)
}

/// Executes ALTER_REPLICATION_SLOT.
pub(super) fn alter_slot(context: &SessionContext, name: &str, failover: Option<bool>) -> Result<()> {
    // The sender of a subscription that has just been disabled may still hold the slot.
    let slot = when_free(context, u64::MAX, || any_slot(context, name))?;
    let Some(failover) = failover else { return Ok(()) };
    check_failover(slot.readable()?.is_temporary, failover)?;
    context.before_effect(Effect::SlotChange)?;
    slot.set_failover(failover)
}

fn check_failover(is_temporary: bool, failover: bool) -> Result<()> {
    if is_temporary && failover {
        let message = "cannot enable failover for a temporary replication slot";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

fn any_slot(context: &SessionContext, name: &str) -> Result<Arc<HeldSlot>> {
    let own = context.extension::<SessionSlots>().temporary.lock().iter().find(|slot| slot.name() == name).cloned();
    own.map_or_else(|| slots_of(&context.server)?.acquire(name, &context.interrupt).map(Arc::new), Ok)
}

/// Repeats an attempt while it finds its slot in use.
fn when_free<T>(context: &SessionContext, retries: u64, attempt: impl Fn() -> Result<T>) -> Result<T> {
    for _ in 0..retries {
        match attempt() {
            Err(error) if error.state() == SqlState::OBJECT_IN_USE => context.interrupt.check()?,
            outcome => return outcome,
        }
        blocking::sleep(RETRY_INTERVAL);
    }
    attempt()
}

/// Takes a slot of this database that is not lost.
pub(super) fn acquire_slot(context: &SessionContext, name: &str) -> Result<Arc<HeldSlot>> {
    let slot = when_free(context, RETRIES, || any_slot(context, name))?;
    if slot.readable()?.database != context.database {
        let message = format!("replication slot \"{name}\" was not created in this database");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Ok(slot)
}

pub(super) fn open_decoder(
    context: &SessionContext,
    slot: &HeldSlot,
    range: Range<Lsn>,
    options: &[PluginOption],
    eval: &EvalContext,
) -> Result<Decoder> {
    let mut decoder = Decoder::new(slot, range, options, eval)?;
    require_publications(context, &mut decoder)?;
    Ok(decoder)
}

pub(super) fn require_publications(context: &SessionContext, decoder: &mut Decoder) -> Result<()> {
    let catalog = context.server.catalogs.committed(context.database)?;
    decoder.require_publications(&catalog)
}

#[expect(clippy::disallowed_methods, reason = "it passes as `Effect::SlotChange`")]
pub(super) fn drop_slot(context: &SessionContext, name: &str, waits: bool) -> Result<()> {
    context.before_effect(Effect::SlotChange)?;
    when_free(context, if waits { u64::MAX } else { RETRIES }, || any_slot(context, name)?.remove())?;
    context.extension::<SessionSlots>().temporary.lock().retain(|slot| slot.name() != name);
    Ok(())
}
