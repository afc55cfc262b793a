//! The [events](crate::events) of one execution, and the checks of its references if it has no other events.
//!
//! As in PostgreSQL, a new reference is checked when the statement has written all its rows, and the referenced row is not locked before
//! that. Most statements have nothing else to do then. Their references are *plain*: nothing can change a referring row before its check,
//! so each key is queued only once, and the execution checks it by itself. Any other queue is left to the
//! [`StatementRunner`](crate::StatementRunner).

use std::cell::{Cell, RefCell, RefMut};
use std::collections::HashMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{KeyBatch, TableLockMode};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::{ForeignKeyAction, Oid};
use alluvium_types::Datum;
use alluvium_types::value::hash::row_bytes;

use super::RowState;
use super::cascade_order::{KeyChange, in_cascade_order};
use crate::events::{Event, EventLog, EventPosition, Reference, StatementEvents, TakenKey};
use crate::read_ahead::Window;
use crate::spill::RowCursor;
use crate::table::{ForeignKeyAccess, KeyPlace, RecentEntry, RecentKeys, RunContext, Wanted};
use crate::{Context, RowLocators};

/// The number of keys of one constraint that a statement remembers, so that it checks each of them only once.
const MAX_REMEMBERED: usize = 10_000;
/// The number of plain references whose keys are looked up together.
const BATCH_CHECKS: usize = 128;

/// A plain reference, with the key that it requires. The key is `None` if no row can satisfy the reference.
struct Check {
    reference: Reference,
    key: Option<Vec<u8>>,
}

/// The queued events and foreign key checks of one execution.
#[derive(Default)]
pub(crate) struct References {
    events: RefCell<Option<Box<StatementEvents>>>,
    /// The number of events that were in the queue before this execution, if it is a referential action.
    earlier_events: Cell<usize>,
    /// Whether the event queue may hold more than plain foreign key checks, and so needs the `StatementRunner`.
    needs_runner: Cell<bool>,
    /// For each foreign key, some referenced keys whose queued check is not tied to one row. Each key maps to the
    /// number of additional rows that reference it.
    repetitions: RefCell<HashMap<Oid, HashMap<Vec<u8>, u64>>>,
}

/// A written row that may reference other rows through foreign keys.
#[derive(Clone, Copy)]
pub(super) struct WrittenRow<'a> {
    pub(super) state: RowState<'a>,
    /// Whether the row's table has triggers for the statement.
    pub(super) has_triggers: bool,
}

/// The change of a referenced key, if it cascades. The keys begin with the constraint's OID.
fn cascading_change(event: &Event) -> Result<Option<KeyChange>> {
    let Event::RemovedKey(key @ TakenKey { constraint, old, new: Some(new), .. }) = event else { return Ok(None) };
    if key.action() != ForeignKeyAction::Cascade {
        return Ok(None);
    }
    let qualified = |key: Vec<u8>| [&constraint.constraint().oid.to_be_bytes()[..], &key[..]].concat();
    let old = constraint.key_of_values(old)?.map(qualified);
    let new = constraint.key_of_values(new)?.map(qualified);
    Ok(if old == new { None } else { old.map(|old| (old, new)) })
}

impl Context {
    /// Returns the event queue, for adding an event that the `StatementRunner` must process.
    pub(crate) fn events(&self) -> RefMut<'_, StatementEvents> {
        self.references.needs_runner.set(true);
        self.queue()
    }

    fn queue(&self) -> RefMut<'_, StatementEvents> {
        let new = || Box::new(StatementEvents::new(self.exec()));
        RefMut::map(self.references.events.borrow_mut(), |queue| &mut **queue.get_or_insert_with(new))
    }

    /// Makes a referential action add to the queue of the statement that has caused it.
    pub(crate) fn continue_events(&self, events: Box<StatementEvents>) {
        self.references.earlier_events.set(events.log().count());
        self.references.needs_runner.set(true);
        self.references.events.replace(Some(events));
    }

    /// Removes and returns the queued events that the `StatementRunner` must process.
    #[inline]
    pub(crate) fn take_events(&self) -> Option<Box<StatementEvents>> {
        self.references.events.take()
    }

    /// Queues the foreign key check of a written row, unless the old version `old` had the same reference.
    pub(super) fn refer(
        &self,
        reference: &Arc<ForeignKeyAccess>,
        old: Option<&[Datum]>,
        row: WrittenRow<'_>,
    ) -> Result<()> {
        let RowState { values, stored } = row.state;
        let wanted = reference.wanted(values, self.eval())?;
        if wanted == Wanted::Nothing {
            return Ok(());
        }
        if let Some(old) = old
            && reference.wanted(old, self.eval())? == wanted
        {
            return Ok(());
        }
        let needs_runner = &self.references.needs_runner;
        if row.has_triggers || self.calls_volatile_routine || reference.constraint().deferral.is_deferrable() {
            needs_runner.set(true);
        }
        let stored = stored.filter(|_| needs_runner.get());
        if stored.is_none()
            && let Wanted::Key(key) = wanted
            && self.is_repeated(reference, key)
        {
            return Ok(());
        }
        self.queue().log_mut().push_reference(reference, values, RowLocators::of(stored))
    }

    /// Counts a reference, and returns whether an earlier one to the same key is known.
    fn is_repeated(&self, reference: &ForeignKeyAccess, key: Vec<u8>) -> bool {
        let mut repetitions = self.references.repetitions.borrow_mut();
        let repetitions = repetitions.entry(reference.constraint().oid).or_default();
        if let Some(count) = repetitions.get_mut(&key) {
            *count += 1;
            return true;
        }
        if repetitions.len() < MAX_REMEMBERED {
            repetitions.insert(key, 0);
        }
        false
    }

    /// Notes that a trigger has run. Its statements may have changed or deleted rows that this one has written.
    pub(crate) fn note_trigger_call(&self) {
        self.references.needs_runner.set(true);
    }

    /// Locks the row that `row` references through `key`, and returns whether that row exists.
    fn finds(
        &self,
        reference: &ForeignKeyAccess,
        key: &[u8],
        row: &[Datum],
        recent: Option<RecentEntry<'_>>,
    ) -> Result<bool> {
        let path: Option<AccessPath> = match reference.constraint().has_period {
            true => self.finds_period(reference, row)?.then(|| reference.path()),
            false => self.place(reference, key, row)?.lock(recent, self)?,
        };
        let Some(path) = path else { return Ok(false) };
        // The statistics count a search for each row, as those of PostgreSQL do.
        let mut repetitions = self.references.repetitions.borrow_mut();
        let count = repetitions.get_mut(&reference.constraint().oid).and_then(|keys| keys.remove(key));
        (0..count.unwrap_or(0)).for_each(|_| self.tally.count_lookup(path, true));
        Ok(true)
    }

    #[cold]
    fn finds_period(&self, reference: &ForeignKeyAccess, row: &[Datum]) -> Result<bool> {
        let Some(values) = reference.referenced_values(row, self.eval()) else { return Ok(false) };
        let context = RunContext {
            statement: self.statement(),
            table: reference.parent(),
            work_mem_bytes: self.exec().work_mem_bytes,
            spill_space: self.spill_space(),
            eval: self.eval(),
            on_entry: &|| self.poll(),
        };
        let open = |table| self.lock_and_read_catalog(table, TableLockMode::RowShare);
        reference.period_reference(&values, open, &context)?.is_covered(&context)
    }

    /// Returns where to look up the key that `row` references. It locks the partitions on the path to that key.
    #[inline]
    fn place<'a>(&self, reference: &ForeignKeyAccess, key: &'a [u8], row: &[Datum]) -> Result<KeyPlace<'a>> {
        reference.place(
            key,
            || reference.referenced_values(row, self.eval()),
            |table| self.lock_and_read_catalog(table, TableLockMode::RowShare),
            self.eval(),
        )
    }

    /// Checks the foreign key references after the statement has written all its rows, if there are no other events.
    /// Fails with 23503 if a referenced key is missing.
    pub(crate) fn finish_references(&self) -> Result<()> {
        if self.references.needs_runner.get() {
            return Ok(());
        }
        let Some(events) = self.take_events() else { return Ok(()) };
        let mut position = EventPosition::default();
        let mut window = Window::new(false);
        while position.count() < events.log().count() {
            let first = position.count();
            let checks = self.next_checks(events.log(), &mut position)?;
            let recent =
                RecentKeys::seek(checks.iter().map(|check| (&*check.reference.constraint, check.key.as_deref())), self);
            for (number, check) in checks.iter().enumerate() {
                if let Some(count) = window.advance(&*self.exec().store) {
                    self.load_referenced(&events.log().coming(&EventPosition::after(first + number), count)?)?;
                    window.cover(count);
                }
                self.poll()?;
                self.check_reference(check, recent.entry(number))?;
            }
        }
        Ok(())
    }

    /// Reads the next batch of plain references. It ends early once its rows exceed `work_mem`.
    fn next_checks(&self, log: &EventLog, position: &mut EventPosition) -> Result<Vec<Check>> {
        let mut checks = Vec::with_capacity(BATCH_CHECKS.min(log.count() - position.count()));
        let mut bytes = 0;
        while checks.len() < BATCH_CHECKS
            && bytes <= self.exec().work_mem_bytes
            && let Some(event) = log.next(position)?
        {
            let Event::Reference(reference) = event else {
                return Err(SqlError::internal("a queue of plain references has another event"));
            };
            // No error can overtake an earlier check here, because the same call succeeded when the reference was queued.
            let wanted = reference.constraint.wanted(&reference.row, self.eval())?;
            bytes += row_bytes(&reference.row);
            checks.push(Check { reference, key: if let Wanted::Key(key) = wanted { Some(key) } else { None } });
        }
        Ok(checks)
    }

    /// Loads the keys that some references will look up.
    fn load_referenced(&self, events: &[Event]) -> Result<()> {
        if events.len() < 2 {
            return Ok(());
        }
        let mut keys = KeyBatch::default();
        for event in events {
            if let Event::Reference(Reference { constraint, row, .. }) = event
                && let Wanted::Key(key) = constraint.wanted(row, self.eval())?
            {
                self.place(constraint, &key, row)?.add_to(&mut keys);
            }
        }
        self.statement().load(&keys)
    }

    fn check_reference(&self, check: &Check, recent: Option<RecentEntry<'_>>) -> Result<()> {
        let reference = &check.reference;
        let Reference { constraint, row, .. } = reference;
        if let Some(key) = &check.key {
            if self.finds(constraint, key, row, recent)? {
                return Ok(());
            }
            self.place(constraint, key, row)?.check_concurrent_removal(&**self.statement())?;
        }
        Err(reference.violation(self.eval()))
    }

    /// Records that a row that other rows may reference was changed, or deleted if `new` is `None`.
    #[inline]
    pub(crate) fn record_deleted_keys(
        &self,
        by: &[Arc<ForeignKeyAccess>],
        old: &[Datum],
        new: Option<&[Datum]>,
    ) -> Result<()> {
        for constraint in by {
            let Some(key) = constraint.key_of_parent(old)? else { continue };
            // An equal key in another spelling satisfies NO ACTION. For every other action, it is a change.
            if let Some(new) = new
                && constraint.key_of_parent(new)?.as_ref() == Some(&key)
                && !(constraint.constraint().on_update != ForeignKeyAction::NoAction
                    && constraint.looks_different(old, new, self.eval()))
            {
                continue;
            }
            let values = |row: &[Datum]| constraint.referenced_columns().iter().map(|at| row[*at].clone()).collect();
            let key = TakenKey {
                constraint: constraint.clone(),
                is_new_reference: false,
                old: values(old),
                new: new.map(values),
            };
            self.events().push_removed_key(key, self.exec())?;
        }
        Ok(())
    }

    /// Reorders the events for removed referenced keys if any of them cascades (see [`super::cascade_order`]). All
    /// other events then run after the referential actions. A check or trigger between two actions would see references
    /// that are about to change.
    #[cold]
    pub(super) fn order_cascades(&self) -> Result<()> {
        let mut events = self.references.events.borrow_mut();
        let Some(log) = events.as_mut().map(|events| events.log_mut()) else { return Ok(()) };
        let first = self.references.earlier_events.get();
        let new_log = || EventLog::new(self.exec().work_mem_bytes, self.spill_space());
        let mut actions = new_log();
        let mut others = new_log();
        let mut reading = RowCursor::default();
        let mut copying = RowCursor::default();
        let mut has_cascade = false;
        in_cascade_order(
            log.count() - first,
            |number| {
                cascading_change(&log.get(first + number, &mut reading)?)
                    .inspect(|change| has_cascade |= change.is_some())
            },
            |number| match log.get(first + number, &mut copying)? {
                event @ Event::RemovedKey(_) => actions.push(event),
                event => others.push(event),
            },
            self,
        )?;
        if !has_cascade {
            return Ok(());
        }
        log.truncate(first);
        for part in [actions, others] {
            let mut position = EventPosition::default();
            while let Some(event) = part.next(&mut position)? {
                self.poll()?;
                log.push(event)?;
            }
        }
        Ok(())
    }
}
