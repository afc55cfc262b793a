//! ALTER SYSTEM: the defaults of all sessions on all computes of a branch. They apply from its commit on.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Privilege, SystemSettings};
use alluvium_settings::assignment;
use alluvium_syntax::ast::{OptionValue, SettingClause, SettingValue};

use crate::transaction::DdlTransaction;

/// The maximum length of an ALTER SYSTEM value. It is limited because every session reapplies all values after each
/// change.
const MAX_VALUE_BYTES: usize = 8 << 10;

pub(crate) fn alter(work: &mut DdlTransaction<'_>, clause: &SettingClause) -> Result<()> {
    let role = work.current_role()?;
    let refusal = match clause {
        SettingClause::ResetAll => {
            (!role.superuser).then(|| "permission denied to perform ALTER SYSTEM RESET ALL".to_owned())
        }
        SettingClause::Reset(name) | SettingClause::Set { name, .. } => {
            let is_allowed = work.catalog.has_parameter_privilege(role.oid, name, Privilege::AlterSystem);
            (!is_allowed).then(|| format!("permission denied to set parameter \"{name}\""))
        }
    };
    if let Some(message) = refusal {
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    let SystemSettings { mut values, of_all_roles, .. } = lock(work)?;
    match clause {
        SettingClause::ResetAll => values.clear(),
        SettingClause::Reset(name) | SettingClause::Set { name, value: SettingValue::Default } => {
            assignment::system_definition(name)?;
            values.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
        }
        SettingClause::Set { value: SettingValue::Current, .. } => {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"FROM\""));
        }
        SettingClause::Set { name, value: SettingValue::List(arguments) } => {
            let definition = assignment::system_definition(name)?;
            assignment::check_extension_prefix(name, |owner| Ok(work.catalog.extension_schema(owner).is_some()))?;
            let value = assignment::join_arguments(name, &arguments.iter().map(OptionValue::text).collect::<Vec<_>>())?;
            if value.len() > MAX_VALUE_BYTES {
                let message = format!("a value of ALTER SYSTEM exceeds the limit of {MAX_VALUE_BYTES} bytes");
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            assignment::system_value(name, &value)?;
            values.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
            values.push((definition.map_or(name.as_str(), |definition| definition.name).to_owned(), value));
            super::stored_settings::check_size(&values)?;
        }
    }
    let changed_us = Some(work.context.eval.statement_timestamp_us);
    work.put(Object::SystemSettings(SystemSettings { values, changed_us, of_all_roles }))
}

/// Locks the catalog row of the settings, and returns its newest version.
pub(crate) fn lock(work: &mut DdlTransaction<'_>) -> Result<SystemSettings> {
    work.lock_name(0, "system://settings")?;
    Ok(work.catalog.system_settings().clone())
}
