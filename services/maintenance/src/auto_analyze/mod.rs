//! Automatic ANALYZE. It has no thread and no timer: the program calls [`AutoAnalyzer::run_round`] about once a second.
//!
//! A round finds the tables that are due in the databases that have been used (`schedule`), samples as many as its time allows, and
//! stores their statistics in one commit for each database. It invalidates cached plans, but fails no statement on a replica.
//!
//! The budgets are charged CPU time, because on a busy machine a sample mostly waits for a processor. An owner's tables without
//! statistics go first. A large one gets a small, preliminary sample, and its full sample in a later round.
//!
//! Its sessions are not in the activity table, so they keep neither the server from suspending nor a database from being dropped.
//! They lock no table (`sql/ddl/src/maintenance/automatic.rs`), unless a function in an index does: see [`AutoAnalyzer::supervise`].
//!
//! A round ends with the purge of GIN indexes (`purge`), whose short steps lock out DDL.

mod purge;
mod schedule;
pub(crate) mod settings;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::{Oid, Table};
use alluvium_ddl::{Gathered, gather_statistics, lacks_statistics, store_statistics};
use alluvium_session::Server;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use hashbrown::HashMap;
use parking_lot::Mutex;

use self::schedule::{Need, OwnerAccount, SECOND_US, ServerBudget, Survey, TableState, are_equivalent};
use self::settings::AutoAnalyzeSettings;

/// A process number that no client gets.
const PROCESS: u32 = u32::MAX;
/// The time after which a round of automatic ANALYZE starts no further table.
const ROUND_US: i64 = 2 * SECOND_US;
/// The maximum number of tables in one round. Their statistics wait in memory until they are stored.
const ROUND_TABLES: usize = 100;
/// The time after which the sampling of a table is cancelled.
const TABLE_TIMEOUT_US: i64 = 30 * SECOND_US;

/// A summary of one round of automatic ANALYZE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AnalyzeRound {
    /// Tables that have new statistics.
    pub stored: u64,
    /// The number of tables whose statistics were found to be still accurate.
    pub unchanged: u64,
    /// Errors, which have been logged.
    pub failed: u64,
    /// The CPU time of the round.
    pub spent_us: i64,
}

/// Keeps the statistics of one server's tables current.
pub struct AutoAnalyzer {
    server: Arc<Server>,
    /// The CPU time of the calling thread, in microseconds.
    cpu_clock: Arc<dyn Fn() -> i64 + Send + Sync>,
    interrupt: Arc<Interrupt>,
    /// Locked for a whole round.
    state: Mutex<State>,
    /// The start of the sampling that is running, and the interrupt of its session.
    sampling: Mutex<Option<(i64, Arc<Interrupt>)>>,
}

#[derive(Default)]
struct State {
    /// The state of each table, by database and table.
    tables: HashMap<(Oid, Oid), TableState>,
    /// The purge state of each GIN index, by database and index.
    purges: HashMap<(Oid, Oid), purge::PurgeState>,
    budget: ServerBudget,
    /// The roles whose tables are due or have been sampled recently.
    owners: HashMap<Oid, OwnerAccount>,
    /// The end of the log and the databases in use at the previous round.
    seen: (Lsn, Vec<Oid>),
    /// Whether `seen` was the same in two rounds, and the second found no work. One round is not enough, because a
    /// commit is counted shortly after it is logged.
    is_idle: bool,
}

impl AutoAnalyzer {
    /// Creates an analyzer that has not examined any table yet. `cpu_clock` must return the CPU time of the calling
    /// thread, in microseconds.
    pub fn new(server: Arc<Server>, cpu_clock: Arc<dyn Fn() -> i64 + Send + Sync>) -> Self {
        let interrupt = Arc::new(Interrupt::of_process(PROCESS));
        Self { server, cpu_clock, interrupt, state: Mutex::default(), sampling: Mutex::default() }
    }

    /// Analyzes tables that are due. It blocks, and needs the stack of a statement.
    pub fn run_round(&self) -> AnalyzeRound {
        let server = &self.server;
        let mut round = AnalyzeRound::default();
        if !AutoAnalyzeSettings::of(server).is_enabled || server.store.is_standby() || self.is_stopped() {
            return round;
        }
        let mut state = self.state.lock();
        let began_us = (server.clock)();
        let seen = (server.store.durable_lsn(), server.catalogs.databases_in_use());
        let is_same = state.seen == seen;
        let available_us = state.budget.available_us(began_us);
        if is_same && state.is_idle || available_us <= 0 {
            return round;
        }
        let began_cpu_us = (self.cpu_clock)();
        state.seen = seen;
        state.is_idle = is_same;
        let _waits = supervision::interruptible(&self.interrupt);
        supervision::supervise(&self.interrupt, || {
            let time_us = available_us.min(ROUND_US);
            let due = self.find_due(&mut state, began_us + time_us / 2, &mut round);
            self.analyze(&mut state, due, began_us + time_us, &mut round);
            self.purge(&mut state, &mut round);
        });
        round.spent_us = (self.cpu_clock)() - began_cpu_us;
        state.budget.spend(round.spent_us);
        round
    }

    /// Cancels the sampling of a table if it takes too long, or holds up a session. To be called often while a round runs.
    pub fn supervise(&self) {
        let Some((since_us, interrupt)) = self.sampling.lock().clone() else { return };
        let is_blocking = || self.server.store.locks(None).iter().any(|lock| lock.blocked_by.contains(&PROCESS));
        // The difference is negative after the clock was set back, which must not postpone the timeout by as much.
        if ((self.server.clock)() - since_us).abs() > TABLE_TIMEOUT_US || is_blocking() {
            // A function could catch a cancellation.
            interrupt.raise(InterruptReason::Shutdown);
        }
    }

    /// Interrupts the running round. Later ones do nothing.
    pub fn stop(&self) {
        self.interrupt.raise(InterruptReason::Shutdown);
        if let Some((_, interrupt)) = &*self.sampling.lock() {
            interrupt.raise(InterruptReason::Shutdown);
        }
    }

    fn is_stopped(&self) -> bool {
        self.interrupt.ends_session()
    }

    /// The tables to analyze now, with their databases. The owners that have taken the least time come first.
    /// Among an owner's tables, those without statistics come first, and then those that have waited longest.
    fn find_due(&self, state: &mut State, deadline_us: i64, round: &mut AnalyzeRound) -> Vec<(Oid, Arc<Table>)> {
        let mut known = std::mem::take(&mut state.tables);
        let mut due = Vec::new();
        for &database in &state.seen.1 {
            let catalog = self.guarded(database, None, round, || self.server.catalogs.committed(database));
            let Some(catalog) = catalog else { continue };
            let survey = Survey { server: &self.server, catalog: &catalog, interrupt: &self.interrupt, deadline_us };
            for table in catalog.tables().take_while(|_| !self.is_stopped()) {
                let mut own = known.remove(&(database, table.oid)).unwrap_or_default();
                let need = self.examine(&survey, table, &mut own, round);
                state.is_idle &= need == Need::None;
                if need == Need::Now {
                    due.push((own.attempted_us, database, table.clone()));
                }
                state.tables.insert((database, table.oid), own);
            }
        }
        let now_us = (self.server.clock)();
        state.owners.retain(|_, account| !account.is_unused(now_us));
        due.retain(|(.., table)| state.owners.entry(table.owner).or_default().admits(table, now_us));
        due.sort_by_cached_key(|(attempted_us, _, table)| {
            let elapsed_us = state.owners.entry(table.owner).or_default().recent_elapsed_us(now_us);
            (elapsed_us, !lacks_statistics(table), *attempted_us)
        });
        due.into_iter().take(ROUND_TABLES).map(|(_, database, table)| (database, table)).collect()
    }

    /// Determines whether a table needs ANALYZE. After a panic, the table is skipped for an increasing backoff period.
    fn examine(&self, survey: &Survey<'_>, table: &Table, state: &mut TableState, round: &mut AnalyzeRound) -> Need {
        if state.has_failed_survey && state.is_backing_off((self.server.clock)()) {
            return Need::Later;
        }
        let database = survey.catalog.database_oid();
        let need = self.guarded(database, Some(table.name.as_str()), round, || Ok(survey.need_of(table, state)));
        state.has_failed_survey = need.is_none();
        if state.has_failed_survey {
            state.attempt((self.server.clock)());
        }
        need.unwrap_or(Need::Later)
    }

    fn analyze(&self, state: &mut State, due: Vec<(Oid, Arc<Table>)>, deadline_us: i64, round: &mut AnalyzeRound) {
        let mut changed = BTreeMap::<Oid, Vec<Gathered>>::new();
        let mut has_first_statistics = false;
        for (database, table) in due {
            if has_first_statistics && !lacks_statistics(&table) {
                // A full sample follows, for which the first statistics of other tables must not wait.
                self.store_all(state, std::mem::take(&mut changed), round);
            }
            has_first_statistics = lacks_statistics(&table);
            let began_cpu_us = (self.cpu_clock)();
            let now_us = (self.server.clock)();
            state.tables.entry((database, table.oid)).or_default().attempt(now_us);
            let interrupt = Arc::new(Interrupt::of_process(PROCESS));
            *self.sampling.lock() = Some((now_us, interrupt.clone()));
            let gathered =
                self.guarded(database, Some(table.name.as_str()), round, || self.gather(database, &table, &interrupt));
            *self.sampling.lock() = None;
            let cpu_us = (self.cpu_clock)() - began_cpu_us;
            state.owners.entry(table.owner).or_default().spend(cpu_us, (self.server.clock)() - now_us);
            match (gathered.flatten(), &table.statistics) {
                (Some(gathered), Some(old)) if are_equivalent(old, &gathered.statistics) => {
                    round.unchanged += 1;
                    self.record(state, gathered);
                }
                (Some(gathered), _) => changed.entry(database).or_default().push(gathered),
                (None, _) => {}
            }
            if (self.server.clock)() >= deadline_us {
                break;
            }
        }
        self.store_all(state, changed, round);
    }

    /// Stores new statistics, in one commit for each database.
    fn store_all(&self, state: &mut State, changed: BTreeMap<Oid, Vec<Gathered>>, round: &mut AnalyzeRound) {
        for (database, gathered) in changed {
            let stored = self.guarded(database, None, round, || self.store(database, gathered)).unwrap_or_default();
            round.stored += stored.len() as u64;
            stored.into_iter().for_each(|gathered| self.record(state, gathered));
        }
    }

    /// Records a successful run. After a preliminary sample the table's changes still count, so the table remains due.
    fn record(&self, state: &mut State, gathered: Gathered) {
        let Gathered { table, written, catalog, is_preliminary, .. } = gathered;
        let own = state.tables.entry((catalog.database_oid(), table)).or_default();
        if is_preliminary {
            own.end_backoff();
        } else {
            self.server.catalogs.analyses().record(&catalog, table, written, true, (self.server.clock)());
            own.succeed();
        }
    }

    /// Samples a table in a session of its owner, whose transaction is rolled back.
    fn gather(&self, database: Oid, table: &Table, interrupt: &Arc<Interrupt>) -> Result<Option<Gathered>> {
        let _waits = supervision::interruptible(interrupt);
        let gathered = supervision::supervise(interrupt, || {
            let session = self.server.background_session(database, table.owner, interrupt.clone())?;
            let Some(mut session) = session else { return Ok(None) };
            session.runner()?.with_ddl(|context| gather_statistics(context, table.oid))
        });
        if gathered.is_err() && interrupt.ends_session() {
            return Err(SqlError::new(SqlState::QUERY_CANCELED, "the sampling took too long or blocked a session"));
        }
        gathered
    }

    /// Commits the statistics that still apply, and returns them.
    fn store(&self, database: Oid, all: Vec<Gathered>) -> Result<Vec<Gathered>> {
        let session = self.server.background_session(database, BOOTSTRAP_ROLE_OID, self.interrupt.clone())?;
        let Some(mut session) = session else { return Ok(Vec::new()) };
        let mut stored = Vec::new();
        for gathered in all {
            if session.runner()?.with_ddl(|context| store_statistics(context, &gathered))? {
                stored.push(gathered);
            }
        }
        session.end_statement_group()?;
        // The next statement of a client need not decode them.
        self.server.catalogs.committed(database)?;
        Ok(stored)
    }

    /// Runs a step unless the analyzer has been stopped. An error or a panic is logged and counted.
    fn guarded<T>(
        &self,
        database: Oid,
        table: Option<&str>,
        round: &mut AnalyzeRound,
        step: impl FnOnce() -> Result<T>,
    ) -> Option<T> {
        self.interrupt.clear();
        let outcome = catch_unwind(AssertUnwindSafe(|| self.interrupt.check().and_then(|()| step())));
        let outcome = outcome.unwrap_or_else(|_| Err(SqlError::internal("a step of automatic ANALYZE panicked")));
        if let Err(error) = &outcome
            && !self.is_stopped()
        {
            round.failed += 1;
            let sqlstate = error.code();
            let reason = error.message();
            tracing::warn!(database, table, sqlstate, reason, "automatic ANALYZE failed");
        }
        outcome.ok()
    }
}
