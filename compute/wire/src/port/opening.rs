//! The start-up of a connection, from its first byte to an authenticated session.

use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_monitoring::audit::AuditEvent;
use alluvium_protocol::gateway::Report;
use alluvium_protocol::selector::{self, BRANCH_SETTING, Selector};
use alluvium_protocol::startup::{self, Opening, OpeningError, Startup};
use alluvium_protocol::stream::Stream;
use alluvium_protocol::{login, proxy};
use alluvium_session::{ConnectionRequest, Server};
use bytes::BytesMut;
use rand::RngExt;
use tokio::io::AsyncWriteExt;

use super::Front;
use super::admission::{self, Visit};
use super::slots::Slots;
use crate::access::Credential;
use crate::allowed_roles::require_allowed;
use crate::backend;
use crate::branches::{self, Authority, Hosted, Logins, OtherBranches};
use crate::gateway::attached::Attached;
use crate::gateway::attachments::Registration;
use crate::logins::Attempt;

/// An authenticated session, which is the outcome of a start-up.
pub(super) struct Admitted<'a> {
    /// The first messages to send to the client.
    pub output: Vec<u8>,
    pub session: alluvium_session::Session,
    pub attached: Option<Attached>,
    pub place: Place<'a>,
}

/// The things that a session holds until it has ended. A login that waits for the registration's end finds the slot free.
pub(super) struct Place<'a> {
    _slots: Slots,
    _hosted: Option<Arc<Hosted>>,
    _registration: Option<Registration<'a>>,
}

impl Front {
    /// Runs the start-up of a connection, from its first byte to an authenticated session. The result includes the
    /// messages that must be written first.
    pub(super) async fn open<'a>(
        &'a self,
        stream: &mut Stream,
        input: &mut BytesMut,
        attempt: &mut Attempt,
        server: String,
    ) -> Result<Option<Admitted<'a>>, OpeningError> {
        let peer = attempt.client;
        let policy = proxy::Policy {
            is_trusted: self.proxies.contains(attempt.client.ip()),
            is_required: self.config.proxy_protocol,
        };
        let (origin, offers_tls) = match stream {
            // The PROXY header and TLS are outside of HTTP. Inside, the client itself could have written a header.
            Stream::Web(web) => (Some(web.client.origin().clone()), false),
            Stream::Shared(_, carrier) => (Some(carrier.origin.clone()), false),
            _ => (proxy::origin(stream, input, attempt.client, policy).await?, self.config.tls.is_some()),
        };
        let Some(mut origin) = origin else { return Ok(None) };
        attempt.client = origin.client;
        let mut opening = startup::open(stream, input, offers_tls).await?;
        if let (Opening::Encryption | Opening::DirectEncryption, Some(tls)) = (&opening, &self.config.tls) {
            let tls = tls.borrow().clone();
            stream.encrypt(&tls, input.split().to_vec()).await?;
            // Without this check, an attacker could redirect the TLS connection of another protocol's client to this port.
            if opening == Opening::DirectEncryption && !stream.has_negotiated_protocol() {
                let message = "received direct SSL connection request without ALPN protocol negotiation extension";
                return Err(startup::violation(message).into());
            }
            opening = startup::open(stream, input, false).await?;
        }
        let mut visit = None;
        if let Opening::Gateway(token) = &opening {
            origin.check_branch(&self.config.branch)?;
            let Some(greeted) = Box::pin(self.greet_gateway(token, &origin, stream, input, attempt)).await? else {
                return Ok(None);
            };
            admission::check_link(stream, peer)?;
            greeted.describe(&mut origin, peer);
            opening = Opening::Startup(greeted.startup()?);
            visit = Some(greeted);
        } else if matches!(stream, Stream::Shared(..)) && opening != Opening::Closed {
            return Err(startup::violation("a channel must begin with the token of a gateway").into());
        }
        let is_resume = visit.as_ref().is_some_and(Visit::is_resume);
        if let Opening::Startup(startup) = &opening {
            attempt.names = Some((startup.user.clone(), startup.database.clone()));
        }
        let mut startup = match opening {
            Opening::Startup(startup) if self.config.requires_tls && !stream.is_encrypted() => {
                let message = format!("role \"{}\" must connect with TLS: sslmode=require", startup.user);
                return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
            }
            Opening::Startup(startup) => startup,
            Opening::Cancel { process, secret } => {
                match &self.config.cancel {
                    Some(cancel) => cancel(process, &secret),
                    None => self.server.activity.cancel(process, &secret),
                }
                // The request names no branch. Only the intended session matches the secret.
                for hosted in self.config.other_branches.iter().flat_map(|others| others.in_use()) {
                    hosted.server.activity.cancel(process, &secret);
                }
                return Ok(None);
            }
            Opening::Closed | Opening::Encryption | Opening::DirectEncryption | Opening::Gateway(_) => return Ok(None),
        };
        origin.check_branch(&self.config.branch)?;
        let routed = visit.as_ref().map(|visit| Selector::Gateway(visit.client.branch.clone()));
        attempt.branch = selector::take_branch(&mut startup, routed)?;
        attempt.names = Some((startup.user.clone(), startup.database.clone()));
        let branch = attempt.branch.clone().unwrap_or_else(|| self.config.branch.clone());
        let is_owner = match &visit {
            // The client may have closed its socket after its last requests, so the seal of its login decides.
            Some(visit) if is_resume => visit.check_credential(&Credential::of_trust()).is_ok(),
            _ => self.gate.trusts_owner() && stream.is_from_owner(&origin).await,
        };
        let demand = self.gate.demand(stream, &origin, &startup, is_owner)?;
        let ordinary_limit = self.config.max_connections - self.config.reserved_connections;
        let others = self.other_branches(&branch)?;
        if let Some(others) = others
            && others.has_instance(&branch).await?
        {
            return Err(branches::served_elsewhere(&branch).into());
        }
        let minor_version = startup.minor_version.min(startup::NEWEST_MINOR_VERSION);
        if !is_resume && (minor_version != startup.minor_version || !startup.unknown_options.is_empty()) {
            let mut out = Vec::new();
            login::negotiate_protocol_version(&mut out, minor_version, &startup.unknown_options);
            stream.write_all(&out).await?;
            stream.flush().await?;
        }
        let authority = Authority::find(&self.server, others, &branch).await?;
        // The credential is read first, so that a change during the exchange counts as a later one.
        let credential =
            if visit.is_some() { demand.credential(&authority.server, &startup.user)? } else { Default::default() };
        match &visit {
            Some(visit) if is_resume => visit.check_credential(&credential)?,
            _ => {
                let nonce = visit.as_ref().and_then(Visit::nonce);
                self.gate.authenticate(stream, input, &authority.server, &startup.user, &demand, nonce).await?
            }
        }
        #[expect(clippy::disallowed_methods, reason = "a secret must not repeat, also not in tests")]
        let secret = rand::rng().random_iter().take(startup.cancel_key_bytes()).collect();
        let Startup { user, database, settings, is_replication, .. } = startup;
        let is_checked_in_both = others.is_some() && authority.logins != Logins::Own && !demand.is_unrestricted;
        // A password shows this too, but `trust` and a certificate do not.
        if is_checked_in_both && !self.server.may_log_in(&user)? {
            let message = format!("role \"{user}\" is not permitted to log in");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
        }
        let is_superuser = self.server.is_superuser(&user)?;
        // The reserved connections are for superusers of the port's own branch.
        let limit = if is_superuser && others.is_none() { self.config.max_connections } else { ordinary_limit };
        let hosted = match others {
            Some(others) => Some(authority.host(others, &branch, &user).await?),
            None => None,
        };
        let target = hosted.as_ref().map_or(&self.server, |hosted| &hosted.server);
        let allowed_roles = hosted.as_ref().map_or(&self.config.allowed_roles, |hosted| &hosted.allowed_roles);
        // An unrestricted client could log in as a superuser of `main`, and then take any role.
        if let Some(allowed_roles) = allowed_roles.as_deref().filter(|_| !demand.is_unrestricted) {
            require_allowed(allowed_roles, target, &user, others.map(|_| &*self.server)).await?;
        }
        let slots = self.take_slots(&branch, hosted.as_deref(), limit).await?;
        // The role may have been demoted since, or be a new one with the name of a dropped superuser.
        if is_checked_in_both && target.reaches_superuser(&user)? && !self.server.reaches_superuser(&user)? {
            let own = &self.config.branch;
            let message = format!("role \"{user}\" can act as a superuser in branch {branch:?}, but not in {own:?}");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
        }
        let client = origin.client.to_string();
        let encryption = stream.encryption();
        let system_user = demand.system_user(&user, encryption.as_ref());
        let request = ConnectionRequest {
            user,
            database,
            settings,
            client,
            server,
            secret,
            encryption,
            system_user,
            process: None,
            ticket: None,
        };
        // A connection of replication is never parked.
        if let Some(visit) = visit.as_mut().filter(|_| !is_replication) {
            visit.enroll(target)?;
        }
        let is_settled = target.activity.roster().is_settled();
        let is_quick = !is_resume && is_settled && has_catalogs_at_hand(target, &request.database);
        let connect = || match &visit {
            Some(visit) => visit.connect(target, request),
            None => target.connect(request),
        };
        let session = match is_quick {
            // A blocking section would wake another thread for each login, and an HTTP client logs in for each request.
            true => connect()?,
            false => tokio::task::block_in_place(connect)?,
        };
        if is_replication {
            tokio::task::block_in_place(|| alluvium_replication::begin_replication(&session))?;
        }
        hosted.as_deref().map(Hosted::check_open).transpose()?;
        if target.audit_log().is_some() {
            let tls = session.context().activity.encryption.as_ref();
            let certificate = tls.and_then(|tls| tls.certificate.as_ref()).map(|found| found.subject.as_str());
            let method = if is_resume { "resume" } else { demand.method() };
            let tls = tls.is_some();
            let replication = is_replication;
            let login = AuditEvent::Login { method, tls, replication, certificate };
            tokio::task::block_in_place(|| session.context().audit(login))?;
        }
        for (name, value) in [
            (BRANCH_SETTING, branch.as_str()),
            ("max_connections", &self.config.max_connections.to_string()),
            ("max_wal_senders", &self.config.max_connections.to_string()),
            ("superuser_reserved_connections", &self.config.reserved_connections.to_string()),
            ("ssl", if self.config.tls.is_some() { "on" } else { "off" }),
        ] {
            session.context().settings().overwrite(name, value);
        }
        if let Some(address) = self.address {
            session.context().settings().overwrite("listen_addresses", &address.ip().to_string());
            session.context().settings().overwrite("port", &address.port().to_string());
        }

        let mut out = Vec::with_capacity(1024);
        let needs_parameters = visit.as_ref().is_none_or(Visit::needs_parameters);
        if visit.take_if(|_| is_replication).is_some() {
            Report::Tunnel.encode(&mut out);
        }
        let attach = |visit: Visit<'a>| visit.attach(self, &session, &credential, hosted.clone(), &mut out);
        let (attached, registration) = visit.map(attach).unzip();
        if !is_resume {
            login::authentication_ok(&mut out);
        }
        if needs_parameters {
            let encoding = session.context().settings().typed().client_encoding;
            for (name, value) in session.context().settings().reports() {
                backend::parameter_status(&mut out, name, value, encoding);
            }
        }
        if !is_resume {
            let activity = &session.context().activity;
            login::backend_key_data(&mut out, activity.process, &activity.secret);
        }
        let place = Place { _slots: slots, _hosted: hosted, _registration: registration };
        Ok(Some(Admitted { output: out, session, attached, place }))
    }

    /// Returns the access to the branch that a connection asks for, or `None` if that is the port's own branch.
    pub(super) fn other_branches(&self, branch: &str) -> Result<Option<&dyn OtherBranches>, SqlError> {
        match &self.config.other_branches {
            _ if branch == self.config.branch => Ok(None),
            Some(others) => Ok(Some(&**others)),
            None => {
                let message = format!("this compute node does not serve branch {branch:?}");
                Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).with_hint(
                    "Other branches are reached through a gateway, or through the primary of the branch main.",
                ))
            }
        }
    }
}

/// Whether a session in this database can begin without reading a catalog.
fn has_catalogs_at_hand(server: &Server, database: &str) -> bool {
    let is_at_hand = |oid| server.catalogs.version_at_hand(oid).is_some();
    let shared = server.catalogs.last_read(POSTGRES_DATABASE_OID).filter(|_| is_at_hand(POSTGRES_DATABASE_OID));
    shared.is_some_and(|shared| shared.database_by_name(database).is_some_and(|database| is_at_hand(database.oid)))
}
