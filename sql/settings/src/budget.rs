//! The settings `alluvium.budget_*`. They are read only from the catalog. A session's values merely show them, so nothing that a
//! session sets, carries or restores can change its budget.

use alluvium_base::budget::Limits;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Role};

use super::setting::{Context, Definition, Effect, MAX_INTEGER, Unit, integer};
use super::{Settings, assignment};

const MEMORY: &str = "alluvium.budget_memory";
/// The smallest memory budget. Memory is estimated from samples, which would make a smaller one fail statements at random.
const MIN_MEMORY_KB: u64 = 16 << 10;

const fn limit(name: &'static str, unit: Unit, description: &'static str) -> Definition {
    let definition = Definition::new(name, integer(0, MAX_INTEGER, unit), "0", Effect::Full, description);
    Definition { context: Context::Role, ..definition }
}

/// The settings, in the order of the fields of [`Limits`].
pub(super) const BUDGET: [Definition; 5] = [
    Definition {
        kind: integer(1, 1000, Unit::None),
        default: "100",
        ..limit(
            "alluvium.budget_cpu_weight",
            Unit::None,
            "Share of the processor that the login role gets under contention. Only ALTER ROLE sets it.",
        )
    },
    limit(
        "alluvium.budget_active",
        Unit::None,
        "Statements of the login role that run at once; others queue. 0 disables the limit. Only ALTER ROLE sets it.",
    ),
    limit(
        MEMORY,
        Unit::Kilobytes,
        "Memory of all sessions of the login role (53200), at least 16MB. 0 disables the limit. Only ALTER ROLE sets it.",
    ),
    limit(
        "alluvium.budget_time",
        Unit::Milliseconds,
        "Time for which a statement of the login role may run (57014). 0 disables the limit. Only ALTER ROLE sets it.",
    ),
    limit(
        "alluvium.budget_log_rate",
        Unit::Kilobytes,
        "Log that the login role may write in a second. 0 disables the limit. Only ALTER ROLE sets it.",
    ),
];

/// Returns whether a setting is part of a budget.
pub fn is_budget(name: &str) -> bool {
    BUDGET.iter().any(|definition| definition.name.eq_ignore_ascii_case(name))
}

/// Returns the value of a budget's setting, in the setting's unit. Fails with 22023 if it is not valid.
pub fn parse(definition: &Definition, text: &str) -> Result<u64> {
    let value = assignment::normalise(definition, text)?.parse().expect("the range has only natural numbers");
    if definition.name == MEMORY && (1..MIN_MEMORY_KB).contains(&value) {
        let message = format!("parameter \"{MEMORY}\" must be 0 or at least {}MB", MIN_MEMORY_KB >> 10);
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(value)
}

/// Returns the values of ALTER ROLE for the role, or else for all roles. None of them applies to a superuser.
fn stored_values(catalog: &Catalog, role: &Role) -> [Option<u64>; 5] {
    BUDGET.map(|definition| {
        let mut stored = role.settings.iter().chain(&catalog.system_settings().of_all_roles);
        let (_, text) = stored.find(|(name, _)| name == definition.name).filter(|_| !role.superuser)?;
        parse(&definition, text).ok()
    })
}

/// Returns the budget of a role, or `None` if none of the settings applies to it.
pub fn of_role(catalog: &Catalog, role: &Role) -> Option<Limits> {
    let values = stored_values(catalog, role);
    let [cpu_weight, active, memory_kb, time_ms, log_kb] = values;
    values.iter().any(Option::is_some).then(|| Limits {
        cpu_weight: cpu_weight.map_or(Limits::default().cpu_weight, |weight| weight as u32),
        active: active.unwrap_or(0) as u32,
        memory_bytes: memory_kb.unwrap_or(0) << 10,
        time_ms: time_ms.unwrap_or(0),
        log_bytes_per_s: log_kb.unwrap_or(0) << 10,
    })
}

/// Returns the error for any way to set a part of a budget other than ALTER ROLE, 42501.
pub(super) fn not_settable(definition: &Definition) -> SqlError {
    let message = format!("permission denied to set parameter \"{}\"", definition.name);
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("A budget belongs to a role in all databases, and is set only with ALTER ROLE.")
}

impl Settings {
    /// Returns the estimated memory of the values that differ from the defaults.
    pub fn memory_bytes(&self) -> usize {
        /// The memory of a custom setting besides its name and its value.
        const ENTRY_BYTES: usize = 96;
        let defined = self.current.texts.changed().map(|(_, text)| text.len());
        let custom = self
            .current
            .custom
            .iter()
            .map(|(name, text)| ENTRY_BYTES + name.len() + text.as_deref().map_or(0, str::len));
        defined.chain(custom).sum()
    }

    /// Makes SHOW and `pg_settings` display the budget of the login role.
    pub fn show_budget(&mut self, catalog: &Catalog, role: &Role) {
        for (definition, value) in BUDGET.iter().zip(stored_values(catalog, role)) {
            let text = value.map(|value| value.to_string());
            self.overwrite(definition.name, text.as_deref().unwrap_or(definition.default));
        }
    }
}
