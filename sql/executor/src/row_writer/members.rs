//! The steps of [`RowWriter`] for a table whose rows are stored in its descendants.
//!
//! Statements see rows with the columns of the table that they name, and its policies, check options, statement triggers and transition
//! tables apply. Constraints, indexes, foreign keys and row triggers are those of the member that stores the row, whose own writer takes these steps.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::RowLockMode;
use alluvium_base::usage::Counter;
use alluvium_catalog::changes::RowAction;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Oid, Table, TriggerEvent};
use alluvium_planner::plan::PolicyCheck;
use alluvium_types::functions::{member_locator_of, split_member_locator};
use alluvium_types::value::hash::row_bytes;
use alluvium_types::{Datum, Row};
use hashbrown::HashMap;

use super::batches::BatchWrites;
use super::{Assignments, InsertBuffer, Intent, RowChange, RowState, RowWriter, TargetRow, TargetState};
use crate::Context;
use crate::capture::Capture;
use crate::hierarchy::{Member, Members, PartitionLevel, conflict_moves_row};
use crate::table::{ColumnDecoder, ForeignKeyAccess, LoadFailure, RowBatch, partition_violation};

/// Memory of the rows that a statement holds back for all partitions together, bytes.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// The maximum number of partitions that a statement loads in bulk. Each load uses `work_mem`.
const MAX_LOADERS: usize = 4;
/// Rows whose numbers are remembered for the context of an error.
const MAX_NUMBERED_ROWS: u64 = 1 << 20;

/// A stored row of one table in a partition or inheritance hierarchy, with all its columns.
pub(crate) struct MemberRow {
    pub(crate) member: Arc<Member>,
    pub(crate) values: Row,
    /// The assignments and the new row of the update, if the row stays in this table and the update [is
    /// checked](TargetRow::is_checked).
    pub(crate) checked_update: Option<(Assignments, Row)>,
    /// Whether an update may move the row to another partition.
    pub(crate) may_move: bool,
}

/// A new row in the column layout of the partition that will store it. Its generated columns have been computed and its
/// constraints checked.
pub(crate) struct RoutedRow {
    pub(crate) member: Arc<Member>,
    pub(crate) values: Row,
}

/// The [`InsertBuffer`] of each partition.
pub(crate) struct PartitionBuffers {
    /// The buffer of each partition, with the numbers that its rows have in the statement.
    buffers: Vec<(InsertBuffer, Vec<u64>)>,
    /// The place of each partition's buffer.
    places: HashMap<Oid, usize>,
    /// The position of the batch that holds each buffered row, in the statement's row order.
    pending: Vec<usize>,
    /// The memory used by the rows added to the partitions' insert batches.
    bytes: usize,
    rows: u64,
    writes: BatchWrites,
}

/// Replaces the number that a failed row has in its buffer by the one that it has in the statement.
fn renumbered(failure: LoadFailure, numbers: &[u64]) -> LoadFailure {
    let row = failure.row.map(|row| numbers.get(row as usize - 1).copied().unwrap_or(LoadFailure::EARLIER_ROW));
    LoadFailure { row, ..failure }
}

/// Returns the buffers that are batches, with their places.
fn batches(buffers: &mut [(InsertBuffer, Vec<u64>)]) -> impl Iterator<Item = (usize, &mut RowBatch)> {
    buffers.iter_mut().enumerate().filter_map(|(at, (buffer, _))| match buffer {
        InsertBuffer::PartitionBatch(batch) => Some((at, &mut **batch)),
        _ => None,
    })
}

impl PartitionBuffers {
    pub(super) fn new(cx: &Context) -> Self {
        let writes = BatchWrites::new(cx);
        Self { buffers: Vec::new(), places: HashMap::new(), pending: Vec::new(), bytes: 0, rows: 0, writes }
    }

    fn push(&mut self, RoutedRow { member, values }: &RoutedRow, cx: &Context) -> Result<(), LoadFailure> {
        self.rows += 1;
        let at = *self.places.entry(member.table().oid).or_insert(self.buffers.len());
        if at == self.buffers.len() {
            self.buffers.push((member.writer.buffer_or_load(at < MAX_LOADERS, true, cx), Vec::new()));
        }
        // A row that is written at once must not claim its keys before the earlier rows.
        if matches!(self.buffers[at].0, InsertBuffer::None) {
            self.flush_batches(cx)?;
            self.check_keys(cx)?;
        }
        let (buffer, numbers) = &mut self.buffers[at];
        numbers.extend(Some(self.rows).filter(|rows| *rows <= MAX_NUMBERED_ROWS));
        let written = member.writer.insert_proposed(super::ProposedRow(values), buffer, cx);
        written.map_err(|failure| renumbered(failure, numbers))?;
        let InsertBuffer::PartitionBatch(batch) = buffer else { return Ok(()) };
        self.pending.push(at);
        self.bytes += row_bytes(values);
        if batch.is_full() || self.bytes > MAX_BUFFERED_BYTES {
            self.flush_batches(cx)?;
        }
        if self.bytes > MAX_BUFFERED_BYTES {
            self.bytes = 0;
            batches(&mut self.buffers).for_each(|(_, batch)| batch.shrink());
        }
        Ok(())
    }

    /// Writes the rows of all batches. They go together, so that their keys are waited for in the statement's order.
    fn flush_batches(&mut self, cx: &Context) -> Result<(), LoadFailure> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let pending = std::mem::take(&mut self.pending);
        let (places, mut batches): (Vec<usize>, Vec<&mut RowBatch>) = batches(&mut self.buffers).unzip();
        let rows = pending.iter().map(|at| places.binary_search(at).expect("a pending row is in a batch"));
        let flushed = self.writes.flush(&mut batches, rows, cx);
        flushed.map_err(|(batch, failure)| self.in_batch(batch, failure))
    }

    /// Looks up the keys of flushed rows that are still unchecked.
    pub(super) fn check_keys(&mut self, cx: &Context) -> Result<(), LoadFailure> {
        self.writes.check(cx).map_err(|(batch, failure)| self.in_batch(batch, failure))
    }

    /// Renumbers the failure of the batch at a position among all batches.
    fn in_batch(&mut self, batch: usize, failure: LoadFailure) -> LoadFailure {
        let (place, _) = batches(&mut self.buffers).nth(batch).expect("a failure comes from a batch");
        renumbered(failure, &self.buffers[place].1)
    }

    pub(super) fn finish(mut self, cx: &Context) -> Result<(), LoadFailure> {
        self.flush_batches(cx)?;
        self.check_keys(cx)?;
        self.buffers
            .into_iter()
            .try_for_each(|(buffer, numbers)| buffer.finish(cx).map_err(|failure| renumbered(failure, &numbers)))
    }
}

impl RowWriter {
    /// Gives the writer the partition constraint of its table, and the descendants that store its rows.
    pub(crate) fn in_hierarchy(self, bounds: Vec<PartitionLevel>, members: Option<Box<Members>>) -> Self {
        Self { bounds, members, ..self }
    }

    /// Sets how the writer of a partition or child table records changes for logical replication. `capture` comes from
    /// the catalog with which that table was planned.
    pub(crate) fn with_capture(self, capture: Capture) -> Self {
        Self { member_capture: Some(capture), ..self }
    }

    /// Returns the descendants that store the table's rows.
    #[inline]
    pub(crate) fn members(&self) -> Option<&Members> {
        self.members.as_deref()
    }

    /// Returns a shared handle to the table access, for callers that keep it.
    pub(crate) fn shared_access(&self) -> &Arc<crate::table::TableAccess> {
        &self.access
    }

    fn is_within_bounds(&self, row: &[Datum], cx: &Context) -> Result<bool> {
        self.bounds.iter().try_fold(true, |admitted, level| Ok(admitted && level.admits(row, cx)?))
    }

    /// 23514 for a row that belongs to another partition.
    #[inline]
    pub(super) fn check_bounds(&self, row: &[Datum], cx: &Context) -> Result<()> {
        if self.bounds.is_empty() || self.is_within_bounds(row, cx)? {
            return Ok(());
        }
        Err(partition_violation(self.access.table(), row, cx.eval()))
    }

    /// Routes a row to its partition and runs [`RowWriter::propose`] there. Returns `None` if a trigger skipped the
    /// row.
    pub(crate) fn propose_routed(
        &self,
        members: &Members,
        row: &mut [Datum],
        cx: &Context,
    ) -> Result<Option<RoutedRow>> {
        self.check_bounds(row, cx)?;
        self.propose_to(members.route(row, cx)?, row, PolicyCheck::Inserted, cx)
    }

    fn propose_to(
        &self,
        member: Arc<Member>,
        row: &mut [Datum],
        policies: PolicyCheck,
        cx: &Context,
    ) -> Result<Option<RoutedRow>> {
        let writer = &member.writer;
        let mut values = member.import(row);
        if let Some(triggers) = writer.triggers_before(TriggerEvent::Insert) {
            if !triggers.before_row(TriggerEvent::Insert, None, Some(&mut values), &Default::default(), cx)? {
                return Ok(None);
            }
            if !writer.is_within_bounds(&values, cx)? {
                let message = "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported";
                let detail = format!(
                    "Before executing its triggers, the row was to be in partition \"{}\".",
                    member.table().name
                );
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
            }
        }
        writer.access.require_calls(None, &values, cx.eval())?;
        writer.access.generate(&mut values, cx.eval())?;
        member.export(&values, row);
        self.check_policies(&[policies], row, cx)?;
        writer.check_constraints(&values, cx)?;
        // The partitions may have changed while the lock on this one was awaited.
        writer.check_bounds(&values, cx)?;
        Ok(Some(RoutedRow { member, values }))
    }

    /// Adds a row of a partition or child table to the transition tables of the table that the statement names. That
    /// table's own rows have already been added.
    fn capture(
        &self,
        member: &Member,
        event: TriggerEvent,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        cx: &Context,
    ) -> Result<()> {
        let triggers = self.triggers.as_ref().filter(|_| member.table().oid != self.access.table().oid);
        triggers.map_or(Ok(()), |triggers| triggers.capture(event, old, new, cx))
    }

    /// Inserts a row into the partition that it was routed to, like [`RowWriter::insert_proposed`].
    pub(crate) fn insert_routed(
        &self,
        routed: &RoutedRow,
        row: &[Datum],
        buffer: &mut InsertBuffer,
        cx: &Context,
    ) -> Result<(), LoadFailure> {
        match buffer {
            InsertBuffer::Partitions(buffers) => buffers.push(routed, cx)?,
            _ => {
                routed.member.writer.insert_proposed(super::ProposedRow(&routed.values), &mut InsertBuffer::None, cx)?
            }
        }
        self.capture(&routed.member, TriggerEvent::Insert, None, Some(row), cx)?;
        Ok(self.check(&self.check_options, row, cx)?)
    }

    /// Locks a row like [`RowWriter::lock`], in the table of the hierarchy that the row's locator identifies.
    pub(super) fn lock_member(
        &self,
        members: &Members,
        decoders: &[ColumnDecoder],
        row: &mut [Datum],
        intent: Intent<'_>,
        cx: &Context,
    ) -> Result<TargetState> {
        let (table, locator) = split_member_locator(&row[decoders.len()])?;
        let member = members.open(table, cx)?;
        let access = member.writer.access();
        // A child may have more columns than the statement has read.
        let stored = cx.statement().get(access.tree(), &access.locate(&locator)?.key)?;
        let mut values = Row::with_capacity(member.decoders.len() + 1);
        access.codec().decode_all(
            &stored.ok_or_else(|| SqlError::internal("a scanned row no longer exists"))?,
            cx.statement(),
            &mut values,
        )?;
        let action = intent.action();
        let (mode, mut checked_update) = match intent {
            Intent::Delete => (member.writer.lock_mode_for_deletion(), None),
            Intent::Update(assignments, new) => self.prepare_update_in(&member, &values, assignments, new, cx)?,
        };
        values.push(locator);
        let mut state = member.writer.lock_stored(&member.decoders, &mut values, mode, action, cx)?;
        if let (Some(locator), TargetState::Updated(_)) = (values.pop(), &state) {
            checked_update = None;
            row[decoders.len()] = access.member_locator(&locator)?;
            for (decoder, value) in
                decoders.iter().zip(row).filter(|(decoder, _)| member.position(decoder.column).is_ok())
            {
                value.clone_from(&values[member.position(decoder.column)?]);
            }
        }
        if let TargetState::Unchanged(target) | TargetState::Updated(target) = &mut state {
            target.is_checked = checked_update.is_some();
            target.member = Some(Box::new(MemberRow { member, values, checked_update, may_move: true }));
        }
        Ok(state)
    }

    /// Runs the steps of an update that precede locking a row of a partition or child table. Returns the lock mode and
    /// [`MemberRow::checked_update`].
    fn prepare_update_in(
        &self,
        member: &Member,
        old: &[Datum],
        assignments: &Assignments,
        new: &mut [Datum],
        cx: &Context,
    ) -> Result<(RowLockMode, Option<(Assignments, Row)>)> {
        let writer = &member.writer;
        let (assignments, mut values) = Self::assign_in(member, old, assignments, new)?;
        if writer.triggers_before(TriggerEvent::Update).is_some() {
            return Ok((writer.lock_mode_by_columns(&assignments), None));
        }
        writer.access.generate(&mut values, cx.eval())?;
        member.export(&values, new);
        if !writer.is_within_bounds(&values, cx)? {
            // A row that leaves its partition is deleted there.
            self.check_bounds(new, cx)?;
            return Ok((writer.lock_mode_for_deletion(), None));
        }
        self.check_policies(&[PolicyCheck::Updated], new, cx)?;
        writer.access.require_calls(Some(old), &values, cx.eval())?;
        writer.check_constraints(&values, cx)?;
        Ok((assignments.lock_mode_by_values(old, &values), Some((assignments, values))))
    }

    /// Translates an update's assignments and new row to the columns of a partition or child table. `old` has that
    /// table's layout, and `new` has the layout of the table that the statement names.
    fn assign_in(
        member: &Member,
        old: &[Datum],
        assignments: &Assignments,
        new: &[Datum],
    ) -> Result<(Assignments, Row)> {
        let mut values = old.to_vec();
        let mut assigned = Vec::with_capacity(assignments.values.len());
        for (column, _) in &assignments.values {
            let position = member.position(*column)?;
            values[position].clone_from(&new[*column]);
            assigned.push(position);
        }
        Ok((Assignments::of_columns(&member.writer.access, assigned.into_iter()), values))
    }

    /// Runs the steps of [`RowWriter::update`] that follow the assignments, for a row of a partition or child table. If
    /// the row moves to another partition, its new locator is appended to `new`.
    pub(super) fn update_member(
        &self,
        target: TargetRow,
        MemberRow { member, values: old, checked_update, may_move }: MemberRow,
        assignments: &Assignments,
        new: &mut Row,
        cx: &Context,
    ) -> Result<bool> {
        let writer = &member.writer;
        if let Some((assignments, values)) = checked_update {
            writer.replace(target, &old, &assignments, &values, cx)?;
        } else {
            let (assignments, mut values) = Self::assign_in(&member, &old, assignments, new)?;
            if !writer.before_update(&target, &old, &mut values, cx)? {
                return Ok(false);
            }
            writer.access.generate(&mut values, cx.eval())?;
            member.export(&values, new);
            if writer.is_within_bounds(&values, cx)? {
                self.check_policies(&[PolicyCheck::Updated], new, cx)?;
                writer.replace(target, &old, &assignments, &values, cx)?;
            } else {
                let Some(members) = self.members().filter(|_| may_move) else { return Err(conflict_moves_row()) };
                self.check_bounds(new, cx)?;
                if !self.move_row(target, &member, &old, members.route(new, cx)?, new, cx)? {
                    return Ok(false);
                }
            }
        }
        if self.triggers.is_some() {
            let mut before = new.clone();
            member.export(&old, &mut before);
            self.capture(&member, TriggerEvent::Update, Some(&before), Some(&new[..]), cx)?;
        }
        self.check(&self.check_options, new, cx).map(|()| true)
    }

    /// Deletes a row from one partition and inserts it into another. To a foreign key that refers to both, that is an update.
    fn move_row(
        &self,
        target: TargetRow,
        from: &Member,
        old: &[Datum],
        to: Arc<Member>,
        new: &mut Row,
        cx: &Context,
    ) -> Result<bool> {
        let writer = &from.writer;
        let tree = from.writer.access.tree();
        if !writer.before_delete(&target, old, cx)? {
            return Ok(false);
        }
        if let Some(capture) = writer.change_capture(cx)? {
            capture.require_identity(RowAction::Update)?;
            capture.delete(&writer.access, &target, old, cx)?;
        }
        cx.statement().note_move(tree, &target.key, &[]);
        cx.eval().session()?.note_removed_row(target.version)?;
        writer.access.delete(cx.write_context(), &target.key, old, target.out_of_line)?;
        cx.tally.count_write(writer.access.table(), Counter::Deleted);
        cx.note_deleted(&writer.access, old)?;
        let routed = self.propose_to(to, new, PolicyCheck::Updated, cx)?;
        if routed.is_some() {
            self.require_movable(writer, cx)?;
        }
        let arriving = || routed.iter().flat_map(|routed| &routed.member.writer.referenced);
        let follows =
            |key: &Arc<ForeignKeyAccess>| arriving().any(|other| other.constraint().oid == key.constraint().oid);
        let (following, staying): (Vec<_>, Vec<_>) = writer.referenced.iter().cloned().partition(follows);
        let deleted = RowState { values: old, stored: Some((&target.key, target.version)) };
        writer.queue_events(&RowChange { old: Some(deleted), new: None }, &staying, cx)?;
        let Some(RoutedRow { member, values }) = routed else { return Ok(false) };
        let written = member.writer.access.insert_moved(cx.write_context(), &values)?;
        let capture = member.writer.change_capture(cx)?;
        if let Some(capture) = &capture
            && written.unplaced.is_none()
        {
            capture.insert_in_order(&member.writer.access, &values, cx)?;
        }
        cx.note_updated(&member.writer.access, &capture, None, &written, &values)?;
        member.writer.after_insert(&values, Some((&written.key, written.version)), cx)?;
        cx.record_deleted_keys(&following, old, Some(&from.import(new)))?;
        new.push(member_locator_of(member.table().oid));
        Ok(true)
    }

    /// Checks that a row may leave `partition`. Fails with 0A000 if a foreign key references an intermediate table
    /// between the statement's target and that partition.
    fn require_movable(&self, partition: &RowWriter, cx: &Context) -> Result<()> {
        let root = self.access.table();
        let catalog = &cx.exec().catalog;
        let is_between = |table: &&Arc<Table>| {
            table.is_partitioned() && catalog.ancestors(table.oid).iter().any(|above| above.oid == root.oid)
        };
        let mut referenced = partition.referenced.iter().filter_map(|key| catalog.table(key.constraint().parent));
        let Some(ancestor) = referenced.find(is_between) else { return Ok(()) };
        let message = "cannot move tuple across partitions when a non-root ancestor of the source partition is directly \
                       referenced in a foreign key";
        let detail = format!(
            "A foreign key points to ancestor \"{}\" but not the root ancestor \"{}\".",
            ancestor.name, root.name
        );
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(detail)
            .with_hint(format!("Consider defining the foreign key on table \"{}\".", root.name)))
    }

    /// Runs the steps of [`RowWriter::delete`] that follow the policy checks, for a row of a partition or child table.
    pub(super) fn delete_member(
        &self,
        target: TargetRow,
        stored: &MemberRow,
        old: &[Datum],
        cx: &Context,
    ) -> Result<bool> {
        let is_deleted = stored.member.writer.delete(target, &stored.values, cx)?;
        if is_deleted {
            self.capture(&stored.member, TriggerEvent::Delete, Some(old), None, cx)?;
        }
        Ok(is_deleted)
    }
}
