//! Admission of clients: the access rules, the methods of authentication, and the limit on failed logins.
//!
//! ```text
//! start-up packet → first matching rule → client certificate → password exchange → limit → verdict
//! ```

mod clear_passwords;
mod file;
mod limit;
mod passwords;
mod rule_error;
mod rules;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;

use alluvium_base::connection::Encryption;
use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::scram::is_md5_hash;
use alluvium_protocol::proxy::{Channel, Origin};
use alluvium_protocol::random::random;
use alluvium_protocol::startup::{OpeningError, Startup};
use alluvium_protocol::stream::Stream;
use alluvium_protocol::tls::Tls;
use alluvium_session::Server;
use bytes::BytesMut;
pub(crate) use clear_passwords::ClearPasswords;
pub use file::RulesFile;
pub use limit::LoginLimit;
use rules::{Client, ClientCheck, Method};
use tokio::sync::watch;

/// The policy of a listener without access rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The server's own user of the operating system, and root, may log in on loopback as any role without a password. Other clients
    /// must use SCRAM-SHA-256.
    TrustOwner,
    /// SCRAM-SHA-256 for all.
    ScramSha256,
}

/// The proof of identity that a client must give. It follows from the method of the client's rule and from its channel.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Nothing,
    Certificate,
    Scram,
    Md5,
    /// The password in clear text. `accepts_md5` says whether it may be stored as an MD5 hash.
    ClearPassword {
        accepts_md5: bool,
    },
}

impl Proof {
    /// Returns `None` if the method admits no client.
    fn of(method: Method, channel: Channel) -> Option<Proof> {
        Some(match (method, channel) {
            (Method::Reject, _) => return None,
            // A browser presents its address and its certificate for any page, so neither of them replaces the password.
            (_, Channel::Web { .. }) | (Method::Password, _) => {
                Proof::ClearPassword { accepts_md5: matches!(method, Method::Md5 | Method::Password) }
            }
            (Method::Trust, Channel::Native { may_be_trusted: true, .. }) => Proof::Nothing,
            // The address is that of a proxy, or one that means something only on the proxy's machine.
            (Method::Trust, Channel::Native { may_be_trusted: false, .. }) => Proof::Scram,
            (Method::Certificate, Channel::Native { .. }) => Proof::Certificate,
            (Method::Scram, Channel::Native { .. }) => Proof::Scram,
            (Method::Md5, Channel::Native { .. }) => Proof::Md5,
        })
    }
}

/// The authentication requirements for one client.
pub(crate) struct Demand {
    proof: Proof,
    /// Whether the rule requires a certificate for this role, and the client's certificate is for another role.
    has_foreign_certificate: bool,
    address: IpAddr,
    /// Whether the client's user name differs from the name of its role, because it selects a branch.
    has_branch_in_user: bool,
    /// Whether the client may log in as any role of any branch. This holds for a client that
    /// [`Authentication::TrustOwner`] trusts.
    pub(crate) is_unrestricted: bool,
    /// Whether the client is on loopback, and needs a password only because of its user of the operating system.
    is_other_user: bool,
}

/// Two descriptions of what a client must prove. A session may resume as long as the one that binds it stays the same.
#[derive(Default)]
pub(crate) struct Credential {
    /// The method and the stored password.
    pub with_password: String,
    /// The method, and the identity of the role if that has a usable password.
    pub without_password: String,
}

impl Credential {
    fn new(method: &str, has_foreign_certificate: bool, verifier: &str, role: u32) -> Credential {
        let method = format!("{method} {has_foreign_certificate}");
        Credential { with_password: format!("{method} {verifier}"), without_password: format!("{method} role {role}") }
    }

    /// The credential of a client that has had to prove nothing.
    pub(crate) fn of_trust() -> Credential {
        Credential::new(Method::Trust.name(), false, "", 0)
    }
}

impl Demand {
    /// The method's name in a rule.
    pub(crate) fn method(&self) -> &'static str {
        let method = match self.proof {
            Proof::Nothing => Method::Trust,
            Proof::Certificate => Method::Certificate,
            Proof::Scram => Method::Scram,
            Proof::Md5 => Method::Md5,
            Proof::ClearPassword { .. } => Method::Password,
        };
        method.name()
    }

    /// Describes what a client must prove now.
    pub(crate) fn credential(&self, server: &Server, user: &str) -> Result<Credential, SqlError> {
        let verifier = match self.proof {
            Proof::Nothing | Proof::Certificate => None,
            Proof::Scram | Proof::Md5 | Proof::ClearPassword { .. } => server.verifier(user)?,
        };
        // The server may be that of another branch than the session's, so the session's own state cannot show a replaced role.
        let catalog = server.catalogs.committed(alluvium_catalog::POSTGRES_DATABASE_OID)?;
        let role = verifier.as_ref().and_then(|_| catalog.role_by_name(user)).map_or(0, |role| role.oid);
        Ok(Credential::new(self.method(), self.has_foreign_certificate, &verifier.unwrap_or_default(), role))
    }

    /// The value of `system_user` for a client that has met the requirements.
    pub(crate) fn system_user(&self, user: &str, encryption: Option<&Encryption>) -> Option<String> {
        let identity = match self.proof {
            Proof::Nothing => return None,
            Proof::Scram | Proof::Md5 | Proof::ClearPassword { .. } => user,
            Proof::Certificate => &encryption?.certificate.as_ref()?.distinguished_name,
        };
        Some(format!("{}:{identity}", self.method()))
    }
}

/// The error for a wrong password, which says what to do if the client might have expected to be trusted.
fn wrong_password(user: &str, demand: &Demand) -> SqlError {
    let error =
        SqlError::new(SqlState::INVALID_PASSWORD, format!("password authentication failed for user \"{user}\""));
    if !demand.is_other_user {
        return error;
    }
    error.with_detail("A password is needed unless the connection is known to come from the server's operating system user or from root.")
        .with_hint("Connect as that user and run ALTER ROLE ... PASSWORD, or start the server with --initial-password-file.")
}

fn refusal(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
}

/// The checks that the clients of one port must pass. The settings are described in `WireConfig`.
pub(crate) struct Gate {
    /// The server of the port's own branch, whose memberships the rules refer to.
    pub server: Arc<Server>,
    pub authentication: Authentication,
    pub rules: Option<Arc<RulesFile>>,
    pub login_limit: Option<Arc<LoginLimit>>,
    pub secret: Arc<dyn Fn() -> Arc<str> + Send + Sync>,
    pub tls: Option<watch::Receiver<Arc<Tls>>>,
    pub clear_passwords: ClearPasswords,
}

impl Gate {
    /// Whether it matters which user of the operating system a client is.
    pub(crate) fn trusts_owner(&self) -> bool {
        self.rules.is_none() && self.authentication == Authentication::TrustOwner
    }

    /// Applies the rules. 28000 if none admits the client, or it lacks a certificate that its rule requires. `is_owner` is the
    /// result of [`Stream::is_from_owner`].
    pub(crate) fn demand(
        &self,
        stream: &Stream,
        origin: &Origin,
        startup: &Startup,
        is_owner: bool,
    ) -> Result<Demand, SqlError> {
        let user = &*startup.user;
        let database = &*startup.database;
        let address = origin.client.ip().to_canonical();
        let has_branch_in_user = startup.has_branch_in_user;
        origin.channel.check_encryption(stream.is_encrypted())?;
        if matches!(origin.channel, Channel::Web { .. }) && startup.is_replication {
            return Err(SqlError::unsupported("replication over HTTP or WebSocket"));
        }
        let Some(file) = &self.rules else {
            let may_be_owner = self.trusts_owner() && matches!(origin.channel, Channel::Native { is_local: true, .. });
            let proof = match origin.channel {
                Channel::Native { .. } if may_be_owner && is_owner => Proof::Nothing,
                Channel::Native { .. } => Proof::Scram,
                Channel::Web { .. } => Proof::ClearPassword { accepts_md5: false },
            };
            let is_unrestricted = proof == Proof::Nothing;
            let is_other_user = may_be_owner && !is_owner;
            return Ok(Demand {
                proof,
                has_foreign_certificate: false,
                address,
                has_branch_in_user,
                is_unrestricted,
                is_other_user,
            });
        };
        let rules = file.in_force();
        let is_encrypted = stream.is_encrypted();
        let client = Client { address, is_encrypted, user, database };
        let found = rules::first_match(&rules, &client, &|group| self.server.is_member(user, group))?;
        let encryption = if is_encrypted { "SSL encryption" } else { "no encryption" };
        let named = format!("host \"{address}\", user \"{user}\", database \"{database}\", {encryption}");
        let rule = found.ok_or_else(|| refusal(format!("no pg_hba.conf entry for {named}")))?;
        let proof = Proof::of(rule.method, origin.channel);
        let proof = proof.ok_or_else(|| refusal(format!("pg_hba.conf rejects connection for {named}")))?;
        let mut has_foreign_certificate = false;
        if let Some(check) = rule.client_check {
            // A gateway verifies certificates with its own authority.
            let is_gateway = matches!(stream, Stream::Gateway(..));
            if !is_gateway && !self.tls.as_ref().is_some_and(|tls| tls.borrow().verifies_clients()) {
                let message = "client certificates can only be checked if a root certificate store is available";
                return Err(SqlError::new(SqlState::CONFIG_FILE_ERROR, message));
            }
            let certificate = stream.encryption().and_then(|tls| tls.certificate);
            let certificate = certificate.ok_or_else(|| refusal("connection requires a valid client certificate"))?;
            has_foreign_certificate = check == ClientCheck::Full && certificate.common_name.as_deref() != Some(user);
        }
        Ok(Demand {
            proof,
            has_foreign_certificate,
            address,
            has_branch_in_user,
            is_unrestricted: false,
            is_other_user: false,
        })
    }

    /// Authenticates the client against the roles of `server`. A role that is unknown, or has no usable password, fails like
    /// a wrong password. `nonce` replaces the random challenge.
    pub(crate) async fn authenticate(
        &self,
        stream: &mut Stream,
        input: &mut BytesMut,
        server: &Server,
        user: &str,
        demand: &Demand,
        nonce: Option<[u8; 18]>,
    ) -> Result<(), OpeningError> {
        if matches!(demand.proof, Proof::Nothing | Proof::Certificate) {
            let name = if demand.proof == Proof::Nothing { "\"trust\"" } else { "certificate" };
            return match demand.has_foreign_certificate {
                true => Err(refusal(format!("{name} authentication failed for user \"{user}\"")).into()),
                false => Ok(()),
            };
        }
        let refuses_md5 = demand.proof == Proof::ClearPassword { accepts_md5: false };
        let stored = server.verifier(user)?.filter(|stored| !(refuses_md5 && is_md5_hash(stored)));
        // A client without a password leaves when it is asked for one, and would never see the hint. This role's name is no secret.
        if demand.is_other_user && stored.is_none() && user == "postgres" {
            return Err(wrong_password(user, demand).into());
        }
        let challenge = passwords::Challenge { user, stored: stored.as_deref(), secret: &(self.secret)() };
        let confirmation = match demand.proof {
            Proof::Nothing | Proof::Certificate => unreachable!("these need no password"),
            Proof::Scram => challenge.scram(stream, input, nonce.unwrap_or_else(random)).await?,
            // The client would salt the password with its whole user name, but the stored hash has only the role's name.
            Proof::Md5 if demand.has_branch_in_user && challenge.stored.is_some_and(is_md5_hash) => {
                let error = SqlError::unsupported("MD5 authentication with a branch in the user name");
                return Err(error.with_hint("Set the role's password anew, which stores a SCRAM verifier.").into());
            }
            Proof::Md5 => challenge.md5(stream, input, nonce.unwrap_or_else(random)).await?,
            Proof::ClearPassword { .. } => {
                let password = passwords::ask_clear(stream, input).await?;
                let limit = self.login_limit.as_deref();
                self.clear_passwords.check(&challenge, &password, demand.address, limit).await.then(Vec::new)
            }
        };
        let confirmation = confirmation.filter(|_| !demand.has_foreign_certificate);
        if let Some(limit) = &self.login_limit {
            limit.wait_for_turn(demand.address, user, confirmation.is_none()).await;
        }
        let confirmation = confirmation.ok_or_else(|| wrong_password(user, demand))?;
        Ok(passwords::send(stream, &confirmation).await?)
    }
}
