//! Referential actions: the effect of a deleted or changed key on the rows that refer to it.
//!
//! As in Postgres, each action is a statement of its own. It sees every commit so far, and privileges are not checked.
//! Actions run after the statement that removed the keys, in the order of its [events](alluvium_executor::events); the events that
//! they cause come last. An error of an action is an error of the first statement.
//!
//! No other transaction can have added a reference meanwhile. Its check locks the referenced row (`table::foreign_key`), and this
//! transaction holds the row of every key that it has removed.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{StatementMode, TableLockMode, WaitPolicy};
use alluvium_catalog::{Catalog, ForeignKeyAction, Oid};
use alluvium_executor::Execution;
use alluvium_executor::events::{StatementEvents, TakenKey};
use alluvium_executor::table::{ForeignKeyAccess, KeyPlace, RunContext};
use alluvium_types::cast::cast;
use alluvium_types::functions::EvalContext;
use alluvium_types::range::Ranges;
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType, Datum, Row};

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
        let constraint = key.constraint.constraint();
        // The table as it is called now; dropped meanwhile, it has no rows that refer to anything.
        let catalog = self.context.catalog()?;
        let Some(child) = catalog.table(key.constraint.child().oid) else { return Ok(()) };
        // Children do not inherit a foreign key; partitions do.
        let only = if catalog.is_parent(child) && !child.is_partitioned() { "ONLY " } else { "" };
        let table = format!("{only}{}", catalog.qualified_name(child.schema, &child.name));
        let names: Vec<String> =
            constraint.columns.iter().map(|column| quote_identifier(&child.columns[*column].name)).collect();
        let text = statement(&table, &names, key, action, &catalog);
        let missing = key.is_new_reference.then(|| old.clone());
        let mut values = old;
        let mut types = types;
        if let (ForeignKeyAction::Cascade, Some(new)) = (action, &key.new) {
            types.extend(key.constraint.parent_types());
            values.extend(new.iter().cloned());
        }
        let prepared = self.prepare_unchecked(&text, &types)?;
        let transaction = &self.transaction;
        let plan = self.locked_plan(&prepared, &values)?;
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
        let mut execution = Execution::open(plan.compiled.clone(), context)?;
        let mut timing = NestedTiming::new(&self.context, || prepared.shaped().clone());
        if matches!(action, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict) {
            if NestedTiming::measure(&mut timing, || execution.next(&mut Row::new()))? {
                if key.is_new_reference
                    && let Some(bytes) = key.constraint.key_of_values(&key.old)?
                {
                    self.place(key, &bytes, eval)?.check_concurrent_removal(&**transaction)?;
                }
                return Err(match missing {
                    Some(values) => key.constraint.missing_key(&values, eval),
                    None => key.constraint.still_referenced(&key.old, eval),
                });
            }
        } else {
            // The table's defaults and checks run with the rights of its owner.
            let frame = Frame { role: Some(child.owner), context: &|| format!("SQL statement \"{text}\"") };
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

/// The values to look for in the referencing columns, with their types; `None`: no row can have them.
fn wanted_values(access: &ForeignKeyAccess, old: &[Datum], eval: &EvalContext) -> Option<(Vec<Datum>, Vec<DataType>)> {
    let integer = |data_type: DataType| matches!(data_type.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
    let pairs = access.parent_types().zip(access.child_types()).zip(old);
    pairs
        .map(|((parent, child), value)| {
            let parent = parent.with_modifier(-1);
            let child = child.with_modifier(-1);
            // The column's own type, so that an index on it serves.
            if integer(parent) && integer(child) {
                return cast(value, parent, child, false, eval).ok().map(|value| (value, child));
            }
            Some((value.clone(), parent))
        })
        .collect::<Option<Vec<_>>>()
        .map(|pairs| pairs.into_iter().unzip())
}

/// The cast that makes a referencing column compare as the referenced one does, which is how its value was looked up. Empty where
/// plain equality means the same, so that an index on the column serves.
fn cast_to_parent(types: (DataType, DataType)) -> String {
    use BaseType::{Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz, Varchar};
    let (child, parent) = types;
    let families: [&[BaseType]; 3] = [&[Int2, Int4, Int8], &[Text, Varchar], &[Date, Timestamp, Timestamptz]];
    let related = families.iter().any(|family| family.contains(&child.base) && family.contains(&parent.base));
    if child.same_type(parent) || related && !parent.array {
        return String::new();
    }
    format!("::pg_catalog.{}", parent.beneath().builtin_internal_name())
}

/// Returns the COLLATE clause that gives a referencing column the same equality as the referenced key.
fn collate_clause(access: &ForeignKeyAccess, at: usize, catalog: &Catalog) -> String {
    if !catalog.has_collations() {
        return String::new();
    }
    let key = access.constraint();
    let own = catalog.column_collation(&access.child().columns[key.columns[at]]).and_then(|oid| catalog.collation(oid));
    match access.nondeterministic_collation(key.parent_columns[at], catalog).and_then(|oid| catalog.collation(oid)) {
        Some(found) => format!(" COLLATE {}", catalog.qualified_name(found.schema, &found.name)),
        None if own.is_some_and(|own| !own.deterministic) => " COLLATE pg_catalog.\"C\"".to_owned(),
        None => String::new(),
    }
}

/// Returns the SQL text of a referential action. Its parameters are the old key, followed by the new key.
fn statement(table: &str, names: &[String], key: &TakenKey, action: ForeignKeyAction, catalog: &Catalog) -> String {
    let access = &*key.constraint;
    let update = key.new.is_some();
    let list = |between: &str, item: &dyn Fn(usize, &str) -> String| {
        names.iter().enumerate().map(|(at, name)| item(at, name)).collect::<Vec<_>>().join(between)
    };
    let casts: Vec<String> = access.child_types().zip(access.parent_types()).map(cast_to_parent).collect();
    let filter = list(" AND ", &|at, name| {
        let is_gap = access.constraint().has_period && at + 1 == names.len() && !key.is_new_reference;
        let operator = if is_gap { "&&" } else { "=" };
        format!(
            "{name}{} OPERATOR(pg_catalog.{operator}) ${}{}",
            casts[at],
            at + 1,
            collate_clause(access, at, catalog)
        )
    });
    let width = names.len();
    match action {
        ForeignKeyAction::NoAction | ForeignKeyAction::Restrict => {
            format!("SELECT 1 FROM {table} WHERE {filter} FOR KEY SHARE")
        }
        ForeignKeyAction::Cascade if !update => format!("DELETE FROM {table} WHERE {filter}"),
        ForeignKeyAction::Cascade => {
            let set = list(", ", &|at, name| format!("{name} = ${}", width + at + 1));
            format!("UPDATE {table} SET {set} WHERE {filter}")
        }
        ForeignKeyAction::SetNull | ForeignKeyAction::SetDefault => {
            let key = access.constraint();
            let value = if action == ForeignKeyAction::SetNull { "NULL" } else { "DEFAULT" };
            let is_set = |column: &usize| update || key.set_columns.is_empty() || key.set_columns.contains(column);
            let set = names.iter().zip(&key.columns).filter(|(_, column)| is_set(column));
            let set = set.map(|(name, _)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ");
            format!("UPDATE {table} SET {set} WHERE {filter}")
        }
    }
}
