//! Session identity: the login role, SET SESSION AUTHORIZATION, SET ROLE, and the schemas that the current role may
//! search.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid, Privilege, READ_ALL_SETTINGS_OID};
use alluvium_monitoring::audit::AuditEvent;
use alluvium_settings::{
    AS_OF, Context as SettingContext, DDL_OWNER, Definition, Scope, SettingRole, Settings, assignment,
};
use alluvium_syntax::Print;
use alluvium_syntax::ast::{Ddl, OptionValue, SettingValue};
use alluvium_types::text_search::objects::DEFAULT_SETTING;

use super::SessionContext;
use super::frames::{FrameKind, FrameRole};

impl SessionContext {
    /// Returns the OID of the role whose privileges apply (`current_user`).
    pub fn role(&self) -> Oid {
        self.statement.frames.role().map_or_else(|| self.connection.settings.role(), |frame| frame.role.oid)
    }

    /// OID of the role that the session belongs to (`session_user`).
    pub fn session_role(&self) -> Oid {
        self.settings().typed().session_role.oid
    }

    /// Returns whether the current role has the privileges of `pg_read_all_settings`.
    pub(crate) fn reads_all_settings(&self) -> Result<bool> {
        Ok(self.catalog()?.acts_as(self.role(), READ_ALL_SETTINGS_OID))
    }

    /// Returns a setting as SHOW prints it. Fails with 42501 if the current role may not read it.
    pub(crate) fn show_setting(&self, name: &str) -> Result<String> {
        if Definition::find(name).is_some_and(Definition::is_confidential) && !self.reads_all_settings()? {
            let error =
                SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied to examine \"{name}\""));
            return Err(error.with_detail(
                "Only roles with privileges of the \"pg_read_all_settings\" role may examine this parameter.",
            ));
        }
        self.settings().show(name)
    }

    /// The value that a SET gives to a setting; `None` for DEFAULT.
    pub(crate) fn setting_text(&self, name: &str, value: &SettingValue) -> Result<Option<String>> {
        Ok(match value {
            SettingValue::Default => None,
            SettingValue::Current => Some(self.show_setting(name)?),
            SettingValue::List(values) => {
                let arguments: Vec<_> = values.iter().map(OptionValue::text).collect();
                Some(assignment::join_arguments(name, &arguments)?)
            }
        })
    }

    /// Changes a setting, or resets it for `None`, if the current role may do so.
    pub fn set_setting(&self, name: &str, value: Option<&str>, scope: Scope) -> Result<()> {
        let definition = Definition::find(name);
        let names_role = definition.is_some_and(|found| matches!(found.name, "role" | "session_authorization"));
        let mode = definition.filter(|found| found.is_transaction_mode());
        if names_role && self.statement.frames.in_definer() {
            let message = format!("cannot set parameter \"{name}\" within security-definer function");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        if (names_role || mode.is_some()) && self.statement.frames.is_restricted() {
            let message = format!("cannot set parameter \"{name}\" within security-restricted operation");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        self.before_changing_settings();
        if let Some(mode) = mode {
            return self.set_mode_in_query(mode, value.unwrap_or(mode.default));
        }
        if definition.is_some_and(|found| found.context == SettingContext::Superuser) {
            assignment::require_privilege(name, &*self.catalog()?, self.role())?;
        }
        if definition.is_none() {
            assignment::check_extension_prefix(name, |extension| {
                Ok(self.catalog()?.extension_schema(extension).is_some())
            })?;
        }
        match value {
            // RESET of an unknown custom setting creates it.
            None if definition.is_none() && self.show_setting(name).is_err() => {
                self.check_room_to_keep()?;
                self.settings().reset(name, scope)
            }
            None => self.settings().reset(name, scope),
            Some(value) if names_role => {
                self.catch_up()?;
                let catalog = self.catalog()?;
                set_role(&mut self.settings(), &catalog, self.login_role, name, value, scope)
            }
            Some(value) if name.eq_ignore_ascii_case(AS_OF) && !value.is_empty() => {
                let time = self.check_as_of(value)?;
                self.settings().set(name, &time, scope)
            }
            Some(value) if name.eq_ignore_ascii_case(DEFAULT_SETTING) => {
                self.catch_up()?;
                let catalog = self.catalog()?;
                catalog.require_usage_of_name(self.role(), value)?;
                let qualified = catalog.configuration_setting(value, &self.search_path())?;
                self.settings().set(name, &qualified, scope)
            }
            // A session can have any number of custom settings.
            Some(value) if definition.is_none() => {
                self.check_room_to_keep()?;
                self.settings().set(name, value, scope)
            }
            Some(value) => self.settings().set(name, value, scope),
        }
    }

    /// `set_config` of a transaction mode. A query is running, so the transaction can only become read-only.
    fn set_mode_in_query(&self, mode: &'static Definition, value: &str) -> Result<()> {
        let value = assignment::normalise(mode, value)?;
        if self.settings().raw(mode.name) == value {
            return Ok(());
        }
        let message = match (mode.name, self.transaction()) {
            ("transaction_read_only", Some(transaction)) if value == "on" => {
                transaction.set_read_only(true);
                self.settings().overwrite(mode.name, &value);
                return Ok(());
            }
            ("transaction_read_only", _) => "transaction read-write mode must be set before any query",
            ("transaction_isolation", _) => "SET TRANSACTION ISOLATION LEVEL must be called before any query",
            _ => "SET TRANSACTION [NOT] DEFERRABLE must be called before any query",
        };
        Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
    }

    /// Runs a security-restricted operation as `owner`. It cannot change the role, and other settings are restored at its end.
    pub fn restricted<T>(&self, owner: Oid, run: impl FnOnce() -> Result<T>) -> Result<T> {
        self.with_restriction(owner, true, run)
    }

    /// The role that `alluvium.ddl_owner` names, if the setting applies. 42704 if there is no such role.
    ///
    /// It applies only to a superuser, since another role could act as the owner through it. It does not apply inside a SECURITY
    /// DEFINER routine or a restricted operation, which have chosen their role themselves.
    pub(crate) fn ddl_owner(&self) -> Result<Option<Oid>> {
        let name = self.settings().raw(DDL_OWNER).to_owned();
        if name.is_empty() || self.statement.frames.role().is_some() {
            return Ok(None);
        }
        let catalog = self.catalog()?;
        if !catalog.is_superuser(self.role()) {
            return Ok(None);
        }
        let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"));
        Ok(Some(catalog.role_by_name(&name).ok_or_else(missing)?.oid))
    }

    /// Runs table maintenance as a security-restricted operation of `owner`, with a fixed search path. If the caller lacks
    /// the owner's privileges, its temporary objects are ignored too. Such a caller must not influence name resolution
    /// in the owner's routines.
    pub(crate) fn maintain_as(&self, owner: Oid, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        let is_delegated = !self.catalog()?.acts_as(self.role(), owner);
        let _frame = is_delegated.then(|| self.enter(FrameKind::Delegated));
        self.restricted(owner, || {
            self.set_setting("search_path", Some("pg_catalog, pg_temp"), Scope::Local)?;
            self.settings_changed();
            run()
        })
    }

    /// Computes the index entry of a stored row. It runs as the table's owner if the caller has the owner's rights, as a superuser does.
    ///
    /// Any other caller keeps its own rights. It could choose the owner's code through its search path, and another path could give
    /// another entry than the one that was written. The owner gains nothing by that, because its triggers and policies run as such a caller too.
    pub(crate) fn compute_entry_as(&self, owner: Oid, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        let role = self.role();
        if role != owner && self.catalog()?.acts_as(role, owner) { self.restricted(owner, run) } else { run() }
    }

    /// Runs a security-restricted operation as `owner`. Unless `is_confined`, the operation may create temporary tables
    /// and defer triggers.
    pub(crate) fn with_restriction<T>(
        &self,
        owner: Oid,
        is_confined: bool,
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let owner = FrameRole::of(owner, &*self.catalog()?);
        let _frame = self.enter(FrameKind::Restricted { owner, is_confined });
        run()
    }

    /// Fails with 42501 in a security-restricted operation. This guards actions that would let the operation's code run
    /// later with the caller's privileges.
    pub fn require_unrestricted(&self, action: &str) -> Result<()> {
        if self.statement.frames.is_confined() { Err(restricted(action)) } else { Ok(()) }
    }

    /// Executes RESET ALL.
    pub(crate) fn reset_all_settings(&self) {
        self.before_changing_settings();
        self.settings().reset_all();
    }

    /// Returns the schemas in which unqualified names are looked up: the session's temporary schema, and the schemas of
    /// `search_path` that the role may use. `$user` stands for the role's name.
    pub fn search_path(&self) -> Vec<String> {
        self.environment().search_path.clone()
    }

    /// Computes the search path. `rights` is the catalog that determines which schemas the role may use. With `None`,
    /// it may use all.
    pub(crate) fn effective_search_path(&self, rights: Option<&Catalog>) -> Vec<String> {
        let frame_role = self.statement.frames.role();
        let (FrameRole { role, name }, written) = {
            let settings = self.settings();
            let name = match settings.raw("role") {
                "none" => settings.raw("session_authorization"),
                role => role,
            };
            let current = frame_role.unwrap_or_else(|| FrameRole { role: settings.typed().role, name: name.into() });
            (current, settings.typed().search_path.clone())
        };
        // The role may have been renamed, and its former name given to another.
        let own = rights.and_then(|catalog| catalog.role(role.oid)).map_or(&*name, |role| role.name.as_str());
        let temporary = self.connection.temporary.schema();
        let named = |name: &String| match name.as_str() {
            "$user" => own.to_owned(),
            "pg_temp" => temporary.to_owned(),
            name => name.to_owned(),
        };
        // A schema that does not exist yet stays: it may before the path is used.
        let is_usable = |name: &String| {
            rights.is_none_or(|catalog| {
                let schema = catalog.schema_oid(name);
                schema.is_none_or(|schema| catalog.has_schema_privilege(role.oid, schema, Privilege::Usage))
            })
        };
        // Once the session has temporary objects, their schema comes first, or where `pg_temp` stands.
        let implied = self.connection.temporary.is_used() && !written.iter().any(|name| name == "pg_temp");
        let implied = implied.then(|| temporary.to_owned());
        let is_delegated = self.statement.frames.is_delegated();
        let path = implied.into_iter().chain(written.iter().map(named).filter(is_usable));
        path.filter(|name| !is_delegated || name != temporary).collect()
    }

    /// Records an event of this session, if the server has an audit log.
    pub fn audit(&self, event: AuditEvent<'_>) -> Result<()> {
        self.connection.audit.record(event)
    }

    /// Runs DDL with `run`, and records it. VACUUM and ANALYZE are not recorded, because they change no definition.
    pub(crate) fn audit_ddl<T>(&self, statement: &Ddl, run: impl FnOnce() -> Result<T>) -> Result<T> {
        match statement {
            Ddl::Vacuum(_) => run(),
            _ => self.audit_statement(|| (statement.tag(), statement.to_sql()), run),
        }
    }

    /// Runs a statement with `run`, and records it in the audit log under the current role. `describe` gives its
    /// command and its text.
    pub(crate) fn audit_statement<T>(
        &self,
        describe: impl FnOnce() -> (String, String),
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // The statements of a dropped role are recorded under its OID.
        let name =
            |role: Oid| Ok(self.catalog()?.role(role).map_or_else(|| role.to_string(), |role| role.name.clone()));
        self.connection.audit.record_statement(|| name(self.role()), describe, run)
    }
}

/// Returns the error 42501 for an action that a security-restricted operation does not allow.
pub(crate) fn restricted(action: &str) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("cannot {action} within security-restricted operation"))
}

/// Sets `role` or `session_authorization`. `login` is the role that connected.
pub(crate) fn set_role(
    settings: &mut Settings,
    catalog: &Catalog,
    login: SettingRole,
    setting: &str,
    name: &str,
    scope: Scope,
) -> Result<()> {
    let is_role = setting.eq_ignore_ascii_case("role");
    if is_role && name.eq_ignore_ascii_case("none") {
        return settings.set("role", "none", scope);
    }
    let role = catalog
        .role_by_name(name)
        .ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("role \"{name}\" does not exist")))?;
    let session = settings.typed().session_role;
    let (allowed, refusal) = if is_role {
        (catalog.can_set_role(session.oid, role.oid), format!("permission denied to set role \"{name}\""))
    } else {
        let login_is_superuser = catalog.is_superuser(login.oid);
        (
            login_is_superuser || role.oid == login.oid,
            format!("permission denied to set session authorization \"{name}\""),
        )
    };
    if !allowed {
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, refusal));
    }
    settings.know_role(name, SettingRole { oid: role.oid, superuser: role.superuser });
    if is_role { settings.set("role", name, scope) } else { settings.set_session_authorization(name, scope) }
}
