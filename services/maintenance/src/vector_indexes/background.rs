//! The background steps of vector indexes. They have no thread and no timer: the program calls [`VectorStepper::run_round`].
//!
//! A round gives a slice of time to each index that has been written to, in the databases that have been used.
//!
//! A function in an index can make its steps arbitrarily slow. Two rules keep it from holding up other indexes:
//!
//! - Each index is in one [`Lane`], and the rounds of the lanes run side by side. A step of the quick lane is cancelled after a second,
//!   and its index moves to the slow lane until its steps are quick again.
//! - The indexes of one owner share a second in each round. Those that have waited longest come first.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::{Index, IndexMethod, Oid};
use alluvium_session::Server;
use alluvium_storage::TreeId;
use alluvium_vector::{STEP_ROWS, Step};
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

use super::step_session::{IndexAddress, STEP_TIMEOUT_US, StepSession};
use crate::service::MaintenanceService;

/// The time slice of one index in a round. No further maintenance step of the index starts after it.
const SLICE_US: i64 = 200_000;
/// The maximum number of maintenance steps per vector index in one pass, regardless of elapsed time.
const SLICE_STEPS: u64 = 1024;
/// The first and the longest pause after a failure.
const PAUSES_US: (i64, i64) = (1_000_000, 600_000_000);

/// The timeout of a maintenance step for the vector indexes that are classified as fast.
pub(super) const QUICK_TIMEOUT_US: i64 = 1_000_000;
/// The time budget of one owner in a round. Once it is used up, no further index of that owner is started.
const OWNER_US: i64 = 1_000_000;

/// The class of vector indexes that a maintenance round serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lane {
    /// The indexes whose maintenance steps are not known to be slow.
    #[default]
    Quick,
    /// The indexes whose maintenance steps are known to be slow.
    Slow,
}

/// A summary of one round of vector index maintenance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepRound {
    /// The number of maintenance steps that assigned pending rows to vector clusters.
    pub placed: u64,
    /// The number of maintenance steps that split or dissolved a vector cluster.
    pub reshaped: u64,
    /// Errors, which have been logged.
    pub failed: u64,
    /// Whether an index or an owner has used up its time, so that the next round should begin at once.
    pub has_more: bool,
}

/// The state that is kept of an index between rounds.
#[derive(Clone, Copy, Default)]
struct IndexState {
    /// The lane of the index. Only the rounds of this lane change the state.
    lane: Lane,
    /// The start of the index's last time slice.
    served_us: i64,
    /// The index's tree and the count of writes to it, as they were when a step last found no work that it could do.
    settled: Option<(TreeId, u64)>,
    /// The time of the last failure. `pause_us` is the backoff after it, and is 0 after a success.
    failed_us: i64,
    pause_us: i64,
}

impl IndexState {
    fn is_pausing(&self, now_us: i64) -> bool {
        (now_us - self.failed_us).abs() < self.pause_us
    }

    /// Returns whether the index needs a maintenance step now. If only single rows have failed, a new write ends the
    /// backoff, so that those rows do not delay others. After any other failure, the whole backoff must pass.
    fn is_due(&self, written: (TreeId, u64), now_us: i64) -> bool {
        match self.settled {
            Some(settled) => settled != written || self.pause_us > 0 && !self.is_pausing(now_us),
            None => !self.is_pausing(now_us),
        }
    }
}

/// A vector index that is due for maintenance in this pass.
struct Due {
    database: Oid,
    owner: Oid,
    index: Arc<Index>,
    written: (TreeId, u64),
    state: IndexState,
}

/// The background maintenance of one server's vector indexes, which drains their pending entries.
pub struct VectorStepper {
    server: Arc<Server>,
    interrupt: Arc<Interrupt>,
    /// The state of each index, by database and index.
    indexes: Mutex<HashMap<(Oid, Oid), IndexState>>,
}

impl VectorStepper {
    /// Creates a stepper that has not examined any index yet.
    pub fn new(server: Arc<Server>) -> Self {
        Self { server, interrupt: Arc::default(), indexes: Mutex::default() }
    }

    /// Runs the maintenance steps that are due in a lane. No other round may be running in that lane. The call blocks,
    /// and needs as much stack as a statement.
    pub fn run_round(&self, lane: Lane) -> StepRound {
        let server = &self.server;
        let mut round = StepRound::default();
        let is_empty = lane == Lane::Slow && self.indexes.lock().values().all(|state| state.lane != lane);
        if is_empty || server.store.is_standby() {
            return round;
        }
        let _waits = supervision::interruptible(&self.interrupt);
        let mut spent_us = HashMap::<Oid, i64>::new();
        for mut due in self.find_due(lane).into_iter().take_while(|_| !self.interrupt.ends_session()) {
            let spent_us = spent_us.entry(due.owner).or_default();
            if *spent_us >= OWNER_US {
                round.has_more = true;
                continue;
            }
            if let Err(error) = self.tend(&mut due, &mut round) {
                round.failed += 1;
                let index = due.index.name.as_str();
                let sqlstate = error.code();
                let reason = error.message();
                tracing::warn!(database = due.database, index, sqlstate, reason, "a step of a vector index failed");
            }
            *spent_us += (server.clock)() - due.state.served_us;
            self.indexes.lock().insert((due.database, due.index.oid), due.state);
        }
        round
    }

    /// Cancels vector index maintenance steps that take too long or block a transaction, including steps run by
    /// writers. Must be called frequently.
    pub fn supervise(&self) {
        MaintenanceService::of(&self.server).step_sessions.supervise(&self.server);
    }

    /// Interrupts the running rounds. Later ones do nothing.
    pub fn stop(&self) {
        self.interrupt.raise(InterruptReason::Shutdown);
        self.supervise();
    }

    /// Returns the indexes to maintain, the longest waiting first. Also removes the state of the lane's indexes that no
    /// longer exist.
    fn find_due(&self, lane: Lane) -> Vec<Due> {
        let server = &self.server;
        let mut all = Vec::new();
        for database in server.catalogs.databases_in_use() {
            // Every statement in that database reports the error.
            let Ok(catalog) = server.catalogs.committed(database) else { continue };
            if catalog.schema_of_builtin(IndexMethod::Hnsw.extension()).is_none() {
                continue;
            }
            for table in catalog.tables() {
                all.extend(table.stepped_indexes().map(|index| Due {
                    database,
                    owner: table.owner,
                    index: Arc::clone(index),
                    written: (index.tree(), server.store.written_rows(index.tree())),
                    state: IndexState::default(),
                }));
            }
        }
        let now_us = (server.clock)();
        let present: HashSet<_> = all.iter().map(|due| (due.database, due.index.oid)).collect();
        let mut states = self.indexes.lock();
        states.retain(|key, state| state.lane != lane || present.contains(key));
        all.retain_mut(|due| {
            due.state = states.get(&(due.database, due.index.oid)).copied().unwrap_or_default();
            due.state.lane == lane && due.state.is_due(due.written, now_us)
        });
        all.sort_by_key(|due| due.state.served_us);
        all
    }

    /// Runs an index's maintenance steps for one time slice. An error is returned at most once in each backoff period.
    fn tend(&self, Due { database, index, written, state, .. }: &mut Due, round: &mut StepRound) -> Result<()> {
        let served_us = (self.server.clock)();
        let lane = state.lane;
        let before = round.placed + round.reshaped;
        let target = IndexAddress { database: *database, table: index.table, index: index.oid };
        let is_pausing = state.is_pausing(served_us);
        let outcome = catch_unwind(AssertUnwindSafe(|| self.run_slice(target, lane, served_us + SLICE_US, round)));
        let spent_us = (self.server.clock)() - served_us;
        let has_worked = round.placed + round.reshaped > before;
        state.served_us = served_us;
        if spent_us > QUICK_TIMEOUT_US {
            state.lane = Lane::Slow;
        } else if has_worked && spent_us < QUICK_TIMEOUT_US / 2 {
            state.lane = Lane::Quick;
        }
        let fresh = IndexState { lane: state.lane, served_us, ..IndexState::default() };
        let (settled, error) = match outcome.unwrap_or_else(|_| Err(SqlError::internal("a step panicked"))) {
            Ok(Step::Idle) => {
                *state = IndexState { settled: Some(*written), ..fresh };
                return Ok(());
            }
            Ok(Step::Stuck(error)) => (Some(*written), error),
            Err(error) if lane == Lane::Slow || state.lane == Lane::Quick => (None, error),
            // A step that has outlasted the quick lane is repeated in the slow one.
            Ok(Step::Busy | Step::Placed { .. } | Step::Reshaped) | Err(_) => {
                *state = fresh;
                return Ok(());
            }
        };
        state.settled = settled;
        if is_pausing || self.interrupt.ends_session() {
            return Ok(());
        }
        (state.failed_us, state.pause_us) =
            ((self.server.clock)(), (4 * state.pause_us).clamp(PAUSES_US.0, PAUSES_US.1));
        Err(error)
    }

    /// Runs maintenance steps on a vector index until a step finds no work or the deadline passes. Returns the result
    /// of the last step.
    fn run_slice(&self, target: IndexAddress, lane: Lane, deadline_us: i64, round: &mut StepRound) -> Result<Step> {
        let timeout_us = if lane == Lane::Quick { QUICK_TIMEOUT_US } else { STEP_TIMEOUT_US };
        let Some(mut session) = StepSession::open(&self.server, target, &self.interrupt, timeout_us)? else {
            return Ok(Step::Busy);
        };
        let mut steps = 0;
        let mut has_caught_up = false;
        loop {
            let step = session.step()?;
            match step {
                // Rows that have come since wait for the next round: a step for each would cost far more.
                Step::Placed { rows } if rows < STEP_ROWS && has_caught_up => {
                    round.placed += 1;
                    return Ok(step);
                }
                Step::Placed { rows } => (round.placed, has_caught_up) = (round.placed + 1, rows < STEP_ROWS),
                Step::Reshaped => round.reshaped += 1,
                Step::Idle | Step::Busy | Step::Stuck(_) => return Ok(step),
            }
            steps += 1;
            if steps == SLICE_STEPS || (self.server.clock)() >= deadline_us || self.interrupt.ends_session() {
                round.has_more = true;
                return Ok(step);
            }
        }
    }
}
