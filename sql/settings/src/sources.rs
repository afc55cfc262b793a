//! The source of each setting's value, and the defaults below those of a session: the server's options and ALTER SYSTEM.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use hashbrown::HashMap;

use super::{DEFINITIONS, Scope, Settings, assignment, definitions, values};

/// The origin of a setting's value. Later variants take precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Default,
    /// The value comes from an option of the server's process.
    Server,
    /// The value comes from ALTER SYSTEM.
    System,
    /// The value comes from ALTER ROLE ALL.
    AllRoles,
    /// The value comes from ALTER DATABASE.
    Database,
    /// The value comes from ALTER ROLE.
    Role,
    /// The value comes from ALTER ROLE … IN DATABASE.
    RoleInDatabase,
    /// The value comes from the start-up packet.
    Client,
    /// The value comes from the state of the server, the database or the transaction.
    Override,
    /// The value comes from SET.
    Session,
}

impl Source {
    /// Returns the source as `pg_settings.source` shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Server => "command line",
            Self::System => "configuration file",
            Self::AllRoles => "global",
            Self::Database => "database",
            Self::Role => "user",
            Self::RoleInDatabase => "database user",
            Self::Client => "client",
            Self::Override => "override",
            Self::Session => "session",
        }
    }
}

/// The sources of the values that RESET restores, keyed by each setting's index in the table of definitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Origins {
    /// The source of each setting's RESET value. A missing entry means [`Source::Default`].
    sources: HashMap<usize, Source>,
    /// The values of the server's options, which apply again after ALTER SYSTEM RESET.
    server: HashMap<usize, Arc<str>>,
    /// The values of ALTER SYSTEM for settings without a definition, by their names in lower case.
    pub(super) custom_of_system: HashMap<String, Arc<str>>,
}

impl Origins {
    pub(super) fn source(&self, position: usize) -> Option<Source> {
        self.sources.get(&position).copied()
    }

    pub(super) fn note(origins: &mut Arc<Self>, position: usize, source: Source) {
        Arc::make_mut(origins).sources.insert(position, source);
    }
}

impl Settings {
    /// Sets a value from an option of the server, before any other.
    pub fn set_server_option(&mut self, name: &str, value: &str) -> Result<()> {
        let position = definitions::position(name).ok_or_else(|| super::unrecognized(name))?;
        let text = Arc::<str>::from(assignment::normalise(&DEFINITIONS[position], value)?);
        if *text != *DEFINITIONS[position].default {
            Arc::make_mut(&mut self.origins).server.insert(position, text);
            self.set_below_session(position, None);
        }
        Ok(())
    }

    /// Notes the origin of a value that has just been set with [`Scope::Startup`], if that is not the client.
    pub fn note_source(&mut self, name: &str, source: Source) {
        if let Some(position) = definitions::position(name).filter(|position| self.reset.contains_key(position)) {
            Origins::note(&mut self.origins, position, source);
        }
    }

    /// Returns whether no change of a setting awaits the end of a transaction or of a group of statements.
    pub fn is_settled(&self) -> bool {
        self.at_begin.is_none()
    }

    /// Replaces the values of ALTER SYSTEM, wherever no other source takes precedence. The settings must be
    /// [settled](Settings::is_settled). Returns the errors of the values that are left out, which another release may have stored.
    pub fn follow_system(&mut self, stored: &[(String, String)]) -> Vec<SqlError> {
        let before = self.origins.sources.iter().filter(|(_, source)| **source == Source::System);
        let mut values: HashMap<usize, Option<Arc<str>>> = before.map(|(position, _)| (*position, None)).collect();
        let mut errors = Vec::new();
        let mut custom: HashMap<String, Arc<str>> = HashMap::new();
        for (name, value) in stored {
            match (assignment::system_value(name, value), definitions::position(name)) {
                (Ok(text), Some(position)) => _ = values.insert(position, Some(text.into())),
                (Ok(text), None) => _ = custom.insert(name.to_ascii_lowercase(), text.into()),
                (Err(error), _) => errors.push(error),
            }
        }
        self.replace_custom_of_system(custom);
        for (position, value) in values {
            let source = self.origins.sources.get(&position).copied();
            let is_same = source == Some(Source::System) && self.reset.get(&position) == value.as_ref();
            if source <= Some(Source::System) && !is_same {
                self.set_below_session(position, value);
            }
        }
        errors
    }

    fn replace_custom_of_system(&mut self, values: HashMap<String, Arc<str>>) {
        if values == self.origins.custom_of_system {
            return;
        }
        let before = std::mem::replace(&mut Arc::make_mut(&mut self.origins).custom_of_system, values);
        // As in PostgreSQL, a running session still knows a name after ALTER SYSTEM RESET.
        for name in before.into_keys().filter(|name| !self.origins.custom_of_system.contains_key(name)) {
            self.current.custom.entry(name).or_default();
        }
        self.lasting_revision += 1;
    }

    /// Sets a setting's RESET value to the ALTER SYSTEM value, or else to the server's option or the default. The value
    /// also takes effect, unless SET has overridden it.
    fn set_below_session(&mut self, position: usize, system: Option<Arc<str>>) {
        let default = Arc::<str>::from(DEFINITIONS[position].default);
        let (text, source) = match (system, self.origins.server.get(&position)) {
            (Some(text), _) => (text, Source::System),
            (None, Some(text)) => (text.clone(), Source::Server),
            (None, None) => (default.clone(), Source::Default),
        };
        Origins::note(&mut self.origins, position, source);
        self.reset.insert(position, text.clone());
        self.lasting_revision += 1;
        if !self.current.assigned.contains(&position) {
            // A value of DateStyle may name only one of its parts.
            if values::combined(&DEFINITIONS[position], &self.current.typed).is_some() {
                self.assign_checked(position, default);
            }
            self.assign_checked(position, text);
        }
    }

    /// Notes that SET has given a setting a value for the session, or that RESET has taken it away.
    pub(super) fn note_assigned(&mut self, position: usize, scope: Scope, is_assigned: bool) {
        if scope == Scope::Session && self.current.assigned.contains(&position) != is_assigned {
            let assigned = Arc::make_mut(&mut self.current.assigned);
            assigned.retain(|other| *other != position);
            assigned.extend(is_assigned.then_some(position));
        }
    }

    /// The origin of a setting's present value.
    pub fn source(&self, name: &str) -> Source {
        let Some(position) = definitions::position(name) else { return Source::Session };
        if self.current.assigned.contains(&position) || self.after_transaction.contains_key(&position) {
            return Source::Session;
        }
        match self.origins.sources.get(&position) {
            Some(source) => *source,
            None if self.current.texts.get(position) == DEFINITIONS[position].default => Source::Default,
            None => Source::Override,
        }
    }
}
