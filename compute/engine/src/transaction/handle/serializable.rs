//! The snapshot, reads, writes and commit of a serializable transaction, for [`crate::serializable`].

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::{SnapshotControl, StatementId, Transaction, TreeLifecycle};
use alluvium_storage::page::safe_snapshot;
use alluvium_storage::{Lsn, TreeId};
use tokio::time::Instant;

use super::{EngineTransaction, State, over};
use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::engine::write_gate::handed_over;
use crate::sequencer::Commit;
use crate::serializable::{MemberId, Participant, Role, Span, Target};
use crate::standby::not_current;
use crate::threads;
use crate::transaction::read;

impl EngineTransaction {
    /// Returns the role with which the transaction joins the conflict tracker. SET TRANSACTION READ ONLY does not count
    /// while a savepoint is open, because it can end with that savepoint.
    pub(super) fn role(&self, state: &State) -> Role {
        let stays_read_only = self.options.read_only || self.options().read_only && state.savepoint_marks.is_empty();
        if stays_read_only { Role::Reader } else { Role::Writer }
    }

    /// Returns the role with which the transaction would join the conflict tracker, or `None` if it already has its
    /// snapshot.
    fn role_before_snapshot(&self) -> Result<Option<Role>> {
        let state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        Ok(state.transaction_snapshot.is_none().then(|| self.role(&state)))
    }

    /// Joins the conflict tracker, or takes a safe snapshot on a replica. Called before each statement, but only the
    /// first call has an effect.
    #[cold]
    pub(super) fn join_serializable(&self, participant: &Participant) -> Result<()> {
        if self.engine.standby.is_some() {
            return self.wait_for_safe_snapshot(participant, Lsn::ZERO, None);
        }
        let Some(role) = self.role_before_snapshot()? else { return Ok(()) };
        if role == Role::Writer {
            // Once a writer has joined, it holds back the safe snapshots of all sessions.
            self.shared.interrupt.await_budget(Need::Log)?;
        }
        if participant.join(role, &self.shared.interrupt)? {
            self.engine.block_durable(self.engine.positions.applied())?;
        }
        Ok(())
    }

    /// Waits for a snapshot at which a read-only serializable transaction cannot fail. Implements
    /// [`SnapshotControl::take_safe_snapshot`].
    pub(super) fn wait_for_safe_snapshot(
        &self,
        participant: &Participant,
        at_least: Lsn,
        limit: Option<Duration>,
    ) -> Result<()> {
        if self.role_before_snapshot()? != Some(Role::Reader) {
            return Ok(());
        }
        if self.engine.write_gate.is_closed() {
            return Err(handed_over());
        }
        let is_primary = self.engine.standby.is_none();
        let at_least = if is_primary { self.engine.positions.applied() } else { at_least };
        self.engine.block_durable(at_least)?;
        let mut snapshot = self.safe_snapshot()?;
        let deadline = limit.map(|limit| Instant::now() + limit);
        while snapshot < at_least {
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(not_current("The primary has not published a safe snapshot that has the newest commits."));
            }
            let _wait = waiting(Wait::SafeSnapshot);
            let _waiter = self.engine.sequencer.serializable.begin_wait(&self.shared.interrupt);
            blocking(|| threads::sleep(INTERRUPT_POLL));
            self.shared.interrupt.check()?;
            // The next safe snapshot may follow a commit that will never be durable.
            self.engine.shipper.failure().map_or(Ok(()), Err)?;
            snapshot = self.safe_snapshot()?;
        }
        self.engine.block_durable(snapshot)?;
        if is_primary {
            participant.join_at(Role::SafeReader, snapshot)?;
        }
        self.snapshot.set(snapshot);
        self.shared.state.lock().transaction_snapshot = Some(snapshot);
        Ok(())
    }

    /// The newest safe snapshot that this compute knows.
    fn safe_snapshot(&self) -> Result<Lsn> {
        let engine = &self.engine;
        if engine.standby.is_none() {
            return Ok(engine.sequencer.serializable.safe_snapshot());
        }
        let newest = engine.positions.durable();
        self.snapshot.set(newest);
        let row = read::get_at(&engine.cache, engine.sequencer.pending_frees_tree, safe_snapshot::KEY, newest)?;
        // The row may be inherited. The start of the history is a branch point, which no transaction spans, so it is safe.
        row.map_or(Ok(newest), |value| safe_snapshot::decode(&value).map(|safe| safe.max(engine.history_start())))
            .map_err(|error| SqlError::new(SqlState::DATA_CORRUPTED, format!("cannot read the safe snapshot: {error}")))
    }

    /// Returns the handle that records a statement's reads of `tree` for SERIALIZABLE, and the LSN of those reads.
    /// Returns `None` if the reads are not tracked.
    #[inline]
    pub(super) fn recorder(&self, state: &State, id: StatementId, tree: TreeId) -> Option<(&Arc<Participant>, Lsn)> {
        let participant = self.serializable.as_ref().filter(|participant| participant.is_tracked())?;
        let open = state.statements.get(id).ok()?;
        (open.records_reads && state.trees.own(tree).is_none()).then_some((participant, open.snapshot))
    }

    /// Records a statement's read.
    #[inline]
    pub(super) fn note_read(&self, state: &State, id: StatementId, tree: TreeId, span: Span<'_>) -> Result<()> {
        let Some((participant, at)) = self.recorder(state, id, tree) else { return Ok(()) };
        participant.read(Target::Rows(tree), span, at)
    }

    /// Records the write of a key.
    #[inline]
    pub(super) fn note_write(&self, tree: TreeId, key: &[u8], deletes: bool) -> Result<()> {
        match &self.serializable {
            Some(participant) if !self.is_own_tree(tree) => participant.write(tree, Span::Key(key), deletes),
            _ => Ok(()),
        }
    }

    /// Notes the failure of a row lock.
    #[cold]
    pub(super) fn note_lock_failure(&self, error: &SqlError) {
        if let Some(participant) = &self.serializable
            && error.state() == SqlState::SERIALIZATION_FAILURE
        {
            participant.note_write_conflict();
        }
    }

    /// Records a key that a check has found in the newest state.
    #[cold]
    pub(super) fn note_existing(&self, participant: &Participant, tree: TreeId, key: &[u8]) -> Result<()> {
        let Some(snapshot) = self.transaction_snapshot()?.filter(|_| participant.is_tracked()) else { return Ok(()) };
        participant.read(Target::Existence(tree), Span::Key(key), snapshot)?;
        if participant.has_conflict_out() && self.had_key(tree, key, snapshot)? == Some(false) {
            participant.collide(tree, key)?;
        }
        Ok(())
    }

    /// Returns whether the snapshot has a key, for a constraint check. The absence of the key is recorded as a read.
    pub(super) fn check_key(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Result<Option<bool>> {
        let found = self.had_key(tree, key, snapshot)?;
        if let Some(participant) = &self.serializable
            && participant.is_tracked()
            && found == Some(false)
        {
            participant.read(Target::Rows(tree), Span::Key(key), snapshot)?;
        }
        Ok(found)
    }

    /// The serializable writer that the sequencer must validate.
    pub(super) fn validation(&self) -> Option<MemberId> {
        self.serializable.as_ref()?.writer()
    }

    /// Commits the reads of a transaction that has written nothing, or rolls it back.
    #[inline]
    pub(super) fn commit_reads(&self, state: &mut State) -> Result<()> {
        let Some(participant) = &self.serializable else { return Ok(()) };
        participant.commit_reads().inspect_err(|_| self.abort(state))
    }

    /// Begins the commit of a serializable transaction that has written.
    #[cold]
    pub(super) fn begin_serializable_commit(&self, participant: &Participant, commit: &Commit) -> Result<()> {
        if commit.validation.is_none() {
            return participant.commit_reads();
        }
        commit.dropped.iter().chain(&commit.attached).try_for_each(|tree| participant.write(*tree, Span::ALL, true))?;
        if participant.begin_commit()? {
            self.engine.sequencer.publish_safe_snapshot()?;
        }
        Ok(())
    }

    /// Makes a serializable transaction that has failed depend on the commits that caused its failure. Every rollback calls this, and
    /// a rollback precedes every error message. A retry's snapshot then includes these commits, and does not fail on them again.
    pub(super) fn depend_on_cause_of_failure(&self) {
        if let Some(participant) = &self.serializable {
            self.dependencies.accept(participant.cause_of_failure());
        }
    }
}
