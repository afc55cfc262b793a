//! [`EventLog`]: events in the order in which they occurred. They go to a temporary file beyond `work_mem`.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::TriggerEvent;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::{Datum, Row};

use super::{Event, QueuedTrigger, Reference, TakenKey, damaged};
use crate::spill::{RowBuffer, RowCursor};
use crate::table::{ForeignKeyAccess, WrittenKey};

// The first value of a stored event. The others are listed for each kind.
/// The tag of a stored reference event, which holds the constraint number, the locator and the referencing columns.
const REFERENCE: i16 = 0;
/// The tag of a stored removed-key event, which holds the constraint number, the old values and any new values.
const REMOVED_KEY: i16 = 1;
/// The tag of a stored uniqueness check, which holds the fields of a [`WrittenKey`].
const UNIQUE: i16 = 2;
/// The tag of a stored trigger event, which holds the fields of a [`QueuedTrigger`].
const TRIGGER: i16 = 3;

/// A list of events in the order in which they occurred. Events beyond `work_mem` spill to a temporary file.
pub struct EventLog {
    /// The foreign keys that the events name by their numbers.
    constraints: Vec<Arc<ForeignKeyAccess>>,
    rows: RowBuffer,
}

/// A reader's place in an [`EventLog`], which may grow meanwhile.
#[derive(Default)]
pub struct EventPosition {
    next: usize,
    cursor: RowCursor,
}

impl EventPosition {
    /// The place after so many events.
    pub fn after(count: usize) -> Self {
        Self { next: count, cursor: RowCursor::default() }
    }

    /// The number of events before this place.
    pub fn count(&self) -> usize {
        self.next
    }
}

impl EventLog {
    /// An empty log, which keeps at most `limit_bytes` in memory.
    pub fn new(limit_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        Self { constraints: Vec::new(), rows: RowBuffer::new(limit_bytes, space) }
    }

    /// The number of events.
    pub fn count(&self) -> usize {
        self.rows.len()
    }

    /// Forgets all but the first events.
    pub fn truncate(&mut self, count: usize) {
        self.rows.truncate(count);
    }

    /// Appends an event.
    pub fn push(&mut self, event: Event) -> Result<()> {
        let row = match event {
            Event::Reference(Reference { constraint, row, locator }) => {
                return self.push_reference(&constraint, &row, locator);
            }
            Event::RemovedKey(TakenKey { constraint, old, new, .. }) => {
                let head = [Datum::Int2(REMOVED_KEY), self.number_of(&constraint)];
                head.into_iter().chain(old).chain(new.into_iter().flatten()).collect()
            }
            Event::Unique(WrittenKey { index, key, is_reserved }) => {
                vec![Datum::Int2(UNIQUE), Datum::Oid(index), Datum::Bytea(key), Datum::Bool(is_reserved)]
            }
            Event::Trigger(QueuedTrigger { table, trigger, change, role, group, values }) => {
                let head = [table, trigger, change as u32, role, group].map(Datum::Oid);
                [Datum::Int2(TRIGGER)].into_iter().chain(head).chain(values).collect()
            }
        };
        self.rows.push(row)
    }

    /// Appends the [`Reference`] of a row of the referencing table.
    pub(crate) fn push_reference(
        &mut self,
        constraint: &Arc<ForeignKeyAccess>,
        row: &[Datum],
        locator: Datum,
    ) -> Result<()> {
        let head = [Datum::Int2(REFERENCE), self.number_of(constraint), locator];
        let values = constraint.constraint().columns.iter().map(|column| row[*column].clone());
        self.rows.push(head.into_iter().chain(values).collect())
    }

    fn number_of(&mut self, constraint: &Arc<ForeignKeyAccess>) -> Datum {
        let known = self.constraints.iter().rposition(|known| known.is_same(constraint));
        let number = known.unwrap_or_else(|| {
            self.constraints.push(Arc::clone(constraint));
            self.constraints.len() - 1
        });
        Datum::Int8(number as i64)
    }

    /// Returns the event at `position`, and advances the position.
    pub fn next(&self, position: &mut EventPosition) -> Result<Option<Event>> {
        if position.next >= self.count() {
            return Ok(None);
        }
        position.next += 1;
        self.get(position.next - 1, &mut position.cursor).map(Some)
    }

    /// The next events from a position on, at most `count` of them.
    pub fn coming(&self, position: &EventPosition, count: usize) -> Result<Vec<Event>> {
        let mut position = EventPosition::after(position.next);
        std::iter::from_fn(|| self.next(&mut position).transpose()).take(count).collect()
    }

    /// An event, which must exist.
    pub(crate) fn get(&self, number: usize, cursor: &mut RowCursor) -> Result<Event> {
        let constraint = |number: &i64| self.constraints.get(*number as usize).cloned().ok_or_else(damaged);
        Ok(match self.rows.row(number, cursor)? {
            [Datum::Int2(REFERENCE), Datum::Int8(number), locator, values @ ..] => {
                let constraint = constraint(number)?;
                let mut row: Row = vec![Datum::Null; constraint.child().columns.len()];
                let columns = &constraint.constraint().columns;
                columns.iter().zip(values).for_each(|(column, value)| row[*column] = value.clone());
                Event::Reference(Reference { constraint, row, locator: locator.clone() })
            }
            [Datum::Int2(REMOVED_KEY), Datum::Int8(number), values @ ..] => {
                let constraint = constraint(number)?;
                let (old, new) = values.split_at(constraint.constraint().parent_columns.len());
                let new = (!new.is_empty()).then(|| new.to_vec());
                Event::RemovedKey(TakenKey { constraint, is_new_reference: false, old: old.to_vec(), new })
            }
            [Datum::Int2(UNIQUE), Datum::Oid(index), Datum::Bytea(key), Datum::Bool(is_reserved)] => {
                Event::Unique(WrittenKey { index: *index, key: key.clone(), is_reserved: *is_reserved })
            }
            [
                Datum::Int2(TRIGGER),
                Datum::Oid(table),
                Datum::Oid(trigger),
                Datum::Oid(change),
                Datum::Oid(role),
                Datum::Oid(group),
                values @ ..,
            ] => {
                let changes = [TriggerEvent::Insert, TriggerEvent::Delete, TriggerEvent::Update];
                let change = changes.into_iter().find(|known| *known as u32 == *change).ok_or_else(damaged)?;
                let values = values.to_vec();
                Event::Trigger(QueuedTrigger {
                    table: *table,
                    trigger: *trigger,
                    change,
                    role: *role,
                    group: *group,
                    values,
                })
            }
            _ => return Err(damaged()),
        })
    }
}
