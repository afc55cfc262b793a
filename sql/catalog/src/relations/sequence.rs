//! Sequences: current values, shared by all sessions, never given out twice.
//!
//! A value is given out only from a block that has been written to the counters tree and is durable. Blocks
//! begin at `FIRST_BLOCK` values and double while the sequence stays busy, so that a bulk insert does not
//! wait for the log every 32 rows; a crash loses what was left of the block, as in Postgres.
//!
//! Sessions take the values of a block by one atomic addition each. They lock the sequence only to get the next block, or to
//! fill their CACHE.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::pruning::Pruning;
use alluvium_base::store::{ImmediateRows, Statement};
use alluvium_storage::TreeId;
use alluvium_types::functions::system::information::SequencePosition;
use bytes::Bytes;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

use crate::{Oid, Sequence};

/// The number of sequence values in the first reserved block, like Postgres' `SEQ_LOG_VALS`.
const FIRST_BLOCK: u64 = 32;
/// The maximum number of values that are reserved at once.
const LAST_BLOCK: u64 = 4096;
/// The number of sequence states in memory above which all idle states are evicted. Nothing else frees the state of a
/// sequence that has a stored position.
const MAX_STATES: usize = if cfg!(test) { 1 << 8 } else { 1 << 16 };

/// Shared state of one sequence.
#[derive(Default)]
struct State {
    position: Option<SequencePosition>,
    /// The number of values after `position` that are reserved durably.
    reserved: u64,
    /// The number of values in the last reserved block.
    block: u64,
    /// Reserved values that sessions are taking. The other fields do not count them until [`State::close_run`].
    run: Option<Arc<Run>>,
}

/// A range of consecutive reserved sequence values, without a wraparound.
struct Run {
    definition: Definition,
    /// The value before the first one.
    base: i64,
    values: u64,
    /// The number of values taken from the run. It is at least `values` once the run is exhausted or closed.
    taken: AtomicU64,
}

/// The properties of a sequence that its values depend on.
#[derive(PartialEq)]
struct Definition {
    state: u64,
    increment: i64,
    limit: i64,
}

impl Definition {
    fn of(sequence: &Sequence) -> Self {
        let Sequence { state, increment, min, max, .. } = *sequence;
        Self { state, increment, limit: if increment > 0 { max } else { min } }
    }
}

impl Run {
    fn take(&self, sequence: &Sequence) -> Option<i64> {
        if self.definition != Definition::of(sequence) {
            return None;
        }
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        (taken < self.values).then(|| self.value_after(taken + 1))
    }

    /// Returns the value `steps` increments after the base. The intermediate product may overflow, but the result is
    /// within the sequence's limit.
    fn value_after(&self, steps: u64) -> i64 {
        self.base.wrapping_add(self.definition.increment.wrapping_mul(steps.cast_signed()))
    }
}

/// The sequences of a store.
#[derive(Default)]
pub struct Sequences {
    /// The state of each sequence, keyed by [`Sequence::state`].
    states: Mutex<HashMap<u64, Arc<Mutex<State>>>>,
    pruning: Pruning,
}

/// A session's sequence state, for `currval`, `lastval` and CACHE.
#[derive(Default)]
pub struct SequenceSession {
    /// The last value of each sequence in this session.
    current: HashMap<Oid, i64>,
    last: Option<Oid>,
    /// Sequence → values taken for CACHE and not yet given out, with the state they belong to.
    cached: HashMap<Oid, (u64, Vec<i64>)>,
    /// For each sequence without a CACHE, the range of reserved values from which the session last took a value.
    runs: HashMap<Oid, Arc<Run>>,
    /// The sequences whose entry in `current` has changed. It is `None` until [`SequenceSession::track_changes`].
    changed: Option<HashSet<Oid>>,
}

impl Sequences {
    /// Creates an empty set of sequence states. Positions are read on first use.
    pub fn new() -> Self {
        Self::default()
    }

    /// `nextval`: the next value, taken for the session from its CACHE where it has some.
    pub fn nextval(
        &self,
        store: &dyn ImmediateRows,
        counters: TreeId,
        sequence: &Sequence,
        session: &mut SequenceSession,
    ) -> Result<i64> {
        let cached = session.cached.entry(sequence.oid).or_insert_with(|| (sequence.state, Vec::new()));
        if cached.0 != sequence.state {
            *cached = (sequence.state, Vec::new());
        }
        let value = match cached.1.pop().or_else(|| session.runs.get(&sequence.oid)?.take(sequence)) {
            Some(value) => value,
            None if sequence.cache == 1 => {
                let state = self.state(store, counters, sequence);
                let (value, run) = state.lock().join_run(store, counters, sequence)?;
                session.runs.insert(sequence.oid, run);
                value
            }
            None => {
                let state = self.state(store, counters, sequence);
                let mut state = state.lock();
                let first = state.advance(store, counters, sequence)?;
                // The rest of the cache is a convenience: running into the limit is the next call's error.
                for _ in 1..sequence.cache {
                    match state.advance(store, counters, sequence) {
                        Ok(value) => cached.1.push(value),
                        Err(_) => break,
                    }
                }
                cached.1.reverse();
                first
            }
        };
        session.note_value(sequence.oid, value);
        Ok(value)
    }

    /// `setval`: not undone by a rollback, as in Postgres.
    #[expect(clippy::disallowed_methods, reason = "it passes as `Effect::Setval`")]
    pub fn setval(
        &self,
        store: &dyn ImmediateRows,
        counters: TreeId,
        sequence: &Sequence,
        position: SequencePosition,
        session: &mut SequenceSession,
    ) -> Result<i64> {
        let value = position.last_value;
        check_bounds(sequence, value)?;
        let state = self.state(store, counters, sequence);
        let mut state = state.lock();
        state.close_run();
        let lsn = store.put_immediate(counters, &key(sequence), encode(position))?;
        store.block_until_durable(lsn)?;
        *state = State { position: Some(position), reserved: 0, block: 0, run: None };
        session.cached.remove(&sequence.oid);
        if position.is_called {
            session.set_current(sequence.oid, value);
        }
        Ok(value)
    }

    /// Writes the initial position of a sequence whose new state no session uses yet.
    #[expect(clippy::disallowed_methods, reason = "no session uses the row before the commit")]
    pub fn prepare(
        &self,
        store: &dyn ImmediateRows,
        counters: TreeId,
        sequence: &Sequence,
        position: SequencePosition,
    ) -> Result<()> {
        store.put_immediate(counters, &key(sequence), encode(position)).map(drop)
    }

    /// Returns the current position of a sequence.
    pub fn position(
        &self,
        store: &dyn ImmediateRows,
        counters: TreeId,
        sequence: &Sequence,
    ) -> Result<SequencePosition> {
        self.state(store, counters, sequence).lock().position(store, counters, sequence)
    }

    /// The number of sequences that have a state in memory.
    pub fn states_in_memory(&self) -> usize {
        self.states.lock().len()
    }

    fn state(&self, store: &dyn ImmediateRows, counters: TreeId, sequence: &Sequence) -> Arc<Mutex<State>> {
        let (state, entries) = {
            let mut states = self.states.lock();
            (Arc::clone(states.entry(sequence.state).or_default()), states.len())
        };
        if self.pruning.is_due(entries) {
            self.prune(store, counters);
        }
        state
    }

    /// Evicts the in-memory sequence states without a stored position: those of dropped sequences, and those that have
    /// given out no value.
    fn prune(&self, store: &dyn ImmediateRows, counters: TreeId) {
        let mut unstored: Vec<u64> = self.states.lock().keys().copied().collect();
        unstored.retain(|state| matches!(store.get_newest(counters, &key_of(*state)), Ok(None)));
        let mut states = self.states.lock();
        for state in unstored {
            // A state that was first used meanwhile has stored the end of its block. Forgetting it leaves a gap, as a restart does.
            if states.get(&state).is_some_and(|known| Arc::strong_count(known) == 1) {
                states.remove(&state);
            }
        }
        if states.len() > MAX_STATES {
            // SETVAL must still be able to close a run that a session has.
            let has_run = |state: &State| state.run.as_ref().is_some_and(|run| Arc::strong_count(run) > 1);
            states.retain(|_, known| Arc::strong_count(known) > 1 || has_run(&known.lock()));
        }
        self.pruning.done(states.len());
    }
}

impl Sequence {
    /// Stores the position as part of a transaction, which must not use the sequence before its commit. Unlike
    /// [`Sequences::prepare`], this leaves no row behind after a rollback or a crash.
    pub fn put_position(&self, statement: &Statement, counters: TreeId, position: SequencePosition) -> Result<()> {
        statement.put(counters, &key(self), encode(position))
    }

    /// Returns the sequence's position on a read replica: the end of the primary's last reserved block. It is never
    /// cached, since replay moves it.
    pub fn logged_position(
        &self,
        store: &dyn ImmediateRows,
        statement: &Statement,
        counters: TreeId,
    ) -> Result<SequencePosition> {
        let stored = match store.get_newest(counters, &key(self))? {
            // It may have been restarted or dropped since the snapshot.
            None => statement.get(counters, &key(self))?,
            newest => newest,
        };
        stored.map_or(Ok(SequencePosition { last_value: self.start, is_called: false }), |value| decode(&value))
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // A later `setval` could not reach the run of a state that was pruned.
        self.close_run();
    }
}

impl State {
    /// Returns the next value, and the run of reserved values that follow it.
    fn join_run(
        &mut self,
        store: &dyn ImmediateRows,
        counters: TreeId,
        sequence: &Sequence,
    ) -> Result<(i64, Arc<Run>)> {
        if let Some(run) = &self.run
            && let Some(value) = run.take(sequence)
        {
            return Ok((value, Arc::clone(run)));
        }
        let base = self.advance(store, counters, sequence)?;
        let definition = Definition::of(sequence);
        let until_limit = (i128::from(definition.limit) - i128::from(base)) / i128::from(definition.increment);
        let values = until_limit.clamp(0, i128::from(self.reserved)) as u64;
        let run = Arc::new(Run { definition, base, values, taken: AtomicU64::new(0) });
        self.run = Some(Arc::clone(&run));
        Ok((base, run))
    }

    /// Takes back the unused values of the reserved range from which sessions are drawing.
    fn close_run(&mut self) {
        if let Some(run) = self.run.take() {
            let taken = run.taken.swap(run.values, Ordering::Relaxed).min(run.values);
            self.position = Some(SequencePosition { last_value: run.value_after(taken), is_called: true });
            self.reserved -= taken;
        }
    }

    fn position(
        &mut self,
        store: &dyn ImmediateRows,
        counters: TreeId,
        sequence: &Sequence,
    ) -> Result<SequencePosition> {
        self.close_run();
        if let Some(position) = self.position {
            return Ok(position);
        }
        let position = match store.get_newest(counters, &key(sequence))? {
            Some(value) => decode(&value)?,
            None => SequencePosition { last_value: sequence.start, is_called: false },
        };
        self.position = Some(position);
        Ok(position)
    }

    /// Gives out the next value, reserving a block first when none is left.
    #[expect(clippy::disallowed_methods, reason = "it passes as `Effect::Nextval`")]
    fn advance(&mut self, store: &dyn ImmediateRows, counters: TreeId, sequence: &Sequence) -> Result<i64> {
        let position = self.position(store, counters, sequence)?;
        let value = step(sequence, position)?;
        if self.reserved == 0 {
            let block = (self.block * 2).clamp(FIRST_BLOCK, LAST_BLOCK);
            let mut end = SequencePosition { last_value: value, is_called: true };
            let mut taken = 1;
            while taken < block
                && let Ok(next) = step(sequence, end)
            {
                end.last_value = next;
                taken += 1;
            }
            let lsn = store.put_immediate(counters, &key(sequence), encode(end))?;
            store.block_until_durable(lsn)?;
            self.block = block;
            self.reserved = taken;
        }
        self.reserved -= 1;
        self.position = Some(SequencePosition { last_value: value, is_called: true });
        Ok(value)
    }
}

/// The positions of a session's temporary sequences, by [`Sequence::state`]. They need neither blocks nor a cache.
#[derive(Default)]
pub struct TemporarySequences(pub(crate) HashMap<u64, SequencePosition>);

impl TemporarySequences {
    /// Implements `nextval` for a temporary sequence, like [`Sequences::nextval`].
    pub fn nextval(&mut self, sequence: &Sequence, session: &mut SequenceSession) -> Result<i64> {
        let last_value = step(sequence, self.position(sequence))?;
        session.last = Some(sequence.oid);
        self.setval(sequence, SequencePosition { last_value, is_called: true }, session)
    }

    /// Implements `setval` for a temporary sequence, like [`Sequences::setval`].
    pub fn setval(
        &mut self,
        sequence: &Sequence,
        position: SequencePosition,
        session: &mut SequenceSession,
    ) -> Result<i64> {
        check_bounds(sequence, position.last_value)?;
        self.prepare(sequence, position);
        if position.is_called {
            session.set_current(sequence.oid, position.last_value);
        }
        Ok(position.last_value)
    }

    /// Sets the initial position of a temporary sequence, like [`Sequences::prepare`].
    pub fn prepare(&mut self, sequence: &Sequence, position: SequencePosition) {
        self.0.insert(sequence.state, position);
    }

    /// Returns the current position of a temporary sequence, like [`Sequences::position`].
    pub fn position(&self, sequence: &Sequence) -> SequencePosition {
        self.0
            .get(&sequence.state)
            .copied()
            .unwrap_or(SequencePosition { last_value: sequence.start, is_called: false })
    }
}

/// Fails with 22003 for a value that `setval` must not set.
fn check_bounds(sequence: &Sequence, value: i64) -> Result<()> {
    if value < sequence.min || value > sequence.max {
        let name = &sequence.name;
        let min = sequence.min;
        let max = sequence.max;
        let message = format!("setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})");
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    }
    Ok(())
}

/// Returns the sequence value that follows `position`. Fails with 2200H at the end of a sequence without CYCLE.
pub fn step(sequence: &Sequence, position: SequencePosition) -> Result<i64> {
    let Sequence { increment, min, max, .. } = *sequence;
    if !position.is_called {
        return Ok(position.last_value);
    }
    let next = position.last_value.checked_add(increment).filter(|next| (min..=max).contains(next));
    match next {
        Some(next) => Ok(next),
        None if sequence.cycle => Ok(if increment > 0 { min } else { max }),
        None => {
            let (limit, bound) = if increment > 0 { ("maximum", max) } else { ("minimum", min) };
            let message = format!("nextval: reached {limit} value of sequence \"{}\" ({bound})", sequence.name);
            Err(SqlError::new(SqlState::SEQUENCE_GENERATOR_LIMIT_EXCEEDED, message))
        }
    }
}

impl SequenceSession {
    /// Records a result of `nextval`.
    fn note_value(&mut self, sequence: Oid, value: i64) {
        self.set_current(sequence, value);
        self.set_last_used(sequence);
    }

    /// Sets the value that `currval` returns for a sequence.
    pub fn set_current(&mut self, sequence: Oid, value: i64) {
        self.current.insert(sequence, value);
        if let Some(changed) = &mut self.changed {
            changed.insert(sequence);
        }
    }

    /// Sets the sequence that `lastval` reads.
    pub fn set_last_used(&mut self, sequence: Oid) {
        self.last = Some(sequence);
    }

    /// Begins to record the changes of `currval`. All present values count as changed.
    pub fn track_changes(&mut self) {
        self.changed = Some(self.current.keys().copied().collect());
    }

    /// Returns the sequences whose `currval` has changed, each with its value unless that has been discarded.
    pub fn changes(&self) -> impl Iterator<Item = (Oid, Option<i64>)> {
        self.changed.iter().flatten().map(|oid| (*oid, self.current.get(oid).copied()))
    }

    /// Forgets the recorded changes.
    pub fn clear_changes(&mut self) {
        if let Some(changed) = &mut self.changed {
            changed.clear();
        }
    }

    /// Implements `currval`.
    pub fn currval(&self, sequence: &Sequence) -> Result<i64> {
        self.current.get(&sequence.oid).copied().ok_or_else(|| {
            let message = format!("currval of sequence \"{}\" is not yet defined in this session", sequence.name);
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }

    /// Implements `lastval`. `exists` tells whether a sequence is still there.
    pub fn lastval(&self, exists: impl Fn(Oid) -> bool) -> Result<i64> {
        self.last.filter(|oid| exists(*oid)).and_then(|oid| self.current.get(&oid).copied()).ok_or_else(|| {
            let message = "lastval is not yet defined in this session";
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }

    /// The sequence that `lastval` reads.
    pub fn last_used(&self) -> Option<Oid> {
        self.last
    }

    /// Executes DISCARD SEQUENCES.
    pub fn discard(&mut self) {
        let mut changed = self.changed.take();
        if let Some(changed) = &mut changed {
            changed.extend(self.current.keys());
        }
        *self = Self { changed, ..Self::default() };
    }
}

/// Key of a sequence's position in the counters tree.
pub fn key(sequence: &Sequence) -> [u8; 9] {
    key_of(sequence.state)
}

pub(crate) fn key_of(state: u64) -> [u8; 9] {
    let mut key = [b's'; 9];
    key[1..].copy_from_slice(&state.to_be_bytes());
    key
}

fn encode(position: SequencePosition) -> Bytes {
    let mut bytes = position.last_value.to_be_bytes().to_vec();
    bytes.push(u8::from(position.is_called));
    Bytes::from(bytes)
}

fn decode(bytes: &[u8]) -> Result<SequencePosition> {
    match bytes.split_first_chunk::<8>() {
        Some((value, [called @ (0 | 1)])) => {
            Ok(SequencePosition { last_value: i64::from_be_bytes(*value), is_called: *called == 1 })
        }
        _ => Err(SqlError::new(SqlState::DATA_CORRUPTED, format!("sequence value is damaged: {bytes:02x?}"))),
    }
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;
    use alluvium_types::DataType;

    use super::*;

    fn sequence(oid: Oid) -> Sequence {
        Sequence {
            oid,
            schema: 0,
            name: String::new(),
            owner: 0,
            data_type: DataType::INT8,
            start: 1,
            increment: 1,
            min: 1,
            max: i64::MAX,
            cache: 1,
            cycle: false,
            owned_by: None,
            identity: false,
            is_unlogged: false,
            state: oid.into(),
            privileges: Vec::new(),
        }
    }

    #[test]
    fn idle_states_are_forgotten_and_repeat_no_value() {
        let store = empty_store();
        let sequences = Sequences::new();
        let next = |oid, session: &mut SequenceSession| {
            sequences.nextval(&*store, store.catalog_tree(), &sequence(oid), session).unwrap()
        };
        let busy = &mut SequenceSession::default();
        assert_eq!(next(0, busy), 1);
        for oid in 1..=8 * MAX_STATES as Oid {
            assert_eq!(next(oid, &mut SequenceSession::default()), 1);
            assert!(sequences.states_in_memory() <= 2 * MAX_STATES);
        }
        assert!(next(1, &mut SequenceSession::default()) > 1);
        assert_eq!(next(0, &mut SequenceSession::default()), 2, "a session still has its run");
    }
}
