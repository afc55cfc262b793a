//! The execution of [`Deferred`](alluvium_executor::events::Deferred) constraints and triggers, at commit or by SET CONSTRAINTS … IMMEDIATE.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_executor::TriggerCall;
use alluvium_executor::events::{Event, EventLog, QueuedTrigger, series_of};
use alluvium_syntax::ast::QualifiedName;

use super::checks::Checks;
use crate::runner::Runner;

impl Runner {
    /// Defers a constraint check or trigger until the commit or SET CONSTRAINTS.
    pub(crate) fn defer(&self, event: Event) -> Result<()> {
        // The commit has work to do.
        self.context.note_work(true, false);
        let (limit_bytes, space) = self.context.work_space();
        let new = || Box::new(EventLog::new(limit_bytes, &space));
        self.context.deferred().push(event, new)
    }

    /// Runs the deferred events of some constraints or of all, including those that their triggers defer in turn.
    pub(crate) fn check_deferred(&self, only: Option<&[Oid]>) -> Result<()> {
        let mut checks = Checks::new(self);
        checks.note_other_statements();
        let mut position = self.context.deferred().first_unfinished();
        let mut round_end = 0;
        let mut has_left_event = false;
        loop {
            self.context.interrupt.check()?;
            if position.count() >= round_end {
                round_end = self.context.deferred().count();
                checks.begin_round();
            }
            checks.read_ahead(|count| self.context.deferred().coming(&position, count))?;
            let next = self.context.deferred().next(&mut position)?;
            let Some((event, is_pending)) = next else { return Ok(()) };
            let is_due = is_pending && only.map_or(Ok(true), |only| self.belongs_to(&event, only))?;
            has_left_event |= is_pending && !is_due;
            // The event counts as done before it runs, because a trigger may itself run SET CONSTRAINTS.
            let mut deferred = self.context.deferred();
            if !has_left_event {
                deferred.finish_before(&position);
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

    /// Returns whether an event belongs to one of these constraints.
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
        self.call_after_trigger(&call, queued.role)
    }

    /// Runs SET CONSTRAINTS. An empty list of names means ALL.
    pub(crate) fn set_constraints(&self, names: &[QualifiedName], deferred: bool) -> Result<()> {
        let catalog = self.context.catalog()?;
        let mut constraints = Vec::new();
        for name in names {
            let shown = name.dotted();
            let found =
                catalog.constraints_named(catalog.written_schema(name)?, &name.name, &self.context.search_path());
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
        self.context.deferred().set_mode(constraints, deferred);
        Ok(())
    }
}
