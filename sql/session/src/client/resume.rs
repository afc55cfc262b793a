//! The continuation of a session from the state that it has exported on this or another compute.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::supervision::supervise;
use alluvium_catalog::{Catalog, Oid, POSTGRES_DATABASE_OID};
use alluvium_settings::{CarriedSetting, CarriedValue, SettingRole, Settings};

use super::Session;
use super::connect::{Beginning, ConnectionRequest, admitted, require_connect};
use crate::context::SessionContext;
use crate::context::mobility::entries::CarriedState;
use crate::context::server::Server;
use crate::format::Severity;
use crate::plans::cache::KeyRef;
use crate::plans::prepared::{NamedStatement, Prepared, oids};

/// The state from which a session is resumed.
pub struct Resumption {
    /// The process number that the client knows.
    pub process: u32,
    /// All entries that the session has exported and not forgotten, in any order. The caller must have verified their origin.
    pub entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// Whether the session has had its ticket before. It has not if it comes from a compute of version 0.4.0.
    pub is_listed: bool,
}

impl Server {
    /// Continues a session. It may block. The settings of `request` are ignored, and no login trigger is due. The entries
    /// count as exported.
    ///
    /// Fails with 57P01 if the session may not or cannot go on, with 57P03 if its process number is in use, and with 53300 if it is
    /// new to a replica that is at a connection limit.
    pub fn resume(self: &Arc<Self>, request: ConnectionRequest, resumption: Resumption) -> Result<Session> {
        let Resumption { process, entries, is_listed } = resumption;
        let ticket = request.ticket;
        self.read_roster()?;
        let interrupt = Arc::new(Interrupt::of_process(process));
        let mut state = supervise(&interrupt, || CarriedState::decode(&entries)).map_err(|error| ended(error.0))?;
        let identity = state.scalars.identity.ok_or_else(|| ended("its state is incomplete"))?;
        let refused = |error: SqlError| ended(error.message());

        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let (role, database) = admitted(&catalog, &request).map_err(refused)?;
        if (role.oid, database.oid) != (identity.role, identity.database) {
            return Err(ended("its role or its database has been replaced by another of the same name"));
        }
        let own = self.catalogs.committed(database.oid)?;
        require_connect(&own, role, database).map_err(refused)?;

        let (mut settings, invalid) = supervise(&interrupt, || self.server_settings(&own));
        admit_roles(&mut settings, &own, role.oid, &state.settings)?;
        supervise(&interrupt, || settings.take_over(&state.settings)).map_err(refused)?;

        let login_role = SettingRole { oid: role.oid, superuser: role.superuser };
        let beginning = Beginning { interrupt, started_us: identity.started_us, is_client: true };
        let mut session = self.new_session(request, settings, login_role, database, beginning)?;
        session.settings_version = own.version();
        state.statements.iter_mut().for_each(|(_, statement)| share_plans(&session.context, statement));
        session.context.take_over(state, entries);
        let activity = session.context.activity.clone();
        match ticket {
            Some(ticket) => self.activity.resume(activity, ticket, is_listed, role, database)?,
            None => self.activity.enter_again(activity)?,
        }
        self.usage.enter(&session.context.connection.usage, &self.catalogs);
        invalid.into_iter().for_each(|error| session.notify(Severity::Log, error));
        Ok(session)
    }
}

fn ended(reason: &str) -> SqlError {
    SqlError::new(
        SqlState::ADMIN_SHUTDOWN,
        format!("terminating connection because the session cannot be resumed: {reason}"),
    )
}

/// Repeats the checks of SET SESSION AUTHORIZATION and SET ROLE, for the present values and for those that RESET restores.
/// Roles are found by OID, because a name may have passed to another role.
fn admit_roles(settings: &mut Settings, catalog: &Catalog, login: Oid, carried: &[CarriedSetting]) -> Result<()> {
    let values_of = |name: &str| {
        let setting = carried.iter().find(|setting| setting.name == name);
        [setting.and_then(|setting| Some(&setting.reset.as_ref()?.1)), setting.map(|setting| &setting.value)]
    };
    let mut admit = |value: &CarriedValue, is_allowed: &dyn Fn(Oid) -> bool| -> Result<Oid> {
        let role = value.role.and_then(|oid| catalog.role(oid)).filter(|role| is_allowed(role.oid));
        let role = role.ok_or_else(|| ended(&format!("it may no longer act as role \"{}\"", value.text)))?;
        settings.know_role(&value.text, SettingRole { oid: role.oid, superuser: role.superuser });
        Ok(role.oid)
    };
    // RESET ROLE returns to the role of the login under any session user.
    let mut reset_role = None;
    for (user, role) in values_of("session_authorization").into_iter().zip(values_of("role")) {
        let user = user.ok_or_else(|| ended("its state is incomplete"))?;
        let user = admit(user, &|oid| oid == login || catalog.is_superuser(login))?;
        if let Some(role) = role.filter(|role| &*role.text != "none") {
            reset_role = Some(admit(role, &|oid| reset_role == Some(oid) || catalog.can_set_role(user, oid))?);
        }
    }
    Ok(())
}

/// Replaces a restored statement by an equal one from the plan cache, so that a session that is parked often need not plan it each time.
fn share_plans(context: &SessionContext, statement: &mut NamedStatement) {
    let own = &statement.prepared;
    if statement.from_sql || !own.has_plan() {
        return;
    }
    let environment = context.environment();
    let is_equal = |known: &Arc<Prepared>| {
        (known.source(), &known.parameters, &known.columns) == (own.source(), &own.parameters, &own.columns)
    };
    let usual_hints = [Vec::new(), oids(&own.parameters), vec![0; own.parameters.len()]];
    let known = usual_hints.iter().find_map(|types| {
        let key = KeyRef { text: own.source(), types, internal: false, environment: &environment };
        context.server.plans.get(key).filter(is_equal)
    });
    if let Some(known) = known {
        statement.prepared = known;
    }
}
