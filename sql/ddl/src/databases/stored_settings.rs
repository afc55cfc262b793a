//! The SET and RESET clauses of ALTER ROLE and ALTER DATABASE: defaults of new sessions.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_settings::{AS_OF, Definition, Scope, Settings, assignment, budget};
use alluvium_syntax::ast::{OptionValue, SettingClause, SettingValue};

use crate::transaction::DdlTransaction;

/// The maximum total size of the names and values in one list of settings. Each new session copies the lists of its
/// role and its database.
const MAX_BYTES: usize = 256 << 10;
/// The maximum number of settings in one list.
const MAX_ENTRIES: usize = 500;

/// Applies the clause to a stored list. Names, values and privileges are checked as SET checks them.
pub(crate) fn change(
    work: &DdlTransaction<'_>,
    stored: &mut Vec<(String, String)>,
    clause: &SettingClause,
) -> Result<()> {
    change_with_budget(work, stored, clause, None)
}

/// Like [`change`]. If the list can hold a budget, `budget_right` is the outcome of the check whether the statement may change it.
pub(crate) fn change_with_budget(
    work: &DdlTransaction<'_>,
    stored: &mut Vec<(String, String)>,
    clause: &SettingClause,
    budget_right: Option<Result<()>>,
) -> Result<()> {
    alluvium_base::supervision::poll()?;
    let role = work.current_role()?.oid;
    let (name, value) = match clause.clone() {
        SettingClause::ResetAll => {
            // A role must not shed the logging or the budget that has been imposed on it.
            let keeps_budget = matches!(budget_right, Some(Err(_)));
            stored.retain(|(name, _)| {
                keeps_budget && budget::is_budget(name)
                    || assignment::require_privilege(name, &work.catalog, role).is_err()
            });
            return Ok(());
        }
        SettingClause::Reset(name) | SettingClause::Set { name, value: SettingValue::Default } => (name, None),
        SettingClause::Set { name, value: SettingValue::Current } => {
            let value = work.context.eval.caller()?.setting(&name)?;
            (name, Some(value))
        }
        SettingClause::Set { name, value: SettingValue::List(values) } => {
            let value = assignment::join_arguments(&name, &values.iter().map(OptionValue::text).collect::<Vec<_>>())?;
            (name, Some(value))
        }
    };
    assignment::require_privilege(&name, &work.catalog, role)?;
    let changes_budget = budget_right.filter(|_| budget::is_budget(&name)).transpose()?.is_some();
    let Some(value) = value else {
        stored.retain(|(known, _)| !known.eq_ignore_ascii_case(&name));
        return Ok(());
    };
    // It would make the sessions of other roles, and their dumps, read the past without having asked for it.
    if name.eq_ignore_ascii_case(AS_OF) {
        return Err(SqlError::unsupported(format!("storing {AS_OF} with a database, role or function")));
    }
    match Definition::find(&name).filter(|_| changes_budget) {
        Some(definition) => _ = budget::parse(definition, &value)?,
        None => Settings::default().set(&name, &value, Scope::Startup)?,
    }
    let name = Definition::find(&name).map_or(name, |definition| definition.name.to_owned());
    match stored.iter_mut().find(|(known, _)| known.eq_ignore_ascii_case(&name)) {
        Some(entry) => *entry = (name, value),
        None => stored.push((name, value)),
    }
    check_size(stored)
}

/// Fails with 54000 if a list of stored settings is too large.
pub(super) fn check_size(stored: &[(String, String)]) -> Result<()> {
    if stored.len() > MAX_ENTRIES
        || stored.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_BYTES
    {
        let message = format!("stored settings exceed the limit of {MAX_ENTRIES} entries or {MAX_BYTES} bytes");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}
