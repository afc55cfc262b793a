//! [`StatementEvents`]: the queue of one statement and of its referential actions, with their transition tables.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::OpenStatement;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{ForeignKeyAction, Oid, Table, Trigger, TriggerEvent};
use alluvium_types::functions::{EvalContext, FunctionRows, Volatility};
use alluvium_types::{Row, RowType};

use super::{Event, EventLog, QueuedTrigger, TakenKey, damaged};
use crate::spill::{RowBuffer, RowPosition};
use crate::table::WrittenKey;
use crate::trigger::Triggers;
use crate::{ExecContext, TriggerCall};

/// The rows that a statement has changed in one table by one kind of change.
pub struct TransitionTables {
    /// The old rows, then the new ones.
    rows: [RowBuffer; 2],
}

impl TransitionTables {
    /// The old or the new rows.
    pub fn rows(self: Arc<Self>, new: bool) -> FunctionRows {
        let mut position = RowPosition::default();
        Box::new(std::iter::from_fn(move || {
            let mut row = Row::new();
            position.next(&self.rows[usize::from(new)], &mut row).map(|found| found.then_some(row)).transpose()
        }))
    }
}

/// The event queue of one statement and its referential actions, with their transition tables.
pub struct StatementEvents {
    log: EventLog,
    /// The keys to check for non-deferrable exclusion constraints. PostgreSQL checks these while it writes a row, so
    /// they run before all other queued events.
    exclusions: Option<EventLog>,
    groups: Vec<Group>,
    /// The number of event groups created so far. A group covers one kind of change to one table.
    group_count: u32,
    /// The statement, if a trigger function that is not volatile may read through it.
    statement: Option<OpenStatement>,
}

/// The changes of one kind to one table that count as one statement: they share transition tables, and fire each statement trigger once.
///
/// A group is closed when a trigger is given its transition tables. A later referential action then begins another, as in PostgreSQL.
struct Group {
    number: u32,
    table: Oid,
    row_type: Arc<RowType>,
    change: TriggerEvent,
    eval: Arc<EvalContext>,
    /// The group's transition tables. They are shared only after the group is closed.
    transition: Arc<TransitionTables>,
    /// Whether the BEFORE triggers for the statement have run.
    has_begun: bool,
    is_closed: bool,
    triggers: Vec<GroupTrigger>,
}

/// A trigger that has queued events. It keeps its own version of the table definition, because another trigger may add
/// or drop triggers.
struct GroupTrigger {
    table: Arc<Table>,
    position: usize,
    /// The number of this trigger's events that are still queued.
    pending: usize,
}

impl GroupTrigger {
    fn definition(&self) -> &Trigger {
        &self.table.triggers[self.position]
    }
}

impl Group {
    fn place_of(&self, trigger: Oid) -> Option<usize> {
        self.triggers.iter().position(|known| known.definition().oid == trigger)
    }
}

impl StatementEvents {
    pub(crate) fn new(exec: &ExecContext) -> Self {
        let log = EventLog::new(exec.work_mem_bytes, &exec.spill_space);
        Self { log, exclusions: None, groups: Vec::new(), group_count: 0, statement: None }
    }

    /// The events, including those that have run.
    pub fn log(&self) -> &EventLog {
        &self.log
    }

    pub(crate) fn log_mut(&mut self) -> &mut EventLog {
        &mut self.log
    }

    /// Adds a key of an exclusion constraint that is not deferrable.
    pub(crate) fn push_exclusion(&mut self, key: WrittenKey, exec: &ExecContext) -> Result<()> {
        let new = || EventLog::new(exec.work_mem_bytes, &exec.spill_space);
        self.exclusions.get_or_insert_with(new).push(Event::Unique(key))
    }

    /// Queues the check or the action for a referenced key that the statement has removed.
    pub(crate) fn push_removed_key(&mut self, key: TakenKey, exec: &ExecContext) -> Result<()> {
        // An action adds its AFTER triggers to this queue. They read through this statement, which will have finished by then.
        if self.statement.is_none() && !matches!(key.action(), ForeignKeyAction::NoAction | ForeignKeyAction::Restrict)
        {
            self.statement = Some(exec.statement.hold()?);
        }
        self.log.push(Event::RemovedKey(key))
    }

    /// Removes and returns the pending exclusion constraint checks. They must run before the events that were queued
    /// with them.
    pub fn take_exclusions(&mut self) -> Option<EventLog> {
        self.exclusions.take()
    }

    /// Returns the open group of trigger events for one kind of change to a table.
    fn group(&mut self, triggers: &Triggers, change: TriggerEvent, exec: &ExecContext) -> &mut Group {
        let is_open = |group: &Group| group.table == triggers.table.oid && group.change == change && !group.is_closed;
        let at = self.groups.iter().position(is_open).unwrap_or_else(|| {
            let rows = [(); 2].map(|()| RowBuffer::new(exec.work_mem_bytes, &exec.spill_space));
            self.group_count += 1;
            self.groups.push(Group {
                number: self.group_count,
                table: triggers.table.oid,
                row_type: triggers.row_type.clone(),
                change,
                eval: exec.eval.clone(),
                transition: Arc::new(TransitionTables { rows }),
                has_begun: false,
                is_closed: false,
                triggers: Vec::new(),
            });
            self.groups.len() - 1
        });
        &mut self.groups[at]
    }

    /// Notes that a kind of change of a table begins. False if it has begun before.
    pub(crate) fn begin(&mut self, triggers: &Triggers, change: TriggerEvent, exec: &ExecContext) -> bool {
        !std::mem::replace(&mut self.group(triggers, change, exec).has_begun, true)
    }

    /// Queues the trigger at a position among its table's. `values` are the locators, OLD and NEW, and are empty for a statement trigger.
    pub(crate) fn push_trigger(
        &mut self,
        triggers: &Triggers,
        position: usize,
        change: TriggerEvent,
        values: Row,
        exec: &ExecContext,
    ) -> Result<()> {
        let trigger = &triggers.table.triggers[position];
        let group = self.group(triggers, change, exec);
        let number = group.number;
        if let Some(at) = group.place_of(trigger.oid) {
            group.triggers[at].pending += 1;
        } else {
            group.triggers.push(GroupTrigger { table: triggers.table.clone(), position, pending: 1 });
            let function = exec.catalog.function(trigger.function);
            if self.statement.is_none() && function.is_some_and(|function| function.volatility != Volatility::Volatile)
            {
                self.statement = Some(exec.statement.hold()?);
            }
        }
        let table = triggers.table.oid;
        let role = exec.eval.caller()?.current_role();
        self.log.push(Event::Trigger(QueuedTrigger {
            table,
            trigger: trigger.oid,
            change,
            role,
            group: number,
            values,
        }))
    }

    /// Adds a row to the old or the new transition table.
    pub(crate) fn capture(
        &mut self,
        triggers: &Triggers,
        change: TriggerEvent,
        is_new: bool,
        row: Row,
        exec: &ExecContext,
    ) -> Result<()> {
        let tables = Arc::get_mut(&mut self.group(triggers, change, exec).transition);
        tables.expect("no trigger has read the tables of an open group").rows[usize::from(is_new)].push(row)
    }

    /// The tables that have triggers in the queue.
    pub fn tables(&self) -> impl Iterator<Item = Oid> + '_ {
        self.groups.iter().map(|group| group.table)
    }

    fn place_of(&self, queued: &QueuedTrigger) -> Result<usize> {
        self.groups.binary_search_by_key(&queued.group, |group| group.number).map_err(|_| damaged())
    }

    /// The definition of a trigger in the queue.
    pub fn definition(&self, queued: &QueuedTrigger) -> Result<&Trigger> {
        let group = &self.groups[self.place_of(queued)?];
        Ok(group.triggers[group.place_of(queued.trigger).ok_or_else(damaged)?].definition())
    }

    /// Passes the next queued trigger to `fire`. A statement trigger that was queued several times for the same group
    /// of changes fires only for the last event.
    pub fn take_trigger(
        &mut self,
        queued: &QueuedTrigger,
        fire: impl FnOnce(&TriggerCall<'_>) -> Result<()>,
    ) -> Result<()> {
        let at = self.place_of(queued)?;
        let group = &mut self.groups[at];
        let place = group.place_of(queued.trigger).ok_or_else(damaged)?;
        group.triggers[place].pending -= 1;
        let known = &group.triggers[place];
        let trigger = known.definition();
        if trigger.for_each_row || known.pending == 0 {
            group.is_closed |= trigger.has_transition();
            let (locators, old, new) = queued.rows()?;
            fire(&TriggerCall {
                table: &known.table,
                row_type: &group.row_type,
                trigger,
                event: queued.change,
                old,
                new,
                locators: &locators,
                transition: trigger.has_transition().then_some(&group.transition),
                eval: &group.eval,
                statement: self.statement.as_deref(),
            })?;
        }
        // A chain of cascades can close a group for each of its rows.
        if group.is_closed && group.triggers.iter().all(|known| known.pending == 0) {
            self.groups.remove(at);
        }
        Ok(())
    }
}
