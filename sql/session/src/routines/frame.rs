//! The frame of a routine: SECURITY DEFINER and SET clauses.

use std::sync::atomic::Ordering;

use crate::catalog::Function;
use crate::error::Result;
use crate::settings::SettingRole;
use crate::{Scope, SessionContext};

impl SessionContext {
    /// Runs the body of a routine with its role and settings. 54001 when calls nest too deeply.
    pub(crate) fn in_routine<T>(&self, function: &Function, run: impl FnOnce() -> Result<T>) -> Result<T> {
        crate::stack::check()?;
        self.interrupt.check()?;
        let run = || self.in_transition_scope(run);
        if !function.security_definer {
            return self.with_settings(&function.settings, run);
        }
        let owner = SettingRole { oid: function.owner, superuser: self.catalog()?.is_superuser(function.owner) };
        let was_inside = self.in_security_definer.swap(true, Ordering::Relaxed);
        let caller = self.settings.lock().replace_role(owner);
        let result = self.with_settings(&function.settings, run);
        self.settings.lock().replace_role(caller);
        self.in_security_definer.store(was_inside, Ordering::Relaxed);
        result
    }

    /// Runs with the values of SET clauses, and then restores the settings that they name.
    pub(super) fn with_settings<T>(&self, settings: &[(String, String)], run: impl FnOnce() -> Result<T>) -> Result<T> {
        if settings.is_empty() {
            return run();
        }
        let mut saved = Vec::with_capacity(settings.len());
        let applied = settings.iter().try_for_each(|(name, value)| {
            let before = self.settings.lock().save(name);
            self.set_setting(name, Some(value), Scope::Local).map(|()| saved.push(before))
        });
        self.settings_changed();
        let result = applied.and_then(|()| run());
        saved.into_iter().rev().for_each(|before| self.settings.lock().restore_saved(before));
        self.settings_changed();
        result
    }
}
