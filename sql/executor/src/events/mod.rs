//! Events: the work that a written row leaves for the end of its statement or of its transaction.
//!
//! An event is the check of a reference, the action for a removed key, the check of a deferrable unique key, or an AFTER trigger.
//! PostgreSQL implements all four as triggers. Their order decides which locks are taken first and which error is raised, so it is the
//! same here:
//!
//! - The events of a statement are in the order of its rows. Those of one row are in the order of their triggers' names (`Turn`).
//! - A referential action adds its events to the end of its statement's queue ([`StatementEvents`]).
//! - Deferred events move to the transaction's [`EventLog`] in that order.
//!
//! The executor records the events, and the [`StatementRunner`](crate::StatementRunner) runs them. A statement that has nothing but
//! references to check does that by itself (`sql/executor/src/row_writer/references.rs`).

mod actions;
mod checks;
mod deferred;
mod log;
mod statement;

pub use actions::{action_statement, wanted_values};
use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Oid, TriggerEvent};
use alluvium_types::{Datum, Row};
pub use checks::{Reference, ReferringRow, TakenKey, load_for_checks};
pub use deferred::{Deferred, DeferredMark, series_of};
pub use log::{EventLog, EventPosition};
pub use statement::{StatementEvents, TransitionTables};

use crate::RowLocators;
use crate::table::WrittenKey;

/// A constraint check, referential action or AFTER trigger that a written row leaves for the end of its statement or
/// transaction.
pub enum Event {
    /// A written row refers to a key, which must exist.
    Reference(Reference),
    /// A key that rows may refer to has been deleted or changed.
    RemovedKey(TakenKey),
    /// A row has a key that no other row may have.
    Unique(WrittenKey),
    /// An AFTER trigger is to fire.
    Trigger(QueuedTrigger),
}

/// An AFTER trigger with copies of its rows.
pub struct QueuedTrigger {
    /// The OID of the trigger's table.
    pub table: Oid,
    /// The OID of the trigger.
    pub trigger: Oid,
    /// The kind of change that fires the trigger.
    pub change: TriggerEvent,
    /// The role that was current when the event was queued. The trigger runs as this role.
    pub role: Oid,
    /// The number of the trigger's group in [`StatementEvents`].
    group: u32,
    /// The locators (key and version) of OLD and NEW, followed by the values of OLD and NEW. It is empty for a
    /// statement trigger.
    values: Row,
}

/// The locators, OLD and NEW of a trigger.
pub type TriggerRows<'a> = (RowLocators, Option<&'a [Datum]>, Option<&'a [Datum]>);

impl QueuedTrigger {
    /// The locators, OLD and NEW.
    pub fn rows(&self) -> Result<TriggerRows<'_>> {
        if self.values.is_empty() {
            return Ok(TriggerRows::default());
        }
        let (locators, values) = self.values.split_first_chunk::<2>().ok_or_else(damaged)?;
        let (old, new) = match self.change {
            TriggerEvent::Insert => (None, Some(values)),
            TriggerEvent::Delete => (Some(values), None),
            TriggerEvent::Update => (Some(&values[..values.len() / 2]), Some(&values[values.len() / 2..])),
            TriggerEvent::Truncate => (None, None),
        };
        Ok((RowLocators(locators.clone()), old, new))
    }
}

/// The position at which a row trigger fires, relative to the constraint checks of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    BeforePrimaryKey,
    BeforeRemovedKeys,
    BeforeReferences,
    BeforeUniqueKeys,
    Last,
}

impl Turn {
    /// All positions that an AFTER trigger can take among the constraint checks of its row, in execution order.
    pub(crate) const ALL: [Self; 5] =
        [Self::BeforePrimaryKey, Self::BeforeRemovedKeys, Self::BeforeReferences, Self::BeforeUniqueKeys, Self::Last];

    /// Returns when a trigger fires relative to the constraint checks. This depends on how its name sorts among the
    /// names of the triggers that perform those checks in PostgreSQL.
    pub(crate) fn of(trigger_name: &str) -> Self {
        let checks = [
            ("PK_ConstraintTrigger_", Self::BeforePrimaryKey),
            ("RI_ConstraintTrigger_a_", Self::BeforeRemovedKeys),
            ("RI_ConstraintTrigger_c_", Self::BeforeReferences),
            ("Unique_ConstraintTrigger_", Self::BeforeUniqueKeys),
        ];
        checks.into_iter().find(|(name, _)| trigger_name <= *name).map_or(Self::Last, |(_, turn)| turn)
    }
}

fn damaged() -> SqlError {
    SqlError::internal("a queued event is damaged")
}
