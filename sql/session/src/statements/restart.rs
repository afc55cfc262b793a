//! Statements that give up their thread to wait for a lock, and then run again: see [`alluvium_base::suspension`].
//!
//! An *attempt* that is suspended keeps its locks, its plan, its snapshot and its timestamps, and loses its writes and its rows.
//! So the next attempt comes to the same request, and from there on it is a statement that has waited in place.
//!
//! No side effect is repeated. `nextval` gives the values of the earlier attempts again. Anything else that has one, or might
//! have one, first calls `Suspension::forbid`: routines, triggers, notices, `random`, and most functions of the session. Later waits
//! then suspend the fiber, or keep the thread. The clock and new UUIDs are read anew, which no client can tell from a slower first attempt.
//!
//! DDL and COPY are suspended only before they have read or written a row, and then start from the beginning.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Oid;
use alluvium_executor::Execution;
use alluvium_syntax::ast::{Ddl, Execute, ObjectKind, ParsedStatement};
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;

use super::prepared::is_plannable;
use super::simple::Unstarted;
use crate::{Fetched, Prepared, RowSink, Session, SessionContext};

/// Suspensions of one statement. This and the next two bound the work that is repeated.
const MAX_SUSPENSIONS: u32 = 8;
/// Lock requests and values of sequences after which an attempt waits in place.
const MAX_REQUESTS: u32 = 1024;
/// The estimated cost of a plan that is run again: some tens of thousands of rows.
pub(super) const MAX_COST: f64 = 500.0;

/// The state of a session's statement between its attempts.
#[derive(Default)]
pub(crate) struct Restart {
    pub(super) is_enabled: bool,
    suspensions: u32,
    /// The execution, if the statement had its table locks, and whether it ran as point work. Its plan is in its portal.
    pub(super) execution: Option<(Execution, bool)>,
    pub(super) unstarted: Option<Unstarted>,
    /// The values of the arguments of an EXECUTE, and its statement.
    executed: Option<(Arc<[Datum]>, Arc<Prepared>)>,
    /// The beginning of the first fetch, so that the statistics count the waits.
    pub(super) begun_us: Option<i64>,
}

/// The values that the attempts of a statement have taken from sequences, in order.
#[derive(Default)]
pub(crate) struct DrawnValues {
    values: Vec<(Oid, i64)>,
    /// The number of those that the running attempt has had.
    used: usize,
}

impl Session {
    /// Lets [`Session::run_repeated`], [`Session::run_statement`] and the fetches fail with [`SqlError::suspended`]. The caller
    /// then forgets the rows of that call, awaits `Interrupt::lock_granted`, and repeats the call. [`Session::resume_statement`] repeats
    /// `run_statement`.
    pub fn suspend_lock_waits(&mut self) {
        self.restart.is_enabled = true;
    }

    /// Whether a portal's point work might request a lock when it can no longer be suspended.
    pub fn may_lock_late(&self, portal: &str) -> bool {
        let Some(portal) = self.portals.get(portal) else { return false };
        match portal.prepared.parsed.as_ref().map(|parsed| &parsed.ast) {
            _ if self.restart.suspensions > 0 => true,
            Some(ast) if is_plannable(ast) && self.may_await_snapshot() => true,
            Some(ast) if is_plannable(ast) => {
                let generic = || portal.prepared.generic_plan(&self.context, &self.context.catalog_at_hand()?);
                let plan = portal.plan.clone().or_else(generic);
                plan.is_none_or(|plan| plan.locks_rows || plan.planned.plan.calls_volatile())
            }
            _ => self.commit_may_lock(),
        }
    }

    /// Whether the commit of the transaction might request a lock.
    pub fn commit_may_lock(&self) -> bool {
        self.context.may_have_written()
    }

    /// The text of a statement, if binding it begins the transaction and might request a lock.
    pub fn text_of_locking_bind(&self, statement: &str) -> Option<String> {
        let prepared = self.named_statement(statement).ok()?.prepared;
        prepared.has_custom_parameters().then(|| prepared.text().to_owned())
    }

    /// Runs work that is repeated if a lock wait suspends it.
    #[inline]
    pub(crate) fn attempt<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.restart.is_enabled && self.restart.suspensions < MAX_SUSPENSIONS {
            self.context.interrupt.suspension.allow(MAX_REQUESTS);
        }
        let outcome = work(self);
        if outcome.as_ref().is_err_and(SqlError::is_suspended) {
            self.prepare_next_attempt()?;
        } else {
            self.end_attempts();
        }
        outcome
    }

    /// The first fetch of a portal with SQL's EXECUTE. The arguments are evaluated once, before the first attempt.
    pub(super) fn execute_sql(
        &mut self,
        portal: &str,
        execute: &Execute,
        parsed: &ParsedStatement,
        limit: &mut u64,
        sink: &mut dyn RowSink,
    ) -> Result<Fetched> {
        self.check_acceptable(Some(&parsed.ast))?;
        let (values, prepared) = if let Some(executed) = self.restart.executed.take() {
            executed
        } else {
            let named = self.named_statement(&execute.name.name)?;
            let values = self.runner()?.execute_values(&named.prepared, execute, parsed)?;
            let own = self.portals.get_mut(portal).expect("still there");
            (own.runs, own.executed) = (Some(named.runs), Some(Box::new((named.prepared.clone(), values.clone()))));
            (values, named.prepared)
        };
        let fetched = self.attempt(|session| session.first_fetch(portal, &prepared, values.clone(), limit, sink));
        if fetched.as_ref().is_err_and(SqlError::is_suspended) {
            self.restart.executed = Some((values, prepared));
        }
        fetched
    }

    #[cold]
    fn prepare_next_attempt(&mut self) -> Result<()> {
        self.context.interrupt.suspension.forbid();
        self.context.drawn.lock().used = 0;
        self.restart.suspensions += 1;
        self.restart.execution.as_mut().map_or(Ok(()), |(execution, _)| execution.restart())
    }

    /// Forgets the attempts of a statement, and releases a lock that the last one has not claimed.
    pub(crate) fn end_attempts(&mut self) {
        let suspension = &self.context.interrupt.suspension;
        suspension.forbid();
        drop(suspension.take());
        if self.restart.suspensions > 0 {
            self.restart = Restart { is_enabled: true, ..Restart::default() };
        }
        let mut drawn = self.context.drawn.lock();
        drawn.values.clear();
        drawn.used = 0;
    }
}

impl SessionContext {
    /// The value of a sequence that an earlier attempt got at this point, or else a new one.
    pub(crate) fn draw(&self, sequence: Oid, nextval: impl FnOnce() -> Result<i64>) -> Result<i64> {
        let may_suspend = self.interrupt.suspension.spend();
        let DrawnValues { values, used } = &mut *self.drawn.lock();
        if let Some(&(_, value)) = values.get(*used).filter(|(oid, _)| *oid == sequence) {
            *used += 1;
            self.sequences.lock().note_value(sequence, value);
            return Ok(value);
        }
        // An attempt that has taken another course must not get lower values later.
        values.truncate(*used);
        let value = nextval()?;
        if may_suspend {
            values.push((sequence, value));
            *used += 1;
        }
        Ok(value)
    }
}

/// Whether DDL only looks up names before its first lock, and runs in one transaction.
pub(crate) fn begins_with_lock(statement: &Ddl) -> bool {
    let locks_relation = match statement {
        Ddl::Drop(objects) => matches!(objects.kind, ObjectKind::Table | ObjectKind::View | ObjectKind::Index),
        other => matches!(other, Ddl::AlterTable(_) | Ddl::CreateIndex(_) | Ddl::Truncate(_)),
    };
    locks_relation && alluvium_ddl::forbidden_in_block(statement).is_none()
}

/// Whether a second attempt may call a function again. Advisory locks of the session forbid it once they are counted.
pub(crate) fn is_repeatable(function: F) -> bool {
    matches!(
        function,
        F::Nextval
            | F::IdentityNextval
            | F::CurrentUser
            | F::User
            | F::CurrentRole
            | F::SessionUser
            | F::CurrentDatabase
            | F::CurrentCatalog
            | F::CurrentSchema
            | F::CurrentSetting
            | F::PgBackendPid
            | F::TxidCurrent
            | F::PgCurrentXactId
            | F::PgAdvisoryLock
            | F::PgAdvisoryLockShared
            | F::PgAdvisoryXactLock
            | F::PgAdvisoryXactLockShared
    )
}
