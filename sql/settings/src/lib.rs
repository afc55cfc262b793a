//! Settings (GUCs) of one session: typed where they are read often, transactional as in Postgres.
//!
//! # Invariants
//!
//! - Every setting declares its `Effect`: implemented, fixed, limited to some values (others are 0A000), or a tuning hint
//!   without effect (`sql/settings/src/definitions.rs`).
//! - Every setting of PostgreSQL is defined, or is listed with a reason in `sql/settings/src/postgres/absent.txt`.
//! - SET, `set_config`, the start-up packet and the defaults of roles and databases follow the same rules
//!   (`sql/settings/src/assignment.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

use alluvium_base::plan_options::{EngineUse, OperatorMethods, ScanMethods};

mod accepted;
pub mod assignment;
pub mod budget;
mod carried;
pub mod definitions;
mod entries;
mod limited;
mod logging;
mod mirrored;
mod numbers;
mod postgres;
mod saved;
mod server;
mod setting;
mod sources;
mod texts;
mod values;

#[cfg(test)]
mod meaning_tests;
#[cfg(test)]
mod tests;

use std::sync::{Arc, LazyLock};

use alluvium_base::connection::TcpSettings;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::IsolationLevel;
use alluvium_catalog::Oid;
use alluvium_storage::Lsn;
use alluvium_types::datetime::{DateFormat, IntervalStyle};
use alluvium_types::functions::DateOrder;
use alluvium_types::text::encoding::Encoding;
pub use carried::{CarriedSetting, CarriedValue};
pub use definitions::{AS_OF, CHECK_CONSTRAINTS, DDL_OWNER, DEFINITIONS, TIME_ZONE_RULES, TRUSTED_EXTENSIONS};
use hashbrown::HashMap;
pub use logging::{LogSettings, LoginSteps, StatementClass};
pub use mirrored::MirroredSettings;
pub use saved::SavedSetting;
pub use setting::{Context, Definition, Effect, Kind, Unit};
use sources::Origins;
pub use sources::Source;
use texts::Texts;
pub use values::isolation;

/// The settings of one session.
#[derive(Clone, Debug)]
pub struct Settings {
    current: Values,
    /// The values to restore at the end of the transaction for settings that SET LOCAL has overridden. The key is the
    /// setting's index in the table of definitions.
    after_transaction: HashMap<usize, Arc<str>>,
    /// The values to restore after the transaction, for extension and application settings that SET LOCAL has changed.
    custom_after_transaction: HashMap<String, Option<Arc<str>>>,
    /// Values to restore on rollback; set by the first change in a transaction or group of statements.
    at_begin: Option<Box<Values>>,
    /// The values for `RESET`: defaults and those of the startup packet.
    reset: HashMap<usize, Arc<str>>,
    /// The values for `RESET` of extension and application settings.
    custom_reset: HashMap<String, Arc<str>>,
    origins: Arc<Origins>,
    /// The reported settings that differ from what the client knows, each with the text that it knows.
    changed_reports: Vec<(usize, Arc<str>)>,
    /// A counter that increases with every change to a setting.
    changes: u64,
    /// A counter that increases with every change that a rollback would not undo.
    lasting_revision: u64,
    /// Roles that `role` and `session_authorization` have named.
    roles: HashMap<Arc<str>, SettingRole>,
}

/// The role that the setting `role` or `session_authorization` refers to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SettingRole {
    /// The role's OID.
    pub oid: Oid,
    /// Whether the role is a superuser.
    pub superuser: bool,
}

#[derive(Clone, Debug)]
struct Values {
    /// The text of each setting. The list is shared with the copies that savepoints keep.
    texts: Texts,
    typed: Typed,
    /// The positions of the settings to which SET has given a session-level value.
    assigned: Arc<Vec<usize>>,
    /// The values of extension and application settings, whose names contain a dot. `None` stands for a name that
    /// the session knows and has given no value: it shows the value of ALTER SYSTEM, or else the empty text.
    custom: HashMap<String, Option<Arc<str>>>,
}

/// Settings that the engine reads, decoded.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Typed {
    pub statement_timeout_ms: u64,
    pub transaction_timeout_ms: u64,
    pub lock_timeout_ms: u64,
    pub idle_in_transaction_session_timeout_ms: u64,
    pub idle_session_timeout_ms: u64,
    pub deadlock_timeout_ms: u64,
    pub log: LogSettings,
    pub tcp: TcpSettings,
    pub escapes_bytea: bool,
    pub xml_binary_is_hex: bool,
    pub xml_is_document: bool,
    /// The currency symbol of `lc_monetary`. The locale C has none.
    pub currency_symbol: Option<char>,
    pub work_mem_bytes: usize,
    /// The limit on temporary files. `None` selects the default, which is a fraction of the disk.
    pub temp_file_limit_bytes: Option<u64>,
    pub extra_float_digits: i32,
    pub client_encoding: Encoding,
    pub time_zone: jiff::tz::TimeZone,
    pub date_order: DateOrder,
    pub date_format: DateFormat,
    pub interval_style: IntervalStyle,
    /// The search path as written, including `$user`.
    pub search_path: Arc<[String]>,
    pub default_isolation: IsolationLevel,
    pub default_read_only: bool,
    /// The role that the session belongs to (`session_user`).
    pub session_role: SettingRole,
    /// The role of SET ROLE: `current_user`, unless a SECURITY DEFINER routine or a restricted operation is running.
    pub role: SettingRole,
    /// The lowest level of notices that are sent to the client.
    pub client_min_messages: MessageLevel,
    pub plan_cache_mode: PlanCacheMode,
    /// Whether `session_replication_role` is `replica`.
    pub is_replica_session: bool,
    /// The setting `alluvium.check_constraints`.
    pub checks_constraints: bool,
    /// Whether `restrict_nonsystem_relation_kind` names views.
    pub restricts_views: bool,
    pub scans: ScanMethods,
    pub operators: OperatorMethods,
    /// Which queries may run in the in-memory columnar engine.
    pub columnar: EngineUse,
    /// Which queries a primary forwards to its read pool.
    pub forward: EngineUse,
    /// The estimated cost from which a query is forwarded.
    pub forward_cost: u64,
    /// The LSN that a read replica must have applied before a transaction begins.
    pub read_after: Lsn,
    /// Whether statements on a read replica see every commit that was acknowledged before them.
    pub reads_current: bool,
    /// The past time at which transactions read, as it was written. `None` means the present.
    pub as_of: Option<Arc<str>>,
    /// The maximum age of the data that a read replica may show, or 0 for no limit.
    pub max_lag_ms: u64,
    /// Whether a commit is acknowledged only when it is durable.
    pub synchronous_commit: bool,
    pub tracked_statements: TrackedStatements,
}

/// The values of `pg_stat_statements.track`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrackedStatements {
    None,
    /// Tracks the statements that clients issue directly.
    Top,
    /// Tracks nested statements as well.
    All,
}

/// Which statements with parameters are planned for their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum PlanCacheMode {
    /// A statement is planned for its parameter values where that is worthwhile.
    Auto,
    ForceGeneric,
    ForceCustom,
}

/// The levels of `client_min_messages`, which determine the messages that a client receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum MessageLevel {
    Debug,
    Log,
    Notice,
    Warning,
    Error,
}

impl Default for Settings {
    fn default() -> Self {
        static TYPED: LazyLock<Typed> = LazyLock::new(|| {
            let mut typed = values::defaults();
            for (position, definition) in DEFINITIONS.iter().enumerate() {
                let (_, apply) = values::check(definition, definition.default).expect("defaults are valid");
                apply.into_iter().for_each(|apply| apply(&mut typed));
                assert_eq!(
                    definitions::position(definition.name),
                    Some(position),
                    "{} is defined twice",
                    definition.name
                );
            }
            typed
        });
        // Each session gets its own search path, because statements would contend for the reference count of a shared one.
        let typed = Typed { search_path: TYPED.search_path.to_vec().into(), ..TYPED.clone() };
        let current = Values { texts: Texts::default(), typed, assigned: Arc::default(), custom: HashMap::new() };
        Self {
            current,
            after_transaction: HashMap::new(),
            custom_after_transaction: HashMap::new(),
            at_begin: None,
            reset: HashMap::new(),
            custom_reset: HashMap::new(),
            origins: Arc::default(),
            changed_reports: Vec::new(),
            changes: 0,
            lasting_revision: 0,
            roles: HashMap::new(),
        }
    }
}

/// For how long a SET holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// SET: for the session, if the transaction commits.
    Session,
    /// SET LOCAL: until the transaction ends.
    Local,
    /// The value comes from the start-up packet, and also becomes the value that RESET restores.
    Startup,
}

impl Settings {
    /// The decoded settings.
    pub fn typed(&self) -> &Typed {
        &self.current.typed
    }

    /// Sets `name` to `value`. Fails with 42704 for an unknown setting, 22023 for a bad value, 55P02 for one that
    /// cannot be changed, 0A000 for a value that is not implemented. The caller checks privileges.
    pub fn set(&mut self, name: &str, value: &str, scope: Scope) -> Result<()> {
        self.lasting_revision += u64::from(scope == Scope::Startup);
        let Some(position) = definitions::position(name) else {
            return self.set_custom(name, Some(Arc::from(value)), scope);
        };
        let definition = &DEFINITIONS[position];
        assignment::require_changeable(definition, scope)?;
        let (text, apply) = values::check(definition, value)?;
        let text: Arc<str> = Arc::from(text);
        match scope {
            Scope::Startup if definition.is_transaction_mode() => {
                if *text == *definition.default {
                    return Ok(());
                }
                let error = SqlError::unsupported(format!("{name} as a default of a session"));
                return Err(error.with_hint(format!("Set default_{name} instead.")));
            }
            Scope::Startup => {
                self.reset.insert(position, text.clone());
                Origins::note(&mut self.origins, position, Source::Client);
            }
            Scope::Session => {
                self.remember();
                self.after_transaction.remove(&position);
            }
            Scope::Local => {
                self.remember();
                self.after_transaction.entry(position).or_insert_with(|| self.current.texts.shared(position));
            }
        }
        self.note_assigned(position, scope, true);
        self.assign(position, text, apply);
        Ok(())
    }

    /// Sets an extension or application setting, whose name contains a dot. Any text is accepted. `None` takes the
    /// session's own value away.
    fn set_custom(&mut self, name: &str, value: Option<Arc<str>>, scope: Scope) -> Result<()> {
        assignment::check_custom_name(name)?;
        let name = name.to_ascii_lowercase();
        if scope == Scope::Startup {
            self.custom_reset.extend(value.clone().map(|text| (name.clone(), text)));
        } else {
            self.remember();
        }
        if scope == Scope::Local {
            let before = self.current.custom.get(&name).cloned().unwrap_or_default();
            self.custom_after_transaction.entry(name.clone()).or_insert(before);
        } else {
            self.custom_after_transaction.remove(&name);
        }
        let is_new = self.current.custom.insert(name, value).is_none();
        self.lasting_revision += u64::from(is_new);
        Ok(())
    }

    /// Returns the present value of an extension or application setting, by its name in lower case. `None` if it is unknown.
    fn custom_value(&self, name: &str) -> Option<&str> {
        match self.current.custom.get(name) {
            Some(Some(text)) => Some(&**text),
            known => self.origins.custom_of_system.get(name).map(|text| &**text).or(known.map(|_| "")),
        }
    }

    /// Returns the names and the present values of all extension and application settings.
    fn custom_values(&self) -> impl Iterator<Item = (&String, &str)> {
        let inherited = self.origins.custom_of_system.keys().filter(|name| !self.current.custom.contains_key(*name));
        self.current.custom.keys().chain(inherited).filter_map(|name| Some((name, self.custom_value(name)?)))
    }

    fn remember(&mut self) {
        if self.at_begin.is_none() {
            self.at_begin = Some(Box::new(self.current.clone()));
        }
    }

    fn assign(&mut self, position: usize, text: Arc<str>, apply: Option<values::Apply>) {
        apply.into_iter().for_each(|apply| apply(&mut self.current.typed));
        let text = values::combined(&DEFINITIONS[position], &self.current.typed).map_or(text, Arc::from);
        if DEFINITIONS[position].report {
            self.note_report(position, &text);
        }
        self.changes += 1;
        self.current.texts.set(position, text);
        match DEFINITIONS[position].name {
            "session_authorization" => {
                self.current.typed.session_role = self.named_role("session_authorization").unwrap_or_default();
                self.choose_role();
            }
            "role" => self.choose_role(),
            _ => {}
        }
    }

    /// Notes that a reported setting is about to get a new text.
    fn note_report(&mut self, position: usize, text: &str) {
        match self.changed_reports.iter().position(|(changed, _)| *changed == position) {
            // The client hears nothing of a change that has been undone, such as that of a routine's SET clause.
            Some(at) if *self.changed_reports[at].1 == *text => drop(self.changed_reports.swap_remove(at)),
            None if self.current.texts.get(position) != text => {
                self.changed_reports.push((position, self.current.texts.shared(position)))
            }
            _ => {}
        }
    }

    fn named_role(&self, setting: &str) -> Option<SettingRole> {
        self.roles.get(self.raw(setting)).copied()
    }

    /// Selects the role that the setting `role` names, or the session's role if the setting is `none`.
    fn choose_role(&mut self) {
        let role = self.named_role("role").unwrap_or(self.current.typed.session_role);
        self.current.typed.role = role;
        self.overwrite("is_superuser", if role.superuser { "on" } else { "off" });
    }

    /// Makes a role known, before `role` or `session_authorization` is set to its name.
    pub fn know_role(&mut self, name: &str, role: SettingRole) {
        self.roles.insert(Arc::from(name), role);
    }

    /// Sets `session_authorization`, which also ends SET ROLE.
    pub fn set_session_authorization(&mut self, name: &str, scope: Scope) -> Result<()> {
        self.set("role", "none", scope)?;
        self.set("session_authorization", name, scope)
    }

    fn assign_checked(&mut self, position: usize, text: Arc<str>) {
        let (_, apply) = values::check(&DEFINITIONS[position], &text).expect("the value was checked when it was set");
        self.assign(position, text, apply);
    }

    /// Returns the value that a setting had at the start of the session.
    pub fn reset_value(&self, name: &str) -> Arc<str> {
        match definitions::position(name) {
            Some(at) => self.reset.get(&at).cloned().unwrap_or_else(|| Arc::from(DEFINITIONS[at].default)),
            None => {
                let name = name.to_ascii_lowercase();
                let value = self.custom_reset.get(&name).or_else(|| self.origins.custom_of_system.get(&name));
                value.cloned().unwrap_or_default()
            }
        }
    }

    /// RESET and SET … TO DEFAULT: back to the value at connection.
    pub fn reset(&mut self, name: &str, scope: Scope) -> Result<()> {
        if name.eq_ignore_ascii_case("session_authorization") {
            self.reset("role", scope)?;
        }
        let Some(position) = definitions::position(name) else {
            let at_login = self.custom_reset.get(&name.to_ascii_lowercase()).cloned();
            return self.set_custom(name, at_login, scope);
        };
        self.set(name, &self.reset_value(name), scope)?;
        self.note_assigned(position, scope, false);
        Ok(())
    }

    /// Increments the counter [`Settings::changes`], to signal a change in state that is derived together with the
    /// settings.
    pub fn note_change(&mut self) {
        self.changes += 1;
    }

    /// Executes RESET ALL.
    pub fn reset_all(&mut self) {
        self.changes += 1;
        self.remember();
        self.after_transaction.clear();
        self.custom_after_transaction.clear();
        self.current.custom.values_mut().for_each(|value| *value = None);
        self.current.custom.extend(self.custom_reset.iter().map(|(name, text)| (name.clone(), Some(text.clone()))));
        for (position, definition) in DEFINITIONS.iter().enumerate() {
            // Those of the current transaction are no session state.
            let kept = definition.is_transaction_mode() || matches!(definition.name, "role" | "session_authorization");
            if matches!(definition.context, Context::User | Context::Superuser) && !kept {
                self.note_assigned(position, Scope::Session, false);
                let value = self.reset.get(&position).map_or(definition.default, |value| value);
                if value != self.current.texts.get(position) {
                    self.assign_checked(position, Arc::from(value));
                }
            }
        }
    }

    /// SHOW: the value with its unit, as Postgres prints it.
    pub fn show(&self, name: &str) -> Result<String> {
        match definitions::position(name) {
            Some(position) => Ok(values::display(&DEFINITIONS[position], self.current.texts.get(position))),
            None => self.custom_value(&name.to_ascii_lowercase()).map(str::to_owned).ok_or_else(|| unrecognized(name)),
        }
    }

    /// The text of a defined setting, in its own unit.
    pub fn raw(&self, name: &str) -> &str {
        let position = definitions::position(name).unwrap_or_else(|| panic!("no setting {name}"));
        self.current.texts.get(position)
    }

    /// Returns the rows of SHOW ALL. `reads_all` says that the role has the privileges of `pg_read_all_settings`.
    pub fn all(&self, reads_all: bool) -> impl Iterator<Item = (&'static Definition, String)> + '_ {
        let listed = self.current.texts.all().filter(move |(definition, _)| definition.is_listed(reads_all));
        listed.map(|(definition, text)| (definition, values::display(definition, text)))
    }

    /// Overwrites a setting that only the server changes, such as `transaction_isolation` or `in_hot_standby`.
    pub fn overwrite(&mut self, name: &'static str, value: &str) {
        let position = definitions::position(name).unwrap_or_else(|| panic!("no setting {name}"));
        self.overwrite_at(position, value);
    }

    /// Overwrites `transaction_isolation` and `transaction_read_only` without looking up their names each time.
    pub fn overwrite_transaction_modes(&mut self, isolation: &str, read_only: bool) {
        static POSITIONS: LazyLock<[usize; 2]> = LazyLock::new(|| {
            ["transaction_isolation", "transaction_read_only"]
                .map(|name| definitions::position(name).expect("the setting is defined"))
        });
        let [isolation_at, read_only_at] = *POSITIONS;
        self.overwrite_at(isolation_at, isolation);
        self.overwrite_at(read_only_at, if read_only { "on" } else { "off" });
    }

    #[inline]
    fn overwrite_at(&mut self, position: usize, value: &str) {
        if self.current.texts.get(position) != value {
            self.assign(position, Arc::from(value), None);
        }
    }

    /// Ends the transaction, or a group of statements that needed no transaction. A commit keeps the effects of SET and
    /// undoes SET LOCAL. A rollback undoes both. Returns whether there was anything to keep or undo.
    pub fn end_transaction(&mut self, committed: bool) -> bool {
        let Some(mut before) = self.at_begin.take() else { return false };
        self.lasting_revision += 1;
        if committed {
            for (position, text) in std::mem::take(&mut self.after_transaction) {
                self.assign_checked(position, text);
            }
            self.current.custom.extend(self.custom_after_transaction.drain());
        } else {
            self.after_transaction.clear();
            self.custom_after_transaction.clear();
            // As in Postgres, a name that was set once stays known.
            for name in self.current.custom.keys() {
                before.custom.entry_ref(name).or_default();
            }
            self.restore(*before);
        }
        true
    }

    /// Goes back to the settings of an earlier moment of this transaction (ROLLBACK TO SAVEPOINT).
    pub fn rollback_to(&mut self, earlier: &Settings) {
        self.after_transaction = earlier.after_transaction.clone();
        self.custom_after_transaction = earlier.custom_after_transaction.clone();
        // An unchanged count keeps the plans of a routine whose exception handler has run.
        if self.changes == earlier.changes {
            self.current.custom.clone_from(&earlier.current.custom);
        } else {
            self.restore(earlier.current.clone());
        }
    }

    fn restore(&mut self, before: Values) {
        for (position, definition) in DEFINITIONS.iter().enumerate() {
            if definition.report {
                self.note_report(position, before.texts.get(position));
            }
        }
        self.changes += 1;
        self.current = before;
    }

    /// Returns a counter that increases whenever a setting may have changed.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The settings that planning may read, as text, where they differ from their defaults.
    pub fn read_by_planning(&self) -> String {
        let changed =
            self.current.texts.changed().filter(|(definition, _)| {
                definitions::changes_plans(definition.name) && definition.effect == Effect::Full
            });
        changed.map(|(definition, text)| format!("{}={text}\0", definition.name)).collect()
    }

    /// Returns the settings that another session needs to interpret a statement as this session does. They are the
    /// search path, the planner settings that every role may set, and application settings.
    pub fn for_replay(&self) -> Vec<(String, String)> {
        let own = self.current.texts.all().filter(|(definition, text)| {
            let changes_plans = *text != definition.default
                && definitions::changes_plans(definition.name)
                && (definition.effect, definition.context) == (Effect::Full, Context::User)
                && !definition.is_transaction_mode()
                && ![AS_OF, "alluvium.read_after"].contains(&definition.name);
            changes_plans || definition.name == "search_path"
        });
        let own = own.map(|(definition, text)| (definition.name.to_owned(), text.to_owned()));
        let mut all: Vec<_> =
            own.chain(self.custom_values().map(|(name, text)| (name.clone(), text.to_owned()))).collect();
        all.sort();
        all
    }

    /// Settings changed since the last call that the client learns by ParameterStatus.
    pub fn take_changed_reports(&mut self) -> Vec<(&'static str, Arc<str>)> {
        let mut changed = std::mem::take(&mut self.changed_reports);
        changed.sort_unstable_by_key(|(position, _)| *position);
        changed
            .into_iter()
            .map(|(position, _)| (DEFINITIONS[position].name, self.current.texts.shared(position)))
            .collect()
    }

    /// Returns whether any changed setting must be reported to the client.
    pub fn has_changed_reports(&self) -> bool {
        !self.changed_reports.is_empty()
    }

    /// Returns all settings that are reported to the client by ParameterStatus at the start of a session.
    pub fn reports(&self) -> impl Iterator<Item = (&'static str, &str)> + '_ {
        self.current
            .texts
            .all()
            .filter(|(definition, _)| definition.report)
            .map(|(definition, text)| (definition.name, text))
    }
}

/// Creates the error for a name without a definition. It is 0A000 if PostgreSQL has the setting, and otherwise 42704.
fn unrecognized(name: &str) -> SqlError {
    if !name.contains('.')
        && let Some(reason) = postgres::ABSENT.heading_of(&name.to_ascii_lowercase())
    {
        return SqlError::unsupported(format!("configuration parameter \"{name}\"")).with_detail(reason);
    }
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}
