//! The frame of a routine: SECURITY DEFINER and SET clauses.

use alluvium_base::error::Result;
use alluvium_catalog::Function;
use alluvium_settings::Scope;

use crate::context::SessionContext;
use crate::context::frames::{FrameGuard, FrameKind, FrameRole};

/// Runs the body of a routine with its role and settings. Fails with 54001 when calls nest too deeply.
pub(crate) fn in_routine<T>(
    context: &SessionContext,
    function: &Function,
    run: impl FnOnce() -> Result<T>,
) -> Result<T> {
    alluvium_base::stack::check()?;
    context.interrupt.check()?;
    let definer = match function.security_definer {
        true => Some(FrameRole::of(function.owner, &*context.catalog()?)),
        false => None,
    };
    let _frame = enter_routine(context, definer, &function.settings)?;
    run()
}

/// Pushes a routine's frame onto the session's call stack, and applies its SET clauses.
pub(crate) fn enter_routine<'a>(
    context: &'a SessionContext,
    definer: Option<FrameRole>,
    settings: &[(String, String)],
) -> Result<FrameGuard<'a>> {
    let mut frame = context.enter(FrameKind::Routine(definer));
    for (name, value) in settings {
        // A change of the session's role also ends SET ROLE.
        let role = name.eq_ignore_ascii_case("session_authorization").then(|| context.settings().save("role"));
        let before = context.settings().save(name);
        context.set_setting(name, Some(value), Scope::Local)?;
        role.into_iter().chain([before]).for_each(|setting| frame.restore_at_end(setting));
    }
    if !settings.is_empty() {
        context.settings_changed();
    }
    Ok(frame)
}
