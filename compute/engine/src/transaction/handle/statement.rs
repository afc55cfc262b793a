//! Statements of an [`EngineTransaction`]: their beginning and end, reads and writes.

use std::ops::Bound::Included;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{
    Cursor, CursorMark, Direction, KeyBatch, KeyRange, Leaf, LeafChoice, LeafHint, LeafSample, LockedRow, Lookups,
    PageProblem, PeekVisitor, QueuePlace, RangeBatch, RowLockMode, SavepointId, SnapshotControl, StatementId,
    StatementLocks, StatementMode, StatementOutcome, StatementPages, StatementReads, StatementWrites, Statements,
    WaitPolicy,
};
use alluvium_storage::btree::Depth;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use smallvec::SmallVec;

use super::row_locks::{RowWait, concurrent};
use super::{EngineTransaction, State, over};
use crate::cache::tree_error;
use crate::dependency::Visibility;
use crate::engine::write_gate::handed_over;
use crate::private::temporary::Size;
use crate::serializable::{RecordingCursor, Span, Target};
use crate::transaction::check::check_pages;
use crate::transaction::cursor::{self, MergeCursor, RangesCursor};
use crate::transaction::hinted_read::get_near;
use crate::transaction::own_trees::TreesMark;
use crate::transaction::read;
use crate::transaction::statements::Open;
use crate::writes::Write;

/// The place where a statement finds a key.
enum Source {
    /// The value is known without reading a page, because the transaction has written it or sees no pages of the tree.
    Known(Option<Bytes>),
    Pages(Lsn),
}

impl EngineTransaction {
    /// Finalizes the snapshot of the newest READ COMMITTED statement before its first read. The snapshot must include
    /// the commits that the session has seen. A statement that only writes avoids the cost of sealing them.
    #[inline]
    pub(super) fn settle(&self) -> Result<()> {
        match self.unsettled.load(Ordering::Acquire) {
            0 => Ok(()),
            lsn => self.settle_after(Lsn(lsn)),
        }
    }

    fn settle_after(&self, lsn: Lsn) -> Result<()> {
        let snapshot = self.snapshot_holding(lsn)?;
        let mut state = self.shared.state.lock();
        if self.unsettled.swap(0, Ordering::AcqRel) != 0 {
            let open = state.statements.newest().expect("an unsettled statement is open");
            open.snapshot = snapshot;
            open.registration.as_ref().unwrap_or(&self.snapshot).set(snapshot);
        }
        Ok(())
    }

    /// A snapshot that holds the applied commit at `lsn`. If others cannot see it yet, the transaction depends on all that it shows.
    fn snapshot_holding(&self, lsn: Lsn) -> Result<Lsn> {
        let positions = &self.engine.positions;
        let visible = positions.visible();
        let known = visible.max(Lsn(self.undurable_snapshot.load(Ordering::Acquire)));
        if lsn <= known {
            return Ok(known);
        }
        // Only the next holder of a lock reads an undurable snapshot. A wait would let a hot row take one commit for each round trip.
        if self.dependencies.under_locks() > visible
            && let Some(sealed) = self.engine.sequencer.seal(lsn)
        {
            let sealed = self.dependencies.accept(sealed);
            self.undurable_snapshot.store(sealed.0, Ordering::Release);
            return Ok(sealed);
        }
        if let Err(error) = self.engine.block_visible(lsn) {
            self.shared.interrupt.check()?;
            // The log has not confirmed the commit. If the client has been told so, and nothing rests on the commit any more, the
            // session goes on without it. So a session can still read while the log is full.
            if self.dependencies.rests_on_invisible_commit(positions) {
                return Err(error);
            }
        }
        Ok(positions.visible())
    }

    /// Keeps history from `lsn` on until the transaction ends.
    pub(super) fn retain(&self, state: &mut State, lsn: Lsn) {
        if state.retained.as_ref().is_none_or(|(retained, _)| *retained > lsn) {
            state.retained = Some((lsn, self.engine.snapshots.register(lsn)));
        }
    }

    /// Undoes everything since a savepoint or the beginning of a statement, except for locks.
    pub(super) fn undo(&self, state: &mut State, position: u64, mark: TreesMark) {
        if state.statements.newest().is_some_and(|open| open.id.0 >= position) {
            self.unsettled.store(0, Ordering::Release);
        }
        state.statements.end_from(position);
        state.overlay.rollback_to(position);
        if let Some(changes) = &mut state.temporary {
            changes.rollback_to(position);
        }
        if let Some(queue) = &mut state.changes {
            queue.rollback_to(mark.changes);
        }
        self.undo_trees(state, mark);
    }

    /// Prepares a statement's read of a key, and records it for SERIALIZABLE.
    #[inline]
    fn begin_read(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<Source> {
        self.prepare_read(id, tree)?;
        let state = self.shared.state.lock();
        let at = self.base_of(&state, id, tree)?;
        self.note_read(&state, id, tree, Span::Key(key))?;
        if let Some(write) = state.overlay.visible(id, tree, key)? {
            return Ok(Source::Known(write.value().cloned()));
        }
        if tree.is_temporary() {
            drop(state);
            return self.get_temporary(tree, key).map(Source::Known);
        }
        Ok(at.map_or(Source::Known(None), Source::Pages))
    }

    /// Prepares a statement's write, and returns whether the statement is nested in another writer.
    #[inline]
    fn begin_write(
        &self,
        state: &mut State,
        id: StatementId,
        tree: TreeId,
        size: impl FnOnce() -> Size,
    ) -> Result<bool> {
        if state.finished {
            return Err(over());
        }
        let writer = state.statements.writer().filter(|writer| writer.id == id);
        let is_nested = writer.ok_or_else(|| SqlError::internal("the statement may not write"))?.is_nested;
        if tree.is_temporary() {
            self.temporary_changes(&mut state.temporary).note_written(tree, size());
        } else {
            self.check_writable()?;
            self.pass_write_gate(state)?;
            self.engine.shipper.group_commit.writers().wrote(&mut state.last_write);
        }
        Ok(is_nested)
    }
}

impl Statements for EngineTransaction {
    fn open_statement(&self, mode: StatementMode) -> Result<StatementId> {
        // An enclosing statement must not get a later snapshot than this one.
        self.settle()?;
        self.wait_for_loads()?;
        if let Some(participant) = &self.serializable {
            self.join_serializable(participant)?;
        }
        let at_newest = mode == StatementMode::WriteAtNewest;
        if self.engine.write_gate.is_closed() {
            // A new snapshot would lack the commits of the next primary. An existing snapshot needs no read lease.
            if at_newest || self.transaction_snapshot()?.is_none() {
                return Err(handed_over());
            }
        } else if at_newest {
            self.engine.block_durable(self.engine.positions.applied())?;
        } else {
            self.engine.contact.check(&self.engine.shipper, &self.engine.runtime)?;
        }
        let read_committed = self.options.isolation.is_by_statement();
        // A transaction's snapshot outlives its first statement, which may read nothing.
        let floor = self.dependencies.snapshot_floor();
        if !read_committed
            && floor > self.engine.positions.visible()
            && self.shared.state.lock().transaction_snapshot.is_none()
        {
            let snapshot = self.snapshot_holding(floor)?;
            self.snapshot.set(snapshot);
            self.shared.state.lock().transaction_snapshot = Some(snapshot);
        }
        let state = &mut *self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        let newest = if at_newest { self.engine.positions.durable() } else { self.engine.positions.visible() };
        let mut snapshot = if read_committed { newest } else { *state.transaction_snapshot.get_or_insert(newest) };
        if at_newest && !read_committed {
            self.retain(state, snapshot);
            snapshot = newest;
        }
        let registration =
            state.statements.uses_shared_registration().then(|| self.engine.snapshots.register(snapshot));
        if registration.is_none() {
            self.snapshot.set(snapshot);
        }
        if !self.leave_catalog_latch(state) && read_committed && !at_newest {
            let text = "could not serialize access due to a concurrent change of the schema on the primary";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, text).with_hint("Run the statement again."));
        }
        // Compared with the snapshot itself: the visible LSN may have risen since it was read.
        if read_committed && !at_newest && floor > snapshot {
            self.unsettled.store(floor.0, Ordering::Release);
        }
        if let Some(participant) = &self.serializable
            && let Some(snapshot) = state.transaction_snapshot
        {
            participant.set_snapshot(snapshot);
        }
        let id = state.overlay.begin_statement();
        let mark = state.mark();
        let writes = mode != StatementMode::Query;
        let is_nested = state.statements.writer().is_some();
        state.statements.push(Open {
            id,
            snapshot,
            registration,
            writes,
            records_reads: !at_newest,
            is_nested,
            mark,
            users: 1,
        });
        Ok(id)
    }

    fn close_statement(&self, id: StatementId, outcome: StatementOutcome) {
        let state = &mut *self.shared.state.lock();
        if state.statements.newest().is_some_and(|open| open.id == id) {
            self.unsettled.store(0, Ordering::Release);
        }
        let Some(open) = state.statements.close(id, outcome) else { return };
        match outcome {
            StatementOutcome::Keep | StatementOutcome::Release => state.overlay.end_statement(id),
            StatementOutcome::Discard => {
                self.undo(state, id.0, open.mark);
                state.release(SavepointId(id.0));
            }
        }
    }

    fn hold_statement(&self, id: StatementId) -> Result<()> {
        self.settle()?;
        self.shared.state.lock().statements.hold(id)
    }

    fn snapshot_lsn(&self, id: StatementId) -> Result<Lsn> {
        self.settle()?;
        let snapshot = self.shared.state.lock().statements.get(id)?.snapshot;
        self.engine.block_durable(snapshot)?;
        Ok(snapshot)
    }
}

impl StatementReads for EngineTransaction {
    fn get(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        match self.begin_read(id, tree, key)? {
            Source::Known(value) => Ok(value),
            Source::Pages(at) => read::get_at(&self.engine.cache, tree, key, at),
        }
    }

    fn get_near(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        hint: &mut LeafHint,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        match self.begin_read(id, tree, key)? {
            Source::Known(value) => Ok(value.inspect(|value| out.extend_from_slice(value)).is_some()),
            Source::Pages(at) => get_near(&self.engine.cache, tree, at, key, hint, out),
        }
    }

    fn seek_many(&self, id: StatementId, tree: TreeId, lookups: &mut Lookups) -> Result<()> {
        if tree.is_temporary() {
            return Ok(());
        }
        self.prepare_read(id, tree)?;
        let (keys, answers) = lookups.split();
        // The keys that the transaction has not written, and their positions among all keys.
        let mut unwritten = SmallVec::<&[u8], 16>::with_capacity(keys.len());
        let mut positions = SmallVec::<usize, 16>::with_capacity(keys.len());
        let state = self.shared.state.lock();
        let at = self.base_of(&state, id, tree)?;
        let has_written = state.overlay.has_written_to(tree);
        for (position, key) in keys.enumerate() {
            self.note_read(&state, id, tree, Span::Key(key))?;
            if has_written && let Some(write) = state.overlay.visible(id, tree, key)? {
                if !answers.set(position, write.value().map(|value| &**value)) {
                    break;
                }
            } else if at.is_none() {
                answers.set(position, None);
            } else {
                unwritten.push(key);
                positions.push(position);
            }
        }
        drop(state);
        if let Some(at) = at {
            read::seek_in_memory(&self.engine.cache, tree, at, &unwritten, |number, value| {
                answers.set(positions[number], value)
            });
        }
        Ok(())
    }

    fn scan(&self, id: StatementId, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>> {
        self.prepare_read(id, tree)?;
        let (at, overlay, recorder) = {
            let state = self.shared.state.lock();
            (self.base_of(&state, id, tree)?, state.overlay.tree(id, tree), self.recorder(&state, id, tree))
        };
        if tree.is_temporary() {
            return self.scan_temporary(tree, overlay, &range, direction);
        }
        let overlay = overlay.map(|writes| {
            let lower = range.lower.as_ref().map(|key| &key[..]);
            let upper = range.upper.as_ref().map(|key| &key[..]);
            writes.cursor(lower, upper, direction == Direction::Forward)
        });
        let overlay = overlay.transpose()?;
        let interrupt = self.shared.interrupt.clone();
        let cache = self.engine.cache_stripes.local();
        let open = |range| MergeCursor::new(cache, tree, at, overlay, range, direction, interrupt);
        Ok(match recorder {
            None => Box::new(open(range)),
            Some((participant, at)) => {
                Box::new(RecordingCursor::new(participant.clone(), tree, at, range, direction, open))
            }
        })
    }

    fn scan_ranges(&self, id: StatementId, tree: TreeId, ranges: &Arc<RangeBatch>) -> Result<Option<Box<dyn Cursor>>> {
        self.prepare_read(id, tree)?;
        let (at, overlay, recorder) = {
            let state = self.shared.state.lock();
            let recorder = self.recorder(&state, id, tree);
            (self.base_of(&state, id, tree)?, state.overlay.tree(id, tree), recorder)
        };
        let Some(at) = at.filter(|_| !tree.is_temporary()) else { return Ok(None) };
        if let Some(writes) = overlay
            && let Some(least) = ranges.iter().map(|(first, _)| first).min()
            && let Some(greatest) = ranges.iter().map(|(first, last)| last.unwrap_or(first)).max()
            && writes.cursor(Included(least), Included(greatest), true)?.peek().is_some()
        {
            return Ok(None);
        }
        if let Some((participant, at)) = recorder {
            for (first, last) in ranges.iter() {
                let end = last.map(|last| [last, &[0]].concat());
                let span = end.as_deref().map_or(Span::Key(first), |end| Span::Range(first, Some(end)));
                participant.read(Target::Rows(tree), span, at)?;
            }
        }
        Ok(Some(Box::new(RangesCursor::new(self.engine.cache_stripes.local(), tree, at, Arc::clone(ranges)))))
    }

    fn note_read_of_copy(&self, id: StatementId, tree: TreeId) {
        // A failure dooms the transaction, and its next read, write or commit reports it.
        _ = self.note_read(&self.shared.state.lock(), id, tree, Span::ALL);
    }

    fn record_reads(&self, id: StatementId) {
        if let Some(open) = self.shared.state.lock().statements.newest().filter(|open| open.id == id) {
            open.records_reads = true;
        }
    }
}

impl StatementLocks for EngineTransaction {
    fn lock_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        match self.lock_row_if(id, tree, key, mode, wait.into(), || true)?.expect("the condition holds") {
            LockedRow::Changed(_) if !self.options.isolation.is_by_statement() => Err(concurrent("update")),
            locked => Ok(locked),
        }
    }

    fn lock_name(
        &self,
        _: StatementId,
        tree: TreeId,
        name: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<bool> {
        let is_own = self.shared.state.lock().trees.own(tree).is_some();
        Ok(is_own || self.acquire_row_if(tree, name, mode, wait.into(), || true)? == Some(true))
    }

    fn follow_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        self.lock_moving_row(id, tree, key, origin, mode, wait.into())
    }

    fn follow_row_or_queue(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        place: &QueuePlace,
    ) -> Result<Option<LockedRow>> {
        let locked = self.lock_moving_row(id, tree, key, origin, mode, RowWait::in_place(place));
        if matches!(locked, Ok(LockedRow::Skipped)) {
            assert!(place.is_taken(), "a request that may wait was skipped");
            return Ok(None);
        }
        // An earlier request is left over if the row has been deleted, or if the statement fails.
        drop(place.take());
        locked.map(Some)
    }

    fn has_key_update(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<bool> {
        let snapshot = self.shared.state.lock().statements.get(id)?.snapshot;
        Ok(self.has_key_update_since(tree, key, snapshot))
    }

    fn mark_cursor(&self, id: StatementId, locks_rows: bool) -> Result<CursorMark> {
        let follows_commits = self.options.isolation.is_by_statement() && !self.options.read_only && !locks_rows;
        self.settle()?;
        let state = &mut *self.shared.state.lock();
        let snapshot = follows_commits.then(|| state.statements.get(id).map(|open| open.snapshot)).transpose()?;
        // Moves are remembered for registered snapshots only.
        if let Some(snapshot) = snapshot {
            self.retain(state, snapshot);
        }
        Ok(state.moves.mark_cursor(snapshot))
    }
}

impl StatementWrites for EngineTransaction {
    fn write(&self, id: StatementId, tree: TreeId, key: &[u8], value: Option<Bytes>) -> Result<()> {
        alluvium_storage::btree::check_limits(key, value.as_deref()).map_err(tree_error)?;
        self.note_write(tree, key, value.is_none())?;
        let state = &mut *self.shared.state.lock();
        if self.begin_write(state, id, tree, || Size::of(key, value.as_ref()))? {
            state.overlay.note_nested_write(id, tree, key)?;
        }
        state.overlay.write(tree, key, value.map_or(Write::Delete, Write::Put))
    }

    fn put_all(&self, id: StatementId, tree: TreeId, rows: Vec<(&[u8], Bytes)>) -> Result<()> {
        for (key, value) in &rows {
            alluvium_storage::btree::check_limits(key, Some(value)).map_err(tree_error)?;
            self.note_write(tree, key, false)?;
        }
        let state = &mut *self.shared.state.lock();
        let size = || rows.iter().fold(Size::default(), |sum, (key, value)| sum + Size::of(key, Some(value)));
        if self.begin_write(state, id, tree, size)? {
            rows.iter().try_for_each(|(key, _)| state.overlay.note_nested_write(id, tree, key))?;
        }
        state.overlay.put_all(tree, rows, || self.engine.sequencer.changed_keys.is_watched(tree))
    }

    fn written_keys(&self, id: StatementId, tree: TreeId) -> Result<Option<Vec<Bytes>>> {
        self.settle()?;
        let writes = {
            let state = self.shared.state.lock();
            state.statements.get(id)?;
            state.overlay.tree(id, tree)
        };
        Ok(writes.map_or(Some(Vec::new()), |writes| writes.keys_in_memory()))
    }
}

impl StatementPages for EngineTransaction {
    fn leaves(&self, id: StatementId, tree: TreeId, from: &[u8], most: usize) -> Result<Vec<Leaf>> {
        self.prepare_read(id, tree)?;
        let at = self.base_of(&self.shared.state.lock(), id, tree)?;
        at.map_or(Ok(Vec::new()), |at| read::leaves(&self.engine, tree, at, from, most))
    }

    // Reading ahead does not settle the snapshot: the pages of an earlier one are nearly all the same.
    fn load(&self, id: StatementId, keys: &KeyBatch) -> Result<()> {
        let mut groups: Vec<(Lsn, Vec<_>)> = Vec::new();
        for (tree, keys) in keys.by_tree() {
            let Some(at) = self.read_ahead_base_of(id, tree)? else { continue };
            match groups.iter_mut().find(|(lsn, _)| *lsn == at) {
                Some((_, trees)) => trees.push((tree, keys)),
                None => groups.push((at, vec![(tree, keys)])),
            }
        }
        Ok(groups.iter().try_for_each(|(at, trees)| self.engine.cache.load_paths(trees, *at, Depth::Values))?)
    }

    fn peek(
        &self,
        id: StatementId,
        tree: TreeId,
        range: &KeyRange,
        direction: Direction,
        visit: &mut PeekVisitor<'_>,
    ) -> Result<()> {
        let at = self.read_ahead_base_of(id, tree)?;
        at.map_or(Ok(()), |at| cursor::peek(self.engine.cache_stripes.local(), tree, at, range, direction, visit))
    }

    fn sample_leaves(&self, id: StatementId, tree: TreeId, choice: LeafChoice<'_>) -> Result<Option<LeafSample>> {
        self.prepare_read(id, tree)?;
        let state = self.shared.state.lock();
        let Some(at) = self.base_of(&state, id, tree)?.filter(|_| !tree.is_temporary()) else { return Ok(None) };
        let written = state.overlay.tree(id, tree).map_or(0, |writes| writes.max_entries());
        drop(state);
        // All writes may lie in the range of one leaf. That matters little while they are a small part of the rows.
        Ok(read::sample_leaves(&self.engine.cache, tree, at, choice)?.filter(|sample| written <= sample.leaves))
    }

    fn copy_trees(&self, id: StatementId, trees: &[TreeId]) -> Result<Vec<TreeId>> {
        self.copy_all(id, trees)
    }

    fn check_pages(
        &self,
        id: StatementId,
        trees: &[TreeId],
        whole: bool,
        found: &mut dyn FnMut(PageProblem) -> Result<()>,
    ) -> Result<()> {
        let at = self.snapshot_lsn(id)?;
        let trees: Vec<TreeId> = {
            let state = self.shared.state.lock();
            trees.iter().copied().filter(|tree| state.trees.own(*tree).is_none()).collect()
        };
        check_pages(&self.engine.sequencer, at, &trees, whole, &|| self.shared.interrupt.check(), found)
    }
}
