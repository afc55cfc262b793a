//! Cancelling and terminating other sessions, and waiting for them to end.

use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_catalog::{Oid, SIGNAL_BACKEND_OID};
use alluvium_types::Datum;

use crate::{SessionActivity, SessionContext, Severity};

/// Time between two checks for the end of a session.
const POLL_MS: u64 = 10;
/// Time that the sessions of a database get to end, as in PostgreSQL. A client that has just disconnected may still have one.
const VACATE_MS: u64 = 5_000;

impl SessionContext {
    /// `pg_cancel_backend` and `pg_terminate_backend`.
    pub(crate) fn signal(&self, process: i32, reason: InterruptReason) -> Result<Datum> {
        let step = |process| self.server.step_sessions.activities().into_iter().find(|own| own.process == process);
        let find = |process| self.server.activity.session(process).or_else(|| step(process));
        let session = u32::try_from(process).ok().and_then(find);
        let Some(session) = session else {
            let message = format!("PID {process} is not a PostgreSQL backend process");
            self.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message));
            return Ok(Datum::Bool(false));
        };
        self.require_may_signal(&session, reason)?;
        session.interrupt.raise(reason);
        // It may have been this one.
        self.interrupt.check()?;
        Ok(Datum::Bool(true))
    }

    /// 42501 unless the role has the rights of the session's role or of `pg_signal_backend`.
    fn require_may_signal(&self, session: &SessionActivity, reason: InterruptReason) -> Result<()> {
        let (catalog, role) = (self.catalog()?, self.role());
        let (superuser, other) = match reason {
            InterruptReason::UserCancel => ("cancel superuser query", "query is being canceled"),
            _ => ("terminate superuser process", "process is being terminated"),
        };
        let refused = |message: String| Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        if catalog.is_superuser(session.role_oid) && !catalog.is_superuser(role) {
            return refused(format!("must be a superuser to {superuser}"));
        }
        if !catalog.acts_as(role, session.role_oid) && !catalog.acts_as(role, SIGNAL_BACKEND_OID) {
            return refused(format!("must be a member of the role whose {other} or member of pg_signal_backend"));
        }
        Ok(())
    }

    /// `pg_terminate_backend` with a time to wait for the session's end.
    pub(crate) fn terminate(&self, process: i32, wait_ms: i64) -> Result<Datum> {
        let wait_ms = u64::try_from(wait_ms)
            .map_err(|_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative"))?;
        let signalled = self.signal(process, InterruptReason::Shutdown)?;
        if wait_ms == 0 || self.await_end(wait_ms, |session| session.process.cast_signed() == process)? == 0 {
            return Ok(signalled);
        }
        let message = format!("backend with PID {process} did not terminate within {wait_ms} milliseconds");
        self.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message));
        Ok(Datum::Bool(false))
    }

    /// Waits for the sessions of a database to end, terminating them if `force`. Returns how many remain.
    pub(crate) fn vacate(&self, database: Oid, force: bool) -> Result<usize> {
        if force {
            let mut sessions = self.server.activity.sessions();
            sessions.retain(|session| session.database_oid == database);
            sessions.iter().try_for_each(|session| self.require_may_signal(session, InterruptReason::Shutdown))?;
            sessions.iter().for_each(|session| session.interrupt.raise(InterruptReason::Shutdown));
        }
        self.await_end(VACATE_MS, |session| session.database_oid == database)
    }

    fn await_end(&self, wait_ms: u64, is_awaited: impl Fn(&SessionActivity) -> bool) -> Result<usize> {
        let remaining = || self.server.activity.sessions().iter().filter(|session| is_awaited(session)).count();
        for _ in 0..wait_ms.div_ceil(POLL_MS) {
            if remaining() == 0 {
                break;
            }
            self.interrupt.check()?;
            blocking::sleep(Duration::from_millis(POLL_MS));
        }
        Ok(remaining())
    }
}
