//! The jobs of all databases in memory. They are read again when DDL has committed, or their tables have been written.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::{Direction, KeyRange, TransactionOptions};
use alluvium_catalog::Oid;
use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind, decode_row};
use alluvium_session::Server;
use alluvium_types::Datum;
use alluvium_types::functions::extensions::cron::PG_CRON;

use crate::service::JobService;
use crate::tables::CronTables;
use crate::{CLOCK_CORRECTION_US, RETRY_US, is_pausing};

/// The query that reads the jobs. It truncates the texts, because they stay in memory.
const QUERY: &str = "SELECT jobid, left(jobname, 256), left(username, 64), left(database, 64), schedule, active, detached, \
    next_run, current_runid, succeeded, failed, last_end, left(last_error, 256), \
    (SELECT started_until FROM cron.job_state s WHERE s.jobid = j.jobid) FROM cron.job_status j ORDER BY jobid";

/// A row of `cron.job_status`. Times are in microseconds since 2000-01-01 UTC.
#[derive(Clone, Debug)]
pub struct JobStatus {
    /// The database whose `cron.job` table contains the job.
    pub defined_in: Oid,
    /// The job's ID, which is unique in the database that defines the job.
    pub id: i64,
    pub name: Option<String>,
    /// The role that the job runs as.
    pub role: String,
    /// The database that the job runs in.
    pub database: String,
    pub schedule: String,
    pub is_active: bool,
    /// Whether the job belongs to another copy of the database, and must be adopted to run here.
    pub is_detached: bool,
    /// The time of the job's next run. It is in the past while the job is overdue.
    pub next_run_us: Option<i64>,
    /// The number of the run that has started and not finished.
    pub current_run: Option<i64>,
    /// The number of successful runs.
    pub succeeded: i64,
    /// The number of failed runs.
    pub failed: i64,
    /// The time at which the last run ended.
    pub last_end_us: Option<i64>,
    /// The beginning of the last run's error message, which may quote data.
    pub last_error: Option<String>,
    /// The time up to which all its runs have been started.
    started_until_us: Option<i64>,
}

impl JobStatus {
    fn of(defined_in: Oid, row: &[Datum]) -> Option<Self> {
        let text = |at: usize| if let Datum::Text(text) = &row[at] { Some(text.to_string()) } else { None };
        let number = |at: usize| if let Datum::Int8(n) | Datum::Timestamptz(n) = &row[at] { Some(*n) } else { None };
        Some(Self {
            defined_in,
            id: number(0)?,
            name: text(1),
            role: text(2)?,
            database: text(3)?,
            schedule: text(4)?,
            is_active: matches!(row[5], Datum::Bool(true)),
            is_detached: matches!(row[6], Datum::Bool(true)),
            next_run_us: number(7),
            current_run: number(8),
            succeeded: number(9)?,
            failed: number(10)?,
            last_end_us: number(11),
            last_error: text(12),
            started_until_us: number(13),
        })
    }

    pub(crate) fn key(&self) -> (Oid, i64) {
        (self.defined_in, self.id)
    }

    pub(crate) fn due_us(&self) -> Option<i64> {
        if self.current_run.is_some() { Some(i64::MIN) } else { self.next_run_us }
    }

    pub(crate) fn is_due(&self, now_us: i64) -> bool {
        self.due_us().is_some_and(|due_us| due_us <= now_us || self.is_ahead_of_clock(now_us))
    }

    /// Whether its schedule was advanced under a clock that was far ahead of the present one.
    pub(crate) fn is_ahead_of_clock(&self, now_us: i64) -> bool {
        self.started_until_us.is_some_and(|until_us| until_us.saturating_sub(now_us) > CLOCK_CORRECTION_US)
    }

    /// Whether the job's schedule was last advanced long ago, or under a clock that was far behind the present one.
    pub(crate) fn is_behind_clock(&self, now_us: i64) -> bool {
        self.started_until_us.is_some_and(|until_us| now_us.saturating_sub(until_us) > CLOCK_CORRECTION_US)
    }
}

/// The jobs of all databases, as the scheduler has last read them. Empty on a replica. It never waits.
pub fn job_statuses(server: &Server) -> Arc<Vec<JobStatus>> {
    JobService::of(server).jobs.lock().clone()
}

/// The state for reading the jobs of all databases, which [`job_statuses`] returns.
#[derive(Default)]
pub(crate) struct Survey {
    /// The version of the schema at which the databases were listed.
    version: Option<u64>,
    /// The databases that have the extension `pg_cron`.
    databases: BTreeMap<Oid, DatabaseJobs>,
    pause: Pause,
}

#[derive(Default)]
struct DatabaseJobs {
    jobs: Vec<JobStatus>,
    /// The version of the schema, and the rows written to the extension's tables, before the jobs were read.
    read_at: Option<(u64, u64)>,
    pause: Pause,
}

/// The time before which a step that has failed is not repeated.
#[derive(Default)]
struct Pause(Option<i64>);

impl Pause {
    fn attempt<T>(&mut self, server: &Server, step: impl FnOnce() -> Result<T>) -> Option<T> {
        if self.0.is_some_and(|until_us| is_pausing(until_us, (server.clock)())) {
            return None;
        }
        let outcome = step();
        if let Err(error) = &outcome
            && self.0.is_none()
            && !matches!(error.state(), SqlState::ADMIN_SHUTDOWN | SqlState::LOCK_NOT_AVAILABLE)
        {
            tracing::warn!(%error, "cannot read the jobs of pg_cron");
        }
        self.0 = outcome.is_err().then(|| (server.clock)() + RETRY_US);
        outcome.ok()
    }
}

impl Survey {
    /// Reads the jobs that have changed, and returns whether all databases could be read. A database whose tables
    /// cannot be read keeps its jobs, and does not delay the others.
    pub fn refresh(&mut self, server: &Arc<Server>, interrupt: &Arc<Interrupt>) -> bool {
        let version = server.store.schema_version();
        let mut has_changed = false;
        if self.version != Some(version)
            && let Some(found) = self.pause.attempt(server, || databases_with_extension(server, interrupt))
        {
            let mut known = std::mem::take(&mut self.databases);
            self.databases = found.into_iter().map(|oid| (oid, known.remove(&oid).unwrap_or_default())).collect();
            self.version = Some(version);
            has_changed = true;
        }
        for (&database, DatabaseJobs { jobs, read_at, pause }) in &mut self.databases {
            pause.attempt(server, || {
                let now = Some((version, written_rows(server, database)?));
                if *read_at != now {
                    *jobs = read_jobs(server, database, interrupt, read_at.is_none())?;
                    *read_at = now;
                    has_changed = true;
                }
                Ok(())
            });
        }
        if has_changed {
            *JobService::of(server).jobs.lock() =
                Arc::new(self.databases.values().flat_map(|known| &known.jobs).cloned().collect());
        }
        self.version == Some(version) && self.databases.values().all(|known| known.pause.0.is_none())
    }
}

/// Returns the databases that have `pg_cron`. Reads only the rows of extensions, so that the catalogs of unused
/// databases stay unloaded.
fn databases_with_extension(server: &Server, interrupt: &Arc<Interrupt>) -> Result<Vec<Oid>> {
    interrupt.clear();
    let transaction = server.store.begin(TransactionOptions::default(), interrupt.clone())?;
    let statement = transaction.begin_statement_at_newest()?;
    let mut found = Vec::new();
    let range = KeyRange::prefix(vec![ObjectKind::Extension as u8].into());
    let mut cursor = statement.scan(server.store.catalog_tree(), range, Direction::Forward)?;
    while cursor.advance()? {
        let key = ObjectKey::decode(cursor.key())?;
        if matches!(decode_row(key, cursor.value())?, Object::Extension(extension) if extension.name == PG_CRON) {
            found.push(key.database);
        }
    }
    Ok(found)
}

fn written_rows(server: &Server, database: Oid) -> Result<u64> {
    let catalog = server.catalogs.committed(database)?;
    let members = catalog.extension_named(PG_CRON).into_iter().flat_map(|extension| &extension.members);
    let tables = members.filter_map(|member| catalog.table(member.oid));
    Ok(tables.map(|table| server.store.written_rows(table.tree)).sum())
}

fn read_jobs(
    server: &Arc<Server>,
    database: Oid,
    interrupt: &Arc<Interrupt>,
    is_first: bool,
) -> Result<Vec<JobStatus>> {
    let rows = CronTables::transact(server, database, interrupt, |tables| {
        // Writes are counted before they are durable, and the snapshot must hold them.
        tables.session.transaction()?.begin_statement_at_newest()?.finish();
        if is_first {
            tables.query("SELECT cron._fail_orphans()")?;
        }
        tables.query(QUERY)
    })?;
    let jobs: Option<Vec<_>> = rows.iter().flatten().map(|row| JobStatus::of(database, row)).collect();
    jobs.ok_or_else(|| SqlError::new(SqlState::DATATYPE_MISMATCH, "the view cron.job_status has been altered"))
}
