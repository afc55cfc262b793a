//! The frame of a routine: SECURITY DEFINER and SET clauses.

use alluvium_base::error::Result;
use alluvium_catalog::Function;
use alluvium_settings::Scope;

use crate::SessionContext;
use crate::security::frames::{FrameGuard, FrameKind, FrameRole};

impl SessionContext {
    /// Runs the body of a routine with its role and settings. 54001 when calls nest too deeply.
    pub(crate) fn in_routine<T>(&self, function: &Function, run: impl FnOnce() -> Result<T>) -> Result<T> {
        alluvium_base::stack::check()?;
        self.interrupt.check()?;
        let definer = match function.security_definer {
            true => Some(FrameRole::of(function.owner, &*self.catalog()?)),
            false => None,
        };
        let _frame = self.enter_routine(definer, &function.settings)?;
        run()
    }

    /// Begins the frame of a routine with the values of its SET clauses.
    pub(super) fn enter_routine(
        &self,
        definer: Option<FrameRole>,
        settings: &[(String, String)],
    ) -> Result<FrameGuard<'_>> {
        let mut frame = self.enter(FrameKind::Routine(definer));
        for (name, value) in settings {
            // A change of the session's role also ends SET ROLE.
            let role = name.eq_ignore_ascii_case("session_authorization").then(|| self.settings.lock().save("role"));
            let before = self.settings.lock().save(name);
            self.set_setting(name, Some(value), Scope::Local)?;
            role.into_iter().chain([before]).for_each(|setting| frame.restore_at_end(setting));
        }
        if !settings.is_empty() {
            self.settings_changed();
        }
        Ok(frame)
    }
}
