//! Rules that hold wherever a setting is assigned: SET, `set_config`, the start-up packet, ALTER ROLE, DATABASE and SYSTEM.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid, Privilege};
use alluvium_types::functions::extensions;
use alluvium_types::text::quote_identifier;

use super::{AS_OF, Context, Definition, Effect, Kind, Scope, budget, unrecognized, values};

/// The text of the arguments in `SET name TO a, b`. Each argument of `search_path` is one name, whatever it contains.
pub fn join_arguments(name: &str, arguments: &[String]) -> Result<String> {
    match (Definition::find(name).map(|definition| definition.kind), arguments) {
        (Some(Kind::SearchPath), _) => {
            Ok(arguments.iter().map(|name| quote_identifier(name)).collect::<Vec<_>>().join(", "))
        }
        (Some(Kind::DateStyle | Kind::Words(_)), _) | (_, [_]) => Ok(arguments.join(", ")),
        _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("SET {name} takes only one argument"))),
    }
}

/// Fails with 42501 if the setting is reserved for superusers and the role lacks the SET privilege on it.
pub fn require_privilege(name: &str, catalog: &Catalog, role: Oid) -> Result<()> {
    let reserved = Definition::find(name)
        .filter(|definition| matches!(definition.context, Context::Superuser | Context::SuperuserBackend));
    if reserved.is_none_or(|definition| catalog.has_parameter_privilege(role, definition.name, Privilege::Set)) {
        return Ok(());
    }
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied to set parameter \"{name}\"")))
}

/// Checks a name in GRANT ON PARAMETER. Fails with 42704 or 42602 unless it is that of a setting, or could be that of a custom one.
pub fn check_grantable_name(name: &str) -> Result<()> {
    if Definition::find(name).is_some() {
        return Ok(());
    }
    check_custom_name(name)
}

/// Fails with 42602 unless each part of a dotted name could be written without quotes.
fn require_simple_parts(name: &str) -> Result<()> {
    let begins = |first: char| first.is_ascii_alphabetic() || first == '_' || !first.is_ascii();
    let continues = |next: char| begins(next) || next.is_ascii_digit() || next == '$';
    if name.split('.').all(|part| part.starts_with(begins) && part.chars().all(continues)) {
        return Ok(());
    }
    let error = SqlError::new(SqlState::INVALID_NAME, format!("invalid configuration parameter name \"{name}\""));
    Err(error.with_detail("Custom parameter names must be two or more simple identifiers separated by dots."))
}

/// The normalised text of a value, or the error that assigning it would raise.
pub fn normalise(definition: &Definition, value: &str) -> Result<String> {
    values::check(definition, value).map(|(text, _)| text)
}

/// Fails with 55P02 for a setting that a session cannot change in this scope, and with 42501 for a part of a budget.
pub(super) fn require_changeable(definition: &Definition, scope: Scope) -> Result<()> {
    let refused = match definition.context {
        Context::User | Context::Superuser => return Ok(()),
        Context::SuperuserBackend if scope == Scope::Startup => return Ok(()),
        Context::SuperuserBackend => "set after connection start",
        Context::Role => return Err(budget::not_settable(definition)),
        Context::Sighup => "changed now",
        Context::Postmaster => "changed without restarting the server",
        Context::Internal => "changed",
    };
    let message = format!("parameter \"{}\" cannot be {refused}", definition.name);
    Err(SqlError::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message))
}

/// Returns the setting that ALTER SYSTEM names, or `None` for a custom one. Fails with 42704 if it is unknown, and with
/// 55P02 if it describes the server or belongs to one session.
pub fn system_definition(name: &str) -> Result<Option<&'static Definition>> {
    let Some(definition) = Definition::find(name) else {
        return check_custom_name(name).map(|()| None);
    };
    if definition.context == Context::Role {
        return Err(budget::not_settable(definition));
    }
    let of_session = [AS_OF, "alluvium.read_after", "role", "session_authorization"];
    if definition.context == Context::Internal
        || definition.effect == Effect::Fixed
        || definition.is_transaction_mode()
        || of_session.contains(&definition.name)
    {
        let message = format!("parameter \"{}\" cannot be changed", definition.name);
        return Err(SqlError::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message));
    }
    Ok(Some(definition))
}

/// Returns the normalised text of a value of ALTER SYSTEM. Fails as [`system_definition`] and [`normalise`] do, and with
/// 0A000 for a client encoding other than the default.
pub fn system_value(name: &str, value: &str) -> Result<String> {
    let Some(definition) = system_definition(name)? else { return Ok(value.to_owned()) };
    let text = normalise(definition, value)?;
    // A running client would go on in its old encoding.
    if definition.kind == Kind::Encoding && text != definition.default {
        let error = SqlError::unsupported(format!("ALTER SYSTEM with {} = {text}", definition.name));
        return Err(error.with_hint("Use ALTER ROLE ALL SET, which applies only to new sessions."));
    }
    Ok(text)
}

/// Checks the name of a custom (application-defined) setting. A misspelt setting of the server must not pass for one.
pub(super) fn check_custom_name(name: &str) -> Result<()> {
    match name.split_once('.') {
        None => Err(unrecognized(name)),
        Some((prefix, _)) if prefix.eq_ignore_ascii_case("alluvium") => Err(reserved(name, "alluvium")),
        Some(_) => require_simple_parts(name),
    }
}

/// Fails with 42602 for an unknown name with the prefix of an extension's settings, if the database `has` that
/// extension.
pub fn check_extension_prefix(name: &str, has: impl FnOnce(&str) -> Result<bool>) -> Result<()> {
    let Some((prefix, _)) = name.split_once('.') else { return Ok(()) };
    let owner = extensions::settings().find(|(setting, _)| setting.name.split('.').next() == Some(prefix));
    match owner {
        Some((_, extension)) if Definition::find(name).is_none() && has(extension.name)? => Err(reserved(name, prefix)),
        _ => Ok(()),
    }
}

fn reserved(name: &str, prefix: &str) -> SqlError {
    let message = format!("invalid configuration parameter name \"{name}\"");
    SqlError::new(SqlState::INVALID_NAME, message).with_detail(format!("\"{prefix}\" is a reserved prefix."))
}
