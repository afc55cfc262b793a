//! [`EngineTransaction`]: the transaction that SQL holds.

mod background;
mod capture;
mod claims;
mod copies;
mod cursor_rows;
mod omitted_indexes;
mod packing;
mod row_locks;
mod serializable;
mod statement;
mod table_locks;
mod temporary;
mod yielding;
mod younger_trees;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{
    AdvisoryKey, BulkLoader, ChangeCapture, CursorMark, Interrupt, IsolationLevel, KeyClaim, LockStep, Lookups,
    MAX_RECEIPT_BYTES, NewChange, ObjectLocks, Origin, Patience, ProbedLocks, Receipt, Reservation, RowLockMode,
    RowLocks, SavepointId, Savepoints, SnapshotControl, TableLockMode, Transaction, TransactionOptions, TreeLifecycle,
    TreeSizes, UniqueKeys, WaitPolicy,
};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::Mutex;

use self::row_locks::RowWait;
use super::load::Loader;
use super::locks::Locks;
use super::own_trees::{OwnTree, Trees, TreesMark};
use super::state::{SavepointMark, Shared, State};
use super::statements::OpenStatements;
use super::{large, read, size_limit};
use crate::dependency::{Dependencies, Handover, Observed};
use crate::engine::Engine;
use crate::feed::Captured;
use crate::lock::{LockModes, LockName, OwnerId};
use crate::log::group_commit::LastWrite;
use crate::log::shipper::StopOnPanic;
use crate::private::moved_rows::Moves;
use crate::private::overlay::Overlay;
use crate::private::overlay::reservations::Reservations;
use crate::sequencer::{Commit, CommitMode, CommitTree, PageRun};
use crate::serializable::{Participant, Span, Target};
use crate::snapshot::Snapshot;
use crate::sync::striped::LocalArc;
use crate::writes::{TreeWrites, Write, Writes};

/// The engine's transaction, as the SQL layer holds it.
pub(crate) struct EngineTransaction {
    engine: LocalArc<Engine>,
    options: TransactionOptions,
    /// Whether SET TRANSACTION READ ONLY is in effect.
    read_only: AtomicBool,
    /// The cell that receives the commit's LSN before any snapshot can see the commit. It is created on first use.
    commit_lsn: OnceLock<Arc<OnceLock<Lsn>>>,
    reads_history: AtomicBool,
    /// Whether the commit may become visible before it is durable.
    is_asynchronous: AtomicBool,
    /// A copy of `State::finished`, which spares the drop of a finished transaction the lock.
    has_finished: AtomicBool,
    owner: OwnerId,
    /// The snapshot registration of one open statement, or of the last statement. Other open statements have their own.
    snapshot: Snapshot,
    /// The commits that the transaction has learnt of beyond its snapshots.
    dependencies: Dependencies,
    /// The transaction's last snapshot that other transactions could not see yet, or 0.
    undurable_snapshot: AtomicU64,
    /// The LSN that the newest statement's snapshot must include, or 0 once that snapshot has been taken. It is taken
    /// at the statement's first read.
    unsettled: AtomicU64,
    /// The handle to the conflict tracker, under SERIALIZABLE.
    serializable: Option<Arc<Participant>>,
    shared: Arc<Shared>,
}

impl EngineTransaction {
    pub(crate) fn begin(
        engine: LocalArc<Engine>,
        options: TransactionOptions,
        interrupt: Arc<Interrupt>,
    ) -> Result<Self> {
        engine.shipper.lone_session.begins(interrupt.process());
        let lsn = engine.positions.durable();
        let owner = engine.owner_of(&interrupt);
        let state = State {
            overlay: Overlay::new(engine.spilling_stripes.local()),
            locks: Locks::new(owner),
            trees: Trees::default(),
            ages: Default::default(),
            temporary: None,
            moves: Moves::default(),
            changes: None,
            statements: OpenStatements::default(),
            savepoint_marks: Vec::new(),
            loads: 0,
            transaction_snapshot: None,
            retained: None,
            last_write: LastWrite::default(),
            latch_hold: None,
            receipt: None,
            has_pass: false,
            finished: false,
        };
        let options = TransactionOptions { read_only: options.read_only || engine.standby.is_some(), ..options };
        Ok(Self {
            options,
            read_only: AtomicBool::new(false),
            commit_lsn: OnceLock::new(),
            reads_history: AtomicBool::new(false),
            is_asynchronous: AtomicBool::new(false),
            has_finished: AtomicBool::new(false),
            owner,
            snapshot: engine.snapshots.register(lsn),
            dependencies: Dependencies::new(interrupt.clone()),
            undurable_snapshot: AtomicU64::new(0),
            unsettled: AtomicU64::new(0),
            serializable: (options.isolation == IsolationLevel::Serializable)
                .then(|| Participant::new(engine.sequencer.serializable.clone(), interrupt.process())),
            shared: Arc::new(Shared {
                interrupt,
                state: Mutex::new(state),
                last_load: AtomicU64::new(0),
                is_background: AtomicBool::new(false),
            }),
            engine,
        })
    }

    /// The commit on which the next holders depend, for locks that the transaction releases now.
    #[inline]
    fn handover(&self) -> Handover {
        self.dependencies.handover(&self.engine.positions)
    }

    /// Prepares the release of the locks granted since [`Dependencies::under_locks`] had this value, by ending the
    /// right to return rows early. That right remains if these locks brought no later commit, because it then comes
    /// from locks that the transaction keeps.
    fn end_exception_since(&self, under_earlier_locks: Lsn) {
        if self.dependencies.under_locks() > under_earlier_locks {
            self.dependencies.end_exception(under_earlier_locks);
        }
    }

    fn check_writable(&self) -> Result<()> {
        if self.options().read_only {
            let text = "cannot write in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, text));
        }
        Ok(())
    }

    /// Keeps this compute from resigning as the primary until the transaction ends. Fails with 57P01 if that is too late.
    #[inline]
    fn pass_write_gate(&self, state: &mut State) -> Result<()> {
        if !state.has_pass && !state.finished {
            // The transaction has locked no row yet, so this is where a role pays for the log that it has written.
            // A serializable transaction has paid before its snapshot.
            if self.serializable.is_none() {
                self.shared.interrupt.await_budget(Need::Log)?;
            }
            self.engine.write_gate.enter()?;
            state.has_pass = true;
        }
        Ok(())
    }

    /// Undoes the tree creations, bulk loads, tree drops and primary key changes made after `mark`.
    fn undo_trees(&self, state: &mut State, mark: TreesMark) {
        // A cancel must not leave it half done.
        let _whole = alluvium_base::supervision::shielded();
        state.trees.dropped.truncate(mark.dropped);
        state.trees.retired.truncate(mark.retired);
        self.engine.reclaim_later(state.trees.abandon_adopted(mark.adopted));
        state.moves.rollback_to(mark.moves);
        let gone: Vec<OwnTree> = state.trees.created.drain(mark.created.min(state.trees.created.len())..).collect();
        for own in gone {
            self.engine.reclaim_later(own.pending_free());
        }
        for own in &mut state.trees.created {
            if own.load.is_none_or(|number| number < mark.loads) {
                continue;
            }
            // The tree stays, its loaded rows go. A failure leaves rows of an aborted load readable by this
            // transaction alone; it cannot commit them, since what failed is this compute's log.
            if let Err(error) = self.engine.sequencer.reset_tree(own.tree) {
                tracing::error!(%error, tree = %own.tree, "cannot remove the rows of an aborted bulk load");
            }
            own.load = None;
            own.loaded = None;
            let runs = own.runs.split_off(1);
            self.engine.reclaim_later(runs.into_iter().map(PageRun::pending_free));
        }
    }

    /// Releases a read replica's catalog latch once a statement has its snapshot or has failed. Returns false if the
    /// catalog has changed since the statement was planned.
    fn leave_catalog_latch(&self, state: &mut State) -> bool {
        match (&self.engine.standby, state.latch_hold.take()) {
            (Some(standby), Some(pass)) => standby.catalog_latch.leave(pass),
            _ => true,
        }
    }

    /// Ends the transaction, apart from the commit itself. `committed` is the end LSN of that commit, if any.
    fn finish(&self, state: &mut State, committed: Option<Lsn>) {
        assert!(!state.finished, "a transaction ends twice, the second time with the commit {committed:?}");
        if let Some(lsn) = committed {
            // The next holder of a lock reads the newest pages, which must include this commit.
            let applied = self.engine.positions.applied();
            assert!(lsn <= applied, "locks are released for the commit at {lsn}, but the pages end at {applied}");
        }
        state.finished = true;
        self.has_finished.store(true, Ordering::Relaxed);
        if let Some(participant) = &self.serializable {
            participant.leave();
        }
        state.temporary = None;
        state.changes = None;
        self.leave_catalog_latch(state);
        self.engine.shipper.group_commit.writers().ended(&mut state.last_write);
        self.unsettled.store(0, Ordering::Release);
        state.statements.end_from(0);
        state.overlay.clear();
        let handover = self.dependencies.finish(committed, &self.engine.positions);
        state.locks.finish(&self.engine.locks, handover);
        if std::mem::take(&mut state.has_pass) {
            self.engine.write_gate.leave();
        }
    }

    fn abort(&self, state: &mut State) {
        if state.finished {
            return;
        }
        self.depend_on_cause_of_failure();
        self.finish(state, None);
        state.trees.dropped.clear();
        self.engine.reclaim_later(state.trees.abandon_adopted(0));
        for own in std::mem::take(&mut state.trees.created) {
            self.engine.reclaim_later(own.pending_free());
        }
    }

    fn commit_mode(&self) -> CommitMode {
        if self.is_asynchronous.load(Ordering::Relaxed) {
            CommitMode::Asynchronous
        } else if self.engine.shipper.lone_session.commits(self.shared.interrupt.process()) {
            CommitMode::Lone
        } else {
            CommitMode::Synchronous
        }
    }

    /// Builds the commit from the transaction's writes, including the updates to the tree of pending frees.
    fn assemble(
        &self,
        state: &mut State,
        omitted: &[TreeId],
        changes: Option<Box<Captured>>,
    ) -> (Commit, Vec<PendingFree>) {
        let mut trees: Vec<CommitTree> = state.overlay.take().into_iter().map(CommitTree::new).collect();
        let dropped = std::mem::take(&mut state.trees.dropped);
        trees.retain(|writes| !dropped.contains(&writes.tree) && !omitted.contains(&writes.tree));
        let mut rows = TreeWrites::new();
        let mut reclaim = Vec::new();
        let mut gone = Vec::new();
        let mut attached = Vec::new();
        for mut own in std::mem::take(&mut state.trees.created) {
            if dropped.contains(&own.tree) {
                // The transaction has created and dropped the tree, so no other transaction has ever seen it.
                reclaim.extend(own.pending_free());
                continue;
            }
            if own.load.is_some() && own.loaded.is_none() {
                // A bulk load was begun and not finished, so the root does not lead to its pages.
                reclaim.extend(own.runs.split_off(1).into_iter().map(PageRun::pending_free));
            }
            attached.push(own.tree);
            rows.extend(own.pending_free().map(|row| (row.key(), Write::Delete)));
            if own.is_provisional {
                // The tree is that of an unfinished concurrent build. It is freed unless a later commit adopts it.
                let row = PendingFree::Dropped { tree: own.tree };
                rows.insert(&row.key(), Write::Put(Bytes::from(row.value())));
            }
        }
        for tree in std::mem::take(&mut state.trees.adopted).into_iter().filter(|tree| !dropped.contains(tree)) {
            attached.push(tree);
            rows.insert(&PendingFree::Dropped { tree }.key(), Write::Delete);
        }
        let retired = std::mem::take(&mut state.trees.retired);
        for row in retired.iter().map(|tree| PendingFree::Dropped { tree: *tree }) {
            rows.insert(&row.key(), Write::Put(Bytes::from(row.value())));
        }
        for tree in dropped {
            if reclaim.iter().any(|row| matches!(row, PendingFree::Run { first, .. } if *first == tree.0)) {
                // The transaction has created this tree itself, and its pages were listed above.
                continue;
            }
            let row = PendingFree::Dropped { tree };
            rows.insert(&row.key(), Write::Put(Bytes::from(row.value())));
            reclaim.push(row);
            gone.push(tree);
        }
        if !rows.is_empty() {
            let tree = self.engine.sequencer.pending_frees_tree;
            trees.push(CommitTree::new(Writes::of_memory(tree, rows)));
            trees.sort_unstable_by_key(|writes| writes.tree);
        }
        let validation = self.validation();
        let lsn = self.commit_lsn.get().cloned();
        let catalog = trees.iter().find(|writes| writes.tree == alluvium_storage::page::meta::CATALOG_TREE);
        let keeps_schema =
            catalog.is_none_or(|tree| tree.writes.all_begin_with(alluvium_base::store::STATISTICS_KEY_PREFIX));
        let catalog_keys = catalog.and_then(|tree| tree.writes.catalog_keys());
        let mode = self.commit_mode();
        (
            Commit {
                mode,
                keeps_schema,
                catalog_keys,
                trees,
                dropped: gone,
                retired,
                attached,
                validation,
                lsn,
                changes,
                receipt: state.receipt.take(),
            },
            reclaim,
        )
    }
}

impl EngineTransaction {
    /// Applies a commit. A small commit is applied entirely inside the sequencer, and a large commit mostly outside.
    fn commit_assembled(&self, commit: &Commit) -> Result<Lsn> {
        assert!(
            commit.trees.is_sorted_by(|a, b| a.tree < b.tree),
            "the trees of a commit must be distinct and ascending"
        );
        assert!(!commit.trees.iter().any(|writes| writes.tree.is_temporary()), "temporary rows must not reach the log");
        if commit.receipt.as_ref().is_some_and(|receipt| receipt.bytes.len() > MAX_RECEIPT_BYTES) {
            let text = format!("the receipt of the commit exceeds {MAX_RECEIPT_BYTES} bytes");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        let _room = size_limit::admit(&self.engine, commit)?;
        if let Some(participant) = &self.serializable {
            self.begin_serializable_commit(participant, commit)?;
        }
        self.engine.commit_pauses.pass(commit)?;
        let inside =
            if large::is_large(&self.engine, commit)? { None } else { self.engine.sequencer.commit(commit)? };
        let lsn = match inside {
            Some(lsn) => lsn,
            // The commit would hold the sequencer for too long, or the cache has no room for all of its pages.
            None => large::commit(&self.engine, &self.shared.interrupt, commit)?,
        };
        if self.engine.sequencer.sparse_leaves.take_news() {
            self.engine.reclaim.request_packing();
        }
        Ok(lsn)
    }
}

fn over() -> SqlError {
    SqlError::new(SqlState::INVALID_TRANSACTION_STATE, "the transaction has ended")
}

impl EngineTransaction {
    /// Returns a readable LSN at which a tree of the transaction's catalog exists.
    fn estimated_at(&self, tree: TreeId) -> Result<Option<Lsn>> {
        let own = self.shared.state.lock().trees.own(tree).map(|own| own.loaded);
        match own {
            Some(loaded) => loaded.map(|at| self.engine.block_durable(at).map(|()| at)).transpose(),
            None if self.reads_history() => Ok(self.shared.state.lock().transaction_snapshot),
            None => Ok(Some(self.engine.positions.durable())),
        }
    }

    /// Waits until the trees that this transaction has loaded can be read.
    fn wait_for_loads(&self) -> Result<()> {
        let last_load = Lsn(self.shared.last_load.load(Ordering::Acquire));
        if last_load == Lsn::ZERO || last_load <= self.engine.positions.durable() {
            return Ok(());
        }
        // A load has just ended. If it was rolled back, it must not keep the transaction from reading while the log is full.
        let newest = self.shared.state.lock().trees.created.iter().filter_map(|own| own.loaded).max();
        newest.map_or(Ok(()), |lsn| self.engine.block_durable(lsn))
    }
}

impl SnapshotControl for EngineTransaction {
    fn transaction_snapshot(&self) -> Result<Option<Lsn>> {
        if self.options.isolation.is_by_statement() {
            return Ok(None);
        }
        Ok(self.shared.state.lock().transaction_snapshot)
    }

    fn retain_snapshot(&self) -> Result<Lsn> {
        self.settle()?;
        let mut state = self.shared.state.lock();
        let lsn = state.statements.newest().ok_or_else(|| SqlError::internal("no statement is open"))?.snapshot;
        self.retain(&mut state, lsn);
        drop(state);
        self.engine.block_durable(lsn)?;
        Ok(lsn)
    }

    fn read_at(&self, lsn: Lsn) -> Result<()> {
        self.engine.check_history(lsn)?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        if let Some(participant) = self.serializable.as_ref().filter(|_| self.engine.standby.is_none()) {
            participant.join_at(self.role(&state), lsn)?;
        }
        state.transaction_snapshot = Some(lsn);
        self.snapshot.set(lsn);
        Ok(())
    }

    fn take_safe_snapshot(&self, at_least: Lsn, limit: Option<Duration>) -> Result<()> {
        self.serializable
            .as_ref()
            .map_or(Ok(()), |participant| self.wait_for_safe_snapshot(participant, at_least, limit))
    }

    fn read_history(&self, lsn: Lsn) -> Result<()> {
        self.set_read_only(true);
        self.reads_history.store(true, Ordering::Relaxed);
        self.read_at(lsn)
    }

    fn tracks_reads(&self) -> bool {
        self.serializable.as_ref().is_some_and(|participant| participant.is_tracked())
    }

    fn reads_history(&self) -> bool {
        self.reads_history.load(Ordering::Relaxed)
    }
}

impl Savepoints for EngineTransaction {
    fn savepoint(&self) -> SavepointId {
        let mut state = self.shared.state.lock();
        let id = state.overlay.savepoint();
        let mark = SavepointMark { id, trees: state.mark(), under_locks: self.dependencies.under_locks() };
        state.savepoint_marks.push(mark);
        state.locks.savepoint(id);
        id
    }

    fn rollback_to(&self, savepoint: SavepointId) {
        let mut state = self.shared.state.lock();
        self.leave_catalog_latch(&mut state);
        let Some(position) = state.savepoint_marks.iter().rposition(|mark| mark.id == savepoint) else { return };
        state.savepoint_marks.truncate(position + 1);
        let mark = state.savepoint_marks[position];
        if !state.finished {
            self.undo(&mut state, savepoint.0, mark.trees);
            self.depend_on_cause_of_failure();
            self.dependencies.end_exception(mark.under_locks);
            state.locks.rollback_to(&self.engine.locks, savepoint, self.handover());
        }
    }

    fn release(&self, savepoint: SavepointId) {
        self.shared.state.lock().release(savepoint);
    }
}

impl UniqueKeys for EngineTransaction {
    fn get_latest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        let own = {
            let state = self.shared.state.lock();
            if let Some(write) = state.overlay.latest(tree, key)? {
                return Ok(write.value().cloned());
            }
            state.trees.own(tree).map(|own| own.loaded)
        };
        match own {
            Some(None) if tree.is_temporary() => self.get_temporary(tree, key),
            Some(None) => Ok(None),
            Some(Some(at)) => {
                self.engine.block_durable(at)?;
                read::get_at(&self.engine.cache, tree, key, at)
            }
            None => {
                let found = self.dependencies.accept(self.engine.sequencer.get_newest(tree, key)?);
                if let Some(participant) = self.serializable.as_ref().filter(|_| found.is_some()) {
                    self.note_existing(participant, tree, key)?;
                }
                Ok(found)
            }
        }
    }

    fn seek_recent(&self, tree: TreeId, lookups: &mut Lookups, with_values: bool) -> Lsn {
        let at = self.engine.positions.sealed();
        if !tree.is_temporary() && !self.is_own_tree(tree) {
            let (keys, answers) = lookups.split();
            read::seek_in_memory(&self.engine.cache, tree, at, &keys.collect::<Vec<_>>(), |position, value| {
                answers.set(position, value.map(|value| if with_values { value } else { &[] }))
            });
        }
        at
    }

    fn confirm_latest(&self, tree: TreeId, key: &[u8], at: Lsn) -> Result<bool> {
        if self.has_written(tree, key)? || !self.dependencies.accept(self.engine.sequencer.is_newest(tree, key, at)) {
            return Ok(false);
        }
        if let Some(participant) = &self.serializable {
            self.note_existing(participant, tree, key)?;
        }
        Ok(true)
    }

    fn snapshot_has(&self, tree: TreeId, key: &[u8]) -> Result<Option<bool>> {
        self.transaction_snapshot()?.map_or(Ok(None), |snapshot| self.check_key(tree, key, snapshot))
    }

    fn check_key_reuse(&self, tree: TreeId, keys: &[&[u8]]) -> Result<()> {
        let Some(snapshot) = self.transaction_snapshot()? else { return Ok(()) };
        for key in keys {
            if self.had_key(tree, key, snapshot)? == Some(true) {
                return Err(self.reused_key());
            }
        }
        Ok(())
    }

    fn lock_key(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        if tree.is_temporary() {
            return Ok(());
        }
        let modes = LockModes::of_row(RowLockMode::Delete).union(LockModes::CLAIM);
        self.acquire(LockName::row(tree, key), modes, WaitPolicy::Block).map(drop)
    }

    fn claim_key(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<KeyClaim> {
        self.claim(tree, key, None, wait)
    }

    fn lock_or_claim(&self, tree: TreeId, key: &[u8], mode: RowLockMode) -> Result<Option<Bytes>> {
        match self.claim(tree, key, Some(mode), WaitPolicy::Block)? {
            KeyClaim::Free => Ok(None),
            KeyClaim::Taken(row) => Ok(Some(row)),
            KeyClaim::Busy => unreachable!("a blocking request is never skipped"),
        }
    }

    fn wait_for_writer(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool> {
        Ok(self.is_own_tree(tree) || self.wait_until_free(tree, key, LockModes::CLAIM, wait.into())?)
    }

    fn wait_for_writer_while(&self, tree: TreeId, key: &[u8], is_wanted: &dyn Fn() -> Result<bool>) -> Result<bool> {
        Ok(self.is_own_tree(tree)
            || self.wait_until_free(tree, key, LockModes::CLAIM, RowWait::while_wanted(is_wanted))?)
    }

    fn wait_for_key(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.wait_until_free(tree, key, LockModes::of_row(RowLockMode::Exclusive), WaitPolicy::Block.into()).map(drop)
    }

    fn reserve(&self, request: &Reservation<'_>, wait: WaitPolicy) -> Result<bool> {
        self.lock_key(request.tree, &Reservations::lock_key(self.owner, request.value))?;
        loop {
            let mut state = self.shared.state.lock();
            if state.finished {
                return Err(over());
            }
            let rival = state.locks.reservations(&self.engine).try_add(request, &self.engine.positions)?;
            let Some(rival) = self.dependencies.accept(rival) else { return Ok(true) };
            drop(state);
            if !self.wait_until_free(request.tree, &rival, LockModes::of_row(RowLockMode::Exclusive), wait.into())? {
                return Ok(false);
            }
        }
    }

    fn claim_absent(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        self.claim_all(tree, keys)
    }

    fn claim_unread(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        self.claim_without_reading(tree, keys)
    }

    fn first_committed(&self, tree: TreeId, keys: &[&[u8]]) -> Result<Option<(usize, Bytes)>> {
        self.find_committed(tree, keys)
    }
}

impl RowLocks for EngineTransaction {
    fn note_move(&self, tree: TreeId, from: &[u8], to: &[u8]) {
        let mut state = self.shared.state.lock();
        if state.trees.own(tree).is_none() || state.moves.has_cursor() {
            state.moves.push(tree, from, to, || self.engine.spilling.new_space());
        }
    }

    fn note_deletion(&self, tree: TreeId, key: &[u8]) {
        let mut state = self.shared.state.lock();
        if state.moves.has_cursor() {
            state.moves.push_deletion(tree, key, || self.engine.spilling.new_space());
        }
    }

    fn find_cursor_row(&self, tree: TreeId, key: &[u8], mark: CursorMark, mode: RowLockMode) -> Result<Option<Bytes>> {
        self.cursor_row(tree, key, mark, mode)
    }

    fn lock_while(
        &self,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        is_wanted: &dyn Fn() -> Result<bool>,
    ) -> Result<bool> {
        let wait = RowWait::while_wanted(is_wanted);
        Ok(self.is_own_tree(tree) || self.acquire_row_if(tree, key, mode, wait, || true)? == Some(true))
    }

    fn lock_referenced(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool> {
        self.lock_referenced_row(tree, key, wait)
    }

    fn note_update(&self, tree: TreeId, key: &[u8]) {
        self.shared.state.lock().locks.note_update(&self.engine.locks, tree, key);
    }

    fn withdraw_write(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        let mut state = self.shared.state.lock();
        if state.trees.own(tree).is_none() && state.overlay.latest(tree, key)?.is_none() {
            state.locks.withdraw_write(&self.engine.locks, LockName::row(tree, key), self.handover());
        }
        Ok(())
    }

    fn keep_locks_if(&self, kind: ProbedLocks, probe: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        // The probe may compute an index expression, whose function can set savepoints of its own.
        let mark = self.shared.state.lock().locks.mark();
        let under_earlier_locks = self.dependencies.under_locks();
        let keeps = probe();
        let mut state = self.shared.state.lock();
        if !matches!(keeps, Ok(true)) && !state.finished {
            self.end_exception_since(under_earlier_locks);
            state.locks.undo_probe(&self.engine.locks, &mark, kind, self.handover());
        }
        state.locks.forget(&mark);
        keeps
    }
}

impl ObjectLocks for EngineTransaction {
    fn lock_advisory(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool> {
        self.pass_write_gate(&mut self.shared.state.lock())?;
        self.acquire(LockName::advisory(key), LockModes::of_advisory(exclusive), wait)
    }

    fn lock_table(&self, table: u64, mode: TableLockMode, wait: WaitPolicy) -> Result<bool> {
        self.acquire_table(table, mode, wait)
    }

    fn lock_table_within(&self, table: u64, mode: TableLockMode, patience_ms: u64) -> Result<bool> {
        self.acquire_table_within(table, mode, Duration::from_millis(patience_ms))
    }

    fn wait_for_lockers(&self, table: u64, mode: TableLockMode) -> Result<()> {
        self.outwait_holders(table, mode, None)
    }

    fn lock_yielding(
        &self,
        locks: &[(u64, TableLockMode)],
        patience: Patience,
        step: &mut dyn FnMut(LockStep) -> Result<bool>,
    ) -> Result<()> {
        self.acquire_yielding(locks, patience, step)
    }

    fn table_locks(&self) -> Vec<(u64, TableLockMode)> {
        self.shared.state.lock().locks.tables()
    }
}

impl TreeLifecycle for EngineTransaction {
    fn pack_tree(&self, tree: TreeId, progress: &mut dyn FnMut(u64)) -> Result<()> {
        self.pack_whole(tree, progress)
    }

    fn create_tree(&self) -> Result<TreeId> {
        self.check_writable()?;
        self.pass_write_gate(&mut self.shared.state.lock())?;
        let tree = self.engine.sequencer.create_tree()?;
        let mut state = self.shared.state.lock();
        let own = OwnTree::new(tree);
        if state.finished {
            self.engine.reclaim_later(own.pending_free());
            return Err(over());
        }
        state.trees.created.push(own);
        state.note_new_tree(tree);
        Ok(tree)
    }

    fn create_temporary_tree(&self) -> Result<TreeId> {
        let tree =
            self.with_temporary(|changes, overlay| changes.create(&self.engine.temporary, overlay.sequence()))?;
        self.shared.state.lock().note_new_tree(tree);
        Ok(tree)
    }

    fn make_provisional(&self, tree: TreeId) {
        self.shared.with_own(tree, |own| own.is_provisional = true);
    }

    fn retire_tree(&self, tree: TreeId) {
        self.shared.state.lock().trees.retired.push(tree);
    }

    fn abandon_tree(&self, tree: TreeId, table: u64) {
        let owner = OwnerId::without_session(self.engine.next_owner.fetch_add(1, Ordering::Relaxed));
        let modes = LockModes::of(TableLockMode::AccessExclusive);
        let is_unused = self.engine.locks.watch_holders(owner, LockName::table(table), modes);
        self.engine.reclaim.push_when(PendingFree::Dropped { tree }, is_unused);
    }

    fn adopt_tree(&self, tree: TreeId) -> Result<()> {
        let mut state = self.shared.state.lock();
        if state.finished {
            self.engine.reclaim_later([PendingFree::Dropped { tree }]);
            return Err(over());
        }
        state.trees.adopted.push(tree);
        state.note_new_tree(tree);
        Ok(())
    }

    fn drop_tree(&self, tree: TreeId) -> Result<()> {
        if tree.is_temporary() {
            return self.with_temporary(|changes, overlay| changes.drop_tree(tree, overlay.sequence()));
        }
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

    fn transfer_conflicts(&self, old: TreeId, new: TreeId) {
        self.engine.sequencer.serializable.transfer(old, new);
    }

    fn record_whole_read(&self, tree: TreeId) -> Result<()> {
        let Some(participant) = self.serializable.as_ref().filter(|own| own.is_tracked()) else { return Ok(()) };
        let snapshot = self.shared.state.lock().transaction_snapshot;
        participant.read(Target::Rows(tree), Span::ALL, snapshot.expect("a tracked transaction has its snapshot"))
    }

    fn is_own_tree(&self, tree: TreeId) -> bool {
        self.shared.state.lock().trees.own(tree).is_some()
    }

    fn has_written_to(&self, tree: TreeId) -> bool {
        self.shared.state.lock().overlay.has_written_to(tree)
    }

    fn bulk_load(&self, tree: TreeId) -> Result<Box<dyn BulkLoader>> {
        if tree.is_temporary() {
            return self.load_temporary(tree);
        }
        self.check_writable()?;
        {
            let mut state = self.shared.state.lock();
            let written = state.overlay.has_written_to(tree) || state.finished;
            let number = state.loads;
            let own = state.trees.created.iter_mut().find(|own| own.tree == tree);
            let Some(own) = own.filter(|own| own.load.is_none() && !written) else {
                return Err(SqlError::internal("bulk load into a B-tree that is not new and empty"));
            };
            own.load = Some(number);
            state.loads += 1;
        }
        Ok(Box::new(Loader::new(Arc::clone(&self.engine), self.shared.clone(), tree)))
    }
}

impl TreeSizes for EngineTransaction {
    fn estimated_rows(&self, tree: TreeId) -> Result<Option<f64>> {
        if tree.is_temporary() {
            return self.with_temporary(|changes, overlay| Some(changes.size(tree, overlay).entries as f64));
        }
        // Statements are planned before they have a snapshot.
        let at = self.estimated_at(tree)?;
        at.map_or(Ok(None), |at| read::estimate_rows(&self.engine.cache, tree, at))
    }

    fn uncommitted_rows(&self, tree: TreeId) -> u64 {
        self.shared.state.lock().overlay.max_entries(tree)
    }

    fn estimated_pages(&self, tree: TreeId) -> Result<Option<f64>> {
        if tree.is_temporary() {
            return self.with_temporary(|changes, overlay| Some(changes.size(tree, overlay).pages() as f64));
        }
        let at = self.estimated_at(tree)?;
        at.map_or(Ok(None), |at| read::estimate_pages(&self.engine.cache, tree, at))
    }
}

impl ChangeCapture for EngineTransaction {
    fn capture(&self, change: NewChange<'_>) -> Result<()> {
        self.queue_change(change)
    }

    fn set_origin(&self, origin: Origin) {
        self.note_origin(origin);
    }
}

impl Transaction for EngineTransaction {
    fn options(&self) -> TransactionOptions {
        let read_only = self.options.read_only || self.read_only.load(Ordering::Acquire);
        TransactionOptions { read_only, ..self.options }
    }

    fn set_read_only(&self, read_only: bool) {
        self.read_only.store(read_only || self.reads_history(), Ordering::Release);
    }

    fn commit_lsn(&self) -> Arc<OnceLock<Lsn>> {
        Arc::clone(self.commit_lsn.get_or_init(Arc::default))
    }

    fn allow_asynchronous_commit(&self) {
        self.is_asynchronous.store(true, Ordering::Relaxed);
    }

    fn set_background(&self) {
        self.shared.is_background.store(true, Ordering::Relaxed);
    }

    fn delay_handover(&self) -> Result<()> {
        self.pass_write_gate(&mut self.shared.state.lock())
    }

    fn has_logged_writes(&self) -> bool {
        let state = self.shared.state.lock();
        state.has_writes() || state.changes.is_some()
    }

    fn set_receipt(&self, receipt: Receipt) {
        self.shared.state.lock().receipt = Some(receipt);
    }

    fn commit(&self) -> Result<Option<Lsn>> {
        let _urgent = alluvium_base::supervision::urgent();
        let omitted = self.omitted_trees()?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        if let Some(changes) = state.temporary.take() {
            // The transaction has used temporary tables. Their changes are kept only if the rest commits.
            let writes = state.overlay.take_temporary();
            drop(state);
            return self.commit_with_temporary(*changes, writes);
        }
        let changes = self.take_changes(&mut state)?;
        if !state.has_writes() && changes.is_none() {
            // The transaction has only read, locked or used temporary tables, so it writes nothing to the log.
            self.commit_reads(&mut state)?;
            self.finish(&mut state, None);
            // The commits that it has seen must last, too.
            return Ok(self.handover().lsn());
        }
        let Trees { created, adopted, .. } = &state.trees;
        let mut runs: Vec<PendingFree> = created.iter().flat_map(OwnTree::pending_free).collect();
        runs.extend(adopted.iter().map(|tree| PendingFree::Dropped { tree: *tree }));
        let loaded = state.trees.loaded_rows();
        let (commit, reclaim) = self.assemble(&mut state, &omitted, changes);
        if commit.trees.is_empty() && commit.changes.is_none() {
            // No write is left, for example because the transaction has dropped the only table that it created.
            self.engine.reclaim_later(reclaim);
            self.commit_reads(&mut state)?;
            self.finish(&mut state, None);
            return Ok(self.handover().lsn());
        }
        let moving = (!state.moves.is_empty()).then(|| self.engine.moved_rows.announce());
        let is_background = self.shared.is_background.load(Ordering::Relaxed);
        let outcome = if is_background { self.commit_in_slices(&commit) } else { self.commit_assembled(&commit) };
        // After a panic, the locks would be released as those of a rollback, and their next holders would overlook this commit.
        let stop_on_panic = StopOnPanic::new(&self.engine.shipper);
        if outcome.is_ok() {
            self.engine.write_counts.note(&commit);
            self.engine.write_counts.add(&loaded);
        } else if outcome.as_ref().is_err_and(|error| error.state() == SqlState::SERIALIZATION_FAILURE) {
            // The sequencer has refused it because of other commits, and does not tell which.
            self.dependencies.accept(Observed::read((), self.engine.positions.applied()));
        }
        let committed = outcome.as_ref().ok().copied();
        self.publish_changes_of_keys(&mut state, committed);
        // The release of the locks makes waiters test their rows, which they can do only while no commit is moving rows.
        drop(moving);
        self.finish(&mut state, committed);
        drop(stop_on_panic);
        drop(state);
        // All locks are released: only its own client waits. The session of a background transaction may still hold
        // a table's lock, so that debt is left for the thread's next payment.
        if !is_background {
            self.engine.backpressure.pay_commit();
            self.engine
                .backpressure
                .pay_for_trees(commit.trees.iter().map(|tree| (tree.tree, background::estimated_writes(tree))));
        }
        match outcome {
            Ok(lsn) => {
                self.engine.reclaim_later(reclaim);
                self.engine.wait_for_log_in_tests(lsn)?;
                Ok(Some(lsn))
            }
            Err(error) => {
                // The commit was refused, so nothing refers to the trees that the transaction has created.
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
        if !*self.has_finished.get_mut() {
            self.rollback();
        }
    }
}
