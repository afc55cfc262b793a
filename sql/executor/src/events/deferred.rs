//! Deferred constraints and triggers, which run at commit or by SET CONSTRAINTS … IMMEDIATE.
//!
//! Their [events](crate::events) are appended to one log, and run in its order. SET CONSTRAINTS can pick some constraints, but
//! the events of one constraint stay in order. So a position for each constraint tells which events have run. ROLLBACK TO SAVEPOINT cuts
//! back the log and the positions: an event that has run since the savepoint runs again, because its effects and locks are undone.

use alluvium_base::error::Result;
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::{Deferral, Oid};

use crate::events::{Event, EventLog, EventPosition, Reference, TakenKey};

/// Deferred constraints of the running transaction.
#[derive(Default)]
pub struct Deferred {
    log: Option<Box<EventLog>>,
    /// The number of deferred events at the beginning of the event log that have all run.
    finished: usize,
    /// The OIDs of constraints or triggers, each with the position in the event log up to which its events have run.
    /// The last entry for an OID is the valid one.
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
pub struct DeferredMark {
    savepoints: usize,
    modes: usize,
    events: usize,
    finished: usize,
    progress: usize,
    frozen: usize,
}

impl Deferred {
    /// Returns whether no deferred constraint check or trigger waits to be run.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.finished == self.count()
    }

    /// Returns the number of deferred events, including those that have run.
    #[inline]
    pub fn count(&self) -> usize {
        self.log.as_ref().map_or(0, |log| log.count())
    }

    /// Begins a savepoint, and returns the mark to which a rollback can return.
    #[inline]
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

    /// Restores the events and the modes of a savepoint, which remains in effect.
    pub fn rollback_to(&mut self, mark: DeferredMark) {
        self.savepoints = mark.savepoints + 1;
        self.modes.truncate(mark.modes);
        self.log.iter_mut().for_each(|log| log.truncate(mark.events));
        self.finished = mark.finished;
        self.progress.truncate(mark.progress);
        self.frozen = mark.progress;
    }

    /// Ends a savepoint and all later ones, and keeps their events.
    #[inline]
    pub fn release(&mut self, mark: DeferredMark) {
        self.savepoints = mark.savepoints;
        self.frozen = mark.frozen;
    }

    /// Returns the event at `position` and whether it has yet to run, and advances `position`.
    pub fn next(&self, position: &mut EventPosition) -> Result<Option<(Event, bool)>> {
        let Some(log) = &self.log else { return Ok(None) };
        let Some(event) = log.next(position)? else { return Ok(None) };
        let series = series_of(&event);
        let done = self.progress.iter().rfind(|(known, _)| *known == series).map_or(0, |(_, done)| *done);
        Ok(Some((event, done < position.count())))
    }

    /// Records that the events of one constraint or trigger have run up to position `done` in the event log.
    pub fn advance(&mut self, series: Oid, done: usize) {
        match self.progress[self.frozen..].iter_mut().rfind(|(known, _)| *known == series) {
            Some(entry) => entry.1 = done,
            None => self.progress.push((series, done)),
        }
    }

    /// Returns whether the check of a constraint is currently deferred until the commit.
    #[inline]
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

    /// Returns the next event from `position` on that has yet to run and is wanted, and advances `position` beyond it.
    pub fn find_pending(
        &self,
        position: &mut EventPosition,
        is_wanted: &dyn Fn(&Event) -> bool,
        interrupt: &Interrupt,
    ) -> Result<Option<Event>> {
        while let Some((event, is_pending)) = self.next(position)? {
            interrupt.check()?;
            if is_pending && is_wanted(&event) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    /// Queues a deferred constraint check or trigger. `new_log` creates the event log for the first event.
    pub fn push(&mut self, event: Event, new_log: impl FnOnce() -> Box<EventLog>) -> Result<()> {
        self.log.get_or_insert_with(new_log).push(event)
    }

    /// Returns the position of the first deferred event that may not have run.
    #[inline]
    pub fn first_unfinished(&self) -> EventPosition {
        EventPosition::after(self.finished)
    }

    /// Records that all deferred events before a position have run.
    #[inline]
    pub fn finish_before(&mut self, position: &EventPosition) {
        self.finished = self.finished.max(position.count());
    }

    /// Returns at most `count` deferred events, starting at `position`.
    pub fn coming(&self, position: &EventPosition, count: usize) -> Result<Vec<Event>> {
        self.log.as_ref().map_or(Ok(Vec::new()), |log| log.coming(position, count))
    }

    /// Records a SET CONSTRAINTS for some constraints, or with `None` for all.
    pub fn set_mode(&mut self, constraints: Option<Vec<Oid>>, is_deferred: bool) {
        // The command overrides all earlier ones, and no savepoint can bring them back.
        if constraints.is_none() && self.savepoints == 0 {
            self.modes.clear();
        }
        self.modes.push((constraints, is_deferred));
    }
}

/// The OID that the events of one constraint or trigger have in common. They run in their order.
pub fn series_of(event: &Event) -> Oid {
    match event {
        Event::Reference(Reference { constraint, .. }) | Event::RemovedKey(TakenKey { constraint, .. }) => {
            constraint.constraint().oid
        }
        Event::Unique(key) => key.index,
        Event::Trigger(queued) => queued.trigger,
    }
}
