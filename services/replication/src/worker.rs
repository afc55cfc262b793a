//! [`Worker`]: runs one definition of a subscription, and retries after errors with a growing pause.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::{Oid, Subscription};
use alluvium_session::Server;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::subscription_status::SubscriptionError;
use parking_lot::{Condvar, Mutex};
use tokio::runtime::Handle;

use crate::Source;
use crate::heartbeat::Heartbeat;
use crate::source::Snapshot;
use crate::stream::Stream;
use crate::{Applier, OriginProgress, RelationName, WorkerSession, record_subscription_error};

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// A thread that can run SQL.
pub(crate) fn sql_thread(name: &str) -> std::thread::Builder {
    std::thread::Builder::new().name(name.to_owned()).stack_size(alluvium_base::stack::STACK_BYTES)
}

pub(crate) fn no_thread(error: std::io::Error) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_RESOURCES, format!("could not start a thread: {error}"))
}

/// The state that one attempt passes to the next.
#[derive(Default)]
struct Retry {
    pause: Duration,
    /// The commit up to which each source transaction gets its own local transaction, so that an error can be
    /// attributed to exactly one.
    singly_through: Lsn,
    /// The subscription's position at the last transient error that rolled back source transactions.
    interrupted_at: Option<Lsn>,
}

impl Retry {
    fn next_pause(&mut self) -> Duration {
        self.pause = (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        self.pause
    }
}

#[derive(Default)]
struct Sessions {
    is_stopped: bool,
    interrupts: Vec<Weak<Interrupt>>,
}

/// The purpose of a session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Apply,
    Copy,
    Disable,
}

/// Runs one definition of a subscription, and retries after errors with an increasing backoff.
pub(crate) struct Worker {
    server: Arc<Server>,
    pub subscription: Arc<Subscription>,
    runtime: Handle,
    sessions: Mutex<Sessions>,
    stopped: Condvar,
}

impl Worker {
    pub fn new(server: Arc<Server>, subscription: Arc<Subscription>, runtime: Handle) -> Self {
        Self { server, subscription, runtime, sessions: Mutex::default(), stopped: Condvar::new() }
    }

    /// Runs until [`Worker::stop`].
    pub fn run(&self) {
        let mut retry = Retry::default();
        while !self.is_stopped() {
            self.in_session(Task::Apply, |session, interrupt| self.attempt(session, interrupt, &mut retry));
            self.stopped.wait_while_for(&mut self.sessions.lock(), |sessions| !sessions.is_stopped, retry.next_pause());
        }
    }

    /// Interrupts the worker's sessions, and prevents new sessions from starting.
    pub fn stop(&self) {
        let mut sessions = self.sessions.lock();
        sessions.is_stopped = true;
        for interrupt in sessions.interrupts.iter().filter_map(Weak::upgrade) {
            interrupt.raise(InterruptReason::Shutdown);
        }
        self.stopped.notify_all();
    }

    pub fn is_stopped(&self) -> bool {
        self.sessions.lock().is_stopped
    }

    /// Copies the tables that need it, or else applies the stream until an error.
    fn attempt(
        &self,
        mut session: WorkerSession,
        interrupt: &Arc<Interrupt>,
        retry: &mut Retry,
    ) -> Result<(), SubscriptionError> {
        let slot = self.subscription.slot_name.as_deref().expect("an enabled subscription has a slot");
        let mut source = Source::connect(&self.server, &self.subscription, interrupt)?;
        let origin = source.check_slot(slot, session.origin())?;
        if session.origin().is_none() {
            session.start_at(origin)?;
        }
        let tables = session.tables_to_copy()?;
        if !tables.is_empty() {
            drop(source);
            if self.copy_tables(tables, origin)? {
                retry.pause = Duration::ZERO;
            }
            return Ok(());
        }
        let timeout = source.sender_timeout()?;
        let client = source.start_stream(slot, origin)?;
        let heartbeat = Heartbeat::start(client, self.server.clone(), origin.lsn, timeout)?;
        let mut applier = Applier::new(session)?;
        let Err(mut error) = Stream::new(heartbeat, &mut applier, retry.singly_through).run(interrupt);
        if applier.durable_lsn() > origin.lsn {
            retry.pause = Duration::ZERO;
        }
        error.lsn = applier.newest_commit().filter(|_| !error.is_transient());
        // A group also holds its locks for longer than any transaction of the source did.
        let may_be_of_group = !error.is_transient() || error.error.state() == SqlState::DEADLOCK_DETECTED;
        if may_be_of_group && applier.transactions() > 1 {
            retry.singly_through = applier.newest_commit().unwrap_or_default();
            return Ok(());
        }
        // An error that seems transient may end every attempt. With a position, it is counted and shown until it has been passed.
        if error.is_transient()
            && let Some(commit) = applier.newest_commit()
            && retry.interrupted_at.replace(applier.durable_lsn()) == Some(applier.durable_lsn())
        {
            let detail = error.error.fields().detail.as_ref().map(|detail| format!("{detail}\n")).unwrap_or_default();
            error.error = error.error.with_detail(format!("{detail}The transaction has been interrupted repeatedly."));
            error.lsn = Some(commit);
        }
        Err(error)
    }

    /// Copies tables, `copy_jobs` at a time. A job ends at its first error, and the others go on. Returns whether all succeeded.
    fn copy_tables(&self, tables: Vec<(Oid, RelationName)>, origin: OriginProgress) -> Result<bool> {
        let jobs = tables.len().min(self.subscription.copy_jobs.into());
        let queue = Mutex::new(tables.into_iter());
        let next = || queue.lock().next();
        let shared = Mutex::new(None::<Arc<Snapshot>>);
        // The other jobs wait for the mutex while the first one takes the snapshot.
        let begin = |source: &mut Source| -> Result<Option<Arc<Snapshot>>> {
            let mut shared = shared.lock();
            match &*shared {
                Some(snapshot) if source.import_snapshot(snapshot)? => Ok(Some(Arc::clone(snapshot))),
                _ if queue.lock().as_slice().is_empty() => Ok(None),
                // Each table stores the position of its snapshot, so a second snapshot is correct too.
                _ => Ok(Some(Arc::clone(shared.insert(Arc::new(source.export_snapshot()?))))),
            }
        };
        let job = || {
            self.in_session(Task::Copy, |mut session, interrupt| {
                let mut source = Source::connect(&self.server, &self.subscription, interrupt)?;
                source.check_system(origin)?;
                let Some(snapshot) = begin(&mut source)? else { return Ok(()) };
                while let Some(table) = next() {
                    let failed = |error: SqlError| SubscriptionError {
                        table: Some(table.1.to_string()),
                        ..SubscriptionError::from(error)
                    };
                    source.copy_table(&table, &snapshot, &mut session).map_err(failed)?;
                }
                Ok(())
            })
        };
        std::thread::scope(|scope| {
            // UNSUPERVISED: each thread runs a session of its own, and supervises it.
            let threads: Vec<_> = (0..jobs).map(|_| sql_thread("table-copy").spawn_scoped(scope, job)).collect();
            // All threads are joined before an error is returned, because the scope would detach the others.
            let outcomes: Vec<_> = threads.into_iter().map(|thread| thread.map(|thread| thread.join())).collect();
            let mut is_complete = true;
            for outcome in outcomes {
                is_complete &= matches!(outcome.map_err(no_thread)?, Ok(true));
            }
            Ok(is_complete)
        })
    }

    /// Runs work in a new session, and reports its error or panic. Returns whether it succeeded.
    fn in_session(
        &self,
        task: Task,
        work: impl FnOnce(WorkerSession, &Arc<Interrupt>) -> Result<(), SubscriptionError>,
    ) -> bool {
        let Some(interrupt) = self.new_interrupt() else { return false };
        let _runtime = self.runtime.enter();
        let _waits = supervision::interruptible(&interrupt);
        let run = || work(WorkerSession::open(&self.server, &self.subscription, &interrupt)?, &interrupt);
        let error = match catch_unwind(AssertUnwindSafe(|| supervision::supervise(&interrupt, run))) {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => error,
            Err(_) => SqlError::internal("the worker of a subscription panicked").into(),
        };
        if !interrupt.ends_session() {
            self.report(task, error);
        }
        false
    }

    fn new_interrupt(&self) -> Option<Arc<Interrupt>> {
        let interrupt = Arc::new(Interrupt::of_process(self.server.activity.next_process()));
        let mut sessions = self.sessions.lock();
        sessions.interrupts.retain(|known| known.strong_count() > 0);
        sessions.interrupts.push(Arc::downgrade(&interrupt));
        (!sessions.is_stopped).then_some(interrupt)
    }

    fn report(&self, task: Task, failure: SubscriptionError) {
        let SubscriptionError { error, table, key, lsn } = &failure;
        tracing::warn!(
            subscription = self.subscription.name.as_str(),
            sqlstate = error.code(),
            reason = error.message(),
            detail = error.fields().detail.as_deref(),
            context = error.fields().context.as_deref(),
            table = table.as_deref(),
            key = key.as_deref(),
            lsn = lsn.map(tracing::field::display),
            "a subscription has failed"
        );
        if task == Task::Disable {
            return;
        }
        let disables = self.subscription.disable_on_error && !failure.is_transient();
        record_subscription_error(&self.server, self.subscription.oid, &failure, task == Task::Copy);
        if disables {
            self.in_session(Task::Disable, |session, _| Ok(session.disable()?));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_to_its_bound() {
        let mut retry = Retry::default();
        assert_eq!(
            [(); 9].map(|()| retry.next_pause().as_millis()),
            [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]
        );
    }
}
