//! `alluvium_hold` and `alluvium_release`: a session stops a subscription at an exact position of its source.
//!
//! The applier asks the [`Monitor`] before each source transaction, under the mutex that also guards the hold. So a holder that
//! finds it idle knows that no transaction at or above its position will begin.

use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::StatementMode;
use alluvium_catalog::{Oid, Subscription};
use alluvium_session::{SessionContext, SessionExtension};
use alluvium_storage::Lsn;
use alluvium_types::Datum;

use super::is_detached;
use super::progress::progress_of;
use super::status::Monitor;
use crate::service::ReplicationService;

/// The time between two checks of the subscription's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A request to apply only the commits below a position. It ends with its session.
pub(super) struct Hold {
    process: u32,
    until: Lsn,
}

/// Marks a session that may have paused subscriptions with `alluvium_hold`. Closing the session releases them.
#[derive(Default)]
struct Holder;

impl SessionExtension for Holder {
    fn pin(&self, context: &SessionContext) -> Option<&'static str> {
        ReplicationService::of(&context.server).monitors.has_holds(context.activity.process).then_some("alluvium_hold")
    }

    fn close(&self, context: &SessionContext) {
        ReplicationService::of(&context.server).monitors.end_holds(context.activity.process);
    }
}

impl Monitor {
    /// Returns the source LSN at which `alluvium_hold` pauses the subscription, if any.
    pub fn held_at(&self) -> Option<Lsn> {
        self.hold.as_ref().map(|hold| hold.until)
    }

    /// Whether a session has paused the subscription with `alluvium_hold`.
    pub(super) fn is_held_by(&self, process: u32) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.process == process)
    }

    /// Releases a session's `alluvium_hold` on this subscription, and returns whether it had one.
    pub(super) fn release(&mut self, process: u32) -> bool {
        self.hold.take_if(|hold| hold.process == process).is_some()
    }
}

fn wrong_state(name: &str, problem: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("subscription \"{name}\" {problem}"))
}

/// Implements `alluvium_hold`, which pauses a subscription at the source LSN `until`. Without an LSN, it pauses after
/// the transaction being applied. An error releases the hold.
pub(crate) fn hold_subscription(context: &SessionContext, name: &str, until: Option<Lsn>) -> Result<Datum> {
    let oid = subscription_for(context, "alluvium_hold", 1 + usize::from(until.is_some()), name)?;
    // From now on the end of the session ends its holds.
    context.extension::<Holder>();
    let monitor = ReplicationService::of(&context.server).monitors.of(oid);
    {
        let mut monitor = monitor.lock();
        if monitor.hold.as_ref().is_some_and(|hold| hold.process != context.activity.process) {
            let message = format!("subscription \"{name}\" is held by another session");
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
        monitor.hold = Some(Hold { process: context.activity.process, until: until.unwrap_or_default() });
    }
    let reached = wait_for_hold(context, oid, name, until).inspect_err(|_| monitor.lock().hold = None)?;
    Ok(Datum::PgLsn(reached.0))
}

/// Implements `alluvium_release`. Returns whether this session had a hold on the subscription.
pub(crate) fn release_subscription(context: &SessionContext, name: &str) -> Result<Datum> {
    let monitor =
        ReplicationService::of(&context.server).monitors.of(subscription_for(context, "alluvium_release", 1, name)?);
    Ok(Datum::Bool(monitor.lock().release(context.activity.process)))
}

fn subscription_for(context: &SessionContext, function: &str, argument_count: usize, name: &str) -> Result<Oid> {
    context.catalog()?.require_built_in_call(context.role(), function, argument_count)?;
    context.refuse_during_recovery(function)?;
    let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"));
    Ok(context.catalog()?.subscription_by_name(name).ok_or_else(missing)?.oid)
}

fn wait_for_hold(context: &SessionContext, oid: Oid, name: &str, until: Option<Lsn>) -> Result<Lsn> {
    let monitor = ReplicationService::of(&context.server).monitors.of(oid);
    let begun_us = (context.server.clock)();
    loop {
        context.interrupt.check()?;
        let subscription = context.catalog()?.subscription(oid).cloned();
        let subscription = subscription.ok_or_else(|| wrong_state(name, "has been dropped"))?;
        if !monitor.lock().is_applying
            && let Some(reached) = held_position(context, &subscription, until)?
        {
            return Ok(reached);
        }
        if let Some((last, time_us)) = &monitor.lock().statistics.last_error
            && *time_us > begun_us
        {
            return Err(wrong_state(name, "has failed").with_detail(last.error.message()));
        }
        blocking::sleep(POLL_INTERVAL);
    }
}

/// Returns the subscription's position in the source's log, if it has reached `until`.
fn held_position(context: &SessionContext, subscription: &Subscription, until: Option<Lsn>) -> Result<Option<Lsn>> {
    let catalog = context.catalog()?;
    let name = &subscription.name;
    let mut progress = progress_of(&context.server, subscription.oid, StatementMode::WriteAtNewest)?;
    progress.tables.retain(|table, _| catalog.table(*table).is_some());
    let origin = progress.origin.filter(|_| progress.tables.values().all(Option::is_some));
    let origin = origin.ok_or_else(|| wrong_state(name, "has not finished its initial copy"))?;
    let Some(until) = until else { return Ok(Some(origin.lsn)) };
    if origin.last_commit >= until || progress.tables.values().flatten().any(|copied| copied.snapshot > until) {
        return Err(wrong_state(name, &format!("has already passed {until}")));
    }
    if origin.lsn < until && (!subscription.enabled || is_detached(&context.server, subscription)?) {
        return Err(wrong_state(name, "is disabled"));
    }
    Ok((origin.lsn >= until).then_some(origin.lsn))
}
