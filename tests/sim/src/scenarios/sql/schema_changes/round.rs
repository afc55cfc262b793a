//! One statement beside its writers, and its disturbance.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_directory::record::MAIN_NAME;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::changes::{Change, Violation};
use super::writer::{self, Model};
use crate::scenarios::sql::events::SchemaChangeEvents;
use crate::scenarios::sql::network::{Session, check_error};
use crate::scenarios::sql::{Run, faults};
use crate::threads::{block_on, spawn_plain};

pub const WRITERS: u64 = 3;
const CANCELLED: &str = "57014";

/// The stage of the statement, as its client sees it.
#[derive(Clone, Copy, PartialEq)]
pub enum Stage {
    Before,
    Running,
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Disturbance {
    None,
    Violation(Violation),
    Cancel,
    RollbackTo,
    Fault,
}

/// The state that the clients of a round share.
pub struct Round {
    pub run: Arc<Run>,
    pub events: Arc<Mutex<SchemaChangeEvents>>,
    pub stage: Mutex<Stage>,
    change: &'static Change,
    disturbance: Disturbance,
}

/// The answers that the clients of a round have received.
pub struct Outcome {
    pub models: Vec<Model>,
    disturbance: Disturbance,
    of_change: Result<()>,
    of_violation: Option<Result<()>>,
}

impl Round {
    pub fn new(run: &Arc<Run>, change: &'static Change, events: &Arc<Mutex<SchemaChangeEvents>>) -> Arc<Round> {
        let disturbance = match run.between(0, 9) {
            0..=3 if !change.violations.is_empty() => Disturbance::Violation(run.one_of(change.violations)),
            4 => Disturbance::Cancel,
            5 => Disturbance::RollbackTo,
            6 | 7 => Disturbance::Fault,
            _ => Disturbance::None,
        };
        Arc::new(Round { run: run.clone(), events: events.clone(), stage: Stage::Before.into(), change, disturbance })
    }

    /// Runs the clients, and returns when all have ended.
    pub fn play(self: Arc<Self>, rows_per_writer: u64) -> Outcome {
        let run = &self.run;
        let mut other = self.connect();
        let start_writer =
            |number| self.start(move |round, session| writer::write(round, session, number, rows_per_writer));
        let writers: Vec<_> = (0..WRITERS).map(start_writer).collect();
        let migration = self.start(|round, session| {
            let outcome = round.migrate(session);
            *round.stage.lock() = Stage::Ended;
            outcome
        });
        run.sleep(run.between(0, run.one_of(&[20, 60, 150, 400])));
        let mut of_violation = None;
        match self.disturbance {
            Disturbance::None | Disturbance::RollbackTo => {}
            Disturbance::Violation((write, _)) => of_violation = Some(self.violate(&mut other, write)),
            Disturbance::Cancel => {
                _ = other
                    .query("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'migration'");
            }
            Disturbance::Fault => {
                self.events.lock().faults_in_statements += u64::from(*self.stage.lock() == Stage::Running);
                faults::strike(run, &other.port.process, true);
            }
        }
        let of_change = block_on(migration).expect("a panic ends the seed");
        let models = writers.into_iter().map(|model| block_on(model).expect("a panic ends the seed")).collect();
        match (&of_change, self.disturbance) {
            (Ok(()), disturbance) => {
                self.events.lock().rolled_back += u64::from(disturbance == Disturbance::RollbackTo)
            }
            (Err(error), Disturbance::Cancel) if error.code() == CANCELLED => self.events.lock().cancelled += 1,
            (Err(error), Disturbance::Violation((_, code))) if error.code() == code => self.events.lock().violated += 1,
            (Err(error), _) => self.require_fault("the change", error),
        }
        if let (Some(Err(error)), Disturbance::Violation((write, code))) = (&of_violation, self.disturbance) {
            match error.code() == code {
                true => self.events.lock().violations_refused += 1,
                false => self.require_fault(write, error),
            }
        }
        Outcome { models, disturbance: self.disturbance, of_change, of_violation }
    }

    /// Panics unless a fault explains the error. The clients write different rows, so they have no conflicts of their own.
    pub fn require_fault(&self, action: &str, error: &SqlError) {
        let action = format!("beside {}, {action:.300}", self.change.statement);
        let is_conflict =
            error.code() == "40P01" || (error.code() == "40001" && self.disturbance != Disturbance::Fault);
        assert!(!is_conflict, "{action} has failed: {error:?}");
        check_error(&action, error);
    }

    fn connect(&self) -> Session {
        self.run.wait_for("a session", || Session::open(&self.run, self.run.primary(MAIN_NAME)?, &[]).ok())
    }

    fn start<T: Send + 'static>(
        self: &Arc<Self>,
        client: impl FnOnce(&Round, &mut Session) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (end, ended) = oneshot::channel();
        let round = self.clone();
        let mut session = self.connect();
        spawn_plain(&self.run.clients, "client", Box::new(move || _ = end.send(client(&round, &mut session))));
        ended
    }

    fn migrate(&self, session: &mut Session) -> Result<()> {
        // Under `require`, a statement that would take the blocking path fails the seed.
        send(
            session,
            "SET application_name = migration; SET alluvium.online_ddl_min_rows = 0; SET alluvium.online_ddl = require",
        )?;
        let is_undone = self.disturbance == Disturbance::RollbackTo;
        send(session, if is_undone { "BEGIN; SAVEPOINT s" } else { "BEGIN" })?;
        *self.stage.lock() = Stage::Running;
        send(session, self.change.statement)?;
        *self.stage.lock() = Stage::Ended;
        send(session, "INSERT INTO mark VALUES ('change')")?;
        send(session, if is_undone { "ROLLBACK TO s; INSERT INTO mark VALUES ('undone'); COMMIT" } else { "COMMIT" })
    }

    /// Keeps the write open for a while, so that it often commits just before the statement gets its lock.
    fn violate(&self, session: &mut Session, write: &str) -> Result<()> {
        let written = send(session, &format!("BEGIN; INSERT INTO mark VALUES ('violation'); {write}"));
        self.run.sleep(self.run.one_of(&[0, 10, 100]));
        written.and(send(session, "COMMIT"))
    }
}

impl Outcome {
    /// Compares the answers with the marks of the transactions that have committed. Returns whether the change is among them.
    pub fn check_marks(&self, marks: &str, change: &Change) -> bool {
        let Outcome { disturbance, of_change, of_violation, .. } = self;
        let story = format!("{}, {disturbance:?}: {of_change:?}, {of_violation:?}, marks {marks:?}", change.statement);
        let agrees =
            |answer: &Result<()>, is_kept| answer.as_ref().is_err_and(is_in_doubt) || answer.is_ok() == is_kept;
        let is_applied = marks.contains("change");
        let is_violated = marks.contains("violation");
        assert!(
            if *disturbance == Disturbance::RollbackTo { !is_applied } else { agrees(of_change, is_applied) },
            "{story}"
        );
        if let (Some(of_violation), Disturbance::Violation((_, code))) = (of_violation, disturbance) {
            let is_refused = |answer: &Result<()>| answer.as_ref().is_err_and(|error| error.code() == *code);
            assert!(agrees(of_violation, is_violated), "{story}");
            assert!(!(is_applied && is_violated), "both have committed: {story}");
            assert!(!is_refused(of_change) || is_violated, "the change has failed without a cause: {story}");
            assert!(!is_refused(of_violation) || is_applied, "the write has failed without a cause: {story}");
        }
        is_applied
    }
}

/// Whether a transaction may have committed despite this error.
pub fn is_in_doubt(error: &SqlError) -> bool {
    matches!(error.code(), "08006" | "08007")
}

/// Runs statements, and leaves the judgement of their error to the caller.
pub fn send(session: &mut Session, sql: &str) -> Result<()> {
    let outcome = session.client.query(sql).map(drop);
    tracing::info!(now = session.port.process.sim.now(), ?outcome, "{sql:.500}");
    outcome
}
