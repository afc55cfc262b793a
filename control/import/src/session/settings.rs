//! [`Settings`]: the values with which the sessions of a database begin.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::{Result, SqlState};
use alluvium_base::meaningful_settings::MEANINGFUL;

use super::{Mismatch, Stops};
use crate::server::{Server, Side, text_array};
use crate::{Finding, Level, failure};

/// The maximum number of roles that a message names.
const MAX_NAMED_ROLES: usize = 3;

/// The values of ALTER ROLE and ALTER DATABASE that apply in this database, in rising order of precedence: role, setting and value.
const STORED: &str = "SELECT rolname, lower(split_part(setting, '=', 1)), substr(setting, strpos(setting, '=') + 1)
    FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) setting
    WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
        AND (rolname, setting) IS DISTINCT FROM (session_user::name, 'role=none'::text) ORDER BY setrole <> 0, setdatabase <> 0";

/// The settings of the configuration that differ from their built-in values, with the name of each in lower case.
const CONFIGURED: &str = "SELECT lower(name), name || ' = ' || reset_val || coalesce(' ' || unit, '') FROM pg_settings
    WHERE context IN ('user', 'superuser') AND reset_val <> boot_val AND source IN ('configuration file', 'command line', 'session')
        AND name !~ '^(log_|lc_messages|application_name|client_encoding|transaction_|default_transaction_read_only)' ORDER BY 1";

/// The initial values of the sessions in one database. The names of settings are in lower case.
pub(crate) struct Settings {
    /// The values of the meaningful and the custom settings in the server's configuration. A setting is absent if the server lacks it, or if another
    /// value hides it from this session.
    configured: BTreeMap<String, String>,
    /// The meaningful settings whose configured value the connecting role or its connection string hides.
    hidden: BTreeSet<String>,
    /// The stored values by setting, and by role or `None` for all roles.
    stored: BTreeMap<String, BTreeMap<Option<String>, String>>,
    /// The settings that the server knows. Any other name with a period is a custom setting.
    known: BTreeSet<String>,
}

/// Returns the schemas of a search path, without their quotes.
pub(crate) fn search_path(path: &str) -> Vec<String> {
    let mut schemas = vec![String::new()];
    let mut is_quoted = false;
    let mut characters = path.chars().peekable();
    while let Some(character) = characters.next() {
        let schema = schemas.last_mut().expect("the list begins with one schema");
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => schema.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => schema.push(character),
            ',' => schemas.push(String::new()),
            _ if character.is_whitespace() => {}
            _ => schema.push(character.to_ascii_lowercase()),
        }
    }
    schemas
}

/// Returns whether two spellings of a setting's value have the same effect.
pub(crate) fn is_same(name: &str, one: &str, other: &str) -> bool {
    let normal = |value: &str| {
        let lower = value.to_lowercase();
        match (name, lower.trim_start_matches("etc/")) {
            ("search_path", _) => search_path(value).join("\0"),
            ("timezone", "utc" | "gmt" | "uct") => "utc".to_owned(),
            // The character set does not change the format.
            ("lc_monetary", locale) if locale.split('.').next() == Some("en_us") => "en_us".to_owned(),
            // The locale of the United States formats numbers and dates as the locale C does.
            ("lc_monetary" | "lc_numeric" | "lc_time", locale)
                if matches!(locale.split('.').next(), Some("c" | "posix" | "en_us")) =>
            {
                "c".to_owned()
            }
            _ if name.contains('.') => value.to_owned(),
            _ => lower.replace(' ', ""),
        }
    };
    normal(one) == normal(other)
}

/// Returns the custom settings that the configuration may have. No catalog lists them, so these are the names that the configuration
/// files have, if the role may read those, and the names that definitions mention.
fn custom_names(server: &mut Server) -> Result<BTreeSet<String>> {
    let mut names = server.names(include_str!("../sql/custom_settings.sql"))?;
    let may_read_files = "SELECT 1 WHERE has_table_privilege('pg_file_settings', 'SELECT')
        AND has_function_privilege('pg_show_all_file_settings()', 'EXECUTE')";
    if !server.is_alluvium && server.exists(may_read_files)? {
        names.extend(server.names("SELECT lower(name) FROM pg_file_settings WHERE name ~ '[.]'")?);
    }
    Ok(names)
}

impl Settings {
    pub fn read(server: &mut Server) -> Result<Self> {
        let mut stored = BTreeMap::<String, BTreeMap<Option<String>, String>>::new();
        for row in server.rows(STORED)? {
            stored.entry(row.parse(1)?).or_default().insert(row.optional(0)?.map(str::to_owned), row.parse(2)?);
        }
        let known = server.names("SELECT lower(name) FROM pg_settings")?;
        let mut settings = Self { configured: BTreeMap::new(), hidden: BTreeSet::new(), stored, known };
        let mut names = BTreeSet::new();
        // The target gets its custom settings from the source.
        if server.side == Side::Source {
            names = custom_names(server)?;
            names.extend(settings.stored.keys().cloned());
            names.retain(|name| name.contains('.') && !settings.reserves(name));
        }
        let own_role = Some(server.value("SELECT session_user")?);
        let options = server.startup_options().to_lowercase().replace('-', "_");
        // The session's search path is that of its role, so every name is qualified.
        let read = |names: String| {
            server.fresh_rows(&format!(
                "SELECT name, pg_catalog.current_setting(name, true) FROM pg_catalog.unnest({names}) name"
            ))
        };
        let fresh = match read(text_array(MEANINGFUL.iter().copied().chain(names.iter().map(String::as_str)))) {
            // One of the names belongs to a library, which hides it from the role.
            Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => {
                let mut rows = read(text_array(MEANINGFUL))?;
                for name in &names {
                    match read(text_array([name])) {
                        Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => {}
                        outcome => rows.extend(outcome?),
                    }
                }
                rows
            }
            outcome => outcome?,
        };
        let Self { configured, hidden, stored, .. } = &mut settings;
        for row in fresh {
            let name = row.text(0)?.to_lowercase();
            let has_value = |role: &Option<String>| stored.get(&name).is_some_and(|values| values.contains_key(role));
            // No session gets the configured value if the database has its own.
            if has_value(&None) {
                continue;
            }
            if has_value(&own_role) || options.contains(&format!("{name}=")) {
                hidden.insert(name);
            } else if let Some(value) = row.optional(1)? {
                configured.insert(name, value.to_owned());
            }
        }
        Ok(settings)
    }

    /// Returns whether the prefix of a name belongs to the server or one of its libraries.
    fn reserves(&self, name: &str) -> bool {
        let prefix = name.split_inclusive('.').next().unwrap_or_default();
        self.known.range(prefix.to_owned()..).next().is_some_and(|known| known.starts_with(prefix))
    }

    /// The settings that sessions get from the configuration and that `target` needs, with their values. A setting of a library that
    /// the source has not loaded looks like a custom one.
    pub fn configured<'a>(&'a self, target: &'a Settings) -> impl Iterator<Item = (&'a String, &'a String)> {
        let is_meaningful = |name: &str| MEANINGFUL.iter().any(|known| known.eq_ignore_ascii_case(name));
        self.configured.iter().filter(move |(name, _)| is_meaningful(name) || !target.reserves(name))
    }

    /// Returns the value with which a session of `role` begins, if that is known. `None` stands for a role without its own values.
    pub fn effective(&self, name: &str, role: Option<&str>) -> Option<&str> {
        let stored = self.stored.get(name);
        let value = stored.and_then(|values| values.get(&role.map(str::to_owned)).or_else(|| values.get(&None)));
        value.or_else(|| self.configured.get(name)).map(String::as_str)
    }

    /// Finds the settings that differ at `target` for any of `roles`.
    pub(super) fn compare(&self, target: &Settings, roles: &BTreeSet<String>) -> Vec<Mismatch> {
        let is_custom = |name: &&String| *name == "role" || name.contains('.') && !self.known.contains(*name);
        let meaningful = MEANINGFUL.iter().map(|name| name.to_lowercase());
        let mut names: BTreeSet<String> = meaningful.chain(self.stored.keys().filter(is_custom).cloned()).collect();
        names.extend(self.configured(target).map(|(name, _)| name.clone()));
        let mut mismatches = Vec::new();
        for name in names {
            let label = format!("SETTING {name}");
            let mut differences = Vec::new();
            for role in roles {
                let Some(wanted) = self.effective(&name, Some(role)) else { continue };
                let present = target.effective(&name, Some(role));
                if !present.is_some_and(|present| is_same(&name, wanted, present)) {
                    let present = present.map_or_else(|| "no value".to_owned(), |present| format!("{present:?}"));
                    differences.push(format!("{role} has {wanted:?} at the source, but {present} at the target"));
                }
            }
            if differences.len() > MAX_NAMED_ROLES {
                let others = differences.split_off(MAX_NAMED_ROLES).len();
                differences.push(format!("{others} more roles differ"));
            }
            if !differences.is_empty() {
                let message = differences.join(", and ") + "; set the same value";
                mismatches.push(Mismatch { label, message, stops: Stops::Cutover });
            } else if self.hidden.contains(&name)
                && roles.iter().any(|role| self.effective(&name, Some(role)).is_none())
            {
                let message =
                    "the importing role's own value hides that of the configuration, which other roles have; \
                               set it for the database if they need it"
                        .to_owned();
                // A lower isolation level would go unnoticed until it has let two transactions spoil the data.
                let stops = if name == "default_transaction_isolation" { Stops::Cutover } else { Stops::Nothing };
                mismatches.push(Mismatch { label, message, stops });
            }
        }
        mismatches
    }
}

/// Returns a warning that lists the settings of the source's configuration that are not carried, if there are any.
pub(crate) fn left_behind(source: &mut Server) -> Result<Option<Finding>> {
    let settings = Settings::read(source)?;
    let mut others = Vec::new();
    for row in source.rows(CONFIGURED)? {
        let name = row.text(0)?;
        if !settings.stored.contains_key(name) && !MEANINGFUL.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            others.push(row.parse::<String>(1)?);
        }
    }
    let message = format!("has these settings, which are not carried: {}", others.join(", "));
    Ok((!others.is_empty()).then(|| Finding::new(Level::Warning, "configuration", &message)))
}

/// Fails if a subscription in PostgreSQL, of an export or of the way back, would misread values. It has the settings of a new session
/// of the command's role.
pub(crate) fn require_exact_input(server: &mut Server) -> Result<()> {
    for (name, needed) in [("array_nulls", "on"), ("xmloption", "content")] {
        for row in server.fresh_rows(&format!("SHOW {name}"))? {
            if row.text(0)? != needed {
                return Err(failure(format!(
                    "the subscription at the {} would misread some values; set {name} = {needed} there for the role of this command",
                    server.side
                )));
            }
        }
    }
    Ok(())
}
