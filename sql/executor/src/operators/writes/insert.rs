//! INSERT, with ON CONFLICT.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_catalog::changes::RowAction;
use alluvium_types::functions::member_locator_of;
use alluvium_types::{Datum, Row};

use super::arbiters::Arbiters;
use super::modify::{Changes, Command};
use crate::hierarchy::{Member, Members};
use crate::operators::{Operator, eval_into, passes};
use crate::row_writer::{Assignments, MemberRow};
use crate::table::{Exclusion, UniqueKey};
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
    /// The exclusion constraints that also act as arbiters for DO NOTHING.
    pub(crate) exclusions: Arc<[Exclusion]>,
    /// The OIDs of the indexes that the conflict target matches, if there is a target. They are used to find the corresponding
    /// indexes of each partition.
    pub(crate) named: Option<Vec<Oid>>,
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
        let mut source = Row::new();
        let mut row = Row::new();
        while input.next(cx, &mut source)? {
            cx.poll()?;
            eval_into(&self.values, &source, cx, &mut row)?;
            if let Some(members) = writer.members() {
                self.insert_routed(writer, members, &mut row, buffer, changes, cx)?;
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

    /// Inserts a row into its partition. A row locator that identifies the partition is appended to the row for
    /// RETURNING.
    fn insert_routed(
        &self,
        writer: &RowWriter,
        members: &Members,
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
        let (storing, stored) = routed.map_or((writer, proposed), |(member, row)| (&member.writer, &row[..]));
        let access = storing.access();
        let keys = routed.map(|(member, _)| self.arbiters_in(member)).transpose()?;
        let exclusions = routed.map(|(member, _)| self.exclusions_in(member, cx)).transpose()?;
        let arbiters = Arbiters {
            access,
            keys: keys.as_ref().unwrap_or(&self.arbiters),
            exclusions: exclusions.as_deref().unwrap_or(&self.exclusions),
            row: stored,
            cx,
        };
        arbiters.wait_for_earlier_keys()?;
        let Some(update) = &self.update else { return arbiters.has_conflict() };
        let mut both = Row::with_capacity(2 * proposed.len());
        let mode = storing.lock_mode_by_columns(&update.assignments);
        let Some(mut target) = arbiters.lock_conflicting(mode, &mut both)? else { return Ok(false) };
        if let Some((member, _)) = routed {
            let values = std::mem::replace(&mut both, vec![Datum::Null; writer.access().table().columns.len()]);
            member.export(&values, &mut both);
            target.member =
                Some(Box::new(MemberRow { member: member.clone(), values, checked_update: None, may_move: false }));
        }
        let width = both.len();
        both.extend_from_slice(&proposed[..width]);
        if update.reads_locator {
            let locator = access.locator(&target.key, target.version, true);
            both.push(if routed.is_some() { access.member_locator(&locator)? } else { locator });
        }
        if passes(update.filter.as_ref(), &both, cx)? {
            let mut new = Row::with_capacity(proposed.len() + 1);
            writer.assign(&both, &update.assignments, &mut new, cx)?;
            // The next proposed row must find this one in the table.
            if cx.with_postponed_rows(writer, false, || {
                writer.update(target, &both, &update.assignments, &mut new, cx)
            })? {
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
        } else {
            writer.pass_over(&target, cx)?;
        }
        Ok(true)
    }

    /// The arbiters among the exclusion constraints of a partition.
    fn exclusions_in(&self, member: &Member, cx: &Context) -> Result<Vec<Exclusion>> {
        let is_named = |at: usize| {
            let is_part = |whole: &Oid| member.unique_key(*whole) == Some(UniqueKey::Index(at));
            self.named.as_ref().is_none_or(|named| named.iter().any(is_part))
        };
        let indexes =
            member.table().indexes.iter().enumerate().filter(|(at, index)| index.is_exclusion() && is_named(*at));
        indexes.map(|(_, index)| Exclusion::new(member.table(), index, cx.eval())).collect()
    }

    /// The arbiters among the unique keys of a partition.
    fn arbiters_in(&self, member: &Member) -> Result<Vec<UniqueKey>> {
        let Some(named) = &self.named else {
            if member.table().indexes.iter().any(|index| index.deferral.is_deferrable()) {
                return Err(alluvium_planner::binder::deferrable_arbiter());
            }
            return Ok(member.writer.access().unique_keys().collect());
        };
        // The named constraint is a key WITHOUT OVERLAPS.
        if self.arbiters.is_empty() {
            return Ok(Vec::new());
        }
        let Some(parts) = named.iter().map(|whole| member.unique_key(*whole)).collect::<Option<Vec<_>>>() else {
            let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        };
        // The keys must be claimed in the order of the partition's own indexes.
        Ok(member.writer.access().unique_keys().filter(|key| parts.contains(key)).collect())
    }
}
