//! [`StepSession`]: a session of a table's owner that runs steps, with `pg_catalog` as its search path. It waits for no lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::Oid;
use alluvium_ddl::{DdlContext, count_pending, run_vector_step};
use alluvium_vector::Step;
use parking_lot::Mutex;

use crate::{Server, Session};

/// The greatest of the process numbers of these sessions. No client gets one, and automatic ANALYZE has the next.
const LAST_PROCESS: u32 = u32::MAX - 1;
/// The most sessions at a time. A further one is not opened.
const MAX_SESSIONS: u32 = 256;
/// The time after which a step is cancelled. Only a function in an index can take so long.
const STEP_TIMEOUT_US: i64 = 30_000_000;

/// An open session as its supervision sees it.
struct Watched {
    interrupt: Arc<Interrupt>,
    /// The interrupt of the writer or the background task that waits for it.
    caller: Arc<Interrupt>,
    /// The start of its last step.
    since_us: i64,
}

/// The open sessions of a server, by process number.
#[derive(Default)]
pub(crate) struct StepSessions(Mutex<BTreeMap<u32, Watched>>);

impl StepSessions {
    /// Ends the steps that take too long, and those whose callers have been interrupted.
    pub(super) fn supervise(&self, now_us: i64) {
        for watched in self.0.lock().values() {
            if now_us - watched.since_us > STEP_TIMEOUT_US || watched.caller.reason().is_some() {
                // A function could catch a cancellation.
                watched.interrupt.raise(InterruptReason::Shutdown);
            }
        }
    }
}

/// The entry of a session in [`StepSessions`], which is removed when this is dropped.
struct Registration(Arc<Server>, Arc<Interrupt>);

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.step_sessions.0.lock().remove(&self.1.process());
    }
}

/// The steps of one index. It must not be used after an error.
pub(super) struct StepSession {
    /// Dropped first: its process number must not be given out while it has locks.
    session: Session,
    registration: Registration,
    table: Oid,
    index: Oid,
}

impl StepSession {
    /// `None` if the table has been dropped, or too many sessions are open.
    pub(super) fn open(
        server: &Arc<Server>,
        (database, table, index): (Oid, Oid, Oid),
        caller: &Arc<Interrupt>,
    ) -> Result<Option<Self>> {
        let Some(owner) = server.catalogs.committed(database)?.table(table).map(|table| table.owner) else {
            return Ok(None);
        };
        let registration = {
            let mut open = server.step_sessions.0.lock();
            let free = (0..MAX_SESSIONS).map(|at| LAST_PROCESS - at).find(|process| !open.contains_key(process));
            let Some(process) = free else { return Ok(None) };
            let interrupt = Arc::new(Interrupt::of_process(process));
            open.insert(
                process,
                Watched { interrupt: interrupt.clone(), caller: caller.clone(), since_us: (server.clock)() },
            );
            Registration(server.clone(), interrupt)
        };
        let session = server.background_session(database, owner, registration.1.clone())?;
        Ok(session.map(|session| Self { session, registration, table, index }))
    }

    /// Runs and commits one step.
    pub(super) fn step(&mut self) -> Result<Step> {
        let (table, index) = (self.table, self.index);
        self.transact(|context| run_vector_step(context, table, index))
    }

    /// Whether more than so many entries are pending.
    pub(super) fn has_more_pending_than(&mut self, entries: usize) -> Result<bool> {
        let (table, index) = (self.table, self.index);
        Ok(self.transact(|context| count_pending(context, table, index, entries + 1))? > entries)
    }

    fn transact<T>(&mut self, run: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        let Registration(server, interrupt) = &self.registration;
        if let Some(watched) = server.step_sessions.0.lock().get_mut(&interrupt.process()) {
            watched.since_us = (server.clock)();
        }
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
