//! [`RowWriter`]: the steps of a row write, for INSERT, ON CONFLICT, UPDATE, DELETE, MERGE and COPY.
//!
//! ```text
//! BEFORE triggers → generated columns → policies → NOT NULL and CHECK → row and index entries → capture →
//! queue of events (foreign keys, deferrable keys, AFTER triggers) → check options of views
//! ```
//!
//! The order is PostgreSQL's, and it decides which error a row with several faults raises. Statements choose the rows and
//! compute the new values; everything else that happens to a written row belongs here. For a view, INSTEAD OF triggers take
//! the place of all steps but the last.
//!
//! An [`InsertBuffer`] may hold new rows back, to write them in key order. A statement does not see its own rows, and the keys
//! are waited for in the order of the rows, so that shows only in the time at which a duplicate key is found.

mod batches;
mod cascade_order;
pub(crate) mod held;
mod members;
pub(crate) mod postponed;
mod read_ahead;
pub(crate) mod references;
mod row_events;
mod target;
pub(crate) mod uniqueness;

use std::borrow::Borrow;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::RowLockMode;
use alluvium_base::usage::Counter;
use alluvium_catalog::changes::RowAction;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Oid, TriggerEvent};
use alluvium_planner::plan::{PolicyCheck, ResultRelation, RowCheck};
use alluvium_storage::row::RowVersion;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use batches::BatchWrites;
use hashbrown::HashMap;
pub(super) use members::MemberRow;
use members::PartitionBuffers;
use parking_lot::Mutex;
pub(super) use read_ahead::{EarlyValues, WriteForecast};
pub(super) use row_events::{RowChange, RowState};
pub(super) use target::{Intent, TargetRow, TargetState};

use super::capture::Capture;
use super::hierarchy::{Members, PartitionLevel};
use super::trigger::{RowLocators, Triggers};
use super::{CompiledExpr, Context};
use crate::table::{
    ForeignKeyAccess, LoadFailure, OutOfLineValues, ReplacedRow, RowBatch, TableAccess, TableLoader, UniqueKey,
    check_not_null, row_check_violation,
};

/// A compiled [`ResultRelation`]. Executions share it.
pub(crate) struct RowWriter {
    access: Arc<TableAccess>,
    policies: Vec<(RowCheck, CompiledExpr)>,
    constraints: Vec<(RowCheck, CompiledExpr)>,
    check_options: Vec<(RowCheck, CompiledExpr)>,
    references: Vec<Arc<ForeignKeyAccess>>,
    /// The table's foreign keys that are not in the plan, but that an update has had to check.
    unplanned_references: Mutex<HashMap<Oid, Arc<ForeignKeyAccess>>>,
    referenced: Vec<Arc<ForeignKeyAccess>>,
    triggers: Option<Arc<Triggers>>,
    /// Whether the target is a view, which stores nothing.
    is_view: bool,
    /// The partition constraint.
    bounds: Vec<PartitionLevel>,
    /// The descendants that store the rows.
    members: Option<Box<Members>>,
    /// The change capture of a table reached through its ancestor. Such a table is locked only after the statement has
    /// read its catalog.
    member_capture: Option<Capture>,
}

/// A new row that has its generated columns and meets the table's constraints. ON CONFLICT decides whether it is inserted.
#[derive(Clone, Copy)]
pub(super) struct ProposedRow<'a>(&'a [Datum]);

impl<'a> ProposedRow<'a> {
    pub(super) fn values(self) -> &'a [Datum] {
        self.0
    }
}

/// A compiled SET list.
pub(crate) struct Assignments {
    values: Vec<(usize, CompiledExpr)>,
    /// Columns of unique keys that may get another value.
    keys: Vec<usize>,
}

impl Assignments {
    /// Creates a SET list from column positions and their new values.
    pub(super) fn new(access: &TableAccess, values: Vec<(usize, CompiledExpr)>) -> Self {
        let mut assignments = Self { values, keys: Vec::new() };
        let mut keys = access.unique_columns();
        keys.retain(|column| assignments.changes(access, *column));
        assignments.keys = keys;
        assignments
    }

    /// The assignments of some columns whose values have been computed.
    fn of_columns(access: &TableAccess, columns: impl Iterator<Item = usize>) -> Self {
        Self::new(access, columns.map(|column| (column, CompiledExpr::Column(column))).collect())
    }

    /// Whether a column of a unique key is assigned, whatever its value.
    pub(crate) fn assigns_key(&self) -> bool {
        self.values.iter().any(|(column, _)| self.keys.contains(column))
    }

    /// The mode in which a row is locked for an update whose new values are known.
    #[inline]
    fn lock_mode_by_values(&self, old: &[Datum], new: &[Datum]) -> RowLockMode {
        let changes_key = self.keys.iter().any(|key| !old[*key].is_identical(&new[*key]));
        if changes_key { RowLockMode::Delete } else { RowLockMode::Update }
    }

    /// Whether a column is assigned or generated anew.
    fn changes(&self, access: &TableAccess, column: usize) -> bool {
        self.values.iter().any(|(assigned, _)| *assigned == column)
            || access.table().columns[column].generated.is_some()
    }
}

/// New rows of one execution that are not in the table yet. The default holds none back.
#[derive(Default)]
pub(crate) enum InsertBuffer {
    /// Each row is written at once.
    #[default]
    None,
    /// Rows are inserted in batches, because the table has rows or other users.
    Batch(Box<RowBatch>, Box<BatchWrites>),
    /// Rows of one partition are inserted in batches, which [`PartitionBuffers`] flushes together with those of the other partitions.
    PartitionBatch(Box<RowBatch>),
    /// Rows are bulk loaded into an empty table that no other transaction sees.
    Load(Box<TableLoader>),
    /// Rows are buffered separately for each partition of a partitioned table.
    Partitions(Box<PartitionBuffers>),
}

impl InsertBuffer {
    /// Writes the remaining rows. 23505 for a duplicate key.
    pub(crate) fn finish(self, cx: &Context) -> Result<(), LoadFailure> {
        match self {
            Self::None | Self::PartitionBatch(_) => Ok(()),
            Self::Batch(mut batch, mut writes) => {
                writes.flush_alone(&mut batch, cx)?;
                writes.check(cx).map_err(|(_, failure)| failure)
            }
            Self::Load(loader) => loader.finish(cx.write_context()),
            Self::Partitions(buffers) => buffers.finish(cx),
        }
    }

    /// The error to report when a row has failed with `error`: a duplicate key in the rows before it comes first. A bulk
    /// load is not searched for one, since that would take as long as completing it.
    #[cold]
    pub(super) fn first_error(mut self, error: SqlError, cx: &Context) -> SqlError {
        if let Some(earlier) = self.earlier_duplicate(&error, cx) {
            return earlier.error;
        }
        let of_values = ["22", "23", "44"].iter().any(|class| error.code().starts_with(class));
        if matches!(self, Self::Batch(..)) && of_values && error.state() != SqlState::UNIQUE_VIOLATION {
            return self.finish(cx).err().map_or(error, |failure| failure.error);
        }
        error
    }

    /// Looks up the keys of the flushed rows that are still unchecked, after a later row has failed with `error`. Returns the failure
    /// that would have come first. An error that is not caused by a row, such as a cancellation or a deadlock, is not delayed.
    #[cold]
    pub(crate) fn earlier_duplicate(&mut self, error: &SqlError, cx: &Context) -> Option<LoadFailure> {
        if ["08", "40", "53", "55", "57", "58", "XX"].iter().any(|class| error.code().starts_with(class)) {
            return None;
        }
        match self {
            Self::Batch(_, writes) => writes.check(cx).err().map(|(_, failure)| failure),
            Self::Partitions(buffers) => buffers.check_keys(cx).err(),
            Self::None | Self::PartitionBatch(_) | Self::Load(_) => None,
        }
    }
}

impl RowWriter {
    /// Creates the writer of a table. `checks` read a table row. `conditions` are the WHEN conditions of the relation's
    /// triggers.
    pub(super) fn new(
        relation: &ResultRelation,
        access: Arc<TableAccess>,
        checks: Vec<(RowCheck, CompiledExpr)>,
        conditions: Vec<Option<CompiledExpr>>,
        eval: &EvalContext,
    ) -> Result<Self> {
        let (policies, checks): (_, Vec<_>) =
            checks.into_iter().partition(|(kind, _)| matches!(kind, RowCheck::Policy(..)));
        let (check_options, constraints) = checks.into_iter().partition(|(kind, _)| matches!(kind, RowCheck::View(_)));
        let references = ForeignKeyAccess::of_links(&relation.references, eval)?;
        let referenced = ForeignKeyAccess::of_links(&relation.referenced, eval)?;
        let table = &relation.table;
        let planned = &relation.triggers;
        let triggers = (!planned.is_empty()).then(|| Arc::new(Triggers::new(table, planned, conditions)));
        Ok(Self {
            access,
            policies,
            constraints,
            check_options,
            references,
            unplanned_references: Mutex::default(),
            referenced,
            triggers,
            is_view: table.is_view(),
            bounds: Vec::new(),
            members: None,
            member_capture: None,
        })
    }

    /// Returns the state for recording this table's row changes for logical replication, or `None` if they are not
    /// recorded.
    #[inline]
    fn change_capture(&self, cx: &Context) -> Result<Capture> {
        self.member_capture.clone().map_or_else(|| cx.capture_of(self.access.table()), Ok)
    }

    /// Refuses a statement that `may` take an action which the table's publications cannot publish, even if it finds no row.
    #[inline]
    pub(crate) fn require_identity(&self, may: impl Fn(RowAction) -> bool, cx: &Context) -> Result<()> {
        let Some(capture) = self.change_capture(cx)? else { return Ok(()) };
        let mut actions = [RowAction::Update, RowAction::Delete].into_iter().filter(|action| may(*action));
        actions.try_for_each(|action| capture.require_identity(action))
    }

    /// Runs the statement's BEFORE triggers.
    #[inline]
    pub(crate) fn begin_statement(&self, cx: &Context) -> Result<()> {
        self.triggers.as_ref().map_or(Ok(()), |triggers| triggers.before_statement(cx))
    }
    /// Queues the statement's AFTER triggers.
    #[inline]
    pub(crate) fn end_statement(&self, cx: &Context) -> Result<()> {
        self.triggers.as_ref().map_or(Ok(()), |triggers| triggers.after_statement(cx))
    }

    /// The table.
    pub(crate) fn access(&self) -> &TableAccess {
        &self.access
    }

    /// A buffer for a statement that does nothing to the table but insert, and may insert many rows.
    pub(crate) fn buffer(&self, cx: &Context) -> InsertBuffer {
        // A trigger or a function may read or write the table. RETURNING may need the key of a row at once.
        if self.triggers.is_some() || self.is_view || cx.calls_volatile_routine || cx.written.is_some() {
            return InsertBuffer::None;
        }
        if self.members().is_some_and(Members::have_triggers) {
            return InsertBuffer::None;
        }
        // Rows that are held back would claim their keys after the locks that later rows take.
        if cx.takes_locks {
            return InsertBuffer::None;
        }
        match self.members() {
            Some(_) => InsertBuffer::Partitions(Box::new(PartitionBuffers::new(cx))),
            None => self.buffer_or_load(true, false, cx),
        }
    }

    /// Chooses how new rows are buffered, using a bulk load if `may_load` is set and the table allows it.
    /// `has_siblings` says whether the statement also has buffers for other partitions.
    fn buffer_or_load(&self, may_load: bool, has_siblings: bool, cx: &Context) -> InsertBuffer {
        let memory = &cx.exec().operator_memory;
        let work_mem_bytes = cx.exec().work_mem_bytes;
        let load = || TableLoader::begin(&self.access, cx.statement(), memory, work_mem_bytes, cx.spill_space());
        match may_load.then(load).flatten() {
            Some(loader) => InsertBuffer::Load(Box::new(loader)),
            None if self.reserves_values_beside_keys() => InsertBuffer::None,
            None if has_siblings => InsertBuffer::PartitionBatch(Box::new(RowBatch::new(&self.access))),
            None => InsertBuffer::Batch(Box::new(RowBatch::new(&self.access)), Box::new(BatchWrites::new(cx))),
        }
    }

    /// Returns whether an insert locks both a unique key and a value of a deferrable or exclusion constraint. A batch
    /// would lock those values for all its rows first, and hold them while it waits for a unique key.
    fn reserves_values_beside_keys(&self) -> bool {
        let deferrable = self.access.deferrable();
        let is_claimed = |unique| !matches!(unique, UniqueKey::Index(position) if deferrable.contains(&position));
        !deferrable.is_empty() && self.access.unique_keys().any(is_claimed)
    }

    /// Inserts a row, whose generated columns are filled in. The failure may be that of an earlier row in `buffer`.
    /// False if a trigger has skipped the row.
    #[inline]
    pub(crate) fn insert(
        &self,
        row: &mut [Datum],
        buffer: &mut InsertBuffer,
        cx: &Context,
    ) -> Result<bool, LoadFailure> {
        if let Some(members) = self.members() {
            let Some(routed) = self.propose_routed(members, row, cx)? else { return Ok(false) };
            return self.insert_routed(&routed, row, buffer, cx).map(|()| true);
        }
        let Some(row) = self.propose(row, cx)? else { return Ok(false) };
        self.insert_proposed(row, buffer, cx).map(|()| true)
    }

    /// The steps of [`RowWriter::insert`] that come before the search for a conflict.
    #[inline]
    pub(super) fn propose<'a>(&self, row: &'a mut [Datum], cx: &Context) -> Result<Option<ProposedRow<'a>>> {
        if let Some(triggers) = &self.triggers
            && !triggers.before_row(TriggerEvent::Insert, None, Some(row), &RowLocators::default(), cx)?
        {
            return Ok(None);
        }
        self.access.require_calls(None, row, cx.eval())?;
        self.access.generate(row, cx.eval())?;
        self.check_policies(&[PolicyCheck::Inserted], row, cx)?;
        self.check_constraints(row, cx)?;
        self.check_bounds(row, cx)?;
        Ok(Some(ProposedRow(row)))
    }

    /// The remaining steps of [`RowWriter::insert`].
    pub(super) fn insert_proposed(
        &self,
        ProposedRow(row): ProposedRow<'_>,
        buffer: &mut InsertBuffer,
        cx: &Context,
    ) -> Result<(), LoadFailure> {
        let written;
        let stored = match buffer {
            InsertBuffer::None if self.is_view => None,
            InsertBuffer::None | InsertBuffer::Partitions(_) => {
                written = self.access.insert(cx.write_context(), row)?;
                cx.note_written(&self.access, &written);
                Some((&written.key[..], written.version))
            }
            InsertBuffer::Batch(batch, writes) => {
                batch.push(cx.write_context(), row)?;
                if batch.is_full() {
                    writes.flush_alone(batch, cx)?;
                }
                Some(batch.last_row())
            }
            InsertBuffer::PartitionBatch(batch) => {
                batch.push(cx.write_context(), row)?;
                Some(batch.last_row())
            }
            InsertBuffer::Load(loader) => loader.push(cx.write_context(), row).map(|()| None)?,
        };
        if let Some(capture) = self.change_capture(cx)? {
            capture.insert_in_order(&self.access, row, cx)?;
        }
        Ok(self.after_insert(row, stored, cx)?)
    }

    /// The steps that follow the write of a new row.
    #[inline]
    fn after_insert(&self, row: &[Datum], stored: Option<(&[u8], RowVersion)>, cx: &Context) -> Result<()> {
        if !self.is_view {
            cx.tally.count_write(self.access.table(), Counter::Inserted);
        }
        self.queue_events(&RowChange { old: None, new: Some(RowState { values: row, stored }) }, &[], cx)?;
        self.check(&self.check_options, row, cx)
    }

    /// Computes the new columns of an update. The assignments read `input`, which begins with the old columns. As in
    /// PostgreSQL, this happens before the row is locked, because the lock mode depends on the result. It is repeated
    /// if the row has changed by then.
    #[inline]
    pub(super) fn assign(&self, input: &[Datum], assignments: &Assignments, new: &mut Row, cx: &Context) -> Result<()> {
        let old = &input[..self.access.table().columns.len()];
        self.check_policies(&[PolicyCheck::Conflicting, PolicyCheck::MergeUpdate], old, cx)?;
        new.clear();
        new.extend_from_slice(old);
        for (column, code) in &assignments.values {
            new[*column] = code.eval(input, cx)?;
        }
        Ok(())
    }

    /// Updates a row to the columns that [`RowWriter::assign`] has computed from `input`, and leaves the written ones in `new`.
    /// False if a trigger has skipped the row. It must run within [`Context::with_postponed_rows`].
    pub(super) fn update(
        &self,
        mut target: TargetRow,
        input: &[Datum],
        assignments: &Assignments,
        new: &mut Row,
        cx: &Context,
    ) -> Result<bool> {
        let access = &*self.access;
        let old = &input[..access.table().columns.len()];
        if cx.calls_volatile_routine {
            self.storing(&target).require_unwritten(&target, RowAction::Update, cx)?;
        }
        if let Some(member) = target.member.take() {
            return self.update_member(target, *member, assignments, new, cx);
        }
        if !self.before_update(&target, old, new, cx)? {
            return Ok(false);
        }
        if self.is_view {
            return self.check(&self.check_options, new, cx).map(|()| true);
        }
        if !target.is_checked {
            self.complete_update(new, cx)?;
        }
        self.replace(target, old, assignments, new, cx)
    }

    /// The steps of [`RowWriter::update`] between the BEFORE triggers and the constraints.
    #[inline]
    fn complete_update(&self, new: &mut [Datum], cx: &Context) -> Result<()> {
        self.access.generate(new, cx.eval())?;
        self.check_bounds(new, cx)?;
        self.check_policies(&[PolicyCheck::Updated], new, cx)
    }

    /// The triggers, if any of them runs before each row is changed.
    #[inline]
    fn triggers_before(&self, event: TriggerEvent) -> Option<&Triggers> {
        self.triggers.as_deref().filter(|triggers| triggers.precede_rows(event))
    }

    /// Whether a trigger may run between the writes of two rows.
    pub(crate) fn has_triggers_between_rows(&self) -> bool {
        let events = [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete];
        events.into_iter().any(|event| self.triggers_before(event).is_some())
            || self.members().is_some_and(Members::have_triggers)
    }

    /// Runs the triggers before an update. False if one of them skips the row.
    #[inline]
    fn before_update(&self, target: &TargetRow, old: &[Datum], new: &mut [Datum], cx: &Context) -> Result<bool> {
        let Some(triggers) = self.triggers_before(TriggerEvent::Update) else { return Ok(true) };
        // Generated columns have no new values yet.
        let generated = self.access.table().live_columns().filter(|(_, column)| column.generated.is_some());
        generated.for_each(|(at, _)| new[at] = Datum::Null);
        self.before_change(triggers, target, old, Some(new), cx)
    }

    /// The steps of [`RowWriter::update`] from the constraints on.
    #[inline]
    fn replace(
        &self,
        target: TargetRow,
        old: &[Datum],
        assignments: &Assignments,
        new: &[Datum],
        cx: &Context,
    ) -> Result<bool> {
        let access = &*self.access;
        let triggers = self.triggers_before(TriggerEvent::Update);
        let long_values = || Ok(&target.out_of_line);
        if !target.is_checked {
            access.require_calls(Some(old), new, cx.eval())?;
            self.with_whole_row(long_values, assignments, new, cx, |new| self.check_constraints(new, cx))?;
        }
        // Reported last, but tested while the old long values can still be read for the error's detail.
        let in_views =
            self.with_whole_row(long_values, assignments, new, cx, |new| self.check(&self.check_options, new, cx));
        let differs = |column: &usize| !old[*column].is_identical(&new[*column]);
        let changes_key =
            assignments.keys.iter().any(differs) || triggers.is_some() && access.unique_columns().iter().any(differs);
        self.raise_lock(&target, if changes_key { RowLockMode::Delete } else { RowLockMode::Update }, cx)?;
        if self.hold_if_blocked(&target, old, assignments, new, cx)? {
            return in_views.map(|()| true);
        }
        let changes = |column| assignments.changes(access, column) || triggers.is_some() && differs(&column);
        let capture = self.change_capture(cx)?;
        let pending = capture.as_ref().map(|capture| capture.begin_update(access, &target, old, new, changes, cx));
        let pending = pending.transpose()?;
        let replaced =
            ReplacedRow { key: &target.key, version: target.version, values: old, out_of_line: target.out_of_line };
        let written = access.update(cx.write_context(), replaced, new, changes)?;
        if let Some(pending) = pending {
            pending.finish(&self.access, &written, cx)?;
        }
        cx.statement().note_update(access.tree(), &target.key);
        if written.key != target.key {
            cx.statement().note_update(access.tree(), &written.key);
        }
        cx.note_updated(&self.access, &capture, Some(&target.key), &written, new)?;
        cx.tally.count_write(access.table(), Counter::Updated);
        let old = RowState { values: old, stored: Some((&target.key, target.version)) };
        let new = RowState { values: new, stored: Some((&written.key, written.version)) };
        self.queue_events(&RowChange { old: Some(old), new: Some(new) }, &self.referenced, cx)?;
        in_views.map(|()| true)
    }

    /// Deletes a row. Without triggers, `old` needs only the columns that keys and indexes read. False if a trigger has
    /// skipped the row.
    pub(super) fn delete(&self, mut target: TargetRow, old: &[Datum], cx: &Context) -> Result<bool> {
        self.check_policies(&[PolicyCheck::MergeDelete], old, cx)?;
        if let Some(stored) = target.member.take() {
            return self.delete_member(target, &stored, old, cx);
        }
        if !self.before_delete(&target, old, cx)? {
            return Ok(false);
        }
        if !self.is_view {
            if let Some(capture) = self.change_capture(cx)? {
                capture.require_identity(RowAction::Delete)?;
                capture.delete(&self.access, &target, old, cx)?;
            }
            cx.eval().session()?.note_removed_row(target.version)?;
            // A row id is not used again.
            if self.access.table().primary_key.is_some() {
                cx.statement().note_deletion(self.access.tree(), &target.key);
            }
            self.access.delete(cx.write_context(), &target.key, old, target.out_of_line)?;
            cx.tally.count_write(self.access.table(), Counter::Deleted);
            cx.note_deleted(&self.access, old)?;
        }
        let old = RowState { values: old, stored: (!self.is_view).then_some((&target.key, target.version)) };
        self.queue_events(&RowChange { old: Some(old), new: None }, &self.referenced, cx).map(|()| true)
    }

    /// Runs the triggers before a deletion, and then locks the row for it. False if one of them skips the row.
    #[inline]
    fn before_delete(&self, target: &TargetRow, old: &[Datum], cx: &Context) -> Result<bool> {
        if let Some(triggers) = self.triggers_before(TriggerEvent::Delete) {
            self.raise_lock(target, RowLockMode::Exclusive, cx)?;
            if !self.before_change(triggers, target, old, None, cx)? {
                return Ok(false);
            }
        }
        self.raise_lock(target, RowLockMode::Delete, cx).map(|()| true)
    }

    /// Runs the triggers before an update, or before a deletion without `new`. 27000 if they have written the row themselves.
    fn before_change(
        &self,
        triggers: &Triggers,
        target: &TargetRow,
        old: &[Datum],
        new: Option<&mut [Datum]>,
        cx: &Context,
    ) -> Result<bool> {
        let (event, action) = match new {
            Some(_) => (TriggerEvent::Update, RowAction::Update),
            None => (TriggerEvent::Delete, RowAction::Delete),
        };
        if !triggers.before_row(event, Some(old), new, &self.old_locator(&target.key, target.version), cx)? {
            return self.pass_over(target, cx).map(|()| false);
        }
        self.require_unwritten(target, action, cx).map(|()| true)
    }

    /// Returns the locators (key and version) that triggers see when OLD is stored, and NEW is absent or not stored.
    fn old_locator(&self, key: &[u8], version: RowVersion) -> RowLocators {
        RowLocators::new((!self.is_view).then_some((key, version)), None)
    }

    #[inline]
    fn check_policies(&self, kinds: &[PolicyCheck], row: &[Datum], cx: &Context) -> Result<()> {
        for policy in &self.policies {
            if matches!(&policy.0, RowCheck::Policy(kind, _) if kinds.contains(kind)) {
                self.check(std::slice::from_ref(policy), row, cx)?;
            }
        }
        Ok(())
    }

    #[inline]
    fn check_constraints(&self, row: &[Datum], cx: &Context) -> Result<()> {
        check_not_null(self.access.table(), row, cx.eval())?;
        self.check(&self.constraints, row, cx)
    }

    #[inline]
    fn check(&self, checks: &[(RowCheck, CompiledExpr)], row: &[Datum], cx: &Context) -> Result<()> {
        for (kind, condition) in checks {
            // NULL passes.
            if condition.logic(row, cx)? == Some(false) {
                return Err(row_check_violation(kind, self.access.table(), row, cx.eval()));
            }
        }
        Ok(())
    }

    /// Runs a check of an updated row. Its error shows the row, so a failed check is repeated with the long values that the
    /// statement has not read.
    #[inline]
    fn with_whole_row<L: Borrow<OutOfLineValues>>(
        &self,
        long_values: impl FnOnce() -> Result<L>,
        assignments: &Assignments,
        new: &[Datum],
        cx: &Context,
        check: impl Fn(&[Datum]) -> Result<()>,
    ) -> Result<()> {
        check(new).or_else(|error| {
            // Triggers are given whole rows.
            if self.triggers.is_some() {
                return Err(error);
            }
            check(&self.whole_row(long_values()?.borrow(), assignments, new, cx)?)?;
            Err(error)
        })
    }

    #[cold]
    fn whole_row(
        &self,
        long_values: &OutOfLineValues,
        assignments: &Assignments,
        new: &[Datum],
        cx: &Context,
    ) -> Result<Row> {
        let mut whole = new.to_vec();
        self.access.codec().read_long(long_values, cx.statement(), &mut whole)?;
        for column in (0..new.len()).filter(|column| assignments.changes(&self.access, *column)) {
            whole[column].clone_from(&new[column]);
        }
        Ok(whole)
    }
}
