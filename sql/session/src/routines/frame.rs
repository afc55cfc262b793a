//! The frame of a routine: SECURITY DEFINER and SET clauses.

use alluvium_base::error::{Result, SqlError};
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
    if context.statement.frames.is_elevated() && !function.security_definer {
        refuse_foreign_routine(context, function)?;
    }
    let definer = match function.security_definer {
        true => Some(FrameRole::of(function.owner, &*context.catalog()?)),
        false => None,
    };
    let _frame = enter_routine(context, definer, &function.settings)?;
    if context.has_nonconforming_escapes(&function.source) {
        refuse_nonconforming_body(function)?;
    }
    run()
}

/// Fails with 42501 if a trusted extension's script would lend a superuser's rights to the routine of another role.
#[cold]
fn refuse_foreign_routine(context: &SessionContext, function: &Function) -> Result<()> {
    let catalog = context.catalog()?;
    if catalog.is_superuser(context.role()) && !catalog.is_superuser(function.owner) {
        return Err(alluvium_catalog::denied(function.kind.noun(), &function.name)
            .with_detail("The script of a trusted extension runs only routines that a superuser owns."));
    }
    Ok(())
}

/// Fails with 0A000 if `standard_conforming_strings = off` would change the meaning of a body. All sessions share its parsed form.
#[cold]
fn refuse_nonconforming_body(function: &Function) -> Result<()> {
    if function.body.is_none() && alluvium_syntax::with_escape_strings(&function.source).is_some() {
        let feature = "a backslash in a plain string of a routine with standard_conforming_strings = off";
        let hint = format!("Give the routine {} the clause SET standard_conforming_strings = on.", function.name);
        return Err(SqlError::unsupported(feature).with_hint(hint));
    }
    Ok(())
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
