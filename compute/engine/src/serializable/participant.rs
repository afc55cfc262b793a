//! [`Participant`]: one serializable transaction's handle of the [`Tracker`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Login;
use alluvium_base::store::Interrupt;
use alluvium_storage::{Lsn, TreeId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::admission::{Admission, LONG_TURN};
use super::recording_cursor::Scan;
use super::{MemberId, Role, Span, Target, Tracker};
use crate::dependency::Observed;

/// A serializable transaction's handle to the conflict tracker. On a replica it never joins the tracker, and records
/// nothing.
pub(crate) struct Participant {
    tracker: Arc<Tracker>,
    id: MemberId,
    process: u32,
    login: OnceLock<Login>,
    joined_at: OnceLock<Instant>,
    /// The transaction's role, which is set together with its snapshot.
    role: OnceLock<Role>,
    has_write_conflict: AtomicBool,
    /// The scans that have not been recorded to their end, by number.
    scans: Mutex<BTreeMap<u64, Arc<Scan>>>,
    next_scan: AtomicU64,
}

impl Participant {
    /// Creates the conflict tracking handle of a serializable transaction. `process` is the session's process number,
    /// or 0.
    pub(crate) fn new(tracker: Arc<Tracker>, process: u32) -> Arc<Self> {
        Arc::new(Self {
            id: tracker.next_id(),
            tracker,
            process,
            login: OnceLock::new(),
            joined_at: OnceLock::new(),
            role: OnceLock::new(),
            has_write_conflict: AtomicBool::new(false),
            scans: Mutex::default(),
            next_scan: AtomicU64::new(0),
        })
    }

    /// Returns the OID of the transaction's database, or 0 without a login.
    fn database(&self) -> u32 {
        self.login.get().map_or(0, |login| login.database)
    }

    /// Returns the OIDs of the transaction's database and login role.
    fn login(&self) -> (u32, u32) {
        self.login.get().map_or((0, 0), |login| (login.database, login.role))
    }

    /// Registers the transaction for conflict tracking before its snapshot is taken, waiting for admission if
    /// necessary. Returns whether the snapshot should include all applied commits. It should after a failure or a wait,
    /// which one of those commits may have caused.
    pub(crate) fn join(&self, role: Role, interrupt: &Interrupt) -> Result<bool> {
        if self.joined_at.get().is_some() {
            return Ok(false);
        }
        let tracker = &self.tracker;
        let asked_at = Instant::now();
        let mut drain_until = None::<Instant>;
        let mut has_waited = false;
        let login = interrupt.login().map(|login| *self.login.get_or_init(|| login));
        let database = self.database();
        let mut drains_all = false;
        let is_retry = tracker.wait_until(interrupt, |state| {
            let now = Instant::now();
            let admission = state.databases.admission(database);
            let of_role = state.roles.admission(self.login());
            let takes_turns = role == Role::Writer || admission.is_starving(self.process);
            if takes_turns && drain_until.is_none() {
                let holds_up =
                    |turns: &Admission| turns.must_wait(self.process, now) && !turns.is_overdue(asked_at, now);
                if holds_up(admission) || holds_up(of_role) || holds_up(&state.admission) {
                    has_waited = true;
                    return None;
                }
                let earned = admission.begin_turn(self.id, self.process, None, now);
                if earned > Some(LONG_TURN) && login.is_some_and(|login| !login.is_superuser) {
                    admission.shorten_turn(now + LONG_TURN);
                    of_role.begin_turn(self.id, self.process, earned, now);
                }
                let turn = earned.or_else(|| state.admission.begin_turn(self.id, self.process, None, now));
                drains_all = earned.is_none();
                drain_until = turn.map(|length| now + length.min(LONG_TURN) / 2);
            }
            if drain_until.is_some_and(|end| now < end)
                && (state.conflicts.has_writers_in(database) || drains_all && state.conflicts.has_writers())
            {
                return None;
            }
            // Read under the mutex, so that no horizon has been above it.
            state.conflicts.join(self.id, role, tracker.positions.durable());
            state.conflicts.set_database(self.id, database);
            state.conflicts.set_process(self.id, self.process);
            self.joined_at.get_or_init(|| now);
            Some(admission.is_retry(self.process))
        });
        if is_retry.is_err() {
            let mut state = tracker.state.lock();
            state.admission.end(self.id, self.process, None);
            state.databases.admission(database).end(self.id, self.process, None);
            state.roles.admission(self.login()).end(self.id, self.process, None);
        }
        Ok(is_retry? || has_waited || drain_until.is_some())
    }

    /// Registers the transaction for conflict tracking at `snapshot`, which must be a safe snapshot or the snapshot of
    /// a running transaction.
    pub(crate) fn join_at(&self, role: Role, snapshot: Lsn) -> Result<()> {
        let conflicts = &mut self.tracker.state.lock().conflicts;
        let role = if role == Role::SafeReader { Some(role) } else { conflicts.imported_role(role, snapshot) };
        let role = role.ok_or_else(|| {
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "could not import the requested snapshot")
                .with_detail("The source transaction is not running anymore.")
        })?;
        conflicts.join(self.id, role, snapshot);
        conflicts.set_process(self.id, self.process);
        self.joined_at.get_or_init(Instant::now);
        Ok(())
    }

    /// Sets the transaction's snapshot. Only the first call counts.
    pub(crate) fn set_snapshot(&self, snapshot: Lsn) {
        if self.joined_at.get().is_some() {
            let durable = self.tracker.positions.durable();
            self.role.get_or_init(|| self.tracker.state.lock().conflicts.set_snapshot(self.id, snapshot, durable));
        }
    }

    /// Returns whether the transaction's reads are recorded.
    pub(crate) fn is_tracked(&self) -> bool {
        matches!(self.role.get(), Some(Role::Writer | Role::Reader))
    }

    /// Returns the transaction's member id, if its writes are recorded.
    pub(crate) fn writer(&self) -> Option<MemberId> {
        (self.role.get() == Some(&Role::Writer)).then_some(self.id)
    }

    /// Records a read of the state at `at`. 40001 if the transaction cannot commit.
    pub(crate) fn read(&self, target: Target, span: Span<'_>, at: Lsn) -> Result<()> {
        self.tracker.state.lock().conflicts.read(self.id, target, span, at)
    }

    /// Records a write. 40001 if the transaction cannot commit.
    pub(crate) fn write(&self, tree: TreeId, span: Span<'_>, deletes: bool) -> Result<()> {
        let Some(id) = self.writer() else { return Ok(()) };
        let conflicts = &mut self.tracker.state.lock().conflicts;
        conflicts.write(id, Target::Rows(tree), span)?;
        if deletes { conflicts.write(id, Target::Existence(tree), span) } else { Ok(()) }
    }

    /// Returns whether a commit has changed data that the transaction has read.
    pub(crate) fn has_conflict_out(&self) -> bool {
        self.tracker.state.lock().conflicts.has_conflict_out(self.id)
    }

    /// Checks a duplicate key that is not in the transaction's snapshot.
    pub(crate) fn collide(&self, tree: TreeId, key: &[u8]) -> Result<()> {
        self.tracker.state.lock().conflicts.collide(self.id, tree, key)
    }

    /// Records that the transaction has failed on a row that changed after its snapshot. The failure counts towards an
    /// exclusive turn.
    pub(crate) fn note_write_conflict(&self) {
        self.has_write_conflict.store(true, Ordering::Relaxed);
    }

    /// Registers a scan, and returns its number.
    pub(super) fn open_scan(&self, scan: Arc<Scan>) -> u64 {
        let number = self.next_scan.fetch_add(1, Ordering::Relaxed);
        self.scans.lock().insert(number, scan);
        number
    }

    /// Ends a scan's registration after `record`, unless the commit has recorded it.
    pub(super) fn close_scan(&self, number: u64, record: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut scans = self.scans.lock();
        scans.remove(&number).map_or(Ok(()), |_| record())
    }

    fn record_open_scans(&self) -> Result<()> {
        let scans = std::mem::take(&mut *self.scans.lock());
        scans.values().try_for_each(|scan| scan.record(self, None))
    }

    /// Commits a transaction that has written nothing that others can read.
    pub(crate) fn commit_reads(&self) -> Result<()> {
        if !self.is_tracked() {
            return Ok(());
        }
        self.record_open_scans()?;
        self.tracker.state.lock().conflicts.commit_reads(self.id)
    }

    /// Begins a writer's commit, and returns whether a safe snapshot must be published before it.
    pub(crate) fn begin_commit(&self) -> Result<bool> {
        self.record_open_scans()?;
        let mut state = self.tracker.state.lock();
        state.conflicts.begin_commit(self.id)?;
        Ok(!state.publication.exists())
    }

    /// The commits on which the transaction's serialization failure rests, if it has one. The tracker knows commits from the moment
    /// that they are applied, and does not record which of them have doomed a member.
    pub(crate) fn cause_of_failure(&self) -> Observed<()> {
        let is_doomed = self.joined_at.get().is_some() && self.tracker.state.lock().conflicts.is_doomed(self.id);
        Observed::read((), if is_doomed { self.tracker.positions.applied() } else { Lsn::ZERO })
    }

    /// Ends the transaction. Its reads stay on record if it has committed.
    pub(crate) fn leave(&self) {
        let Some(joined_at) = self.joined_at.get() else { return };
        let mut state = self.tracker.state.lock();
        let is_doomed = state.conflicts.leave(self.id, self.tracker.positions.durable());
        let has_failed = is_doomed || self.has_write_conflict.load(Ordering::Relaxed);
        let held_requested_turn = state.admission.end(self.id, self.process, None);
        let held_long_turn = state.roles.admission(self.login()).end(self.id, self.process, None);
        let admission = state.databases.admission(self.database());
        let held_turn = admission.end(self.id, self.process, has_failed.then(|| joined_at.elapsed())) || held_long_turn;
        let is_drained = admission.is_closed(Instant::now()) && !state.conflicts.has_writers_in(self.database());
        if held_turn || held_requested_turn || self.writer().is_some() && (is_drained || !state.conflicts.has_writers())
        {
            self.tracker.ended.notify_all();
        }
        drop(state);
        if is_doomed {
            metrics::counter!("alluvium_compute_serialization_failures_total").increment(1);
        }
    }
}
