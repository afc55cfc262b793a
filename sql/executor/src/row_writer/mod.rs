//! [`RowWriter`]: the steps of a row write, for INSERT, ON CONFLICT, UPDATE, DELETE, MERGE and COPY.
//!
//! ```text
//! BEFORE triggers → generated columns → policies → NOT NULL and CHECK → row and index entries → capture →
//! foreign and deferrable keys → queue of AFTER triggers → check options of views
//! ```
//!
//! The order is PostgreSQL's, and it decides which error a row with several faults raises. Statements choose the rows and
//! compute the new values; everything else that happens to a written row belongs here. For a view, INSTEAD OF triggers take
//! the place of all steps but the last.
//!
//! An [`InsertBuffer`] may hold new rows back, to write them in key order. A statement does not see its own rows, so that shows
//! only in the time at which a duplicate key is found.

mod cascade_order;
mod members;
pub(crate) mod postponed;
mod read_ahead;
pub(crate) mod references;
pub(crate) mod uniqueness;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, RowLockMode, WaitPolicy};
use alluvium_base::usage::Counter;
use alluvium_catalog::TriggerEvent;
use alluvium_catalog::changes::RowAction;
use alluvium_planner::plan::{PolicyCheck, ResultRelation, RowCheck};
use alluvium_storage::row::RowVersion;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use bytes::Bytes;
pub(super) use members::MemberRow;
use members::PartitionBuffers;
pub(super) use read_ahead::{EarlyValues, WriteForecast};

use super::capture::Capture;
use super::hierarchy::{Members, PartitionLevel};
use super::trigger::{RowLocators, Triggers};
use super::{CompiledExpr, Context};
use crate::table::{
    ColumnDecoder, ForeignKeyAccess, LoadFailure, Located, OutOfLineValues, RowBatch, TableAccess, TableLoader,
    check_not_null, decode_columns, row_check_violation, version_of,
};

/// A compiled [`ResultRelation`]. Executions share it.
pub(crate) struct RowWriter {
    access: Arc<TableAccess>,
    policies: Vec<(RowCheck, CompiledExpr)>,
    constraints: Vec<(RowCheck, CompiledExpr)>,
    check_options: Vec<(RowCheck, CompiledExpr)>,
    references: Vec<Arc<ForeignKeyAccess>>,
    referenced: Vec<Arc<ForeignKeyAccess>>,
    triggers: Option<Arc<Triggers>>,
    /// Whether the target is a view, which stores nothing.
    is_view: bool,
    /// The partition constraint.
    bounds: Vec<PartitionLevel>,
    /// The descendants that store the rows.
    members: Option<Box<Members>>,
    /// Present in a member, which is locked after the statement has read its catalog.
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

/// The stored row that an update or a deletion replaces. The transaction holds its lock.
pub(super) struct TargetRow {
    pub(super) key: Bytes,
    pub(super) version: RowVersion,
    pub(super) out_of_line: OutOfLineValues,
    /// Present if it is stored in a descendant.
    pub(super) member: Option<Box<MemberRow>>,
}

/// Result of [`RowWriter::lock`].
pub(super) enum TargetState {
    /// The row is as the statement read it.
    Unchanged(TargetRow),
    /// Another transaction has updated the row. The input row now has the new values, and its conditions must be tested again.
    Updated(TargetRow),
    /// Another transaction has deleted the row.
    Deleted,
    /// This statement has already written the row.
    AlreadyWritten,
}

/// A compiled SET list.
pub(crate) struct Assignments {
    values: Vec<(usize, CompiledExpr)>,
    /// Columns of unique keys that may get another value.
    keys: Vec<usize>,
}

impl Assignments {
    /// `values` are column positions with their new values.
    pub(super) fn new(access: &TableAccess, values: Vec<(usize, CompiledExpr)>) -> Self {
        let mut assignments = Self { values, keys: Vec::new() };
        let mut keys = access.unique_columns();
        keys.retain(|column| assignments.changes(access, *column));
        assignments.keys = keys;
        assignments
    }

    /// The lock that ON CONFLICT DO UPDATE takes before it knows the new values.
    pub(crate) fn upsert_lock(&self) -> RowLockMode {
        let assigns_key = self.values.iter().any(|(column, _)| self.keys.contains(column));
        if assigns_key { RowLockMode::Exclusive } else { RowLockMode::NoKeyUpdate }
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
    /// For a table that has rows or other users.
    Batch(Box<RowBatch>),
    /// For an empty table that no other transaction sees.
    Load(Box<TableLoader>),
    /// For a partitioned table.
    Partitions(Box<PartitionBuffers>),
}

impl InsertBuffer {
    /// Writes the remaining rows. 23505 for a duplicate key.
    pub(crate) fn finish(self, cx: &Context) -> Result<(), LoadFailure> {
        match self {
            Self::None => Ok(()),
            Self::Batch(mut batch) => batch.flush(cx.write_context()),
            Self::Load(loader) => loader.finish(cx.write_context()),
            Self::Partitions(buffers) => buffers.finish(cx),
        }
    }

    /// The error to report when a row has failed with `error`: a duplicate key in the rows before it comes first. A bulk
    /// load is not searched for one, since that would take as long as completing it.
    #[cold]
    pub(super) fn first_error(self, error: SqlError, cx: &Context) -> SqlError {
        let of_values = ["22", "23", "44"].iter().any(|class| error.code().starts_with(class));
        match self {
            Self::Batch(mut batch) if of_values && error.state() != SqlState::UNIQUE_VIOLATION => {
                batch.flush(cx.write_context()).err().map_or(error, |failure| failure.error)
            }
            _ => error,
        }
    }
}

impl RowWriter {
    /// `checks` read a table row. `conditions` are those of the relation's triggers.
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
        let (table, planned) = (&relation.table, &relation.triggers);
        let triggers = (!planned.is_empty()).then(|| Arc::new(Triggers::new(table, planned, conditions)));
        Ok(Self {
            access,
            policies,
            constraints,
            check_options,
            references,
            referenced,
            triggers,
            is_view: table.is_view(),
            bounds: Vec::new(),
            members: None,
            member_capture: None,
        })
    }

    /// The capture of the table's changes.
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
        cx.batch_references();
        match self.members() {
            Some(_) => InsertBuffer::Partitions(Box::default()),
            None => self.buffer_or_load(true, cx),
        }
    }

    fn buffer_or_load(&self, may_load: bool, cx: &Context) -> InsertBuffer {
        // A row may refer to an earlier one, which must then be in the table.
        if self.references.iter().any(|reference| reference.parent().oid == self.access.table().oid) {
            return InsertBuffer::None;
        }
        let (memory, work_mem_bytes) = (&cx.exec().operator_memory, cx.exec().work_mem_bytes);
        let load = || TableLoader::begin(&self.access, cx.statement(), memory, work_mem_bytes, cx.spill_space());
        match may_load.then(load).flatten() {
            Some(loader) => InsertBuffer::Load(Box::new(loader)),
            None => InsertBuffer::Batch(Box::new(RowBatch::new(&self.access))),
        }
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
        // A table with triggers has no buffer.
        let mut written = None;
        match buffer {
            InsertBuffer::None if self.is_view => {}
            InsertBuffer::None | InsertBuffer::Partitions(_) => {
                cx.note_written(&self.access, written.insert(self.access.insert(cx.write_context(), row)?))
            }
            InsertBuffer::Batch(batch) => batch.push(cx.write_context(), row)?,
            InsertBuffer::Load(loader) => loader.push(cx.write_context(), row)?,
        }
        if let Some(capture) = self.change_capture(cx)? {
            capture.insert_in_order(&self.access, row, cx)?;
        }
        Ok(self.after_insert(row, written.as_ref().map(|written| (&written.key[..], written.version)), cx)?)
    }

    /// The steps that follow the write of a new row.
    #[inline]
    fn after_insert(&self, row: &[Datum], stored: Option<(&[u8], RowVersion)>, cx: &Context) -> Result<()> {
        if !self.is_view {
            cx.tally.count_write(self.access.table(), Counter::Inserted);
        }
        self.record_keys(None, row, cx)?;
        self.after_row(TriggerEvent::Insert, None, Some(row), || RowLocators::new(None, stored), cx)?;
        self.check(&self.check_options, row, cx)
    }

    /// Locks the stored row behind an input row, which begins with the columns that `decoders` read and the row's locator.
    /// 27000 if a nested statement has written the row.
    #[inline]
    pub(super) fn lock(
        &self,
        decoders: &[ColumnDecoder],
        row: &mut [Datum],
        mode: RowLockMode,
        cx: &Context,
    ) -> Result<TargetState> {
        if self.is_view {
            return Ok(TargetState::Unchanged(TargetRow {
                key: Bytes::new(),
                version: RowVersion::FROZEN,
                out_of_line: OutOfLineValues::default(),
                member: None,
            }));
        }
        if let Some(members) = self.members() {
            return Self::lock_member(members, decoders, row, mode, cx);
        }
        let (access, statement) = (&*self.access, cx.statement());
        let Located { mut key, version, has_out_of_line: is_long } = access.locate(&row[decoders.len()])?;
        Ok(match statement.follow_row(access.tree(), &mut key, version.origin, mode, WaitPolicy::Block)? {
            LockedRow::Unchanged if is_long => {
                let bytes = statement.get(access.tree(), &key)?;
                let bytes = bytes.ok_or_else(|| SqlError::internal("a locked row no longer exists"))?;
                TargetState::Unchanged(TargetRow {
                    key,
                    version,
                    out_of_line: access.codec().out_of_line(&bytes)?,
                    member: None,
                })
            }
            LockedRow::Unchanged => TargetState::Unchanged(TargetRow {
                key,
                version,
                out_of_line: OutOfLineValues::default(),
                member: None,
            }),
            LockedRow::Changed(bytes) => {
                let version = version_of(&bytes)?;
                let mut latest = Row::new();
                decode_columns(&access.codec().reader(&bytes)?, decoders, statement, &mut latest)?;
                row.iter_mut().zip(latest).for_each(|(old, new)| *old = new);
                row[decoders.len()] = access.locator(&key, version, is_long);
                TargetState::Updated(TargetRow {
                    key,
                    version,
                    out_of_line: access.codec().out_of_line(&bytes)?,
                    member: None,
                })
            }
            LockedRow::Deleted => TargetState::Deleted,
            LockedRow::WrittenByThisStatement => TargetState::AlreadyWritten,
            LockedRow::WrittenByLaterStatement => return Err(already_modified(mode)),
            LockedRow::Skipped => return Err(SqlError::internal("a blocking lock request was skipped")),
        })
    }

    /// Updates a row and leaves its new columns in `new`. `input` begins with the old columns; the assignments read it.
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
        self.check_policies(&[PolicyCheck::Conflicting, PolicyCheck::MergeUpdate], old, cx)?;
        new.clear();
        new.extend_from_slice(old);
        for (column, code) in &assignments.values {
            new[*column] = code.eval(input, cx)?;
        }
        if cx.calls_volatile_routine {
            let writer = target.member.as_ref().map_or(self, |stored| &stored.member.writer);
            writer.require_unwritten(&target, RowLockMode::NoKeyUpdate, cx)?;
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
        access.generate(new, cx.eval())?;
        self.check_bounds(new, cx)?;
        self.check_policies(&[PolicyCheck::Updated], new, cx)?;
        self.replace(target, old, assignments, new, cx)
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
        let (access, triggers) = (&*self.access, self.triggers_before(TriggerEvent::Update));
        access.require_calls(Some(old), new, cx.eval())?;
        self.with_whole_row(&target, assignments, new, cx, |new| self.check_constraints(new, cx))?;
        // Reported last, but tested while the old long values can still be read for the error's detail.
        let in_views =
            self.with_whole_row(&target, assignments, new, cx, |new| self.check(&self.check_options, new, cx));
        let differs = |column: &usize| !old[*column].is_identical(&new[*column]);
        if assignments.keys.iter().any(differs) || triggers.is_some() && access.unique_columns().iter().any(differs) {
            // A change of a key conflicts with FOR KEY SHARE.
            cx.statement().lock_key(access.tree(), &target.key)?;
        }
        cx.record_deleted_keys(&self.referenced, old, Some(new))?;
        let changes = |column| assignments.changes(access, column) || triggers.is_some() && differs(&column);
        let capture = self.change_capture(cx)?;
        let pending = capture.as_ref().map(|capture| capture.begin_update(access, &target, (old, new), changes, cx));
        let pending = pending.transpose()?;
        let written = access.update(
            cx.write_context(),
            (&target.key[..], target.version),
            (old, target.out_of_line),
            new,
            changes,
        )?;
        if let Some(pending) = pending {
            pending.finish(&self.access, &written, cx)?;
        }
        let stored = self.triggers.is_some().then(|| (written.key.clone(), written.version));
        cx.note_updated((&self.access, &capture), Some(&target.key), written, new)?;
        cx.tally.count_write(access.table(), Counter::Updated);
        self.record_keys(Some(old), new, cx)?;
        let stored = stored.as_ref().map(|(key, version)| (&key[..], *version));
        let locators = || RowLocators::new(Some((&target.key, target.version)), stored);
        self.after_row(TriggerEvent::Update, Some(old), Some(new), locators, cx)?;
        in_views.map(|()| true)
    }

    /// Deletes a row. Without triggers, `old` needs only the columns that keys and indexes read. False if a trigger has
    /// skipped the row.
    pub(super) fn delete(&self, mut target: TargetRow, old: &[Datum], cx: &Context) -> Result<bool> {
        self.check_policies(&[PolicyCheck::MergeDelete], old, cx)?;
        if let Some(stored) = target.member.take() {
            return self.delete_member(target, &stored, old, cx);
        }
        if let Some(triggers) = self.triggers_before(TriggerEvent::Delete)
            && !self.before_change(triggers, &target, old, None, cx)?
        {
            return Ok(false);
        }
        if !self.is_view {
            cx.record_deleted_keys(&self.referenced, old, None)?;
            if let Some(capture) = self.change_capture(cx)? {
                capture.require_identity(RowAction::Delete)?;
                capture.delete(&self.access, &target, old, cx)?;
            }
            cx.eval().session.note_removed_row(target.version)?;
            self.access.delete(cx.write_context(), &target.key, (old, target.out_of_line))?;
            cx.tally.count_write(self.access.table(), Counter::Deleted);
            cx.note_deleted(&self.access, old)?;
        }
        self.after_row(TriggerEvent::Delete, Some(old), None, || self.old_locator(&target.key, target.version), cx)
            .map(|()| true)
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
        let (event, mode) = match new {
            Some(_) => (TriggerEvent::Update, RowLockMode::NoKeyUpdate),
            None => (TriggerEvent::Delete, RowLockMode::Exclusive),
        };
        if !triggers.before_row(event, Some(old), new, &self.old_locator(&target.key, target.version), cx)? {
            return Ok(false);
        }
        self.require_unwritten(target, mode, cx).map(|()| true)
    }

    /// 27000 if a nested statement has written the row since it was locked.
    fn require_unwritten(&self, target: &TargetRow, mode: RowLockMode, cx: &Context) -> Result<()> {
        let locked = || cx.statement().lock_row(self.access.tree(), &target.key, mode, WaitPolicy::Block);
        if !self.is_view && locked()? == LockedRow::WrittenByLaterStatement {
            return Err(already_modified(mode));
        }
        Ok(())
    }

    /// The locators of a change whose new row, if any, is not stored.
    fn old_locator(&self, key: &[u8], version: RowVersion) -> RowLocators {
        RowLocators::new((!self.is_view).then_some((key, version)), None)
    }

    #[inline]
    fn after_row(
        &self,
        event: TriggerEvent,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        locators: impl Fn() -> RowLocators,
        cx: &Context,
    ) -> Result<()> {
        self.triggers.as_ref().map_or(Ok(()), |triggers| triggers.after_row(event, old, new, locators, cx))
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

    /// Looks up the references of a written row, and records what is left for the end of the statement.
    #[inline]
    fn record_keys(&self, old: Option<&[Datum]>, new: &[Datum], cx: &Context) -> Result<()> {
        cx.refer(&self.references, old, new)?;
        cx.note_unique(&self.access, old, new)
    }

    /// Runs a check of an updated row. Its error shows the row, so a failed check is repeated with the long values that the
    /// statement has not read.
    #[inline]
    fn with_whole_row(
        &self,
        target: &TargetRow,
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
            check(&self.whole_row(target, assignments, new, cx)?)?;
            Err(error)
        })
    }

    #[cold]
    fn whole_row(&self, target: &TargetRow, assignments: &Assignments, new: &[Datum], cx: &Context) -> Result<Row> {
        let mut whole = new.to_vec();
        self.access.codec().read_long(&target.out_of_line, cx.statement(), &mut whole)?;
        for column in (0..new.len()).filter(|column| assignments.changes(&self.access, *column)) {
            whole[column].clone_from(&new[column]);
        }
        Ok(whole)
    }
}

/// 27000 for a row that a nested statement has written. `mode` is the lock of the update or deletion that has met it.
#[cold]
fn already_modified(mode: RowLockMode) -> SqlError {
    let action = if mode == RowLockMode::Exclusive { "deleted" } else { "updated" };
    let message = format!("tuple to be {action} was already modified by an operation triggered by the current command");
    SqlError::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message)
        .with_hint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.")
}
