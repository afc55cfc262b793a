//! [`Advisor`]: advice from outside any session, and its verification by building indexes and replaying statements.
//!
//! A statement is replayed in a session of its own role, in a read-only transaction, and only if its text calls nothing volatile. Its rows
//! are dropped, and of an error only the SQLSTATE is kept: a message may hold a value. A superuser's replay runs no query from a
//! text, and of ordinary roles' routines only those that are inlined, which can do no more than a view.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_base::usage::CpuMeter;
use alluvium_catalog::Oid;
use alluvium_planner::plan::Node;
use alluvium_session::{Server, Session, hinted_types};
use alluvium_settings::Scope;
use alluvium_syntax::ast::Statement;
use alluvium_syntax::{Disclosure, StatementText};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use crate::choice::{Advice, advise, saving};
use crate::queries::{Analysis, parse_sample, parse_values};
use crate::unneeded::{UnneededIndex, unneeded_indexes};
use crate::workload::{RecordedStatement, TextSample, Workload};

/// The time for the analysis of a workload.
const ANALYSIS_TIMEOUT_US: i64 = 100_000_000;
/// The time for the build of one index.
const BUILD_TIMEOUT_US: i64 = 3_600_000_000;
/// The time for all runs of one sample.
const SAMPLE_TIMEOUT_US: i64 = 30_000_000;
/// The maximum number of statements that are replayed. Those with the greatest estimated gain are chosen.
const MAX_REPLAYED: usize = 20;
/// The measuring time of a sample. A sample runs twice, and then again until it has taken this long or has run
/// `MAX_RUNS` times.
const MEASURED_US: i64 = 100_000;
const MAX_RUNS: usize = 10;
/// The length of one pause in which columnar copies may be built. `MAX_SAMPLE_PAUSES` limits the pauses of one sample,
/// and `MAX_PAUSES` those of all samples.
const PAUSE: Duration = Duration::from_millis(100);
const MAX_SAMPLE_PAUSES: u32 = 50;
const MAX_PAUSES: u32 = 300;
/// The pauses after a run, in which the columnar engine's threads finish their last step.
const STEP_PAUSE: Duration = Duration::from_micros(200);
const MAX_STEP_PAUSES: usize = 500;

/// The cost of one execution of a statement: the mean over the fastest run of each sample.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measurement {
    /// The CPU time of all threads, given [`Advisor::with_thread_clock`]. Otherwise the elapsed time without the waits for pages.
    pub ms: f64,
    /// The pages that the row engine has used.
    pub pages: f64,
}

/// The reason why a statement was not measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// The statement cannot run in a read-only transaction.
    Writes,
    /// The statement could have side effects.
    Volatile,
    /// No sample of the statement has its parameter values.
    ValuesTooLarge,
    /// The runs of a sample exceeded their time limit.
    TimedOut,
    /// A run failed. The message is not kept, because it may contain a value.
    Failed(SqlState),
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Writes => f.write_str("it writes or locks rows"),
            Self::Volatile => f.write_str("it calls a volatile function"),
            Self::ValuesTooLarge => f.write_str("its values were too large to keep"),
            Self::TimedOut => write!(f, "its runs took more than {} s", SAMPLE_TIMEOUT_US / 1_000_000),
            Self::Failed(state) => write!(f, "it failed with SQLSTATE {}", state.as_str()),
        }
    }
}

impl std::error::Error for SkipReason {}

/// A statement that the indexes are expected to help.
#[derive(Clone, Debug)]
pub struct VerifiedStatement {
    /// The statement's `pg_stat_statements.queryid`.
    pub id: i64,
    /// The statement's text, as in `pg_stat_statements`.
    pub text: StatementText,
    /// The number of recorded executions.
    pub calls: i64,
    /// The measurements without and with the indexes, or the reason why the statement was not measured.
    pub measured: std::result::Result<(Measurement, Measurement), SkipReason>,
}

/// The result of [`Advisor::verify`].
#[derive(Clone, Debug, Default)]
pub struct Verification {
    /// The statements that the indexes are expected to help, by descending estimated gain.
    pub statements: Vec<VerifiedStatement>,
    /// The time of the builds.
    pub build_ms: f64,
}

/// The advisor of one database. Its calls block, and need the stack of a statement. Another thread must call
/// [`Advisor::supervise`] meanwhile.
pub struct Advisor {
    server: Arc<Server>,
    database: Oid,
    /// The interrupt of the open session, and the time at which it is raised.
    running: Mutex<Option<(Arc<Interrupt>, i64)>>,
    is_stopped: AtomicBool,
    pauses: AtomicU32,
    thread_cpu_us: Option<fn() -> i64>,
}

impl Advisor {
    /// Creates the advisor of a database. Fails with 3D000 for an unknown database. May wait for pages.
    pub fn new(server: Arc<Server>, database: &str) -> Result<Self> {
        let database = server.database_oid(database)?;
        let (running, is_stopped, pauses) = Default::default();
        Ok(Self { server, database, running, is_stopped, pauses, thread_cpu_us: None })
    }

    /// Sets a clock that reads the calling thread's CPU time, which other work on the machine does not advance.
    pub fn with_thread_clock(self, thread_cpu_us: fn() -> i64) -> Self {
        Self { thread_cpu_us: Some(thread_cpu_us), ..self }
    }

    /// Interrupts a step that has exceeded its timeout.
    pub fn supervise(&self) {
        if let Some((interrupt, until_us)) = &*self.running.lock()
            && (self.is_stopped.load(Ordering::SeqCst) || (self.server.clock)() > *until_us)
        {
            // A function could catch a cancellation.
            interrupt.raise(InterruptReason::Shutdown);
        }
    }

    /// Ends the running call, and all later ones, with 57014.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.supervise();
    }

    /// The missing and the unneeded indexes of a workload.
    pub fn advise(&self, workload: &Workload) -> Result<(Advice, Vec<UnneededIndex>)> {
        self.in_session(BOOTSTRAP_ROLE_OID, ANALYSIS_TIMEOUT_US, |session| {
            let runner = session.runner()?;
            Ok((advise(runner, workload)?, unneeded_indexes(runner, workload)?))
        })
    }

    /// Measures the statements that some candidates would help, **builds those indexes**, and measures again. The server must be that
    /// of a branch which is then deleted. `id_of` gives the id of a definition; 42704 if no candidate has one of `ids`.
    pub fn verify(&self, workload: &Workload, ids: &[String], id_of: &dyn Fn(&str) -> String) -> Result<Verification> {
        let (definitions, helped) = self.in_session(BOOTSTRAP_ROLE_OID, ANALYSIS_TIMEOUT_US, |session| {
            let analysis = Analysis::of(session.runner()?, workload)?;
            let known: Vec<String> = analysis.proposals.iter().map(|proposal| id_of(&proposal.definition)).collect();
            let position = |id: &String| {
                let message = format!("no recorded statement asks for an index with the ID \"{id}\"");
                known.iter().position(|own| own == id).ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            };
            let mut indexes = ids.iter().map(position).collect::<Result<Vec<_>>>()?;
            indexes.sort_unstable();
            indexes.dedup();
            let definitions: Vec<_> = indexes.iter().map(|at| analysis.proposals[*at].definition.clone()).collect();
            Ok((definitions, helped_statements(&analysis, &indexes)?))
        })?;
        let mut before = Vec::new();
        for (at, refusal) in &helped {
            before.push(match refusal {
                Some(reason) => Err(*reason),
                None => self.measure(&workload.statements[*at])?,
            });
        }
        let began_us = (self.server.clock)();
        definitions.iter().try_for_each(|definition| self.build(definition))?;
        let mut verification =
            Verification { statements: Vec::new(), build_ms: ((self.server.clock)() - began_us) as f64 / 1e3 };
        for ((at, _), before) in helped.iter().zip(before) {
            let own = &workload.statements[*at];
            let measured = match before {
                Ok(before) => self.measure(own)?.map(|after| (before, after)),
                Err(reason) => Err(reason),
            };
            verification.statements.push(VerifiedStatement {
                id: own.id,
                text: own.text.clone(),
                calls: own.calls,
                measured,
            });
        }
        Ok(verification)
    }

    /// Runs `work` in a new session of a role. A transaction that it leaves open is rolled back. 57014 after `timeout_us`.
    fn in_session<T>(&self, role: Oid, timeout_us: i64, work: impl FnOnce(&mut Session) -> Result<T>) -> Result<T> {
        let interrupt = Arc::new(Interrupt::of_process(self.server.activity.next_process()));
        *self.running.lock() = Some((interrupt.clone(), (self.server.clock)().saturating_add(timeout_us)));
        self.supervise();
        let _waits = supervision::interruptible(&interrupt);
        let outcome = supervision::supervise(&interrupt, || {
            interrupt.check()?;
            let gone = || SqlError::new(SqlState::UNDEFINED_OBJECT, "the role or the database has been dropped");
            let mut session =
                self.server.background_session(self.database, role, interrupt.clone())?.ok_or_else(gone)?;
            session.context().set_setting("lock_timeout", Some("0"), Scope::Session)?;
            session.context().settings_changed();
            work(&mut session)
        });
        *self.running.lock() = None;
        let message = format!("the index advisor was cancelled, or a step took more than {} s", timeout_us / 1_000_000);
        outcome.map_err(
            |error| if interrupt.ends_session() { SqlError::new(SqlState::QUERY_CANCELED, message) } else { error },
        )
    }

    /// Builds an index without firing event triggers. The definition calls only built-in functions.
    fn build(&self, definition: &str) -> Result<()> {
        let built = self.in_session(BOOTSTRAP_ROLE_OID, BUILD_TIMEOUT_US, |session| {
            let parsed = parse_sample(definition)?;
            let Statement::Ddl(statement) = &parsed.ast else {
                return Err(SqlError::internal("a candidate is no DDL"));
            };
            session.runner()?.with_ddl(|context| alluvium_ddl::execute(statement, context))?;
            session.end_statement_group()?;
            session.take_commit_lsn().map_or(Ok(()), |lsn| self.server.store.block_until_durable(lsn))
        });
        built.map_err(|error| {
            SqlError::new(error.state(), format!("an index could not be built: SQLSTATE {}", error.code()))
        })
    }

    /// The measurement of a statement, or the reason why there is none. It fails only if the advisor has been stopped.
    fn measure(&self, statement: &RecordedStatement) -> Result<std::result::Result<Measurement, SkipReason>> {
        let samples: Vec<_> =
            statement.samples.iter().filter_map(|sample| Some((sample, sample.values.as_ref()?))).collect();
        let mut mean = Measurement::default();
        for (sample, values) in &samples {
            match self.in_session(statement.role, SAMPLE_TIMEOUT_US, |session| self.replay(session, sample, values)) {
                Ok(Measurement { ms, pages }) => {
                    mean.ms += ms / samples.len() as f64;
                    mean.pages += pages / samples.len() as f64;
                }
                Err(error) if self.is_stopped.load(Ordering::SeqCst) => {
                    return Err(SqlError::new(error.state(), "the verification was cancelled"));
                }
                Err(error) if error.state() == SqlState::QUERY_CANCELED => {
                    return Ok(Err(SkipReason::TimedOut));
                }
                Err(error) => return Ok(Err(SkipReason::Failed(error.state()))),
            }
        }
        Ok(if samples.is_empty() { Err(SkipReason::ValuesTooLarge) } else { Ok(mean) })
    }

    /// The quickest run of a sample, after the columnar copies that it asks for have been built.
    fn replay(&self, session: &mut Session, sample: &TextSample, values: &[Option<String>]) -> Result<Measurement> {
        let context = session.context().clone();
        let Server { clock, store, .. } = &*self.server;
        context.begin_replay();
        let settings = sample.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        for (name, value) in settings.chain([("default_transaction_read_only", "on")]) {
            context.set_setting(name, Some(value), Scope::Session)?;
        }
        context.settings_changed();
        let runner = session.runner()?;
        let parsed = parse_sample(&sample.text.show(Disclosure::Whole))?;
        let prepared = runner.prepare(parsed, &hinted_types(&sample.types, &context.eval_context())?)?;
        let values: Arc<[Datum]> = parse_values(values, &prepared.parameters, &context.eval_context())?.into();
        let plan = runner.locked_plan(&prepared, &values)?;
        let mut parts = Vec::new();
        plan.planned.plan.for_each_node(&mut |plan| {
            if let Node::Columnar { part, .. } = &plan.node {
                parts.push(part.clone());
            }
        });
        let workers =
            self.thread_cpu_us.map(|clock| context.interrupt.worker_cpu.get_or_init(|| Arc::new(CpuMeter::new(clock))));
        let cpu_us = || self.thread_cpu_us.zip(workers).map(|(own, workers)| (own(), workers.total_us()));
        let run = || -> Result<Measurement> {
            let cpu_before_us = cpu_us();
            let began_us = clock();
            let reads_before = store.page_reads();
            let mut row = Row::new();
            let mut source = runner.start(&plan, values.clone(), context.eval_context())?;
            while source.next(&mut row)? {}
            let reads = store.page_reads() - reads_before;
            let own_us = (clock() - began_us - reads.wait_us.cast_signed()).max(0);
            drop(source);
            let is_working = |_: &usize| workers.is_some_and(|workers| !workers.is_idle());
            (0..MAX_STEP_PAUSES).take_while(is_working).for_each(|_| std::thread::park_timeout(STEP_PAUSE));
            let spent = |(now, before): ((i64, i64), (i64, i64))| own_us.min(now.0 - before.0) + now.1 - before.1;
            let ms = cpu_us().zip(cpu_before_us).map_or(own_us, spent) as f64 / 1e3;
            Ok(Measurement { ms, pages: reads.pages.iter().sum::<u64>() as f64 })
        };
        let mut best = run()?;
        for _ in 0..MAX_SAMPLE_PAUSES {
            let is_ready = parts.iter().all(|part| part.is_ready());
            if is_ready || self.pauses.fetch_add(1, Ordering::Relaxed) >= MAX_PAUSES {
                break;
            }
            std::thread::park_timeout(PAUSE);
            context.interrupt.check()?;
        }
        let began_us = clock();
        for _ in 1..MAX_RUNS {
            best = std::cmp::min_by(run()?, best, |a, b| a.ms.total_cmp(&b.ms));
            if clock() - began_us > MEASURED_US {
                break;
            }
        }
        Ok(best)
    }
}

/// The positions of the statements whose plans would change for some proposals, each with the reason why it must not be replayed.
fn helped_statements(analysis: &Analysis<'_>, indexes: &[usize]) -> Result<Vec<(usize, Option<SkipReason>)>> {
    let mut helped = Vec::new();
    for query in &analysis.queries {
        let Some(after) = analysis.outcome(query, indexes)?.filter(|after| !after.used.is_empty()) else { continue };
        let before = analysis.outcome(query, &[])?.map_or(after.cost, |before| before.cost);
        let refusal = if query.is_of_foreign_key || query.samples.iter().any(|sample| sample.bound.writes) {
            Some(SkipReason::Writes)
        } else {
            query.samples.iter().any(|sample| sample.bound.query.rel.is_volatile()).then_some(SkipReason::Volatile)
        };
        helped.push((saving(before, after.cost) * query.ms_per_unit, query.statement, refusal));
    }
    helped.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut seen = hashbrown::HashSet::new();
    let distinct = helped.into_iter().filter(|(_, statement, _)| seen.insert(*statement));
    Ok(distinct.map(|(_, statement, refusal)| (statement, refusal)).take(MAX_REPLAYED).collect())
}
