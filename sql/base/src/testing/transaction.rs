//! Transactions of the [`MemoryStore`](super::MemoryStore): every write is kept with its position in the transaction.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::Mutex;

use super::cursor::{MemoryCursor, as_slice, is_empty};
use super::locks::{LockMode, LockName, Owner};
use super::memory_store::{CATALOG_TREE, Shared, Writes};
use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::Interrupt;
use crate::store::{
    AdvisoryKey, BulkLoader, BulkPush, Cursor, CursorMark, Direction, IsolationLevel, KeyClaim, KeyRange, LockedRow,
    ProbedLocks, RowLockMode, SavepointId, StatementId, StatementMode, StatementOutcome, Statements, TableLockMode,
    Transaction, TransactionOptions, WaitPolicy,
};

/// One write to a key.
struct Version {
    /// The transaction's sequence number at the time.
    sequence: u64,
    writer: StatementId,
    value: Option<Bytes>,
}

struct Open {
    id: StatementId,
    snapshot: Lsn,
    writes: bool,
    /// Its owner and the holds on it.
    users: u32,
}

#[derive(Default)]
struct State {
    /// The snapshot of a REPEATABLE READ transaction.
    first_snapshot: Lsn,
    /// The number of the newest statement or savepoint.
    sequence: u64,
    /// Versions of each key, oldest first.
    writes: HashMap<TreeId, BTreeMap<Bytes, Vec<Version>>>,
    created: Vec<(u64, TreeId)>,
    dropped: Vec<(u64, TreeId)>,
    statements: Vec<Open>,
    /// Savepoints with the number of locks taken before.
    savepoints: Vec<(SavepointId, usize)>,
    /// The ranges that a serializable transaction has read at its snapshot.
    reads: Vec<(TreeId, KeyRange)>,
    ended: bool,
}

impl State {
    fn snapshot(&self, id: StatementId) -> Result<Lsn> {
        let open = self.statements.iter().find(|open| open.id == id);
        open.map(|open| open.snapshot).ok_or_else(|| SqlError::internal("the statement has ended"))
    }

    fn versions(&self, tree: TreeId, key: &[u8]) -> &[Version] {
        self.writes.get(&tree).and_then(|keys| keys.get(key)).map_or(&[], Vec::as_slice)
    }

    /// The newest statement that may write.
    fn writer(&self) -> Option<StatementId> {
        self.statements.iter().rfind(|open| open.writes).map(|open| open.id)
    }

    fn write(&mut self, writer: StatementId, tree: TreeId, key: Bytes, value: Option<Bytes>) -> Result<()> {
        if self.writer() != Some(writer) {
            return Err(SqlError::internal("the statement may not write"));
        }
        let version = Version { sequence: self.sequence, writer, value };
        self.writes.entry(tree).or_default().entry(key).or_default().push(version);
        Ok(())
    }

    /// Undoes everything from a sequence number on.
    fn undo(&mut self, from: u64) {
        self.writes.retain(|_, keys| {
            keys.retain(|_, versions| {
                versions.retain(|version| version.sequence < from);
                !versions.is_empty()
            });
            !keys.is_empty()
        });
        self.created.retain(|(sequence, _)| *sequence < from);
        self.dropped.retain(|(sequence, _)| *sequence < from);
        self.statements.retain(|open| open.id.0 < from);
        self.savepoints.retain(|(id, _)| id.0 <= from);
    }
}

/// The value that a statement sees of a key's versions; `None` if it sees none of them.
fn visible(versions: &[Version], id: StatementId) -> Option<&Option<Bytes>> {
    versions.iter().rfind(|version| version.sequence < id.0).map(|version| &version.value)
}

pub(super) struct MemoryTransaction {
    owner: Owner,
    shared: Arc<Shared>,
    options: TransactionOptions,
    /// Since SET TRANSACTION READ ONLY.
    read_only: AtomicBool,
    commit_lsn: Arc<std::sync::OnceLock<Lsn>>,
    interrupt: Arc<Interrupt>,
    state: Arc<Mutex<State>>,
}

impl MemoryTransaction {
    pub(super) fn new(id: u64, shared: Arc<Shared>, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Self {
        let state = State { first_snapshot: shared.committed().lsn, ..State::default() };
        let owner = Owner { process: interrupt.process(), transaction: id };
        Self {
            owner,
            shared,
            options,
            read_only: AtomicBool::new(false),
            commit_lsn: Arc::default(),
            interrupt,
            state: Arc::new(Mutex::new(state)),
        }
    }

    fn note_read(&self, id: StatementId, tree: TreeId, range: impl FnOnce() -> KeyRange) {
        let mut state = self.state.lock();
        let at_snapshot = state.snapshot(id).is_ok_and(|lsn| lsn == state.first_snapshot);
        if self.options.isolation == IsolationLevel::Serializable && at_snapshot && tree != CATALOG_TREE {
            state.reads.push((tree, range()));
        }
    }

    fn create(&self, tree: TreeId) -> Result<TreeId> {
        self.writable(tree)?;
        let state = &mut *self.state.lock();
        state.created.push((state.sequence, tree));
        Ok(tree)
    }

    fn has_created(&self, tree: TreeId) -> bool {
        self.state.lock().created.iter().any(|(_, created)| *created == tree)
    }

    fn lock(&self, tree: TreeId, key: &[u8], mode: LockMode, wait: WaitPolicy) -> Result<bool> {
        let name = LockName::Row(tree, Bytes::copy_from_slice(key));
        self.shared.locks.acquire(self.owner, name, mode, wait, &self.interrupt)
    }

    fn writable(&self, tree: TreeId) -> Result<()> {
        if self.options().read_only && !tree.is_temporary() {
            let message = "cannot write in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        if self.state.lock().ended {
            return Err(SqlError::internal("write in a transaction that has ended"));
        }
        Ok(())
    }
}

impl Statements for MemoryTransaction {
    fn open_statement(&self, mode: StatementMode) -> Result<StatementId> {
        let mut state = self.state.lock();
        if state.ended {
            return Err(SqlError::internal("statement in a transaction that has ended"));
        }
        let is_new = mode == StatementMode::WriteAtNewest || self.options.isolation.is_by_statement();
        let snapshot = if is_new { self.shared.committed().lsn } else { state.first_snapshot };
        state.sequence += 1;
        let id = StatementId(state.sequence);
        state.statements.push(Open { id, snapshot, writes: mode != StatementMode::Query, users: 1 });
        Ok(id)
    }

    fn close_statement(&self, id: StatementId, outcome: StatementOutcome) {
        let mut state = self.state.lock();
        let Some(position) = state.statements.iter().position(|open| open.id == id) else { return };
        let open = &mut state.statements[position];
        open.users -= 1;
        open.writes &= outcome == StatementOutcome::Release;
        if outcome == StatementOutcome::Discard {
            state.undo(id.0);
        } else if open.users == 0 {
            state.statements.remove(position);
        }
    }

    fn hold_statement(&self, id: StatementId) -> Result<()> {
        let mut state = self.state.lock();
        let open = state.statements.iter_mut().find(|open| open.id == id);
        open.ok_or_else(|| SqlError::internal("the statement has ended"))?.users += 1;
        Ok(())
    }

    fn snapshot_lsn(&self, id: StatementId) -> Result<Lsn> {
        self.state.lock().snapshot(id)
    }

    fn get(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        let end = || Bound::Included(Bytes::copy_from_slice(key));
        self.note_read(id, tree, || KeyRange { lower: end(), upper: end() });
        let state = self.state.lock();
        let snapshot = state.snapshot(id)?;
        if let Some(own) = visible(state.versions(tree, key), id) {
            return Ok(own.clone());
        }
        Ok(self.shared.committed().get(tree, key, snapshot).cloned())
    }

    fn scan(&self, id: StatementId, tree: TreeId, range: KeyRange, direction: Direction) -> Result<Box<dyn Cursor>> {
        self.note_read(id, tree, || range.clone());
        let state = self.state.lock();
        let mut own = BTreeMap::new();
        if let Some(keys) = state.writes.get(&tree).filter(|_| !is_empty(&range)) {
            let keys = keys.range::<[u8], _>((as_slice(&range.lower), as_slice(&range.upper)));
            own.extend(keys.filter_map(|(key, versions)| Some((key.clone(), visible(versions, id)?.clone()))));
        }
        Ok(Box::new(MemoryCursor::new(Arc::clone(&self.shared), tree, state.snapshot(id)?, range, direction, own)))
    }

    // This store validates only the reads at the transaction's snapshot.
    fn record_reads(&self, _: StatementId) {}

    fn note_read_of_copy(&self, id: StatementId, tree: TreeId) {
        self.note_read(id, tree, || KeyRange::ALL);
    }

    fn lock_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        if !self.lock(tree, key, LockMode::Row(mode), wait)? {
            return Ok(LockedRow::Skipped);
        }
        let state = self.state.lock();
        let snapshot = state.snapshot(id)?;
        match state.versions(tree, key) {
            [] => {}
            own if own.iter().any(|version| version.sequence >= id.0 && version.writer != id) => {
                return Ok(LockedRow::WrittenByLaterStatement);
            }
            [.., last] if last.writer == id => return Ok(LockedRow::WrittenByThisStatement),
            _ => return Ok(LockedRow::Unchanged),
        }
        let committed = self.shared.committed();
        let versions = committed.trees.get(&tree).and_then(|tree| tree.get(key));
        let newest = versions.and_then(|versions| versions.last()).filter(|(lsn, _)| *lsn > snapshot);
        match newest {
            None => Ok(LockedRow::Unchanged),
            Some(_) if !self.options.isolation.is_by_statement() => {
                let message = "could not serialize access due to concurrent update";
                Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message))
            }
            Some((_, Some(value))) => Ok(LockedRow::Changed(value.clone())),
            Some((_, None)) => Ok(LockedRow::Deleted),
        }
    }

    /// This store does not track moves: a moved row counts as deleted.
    fn follow_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        let mark = self.shared.locks.mark(self.owner);
        match self.lock_row(id, tree, key, mode, wait).map(|locked| locked.of_origin(origin)) {
            Ok(LockedRow::Deleted) => {
                self.shared.locks.release_after(self.owner, mark);
                Ok(LockedRow::Deleted)
            }
            Err(error) if mode == RowLockMode::KeyShare && error.state() == SqlState::SERIALIZATION_FAILURE => {
                self.get_latest(tree, key)?.map(LockedRow::Changed).ok_or(error)
            }
            locked => locked,
        }
    }

    /// This store remembers no update, so the comparison of the keys decides.
    fn has_key_update(&self, _: StatementId, _: TreeId, _: &[u8]) -> Result<bool> {
        Ok(false)
    }

    fn mark_cursor(&self, _: StatementId, _: bool) -> Result<CursorMark> {
        Ok(CursorMark::default())
    }

    fn write(&self, id: StatementId, tree: TreeId, key: &[u8], value: Option<Bytes>) -> Result<()> {
        self.writable(tree)?;
        self.state.lock().write(id, tree, Bytes::copy_from_slice(key), value)
    }

    fn written_keys(&self, id: StatementId, tree: TreeId) -> Result<Option<Vec<Bytes>>> {
        let state = self.state.lock();
        let keys = state.writes.get(&tree).into_iter().flatten();
        Ok(Some(keys.filter(|(_, versions)| visible(versions, id).is_some()).map(|(key, _)| key.clone()).collect()))
    }
}

impl Transaction for MemoryTransaction {
    fn transaction_snapshot(&self) -> Result<Option<Lsn>> {
        Ok((!self.options.isolation.is_by_statement()).then(|| self.state.lock().first_snapshot))
    }

    fn retain_snapshot(&self) -> Result<Lsn> {
        let newest = self.state.lock().statements.last().map(|open| open.snapshot);
        newest.ok_or_else(|| SqlError::internal("no statement is open"))
    }

    fn options(&self) -> TransactionOptions {
        let read_only = self.options.read_only || self.read_only.load(Ordering::Acquire);
        TransactionOptions { read_only, ..self.options }
    }

    fn set_read_only(&self, read_only: bool) {
        self.read_only.store(read_only, Ordering::Release);
    }

    fn commit_lsn(&self) -> Arc<std::sync::OnceLock<Lsn>> {
        Arc::clone(&self.commit_lsn)
    }

    // The order of commits is a serial order here, so every snapshot is safe.
    fn take_safe_snapshot(&self, _: Lsn) -> Result<()> {
        Ok(())
    }

    fn read_at(&self, lsn: Lsn) -> Result<()> {
        self.state.lock().first_snapshot = lsn;
        Ok(())
    }

    fn savepoint(&self) -> SavepointId {
        let mut state = self.state.lock();
        state.sequence += 1;
        let id = SavepointId(state.sequence);
        state.savepoints.push((id, self.shared.locks.mark(self.owner)));
        id
    }

    fn rollback_to(&self, savepoint: SavepointId) {
        let mut state = self.state.lock();
        let Some((_, locks)) = state.savepoints.iter().find(|(id, _)| *id == savepoint).copied() else { return };
        state.undo(savepoint.0);
        self.shared.locks.release_after(self.owner, locks);
    }

    fn release(&self, savepoint: SavepointId) {
        self.state.lock().savepoints.retain(|(id, _)| *id < savepoint);
    }

    fn get_latest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(own) = self.state.lock().versions(tree, key).last() {
            return Ok(own.value.clone());
        }
        Ok(self.shared.committed().get(tree, key, Lsn::MAX).cloned())
    }

    /// In this store the newest state always decides.
    fn snapshot_has(&self, _: TreeId, _: &[u8]) -> Result<Option<bool>> {
        Ok(None)
    }

    /// As for `snapshot_has`, only the newest state counts here.
    fn check_key_reuse(&self, _: TreeId, _: &[&[u8]]) -> Result<()> {
        Ok(())
    }

    fn note_update(&self, _: TreeId, _: &[u8]) {}

    fn note_move(&self, _: TreeId, _: &[u8], _: &[u8]) {}

    fn find_cursor_row(&self, _: TreeId, key: &[u8], _: CursorMark, _: RowLockMode) -> Result<Option<Bytes>> {
        Ok(Some(Bytes::copy_from_slice(key)))
    }

    fn lock_key(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.lock(tree, key, LockMode::Row(RowLockMode::Delete), WaitPolicy::Block)?;
        self.lock(tree, key, LockMode::Claim, WaitPolicy::Block).map(drop)
    }

    fn claim_key(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<KeyClaim> {
        let mark = self.shared.locks.mark(self.owner);
        if !self.lock(tree, key, LockMode::Claim, wait)? {
            return Ok(KeyClaim::Busy);
        }
        let Some(value) = self.get_latest(tree, key)? else { return Ok(KeyClaim::Free) };
        self.shared.locks.release_after(self.owner, mark);
        Ok(KeyClaim::Taken(value))
    }

    /// This store has no queues, so it takes two requests. Each further round needs a commit that deletes the row.
    fn lock_or_claim(&self, tree: TreeId, key: &[u8], mode: RowLockMode) -> Result<Option<Bytes>> {
        while self.claim_key(tree, key, WaitPolicy::Block)? != KeyClaim::Free {
            let mark = self.shared.locks.mark(self.owner);
            self.lock(tree, key, LockMode::Row(mode), WaitPolicy::Block)?;
            if let Some(row) = self.get_latest(tree, key)? {
                return Ok(Some(row));
            }
            self.shared.locks.release_after(self.owner, mark);
        }
        Ok(None)
    }

    fn wait_for_writer(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool> {
        let mark = self.shared.locks.mark(self.owner);
        let is_free = self.lock(tree, key, LockMode::Claim, wait)?;
        self.shared.locks.release_after(self.owner, mark);
        Ok(is_free)
    }

    /// This store ends no wait early, which is always safe.
    fn wait_for_writer_while(&self, tree: TreeId, key: &[u8], _: &dyn Fn() -> Result<bool>) -> Result<bool> {
        self.wait_for_writer(tree, key, WaitPolicy::Block)
    }

    fn lock_while(&self, tree: TreeId, key: &[u8], mode: RowLockMode, _: &dyn Fn() -> Result<bool>) -> Result<bool> {
        self.lock(tree, key, LockMode::Row(mode), WaitPolicy::Block)
    }

    fn lock_referenced(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool> {
        self.lock(tree, key, LockMode::Row(RowLockMode::KeyShare), wait)
    }

    fn withdraw_write(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        if self.state.lock().versions(tree, key).is_empty() {
            self.shared.locks.withdraw_write(self.owner, &LockName::Row(tree, Bytes::copy_from_slice(key)));
        }
        Ok(())
    }

    fn keep_locks_if(&self, kind: ProbedLocks, probe: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        let mark = self.shared.locks.mark(self.owner);
        let keeps = probe();
        if !matches!(keeps, Ok(true)) {
            self.shared.locks.undo_probe(self.owner, mark, kind);
        }
        keeps
    }

    fn wait_for_key(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.keep_locks_if(ProbedLocks::Rows, &mut || self.lock_key(tree, key).map(|()| false)).map(drop)
    }

    /// This store admits the reservations of one transaction for each tree.
    fn reserve(&self, request: &crate::store::Reservation<'_>, wait: WaitPolicy) -> Result<bool> {
        self.lock(request.tree, &[], LockMode::Claim, wait)
    }

    fn lock_advisory(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool> {
        let mode = LockMode::Advisory { exclusive };
        self.shared.locks.acquire(self.owner, LockName::Advisory(key), mode, wait, &self.interrupt)
    }

    fn lock_table(&self, table: u64, mode: TableLockMode, wait: WaitPolicy) -> Result<bool> {
        self.shared.locks.acquire(self.owner, LockName::Table(table), LockMode::Table(mode), wait, &self.interrupt)
    }

    fn lock_table_within(&self, table: u64, mode: TableLockMode, _: u64) -> Result<bool> {
        self.lock_table(table, mode, WaitPolicy::Skip)
    }

    /// Waiters hold up no other request in this store.
    fn wait_for_lockers(&self, table: u64, mode: TableLockMode) -> Result<()> {
        let mut wait = || self.lock_table(table, mode, WaitPolicy::Block).map(|_| false);
        self.keep_locks_if(ProbedLocks::Tables, &mut wait).map(drop)
    }

    /// This store has no pages to free.
    fn make_provisional(&self, _: TreeId) {}

    fn retire_tree(&self, _: TreeId) {}

    fn abandon_tree(&self, _: TreeId, _: u64) {}

    fn adopt_tree(&self, tree: TreeId) -> Result<()> {
        self.writable(tree)
    }

    fn create_tree(&self) -> Result<TreeId> {
        self.create(self.shared.allocate_tree())
    }

    fn create_temporary_tree(&self) -> Result<TreeId> {
        self.create(TreeId::temporary(self.shared.allocate_tree().0.0))
    }

    fn drop_tree(&self, tree: TreeId) -> Result<()> {
        self.writable(tree)?;
        let state = &mut *self.state.lock();
        state.dropped.push((state.sequence, tree));
        Ok(())
    }

    fn is_own_tree(&self, tree: TreeId) -> bool {
        tree.is_temporary() || self.has_created(tree)
    }

    fn has_written_to(&self, tree: TreeId) -> bool {
        self.state.lock().writes.contains_key(&tree)
    }

    fn estimated_rows(&self, tree: TreeId) -> Result<Option<f64>> {
        Ok(self.shared.committed().trees.get(&tree).map(|rows| rows.len() as f64))
    }

    fn bulk_load(&self, tree: TreeId) -> Result<Box<dyn BulkLoader>> {
        self.writable(tree)?;
        if !self.has_created(tree) || self.has_written_to(tree) {
            return Err(SqlError::internal(format!("bulk load into tree {tree}, which is not new and empty")));
        }
        Ok(Box::new(MemoryBulkLoader { tree, rows: BTreeMap::new(), state: Arc::clone(&self.state) }))
    }

    fn commit(&self) -> Result<Option<Lsn>> {
        let state = std::mem::replace(&mut *self.state.lock(), State { ended: true, ..State::default() });
        if state.ended {
            return Err(SqlError::internal("commit of a transaction that has ended"));
        }
        let newest = |(key, mut versions): (Bytes, Vec<Version>)| Some((key, versions.pop()?.value));
        let writes = state.writes.into_iter().map(|(tree, keys)| (tree, keys.into_iter().filter_map(newest).collect()));
        let writes: Writes = writes.collect();
        let trees = |list: Vec<(u64, TreeId)>| list.into_iter().map(|(_, tree)| tree).collect::<Vec<_>>();
        let (created, dropped) = (trees(state.created), trees(state.dropped));
        let nothing = writes.is_empty() && created.is_empty() && dropped.is_empty();
        let lsn = (!nothing).then(|| {
            self.shared.apply(writes, created, &dropped, (&state.reads, state.first_snapshot), &self.commit_lsn)
        });
        self.shared.locks.release_after(self.owner, 0);
        lsn.transpose()
    }

    fn rollback(&self) {
        let state = std::mem::replace(&mut *self.state.lock(), State { ended: true, ..State::default() });
        if !state.ended {
            self.shared.locks.release_after(self.owner, 0);
        }
    }

    fn interrupt(&self) -> &Arc<Interrupt> {
        &self.interrupt
    }
}

impl Drop for MemoryTransaction {
    fn drop(&mut self) {
        self.rollback();
    }
}

/// Collects rows and adds them to the writes of the newest statement at the end.
struct MemoryBulkLoader {
    tree: TreeId,
    rows: BTreeMap<Bytes, Option<Bytes>>,
    state: Arc<Mutex<State>>,
}

impl BulkLoader for MemoryBulkLoader {
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<BulkPush> {
        if self.rows.last_key_value().is_some_and(|(last, _)| key <= last.as_ref()) {
            return Ok(BulkPush::OutOfOrder);
        }
        self.rows.insert(Bytes::copy_from_slice(key), Some(Bytes::copy_from_slice(value)));
        Ok(BulkPush::Added)
    }

    fn finish(self: Box<Self>) -> Result<()> {
        let Self { tree, rows, state } = *self;
        let mut state = state.lock();
        let writer = state.writer().ok_or_else(|| SqlError::internal("a load ends outside a statement"))?;
        rows.into_iter().try_for_each(|(key, value)| state.write(writer, tree, key, value))
    }
}
