//! [`Conflicts`]: the running serializable transactions, and the search for dangerous structures.
//!
//! No graph is stored. A writer knows the earliest commit that it has a conflict out to. It is a pivot if a transaction whose
//! *position* is at or above that commit has read what it wrote. Each of these three facts is checked against the other two when it
//! arises, so a commit has only to check that it is not doomed.

use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::{Lsn, TreeId};

use super::footprint::{Footprint, Target};
use super::history::{Commits, History};
use super::key_map::Span;
use super::safe_snapshots::SafeSnapshots;

/// The memory for reads, and again for writes, that is divided among the running transactions.
pub(super) const FOOTPRINTS_BYTES: usize = 64 << 20;
/// The minimum and maximum share of `FOOTPRINTS_BYTES` for one transaction.
pub(super) const FOOTPRINT_LIMITS_BYTES: (usize, usize) = (64 << 10, 4 << 20);

/// The number of a serializable transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberId(pub(super) u64);

/// The parts that a transaction can have in a dangerous structure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The transaction may write, so it can have any part in a dangerous structure.
    Writer,
    /// The transaction is declared read-only, so it can only be the reader in a dangerous structure.
    Reader,
    /// The transaction is read-only at a safe snapshot, so it is in no dangerous structure.
    SafeReader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// The transaction is about to enter the sequencer.
    Committing,
    /// The transaction's batch may be being applied from this LSN on. Only the holder of the sequencer lock can still
    /// doom it.
    Prepared(Lsn),
    /// The transaction has committed at this position.
    Committed(Lsn),
}

struct Member {
    role: Role,
    phase: Phase,
    /// The transaction's database. With `None` it counts as a member of every database.
    database: Option<u32>,
    /// The process number of the transaction's session, or 0.
    process: u32,
    /// The transaction's snapshot. It is only a lower bound until [`Conflicts::set_snapshot`] is called.
    snapshot: Lsn,
    /// Whether the transaction can no longer commit, so that its reads do not count.
    is_doomed: bool,
    reads: Footprint,
    writes: Footprint,
}

impl Member {
    /// Returns the latest commit that can be the first in a dangerous structure with this transaction as the reader.
    /// That is its own commit, or its snapshot if it is read-only.
    fn position(&self) -> Lsn {
        match (self.phase, self.role) {
            (Phase::Committed(position), _) => position,
            (_, Role::Writer) => Lsn::MAX,
            _ => self.snapshot,
        }
    }

    fn may_write(&self) -> bool {
        self.role == Role::Writer && !matches!(self.phase, Phase::Committed(_))
    }
}

/// The running serializable transactions, and the detection of dangerous structures among them.
#[derive(Default)]
pub(super) struct Conflicts {
    members: BTreeMap<MemberId, Member>,
    /// For each uncommitted writer, the LSN of the earliest commit to which it has an outgoing read-write conflict.
    conflicts_out: BTreeMap<MemberId, Lsn>,
    history: History,
    pub(super) safe: SafeSnapshots,
}

impl Conflicts {
    /// Adds a transaction whose snapshot will not be below `snapshot`.
    pub(super) fn join(&mut self, id: MemberId, role: Role, snapshot: Lsn) {
        let reads = Footprint::default();
        let writes = Footprint::default();
        let member = Member {
            role,
            phase: Phase::Running,
            database: None,
            process: 0,
            snapshot,
            is_doomed: false,
            reads,
            writes,
        };
        self.members.insert(id, member);
    }

    pub(super) fn set_database(&mut self, id: MemberId, database: u32) {
        self.member(id).database = Some(database);
    }

    pub(super) fn set_process(&mut self, id: MemberId, process: u32) {
        self.member(id).process = process;
    }

    /// Returns the process numbers of the sessions whose transactions may still write.
    pub(super) fn writing_processes(&self) -> Vec<u32> {
        let writers = self.members.values().filter(|member| member.may_write() && member.process != 0);
        writers.map(|member| member.process).collect()
    }

    /// Returns the role of a transaction that imports a snapshot. Returns `None` if no running transaction has kept the
    /// conflict records that it needs.
    pub(super) fn imported_role(&self, role: Role, snapshot: Lsn) -> Option<Role> {
        let mut sources = self.members.values().filter(|member| member.snapshot == snapshot);
        let source = sources.find(|member| role != Role::Writer || member.may_write())?;
        Some(if source.role == Role::SafeReader { Role::SafeReader } else { role })
    }

    /// Sets a member's snapshot, and returns its final role.
    pub(super) fn set_snapshot(&mut self, id: MemberId, snapshot: Lsn, durable: Lsn) -> Role {
        if self.member(id).role == Role::Reader && self.safe.last_commit() <= self.horizon(durable).min(snapshot) {
            // No running writer has missed a commit, so none can have a conflict out to a commit of this snapshot.
            self.member(id).role = Role::SafeReader;
        }
        let member = self.member(id);
        member.snapshot = snapshot;
        member.role
    }

    /// The lowest snapshot of a running or future writer.
    pub(super) fn horizon(&self, durable: Lsn) -> Lsn {
        self.members.values().filter(|member| member.may_write()).map(|member| member.snapshot).fold(durable, Lsn::min)
    }

    pub(super) fn has_writers(&self) -> bool {
        self.members.values().any(Member::may_write)
    }

    pub(super) fn has_writers_in(&self, database: u32) -> bool {
        self.members.values().any(|member| member.may_write() && member.database.is_none_or(|own| own == database))
    }

    /// Whether a writer is between [`Conflicts::begin_commit`] and its commit.
    pub(super) fn has_committers(&self) -> bool {
        self.members.values().any(|member| matches!(member.phase, Phase::Committing | Phase::Prepared(_)))
    }

    pub(super) fn has_conflict_out(&self, id: MemberId) -> bool {
        self.conflicts_out.contains_key(&id)
    }

    /// Records a read of the state at `at`.
    pub(super) fn read(&mut self, id: MemberId, target: Target, span: Span<'_>, at: Lsn) -> Result<()> {
        let limit_bytes = self.footprint_limit_bytes();
        let member = self.undoomed(id, "conflict out checking")?;
        member.reads.add(target, span, limit_bytes);
        let position = member.position();
        let may_write = member.may_write();
        if let Some(commits) = self.history.writes_after(target, span, at) {
            // The read has missed the write of a transaction that committed after the snapshot.
            if commits.conflict_out.is_some_and(|first| first <= position) {
                // That transaction is a pivot. It has committed, so only the reader can be aborted.
                return Err(self.doom(id, "conflict out to a pivot, during read"));
            }
            if may_write && self.add_conflict_out(id, commits.first) {
                // Another transaction has read what this one writes, so the reader itself is the pivot.
                return Err(self.doom(id, "identification as a pivot, during read"));
            }
        }
        let others = self.conflicts_out.iter().filter(|(other, first)| **other != id && **first <= position);
        let pivots: Vec<MemberId> =
            others.map(|(other, _)| *other).filter(|other| self.members[other].writes.overlaps(target, span)).collect();
        let is_prepared = |pivot: &Member| !pivot.is_doomed && matches!(pivot.phase, Phase::Prepared(_));
        if pivots.iter().any(|pivot| is_prepared(&self.members[pivot])) {
            // The pivot has passed its last check, and its batch may be being applied. The reader fails in its place.
            return Err(self.doom(id, "conflict out to a pivot, during read"));
        }
        // Aborting the pivot is preferred, because its retry sees the commit that it has missed.
        for pivot in pivots {
            self.member(pivot).is_doomed = true;
        }
        Ok(())
    }

    /// Records a write. It counts even if it is rolled back to a savepoint.
    pub(super) fn write(&mut self, id: MemberId, target: Target, span: Span<'_>) -> Result<()> {
        let limit_bytes = self.footprint_limit_bytes();
        self.undoomed(id, "conflict in checking")?.writes.add(target, span, limit_bytes);
        self.check_write(id, target, span)
    }

    /// Handles a duplicate key that is not in the transaction's snapshot. If both transactions read the key before
    /// inserting it, the error is 40001 rather than 23505. If only this transaction read it, the error is 23505 as in
    /// PostgreSQL, but the transaction has seen two states and must not commit.
    pub(super) fn collide(&mut self, id: MemberId, tree: TreeId, key: &[u8]) -> Result<()> {
        let target = Target::Rows(tree);
        let span = Span::Key(key);
        let snapshot = self.undoomed(id, "conflict in checking")?.snapshot;
        self.check_write(id, target, span)?;
        if self.history.writes_after(target, span, snapshot).is_some() {
            let member = self.member(id);
            member.is_doomed = member.reads.overlaps(target, span);
        }
        Ok(())
    }

    /// Commits a serializable transaction that has written nothing.
    pub(super) fn commit_reads(&mut self, id: MemberId) -> Result<()> {
        let member = self.undoomed(id, "commit attempt")?;
        member.phase = Phase::Committed(member.snapshot);
        self.conflicts_out.remove(&id);
        Ok(())
    }

    /// Notes that a writer is about to enter the sequencer.
    pub(super) fn begin_commit(&mut self, id: MemberId) -> Result<()> {
        self.undoomed(id, "commit attempt")?.phase = Phase::Committing;
        Ok(())
    }

    /// Checks that the transaction may commit with a log batch that begins at `start`. It is called under the
    /// sequencer's lock before each attempt.
    pub(super) fn prepare(&mut self, id: MemberId, start: Lsn) -> Result<()> {
        self.undoomed(id, "commit attempt")?.phase = Phase::Prepared(start);
        Ok(())
    }

    /// Commits a prepared writer. Transactions that thereby become the pivot of a dangerous structure are marked as
    /// doomed.
    pub(super) fn commit(&mut self, id: MemberId, end: Lsn) {
        let conflict_out = self.conflicts_out.remove(&id);
        let member = self.member(id);
        let Phase::Prepared(start) = member.phase else { panic!("{id:?} commits in phase {:?}", member.phase) };
        assert!(!member.is_doomed, "{id:?} was doomed between its last check and its commit");
        assert!(start <= end, "the batch of {id:?} begins at {start}, after its end at {end}");
        if start == end {
            // An empty batch has changed nothing, and has no LSN of its own.
            member.phase = Phase::Committed(member.snapshot);
            return;
        }
        assert!(member.snapshot < end, "{id:?} commits at {end}, within its own snapshot at {}", member.snapshot);
        assert!(
            conflict_out.is_none_or(|first| first < end),
            "{id:?} at {end} has missed a later commit: {conflict_out:?}"
        );
        member.phase = Phase::Committed(end);
        let writes = std::mem::take(&mut member.writes);
        self.history.add_writes(&writes, Commits::one(end, conflict_out));
        self.safe.add_commit(start, end, conflict_out);
        let readers = self.members.iter().filter(|(other, member)| {
            member.may_write() && !self.has_conflict_out(**other) && writes.intersects(&member.reads)
        });
        let readers: Vec<MemberId> = readers.map(|(other, _)| *other).collect();
        for reader in readers {
            if self.add_conflict_out(reader, end) {
                self.member(reader).is_doomed = true;
            }
        }
    }

    /// Lets the accesses to `old` count for all keys of `new`. The running transactions with such accesses are the one that changes
    /// the table, and those that have given up its lock by a rollback to a savepoint.
    pub(super) fn transfer(&mut self, old: TreeId, new: TreeId) {
        let limit_bytes = self.footprint_limit_bytes();
        for target in [Target::Rows, Target::Existence] {
            self.history.transfer(target(old), target(new));
            let footprints = self.members.values_mut().flat_map(|member| [&mut member.reads, &mut member.writes]);
            for footprint in footprints.filter(|footprint| footprint.overlaps(target(old), Span::ALL)) {
                footprint.add(target(new), Span::ALL, limit_bytes);
            }
        }
    }

    /// Notes that a transaction of any level has dropped a tree.
    pub(super) fn drop_tree(&mut self, tree: TreeId) {
        self.history.widen_reads(Target::Rows(tree));
    }

    /// Returns whether a serializable transaction can no longer commit.
    pub(super) fn is_doomed(&self, id: MemberId) -> bool {
        self.members.get(&id).is_some_and(|member| member.is_doomed)
    }

    /// Removes a member, and returns whether it was doomed.
    pub(super) fn leave(&mut self, id: MemberId, durable: Lsn) -> bool {
        let member = self.members.remove(&id).expect("a member leaves once");
        self.conflicts_out.remove(&id);
        if let Phase::Committed(position) = member.phase
            && position > self.horizon(durable)
        {
            // A writer with an older snapshot can still write what this transaction has read.
            self.history.add_reads(&member.reads, position);
        }
        if self.history.needs_sweep() {
            let tracked = self.members.values().filter(|member| member.role != Role::SafeReader);
            self.history.sweep(tracked.map(|member| member.snapshot).fold(durable, Lsn::min));
        }
        member.is_doomed
    }

    /// Records a writer's outgoing read-write conflict to the commit at `first`. Returns whether the writer is now the
    /// pivot of a dangerous structure.
    fn add_conflict_out(&mut self, id: MemberId, first: Lsn) -> bool {
        if self.conflicts_out.get(&id).is_some_and(|known| *known <= first) {
            // Every dangerous structure with this commit also exists with the earlier commit, which has been checked.
            return false;
        }
        self.conflicts_out.insert(id, first);
        let writes = &self.members[&id].writes;
        !writes.is_empty()
            && (self.reads_of_others(id, first).any(|reads| writes.intersects(reads))
                || writes.spans().any(|(target, span)| self.history.has_reader(target, span, first)))
    }

    /// Fails if writing to `span` makes the transaction the pivot of a dangerous structure.
    fn check_write(&mut self, id: MemberId, target: Target, span: Span<'_>) -> Result<()> {
        let Some(&first) = self.conflicts_out.get(&id) else { return Ok(()) };
        let is_read = self.history.has_reader(target, span, first)
            || self.reads_of_others(id, first).any(|reads| reads.overlaps(target, span));
        if is_read { Err(self.doom(id, "identification as a pivot, during write")) } else { Ok(()) }
    }

    /// The reads of the other members whose position is at least `first`.
    fn reads_of_others(&self, id: MemberId, first: Lsn) -> impl Iterator<Item = &Footprint> {
        let others = self.members.iter().filter(move |(other, _)| **other != id).map(|(_, member)| member);
        others.filter(move |member| !member.is_doomed && member.position() >= first).map(|member| &member.reads)
    }

    fn footprint_limit_bytes(&self) -> usize {
        (FOOTPRINTS_BYTES / self.members.len().max(1)).clamp(FOOTPRINT_LIMITS_BYTES.0, FOOTPRINT_LIMITS_BYTES.1)
    }

    fn member(&mut self, id: MemberId) -> &mut Member {
        self.members.get_mut(&id).expect("the transaction is a member")
    }

    fn undoomed(&mut self, id: MemberId, during: &str) -> Result<&mut Member> {
        match self.members.get_mut(&id) {
            Some(member) if member.is_doomed => Err(failure(&format!("identification as a pivot, during {during}"))),
            Some(member) => Ok(member),
            None => Err(SqlError::new(SqlState::INVALID_TRANSACTION_STATE, "the transaction has ended")),
        }
    }

    fn doom(&mut self, id: MemberId, reason: &str) -> SqlError {
        self.member(id).is_doomed = true;
        failure(reason)
    }
}

#[cold]
fn failure(reason: &str) -> SqlError {
    let text = "could not serialize access due to read/write dependencies among transactions";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, text)
        .with_detail(format!("Reason code: Canceled on {reason}."))
        .with_hint("The transaction might succeed if retried.")
}
