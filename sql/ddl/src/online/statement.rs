//! The course of a whole schema change: online if its tables are large and nothing prevents that, and otherwise blocking.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Relation, Table};
use alluvium_storage::TreeId;
use alluvium_syntax::ast::{self, ConstraintKind, Ddl, ObjectKind, ReindexScope, TableAction};

use super::catch_up::CatchUp;
use super::plan::Plan;
use super::policy::Policy;
use super::premises;
use super::rehearsal::{Actions, Rehearsal};
use super::row_function::Counters;
use super::submit::{Requests, Stage};
use crate::transaction::{DdlTransaction, qualified};
use crate::{CommandTag, dispatch_and_collect};

/// The number of times that a statement starts its work online. If both attempts have to give up, it blocks.
const MAX_ONLINE_ATTEMPTS: u32 = 2;
/// The lock that keeps the definition of a table as it is, and stops neither readers nor writers.
const WEAK: TableLockMode = TableLockMode::ShareUpdateExclusive;

/// A statement whose work is planned.
pub(crate) struct Subject<'s> {
    /// The name in the progress views.
    pub command: &'static str,
    /// The relations that the statement names.
    names: Vec<&'s ast::QualifiedName>,
}

impl<'s> Subject<'s> {
    /// Returns `None` for the statements that cannot be rehearsed, because they commit or scan tables by themselves.
    pub fn of(statement: &'s Ddl) -> Option<Self> {
        let (command, first) = match statement {
            _ if crate::forbidden_in_block(statement).is_some() => return None,
            Ddl::AlterTable(alter) => ("ALTER TABLE", &alter.relation.name),
            Ddl::CreateIndex(create) => ("CREATE INDEX", &create.table.name),
            Ddl::Reindex(reindex) if matches!(reindex.scope, ReindexScope::Index | ReindexScope::Table) => {
                ("REINDEX", reindex.name.as_ref()?)
            }
            // The changes of other transactions could not be followed, because the rows get new keys.
            Ddl::Cluster(cluster) if crate::tables::reencode::reencodes(cluster) => return None,
            Ddl::Cluster(cluster) => ("CLUSTER", cluster.table.as_ref()?),
            _ => return None,
        };
        let mut names = vec![first];
        let Ddl::AlterTable(alter) = statement else { return Some(Self { command, names }) };
        for action in &alter.actions {
            match action {
                TableAction::DetachPartition { .. } => return None,
                TableAction::AttachPartition { name, .. } => names.push(name),
                TableAction::AddConstraint(constraint) => {
                    if let ConstraintKind::ForeignKey(key) = &constraint.kind {
                        names.push(&key.parent);
                    }
                }
                _ => {}
            }
        }
        Some(Self { command, names })
    }

    /// Returns the tables whose size decides how the statement runs. The statement itself reports a wrong name.
    pub fn tables(&self, work: &DdlTransaction<'_>) -> Vec<Arc<Table>> {
        let find = |name: &&ast::QualifiedName| match work.find(&qualified(name, work).ok()?).ok()?? {
            Relation::Table(table) => Some(table),
            Relation::Index(index) => Some(index.table),
            _ => None,
        };
        let mut tables: Vec<_> = self.names.iter().filter_map(find).collect();
        // The change of a referenced column locks and checks the referencing tables.
        if let Some(oid) = tables.first().filter(|_| self.command == "ALTER TABLE").map(|table| table.oid) {
            tables.extend(work.catalog.references_to(oid).into_iter().map(|(child, _)| Arc::clone(child)));
        }
        tables
    }
}

impl DdlTransaction<'_> {
    /// Runs any statement, in the way that disturbs the users of large tables least.
    pub fn run_statement(&mut self, statement: &Ddl) -> Result<CommandTag> {
        let actions = |work: &mut DdlTransaction<'_>| dispatch_and_collect(statement, work).map(drop);
        let may_lock_several = match statement {
            Ddl::Drop(drop) => matches!(drop.kind, ObjectKind::Table | ObjectKind::Index | ObjectKind::Trigger),
            _ => {
                matches!(statement, Ddl::AlterTable(_) | Ddl::CreateTable(_) | Ddl::CreateTrigger(_) | Ddl::Truncate(_))
            }
        };
        match Subject::of(statement) {
            Some(subject) => self.change_schema(subject.command, &subject.tables(self), &actions)?,
            None if may_lock_several && crate::forbidden_in_block(statement).is_none() => {
                self.lock_together(&actions)?
            }
            None => return dispatch_and_collect(statement, self),
        }
        // The catalog already names the new trees and constraints, so work that is left over would be lost silently.
        assert!(self.requests.plan.borrow().passes.is_empty(), "{} ends with outstanding work", statement.tag());
        Ok(CommandTag(statement.tag()))
    }

    /// Runs the actions of a statement on `tables`, and the work that they submit. The statement must have done nothing yet.
    pub fn change_schema(&mut self, command: &'static str, tables: &[Arc<Table>], actions: Actions<'_>) -> Result<()> {
        assert!(self.requests.stage == Stage::Immediate, "{command} begins inside another schema change");
        self.requests.command = Some(command);
        // A small table is read sooner than a rehearsal would end.
        if self.policy()? == Policy::Off || !self.has_large(tables)? {
            return self.block(actions);
        }
        self.context.transaction.interrupt().losing_deadlocks(|| self.change_large_tables(actions))
    }

    fn change_large_tables(&mut self, actions: Actions<'_>) -> Result<()> {
        for _ in 0..MAX_ONLINE_ATTEMPTS {
            let is_done = self.keep_if(|work| match work.attempt(actions, None) {
                // A user of the table waits for the weak lock. PostgreSQL would have let that user go first.
                Err(error) if error.state() == SqlState::DEADLOCK_DETECTED => Ok(false),
                outcome => outcome,
            })?;
            if is_done {
                return Ok(());
            }
            // The attempt has been undone with its locks, so the next one must not rely on what it has noted.
            self.requests = Requests { command: self.requests.command, ..Requests::default() };
        }
        let reason = "The statement has twice had to give way to the DDL of other sessions.";
        let is_done = self.attempt(actions, Some(reason))?;
        assert!(is_done, "a blocking attempt is never undone");
        Ok(())
    }

    /// Returns whether one of some tables is large.
    pub(super) fn has_large(&self, tables: &[Arc<Table>]) -> Result<bool> {
        tables.iter().try_fold(false, |found, table| Ok(found || self.is_large(table)?))
    }

    /// Runs a statement that takes its locks first.
    fn block(&mut self, actions: Actions<'_>) -> Result<()> {
        // An event trigger may read the tables between two actions.
        self.requests.stage = if self.has_rewrite_trigger() { Stage::Immediate } else { Stage::Blocking };
        actions(self)?;
        self.requests.stage = Stage::Immediate;
        self.run_submitted()
    }

    /// Runs a statement on large tables. Returns false if it must be undone and started again, which cannot happen if there is a
    /// `reason_to_block`.
    fn attempt(&mut self, actions: Actions<'_>, reason_to_block: Option<&str>) -> Result<bool> {
        // The plan counts only if it was made under the weak locks. Each repetition has taken at least one more of them.
        let mut held = BTreeSet::new();
        while let Some(mut rehearsal) = self.rehearse(actions, WEAK)? {
            let strong_locks = self.in_queueing_order(&rehearsal.strong_locks());
            let reason = rehearsal.obstacle.take().or(reason_to_block.map(str::to_owned));
            // The work cannot run online, there is none, or it stops no writer anyway. The statement then takes its locks first.
            if reason.is_some() || rehearsal.plan.passes.is_empty() || strong_locks.is_empty() {
                let scanned = rehearsal.plan.scanned_tables();
                if let Some(reason) = reason
                    && self.are_large(&scanned)?
                {
                    self.tell_of_blocking(scanned[0], reason)?;
                }
                match rehearsal.premises.session_function {
                    // A writer that passed the statement would have its rows judged by the state of this session.
                    Some(_) => strong_locks.iter().try_for_each(|(oid, mode)| self.lock_in_queue(*oid, *mode))?,
                    None => self.lock_yielding(&strong_locks, &mut ())?,
                }
                self.refresh()?;
                break;
            }
            let followed = rehearsal.plan.passes.iter().map(|pass| (pass.source.oid, WEAK));
            let wanted = rehearsal.locks.iter().map(|(oid, mode)| (*oid, WEAK.min(*mode))).chain(followed);
            let missing: Vec<_> = wanted.filter(|lock| held.insert(*lock)).collect();
            rehearsal.used.iter().try_for_each(|oid| self.lock(*oid, TableLockMode::AccessShare))?;
            // This rehearsal ran under all its weak locks, so its plan stays true.
            if missing.is_empty() {
                return self.follow(actions, rehearsal);
            }
            missing.into_iter().try_for_each(|(oid, mode)| self.lock(oid, mode))?;
        }
        self.block(actions).map(|()| true)
    }

    /// Does the rehearsed work beside other sessions, and then runs the statement. Returns false if the statement then needs other work.
    fn follow(&mut self, actions: Actions<'_>, rehearsal: Rehearsal) -> Result<bool> {
        // Without the weak lock, another session could change a source's definition or its tree between two rounds.
        let held = self.held_locks();
        for source in rehearsal.plan.passes.iter().map(|pass| &pass.source) {
            let is_locked = held.iter().any(|(oid, mode)| *oid == source.oid && *mode >= WEAK);
            assert!(is_locked, "table \"{}\" would be followed without a lock", source.name);
        }
        let _progress = self.report_plan(&rehearsal.plan)?;
        let outcome = self.work_until_locked(&rehearsal);
        // A function or a type has changed during the work. Neither the results nor an error in a row can be trusted.
        if premises::may_decide(&outcome) && !rehearsal.premises.hold_in(&*self.committed_catalog()?) {
            return Ok(false);
        }
        let (trees, counters) = outcome?;

        self.refresh()?;
        // An event trigger that was created meanwhile must not see the tables without their rows.
        if self.obstacle(&rehearsal.plan).is_some() {
            return Ok(false);
        }
        let before = Arc::clone(&self.catalog);
        self.requests.stage = Stage::Adoption;
        actions(self)?;
        self.requests.stage = Stage::Immediate;
        let plan = self.take_online_plan(&before)?;
        // The catalog has changed since the rehearsal in a way that the weak locks allow. The filled trees do not fit.
        if !plan.does_same_work(&rehearsal.plan) {
            return Ok(false);
        }
        self.advance_sequences(&plan, &rehearsal.plan, &counters)?;
        self.install_trees(plan, trees).map(|()| true)
    }

    /// Runs the passes until the statement has its locks. Returns the filled trees, and the positions of the new sequences.
    fn work_until_locked(&self, rehearsal: &Rehearsal) -> Result<(Vec<TreeId>, Counters)> {
        let mut catch_up = CatchUp::load(self, rehearsal.plan.clone(), Arc::clone(&rehearsal.catalog))?;
        catch_up.adopt_trees()?;
        self.lock_yielding(&rehearsal.strong_locks(), &mut catch_up)?;
        Ok((catch_up.trees, catch_up.counters))
    }

    /// Lets the sequences of added columns continue after the values that the passes have used.
    fn advance_sequences(&mut self, plan: &Plan, rehearsed: &Plan, counters: &Counters) -> Result<()> {
        let sequences = |plan: &Plan| -> Vec<_> {
            let computed = plan.passes.iter().flat_map(|pass| &pass.computed);
            computed.filter_map(|computed| Some(Arc::clone(&computed.counter.as_ref()?.0))).collect()
        };
        // The rehearsal's sequences were undone, so their counterparts have other OIDs. They correspond by position.
        assert_eq!(sequences(rehearsed).len(), sequences(plan).len(), "equal plans fill the same columns");
        let rehearsed_oids = sequences(rehearsed).into_iter().map(|sequence| sequence.oid);
        let created: BTreeMap<_, _> = rehearsed_oids.zip(sequences(plan)).collect();
        counters.0.iter().try_for_each(|(oid, position)| self.move_sequence(&created[oid], *position))
    }

    /// Replaces the empty trees that the statement has created by the filled ones.
    fn install_trees(&mut self, plan: Plan, filled: Vec<TreeId>) -> Result<()> {
        let mut filled = filled.into_iter();
        for mut pass in plan.passes.into_iter().filter(|pass| pass.is_rewrite() || !pass.indexes.is_empty()) {
            pass.replace_trees(|empty| {
                self.context.transaction.drop_tree(empty)?;
                filled.next().ok_or_else(|| SqlError::internal("an online change lacks a tree"))
            })?;
            self.put_table(Arc::unwrap_or_clone(pass.target))?;
        }
        assert!(filled.next().is_none(), "plans that do the same work have the same trees");
        self.next_step_at_newest()
    }
}
