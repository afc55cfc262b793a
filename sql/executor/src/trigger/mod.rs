//! Triggers of the table that a statement writes. The [`StatementRunner`](super::StatementRunner) calls their functions.
//!
//! BEFORE and INSTEAD OF triggers run at once, nested in the statement. They see the rows that it has written so far. AFTER triggers
//! are queued with their rows as [events](crate::events).

mod builtin;
mod system_columns;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Statement;
use alluvium_catalog::{Table, Trigger, TriggerEvent, TriggerTiming};
use alluvium_planner::plan::PlannedTrigger;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row, RowType};
pub use builtin::call_builtin_trigger;
pub use system_columns::{RowLocators, SystemColumn};

use super::{CompiledExpr, Context};
use crate::events::{TransitionTables, Turn};
use crate::row_writer::RowChange;
use crate::table::BuiltInCalls;

/// One call of a trigger function. Rows have no dropped columns.
pub struct TriggerCall<'a> {
    /// The table, or the view represented as a table.
    pub table: &'a Table,
    pub row_type: &'a Arc<RowType>,
    pub trigger: &'a Trigger,
    /// The kind of change that fires the trigger.
    pub event: TriggerEvent,
    /// OLD.
    pub old: Option<&'a [Datum]>,
    /// NEW.
    pub new: Option<&'a [Datum]>,
    /// The row keys and versions of OLD and NEW.
    pub locators: &'a RowLocators,
    /// All rows that the statement has changed, if a trigger has asked for them.
    pub transition: Option<&'a Arc<TransitionTables>>,
    /// The context of the statement.
    pub eval: &'a Arc<EvalContext>,
    /// The statement whose view of the data a STABLE function uses. It is `None` for a deferred trigger and for
    /// TRUNCATE.
    pub statement: Option<&'a Statement>,
}

/// The compiled triggers of a [`ResultRelation`](alluvium_planner::plan::ResultRelation). Executions share them.
pub(crate) struct Triggers {
    pub(crate) table: Arc<Table>,
    pub(crate) row_type: Arc<RowType>,
    /// Whether the table has dropped or virtual columns, whose values a trigger does not see.
    has_hidden_values: bool,
    list: Vec<CompiledTrigger>,
}

struct CompiledTrigger {
    position: usize,
    event: TriggerEvent,
    turn: Turn,
    condition: Option<CompiledExpr>,
    /// The built-in calls in the WHEN condition.
    calls: BuiltInCalls,
}

impl Triggers {
    /// Creates the compiled triggers of a table. `conditions` are the WHEN conditions of the `planned` triggers.
    pub(super) fn new(table: &Arc<Table>, planned: &[PlannedTrigger], conditions: Vec<Option<CompiledExpr>>) -> Self {
        let compiled = |(planned, condition): (&PlannedTrigger, _)| CompiledTrigger {
            position: planned.position,
            event: planned.event,
            turn: Turn::of(&table.triggers[planned.position].name),
            condition,
            calls: BuiltInCalls::of(&planned.condition),
        };
        Self {
            table: table.clone(),
            row_type: table.row_type(),
            has_hidden_values: table.columns.iter().any(|column| column.dropped || column.is_virtual),
            list: planned.iter().zip(conditions).map(compiled).collect(),
        }
    }

    fn definition(&self, trigger: &CompiledTrigger) -> &Trigger {
        &self.table.triggers[trigger.position]
    }

    /// Returns the row or statement triggers for an event. `after` selects the AFTER triggers, or else all others.
    fn of(&self, event: TriggerEvent, after: bool, for_each_row: bool) -> impl Iterator<Item = &CompiledTrigger> {
        self.list.iter().filter(move |trigger| {
            let definition = self.definition(trigger);
            trigger.event == event
                && (definition.timing == TriggerTiming::After) == after
                && definition.for_each_row == for_each_row
        })
    }

    /// Whether a trigger runs before each row is changed.
    pub(super) fn precede_rows(&self, event: TriggerEvent) -> bool {
        self.of(event, false, true).next().is_some()
    }

    /// Whether the WHEN condition holds.
    fn holds(
        &self,
        trigger: &CompiledTrigger,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        cx: &Context,
    ) -> Result<bool> {
        let Some(condition) = &trigger.condition else { return Ok(true) };
        trigger.calls.require(cx.eval())?;
        // A condition does not read a row that its event lacks, so the other one can fill its place.
        let both = [old.or(new).unwrap_or_default(), new.or(old).unwrap_or_default()].concat();
        Ok(condition.logic(&both, cx)? == Some(true))
    }

    /// The values of a table row without those of dropped columns. As in PostgreSQL, virtual columns are NULL.
    fn live<'a>(&'a self, row: &'a [Datum]) -> impl Iterator<Item = Datum> + 'a {
        self.table.live_columns().map(|(at, column)| if column.is_virtual { Datum::Null } else { row[at].clone() })
    }

    fn call(
        &self,
        trigger: &CompiledTrigger,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        locators: &RowLocators,
        cx: &Context,
    ) -> Result<Option<Row>> {
        let narrowed =
            |row: Option<&[Datum]>| row.filter(|_| self.has_hidden_values).map(|row| self.live(row).collect::<Row>());
        let live_old = narrowed(old);
        let live_new = narrowed(new);
        let call = TriggerCall {
            table: &self.table,
            row_type: &self.row_type,
            trigger: self.definition(trigger),
            event: trigger.event,
            old: live_old.as_deref().or(old),
            new: live_new.as_deref().or(new),
            locators,
            transition: None,
            eval: &cx.exec().eval,
            statement: Some(cx.statement()),
        };
        let runner = cx.exec().runner.clone().ok_or_else(|| SqlError::internal("triggers need a session"))?;
        let returned = runner.call_trigger(&call)?;
        cx.note_trigger_call();
        Ok(returned)
    }

    /// Runs the BEFORE or INSTEAD OF triggers of a row. Each may replace `new`. False if one of them skips the row.
    pub(super) fn before_row(
        &self,
        event: TriggerEvent,
        old: Option<&[Datum]>,
        mut new: Option<&mut [Datum]>,
        locators: &RowLocators,
        cx: &Context,
    ) -> Result<bool> {
        for trigger in self.of(event, false, true) {
            if !self.holds(trigger, old, new.as_deref(), cx)? {
                continue;
            }
            let Some(returned) = self.call(trigger, old, new.as_deref(), locators, cx)? else { return Ok(false) };
            if let Some(new) = &mut new {
                self.table.live_columns().zip(returned).for_each(|((at, _), value)| new[at] = value);
            }
        }
        Ok(true)
    }

    /// Queues the AFTER triggers of a changed row that fire at position `turn` among the row's constraint checks.
    pub(super) fn after_row(&self, change: &RowChange<'_>, turn: Turn, cx: &Context) -> Result<()> {
        let event = change.event();
        let old = change.old_values();
        let new = change.new_values();
        for trigger in self.of(event, true, true).filter(|trigger| trigger.turn == turn) {
            if self.holds(trigger, old, new, cx)? {
                let rows = old.into_iter().chain(new).flat_map(|row| self.live(row));
                let values = change.locators().0.into_iter().chain(rows).collect();
                cx.events().push_trigger(self, trigger.position, event, values, cx.exec())?;
            }
        }
        Ok(())
    }

    /// Adds a changed row to the transition tables that triggers have asked for.
    pub(super) fn capture(
        &self,
        event: TriggerEvent,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        cx: &Context,
    ) -> Result<()> {
        let triggers =
            || self.list.iter().filter(|trigger| trigger.event == event).map(|trigger| self.definition(trigger));
        let old = old.filter(|_| triggers().any(|trigger| trigger.old_table.is_some()));
        let new = new.filter(|_| triggers().any(|trigger| trigger.new_table.is_some()));
        for (is_new, row) in [(false, old), (true, new)] {
            if let Some(row) = row {
                cx.events().capture(self, event, is_new, self.live(row).collect(), cx.exec())?;
            }
        }
        Ok(())
    }

    /// The events that have statement triggers, in the order in which they begin.
    fn statement_events(&self) -> Vec<TriggerEvent> {
        let triggers = self.list.iter().filter(|trigger| !self.definition(trigger).for_each_row);
        let mut events: Vec<_> = triggers.map(|trigger| trigger.event).collect();
        events.dedup();
        events
    }

    /// Runs the BEFORE triggers of the statement. All parts of a statement and its referential actions count as one.
    pub(super) fn before_statement(&self, cx: &Context) -> Result<()> {
        for event in self.statement_events() {
            let is_first = cx.events().begin(self, event, cx.exec());
            for trigger in self.of(event, false, false) {
                if is_first && self.holds(trigger, None, None, cx)? {
                    self.call(trigger, None, None, &RowLocators::default(), cx)?;
                }
            }
        }
        Ok(())
    }

    /// Queues the AFTER triggers of the statement.
    pub(super) fn after_statement(&self, cx: &Context) -> Result<()> {
        for event in self.statement_events().into_iter().rev() {
            for trigger in self.of(event, true, false) {
                if self.holds(trigger, None, None, cx)? {
                    cx.events().push_trigger(self, trigger.position, event, Row::new(), cx.exec())?;
                }
            }
        }
        Ok(())
    }
}
