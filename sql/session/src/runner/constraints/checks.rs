//! [`Checks`]: the runner of the [events](alluvium_executor::events) that belong to constraints, and the end of a statement.
//!
//! A check looks at the tables as they are when it is made. It takes its locks then, and not before.

use std::collections::HashSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Deferral, ForeignKeyAction, Oid, Table};
use alluvium_executor::events::{
    Event, EventPosition, Reference, ReferringRow, StatementEvents, TakenKey, load_for_checks, series_of,
};
use alluvium_executor::table::{ForeignKeyAccess, WrittenKey};
use alluvium_executor::{TriggerCall, Window};
use alluvium_types::functions::EvalContext;

use super::foreign_keys::ActionState;
use super::unique_checks::UniqueChecks;
use crate::context::frames::{FrameKind, FrameRole};
use crate::runner::Runner;

/// The number of referenced keys that are remembered, so that each of them is locked only once.
const MAX_FOUND_KEYS: usize = 10_000;

/// The state that consecutive constraint checks share. Events run in *rounds*. A round consists of the events that were
/// queued when it began. The events that it adds form the next round.
pub(crate) struct Checks<'a> {
    runner: &'a Runner,
    eval: Arc<EvalContext>,
    unique: UniqueChecks<'a>,
    actions: ActionState,
    /// Referenced keys that have been found and locked since the transaction's last write, each with its constraint.
    found_keys: HashSet<(Oid, Vec<u8>)>,
    /// Whether other statements may have changed the constraints since the events were queued.
    may_be_outdated: bool,
    window: Window,
}

impl<'a> Checks<'a> {
    pub(crate) fn new(runner: &'a Runner) -> Self {
        Self {
            runner,
            eval: runner.context.eval_context(),
            unique: UniqueChecks::new(runner),
            actions: ActionState::default(),
            found_keys: HashSet::new(),
            may_be_outdated: false,
            window: Window::new(false),
        }
    }

    /// Begins a round of constraint checks. The checks must see the commits that preceded the writes being checked.
    pub(crate) fn begin_round(&mut self) {
        self.unique.begin_round();
        self.actions.has_seen_newest = false;
    }

    /// Records that other statements intervene between the checks. Call this before user statements run, and if any
    /// have run since the events were queued.
    pub(crate) fn note_other_statements(&mut self) {
        self.unique.release();
        self.found_keys.clear();
        self.may_be_outdated = true;
    }

    /// Prefetches the pages of upcoming events. Call this before each event. `coming` returns the requested number of
    /// events, starting with the current one.
    pub(crate) fn read_ahead(&mut self, coming: impl FnOnce(usize) -> Result<Vec<Event>>) -> Result<()> {
        let store = &*self.runner.context.server.store;
        let Some(count) = self.window.advance(store) else { return Ok(()) };
        let events = coming(count)?;
        if events.len() < 2 {
            return Ok(());
        }
        let statement = self.runner.transaction.begin_query()?;
        self.unique.load(&statement, &events)?;
        self.window.cover(load_for_checks(&events, &statement, store.batch_pages(), &self.eval)?);
        Ok(())
    }

    /// Fails with 23505 or 23P01 if two rows conflict on a key.
    pub(crate) fn check_unique(&mut self, key: &WrittenKey) -> Result<()> {
        self.unique.check(key)
    }

    /// Locks the row that a written row refers to. Fails with 23503 if there is none. A row that has been deleted or
    /// updated since locks nothing.
    pub(crate) fn check_reference(&mut self, reference: &Reference) -> Result<()> {
        let Some(constraint) = self.present(&reference.constraint)? else { return Ok(()) };
        if !constraint.child_types().eq(reference.constraint.child_types()) {
            return Err(retyped_meanwhile(constraint.child()));
        }
        let runner = self.runner;
        let transaction = &runner.transaction;
        let row = reference.referring_row(constraint.child(), &**transaction)?;
        if row == ReferringRow::Superseded {
            return Ok(());
        }
        let values =
            reference.referenced_values(&constraint, &self.eval).ok_or_else(|| reference.violation(&self.eval))?;
        let key = TakenKey { constraint, is_new_reference: true, old: values, new: None };
        if !key.constraint.constraint().has_period {
            let bytes = key.constraint.key_of_values(&key.old)?.ok_or_else(|| reference.violation(&self.eval))?;
            let name = (key.constraint.constraint().oid, bytes);
            let place = runner.place(&key, &name.1, &self.eval)?;
            if self.found_keys.contains(&name) {
                place.count_repeated_search(&**transaction);
                return Ok(());
            }
            if place.lock_later(transaction)? {
                drop(place);
                if self.found_keys.len() < MAX_FOUND_KEYS {
                    self.found_keys.insert(name);
                }
                return Ok(());
            }
            if row == ReferringRow::Current {
                place.check_concurrent_removal(&**transaction)?;
                return Err(reference.violation(&self.eval));
            }
        }
        // The row may have been removed together with its parent, so the check fails only if a row still refers to the key.
        self.unique.release();
        runner.follow_key(&key, ForeignKeyAction::NoAction, &self.eval, &mut self.actions)
    }

    /// Runs the referential action for a removed key. `events` is the statement's event queue, to which the action
    /// adds. A deferred event has no such queue.
    pub(crate) fn act(&mut self, key: TakenKey, events: &mut Option<Box<StatementEvents>>) -> Result<()> {
        // An event keeps the action that it was queued with.
        let action = key.action();
        let Some(constraint) = self.present(&key.constraint)? else { return Ok(()) };
        if !constraint.parent_types().eq(key.constraint.parent_types()) {
            return Err(retyped_meanwhile(constraint.parent()));
        }
        let key = TakenKey { constraint, ..key };
        self.unique.release();
        self.found_keys.clear();
        self.actions.events = events.take();
        self.runner.follow_key(&key, action, &self.eval, &mut self.actions)?;
        if action == ForeignKeyAction::SetDefault {
            // Rows that had the default before have it still, and the default may be the key that is gone.
            self.runner.follow_key(&key, ForeignKeyAction::NoAction, &self.eval, &mut self.actions)?;
        }
        *events = self.actions.events.take();
        Ok(())
    }

    /// Returns the current definition of a foreign key. Returns `None` if it has been dropped or is no longer enforced.
    fn present(&self, known: &Arc<ForeignKeyAccess>) -> Result<Option<Arc<ForeignKeyAccess>>> {
        if !self.may_be_outdated {
            return Ok(Some(known.clone()));
        }
        let catalog = self.runner.context.catalog()?;
        let Some(child) = catalog.table(known.child().oid) else { return Ok(None) };
        let Some(key) = child.foreign_keys.iter().find(|key| key.oid == known.constraint().oid && !key.not_enforced)
        else {
            return Ok(None);
        };
        let Some(parent) = catalog.table(key.parent) else { return Ok(None) };
        // Every row that was written under a deferred constraint comes here, and its tables have seldom changed.
        if Arc::ptr_eq(child, known.child()) && Arc::ptr_eq(parent, known.parent()) {
            return Ok(Some(known.clone()));
        }
        Ok(Some(Arc::new(ForeignKeyAccess::new(key, child, parent, &self.eval)?)))
    }
}

/// Returns error 55006 for an event whose values no longer have the types of their columns. DDL refuses a table that has deferred
/// events, so only a trigger of the event's own statement can have changed the types.
fn retyped_meanwhile(table: &Table) -> SqlError {
    let message = format!("cannot ALTER TABLE \"{}\" because it has pending trigger events", table.name);
    SqlError::new(SqlState::OBJECT_IN_USE, message)
}

/// Returns whether an event is RESTRICT or a referential action that changes rows. Such events are never deferred, even
/// if their constraint is.
fn is_immediate_action(event: &Event) -> bool {
    matches!(event, Event::RemovedKey(key) if key.action() != ForeignKeyAction::NoAction)
}

impl Runner {
    /// Runs the queued constraint checks and triggers of a statement that has written all its rows, or defers them. An
    /// error is an error of that statement.
    pub(crate) fn run_events(&self, events: Box<StatementEvents>) -> Result<()> {
        let mut queue = Some(events);
        let mut checks = Checks::new(self);
        let mut position = EventPosition::default();
        loop {
            let events = queue.as_mut().expect("an action gives the queue back");
            checks.begin_round();
            if let Some(exclusions) = events.take_exclusions() {
                let mut position = EventPosition::default();
                while position.count() < exclusions.count() {
                    checks.read_ahead(|count| exclusions.coming(&position, count))?;
                    if let Some(Event::Unique(key)) = exclusions.next(&mut position)? {
                        checks.check_unique(&key)?;
                    }
                }
            }
            let end = events.log().count();
            if position.count() == end {
                return Ok(());
            }
            // The queued rows have the columns that their tables have now.
            let _in_use = events.tables().next().is_some().then(|| self.context.statement.use_tables(events.tables()));
            let deferred = self.defer_round(events, position.count())?;
            while position.count() < end {
                self.context.interrupt.check()?;
                let events = queue.as_mut().expect("an action gives the queue back");
                checks.read_ahead(|count| events.log().coming(&position, count))?;
                let event = events.log().next(&mut position)?.expect("the round ends within the log");
                let is_deferred = !is_immediate_action(&event) && deferred.contains(&series_of(&event));
                match event {
                    Event::Trigger(queued) if is_deferred => events.take_trigger(&queued, |_| Ok(()))?,
                    _ if is_deferred => {}
                    Event::Trigger(queued) => events.take_trigger(&queued, |call| {
                        checks.note_other_statements();
                        self.call_after_trigger(call, queued.role)
                    })?,
                    Event::Reference(reference) => checks.check_reference(&reference)?,
                    Event::RemovedKey(key) => checks.act(key, &mut queue)?,
                    Event::Unique(key) => {
                        checks.check_unique(&key).map_err(|error| self.explain_conflict(&key, error))?
                    }
                }
            }
        }
    }

    /// Calls an AFTER trigger as the role that has queued it. That role can differ from the current one if the trigger
    /// was deferred, or was queued by a referential action. The trigger then runs like a SECURITY DEFINER routine of it.
    pub(super) fn call_after_trigger(&self, call: &TriggerCall<'_>, role: Oid) -> Result<()> {
        if role == self.context.role() {
            return self.call_trigger(call).map(drop);
        }
        let role = FrameRole::of(role, &*self.context.catalog()?);
        let _frame = self.context.enter(FrameKind::Routine(Some(role)));
        self.call_trigger(call).map(drop)
    }

    /// Moves the deferred events from position `first` on to the transaction's event log, and returns the OIDs of their
    /// constraints or triggers. As in PostgreSQL, this happens before the round runs. The events therefore precede
    /// those of any statement that the round's triggers run.
    fn defer_round(&self, events: &StatementEvents, first: usize) -> Result<Vec<Oid>> {
        let mut deferred = Vec::new();
        let mut position = EventPosition::after(first);
        while let Some(event) = events.log().next(&mut position)? {
            self.context.interrupt.check()?;
            let defers = |oid: Oid, deferral: Deferral| {
                deferral.is_deferrable() && self.context.deferred().defers(oid, deferral)
            };
            let series = series_of(&event);
            let is_deferred = match &event {
                _ if is_immediate_action(&event) => false,
                Event::Reference(Reference { constraint, .. }) | Event::RemovedKey(TakenKey { constraint, .. }) => {
                    defers(series, constraint.constraint().deferral)
                }
                Event::Trigger(queued) => events
                    .definition(queued)?
                    .constraint
                    .is_some_and(|constraint| defers(constraint.oid, constraint.deferral)),
                Event::Unique(key) => self.defers_unique(key)?,
            };
            if !is_deferred {
                continue;
            }
            // A deferred event runs functions of the table's owner. The keys that a security-restricted operation defers run none.
            if !matches!(event, Event::Unique(_)) {
                self.context.require_unrestricted("fire deferred trigger")?;
            }
            if !deferred.contains(&series) {
                deferred.push(series);
            }
            self.defer(event)?;
        }
        Ok(deferred)
    }
}
