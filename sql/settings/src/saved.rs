//! [`SavedSetting`]: the value that the SET clause of a routine replaces while the routine runs.

use std::sync::Arc;

use super::{Settings, definitions};

/// The saved state of a setting, which is used to undo a SET LOCAL.
pub struct SavedSetting {
    value: SavedValue,
    /// Whether an earlier SET LOCAL was in effect.
    was_local: bool,
}

/// The identity of a setting, with its text.
enum SavedValue {
    /// A setting by the position of its definition.
    Defined(usize, Arc<str>),
    /// A setting that has no definition, by its lowercase name. It has no text if the session had given it no value.
    Custom(String, Option<Arc<str>>),
}

impl Settings {
    /// Saves the state of a setting that is about to be changed with [`super::Scope::Local`].
    pub fn save(&self, name: &str) -> SavedSetting {
        if let Some(at) = definitions::position(name) {
            let value = SavedValue::Defined(at, self.current.texts.shared(at));
            return SavedSetting { value, was_local: self.after_transaction.contains_key(&at) };
        }
        let name = name.to_ascii_lowercase();
        let was_local = self.custom_after_transaction.contains_key(&name);
        let text = self.current.custom.get(&name).cloned().flatten();
        SavedSetting { value: SavedValue::Custom(name, text), was_local }
    }

    /// Restores a setting to its saved state. A SET without LOCAL that ran in the meantime stays in effect.
    pub fn restore_saved(&mut self, SavedSetting { value, was_local }: SavedSetting) {
        match value {
            SavedValue::Defined(at, text) if self.after_transaction.contains_key(&at) => {
                if !was_local {
                    self.after_transaction.remove(&at);
                }
                self.assign_checked(at, text);
            }
            SavedValue::Custom(name, text) if self.custom_after_transaction.contains_key(&name) => {
                if !was_local {
                    self.custom_after_transaction.remove(&name);
                }
                self.current.custom.insert(name, text);
            }
            _ => {}
        }
    }
}
