//! The functions of sequences.

use std::sync::Arc;

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Privilege, Relation, Sequence};
use alluvium_types::functions::system::information::SequencePosition;

use crate::Effect;
use crate::context::SessionContext;

pub(crate) fn sequence(context: &SessionContext, oid: u32) -> Result<Arc<alluvium_catalog::Sequence>> {
    let catalog = context.catalog()?;
    match catalog.relation_by_oid(oid) {
        Some(Relation::Sequence(sequence)) => Ok(sequence),
        Some(other) => Err(other.cannot_open()),
        None => Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
    }
}

pub(crate) fn position_of(context: &SessionContext, sequence: &Sequence) -> Result<SequencePosition> {
    if is_temporary_oid(sequence.oid) {
        return Ok(context.connection.changes.lock().temporary().sequences.position(sequence));
    }
    let store = &*context.server.store;
    let counters = context.catalog()?.counters();
    match context.transaction().filter(|transaction| store.is_standby() || transaction.reads_history()) {
        Some(transaction) => sequence.logged_position(store, &*transaction.begin_query()?, counters),
        None => context.server.catalogs.sequences().position(store, counters, sequence),
    }
}

/// Locks and returns a sequence whose position is about to change. ALTER SEQUENCE copies the position, so a value drawn
/// concurrently with it would be drawn again.
fn locked_sequence(context: &SessionContext, oid: u32) -> Result<Arc<Sequence>> {
    if !is_temporary_oid(oid)
        && let Some(transaction) = context.transaction()
    {
        transaction.lock_table(context.lock_space | u64::from(oid), TableLockMode::RowExclusive, WaitPolicy::Block)?;
    }
    sequence(context, oid)
}

pub(crate) fn nextval(context: &SessionContext, oid: u32) -> Result<i64> {
    let sequence = locked_sequence(context, oid)?;
    let catalog = context.catalog()?;
    if is_temporary_oid(oid) {
        return context
            .connection
            .changes
            .lock()
            .temporary()
            .sequences
            .nextval(&sequence, &mut context.connection.sequences.lock());
    }
    context.require_writable("nextval()")?;
    context.before_effect(Effect::Nextval)?;
    let server = &context.server;
    let mut session = context.connection.sequences.lock();
    server.catalogs.sequences().nextval(&*server.store, catalog.counters(), &sequence, &mut session)
}

/// Moves a sequence to a position, and returns its value. The caller must have checked the privilege.
pub fn setval(context: &SessionContext, oid: u32, position: SequencePosition) -> Result<i64> {
    let sequence = locked_sequence(context, oid)?;
    let catalog = context.catalog()?;
    if is_temporary_oid(oid) {
        return context.connection.changes.lock().temporary().sequences.setval(
            &sequence,
            position,
            &mut context.connection.sequences.lock(),
        );
    }
    context.require_writable("setval()")?;
    // Each call writes to the log, outside the transaction.
    context.interrupt.await_budget(Need::Log)?;
    context.before_effect(Effect::Setval)?;
    let server = &context.server;
    let mut session = context.connection.sequences.lock();
    server.catalogs.sequences().setval(&*server.store, catalog.counters(), &sequence, position, &mut session)
}

/// Fails with 42501 unless the role has one of these privileges on a sequence.
pub(crate) fn require_on_sequence(context: &SessionContext, oid: u32, enough: &[Privilege]) -> Result<()> {
    context.catalog()?.require_one_of(context.role(), oid, enough)
}
