//! [`StepSession`]: a session of a table's owner that runs steps, with `pg_catalog` as its search path.
//!
//! It waits for no lock, and gives way to a transaction that waits for one of its own. `pg_stat_activity` shows it, but it is not in
//! the activity table: it counts against no connection limit, and keeps neither the server from suspending nor a database from being dropped.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::Oid;
use alluvium_ddl::{DdlContext, count_pending, run_vector_step};
use alluvium_monitoring::activity::{LAST_CLIENT_PROCESS, SessionActivity};
use alluvium_session::{Server, Session};
use alluvium_vector::Step;
use parking_lot::Mutex;

use crate::service::MaintenanceService;

/// The maximum number of concurrent maintenance sessions. No further session is opened beyond it.
pub(super) const MAX_SESSIONS: u32 = 256;
/// The time after which a step is cancelled. Only a function in an index can take so long.
pub(super) const STEP_TIMEOUT_US: i64 = 30_000_000;
/// The time for which a step may make other transactions wait. Most steps end within it, so the locks are seldom listed.
const GRACE_US: i64 = 100_000;

/// The state by which an open maintenance session is supervised.
struct Watched {
    interrupt: Arc<Interrupt>,
    /// The interrupt of the writer or the background task that waits for the session.
    caller: Arc<Interrupt>,
    /// The session's activity, or `None` while the session is being opened.
    activity: Option<Arc<SessionActivity>>,
    /// The start time of the session's last step.
    since_us: i64,
    timeout_us: i64,
    /// Whether the session was interrupted because a transaction was waiting for it.
    has_yielded: bool,
}

/// The OIDs by which an index is found in a server.
#[derive(Clone, Copy)]
pub(super) struct IndexAddress {
    pub(super) database: Oid,
    pub(super) table: Oid,
    pub(super) index: Oid,
}

/// A server's open sessions for vector index maintenance, by process number.
#[derive(Default)]
pub(crate) struct StepSessions(Mutex<BTreeMap<u32, Watched>>);

impl StepSessions {
    /// Returns the `pg_stat_activity` rows of the open sessions.
    pub(crate) fn activities(&self) -> Vec<Arc<SessionActivity>> {
        self.0.lock().values().filter_map(|watched| watched.activity.clone()).collect()
    }

    /// Ends the steps that take too long, that hold up a transaction, or whose callers have been interrupted.
    pub(super) fn supervise(&self, server: &Server) {
        let now_us = (server.clock)();
        let is_beyond_grace = |watched: &Watched| now_us - watched.since_us > GRACE_US;
        let may_block = self.0.lock().values().any(is_beyond_grace);
        let locks = if may_block { server.store.locks(None) } else { Vec::new() };
        for (process, watched) in self.0.lock().iter_mut() {
            let is_late = now_us - watched.since_us > watched.timeout_us;
            let is_blocking = is_beyond_grace(watched) && locks.iter().any(|lock| lock.blocked_by.contains(process));
            watched.has_yielded |= is_blocking && !is_late;
            if is_late || is_blocking || watched.caller.reason().is_some() {
                // A function could catch a cancellation.
                watched.interrupt.raise(InterruptReason::Shutdown);
            }
        }
    }
}

/// The entry of a session in [`StepSessions`], which is removed when this is dropped.
struct Registration(Arc<Server>, Arc<Interrupt>);

impl Registration {
    fn with_entry<T>(&self, access: impl FnOnce(&mut Watched) -> T) -> T {
        access(
            MaintenanceService::of(&self.0)
                .step_sessions
                .0
                .lock()
                .get_mut(&self.1.process())
                .expect("a session is registered until its end"),
        )
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        MaintenanceService::of(&self.0).step_sessions.0.lock().remove(&self.1.process());
    }
}

/// A session that runs the maintenance steps of one vector index. It must not be used after an error or `Step::Busy`.
pub(super) struct StepSession {
    /// The session. It is dropped first, because its process number must not be reused while it holds locks.
    session: Session,
    registration: Registration,
    table: Oid,
    index: Oid,
}

impl StepSession {
    /// Opens a session in which each step may take `timeout_us`. Returns `None` if the index has been dropped, or too
    /// many sessions are open.
    pub(super) fn open(
        server: &Arc<Server>,
        target: IndexAddress,
        caller: &Arc<Interrupt>,
        timeout_us: i64,
    ) -> Result<Option<Self>> {
        let IndexAddress { database, table, index } = target;
        let catalog = server.catalogs.committed(database)?;
        let Some(indexed) = catalog.table(table) else { return Ok(None) };
        let Some(stepped) = indexed.indexes.iter().find(|known| known.oid == index) else { return Ok(None) };
        let since_us = (server.clock)();
        let registration = {
            let mut open = MaintenanceService::of(server).step_sessions.0.lock();
            let free =
                (1..=MAX_SESSIONS).map(|at| LAST_CLIENT_PROCESS + at).find(|process| !open.contains_key(process));
            let Some(process) = free else { return Ok(None) };
            let interrupt = Arc::new(Interrupt::of_process(process));
            let caller = caller.clone();
            let registration = Registration(server.clone(), interrupt.clone());
            open.insert(
                process,
                Watched { interrupt, caller, activity: None, since_us, timeout_us, has_yielded: false },
            );
            registration
        };
        let Some(session) = server.background_session(database, indexed.owner, registration.1.clone())? else {
            return Ok(None);
        };
        let schema = catalog.schema_name(indexed.schema).unwrap_or_default();
        session.context().begin_activity(&format!("steps of vector index {schema}.{}", stepped.name));
        registration.with_entry(|watched| watched.activity = Some(session.context().activity.clone()));
        Ok(Some(Self { session, registration, table, index }))
    }

    /// Runs and commits one step. It is [`Step::Busy`] if it has given way to another transaction.
    pub(super) fn step(&mut self) -> Result<Step> {
        let table = self.table;
        let index = self.index;
        match self.transact(|context| run_vector_step(context, table, index)) {
            Err(_) if self.registration.with_entry(|watched| watched.has_yielded) => Ok(Step::Busy),
            outcome => outcome,
        }
    }

    /// Returns whether the index has more than `entries` pending entries.
    pub(super) fn has_more_pending_than(&mut self, entries: usize) -> Result<bool> {
        let table = self.table;
        let index = self.index;
        Ok(self.transact(|context| count_pending(context, table, index, entries + 1))? > entries)
    }

    fn transact<T>(&mut self, run: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        let Registration(server, interrupt) = &self.registration;
        let now_us = (server.clock)();
        self.registration.with_entry(|watched| watched.since_us = now_us);
        let _waits = supervision::interruptible(interrupt);
        let outcome = supervision::supervise(interrupt, || {
            let result = self.session.runner()?.with_ddl(run)?;
            self.session.take_notices();
            self.session.end_statement_group().map(|()| result)
        });
        if outcome.is_err() && interrupt.ends_session() {
            return Err(SqlError::new(SqlState::QUERY_CANCELED, "the step took too long or was interrupted"));
        }
        outcome
    }
}
