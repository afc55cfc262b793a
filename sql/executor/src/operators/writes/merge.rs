//! MERGE.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ProbedLocks, RowLockMode};
use alluvium_catalog::changes::RowAction;
use alluvium_planner::plan::Recheck;
use alluvium_types::functions::member_locator_of;
use alluvium_types::{Datum, Row};

use super::modify::{Changes, Command};
use super::recheck::passes_recheck;
use crate::operators::{Operator, eval_into, passes};
use crate::row_writer::{Assignments, Intent, TargetRow, TargetState};
use crate::table::ColumnDecoder;
use crate::{CompiledExpr, Context, InsertBuffer, RowWriter};

pub(crate) struct MergeCode {
    /// The test of whether a concurrently updated target row still matches its source row.
    pub(crate) recheck: Recheck<CompiledExpr>,
    /// The decoders used to reread a row that has changed.
    pub(crate) decoders: Vec<ColumnDecoder>,
    pub(crate) clauses: Vec<MergeClauseCode>,
    /// Whether there are clauses for NOT MATCHED BY SOURCE.
    pub(crate) by_source: bool,
}

pub(crate) struct MergeClauseCode {
    pub(crate) matched: bool,
    pub(crate) condition: Option<CompiledExpr>,
    pub(crate) action: MergeActionCode,
}

pub(crate) enum MergeActionCode {
    Nothing,
    Delete,
    Update(Assignments),
    Insert(Vec<CompiledExpr>),
}

/// The outcome of locking the target row that an input row matched.
enum Matched<'a> {
    /// The target row is locked, and this action applies to it.
    Row(TargetRow, &'a MergeActionCode),
    /// The target row was deleted or no longer meets the join condition, so the source row is unmatched.
    Gone,
    /// The target row is locked but no longer meets the join condition, so both rows are unmatched.
    Separated(TargetRow),
    /// No action applies to the target row.
    Left,
}

impl Command for MergeCode {
    fn may(&self, action: RowAction) -> bool {
        self.clauses.iter().any(|clause| match clause.action {
            MergeActionCode::Nothing => false,
            MergeActionCode::Insert(_) => action == RowAction::Insert,
            MergeActionCode::Update(_) => action == RowAction::Update,
            MergeActionCode::Delete => action == RowAction::Delete,
        })
    }

    fn run(&self, input: &mut dyn Operator, writer: &RowWriter, changes: &mut Changes<'_>, cx: &Context) -> Result<()> {
        let columns = self.decoders.len();
        let mut row = Row::new();
        let mut output = Output { writer, changes, columns, new: Row::new() };
        while input.next(cx, &mut row)? {
            cx.poll()?;
            let matched = if row[columns].is_null() { Matched::Gone } else { self.lock(&mut output, &mut row, cx)? };
            match matched {
                Matched::Left => continue,
                Matched::Row(target, action) => {
                    output.change(target, action, &mut row, cx)?;
                    continue;
                }
                Matched::Separated(target) => {
                    let mut alone = row.clone();
                    alone[columns + 1..].fill(Datum::Null);
                    // Without a source row the recheck tests only the policies. A row that they now hide must meet no clause.
                    if passes_recheck(&self.recheck, &mut alone, cx)?
                        && let Some(action) = self.change(&mut output, &alone, cx)?
                    {
                        output.change(target, action, &mut alone, cx)?;
                    } else {
                        writer.pass_over(&target, cx)?;
                    }
                }
                Matched::Gone => {}
            }
            row[..=columns].fill(Datum::Null);
            if let Some(MergeActionCode::Insert(values)) = self.action(false, &row, cx)? {
                output.insert(values, &mut row, cx)?;
            }
        }
        Ok(())
    }
}

/// The destination of the actions: the table, and the statement's count and RETURNING list.
struct Output<'a, 'c> {
    writer: &'a RowWriter,
    changes: &'a mut Changes<'c>,
    /// Number of the table's columns.
    columns: usize,
    /// The written row; empty after DELETE.
    new: Row,
}

impl Output<'_, '_> {
    /// Takes an action that [`MergeCode::change`] has chosen.
    fn change(&mut self, target: TargetRow, action: &MergeActionCode, row: &mut Row, cx: &Context) -> Result<()> {
        if let MergeActionCode::Update(assignments) = action {
            let is_written = self.writer.update(target, row, assignments, &mut self.new, cx)?;
            return self.report("UPDATE", is_written, row, cx);
        }
        let is_written = self.writer.delete(target, &row[..self.columns], cx)?;
        self.new.clear();
        self.report("DELETE", is_written, row, cx)
    }

    fn insert(&mut self, values: &[CompiledExpr], row: &mut Row, cx: &Context) -> Result<()> {
        eval_into(values, row, cx, &mut self.new)?;
        if let Some(members) = self.writer.members() {
            let Some(routed) = self.writer.propose_routed(members, &mut self.new, cx)? else { return Ok(()) };
            self.writer
                .insert_routed(&routed, &self.new, &mut InsertBuffer::None, cx)
                .map_err(|failure| failure.error)?;
            self.new.push(member_locator_of(routed.member.table().oid));
            return self.report("INSERT", true, row, cx);
        }
        // Not buffered: a later action may free the key that this row collides with.
        let is_written =
            self.writer.insert(&mut self.new, &mut InsertBuffer::None, cx).map_err(|failure| failure.error)?;
        self.report("INSERT", is_written, row, cx)
    }

    /// Counts and returns a row, unless a trigger has skipped it.
    fn report(&mut self, action: &str, is_written: bool, row: &mut Row, cx: &Context) -> Result<()> {
        if !is_written {
            return Ok(());
        }
        if self.changes.returns_rows() {
            row[..self.new.len()].swap_with_slice(&mut self.new);
            row.push(Datum::text(action));
            // RETURNING finds the old values last.
            if self.new.is_empty() { row.extend_from_within(..self.columns) } else { row.append(&mut self.new) }
        }
        self.changes.add(row, cx)
    }
}

impl MergeCode {
    /// The action of the clause that applies to a row.
    fn action(&self, matched: bool, row: &[Datum], cx: &Context) -> Result<Option<&MergeActionCode>> {
        for clause in self.clauses.iter().filter(|clause| clause.matched == matched) {
            if passes(clause.condition.as_ref(), row, cx)? {
                return Ok(Some(&clause.action));
            }
        }
        Ok(None)
    }

    /// The action that changes a matched row. For an update, `output` gets the new columns.
    fn change(&self, output: &mut Output<'_, '_>, row: &[Datum], cx: &Context) -> Result<Option<&MergeActionCode>> {
        let action = self.action(true, row, cx)?;
        if let Some(MergeActionCode::Update(assignments)) = action {
            output.writer.assign(row, assignments, &mut output.new, cx)?;
        }
        Ok(action.filter(|action| matches!(action, MergeActionCode::Update(_) | MergeActionCode::Delete)))
    }

    /// Locks a row that is to be deleted. If the row has changed, its action is chosen again. As in PostgreSQL, the row
    /// then keeps the strongest lock only if a clause assigns a key. A row that ends up updated or unchanged therefore
    /// blocks no foreign key check.
    fn lock_for_deletion(&self, writer: &RowWriter, row: &mut Row, cx: &Context) -> Result<TargetState> {
        let assigns_key = |clause: &MergeClauseCode| match &clause.action {
            MergeActionCode::Update(assignments) => assignments.assigns_key(),
            _ => false,
        };
        if self.clauses.iter().any(assigns_key) {
            return writer.lock(&self.decoders, row, Intent::Delete, cx);
        }
        let mut state = TargetState::Deleted;
        cx.statement().keep_locks_if(ProbedLocks::Deletions, &mut || {
            state = writer.lock(&self.decoders, row, Intent::Delete, cx)?;
            Ok(!matches!(state, TargetState::Updated(_)))
        })?;
        // With BEFORE triggers the row is locked in another mode, which keeps its strength, as in PostgreSQL.
        if let TargetState::Updated(target) = &mut state
            && target.lock == RowLockMode::Delete
        {
            target.lock = RowLockMode::NoKeyUpdate;
        }
        Ok(state)
    }

    /// Locks the row of the table that `row` matches and brings its columns up to date.
    fn lock(&self, output: &mut Output<'_, '_>, row: &mut Row, cx: &Context) -> Result<Matched<'_>> {
        let Some(action) = self.change(output, row, cx)? else { return Ok(Matched::Left) };
        let writer = output.writer;
        let state = match action {
            MergeActionCode::Update(assignments) => {
                writer.lock(&self.decoders, row, Intent::Update(assignments, &mut output.new), cx)?
            }
            _ => self.lock_for_deletion(writer, row, cx)?,
        };
        match state {
            TargetState::Unchanged(target) => Ok(Matched::Row(target, action)),
            TargetState::Updated(target) if passes_recheck(&self.recheck, row, cx)? => {
                match self.change(output, row, cx)? {
                    Some(action) => Ok(Matched::Row(target, action)),
                    None => writer.pass_over(&target, cx).map(|()| Matched::Left),
                }
            }
            TargetState::Updated(target) if self.by_source => Ok(Matched::Separated(target)),
            TargetState::Updated(target) => writer.pass_over(&target, cx).map(|()| Matched::Gone),
            TargetState::Deleted => Ok(Matched::Gone),
            TargetState::AlreadyWritten => {
                let message = "MERGE command cannot affect row a second time";
                Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message)
                    .with_hint("Ensure that not more than one source row matches any one target row."))
            }
        }
    }
}
