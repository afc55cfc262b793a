//! Cancelling and terminating other sessions, waiting for them to end, and `pg_sleep`.

use std::time::{Duration, Instant};

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_catalog::{Oid, SIGNAL_BACKEND_OID};
use alluvium_monitoring::activity::SessionActivity;
use alluvium_types::Datum;

use crate::context::SessionContext;
use crate::format::Severity;

/// Time between two checks for the end of a session.
const POLL_MS: u64 = 10;
/// The time to wait for the other sessions of a database to end, as in PostgreSQL. A client that has just disconnected may
/// still have a session.
const VACATE_MS: u64 = 5_000;

/// Implements `pg_cancel_backend` and `pg_terminate_backend`.
pub(crate) fn signal(context: &SessionContext, process: i32, reason: InterruptReason) -> Result<Datum> {
    let workers = || context.server.services.workers().into_iter().map(|worker| worker.activity);
    let find = || {
        let process = u32::try_from(process).ok()?;
        context.server.activity.find(process).or_else(|| workers().find(|own| own.process == process))
    };
    let mut session = find();
    if session.is_none() {
        context.server.await_gateways(&context.interrupt)?;
        session = find();
    }
    let Some(session) = session else {
        let message = format!("PID {process} is not a PostgreSQL backend process");
        context.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message));
        return Ok(Datum::Bool(false));
    };
    require_may_signal(context, &session, reason)?;
    if reason != InterruptReason::Shutdown {
        session.interrupt.raise(reason);
    } else if !context.server.terminate(&[session], &context.interrupt)? {
        let message = format!("the gateway of the backend with PID {process} has not acknowledged its termination");
        let detail = "The session cannot go on on this compute node, but it may resume on another one.";
        context.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message).with_detail(detail));
        return Ok(Datum::Bool(false));
    }
    // It may have been this one.
    context.interrupt.check()?;
    Ok(Datum::Bool(true))
}

/// Fails with 42501 unless the current role has the privileges of the session's role or of `pg_signal_backend`.
fn require_may_signal(context: &SessionContext, session: &SessionActivity, reason: InterruptReason) -> Result<()> {
    let catalog = context.catalog()?;
    let role = context.role();
    let (verb, participle, noun, plural) = match reason {
        InterruptReason::UserCancel => ("cancel", "canceled", "query", "queries"),
        _ => ("terminate", "terminated", "process", "processes"),
    };
    let refused = |detail: String| Err(alluvium_catalog::denied_action(&format!("{verb} {noun}"), detail));
    if catalog.is_superuser(session.role_oid) && !catalog.is_superuser(role) {
        return refused(format!(
            "Only roles with the SUPERUSER attribute may {verb} {plural} of roles with the SUPERUSER attribute."
        ));
    }
    if !catalog.acts_as(role, session.role_oid) && !catalog.acts_as(role, SIGNAL_BACKEND_OID) {
        return refused(format!(
            "Only roles with privileges of the role whose {noun} is being {participle} or with privileges of the \
             \"pg_signal_backend\" role may {verb} this {noun}."
        ));
    }
    Ok(())
}

/// Implements `pg_terminate_backend` with a time to wait for the session's end.
pub(crate) fn terminate(context: &SessionContext, process: i32, wait_ms: i64) -> Result<Datum> {
    let wait_ms = u64::try_from(wait_ms)
        .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative"))?;
    let signalled = signal(context, process, InterruptReason::Shutdown)?;
    if wait_ms == 0 || await_end(context, wait_ms, |session| session.process.cast_signed() == process)? == 0 {
        return Ok(signalled);
    }
    let message = format!("backend with PID {process} did not terminate within {wait_ms} milliseconds");
    context.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message));
    Ok(Datum::Bool(false))
}

/// Waits for the sessions of a database to end, terminating them if `force`. Returns how many remain.
pub(crate) fn vacate(context: &SessionContext, database: Oid, force: bool) -> Result<usize> {
    context.server.await_gateways(&context.interrupt)?;
    if force {
        let mut sessions = context.server.activity.with_parked();
        sessions.retain(|session| session.database_oid == database);
        sessions.iter().try_for_each(|session| require_may_signal(context, session, InterruptReason::Shutdown))?;
        if !context.server.terminate(&sessions, &context.interrupt)? {
            return Ok(sessions.len());
        }
    }
    await_end(context, VACATE_MS, |session| {
        session.database_oid == database && session.process != context.activity.process
    })
}

fn await_end(context: &SessionContext, wait_ms: u64, is_awaited: impl Fn(&SessionActivity) -> bool) -> Result<usize> {
    let remaining = || context.server.activity.with_parked().iter().filter(|session| is_awaited(session)).count();
    for _ in 0..wait_ms.div_ceil(POLL_MS) {
        if remaining() == 0 {
            break;
        }
        context.interrupt.check()?;
        blocking::sleep(Duration::from_millis(POLL_MS));
    }
    Ok(remaining())
}

/// Sleeps on the waker of the session's interrupt: a cancel ends it at once.
#[expect(clippy::disallowed_methods, reason = "a step of the wall clock must not change the length of a sleep")]
pub(crate) fn sleep(context: &SessionContext, seconds: f64) -> Result<Datum> {
    /// The interval between polls during the sleep. The watchdog's request to hand over a worker takes effect only at a
    /// poll.
    const POLL_INTERVAL: Duration = Duration::from_millis(200);
    if seconds.is_nan() || seconds <= 0.0 {
        return Ok(Datum::text(""));
    }
    let _wait = context.interrupt.waiting(alluvium_base::interrupt::Wait::Sleep);
    let waker = blocking::waker();
    context.interrupt.set_waker(Some(Box::new(move || waker.wake_by_ref())));
    // The conversion fails only for a sleep that would never end.
    let length = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
    let began = Instant::now();
    let result = loop {
        if let Err(error) = context.interrupt.check() {
            break Err(error);
        }
        let left = length.saturating_sub(began.elapsed());
        if left.is_zero() {
            break Ok(Datum::text(""));
        }
        blocking::park(left.min(POLL_INTERVAL));
    };
    context.interrupt.set_waker(None);
    result
}
