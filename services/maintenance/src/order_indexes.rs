//! [`OrderIndexBuilder`]: gives collated primary keys the order indexes that they lack (`sql/ddl/src/indexes/key_order.rs`).
//!
//! A round takes one step for one table, beside its readers and writers. It locks out DDL on that table, and gives way if a
//! transaction waits for it. A table whose step has failed or given way is tried again after a pause, which doubles each time.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::{Catalog, Oid};
use alluvium_ddl::{OrderRepair, repair_order_index};
use alluvium_session::Server;
use alluvium_settings::Scope;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

use crate::AutoAnalyzeSettings;
use crate::MaintenanceService;

/// A process number that no client and no other service gets.
const PROCESS: u32 = u32::MAX - 2;
/// The time for which a step may make other transactions wait. The switch at the end of a build takes much less.
const GRACE_US: i64 = 500_000;
/// The pause after the first failure for a table.
const FIRST_PAUSE_US: i64 = 2_000_000;
/// The longest pause.
const MAX_PAUSE_US: i64 = 3_600_000_000;

/// Builds and replaces the order indexes of one server.
pub struct OrderIndexBuilder {
    server: Arc<Server>,
    /// The state of each database in use. It is locked for a whole round.
    databases: Mutex<HashMap<Oid, DatabaseState>>,
    control: Mutex<Control>,
}

#[derive(Default)]
struct DatabaseState {
    /// The catalog in which `due` was found.
    surveyed: Weak<Catalog>,
    /// The next step of each table that needs one.
    due: HashMap<Oid, OrderRepair>,
    /// The pauses of the tables that have not got their index at the first attempt.
    pauses: HashMap<Oid, Pause>,
}

struct Pause {
    since_us: i64,
    length_us: i64,
}

/// The state that a round shares with its supervisor.
#[derive(Default)]
struct Control {
    is_stopped: bool,
    /// The interrupt of the running step.
    running: Option<Arc<Interrupt>>,
    /// The time since which transactions have been waiting for that step.
    blocking_since_us: Option<i64>,
    /// The databases that have been examined. It is empty until an index of another version of the collators has been found.
    examined: HashSet<Oid>,
    /// Whether the running step ends when any other database comes into use.
    gives_way_to_databases: bool,
}

impl OrderIndexBuilder {
    /// Creates a builder that has not examined any table yet.
    pub fn new(server: Arc<Server>) -> Self {
        Self { server, databases: Mutex::default(), control: Mutex::default() }
    }

    /// Takes the most urgent step, and returns whether there was one. It blocks, and needs the stack of a statement.
    pub fn run_round(&self) -> bool {
        if self.server.store.is_standby() {
            return false;
        }
        let mut databases = self.databases.lock();
        let Some((database, table)) = self.most_urgent(&mut databases) else { return false };
        let interrupt = Arc::new(Interrupt::of_process(PROCESS));
        match &mut *self.control.lock() {
            Control { is_stopped: true, .. } => return false,
            control => {
                control.running = Some(interrupt.clone());
                control.blocking_since_us = None;
                let step = databases[&database].due[&table];
                if step == OrderRepair::Invalidate || !control.examined.is_empty() {
                    control.examined.extend(databases.keys());
                }
                control.gives_way_to_databases = step != OrderRepair::Invalidate && !control.examined.is_empty();
            }
        }
        let outcome = self.step(database, table, &interrupt);
        self.control.lock().running = None;
        if let Err(error) = &outcome
            && !interrupt.ends_session()
        {
            tracing::warn!(
                database,
                table,
                sqlstate = error.code(),
                reason = error.message(),
                "could not build an order index"
            );
        }
        if !matches!(outcome, Ok(true)) {
            let pauses = &mut databases.entry(database).or_default().pauses;
            let length_us = match &outcome {
                // A key is too long for an entry. Each further attempt would read the table only to fail again.
                Err(error) if error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED => i64::MAX,
                _ => pauses.get(&table).map_or(FIRST_PAUSE_US, |last| (2 * last.length_us).min(MAX_PAUSE_US)),
            };
            pauses.insert(table, Pause { since_us: (self.server.clock)(), length_us });
        }
        true
    }

    /// Ends the running step if it holds up a transaction. To be called often while a round runs.
    pub fn supervise(&self) {
        let mut control = self.control.lock();
        let Some(interrupt) = control.running.clone() else { return };
        // The tables of a database that has just come into use take no writes until a round has set their stale indexes aside.
        if control.gives_way_to_databases
            && self.server.catalogs.databases_in_use().iter().any(|database| !control.examined.contains(database))
        {
            interrupt.raise(InterruptReason::Shutdown);
        }
        let now_us = (self.server.clock)();
        if !self.server.store.locks(None).iter().any(|lock| lock.blocked_by.contains(&PROCESS)) {
            control.blocking_since_us = None;
        } else if (now_us - *control.blocking_since_us.get_or_insert(now_us)).abs() > GRACE_US {
            interrupt.raise(InterruptReason::Shutdown);
        }
    }

    /// Interrupts the running round. Later ones do nothing.
    pub fn stop(&self) {
        let mut control = self.control.lock();
        control.is_stopped = true;
        if let Some(interrupt) = &control.running {
            interrupt.raise(InterruptReason::Shutdown);
        }
    }

    /// Returns the database and the table of the most urgent step that may run now.
    fn most_urgent(&self, databases: &mut HashMap<Oid, DatabaseState>) -> Option<(Oid, Oid)> {
        let in_use = self.server.catalogs.databases_in_use();
        databases.retain(|database, _| in_use.binary_search(database).is_ok());
        let is_enabled = AutoAnalyzeSettings::of(&self.server).is_enabled;
        let is_size_limited = MaintenanceService::of(&self.server).is_size_limited.load(Ordering::Relaxed);
        let is_allowed = |step: OrderRepair| match step {
            OrderRepair::Invalidate => true,
            OrderRepair::Drop => is_enabled,
            OrderRepair::Build => is_enabled && !is_size_limited,
        };
        let now_us = (self.server.clock)();
        let of_database = |database: Oid| {
            let state = databases.entry(database).or_default();
            // The sessions of a database report the error if its catalog cannot be read.
            let catalog = self.server.catalogs.committed(database).ok()?;
            state.survey(&catalog);
            let is_rested = |table| {
                state.pauses.get(table).is_none_or(|pause: &Pause| (now_us - pause.since_us).abs() >= pause.length_us)
            };
            let allowed = state.due.iter().filter(|(_, step)| is_allowed(**step));
            allowed.filter(|(table, _)| is_rested(*table)).map(|(table, step)| (*step, database, *table)).min()
        };
        in_use.into_iter().filter_map(of_database).min().map(|(_, database, table)| (database, table))
    }

    /// Takes and commits a step. An order index has no expressions, so the superuser's session runs no code of another role.
    fn step(&self, database: Oid, table: Oid, interrupt: &Arc<Interrupt>) -> Result<bool> {
        let _waits = supervision::interruptible(interrupt);
        supervision::supervise(interrupt, || {
            let session = self.server.background_session(database, BOOTSTRAP_ROLE_OID, interrupt.clone())?;
            let Some(mut session) = session else { return Ok(false) };
            // A build waits for the table's present writers. One idle transaction must not keep all other tables waiting.
            session.context().set_setting("lock_timeout", Some("1min"), Scope::Session)?;
            session.context().settings_changed();
            // A writer that the step waits for may go on to alter the table. That writer must not fail for the sake of background work.
            let repair = || session.runner()?.with_ddl(|context| repair_order_index(context, table));
            let is_done = interrupt.losing_deadlocks(repair)?;
            session.end_statement_group().map(|()| is_done)
        })
    }
}

impl DatabaseState {
    /// Finds the tables that need a step, unless the catalog is the same as before.
    fn survey(&mut self, catalog: &Arc<Catalog>) {
        if std::ptr::eq(self.surveyed.as_ptr(), Arc::as_ptr(catalog)) {
            return;
        }
        self.surveyed = Arc::downgrade(catalog);
        let tables = catalog.tables().take_while(|_| catalog.has_collations());
        self.due = tables.filter_map(|table| Some((table.oid, OrderRepair::of(table, catalog)?))).collect();
        self.pauses.retain(|table, _| self.due.contains_key(table));
    }
}
