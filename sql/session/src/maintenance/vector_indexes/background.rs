//! The background steps of vector indexes. They have no thread and no timer: the program calls [`VectorStepper::run_round`].
//!
//! A round gives a slice of time to each index that has been written to, in the databases that have been used.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::{IndexMethod, Oid};
use alluvium_storage::TreeId;
use alluvium_vector::{STEP_ROWS, Step};
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::step_session::StepSession;
use crate::Server;

/// A round begins no further step of an index after this time.
const SLICE_US: i64 = 200_000;
/// The most steps of an index in one round, whatever the clock says.
const SLICE_STEPS: u64 = 1024;
/// The first and the longest pause after a failure.
const PAUSES_US: (i64, i64) = (1_000_000, 600_000_000);

/// The work of one round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepRound {
    /// Steps that have placed pending rows.
    pub placed: u64,
    /// Steps that have split or dissolved a cell.
    pub reshaped: u64,
    /// Errors, which have been logged.
    pub failed: u64,
    /// Whether an index has used up its time, so that the next round should begin at once.
    pub has_more: bool,
}

/// The state that is kept of an index between rounds.
#[derive(Default)]
struct IndexState {
    /// Its tree and the count of writes to it, when a step last found nothing that it could do.
    settled: Option<(TreeId, u64)>,
    /// The time of its last failure, and the pause after that. The pause is 0 after a success.
    failed_us: i64,
    pause_us: i64,
}

/// Keeps the vector indexes of one server drained.
pub struct VectorStepper {
    server: Arc<Server>,
    interrupt: Arc<Interrupt>,
    /// By database and index. Locked for a whole round.
    indexes: Mutex<HashMap<(Oid, Oid), IndexState>>,
}

impl VectorStepper {
    /// One that has examined no index yet.
    pub fn new(server: Arc<Server>) -> Self {
        Self { server, interrupt: Arc::default(), indexes: Mutex::default() }
    }

    /// Runs the steps that are due. It blocks, and needs the stack of a statement.
    pub fn run_round(&self) -> StepRound {
        let (server, mut round) = (&self.server, StepRound::default());
        if server.store.is_standby() {
            return round;
        }
        let _waits = supervision::interruptible(&self.interrupt);
        let mut states = self.indexes.lock();
        let mut known = std::mem::take(&mut *states);
        for database in server.catalogs.databases_in_use() {
            // Every statement in that database reports the error.
            let Ok(catalog) = server.catalogs.committed(database) else { continue };
            if catalog.schema_of_builtin(IndexMethod::Hnsw.extension()).is_none() {
                continue;
            }
            for index in catalog.tables().flat_map(|table| table.stepped_indexes()) {
                let mut state = known.remove(&(database, index.oid)).unwrap_or_default();
                let written = (index.tree(), server.store.written_rows(index.tree()));
                if let Err(error) = self.tend((database, index.table, index.oid), written, &mut state, &mut round) {
                    round.failed += 1;
                    let (index, sqlstate, reason) = (index.name.as_str(), error.code(), error.message());
                    tracing::warn!(database, index, sqlstate, reason, "a step of a vector index failed");
                }
                states.insert((database, index.oid), state);
            }
        }
        round
    }

    /// Cancels the steps that take too long, those of writers included. To be called often.
    pub fn supervise(&self) {
        self.server.step_sessions.supervise((self.server.clock)());
    }

    /// Interrupts the running round. Later ones do nothing.
    pub fn stop(&self) {
        self.interrupt.raise(InterruptReason::Shutdown);
        self.supervise();
    }

    /// Runs the steps of an index if it is due. An error is returned at most once in its pause.
    fn tend(
        &self,
        target: (Oid, Oid, Oid),
        written: (TreeId, u64),
        state: &mut IndexState,
        round: &mut StepRound,
    ) -> Result<()> {
        let now_us = (self.server.clock)();
        let is_pausing = (now_us - state.failed_us).abs() < state.pause_us;
        // Rows that fail hold up no others: after those, a write ends the pause. After any other failure, nothing does.
        let is_due = match state.settled {
            Some(settled) => settled != written || state.pause_us > 0 && !is_pausing,
            None => !is_pausing,
        };
        if !is_due || self.interrupt.ends_session() {
            return Ok(());
        }
        let outcome = catch_unwind(AssertUnwindSafe(|| self.run_slice(target, now_us + SLICE_US, round)));
        let (settled, error) = match outcome.unwrap_or_else(|_| Err(SqlError::internal("a step panicked"))) {
            Ok(Step::Idle) => {
                *state = IndexState { settled: Some(written), ..IndexState::default() };
                return Ok(());
            }
            Ok(Step::Stuck(error)) => (Some(written), error),
            Ok(Step::Busy | Step::Placed { .. } | Step::Reshaped) => {
                *state = IndexState::default();
                return Ok(());
            }
            Err(error) => (None, error),
        };
        state.settled = settled;
        if is_pausing || self.interrupt.ends_session() {
            return Ok(());
        }
        (state.failed_us, state.pause_us) =
            ((self.server.clock)(), (4 * state.pause_us).clamp(PAUSES_US.0, PAUSES_US.1));
        Err(error)
    }

    /// Runs steps until one does no work or the time is up, and returns the last.
    fn run_slice(&self, target: (Oid, Oid, Oid), deadline_us: i64, round: &mut StepRound) -> Result<Step> {
        let Some(mut session) = StepSession::open(&self.server, target, &self.interrupt)? else {
            return Ok(Step::Busy);
        };
        let (mut steps, mut has_caught_up) = (0, false);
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
