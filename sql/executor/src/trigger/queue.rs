//! Queues of AFTER triggers: that of one statement, and the log of a transaction's deferred ones. An event holds copies of its rows.
//! Events and transition tables go to temporary files beyond `work_mem`.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::OpenStatement;
use alluvium_catalog::{Oid, TriggerEvent};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::{EvalContext, FunctionRows, Volatility};
use alluvium_types::{Datum, Row};

use super::{RowLocators, TriggerCall, Triggers};
use crate::ExecContext;
use crate::spill::{RowBuffer, RowPosition};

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

/// The AFTER triggers of a statement and of its referential actions.
pub struct AfterTriggers {
    eval: Arc<EvalContext>,
    limit_bytes: usize,
    space: Arc<SpillSpace>,
    sources: Vec<Arc<Triggers>>,
    /// The statement, if a trigger function is not volatile and will read through it.
    statement: Option<OpenStatement>,
    /// Events of row triggers: the source, the trigger's place in it, the two locators, then OLD and NEW.
    rows: RowBuffer,
    /// Events of statement triggers: the number of row events before it, the source and the trigger's place.
    statements: Vec<(usize, usize, usize)>,
    /// The kinds of changes whose BEFORE triggers have run for the statement.
    begun: Vec<(Oid, TriggerEvent)>,
    transitions: Vec<((Oid, TriggerEvent), TransitionTables)>,
}

/// The locators, OLD and NEW of an event.
type EventRows<'a> = (RowLocators, Option<&'a [Datum]>, Option<&'a [Datum]>);

fn split(event: TriggerEvent, values: &[Datum]) -> Result<EventRows<'_>> {
    let (locators, values) = values.split_first_chunk::<2>().ok_or_else(damaged)?;
    let (old, new) = match event {
        TriggerEvent::Insert => (None, Some(values)),
        TriggerEvent::Delete => (Some(values), None),
        TriggerEvent::Update => (Some(&values[..values.len() / 2]), Some(&values[values.len() / 2..])),
        TriggerEvent::Truncate => (None, None),
    };
    Ok((RowLocators(locators.clone()), old, new))
}

fn damaged() -> SqlError {
    SqlError::internal("a queued trigger event is damaged")
}

impl AfterTriggers {
    pub(crate) fn new(exec: &ExecContext) -> Self {
        let (limit_bytes, space) = (exec.work_mem_bytes, &exec.spill_space);
        Self {
            eval: exec.eval.clone(),
            limit_bytes,
            space: space.clone(),
            sources: Vec::new(),
            statement: None,
            rows: RowBuffer::new(limit_bytes, space),
            statements: Vec::new(),
            begun: Vec::new(),
            transitions: Vec::new(),
        }
    }

    fn source(&mut self, triggers: &Arc<Triggers>, exec: &ExecContext) -> Result<usize> {
        // Each referential action may have a plan of its own.
        let is_same = |known: &Arc<Triggers>| {
            let places =
                |triggers: &Triggers| triggers.list.iter().map(|one| (one.position, one.event)).collect::<Vec<_>>();
            Arc::ptr_eq(known, triggers)
                || Arc::ptr_eq(&known.table, &triggers.table) && places(known) == places(triggers)
        };
        if let Some(known) = self.sources.iter().position(is_same) {
            return Ok(known);
        }
        let mut functions =
            triggers.list.iter().filter_map(|one| exec.catalog.function(triggers.definition(one).function));
        if self.statement.is_none() && functions.any(|function| function.volatility != Volatility::Volatile) {
            self.statement = Some(exec.statement.hold()?);
        }
        self.sources.push(triggers.clone());
        Ok(self.sources.len() - 1)
    }

    /// Notes that a kind of change of a table begins. False if it has begun before.
    pub(super) fn begin(&mut self, table: Oid, event: TriggerEvent) -> bool {
        let is_first = !self.begun.contains(&(table, event));
        self.begun.extend(is_first.then_some((table, event)));
        is_first
    }

    pub(super) fn push_row(
        &mut self,
        triggers: &Arc<Triggers>,
        at: usize,
        values: impl Iterator<Item = Datum>,
        exec: &ExecContext,
    ) -> Result<()> {
        let head = [Datum::Oid(self.source(triggers, exec)? as u32), Datum::Oid(at as u32)];
        self.rows.push(head.into_iter().chain(values).collect())
    }

    /// A statement trigger fires once, after the last part of the statement that has queued it.
    pub(super) fn push_statement(&mut self, triggers: &Arc<Triggers>, at: usize, exec: &ExecContext) -> Result<()> {
        let identity =
            |triggers: &Triggers, at: usize| (triggers.definition(&triggers.list[at]).oid, triggers.list[at].event);
        let source = self.source(triggers, exec)?;
        self.statements.retain(|(_, known, place)| identity(&self.sources[*known], *place) != identity(triggers, at));
        self.statements.push((self.rows.len(), source, at));
        Ok(())
    }

    fn transition(&mut self, key: (Oid, TriggerEvent)) -> &mut TransitionTables {
        let at = self.transitions.iter().position(|(known, _)| *known == key).unwrap_or_else(|| {
            let rows = [(); 2].map(|()| RowBuffer::new(self.limit_bytes, &self.space));
            self.transitions.push((key, TransitionTables { rows }));
            self.transitions.len() - 1
        });
        &mut self.transitions[at].1
    }

    pub(super) fn capture(&mut self, table: Oid, event: TriggerEvent, is_new: bool, row: Row) -> Result<()> {
        self.transition((table, event)).rows[usize::from(is_new)].push(row)
    }

    /// The tables whose triggers are queued.
    pub fn tables(&self) -> impl Iterator<Item = Oid> + '_ {
        self.sources.iter().map(|source| source.table.oid)
    }

    /// Hands each event to `fire`, in order.
    pub fn run(mut self, fire: &mut dyn FnMut(&TriggerCall<'_>) -> Result<()>) -> Result<()> {
        let sources = std::mem::take(&mut self.sources);
        for source in &sources {
            for trigger in source.list.iter().filter(|trigger| source.definition(trigger).has_transition()) {
                // It exists even if no row has changed.
                self.transition((source.table.oid, trigger.event));
            }
        }
        let transitions: Vec<_> = self.transitions.into_iter().map(|(key, tables)| (key, Arc::new(tables))).collect();
        let (eval, statement) = (&self.eval, self.statement.as_deref());
        let mut fire = |source: usize, at: usize, values: Option<&[Datum]>| {
            let source = sources.get(source).ok_or_else(damaged)?;
            let compiled = source.list.get(at).ok_or_else(damaged)?;
            let (table, row_type, event) = (&*source.table, &source.row_type, compiled.event);
            let (locators, old, new) = values.map(|values| split(event, values)).transpose()?.unwrap_or_default();
            let transition = transitions.iter().find(|(key, _)| *key == (table.oid, event)).map(|(_, tables)| tables);
            fire(&TriggerCall {
                table,
                row_type,
                trigger: source.definition(compiled),
                event,
                old,
                new,
                locators: &locators,
                transition,
                eval,
                statement,
            })
        };
        let (mut position, mut row) = (RowPosition::default(), Row::new());
        let mut statements = self.statements.iter().peekable();
        for number in 0.. {
            while let Some((_, source, at)) = statements.next_if(|(before, ..)| *before == number) {
                fire(*source, *at, None)?;
            }
            if !position.next(&self.rows, &mut row)? {
                break;
            }
            let [Datum::Oid(source), Datum::Oid(at), values @ ..] = row.as_slice() else { return Err(damaged()) };
            fire(*source as usize, *at as usize, Some(values))?;
        }
        Ok(())
    }
}

/// The events of deferred triggers, in the order in which they occurred.
pub struct EventLog {
    /// The table, the trigger and the kind of change, the two locators, then OLD and NEW.
    rows: RowBuffer,
}

/// A reader of an [`EventLog`], with the event that it has read last. The log may grow meanwhile.
#[derive(Default)]
pub struct DeferredEvent {
    position: RowPosition,
    row: Row,
}

impl EventLog {
    /// An empty log, which keeps at most `limit_bytes` in memory.
    pub fn new(limit_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        Self { rows: RowBuffer::new(limit_bytes, space) }
    }

    /// The number of events.
    pub fn count(&self) -> usize {
        self.rows.len()
    }

    /// Forgets all but the first events.
    pub fn truncate(&mut self, count: usize) {
        self.rows.truncate(count);
    }

    /// Appends the event of a row trigger.
    pub fn push(&mut self, call: &TriggerCall<'_>) -> Result<()> {
        let head = [call.table.oid, call.trigger.oid, call.event as u32].map(Datum::Oid);
        let values = call.locators.0.iter().chain(call.old.into_iter().chain(call.new).flatten());
        self.rows.push(head.into_iter().chain(values.cloned()).collect())
    }

    /// Reads the next event, and returns its table and its trigger.
    pub fn next(&self, event: &mut DeferredEvent) -> Result<Option<(Oid, Oid)>> {
        if !event.position.next(&self.rows, &mut event.row)? {
            return Ok(None);
        }
        let [Datum::Oid(table), Datum::Oid(trigger), ..] = event.row.as_slice() else { return Err(damaged()) };
        Ok(Some((*table, *trigger)))
    }
}

impl DeferredEvent {
    /// The kind of change, with the locators, OLD and NEW.
    pub fn change(&self) -> Result<(TriggerEvent, EventRows<'_>)> {
        let [_, _, Datum::Oid(kind), values @ ..] = self.row.as_slice() else { return Err(damaged()) };
        let events = [TriggerEvent::Insert, TriggerEvent::Delete, TriggerEvent::Update];
        let event = events.into_iter().find(|event| *event as u32 == *kind).ok_or_else(damaged)?;
        Ok((event, split(event, values)?))
    }
}
