//! Event triggers: functions that run before and after the DDL statements of a database, or when a client logs in.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Catalog, Firing, Oid};

/// A row of `pg_event_trigger`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EventTrigger {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    pub event: DdlEvent,
    pub function: Oid,
    pub firing: Firing,
    /// The command tags that the trigger fires for, in upper case. An empty list matches all commands.
    pub tags: Vec<String>,
}

/// The moment at which an event trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DdlEvent {
    Start,
    /// Before a table is rewritten.
    Rewrite,
    /// Before `End`, if the statement has dropped anything.
    Drop,
    End,
    /// After a client has been authenticated, and before its first statement.
    Login,
}

impl DdlEvent {
    /// All events, in the order of firing.
    pub const ALL: [Self; 5] = [Self::Login, Self::Start, Self::Rewrite, Self::Drop, Self::End];

    /// Returns the event's name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "ddl_command_start",
            Self::Rewrite => "table_rewrite",
            Self::Drop => "sql_drop",
            Self::End => "ddl_command_end",
            Self::Login => "login",
        }
    }
}

impl Catalog {
    /// Returns whether the database has an event trigger on `login`, even a disabled one.
    pub fn has_login_triggers(&self) -> bool {
        self.event_triggers().any(|found| found.event == DdlEvent::Login)
    }

    /// An event trigger by name.
    pub fn event_trigger_by_name(&self, name: &str) -> Option<&Arc<EventTrigger>> {
        self.event_triggers().find(|found| found.name == name)
    }

    /// The triggers that an event of a command fires, by name. `in_replica`: `session_replication_role` is `replica`.
    pub fn event_triggers_for(&self, event: DdlEvent, tag: &str, in_replica: bool) -> Vec<&Arc<EventTrigger>> {
        let enabled = self.event_triggers().filter(|found| found.event == event && found.firing.fires(in_replica));
        let mut fired: Vec<_> =
            enabled.filter(|found| found.tags.is_empty() || found.tags.iter().any(|own| own == tag)).collect();
        fired.sort_by(|left, right| left.name.cmp(&right.name));
        fired
    }
}
