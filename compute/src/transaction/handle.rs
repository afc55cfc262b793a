//! [`EngineTransaction`]: the transaction that SQL holds.

mod cursor_rows;
mod row_locks;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use base::error::{Result, SqlError, SqlState};
use base::store::{
    AdvisoryKey, BulkLoader, Cursor, CursorMark, Direction, Interrupt, IsolationLevel, KeyRange, Leaf, LockedRow,
    PageProblem, RowLockMode, SavepointId, StatementOutcome, TableLockMode, Transaction, TransactionOptions,
    WaitPolicy,
};
use bytes::Bytes;
use parking_lot::Mutex;
use storage::pending_frees::PendingFree;
use storage::{Lsn, TreeId};

use super::check::check_pages;
use super::cursor::MergeCursor;
use super::large;
use super::load::Loader;
use super::locks::Locks;
use super::moved_rows::Moves;
use super::overlay::Overlay;
use super::own_trees::{OwnTree, Trees, TreesMark};
use super::read;
use super::writes::{TreeWrites, Write, Writes};
use crate::engine::Engine;
use crate::group_commit::LastWrite;
use crate::lock::{Acquired, LockModes, LockName, OwnerId};
use crate::sequencer::{Commit, CommitTree, PageRun};
use crate::snapshot::Snapshot;
use crate::standby::GatePass;

/// See the module.
pub(crate) struct EngineTransaction {
    engine: Arc<Engine>,
    options: TransactionOptions,
    /// Since SET TRANSACTION READ ONLY.
    read_only: AtomicBool,
    temporary_writes: AtomicBool,
    owner: OwnerId,
    snapshot: Snapshot,
    snapshot_lsn: AtomicU64,
    /// Commits up to here may have given back locks that this transaction has got.
    builds_on: AtomicU64,
    /// What must be durable before the running statement reads its snapshot, which is taken then; 0: it has been taken.
    unsettled: AtomicU64,
    shared: Arc<Shared>,
}

/// What loaders share with their transaction.
pub(super) struct Shared {
    pub(super) interrupt: Arc<Interrupt>,
    state: Mutex<State>,
}

struct State {
    overlay: Overlay,
    locks: Locks,
    trees: Trees,
    moves: Moves,
    no_op_updates: Moves,
    /// Where `trees` stood at the statement's begin and at each savepoint.
    statement_mark: TreesMark,
    savepoint_marks: Vec<(SavepointId, TreesMark)>,
    /// Loads begun so far.
    loads: u64,
    /// REPEATABLE READ takes its snapshot with its first statement. A statement at the newest LSN has one of
    /// its own.
    transaction_snapshot: Option<Lsn>,
    /// Keeps an earlier snapshot registered while statements read at later ones.
    retained: Option<Snapshot>,
    last_write: LastWrite,
    /// On a read replica, from the first table of a statement until its snapshot.
    gate_pass: Option<GatePass>,
    finished: bool,
}

impl Shared {
    pub(super) fn add_run(&self, tree: TreeId, run: PageRun) {
        self.with_own(tree, |own| own.runs.push(run));
    }

    pub(super) fn shorten_run(&self, tree: TreeId, run: PageRun, used: u64) {
        self.with_own(tree, |own| {
            own.runs.retain(|known| known.first != run.first || used > 0);
            own.runs.iter_mut().filter(|known| known.first == run.first).for_each(|known| known.pages = used);
        });
    }

    pub(super) fn set_loaded(&self, tree: TreeId, lsn: Lsn) {
        self.with_own(tree, |own| own.loaded = Some(lsn));
    }

    fn with_own(&self, tree: TreeId, change: impl FnOnce(&mut OwnTree)) {
        if let Some(own) = self.state.lock().trees.created.iter_mut().find(|own| own.tree == tree) {
            change(own);
        }
    }
}

impl State {
    fn mark(&self) -> TreesMark {
        TreesMark {
            created: self.trees.created.len(),
            dropped: self.trees.dropped.len(),
            loads: self.loads,
            moves: self.moves.mark(),
            no_op_updates: self.no_op_updates.mark(),
        }
    }
}

impl EngineTransaction {
    pub(crate) fn begin(engine: Arc<Engine>, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Result<Self> {
        if options.isolation == IsolationLevel::Serializable {
            return Err(SqlError::unsupported("isolation level SERIALIZABLE"));
        }
        let lsn = engine.positions.durable();
        let owner = engine.owner_of(&interrupt);
        let state = State {
            overlay: Overlay::new(engine.spilling.clone()),
            locks: Locks::new(owner),
            trees: Trees::default(),
            moves: Moves::default(),
            no_op_updates: Moves::default(),
            statement_mark: TreesMark::default(),
            savepoint_marks: Vec::new(),
            loads: 0,
            transaction_snapshot: None,
            retained: None,
            last_write: LastWrite::default(),
            gate_pass: None,
            finished: false,
        };
        let options = TransactionOptions { read_only: options.read_only || engine.standby.is_some(), ..options };
        Ok(Self {
            options,
            read_only: AtomicBool::new(false),
            temporary_writes: AtomicBool::new(false),
            owner,
            snapshot: engine.snapshots.register(lsn),
            snapshot_lsn: AtomicU64::new(lsn.0),
            builds_on: AtomicU64::new(0),
            unsettled: AtomicU64::new(0),
            shared: Arc::new(Shared { interrupt, state: Mutex::new(state) }),
            engine,
        })
    }

    fn set_snapshot(&self, lsn: Lsn) {
        self.snapshot_lsn.store(lsn.0, Ordering::Release);
        self.snapshot.set(lsn);
    }

    /// A lock was granted.
    fn build_on(&self, name: LockName, modes: LockModes) {
        let released = self.engine.locks.released_at(name, modes);
        if released.0 > self.builds_on.load(Ordering::Relaxed) {
            self.builds_on.fetch_max(released.0, Ordering::AcqRel);
        }
    }

    /// What this transaction builds on, as long as that is not durable.
    fn undurable(&self) -> Option<Lsn> {
        let lsn = Lsn(self.builds_on.load(Ordering::Acquire));
        (lsn > self.engine.positions.durable()).then_some(lsn)
    }

    /// Before the running statement reads its snapshot for the first time: what earlier statements found under locks must be in
    /// it. Only readers wait, so that a contended row is not held until the update before is durable.
    fn settle(&self) -> Result<()> {
        let lsn = self.unsettled.load(Ordering::Acquire);
        if lsn == 0 {
            return Ok(());
        }
        self.engine.block_durable(Lsn(lsn))?;
        let mut state = self.shared.state.lock();
        if self.unsettled.swap(0, Ordering::AcqRel) != 0 {
            let durable = self.engine.positions.durable();
            if !self.options.isolation.is_by_statement() {
                state.transaction_snapshot = Some(durable);
            }
            self.set_snapshot(durable);
        }
        Ok(())
    }

    fn check_writable(&self) -> Result<()> {
        if self.options().read_only && !self.temporary_writes.load(Ordering::Acquire) {
            let text = "cannot write in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, text));
        }
        Ok(())
    }

    /// Where committed rows of a tree are read: `None` for an own tree without any.
    fn base_of(&self, state: &State, tree: TreeId) -> Option<Lsn> {
        match state.trees.own(tree) {
            Some(own) => own.loaded,
            None => {
                let at = self.snapshot_lsn();
                (!self.engine.sequencer.attached_after(tree, at)).then_some(at)
            }
        }
    }

    fn write(&self, tree: TreeId, key: &[u8], write: Write) -> Result<()> {
        self.check_writable()?;
        storage::btree::check_limits(key, write.value().map(|value| &**value)).map_err(crate::cache::tree_error)?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        self.engine.shipper.group_commit.writers().wrote(&mut state.last_write);
        state.overlay.write(tree, key, write)
    }

    /// Undoes creations, loads, drops and moves after a mark.
    fn undo_trees(&self, state: &mut State, mark: TreesMark) {
        // A cancel must not leave it half done.
        let _whole = crate::blocking::shielded();
        state.trees.dropped.truncate(mark.dropped);
        state.moves.rollback_to(mark.moves);
        state.no_op_updates.rollback_to(mark.no_op_updates);
        let gone: Vec<OwnTree> = state.trees.created.drain(mark.created.min(state.trees.created.len())..).collect();
        for own in gone {
            state.overlay.forget_tree(own.tree);
            self.engine.reclaim_later(own.pending_free());
        }
        for own in &mut state.trees.created {
            if own.load.is_none_or(|number| number < mark.loads) {
                continue;
            }
            // The tree stays, its loaded rows go. A failure leaves rows of an aborted load readable by this
            // transaction alone; it cannot commit them, since what failed is this compute's log.
            if let Err(error) = self.engine.sequencer.reset_tree(own.tree) {
                tracing::error!(%error, tree = %own.tree, "cannot empty a tree after an aborted load");
            }
            (own.load, own.loaded) = (None, None);
            let runs = own.runs.split_off(1);
            self.engine.reclaim_later(runs.into_iter().map(PageRun::pending_free));
        }
    }

    /// On a read replica, once a statement has its snapshot or ends. False: the catalog is not the one that it was planned
    /// with.
    fn leave_gate(&self, state: &mut State) -> bool {
        match (&self.engine.standby, state.gate_pass.take()) {
            (Some(standby), Some(pass)) => standby.gate.leave(pass),
            _ => true,
        }
    }

    /// The end of everything but the commit itself, which ends at `committed`.
    fn finish(&self, state: &mut State, committed: Option<Lsn>) {
        state.finished = true;
        self.leave_gate(state);
        self.engine.shipper.group_commit.writers().ended(&mut state.last_write);
        state.overlay.clear();
        self.publish_moves(state, committed);
        state.locks.finish(&self.engine.locks, committed.max(self.undurable()));
    }

    fn abort(&self, state: &mut State) {
        if state.finished {
            return;
        }
        self.finish(state, None);
        state.trees.dropped.clear();
        for own in std::mem::take(&mut state.trees.created) {
            self.engine.reclaim_later(own.pending_free());
        }
    }

    /// The writes with what the tree of pending frees must learn.
    fn assemble(&self, state: &mut State) -> Result<(Commit, Vec<PendingFree>)> {
        let mut trees: Vec<CommitTree> = state.overlay.take()?.into_iter().map(CommitTree::new).collect();
        let dropped = std::mem::take(&mut state.trees.dropped);
        trees.retain(|writes| !dropped.contains(&writes.tree));
        let (mut rows, mut reclaim, mut gone) = (TreeWrites::new(), Vec::new(), Vec::new());
        let mut attached = Vec::new();
        for mut own in std::mem::take(&mut state.trees.created) {
            if dropped.contains(&own.tree) {
                reclaim.extend(own.pending_free());
                continue;
            }
            if own.load.is_some() && own.loaded.is_none() {
                // Begun and never finished: nothing leads to its pages.
                reclaim.extend(own.runs.split_off(1).into_iter().map(PageRun::pending_free));
            }
            attached.push(own.tree);
            rows.extend(own.pending_free().map(|row| (Box::from(&row.key()[..]), Write::Delete)));
        }
        for tree in dropped {
            if reclaim.iter().any(|row| matches!(row, PendingFree::Run { first, .. } if *first == tree.0)) {
                continue;
            }
            let row = PendingFree::Dropped { tree };
            rows.insert(Box::from(&row.key()[..]), Write::Put(Bytes::from(row.value())));
            reclaim.push(row);
            gone.push(tree);
        }
        if !rows.is_empty() {
            let tree = self.engine.sequencer.pending_frees_tree;
            trees.push(CommitTree::new(Writes::of_memory(tree, rows)));
            trees.sort_unstable_by_key(|writes| writes.tree);
        }
        Ok((Commit { trees, dropped: gone, attached }, reclaim))
    }
}

impl EngineTransaction {
    /// Whether nothing stands at any of the keys, one by one.
    fn none_latest(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        for key in keys {
            if self.get_latest(tree, key)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// In one go within the sequencer, or, if there is much of it, mostly outside.
    fn commit_assembled(&self, commit: &Commit) -> Result<Lsn> {
        if !large::is_large(&self.engine, commit)?
            && let Some(lsn) = self.engine.sequencer.commit(commit)?
        {
            return Ok(lsn);
        }
        large::commit(&self.engine, &self.shared.interrupt, commit)
    }
}

fn over() -> SqlError {
    SqlError::new(SqlState::INVALID_TRANSACTION_STATE, "the transaction has ended")
}

impl Transaction for EngineTransaction {
    fn snapshot_lsn(&self) -> Lsn {
        Lsn(self.snapshot_lsn.load(Ordering::Acquire))
    }

    fn transaction_snapshot(&self) -> Result<Option<Lsn>> {
        if self.options.isolation.is_by_statement() {
            return Ok(None);
        }
        self.settle()?;
        Ok(self.shared.state.lock().transaction_snapshot)
    }

    fn retain_snapshot(&self) -> Result<Lsn> {
        self.settle()?;
        let lsn = self.snapshot_lsn();
        // History is kept from the oldest registered snapshot on.
        self.shared.state.lock().retained.get_or_insert_with(|| self.engine.snapshots.register(lsn));
        Ok(lsn)
    }

    fn options(&self) -> TransactionOptions {
        let read_only = self.options.read_only || self.read_only.load(Ordering::Acquire);
        TransactionOptions { read_only, ..self.options }
    }

    fn make_read_only(&self) {
        self.read_only.store(true, Ordering::Release);
    }

    fn allow_temporary_writes(&self) {
        self.temporary_writes.store(self.engine.standby.is_none(), Ordering::Release);
    }

    fn begin_statement(&self) -> Result<()> {
        self.engine.contact.check(&self.engine.shipper, &self.engine.runtime)?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        let durable = self.engine.positions.durable();
        let read_committed = self.options.isolation.is_by_statement();
        let is_new = read_committed || state.transaction_snapshot.is_none();
        let unsettled = self.undurable().filter(|_| is_new).unwrap_or(Lsn::ZERO);
        self.unsettled.store(unsettled.0, Ordering::Release);
        let lsn = if read_committed { durable } else { *state.transaction_snapshot.get_or_insert(durable) };
        self.set_snapshot(lsn);
        if !self.leave_gate(&mut state) && read_committed {
            let text = "could not serialize access due to a concurrent change of the schema on the primary";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, text).with_hint("Run the statement again."));
        }
        state.statement_mark = state.mark();
        Ok(())
    }

    fn begin_statement_at_newest(&self) -> Result<()> {
        self.engine.block_durable(self.engine.positions.applied())?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        let durable = self.engine.positions.durable();
        if !self.options.isolation.is_by_statement() {
            let lsn = *state.transaction_snapshot.get_or_insert(durable);
            state.retained.get_or_insert_with(|| self.engine.snapshots.register(lsn));
        }
        self.unsettled.store(0, Ordering::Release);
        self.set_snapshot(durable);
        state.statement_mark = state.mark();
        Ok(())
    }

    fn read_at(&self, lsn: Lsn) -> Result<()> {
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        state.transaction_snapshot = Some(lsn);
        self.set_snapshot(lsn);
        Ok(())
    }

    fn end_statement(&self, outcome: StatementOutcome) {
        let mut state = self.shared.state.lock();
        let keep = outcome == StatementOutcome::Keep;
        self.leave_gate(&mut state);
        self.unsettled.store(0, Ordering::Release);
        state.overlay.end_statement(keep);
        let mark = state.statement_mark;
        if !keep && !state.finished {
            self.undo_trees(&mut state, mark);
        }
        state.statement_mark = state.mark();
    }

    fn savepoint(&self) -> SavepointId {
        let mut state = self.shared.state.lock();
        let id = state.overlay.savepoint();
        let mark = state.mark();
        state.savepoint_marks.push((id, mark));
        state.locks.savepoint(id);
        id
    }

    fn rollback_to(&self, savepoint: SavepointId) {
        let mut state = self.shared.state.lock();
        state.overlay.rollback_to(savepoint);
        let Some(position) = state.savepoint_marks.iter().position(|(id, _)| *id == savepoint) else { return };
        state.savepoint_marks.truncate(position + 1);
        let mark = state.savepoint_marks[position].1;
        if !state.finished {
            self.undo_trees(&mut state, mark);
            state.locks.rollback_to(&self.engine.locks, savepoint, self.undurable());
        }
        state.statement_mark = state.mark();
    }

    fn release(&self, savepoint: SavepointId) {
        let mut state = self.shared.state.lock();
        state.overlay.release(savepoint);
        state.savepoint_marks.retain(|(id, _)| *id < savepoint);
        state.locks.release_savepoint(savepoint);
    }

    fn get(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.settle()?;
        let at = {
            let state = self.shared.state.lock();
            if let Some(write) = state.overlay.joined(tree, key)? {
                return Ok(write.value().cloned());
            }
            self.base_of(&state, tree)
        };
        match at {
            Some(at) => read::get_at(&self.engine.cache, tree, key, at),
            None => Ok(None),
        }
    }

    fn scan(&self, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>> {
        self.settle()?;
        let (at, overlay) = {
            let state = self.shared.state.lock();
            (self.base_of(&state, tree), state.overlay.tree(tree)?)
        };
        let overlay = overlay.map(|writes| {
            let (lower, upper) = (range.lower.as_ref().map(|key| &key[..]), range.upper.as_ref().map(|key| &key[..]));
            writes.cursor(lower, upper, direction == Direction::Forward)
        });
        let overlay = overlay.transpose()?;
        let interrupt = self.shared.interrupt.clone();
        Ok(Box::new(MergeCursor::new(&self.engine.cache, tree, at, overlay, range, direction, interrupt)))
    }

    fn get_latest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        let own = {
            let state = self.shared.state.lock();
            let write = match state.overlay.of_statement(tree, key)? {
                Some(write) => Some(write),
                None => state.overlay.joined(tree, key)?,
            };
            if let Some(write) = write {
                return Ok(write.value().cloned());
            }
            state.trees.own(tree).map(|own| own.loaded)
        };
        match own {
            Some(None) => Ok(None),
            Some(Some(at)) => read::get_at(&self.engine.cache, tree, key, at),
            None => read::get_newest(&self.engine.sequencer, tree, key),
        }
    }

    fn snapshot_has(&self, tree: TreeId, key: &[u8]) -> Result<Option<bool>> {
        self.transaction_snapshot()?.map_or(Ok(None), |snapshot| self.had_key(tree, key, snapshot))
    }

    fn lock_row(&self, tree: TreeId, key: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<LockedRow> {
        Ok(self.lock_row_if(tree, key, mode, wait, || true)?.expect("the condition holds"))
    }

    fn follow_row(&self, tree: TreeId, key: &mut Bytes, mode: RowLockMode, wait: WaitPolicy) -> Result<LockedRow> {
        match self.options.isolation.is_by_statement() {
            true => self.lock_moving_row(tree, key, mode, wait),
            false => self.lock_row(tree, key, mode, wait),
        }
    }

    fn note_move(&self, tree: TreeId, from: &[u8], to: &[u8]) {
        let mut state = self.shared.state.lock();
        if from == to {
            state.no_op_updates.push(tree, from, to);
        } else if state.trees.own(tree).is_none() || state.moves.has_cursor() {
            state.moves.push(tree, from, to);
        }
    }

    fn mark_cursor(&self, locks_rows: bool) -> Result<CursorMark> {
        self.cursor_mark(locks_rows)
    }

    fn find_cursor_row(&self, tree: TreeId, key: &[u8], mark: CursorMark, mode: RowLockMode) -> Result<Option<Bytes>> {
        self.cursor_row(tree, key, mark, mode)
    }

    fn lock_key(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.lock_rows(tree, &[key])
    }

    fn keep_locks_if(&self, probe: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        /// A savepoint of the locks alone, later than all others.
        const PROBE: SavepointId = SavepointId(!0);
        self.shared.state.lock().locks.savepoint(PROBE);
        let keeps = probe();
        let mut state = self.shared.state.lock();
        if !matches!(keeps, Ok(true)) && !state.finished {
            state.locks.rollback_to(&self.engine.locks, PROBE, self.undurable());
        }
        state.locks.release_savepoint(PROBE);
        keeps
    }

    fn lock_advisory(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool> {
        self.acquire(LockName::advisory(key), LockModes::of_advisory(exclusive), wait)
    }

    fn lock_table(&self, table: u64, mode: TableLockMode, wait: WaitPolicy) -> Result<bool> {
        if let Some(standby) = &self.engine.standby {
            let mut state = self.shared.state.lock();
            if state.finished {
                return Err(over());
            }
            state.gate_pass.get_or_insert_with(|| standby.gate.enter());
            return Ok(true);
        }
        let modes = LockModes::of(mode);
        {
            let state = self.shared.state.lock();
            if state.finished {
                return Err(over());
            }
            if state.locks.has_table(table, modes) {
                return Ok(true);
            }
        }
        let name = LockName::table(table);
        let acquired = self.engine.locks.acquire(self.owner, name, modes, wait, &self.shared.interrupt)?;
        if acquired == Acquired::Skipped {
            return Ok(false);
        }
        self.build_on(name, modes);
        let mut state = self.shared.state.lock();
        if state.finished {
            drop(state);
            self.engine.locks.release(self.owner, [name]);
            return Err(over());
        }
        state.locks.add_table(table, modes);
        Ok(true)
    }

    fn put(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<()> {
        self.write(tree, key, Write::Put(value))
    }

    fn delete(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.write(tree, key, Write::Delete)
    }

    fn claim_absent(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        let Some(first) = keys.first() else { return Ok(true) };
        if !self.is_own_tree(tree) {
            self.lock_rows(tree, keys)?;
        }
        {
            let state = self.shared.state.lock();
            let ends_before = state.overlay.ends_before(tree, first);
            if let Some(own) = state.trees.own(tree) {
                if own.loaded.is_none() && ends_before {
                    return Ok(true);
                }
                drop(state);
                return self.none_latest(tree, keys);
            }
            if !ends_before {
                for key in keys {
                    let written = match state.overlay.of_statement(tree, key)? {
                        Some(write) => Some(write),
                        None => state.overlay.joined(tree, key)?,
                    };
                    // Deleted here, and to be inserted again: the tree below has it still.
                    if written.is_some() {
                        drop(state);
                        return self.none_latest(tree, keys);
                    }
                }
            }
        }
        read::none_stands(&self.engine.sequencer, tree, keys)
    }

    fn put_all(&self, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()> {
        self.check_writable()?;
        for (key, value) in &rows {
            storage::btree::check_limits(key, Some(value)).map_err(crate::cache::tree_error)?;
        }
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        self.engine.shipper.group_commit.writers().wrote(&mut state.last_write);
        state.overlay.write_all(tree, rows.into_iter().map(|(key, value)| (key, Write::Put(value))))
    }

    fn create_tree(&self) -> Result<TreeId> {
        self.check_writable()?;
        let tree = self.engine.sequencer.create_tree()?;
        let mut state = self.shared.state.lock();
        let own = OwnTree { tree, load: None, loaded: None, runs: vec![PageRun { first: tree.0, pages: 1 }] };
        if state.finished {
            self.engine.reclaim_later(own.pending_free());
            return Err(over());
        }
        state.trees.created.push(own);
        Ok(tree)
    }

    fn drop_tree(&self, tree: TreeId) -> Result<()> {
        self.check_writable()?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        if !state.trees.dropped.contains(&tree) {
            state.trees.dropped.push(tree);
        }
        Ok(())
    }

    fn is_own_tree(&self, tree: TreeId) -> bool {
        self.shared.state.lock().trees.own(tree).is_some()
    }

    fn estimated_rows(&self, tree: TreeId) -> Result<Option<f64>> {
        // Statements are planned before they have a snapshot.
        let own = self.shared.state.lock().trees.own(tree).map(|own| own.loaded);
        let at = own.unwrap_or_else(|| Some(self.engine.positions.durable()));
        at.map_or(Ok(None), |at| read::estimate_rows(&self.engine.cache, tree, at))
    }

    fn written_keys(&self, tree: TreeId) -> Result<Option<Vec<Bytes>>> {
        self.settle()?;
        let Some(writes) = self.shared.state.lock().overlay.tree(tree)? else { return Ok(Some(Vec::new())) };
        Ok(writes.in_memory().map(|writes| writes.keys().map(|key| Bytes::copy_from_slice(key)).collect()))
    }

    fn leaves(&self, tree: TreeId) -> Result<Vec<Leaf>> {
        self.settle()?;
        let at = self.base_of(&self.shared.state.lock(), tree);
        at.map_or(Ok(Vec::new()), |at| read::leaves(&self.engine, tree, at))
    }

    fn estimated_pages(&self, tree: TreeId) -> Result<Option<f64>> {
        let own = self.shared.state.lock().trees.own(tree).map(|own| own.loaded);
        let at = own.unwrap_or_else(|| Some(self.engine.positions.durable()));
        at.map_or(Ok(None), |at| read::estimate_pages(&self.engine.cache, tree, at))
    }

    fn bulk_load(&self, tree: TreeId) -> Result<Box<dyn BulkLoader>> {
        self.check_writable()?;
        {
            let mut state = self.shared.state.lock();
            let written = state.overlay.has_written_to(tree) || state.finished;
            let number = state.loads;
            let own = state.trees.created.iter_mut().find(|own| own.tree == tree);
            let Some(own) = own.filter(|own| own.load.is_none() && !written) else {
                return Err(SqlError::internal("bulk load into a tree that is not new and empty"));
            };
            own.load = Some(number);
            state.loads += 1;
        }
        Ok(Box::new(Loader::new(self.engine.clone(), self.shared.clone(), tree)))
    }

    fn check_pages(
        &self,
        trees: &[TreeId],
        whole: bool,
        found: &mut dyn FnMut(PageProblem) -> Result<()>,
    ) -> Result<()> {
        let trees: Vec<TreeId> = {
            let state = self.shared.state.lock();
            trees.iter().copied().filter(|tree| state.trees.own(*tree).is_none()).collect()
        };
        let interrupted = || self.shared.interrupt.check();
        check_pages(&self.engine.sequencer, self.snapshot_lsn(), &trees, whole, &interrupted, found)
    }

    fn commit(&self) -> Result<Option<Lsn>> {
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        if state.overlay.is_empty() && state.trees.created.is_empty() && state.trees.dropped.is_empty() {
            self.finish(&mut state, None);
            // What it was shown under locks must last, too.
            return Ok(self.undurable());
        }
        let runs: Vec<PendingFree> = state.trees.created.iter().flat_map(OwnTree::pending_free).collect();
        let (commit, reclaim) = match self.assemble(&mut state) {
            Ok(assembled) => assembled,
            Err(error) => {
                self.abort(&mut state);
                return Err(error);
            }
        };
        if commit.trees.is_empty() {
            self.finish(&mut state, None);
            self.engine.reclaim_later(reclaim);
            return Ok(self.undurable());
        }
        let outcome = self.commit_assembled(&commit);
        self.finish(&mut state, outcome.as_ref().ok().copied());
        drop(state);
        // All locks are released: only its own client waits.
        self.engine.backpressure.pay_commit();
        match outcome {
            Ok(lsn) => {
                self.engine.reclaim_later(reclaim);
                Ok(Some(lsn))
            }
            Err(error) => {
                self.engine.reclaim_later(runs);
                Err(error)
            }
        }
    }

    fn rollback(&self) {
        let mut state = self.shared.state.lock();
        self.abort(&mut state);
    }

    fn interrupt(&self) -> &Arc<Interrupt> {
        &self.shared.interrupt
    }
}

impl Drop for EngineTransaction {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        self.abort(&mut state);
    }
}
