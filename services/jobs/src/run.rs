//! One attempt at a run of a job: its start, its command and its finish.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_monitoring::activity::ActivityState;
use alluvium_planner::plan::OutputColumn;
use alluvium_session::{
    ConnectionRequest, Fetched, Format, RowSink, Server, Session, SessionContext, TransactionStatus,
};
use alluvium_syntax::ast::{Statement, TransactionControl};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use parking_lot::Mutex;

use crate::receipt::{PendingReceipt, Progress, Receipt};
use crate::status::JobStatus;
use crate::tables::{CronTables, literal};
use crate::{RETRY_US, is_pausing};

/// The length at which the message of a run is cut.
const MAX_MESSAGE_BYTES: usize = 4096;

/// The message of a run that has succeeded, or the reason for its failure.
type Outcome = Result<String, RunFailure>;

/// The reason why a run failed. Its text is recorded in `cron.job_run_details`.
#[derive(Debug)]
enum RunFailure {
    /// The login or the command failed.
    Command(SqlError),
    /// An earlier attempt committed a part of the command, so the command cannot be repeated.
    PartlyCommitted,
    /// An earlier attempt was interrupted, and the command is not run again.
    Interrupted,
}

impl fmt::Display for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(error) => f.write_str(&describe(error)),
            Self::PartlyCommitted => f.write_str("server restarted after a part of the command had committed"),
            Self::Interrupted => f.write_str("server restarted"),
        }
    }
}

impl std::error::Error for RunFailure {}

/// The state that a run shares with its scheduler.
pub(crate) struct RunControl {
    /// The role of the job.
    pub role: String,
    /// The interrupt for recording the start and the finish of the run. It is separate so that the outcome of a
    /// cancelled command is still recorded.
    interrupt: Arc<Interrupt>,
    /// The session of the command.
    session: Mutex<Weak<SessionContext>>,
    /// Set at the end: the time from which the job may run again.
    over_at_us: OnceLock<i64>,
}

impl RunControl {
    pub fn new(server: &Server, role: String) -> Self {
        let interrupt = Arc::new(Interrupt::of_process(server.activity.next_process()));
        Self { role, interrupt, session: Mutex::default(), over_at_us: OnceLock::new() }
    }

    pub fn is_over(&self, now_us: i64) -> bool {
        self.over_at_us.get().is_some_and(|time_us| !is_pausing(*time_us, now_us))
    }

    /// Ends the command of a job that has been removed, and applies the timeouts of its session.
    pub fn supervise(&self, now_us: i64, is_scheduled: bool) {
        let Some(context) = self.session.lock().upgrade() else { return };
        let (transaction_ms, statement_ms) = {
            let settings = context.settings();
            (settings.typed().transaction_timeout_ms, settings.typed().statement_timeout_ms)
        };
        let now = context.activity.now.lock().clone();
        let exceeds =
            |since_us: i64, limit_ms: u64| limit_ms > 0 && (now_us - since_us) / 1000 >= limit_ms.cast_signed();
        if !is_scheduled {
            context.interrupt.raise(InterruptReason::Shutdown);
        } else if now.transaction_started_us.is_some_and(|since_us| exceeds(since_us, transaction_ms)) {
            context.interrupt.raise(InterruptReason::TransactionTimeout);
        } else if now.state == ActivityState::Active && exceeds(now.query_started_us, statement_ms) {
            context.interrupt.raise(InterruptReason::StatementTimeout);
        }
    }

    /// Ends the attempt without recording the run as finished.
    pub fn stop(&self) {
        self.interrupt.raise(InterruptReason::Shutdown);
        if let Some(context) = self.session.lock().upgrade() {
            context.interrupt.raise(InterruptReason::Shutdown);
        }
    }
}

/// A run that is due. If it is dropped before its end, the scheduler repeats it after a pause.
pub struct JobRun {
    server: Arc<Server>,
    job: JobStatus,
    control: Arc<RunControl>,
}

/// A run whose command is over.
pub struct EndedRun {
    number: i64,
    receipt: Receipt,
    outcome: Outcome,
}

impl Drop for JobRun {
    fn drop(&mut self) {
        self.control.over_at_us.get_or_init(|| (self.server.clock)() + RETRY_US);
    }
}

impl JobRun {
    pub(crate) fn new(server: Arc<Server>, job: JobStatus, control: Arc<RunControl>) -> Self {
        Self { server, job, control }
    }

    /// Runs the job to its end. The call blocks, and needs as much stack as a statement.
    pub fn run(self) {
        match self.attempt().and_then(|ended| ended.map_or(Ok(()), |ended| self.finish(&ended))) {
            Ok(()) => _ = self.control.over_at_us.set(i64::MIN),
            Err(_) if self.control.interrupt.ends_session() => {}
            Err(error) => tracing::warn!(job = self.job.id, %error, "cannot record the run of a job"),
        }
        self.server.pass_on_notifications();
    }

    fn transact<T>(&self, work: impl FnOnce(&mut CronTables) -> Result<T>) -> Result<Option<T>> {
        CronTables::transact(&self.server, self.job.defined_in, &self.control.interrupt, |tables| {
            tables.query("SET lock_timeout = 0")?;
            work(tables)
        })
    }

    /// The first part of [`JobRun::run`]: records the start, and runs the command. Returns `None` if the job turns out not to be due.
    pub fn attempt(&self) -> Result<Option<EndedRun>> {
        let session = self.connect();
        let process =
            session.as_ref().map_or("NULL".to_owned(), |session| session.context().activity.process.to_string());
        let id = self.job.id;
        let role = literal(&self.job.role);
        let database = literal(&self.job.database);
        let start = format!("SELECT * FROM cron._start_run('{id}'::bigint, {role}, {database}, {process}::integer)");
        let started = self.transact(|tables| {
            self.follow_clock_step(tables)?;
            let row = tables.query(&start)?.pop();
            let Some([Datum::Int8(number), command]) = row.as_deref() else { return Ok(None) };
            let receipt = Receipt::new(&*tables.session.context().catalog()?, *number);
            Ok(Some((*number, command.clone(), receipt.read(&*self.server.store)?, receipt)))
        })?;
        let Some((number, command, committed, receipt)) = started.flatten() else { return Ok(None) };
        let outcome = match (committed, &command) {
            (Some(Progress::Complete(message)), _) => Ok(message),
            (Some(Progress::Partial), _) => Err(RunFailure::PartlyCommitted),
            (None, Datum::Text(command)) => match session.and_then(|session| run_command(session, command, &receipt)) {
                Ok(message) => Ok(message),
                // The log does not answer, which is no failure of the command.
                Err(error) if matches!(error.code(), "57P03" | "08007") => return Err(error),
                Err(error) => Err(RunFailure::Command(error)),
            },
            (None, _) => Err(RunFailure::Interrupted),
        };
        Ok(Some(EndedRun { number, receipt, outcome }))
    }

    /// Moves the job's schedule after a large step of the clock.
    fn follow_clock_step(&self, tables: &mut CronTables) -> Result<()> {
        let now_us = (self.server.clock)();
        let of_job = format!("jobid = '{}'::bigint", self.job.id);
        let time = if self.job.is_ahead_of_clock(now_us) {
            "now()".to_owned()
        } else if self.job.is_behind_clock(now_us) {
            // The schedule may have been set back under a clock that was wrong. The recorded runs must not be repeated.
            format!(
                "greatest(started_until, (SELECT max(start_time) FROM cron.job_run_details WHERE {of_job} AND start_time <= now()))"
            )
        } else {
            return Ok(());
        };
        // A run that is attempted again keeps its scheduled time. The schedule moves when that run has finished.
        let update = format!("UPDATE cron.job_state SET started_until = {time} WHERE {of_job} AND runid IS NULL");
        tables.query(&update).map(drop)
    }

    /// Logs in as a client would, without a password.
    fn connect(&self) -> Result<Session> {
        let session = self.server.connect(ConnectionRequest {
            user: self.job.role.clone(),
            database: self.job.database.clone(),
            settings: vec![("application_name".to_owned(), "pg_cron".to_owned())],
            ..ConnectionRequest::default()
        })?;
        *self.control.session.lock() = Arc::downgrade(session.context());
        Ok(session)
    }

    /// Records the outcome of a job run. This commit follows the job's own commits in the log, so it is durable only if
    /// they are.
    pub fn finish(&self, EndedRun { number, receipt, outcome }: &EndedRun) -> Result<()> {
        let message = outcome.as_ref().map_or_else(RunFailure::to_string, String::clone);
        let message = literal(&message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)]);
        let id = self.job.id;
        let is_success = outcome.is_ok();
        self.transact(|tables| {
            tables.query(&format!(
                "SELECT cron._finish_run('{id}'::bigint, '{number}'::bigint, {is_success}, {message})"
            ))?;
            receipt.delete(tables.session.transaction()?)
        })?;
        if !is_success {
            tracing::warn!(job = id, run = *number, "a job has failed: see cron.job_run_details");
        }
        Ok(())
    }
}

/// Runs a command as a Query message would. Returns the message for its record.
fn run_command(mut session: Session, command: &str, receipt: &Receipt) -> Result<String> {
    let context = session.context().clone();
    let expect = |progress: Progress| {
        let mut receipt = receipt.clone();
        receipt.progress = progress;
        *context.extension::<PendingReceipt>().0.lock() = Some(receipt);
    };
    let _waits = supervision::interruptible(&context.interrupt);
    supervision::supervise(&context.interrupt, || {
        let mut statements = session.parse_script(&session.conforming(command))?.into_iter();
        let mut message = String::new();
        expect(Progress::Partial);
        while let Some(parsed) = statements.next() {
            context.interrupt.check()?;
            if let Some(lsn) = session.take_commit_lsn() {
                context.server.store.block_until_durable(lsn)?;
            }
            let is_commit = matches!(parsed.ast, Statement::Transaction(TransactionControl::Commit { chain: false }));
            if is_commit && statements.as_slice().is_empty() {
                expect(Progress::Complete("COMMIT".to_owned()));
            }
            context.begin_activity(command);
            context.interrupt.await_budget(Need::Statement)?;
            let has_rows = session.run_statement(parsed)?.is_some();
            let mut rows = RowCount(0);
            message = match session.fetch_simple(&mut rows)? {
                Fetched::Complete(_) if has_rows => format!("{} row{}", rows.0, if rows.0 == 1 { "" } else { "s" }),
                Fetched::Complete(tag) => tag,
                _ => return Err(SqlError::unsupported("COPY from or to the client in a job")),
            };
        }
        if session.transaction_status() != TransactionStatus::Idle {
            return Err(SqlError::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "the command has left a transaction block open",
            ));
        }
        expect(Progress::Complete(message.clone()));
        session.end_statement_group()?;
        // A job has no client that could miss an answer. Its work has committed, so an error must not fail the run.
        if let Err(error) = session.confirm_delivery() {
            tracing::warn!(%error, "cannot store the position of a replication slot");
        }
        session.failed_files_error(&message).map_or(Ok(message), Err)
    })
}

fn describe(error: &SqlError) -> String {
    let fields = error.fields();
    let parts = [
        ("ERROR", Some(error.message())),
        ("DETAIL", fields.detail.as_deref()),
        ("CONTEXT", fields.context.as_deref()),
    ];
    parts.into_iter().filter_map(|(label, text)| Some(format!("{label}:  {}", text?))).collect::<Vec<_>>().join("\n")
}

struct RowCount(u64);

impl RowSink for RowCount {
    fn row(&mut self, _: &[Datum], _: &[OutputColumn], _: &[Format], _: &EvalContext) -> Result<bool> {
        self.0 += 1;
        Ok(true)
    }
}
