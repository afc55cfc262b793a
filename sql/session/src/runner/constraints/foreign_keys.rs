//! Referential actions: the effect of a deleted or changed key on the rows that refer to it.
//!
//! As in Postgres, each action is a statement of its own. It sees every commit so far, and privileges are not checked.
//! Actions run after the statement that removed the keys, in the order of its [events](alluvium_executor::events); the events that
//! they cause come last. An error of an action is an error of the first statement.
//!
//! No other transaction can have added a reference meanwhile. Its check locks the referenced row (`table::foreign_key`), and this
//! transaction holds the row of every key that it has removed.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{StatementMode, TableLockMode, WaitPolicy};
use alluvium_catalog::{Catalog, ForeignKeyAction, Oid};
use alluvium_executor::Execution;
use alluvium_executor::events::{StatementEvents, TakenKey, action_statement, wanted_values};
use alluvium_executor::table::{ForeignKeyAccess, KeyPlace, RunContext};
use alluvium_plpgsql::CallSite;
use alluvium_types::functions::EvalContext;
use alluvium_types::range::Ranges;
use alluvium_types::{DataType, Datum, Row};

use crate::runner::timing::NestedTiming;
use crate::runner::{Frame, Runner};

/// The state that consecutive referential actions share.
#[derive(Default)]
pub(super) struct ActionState {
    /// Whether one of the actions has waited for all commits so far. A commit that was made during the wait for a key
    /// may not be durable yet.
    pub(super) has_seen_newest: bool,
    /// The queue to which the actions add their events.
    pub(super) events: Option<Box<StatementEvents>>,
}

impl Runner {
    /// Runs a referential action for a removed key. For the key of a new reference, fails with 23503 if the key is
    /// missing and a row refers to it.
    pub(super) fn follow_key(
        &self,
        key: &TakenKey,
        action: ForeignKeyAction,
        eval: &Arc<EvalContext>,
        state: &mut ActionState,
    ) -> Result<()> {
        // The statement's own lock is taken first, so that the table and its columns keep their names and types.
        let only_reads = matches!(action, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict);
        let mode = if only_reads { TableLockMode::RowShare } else { TableLockMode::RowExclusive };
        let lock_key = self.context.lock_space | u64::from(key.constraint.child().oid);
        self.transaction.lock_table(lock_key, mode, WaitPolicy::Block)?;
        let retyped = self.with_present_types(key, eval)?;
        let key = retyped.as_ref().unwrap_or(key);
        let Some((mut old, types)) = wanted_values(&key.constraint, &key.old, eval) else { return Ok(()) };
        if key.constraint.constraint().has_period {
            for period in self.lacking_periods(key, eval)? {
                *old.last_mut().expect("a key has columns") = period;
                state.has_seen_newest = false;
                self.act_on_referring(key, action, old.clone(), types.clone(), eval, state)?;
            }
            return Ok(());
        }
        if action == ForeignKeyAction::NoAction && !key.is_new_reference && self.has_row(key, eval)? {
            return Ok(());
        }
        self.act_on_referring(key, action, old, types, eval, state)
    }

    /// Returns the key under the present definition of the referencing table, if its columns have got other types since the event was
    /// queued. The table must be locked. A wider column can hold a reference that the former type could not.
    fn with_present_types(&self, key: &TakenKey, eval: &EvalContext) -> Result<Option<TakenKey>> {
        let known = &key.constraint;
        let catalog = self.context.catalog()?;
        let Some(child) = catalog.table(known.child().oid) else { return Ok(None) };
        let Some(own) = child.foreign_keys.iter().find(|own| own.oid == known.constraint().oid) else {
            return Ok(None);
        };
        if own.columns.iter().map(|at| child.columns[*at].data_type).eq(known.child_types()) {
            return Ok(None);
        }
        let parent = catalog.table(own.parent).unwrap_or(known.parent());
        let constraint = Arc::new(ForeignKeyAccess::new(own, child, parent, eval)?);
        Ok(Some(TakenKey {
            constraint,
            is_new_reference: key.is_new_reference,
            old: key.old.clone(),
            new: key.new.clone(),
        }))
    }

    /// Returns the periods of a removed key that no referencing row may overlap. For the key of a new reference,
    /// returns the reference's own period unless it is now covered.
    fn lacking_periods(&self, key: &TakenKey, eval: &EvalContext) -> Result<Vec<Datum>> {
        let statement = self.transaction.begin_query()?;
        let (work_mem_bytes, spill_space) = self.context.work_space();
        let table = key.constraint.parent();
        let on_entry = &|| Ok(());
        let context =
            RunContext { statement: &statement, table, eval, work_mem_bytes, spill_space: &spill_space, on_entry };
        let reference = key.constraint.period_reference(&key.old, |table| self.open_referenced(table), &context)?;
        let lacking = if key.is_new_reference {
            let is_covered = reference.is_covered(&context)?;
            key.old.last().filter(|_| !is_covered).cloned().into_iter().collect()
        } else {
            let Ranges { subtype, spans } = reference.newest_gaps(&context)?;
            spans.into_iter().map(|span| Datum::Range(Ranges::new(subtype, vec![span]).into())).collect()
        };
        statement.finish();
        Ok(lacking)
    }

    /// Runs the statement of a referential action on the rows that have these values, of these types, in the
    /// referencing columns.
    fn act_on_referring(
        &self,
        key: &TakenKey,
        action: ForeignKeyAction,
        old: Vec<Datum>,
        types: Vec<DataType>,
        eval: &Arc<EvalContext>,
        state: &mut ActionState,
    ) -> Result<()> {
        let only_reads = matches!(action, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict);
        let missing = key.is_new_reference.then(|| old.clone());
        let mut values = old;
        let mut types = types;
        if let (ForeignKeyAction::Cascade, Some(new)) = (action, &key.new) {
            types.extend(key.constraint.parent_types());
            values.extend(new.iter().cloned());
        }
        // The loop repeats if the table's schema has been renamed, and another relation has taken the table's name.
        let (child, text, prepared, plan) = loop {
            // The table as it is called now; dropped meanwhile, it has no rows that refer to anything.
            let catalog = self.context.catalog()?;
            let Some(child) = catalog.table(key.constraint.child().oid) else { return Ok(()) };
            // A key that was dropped or switched off during the wait for the lock must not change any row.
            if !child.foreign_keys.iter().any(|own| own.oid == key.constraint.constraint().oid && !own.not_enforced) {
                return Ok(());
            }
            let text = action_statement(child, key, action, &catalog);
            let prepared = self.prepare_unchecked(&text, &types)?;
            if let Some(plan) = self.locked_plan_on(&[child.oid], &prepared, &values)? {
                break (Arc::clone(child), text, prepared, plan);
            }
            if Arc::ptr_eq(&catalog, &self.context.catalog()?) {
                return Err(SqlError::internal(format!("a referential action uses another relation: {text}")));
            }
            self.context.interrupt.check()?;
        };
        let transaction = &self.transaction;
        // REPEATABLE READ would return to the snapshot of the transaction.
        let newest = !state.has_seen_newest || !transaction.options().isolation.is_by_statement();
        state.has_seen_newest |= !child.tree.is_temporary();
        let statement =
            transaction.begin(if newest { StatementMode::at_newest_of(child.tree) } else { StatementMode::Write })?;
        // The search for rows that refer to a missing key can find only the transaction's own.
        if !key.is_new_reference {
            statement.record_reads();
        }
        let context = self.exec_context(statement.handle(), values.into(), eval.clone())?;
        let mut execution = Execution::open(&plan.compiled, context)?;
        let mut timing = NestedTiming::new(&self.context, || prepared.shaped().clone());
        if only_reads {
            if NestedTiming::measure(&mut timing, || execution.next(&mut Row::new()))? {
                if key.is_new_reference
                    && let Some(bytes) = key.constraint.key_of_values(&key.old)?
                {
                    self.place(key, &bytes, eval)?.check_concurrent_removal(&**transaction)?;
                }
                return Err(match missing {
                    Some(values) => key.constraint.missing_key(&values, eval),
                    None => key.constraint.still_referenced(&key.old, action == ForeignKeyAction::Restrict, eval),
                });
            }
        } else {
            // The table's defaults and checks run with the rights of its owner.
            let frame = Frame { role: Some(child.owner), site: CallSite::Statement(text.into()) };
            execution.continue_events(state.events.take().expect("an action that writes is not deferred"));
            let run = || self.as_internal_trigger(child.oid, || self.in_frame(frame, || execution.run()));
            let rows = NestedTiming::measure(&mut timing, run)?;
            timing.iter_mut().for_each(|timing| timing.call.rows = rows);
            state.events = execution.into_events();
        }
        statement.finish();
        Ok(())
    }

    /// Locks a referenced table or partition, and returns the catalog to read it by.
    fn open_referenced(&self, table: Oid) -> Result<Arc<Catalog>> {
        self.transaction.lock_table(
            self.context.lock_space | u64::from(table),
            TableLockMode::RowShare,
            WaitPolicy::Block,
        )?;
        self.context.catalog()
    }

    /// Returns the location at which to look up the referenced key with these bytes.
    pub(super) fn place<'a>(&self, key: &TakenKey, bytes: &'a [u8], eval: &EvalContext) -> Result<KeyPlace<'a>> {
        let open = |table| self.open_referenced(table);
        key.constraint.place(bytes, || Some(key.old.clone()), open, eval)
    }

    /// Returns whether a row of the referenced table currently has the key. If so, that row is locked.
    fn has_row(&self, key: &TakenKey, eval: &EvalContext) -> Result<bool> {
        let transaction = &self.transaction;
        match key.constraint.key_of_values(&key.old)? {
            Some(bytes) => self.place(key, &bytes, eval)?.lock_later(transaction),
            None => Ok(false),
        }
    }
}
