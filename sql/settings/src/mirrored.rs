//! [`MirroredSettings`]: the present values of all settings, with which a replica runs one query as the primary would.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::datetime::ZoneRules;

use super::{Context, DEFINITIONS, Effect, SettingRole, Settings, Values, definitions, values};

/// The present values of a session's settings, including those that describe its server and its transaction.
#[derive(Debug, PartialEq, Eq)]
pub struct MirroredSettings {
    /// The role that `session_authorization` names.
    pub session_role: SettingRole,
    /// The current role.
    pub role: SettingRole,
    /// The names and the texts of the settings that differ from their defaults, and of all application settings.
    pub texts: Vec<(String, Arc<str>)>,
}

impl Settings {
    /// Returns the present values.
    pub fn mirrored(&self) -> MirroredSettings {
        let Values { texts, typed, custom: _, assigned: _ } = &self.current;
        let defined = texts.changed().map(|(definition, text)| (definition.name.to_owned(), Arc::from(text)));
        let texts = defined.chain(self.custom_values().map(|(name, text)| (name.clone(), Arc::from(text)))).collect();
        MirroredSettings { session_role: typed.session_role, role: typed.role, texts }
    }

    /// Creates settings with exactly these values, without any check of privileges. Fails if this server cannot reproduce one.
    pub fn from_mirrored(mirrored: &MirroredSettings) -> Result<Self> {
        let mut settings = Self::default();
        let find = |name: &str| mirrored.texts.iter().find(|(own, _)| own == name).map(|(_, text)| text.clone());
        // A primary of version 0.4.0 does not name its rules, so they cannot be compared.
        if find(definitions::TIME_ZONE_RULES).is_some_and(|rules| *rules != *ZoneRules::in_use().identity()) {
            return Err(SqlError::internal("the replica has other time zone rules than the primary"));
        }
        let user = find("session_authorization").unwrap_or_else(|| settings.raw("session_authorization").into());
        settings.know_role(&user, mirrored.session_role);
        settings.current.typed.session_role = mirrored.session_role;
        find("role").into_iter().for_each(|name| settings.know_role(&name, mirrored.role));
        for (name, text) in &mirrored.texts {
            let Some(position) = definitions::position(name) else {
                settings.current.custom.insert(name.clone(), Some(text.clone()));
                continue;
            };
            let definition = &DEFINITIONS[position];
            let is_only_shown = definition.effect == Effect::Fixed || definition.context == Context::Internal;
            let apply = if is_only_shown { None } else { values::check(definition, text)?.1 };
            settings.assign(position, text.clone(), apply);
        }
        settings.choose_role();
        // A role that was renamed may have left its name to the other one.
        if (settings.typed().session_role, settings.typed().role) != (mirrored.session_role, mirrored.role) {
            return Err(SqlError::internal("the names of the session's roles are ambiguous"));
        }
        Ok(settings)
    }
}
