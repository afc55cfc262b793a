//! Deferred constraints and triggers, which run at commit or by SET CONSTRAINTS … IMMEDIATE.
//!
//! Their [events](alluvium_executor::events) are appended to one log, and run in its order. SET CONSTRAINTS can pick some constraints, but
//! the events of one constraint stay in order. So a position for each constraint tells which events have run. ROLLBACK TO SAVEPOINT cuts
//! back the log and the positions: an event that has run since the savepoint runs again, because its effects and locks are undone.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Deferral, Oid};
use alluvium_executor::TriggerCall;
use alluvium_executor::events::{Event, EventLog, EventPosition, QueuedTrigger};
use alluvium_syntax::ast::QualifiedName;

use super::checks::{Checks, series_of};
use crate::SessionContext;
use crate::runner::Runner;

/// Deferred constraints of the running transaction.
#[derive(Default)]
pub(crate) struct Deferred {
    log: Option<Box<EventLog>>,
    /// The number of events at the beginning of the log that have all run.
    finished: usize,
    /// [Series](series_of) with the number of the log's events that are done for them. The last entry of a series counts.
    progress: Vec<(Oid, usize)>,
    /// The number of entries of `progress` that a savepoint may return to. They do not change.
    frozen: usize,
    /// Whether all constraints count as IMMEDIATE, whatever their mode.
    pub is_overridden: bool,
    /// The number of savepoints.
    savepoints: usize,
    /// SET CONSTRAINTS commands in order: the constraints (`None` for all), and whether they are deferred.
    modes: Vec<(Option<Vec<Oid>>, bool)>,
}

/// The state of [`Deferred`] before a savepoint.
#[derive(Clone, Copy)]
pub(crate) struct DeferredMark {
    savepoints: usize,
    modes: usize,
    events: usize,
    finished: usize,
    progress: usize,
    frozen: usize,
}

impl Deferred {
    /// Whether no event waits to be run.
    pub fn is_empty(&self) -> bool {
        self.finished == self.count()
    }

    fn count(&self) -> usize {
        self.log.as_ref().map_or(0, |log| log.count())
    }

    pub fn savepoint(&mut self) -> DeferredMark {
        self.savepoints += 1;
        DeferredMark {
            savepoints: self.savepoints - 1,
            modes: self.modes.len(),
            events: self.count(),
            finished: self.finished,
            progress: self.progress.len(),
            frozen: std::mem::replace(&mut self.frozen, self.progress.len()),
        }
    }

    pub fn rollback_to(&mut self, mark: DeferredMark) {
        self.savepoints = mark.savepoints + 1;
        self.modes.truncate(mark.modes);
        self.log.iter_mut().for_each(|log| log.truncate(mark.events));
        self.finished = mark.finished;
        self.progress.truncate(mark.progress);
        self.frozen = mark.progress;
    }

    pub fn release(&mut self, mark: DeferredMark) {
        self.savepoints = mark.savepoints;
        self.frozen = mark.frozen;
    }

    /// The event at a position, which moves on, and whether that event has yet to run.
    fn next(&self, position: &mut EventPosition) -> Result<Option<(Event, bool)>> {
        let Some(log) = &self.log else { return Ok(None) };
        let Some(event) = log.next(position)? else { return Ok(None) };
        let series = series_of(&event);
        let done = self.progress.iter().rfind(|(known, _)| *known == series).map_or(0, |(_, done)| *done);
        Ok(Some((event, done < position.count())))
    }

    /// Notes that a series is done with so many of the log's events.
    fn advance(&mut self, series: Oid, done: usize) {
        match self.progress[self.frozen..].iter_mut().rfind(|(known, _)| *known == series) {
            Some(entry) => entry.1 = done,
            None => self.progress.push((series, done)),
        }
    }

    /// Whether a constraint waits for the commit.
    pub fn defers(&self, constraint: Oid, deferral: Deferral) -> bool {
        let named = |constraints: &Option<Vec<Oid>>| {
            constraints.as_ref().is_none_or(|constraints| constraints.contains(&constraint))
        };
        match self.modes.iter().rev().find(|(constraints, _)| named(constraints)) {
            _ if deferral == Deferral::Never || self.is_overridden => false,
            Some((_, deferred)) => *deferred,
            None => deferral == Deferral::Deferred,
        }
    }
}

impl SessionContext {
    /// Whether deferred triggers of a table have yet to fire.
    pub(crate) fn has_deferred_triggers(&self, table: Oid) -> Result<bool> {
        let deferred = self.deferred();
        let mut position = EventPosition::after(deferred.finished);
        while let Some((event, is_pending)) = deferred.next(&mut position)? {
            self.interrupt.check()?;
            if is_pending && matches!(event, Event::Trigger(queued) if queued.table == table) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Runner {
    /// Keeps an event for the commit or for SET CONSTRAINTS.
    pub(super) fn defer(&self, event: Event) -> Result<()> {
        // The commit has work to do.
        self.context.note_work(true, false);
        let (limit_bytes, space) = self.context.work_space();
        let new = || Box::new(EventLog::new(limit_bytes, &space));
        self.context.deferred().log.get_or_insert_with(new).push(event)
    }

    /// Runs the deferred events of some constraints or of all, including those that their triggers defer in turn.
    pub(crate) fn check_deferred(&self, only: Option<&[Oid]>) -> Result<()> {
        let mut checks = Checks::new(self);
        checks.note_other_statements();
        let mut position = EventPosition::after(self.context.deferred().finished);
        let mut round_end = 0;
        let mut has_left_event = false;
        loop {
            self.context.interrupt.check()?;
            if position.count() >= round_end {
                round_end = self.context.deferred().count();
                checks.begin_round();
            }
            checks.read_ahead(|count| {
                self.context.deferred().log.as_ref().map_or(Ok(Vec::new()), |log| log.coming(&position, count))
            })?;
            let next = self.context.deferred().next(&mut position)?;
            let Some((event, is_pending)) = next else { return Ok(()) };
            let is_due = is_pending && only.map_or(Ok(true), |only| self.belongs_to(&event, only))?;
            has_left_event |= is_pending && !is_due;
            // The event counts as done before it runs, because a trigger may itself run SET CONSTRAINTS.
            let mut deferred = self.context.deferred();
            if !has_left_event {
                deferred.finished = deferred.finished.max(position.count());
            }
            if !is_due {
                continue;
            }
            deferred.advance(series_of(&event), position.count());
            drop(deferred);
            match event {
                Event::Reference(reference) => checks.check_reference(&reference)?,
                Event::RemovedKey(key) => checks.act(key, &mut None)?,
                Event::Unique(key) => checks.check_unique(&key)?,
                Event::Trigger(queued) => {
                    checks.note_other_statements();
                    self.fire_deferred(&queued)?;
                }
            }
        }
    }

    /// Whether an event is that of one of these constraints.
    fn belongs_to(&self, event: &Event, constraints: &[Oid]) -> Result<bool> {
        let catalog = self.context.catalog()?;
        let constraint = match event {
            Event::Reference(_) | Event::RemovedKey(_) => Some(series_of(event)),
            Event::Unique(key) => catalog.index_by_oid(key.index).and_then(|found| Some(found.index?.constraint_oid)),
            Event::Trigger(queued) => {
                let mut triggers = catalog.table(queued.table).into_iter().flat_map(|table| &table.triggers);
                triggers.find(|known| known.oid == queued.trigger).and_then(|trigger| Some(trigger.constraint?.oid))
            }
        };
        Ok(constraint.is_some_and(|constraint| constraints.contains(&constraint)))
    }

    fn fire_deferred(&self, queued: &QueuedTrigger) -> Result<()> {
        // The events of a dropped trigger are void.
        let catalog = self.context.catalog()?;
        let Some(table) = catalog.table(queued.table) else { return Ok(()) };
        let Some(trigger) = table.triggers.iter().find(|known| known.oid == queued.trigger) else { return Ok(()) };
        let (locators, old, new) = queued.rows()?;
        let call = TriggerCall {
            table,
            row_type: &table.row_type(),
            trigger,
            event: queued.change,
            old,
            new,
            locators: &locators,
            transition: None,
            eval: &self.context.eval_context(),
            statement: None,
        };
        self.call_trigger(&call).map(drop)
    }

    /// SET CONSTRAINTS; without names, of all.
    pub(crate) fn set_constraints(&self, names: &[QualifiedName], deferred: bool) -> Result<()> {
        let catalog = self.context.catalog()?;
        let mut constraints = Vec::new();
        for name in names {
            let shown = name.dotted();
            if name.database().is_some() {
                return Err(SqlError::unsupported(format!("the cross-database reference \"{shown}\"")));
            }
            let found = catalog.constraints_named(name.schema(), &name.name, &self.context.search_path());
            if found.is_empty() {
                let message = format!("constraint \"{shown}\" does not exist");
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            if found.iter().any(|(_, deferral)| !deferral.is_deferrable()) {
                let message = format!("constraint \"{shown}\" is not deferrable");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            constraints
                .extend(found.into_iter().flat_map(|(oid, _)| catalog.constraint_parts(oid).into_iter().chain([oid])));
        }
        let constraints = (!names.is_empty()).then_some(constraints);
        if !deferred {
            self.check_deferred(constraints.as_deref())?;
        }
        let mut state = self.context.deferred();
        if constraints.is_none() && state.savepoints == 0 {
            state.modes.clear();
        }
        state.modes.push((constraints, deferred));
        Ok(())
    }
}
