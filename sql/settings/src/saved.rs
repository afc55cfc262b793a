//! [`SavedSetting`]: the value that the SET clause of a routine replaces while the routine runs.

use std::sync::Arc;

use super::{Settings, definitions};

/// The saved state of a setting, which is used to undo a SET LOCAL.
pub struct SavedSetting {
    key: SettingKey,
    text: Arc<str>,
    /// Whether an earlier SET LOCAL was in effect.
    was_local: bool,
}

/// The identity of a setting.
enum SettingKey {
    /// The position of the setting's definition.
    Defined(usize),
    /// The lowercase name of a setting that has no definition.
    Custom(String),
}

impl Settings {
    /// Saves the state of a setting that is about to be changed with [`super::Scope::Local`].
    pub fn save(&self, name: &str) -> SavedSetting {
        let key = definitions::position(name)
            .map_or_else(|| SettingKey::Custom(name.to_ascii_lowercase()), SettingKey::Defined);
        let (text, was_local) = match &key {
            SettingKey::Defined(at) => (self.current.texts.shared(*at), self.after_transaction.contains_key(at)),
            SettingKey::Custom(name) => (
                self.current.custom.get(name).cloned().unwrap_or_default(),
                self.custom_after_transaction.contains_key(name),
            ),
        };
        SavedSetting { key, text, was_local }
    }

    /// Restores a setting to its saved state. A SET without LOCAL that ran in the meantime stays in effect.
    pub fn restore_saved(&mut self, SavedSetting { key, text, was_local }: SavedSetting) {
        match key {
            SettingKey::Defined(at) if self.after_transaction.contains_key(&at) => {
                if !was_local {
                    self.after_transaction.remove(&at);
                }
                self.assign_checked(at, text);
            }
            SettingKey::Custom(name) if self.custom_after_transaction.contains_key(&name) => {
                if !was_local {
                    self.custom_after_transaction.remove(&name);
                }
                self.current.custom.insert(name, text);
            }
            _ => {}
        }
    }
}
