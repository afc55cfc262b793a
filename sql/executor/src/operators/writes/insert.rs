//! INSERT, with ON CONFLICT.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, RowLockMode, WaitPolicy};
use alluvium_catalog::Oid;
use alluvium_catalog::changes::RowAction;
use alluvium_types::functions::member_locator_of;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::modify::{Changes, Command};
use super::recheck::concurrent_update;
use crate::hierarchy::{Member, Members};
use crate::operators::{Operator, eval_into, passes};
use crate::row_writer::{Assignments, MemberRow, TargetRow};
use crate::table::{Entry, Exclusion, RunContext, TableAccess, UniqueKey, version_of};
use crate::{CompiledExpr, Context, InsertBuffer, RowWriter};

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
    pub(crate) exclusions: Arc<[Exclusion]>,
    /// The OID of the index that the statement names, by which a partition finds its own.
    pub(crate) index: Option<Oid>,
    /// `None` is DO NOTHING.
    pub(crate) update: Option<ConflictUpdateCode>,
}

/// DO UPDATE: assignments and filter over the existing row followed by the proposed one.
pub(crate) struct ConflictUpdateCode {
    pub(crate) assignments: Assignments,
    pub(crate) filter: Option<CompiledExpr>,
    pub(crate) reads_locator: bool,
}

impl Command for InsertCode {
    fn may(&self, action: RowAction) -> bool {
        let updates = self.conflict.as_ref().is_some_and(|conflict| conflict.update.is_some());
        action == RowAction::Insert || (action == RowAction::Update && updates)
    }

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
            if let Some(members) = writer.members() {
                self.insert_routed((writer, members), &mut row, buffer, changes, cx)?;
                continue;
            }
            let Some(proposed) = writer.propose(&mut row, cx)? else { continue };
            if let Some(action) = &self.conflict
                && action.resolve(writer, proposed.values(), None, changes, cx)?
            {
                continue;
            }
            writer.insert_proposed(proposed, buffer, cx).map_err(|failure| failure.error)?;
            if self.conflict.is_some() {
                // RETURNING reads whether the row was updated.
                let width = row.len();
                row.push(Datum::Bool(false));
                add_missing_old_row(&mut row, width, changes);
            }
            changes.add(&row, cx)?;
        }
        Ok(())
    }

    /// Inserts a row into its partition. RETURNING finds the partition in a locator after the row.
    fn insert_routed(
        &self,
        (writer, members): (&RowWriter, &Members),
        row: &mut Row,
        buffer: &mut InsertBuffer,
        changes: &mut Changes<'_>,
        cx: &Context,
    ) -> Result<()> {
        let Some(routed) = writer.propose_routed(members, row, cx)? else { return Ok(()) };
        row.push(member_locator_of(routed.member.table().oid));
        if let Some(action) = &self.conflict
            && action.resolve(writer, row, Some((&routed.member, &routed.values)), changes, cx)?
        {
            return Ok(());
        }
        writer.insert_routed(&routed, row, buffer, cx).map_err(|failure| failure.error)?;
        if self.conflict.is_some() {
            let width = row.len() - 1;
            row.insert(width, Datum::Bool(false));
            add_missing_old_row(row, width, changes);
        }
        changes.add(row, cx)
    }
}

/// Gives a row that an upsert has inserted the layout of an updated one: `width` values, a flag, a locator and the old values.
fn add_missing_old_row(row: &mut Row, width: usize, changes: &Changes<'_>) {
    if changes.returns_rows() {
        row.resize(2 * width + 2, Datum::Null);
    }
}

impl ConflictAction {
    /// Takes the action if the proposed row conflicts with an existing one, and returns whether it does.
    /// `routed` is the row as its partition stores it.
    fn resolve(
        &self,
        writer: &RowWriter,
        proposed: &[Datum],
        routed: Option<(&Arc<Member>, &Row)>,
        changes: &mut Changes<'_>,
        cx: &Context,
    ) -> Result<bool> {
        let (access, stored) =
            routed.map_or((writer.access(), proposed), |(member, row)| (member.writer.access(), &row[..]));
        let arbiters = routed.map(|(member, _)| self.arbiters_in(member)).transpose()?;
        let conflict = || Self::conflicting_key(access, arbiters.as_ref().unwrap_or(&self.arbiters), stored, cx);
        let Some(update) = &self.update else {
            // DO NOTHING leaves the existing row unlocked.
            let of_partition = routed.map(|(member, _)| self.exclusions_in(member, cx)).transpose()?;
            let exclusions = of_partition.as_deref().unwrap_or(&self.exclusions);
            return Ok(!cx.statement().keep_locks_if(&mut || {
                Ok(conflict()?.is_none() && !Self::is_excluded(exclusions, access, stored, cx)?)
            })?);
        };
        let Some((arbiter, key)) = conflict()? else { return Ok(false) };
        let mut both = Row::with_capacity(2 * proposed.len());
        let mut target = lock_existing(access, arbiter, key, update.assignments.upsert_lock(), &mut both, cx)?;
        if let Some((member, _)) = routed {
            let values = std::mem::replace(&mut both, vec![Datum::Null; writer.access().table().columns.len()]);
            member.export(&values, &mut both);
            target.member = Some(Box::new(MemberRow { member: member.clone(), values, may_move: false }));
        }
        let width = both.len();
        both.extend_from_slice(&proposed[..width]);
        if update.reads_locator {
            let locator = access.locator(&target.key, target.version, true);
            both.push(if routed.is_some() { access.member_locator(&locator)? } else { locator });
        }
        if passes(update.filter.as_ref(), &both, cx)? {
            let mut new = Row::with_capacity(proposed.len() + 1);
            // The next proposed row must find this one in the table.
            if cx.with_postponed_rows(|| writer.update(target, &both, &update.assignments, &mut new, cx))? {
                new.push(Datum::Bool(true));
                new.extend_from_slice(&proposed[new.len() - 1..]);
                if changes.returns_rows() {
                    // RETURNING finds the old values behind the locator.
                    both.truncate(width);
                    new.resize(both.len() + 2, Datum::Null);
                    new.append(&mut both);
                }
                changes.add(&new, cx)?;
            }
        }
        Ok(true)
    }

    /// Whether the row conflicts with another by an exclusion constraint.
    fn is_excluded(exclusions: &[Exclusion], access: &TableAccess, row: &[Datum], cx: &Context) -> Result<bool> {
        for exclusion in exclusions {
            let context = RunContext {
                statement: cx.statement(),
                table: access.table(),
                work_mem_bytes: cx.exec().work_mem_bytes,
                spill_space: cx.spill_space(),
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

    /// The arbiters among the exclusion constraints of a partition.
    fn exclusions_in(&self, member: &Member, cx: &Context) -> Result<Vec<Exclusion>> {
        let is_named =
            |at: usize| self.index.is_none_or(|whole| member.unique_key(whole) == Some(UniqueKey::Index(at)));
        let indexes =
            member.table().indexes.iter().enumerate().filter(|(at, index)| index.is_exclusion() && is_named(*at));
        indexes.map(|(_, index)| Exclusion::new(member.table(), index, cx.eval())).collect()
    }

    /// The arbiters among the unique keys of a partition.
    fn arbiters_in(&self, member: &Member) -> Result<Vec<UniqueKey>> {
        let Some(index) = self.index else {
            if member.table().indexes.iter().any(|index| index.deferral.is_deferrable()) {
                return Err(alluvium_planner::binder::deferrable_arbiter());
            }
            return Ok(member.writer.access().unique_keys().collect());
        };
        // The named constraint is a key WITHOUT OVERLAPS.
        if self.arbiters.is_empty() {
            return Ok(Vec::new());
        }
        member.unique_key(index).map(|key| vec![key]).ok_or_else(|| {
            let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
            SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
        })
    }

    /// The first arbiter that the row runs into, with the key it has there. All keys met are locked.
    fn conflicting_key(
        access: &TableAccess,
        arbiters: &[UniqueKey],
        row: &[Datum],
        cx: &Context,
    ) -> Result<Option<(UniqueKey, Bytes)>> {
        for arbiter in arbiters {
            let mut key = Vec::new();
            let exclusive = match arbiter {
                UniqueKey::Primary => access.primary_key(row, &mut key)?,
                UniqueKey::Index(position) => {
                    access.indexes()[*position].entry_key(cx.eval(), row, &[], &mut key)? == Entry::Exclusive
                }
            };
            if !exclusive {
                continue;
            }
            let (statement, tree) = (cx.statement(), access.unique_tree(*arbiter));
            statement.lock_key_for_upsert(tree, &key)?;
            let path = access.unique_path(*arbiter);
            let holder = cx.tally.in_key(path, *arbiter == UniqueKey::Primary, || statement.get_latest(tree, &key))?;
            cx.tally.count_lookup(path, holder.is_some());
            if let Some(holder) = holder {
                if !statement.options().isolation.is_by_statement() {
                    // A row that the snapshot does not show must not decide what happens: 40001.
                    let (tree, key, mode) = match arbiter {
                        // The snapshot has no entries of a newer index.
                        UniqueKey::Index(position) if !access.indexes()[*position].index().valid => {
                            (access.tree(), access.indexes()[*position].row_key(&key, &holder)?, RowLockMode::KeyShare)
                        }
                        _ => (tree, &key[..], RowLockMode::NoKeyUpdate),
                    };
                    statement.lock_row(tree, key, mode, WaitPolicy::Block)?;
                    // An index entry has no version.
                    if let UniqueKey::Index(position) = arbiter
                        && tree != access.tree()
                    {
                        require_visible(access, access.indexes()[*position].row_key(key, &holder)?, cx)?;
                    }
                }
                return Ok(Some((*arbiter, key.into())));
            }
        }
        Ok(None)
    }
}

/// 40001 unless the newest version of a row is that of the transaction's snapshot, or its own.
fn require_visible(access: &TableAccess, key: &[u8], cx: &Context) -> Result<()> {
    let (statement, tree) = (cx.statement(), access.tree());
    let version = |row: Option<Bytes>| row.as_deref().map(version_of).transpose();
    if statement.snapshot_has(tree, key)?.is_some()
        && version(statement.get(tree, key)?)? != version(statement.get_latest(tree, key)?)?
    {
        return Err(concurrent_update());
    }
    Ok(())
}

/// Locks the row that holds `key` for DO UPDATE, and reads its newest version into `row`.
fn lock_existing(
    access: &TableAccess,
    arbiter: UniqueKey,
    key: Bytes,
    mode: RowLockMode,
    row: &mut Row,
    cx: &Context,
) -> Result<TargetRow> {
    let statement = cx.statement();
    let gone = || SqlError::new(SqlState::DATA_CORRUPTED, "a unique key has an entry without a row");
    let key = match arbiter {
        UniqueKey::Primary => key,
        UniqueKey::Index(position) => {
            let value = statement.get_latest(access.unique_tree(arbiter), &key)?.ok_or_else(gone)?;
            Bytes::copy_from_slice(access.indexes()[position].row_key(&key, &value)?)
        }
    };
    let locked = statement.lock_row(access.tree(), &key, mode, WaitPolicy::Block)?;
    if matches!(locked, LockedRow::WrittenByThisStatement | LockedRow::WrittenByLaterStatement) {
        let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).with_hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        ));
    }
    let bytes = statement.get_latest(access.tree(), &key)?.ok_or_else(gone)?;
    access.codec().decode_all(&bytes, statement, row)?;
    Ok(TargetRow { key, version: version_of(&bytes)?, out_of_line: access.codec().out_of_line(&bytes)?, member: None })
}
