//! Deferred constraint triggers.
//!
//! Their events are appended to a log. The events of one trigger fire in order, so a position for each trigger tells which have fired.
//! ROLLBACK TO SAVEPOINT cuts back both: an event that fired since the savepoint fires again, because its effects are undone.

use alluvium_base::error::Result;
use alluvium_catalog::Oid;
use alluvium_executor::{DeferredEvent, EventLog, TriggerCall};

use crate::SessionContext;
use crate::runner::Runner;

/// The deferred events of a transaction.
#[derive(Default)]
pub(crate) struct DeferredTriggers {
    log: Option<Box<EventLog>>,
    /// Triggers with the number of the log's events that are done for them. The last entry of a trigger counts.
    progress: Vec<(Oid, usize)>,
    /// The number of entries of `progress` that a savepoint may return to. They do not change.
    frozen: usize,
}

/// The state of [`DeferredTriggers`] before a savepoint.
#[derive(Clone, Copy)]
pub(crate) struct TriggerMark {
    events: usize,
    progress: usize,
    frozen: usize,
}

impl DeferredTriggers {
    pub fn is_empty(&self) -> bool {
        self.log.is_none()
    }

    pub fn savepoint(&mut self) -> TriggerMark {
        let (events, progress) = (self.log.as_ref().map_or(0, |log| log.count()), self.progress.len());
        TriggerMark { events, progress, frozen: std::mem::replace(&mut self.frozen, progress) }
    }

    pub fn rollback_to(&mut self, mark: TriggerMark) {
        self.log.iter_mut().for_each(|log| log.truncate(mark.events));
        self.progress.truncate(mark.progress);
        self.frozen = mark.progress;
    }

    pub fn release(&mut self, mark: TriggerMark) {
        self.frozen = mark.frozen;
    }

    /// Reads on to the next event that has not fired, and returns its table and trigger. `read` counts the events.
    fn next_pending(&self, event: &mut DeferredEvent, read: &mut usize) -> Result<Option<(Oid, Oid)>> {
        let Some(log) = &self.log else { return Ok(None) };
        while let Some((table, trigger)) = log.next(event)? {
            *read += 1;
            if self.progress.iter().rfind(|(known, _)| *known == trigger).is_none_or(|(_, done)| done < read) {
                return Ok(Some((table, trigger)));
            }
        }
        Ok(None)
    }

    fn advance(&mut self, trigger: Oid, done: usize) {
        match self.progress[self.frozen..].iter_mut().rfind(|(known, _)| *known == trigger) {
            Some(entry) => entry.1 = done,
            None => self.progress.push((trigger, done)),
        }
    }
}

impl Runner {
    /// Keeps an event for the commit or for SET CONSTRAINTS.
    pub(super) fn defer_trigger(&self, call: &TriggerCall<'_>) -> Result<()> {
        self.context.require_unrestricted("fire deferred trigger")?;
        // The commit has work to do.
        self.context.note_work(true, false);
        let (limit_bytes, space) = self.context.work_space();
        let new = || Box::new(EventLog::new(limit_bytes, &space));
        self.context.deferred().triggers.log.get_or_insert_with(new).push(call)
    }

    /// Fires the deferred triggers of some constraints or of all, including those that they defer in turn.
    pub(crate) fn fire_deferred_triggers(&self, only: Option<&[Oid]>) -> Result<()> {
        let (mut pending, mut read, eval) = (DeferredEvent::default(), 0, &self.context.eval_context());
        loop {
            self.context.interrupt.check()?;
            let next = self.context.deferred().triggers.next_pending(&mut pending, &mut read)?;
            let Some((table, trigger)) = next else { return Ok(()) };
            // The events of a dropped trigger are void.
            let catalog = self.context.catalog()?;
            let Some(table) = catalog.table(table) else { continue };
            let Some(trigger) = table.triggers.iter().find(|known| known.oid == trigger) else { continue };
            if only.is_some_and(|only| trigger.constraint.is_none_or(|constraint| !only.contains(&constraint.oid))) {
                continue;
            }
            self.context.deferred().triggers.advance(trigger.oid, read);
            let ((event, (locators, old, new)), row_type) = (pending.change()?, &table.row_type());
            self.call_trigger(&TriggerCall {
                table,
                row_type,
                trigger,
                event,
                old,
                new,
                locators: &locators,
                transition: None,
                eval,
                statement: None,
            })?;
        }
    }
}

impl SessionContext {
    /// Whether deferred triggers of a table have yet to fire.
    pub(crate) fn has_deferred_triggers(&self, table: Oid) -> Result<bool> {
        let (mut event, mut read, deferred) = (DeferredEvent::default(), 0, self.deferred());
        while let Some((pending, _)) = deferred.triggers.next_pending(&mut event, &mut read)? {
            self.interrupt.check()?;
            if pending == table {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
