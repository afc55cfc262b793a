//! Session start: role, database, settings.

use std::sync::Arc;

use alluvium_base::connection::Encryption;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::supervision::supervise;
use alluvium_catalog::{Catalog, Database, Oid, POSTGRES_DATABASE_OID, Privilege, Role, denied};
use alluvium_monitoring::activity::{Now, SessionActivity, is_limited};
use alluvium_monitoring::roster::Ticket;
use alluvium_settings::{Scope, SettingRole, Settings, Source, assignment, budget};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use parking_lot::Mutex;

use super::Session;
use crate::context::SessionContext;
use crate::context::budget::Workload;
use crate::context::identity::set_role;
use crate::context::server::Server;
use crate::format::Severity;

/// The startup parameters of an authenticated client.
#[derive(Clone, Debug, Default)]
pub struct ConnectionRequest {
    /// The name of the role that logs in.
    pub user: String,
    pub database: String,
    /// Settings of the start-up packet, in order.
    pub settings: Vec<(String, String)>,
    /// `address:port` of the client.
    pub client: String,
    /// `address:port` of the server that the client has reached.
    pub server: String,
    /// The random key that a cancel request must bring. No request of a client matches an empty key.
    pub secret: Vec<u8>,
    /// The TLS session, if the connection has one.
    pub encryption: Option<Encryption>,
    /// The value of `system_user`, as `method:identity`. It is `None` if the client has not proved an identity.
    pub system_user: Option<String>,
    /// Random bits from which the process number is derived, for a session that may move to another compute.
    pub process: Option<u32>,
    /// The ticket of a session that stays in the roster while it is parked.
    pub ticket: Option<Ticket>,
}

/// The facts that the server adds to a request when it begins a session.
pub(super) struct Beginning {
    /// The session's interrupt, which has its process number.
    pub interrupt: Arc<Interrupt>,
    /// The time of the login.
    pub started_us: i64,
    pub is_client: bool,
}

impl Server {
    /// Whether both roles exist, and `user` is `group` or a member of it. A superuser is not a member of every role.
    pub fn is_member(&self, user: &str, group: &str) -> Result<bool> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let roles = catalog.role_by_name(user).zip(catalog.role_by_name(group));
        Ok(roles.is_some_and(|(user, group)| catalog.is_member(user.oid, group.oid)))
    }

    /// Whether a role exists and has the attribute LOGIN.
    pub fn may_log_in(&self, user: &str) -> Result<bool> {
        Ok(self.catalogs.committed(POSTGRES_DATABASE_OID)?.role_by_name(user).is_some_and(|role| role.login))
    }

    /// The SCRAM verifier or MD5 hash of a role that may log in and whose password has not expired; `None` for any other.
    pub fn verifier(&self, user: &str) -> Result<Option<String>> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let now_us = (self.clock)();
        let role = catalog
            .role_by_name(user)
            .filter(|role| role.login && role.valid_until_us.is_none_or(|end_us| now_us <= end_us));
        Ok(role.and_then(|role| role.password.clone()))
    }

    /// Begins a session for an authenticated client.
    pub fn connect(self: &Arc<Self>, request: ConnectionRequest) -> Result<Session> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let (role, database) = admitted(&catalog, &request)?;
        let own = self.catalogs.committed(database.oid)?;
        require_connect(&own, role, database)?;
        let process =
            request.process.map_or_else(|| self.activity.next_process(), |bits| self.activity.random_process(bits));
        let interrupt = Arc::new(Interrupt::of_process(process));
        if is_limited(role, database) {
            self.await_gateways(&interrupt)?;
        }
        let ticket = request.ticket;
        let (mut settings, mut invalid) = supervise(&interrupt, || self.server_settings(&own));
        let login_role = SettingRole { oid: role.oid, superuser: role.superuser };
        set_role(&mut settings, &own, login_role, "session_authorization", &request.user, Scope::Startup)?;
        let set = |settings: &mut Settings, name: &str, value: &str| {
            if matches!(name.to_ascii_lowercase().as_str(), "role" | "session_authorization") {
                set_role(settings, &own, login_role, name, value, Scope::Startup)
            } else {
                settings.set(name, value, Scope::Startup)
            }
        };
        // A stored default that is not valid must not keep a client out. The client's own settings come last and win.
        let set_all = || {
            for (stored, source) in stored_defaults(&own, database, role) {
                for (name, value) in stored.iter().filter(|(name, _)| applies_at_login(name)) {
                    match set(&mut settings, name, value) {
                        Ok(()) => settings.note_source(name, source),
                        Err(error) => invalid.push(error),
                    }
                }
            }
        };
        supervise(&interrupt, set_all);
        for (name, value) in &request.settings {
            assignment::require_privilege(name, &own, role.oid)?;
            set(&mut settings, name, value)?;
        }
        settings.take_changed_reports();
        let beginning = Beginning { interrupt, started_us: (self.clock)(), is_client: true };
        let mut session = self.new_session(request, settings, login_role, database, beginning)?;
        session.settings_version = own.version();
        session.has_login_triggers = own.has_login_triggers();
        self.activity.enter_with_ticket(session.context.activity.clone(), ticket, role, database)?;
        self.usage.enter(&session.context.connection.usage, &self.catalogs);
        invalid.into_iter().for_each(|error| session.notify(Severity::Warning, error));
        Ok(session)
    }

    /// Returns the settings that come from the server and from ALTER SYSTEM, with the errors of the values that are left out.
    pub(super) fn server_settings(&self, own: &Catalog) -> (Settings, Vec<SqlError>) {
        let mut settings = Settings::default();
        for (name, value) in self.services.fixed_settings() {
            settings.overwrite(name, value);
        }
        if self.store.is_standby() {
            settings.overwrite("in_hot_standby", "on");
            settings.overwrite("transaction_read_only", "on");
        }
        settings
            .overwrite(alluvium_settings::TIME_ZONE_RULES, alluvium_types::datetime::ZoneRules::in_use().identity());
        settings.overwrite("shared_buffers", &self.store.cache_pages().to_string());
        let options = self.services.default_settings().iter().chain(&self.defaults);
        let mut invalid: Vec<_> =
            options.filter_map(|(name, value)| settings.set_server_option(name, value).err()).collect();
        invalid.extend(settings.follow_system(&own.system_settings().values));
        (settings, invalid)
    }

    /// Begins a session for the server's own work. The session is not in the activity table, and yields at any lock
    /// conflict. The role need not be allowed to log in. Returns `None` if the role or the database has been dropped.
    pub fn background_session(
        self: &Arc<Self>,
        database: Oid,
        role: Oid,
        interrupt: Arc<Interrupt>,
    ) -> Result<Option<Session>> {
        let catalog = self.catalogs.committed(database)?;
        let (Some(database), Some(role)) = (catalog.database(database), catalog.role(role)) else { return Ok(None) };
        let mut settings = Settings::default();
        let login_role = SettingRole { oid: role.oid, superuser: role.superuser };
        set_role(&mut settings, &catalog, login_role, "session_authorization", &role.name, Scope::Startup)?;
        // As in PostgreSQL: objects that other roles have put into `public` must not capture the names in a function.
        settings.set("search_path", "pg_catalog", Scope::Startup)?;
        settings.set("lock_timeout", "1", Scope::Startup)?;
        let request =
            ConnectionRequest { user: role.name.clone(), database: database.name.clone(), ..Default::default() };
        let beginning = Beginning { interrupt, started_us: (self.clock)(), is_client: false };
        let session = self.session_without_budget(request, settings, login_role, database, beginning)?;
        self.usage.enter(&session.context.connection.usage, &self.catalogs);
        Ok(Some(session))
    }

    /// Begins a background session of the bootstrap superuser, for work that concerns all databases. Users can drop any single database.
    pub(super) fn maintenance_session(self: &Arc<Self>) -> Result<Session> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        for database in catalog.databases() {
            if let Some(session) = self.background_session(database.oid, BOOTSTRAP_ROLE_OID, Arc::default())? {
                return Ok(session);
            }
        }
        Err(SqlError::internal("all databases or the bootstrap superuser are missing"))
    }

    /// Creates a session that is subject to the budget of its login role.
    pub(super) fn new_session(
        self: &Arc<Self>,
        request: ConnectionRequest,
        settings: Settings,
        login_role: SettingRole,
        database: &Database,
        beginning: Beginning,
    ) -> Result<Session> {
        let session = self.session_without_budget(request, settings, login_role, database, beginning)?;
        session.context.enter_budget(Workload::Statements)?;
        Ok(session)
    }

    fn session_without_budget(
        self: &Arc<Self>,
        request: ConnectionRequest,
        settings: Settings,
        login_role: SettingRole,
        database: &Database,
        Beginning { interrupt, started_us, is_client }: Beginning,
    ) -> Result<Session> {
        let application_name = settings.show("application_name")?;
        let now_us = (self.clock)();
        let activity = Arc::new(SessionActivity {
            process: interrupt.process(),
            secret: request.secret,
            user: request.user,
            role_oid: login_role.oid,
            database: request.database,
            database_oid: database.oid,
            client: request.client,
            server: request.server,
            encryption: request.encryption,
            system_user: request.system_user,
            started_us,
            interrupt,
            now: Mutex::new(Now::idle(Arc::from(application_name), now_us)),
        });
        let context = Arc::new_cyclic(|own| {
            SessionContext::new(self.clone(), settings, activity, login_role, database, is_client, own.clone())
        });
        context.settings_changed();
        Ok(Session {
            context,
            block: Default::default(),
            unnamed_statement: None,
            unnamed_portal: Default::default(),
            spare_eval: Default::default(),
            last_start: None,
            copy_in: None,
            commit_lsn: None,
            deferrable: None,
            in_pipeline: false,
            logged: None,
            uncommitted: None,
            settings_version: 0,
            has_login_triggers: false,
            unplanned_unnamed: None,
            has_open_work: false,
            fetches_in_group: 0,
            loss: None,
            refuses_statements: false,
            failed_files: Default::default(),
        })
    }
}

/// Returns whether a new session takes the stored value of a setting. As in PostgreSQL, a stored `session_authorization` has no
/// effect. Otherwise the owner of a database could choose the session user of a superuser.
fn applies_at_login(name: &str) -> bool {
    !budget::is_budget(name) && !name.eq_ignore_ascii_case("session_authorization")
}

/// Returns the role and the database of a request, if both exist and allow connections.
pub(super) fn admitted<'c>(catalog: &'c Catalog, request: &ConnectionRequest) -> Result<(&'c Role, &'c Database)> {
    let role = catalog.role_by_name(&request.user).ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            format!("role \"{}\" does not exist", request.user),
        )
    })?;
    if !role.login {
        return Err(SqlError::new(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            format!("role \"{}\" is not permitted to log in", request.user),
        ));
    }
    let database = catalog.database_by_name(&request.database).ok_or_else(|| {
        SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{}\" does not exist", request.database))
    })?;
    if !database.allow_connections {
        let message = format!("database \"{}\" is not currently accepting connections", database.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Ok((role, database))
}

/// Fails with 42501 unless the role has the CONNECT privilege. `own` is the catalog of the database.
pub(super) fn require_connect(own: &Catalog, role: &Role, database: &Database) -> Result<()> {
    if !own.has_database_privilege(role.oid, database, Privilege::Connect) {
        return Err(denied("database", &database.name).with_detail("User does not have CONNECT privilege."));
    }
    Ok(())
}

/// Returns the lists of ALTER ROLE and ALTER DATABASE that apply to a new session, from the lowest precedence to the highest.
fn stored_defaults<'a>(
    catalog: &'a Catalog,
    database: &'a Database,
    role: &'a Role,
) -> impl Iterator<Item = (&'a Vec<(String, String)>, Source)> {
    let general = [
        (&catalog.system_settings().of_all_roles, Source::AllRoles),
        (&database.settings, Source::Database),
        (&role.settings, Source::Role),
    ];
    general.into_iter().chain(role.database_settings.get(&database.oid).map(|stored| (stored, Source::RoleInDatabase)))
}
