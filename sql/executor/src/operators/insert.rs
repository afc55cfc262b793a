//! INSERT, with ON CONFLICT.

use bytes::Bytes;

use super::modify::{Changes, Command};
use super::{Operator, eval_into, passes};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::row_writer::{Assignments, TargetRow};
use crate::executor::{CompiledExpr, Context, InsertBuffer, RowWriter};
use crate::store::{LockedRow, RowLockMode, WaitPolicy};
use crate::table::{Entry, Exclusion, RunContext, TableAccess, UniqueKey};
use crate::types::{Datum, Row};

pub(crate) struct InsertCode {
    pub(crate) values: Vec<CompiledExpr>,
    pub(crate) conflict: Option<ConflictAction>,
    /// The source may give many rows.
    pub(crate) many: bool,
}

/// ON CONFLICT: which unique keys arbitrate, and what is done.
pub(crate) struct ConflictAction {
    pub(crate) arbiters: Vec<UniqueKey>,
    /// Further arbiters of DO NOTHING.
    pub(crate) exclusions: Vec<Exclusion>,
    /// `None` is DO NOTHING.
    pub(crate) update: Option<ConflictUpdateCode>,
}

/// DO UPDATE: assignments and filter over the existing row followed by the proposed one.
pub(crate) struct ConflictUpdateCode {
    pub(crate) assignments: Assignments,
    pub(crate) filter: Option<CompiledExpr>,
}

impl Command for InsertCode {
    fn run(&self, input: &mut dyn Operator, writer: &RowWriter, changes: &mut Changes<'_>, cx: &Context) -> Result<()> {
        // ON CONFLICT must find the statement's earlier rows in the table.
        let mut buffer = if self.many && self.conflict.is_none() { writer.buffer(cx) } else { InsertBuffer::None };
        match self.insert_all(input, writer, &mut buffer, changes, cx) {
            Ok(()) => buffer.finish(cx).map_err(|failure| failure.error),
            Err(error) => Err(buffer.first_error(error, cx)),
        }
    }
}

impl InsertCode {
    fn insert_all(
        &self,
        input: &mut dyn Operator,
        writer: &RowWriter,
        buffer: &mut InsertBuffer,
        changes: &mut Changes<'_>,
        cx: &Context,
    ) -> Result<()> {
        let (mut source, mut row) = (Row::new(), Row::new());
        while input.next(cx, &mut source)? {
            cx.poll()?;
            eval_into(&self.values, &source, cx, &mut row)?;
            let Some(proposed) = writer.propose(&mut row, cx)? else { continue };
            if let Some(action) = &self.conflict
                && action.resolve(writer, proposed.values(), changes, cx)?
            {
                continue;
            }
            writer.insert_proposed(proposed, buffer, cx).map_err(|failure| failure.error)?;
            if self.conflict.is_some() {
                // RETURNING reads whether the row was updated.
                row.push(Datum::Bool(false));
            }
            changes.add(&row, cx)?;
        }
        Ok(())
    }
}

impl ConflictAction {
    /// Takes the action if the proposed row conflicts with an existing one, and returns whether it does.
    fn resolve(&self, writer: &RowWriter, proposed: &[Datum], changes: &mut Changes<'_>, cx: &Context) -> Result<bool> {
        let conflict = || self.conflicting_key(writer.access(), proposed, cx);
        let Some(update) = &self.update else {
            // DO NOTHING leaves the existing row unlocked.
            return Ok(!cx.statement().keep_locks_if(&mut || {
                Ok(conflict()?.is_none() && !self.is_excluded(writer.access(), proposed, cx)?)
            })?);
        };
        let Some((arbiter, key)) = conflict()? else { return Ok(false) };
        let mut both = Row::with_capacity(2 * proposed.len());
        let target = lock_existing(writer.access(), arbiter, key, &mut both, cx)?;
        both.extend_from_slice(proposed);
        if passes(update.filter.as_ref(), &both, cx)? {
            let mut new = Row::with_capacity(proposed.len() + 1);
            if writer.update(target, &both, &update.assignments, &mut new, cx)? {
                new.push(Datum::Bool(true));
                changes.add(&new, cx)?;
            }
        }
        Ok(true)
    }

    /// Whether the row conflicts with another by an exclusion constraint.
    fn is_excluded(&self, access: &TableAccess, row: &[Datum], cx: &Context) -> Result<bool> {
        for exclusion in &self.exclusions {
            let context = RunContext {
                statement: cx.statement(),
                table: access.table(),
                work_mem_bytes: cx.exec().work_mem_bytes,
                temporary_directory: cx.temporary_directory(),
                eval: cx.eval(),
                on_entry: &|| cx.poll(),
            };
            if let Some(holder) = exclusion.arbitrate(&context, row, cx.eval())? {
                if !cx.statement().options().isolation.is_by_statement() {
                    // A row that the snapshot does not show must not decide what happens: 40001.
                    cx.statement().lock_row(access.tree(), &holder, RowLockMode::KeyShare, WaitPolicy::Block)?;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The first arbiter that the row runs into, with the key it has there. All keys met are locked.
    fn conflicting_key(&self, access: &TableAccess, row: &[Datum], cx: &Context) -> Result<Option<(UniqueKey, Bytes)>> {
        for arbiter in &self.arbiters {
            let mut key = Vec::new();
            let exclusive = match arbiter {
                UniqueKey::Primary => access.primary_key(row, &mut key)?,
                UniqueKey::Index(position) => {
                    access.indexes()[*position].entry_key(cx.eval(), row, &[], &mut key)? == Entry::Exclusive
                }
            };
            if exclusive && let Some(holder) = access.holder(cx.write_context(), *arbiter, &key)? {
                let statement = cx.statement();
                if !statement.options().isolation.is_by_statement() {
                    // A row that the snapshot does not show must not decide what happens: 40001.
                    let (tree, key, mode) = match arbiter {
                        // The snapshot has no entries of a newer index.
                        UniqueKey::Index(position) if !access.indexes()[*position].index().valid => {
                            (access.tree(), &holder[..], RowLockMode::KeyShare)
                        }
                        _ => (access.unique_tree(*arbiter), &key[..], RowLockMode::Exclusive),
                    };
                    statement.lock_row(tree, key, mode, WaitPolicy::Block)?;
                }
                return Ok(Some((*arbiter, key.into())));
            }
        }
        Ok(None)
    }
}

/// Locks the row that holds `key` for DO UPDATE, and reads its newest version into `row`.
fn lock_existing(
    access: &TableAccess,
    arbiter: UniqueKey,
    key: Bytes,
    row: &mut Row,
    cx: &Context,
) -> Result<TargetRow> {
    let statement = cx.statement();
    let gone = || SqlError::new(SqlState::DATA_CORRUPTED, "a unique key has an entry without a row");
    let key = match arbiter {
        UniqueKey::Primary => key,
        UniqueKey::Index(_) => statement.get_latest(access.unique_tree(arbiter), &key)?.ok_or_else(gone)?,
    };
    let locked = statement.lock_row(access.tree(), &key, RowLockMode::Exclusive, WaitPolicy::Block)?;
    if matches!(locked, LockedRow::WrittenByThisStatement | LockedRow::WrittenByLaterStatement) {
        let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        ));
    }
    let bytes = statement.get_latest(access.tree(), &key)?.ok_or_else(gone)?;
    access.codec().decode_all(&bytes, statement, row)?;
    Ok(TargetRow { key, long_values: access.codec().long_values(&bytes)? })
}
