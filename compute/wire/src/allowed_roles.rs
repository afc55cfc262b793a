//! The roles that an ordinary branch admits: the superusers of `main`, and the roles that were named for it.
//!
//! A branch has the privileges of its branch point. If it admitted every role, no REVOKE in `main` would take a right away.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Oid, POSTGRES_DATABASE_OID};
use alluvium_session::Server;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use futures::future::BoxFuture;

/// The facts outside of a branch that decide its logins. Each call reads them anew.
pub trait AllowedRoles: Send + Sync {
    /// Returns what the operator has allowed for the role name `user`.
    fn naming<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Naming>>;

    /// Returns whether `main` has a superuser with this name and OID. Only a port that does not serve `main` needs to ask.
    fn is_superuser_of_main<'a>(&'a self, user: &'a str, oid: Oid) -> BoxFuture<'a, Result<bool>>;

    /// Returns the error for a role that is not admitted.
    fn refusal(&self, user: &str) -> SqlError;
}

/// The part of a branch's allowance that concerns one role name.
pub struct Naming {
    /// Whether the branch admits all roles.
    pub includes_all: bool,
    /// The OIDs of the roles that were named by this name.
    pub oids: BTreeSet<Oid>,
}

/// Returns the OID of a role, and whether it is a superuser.
fn role_of(server: &Server, user: &str) -> Result<Option<(Oid, bool)>> {
    Ok(server.catalogs.committed(POSTGRES_DATABASE_OID)?.role_by_name(user).map(|role| (role.oid, role.superuser)))
}

/// Fails with 28000 unless the server of a branch admits an authenticated client. `main` is the server against which the client has
/// authenticated, or `None` if the branch has a port of its own.
pub(crate) async fn require_allowed(
    allowed: &dyn AllowedRoles,
    branch: &Server,
    user: &str,
    main: Option<&Server>,
) -> Result<()> {
    let Some((own_oid, is_own_superuser)) = role_of(branch, user)? else {
        let message = format!("role \"{user}\" does not exist");
        return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
    };
    let (oid, is_superuser_of_main) = match main {
        Some(main) => role_of(main, user)?.ok_or_else(|| allowed.refusal(user))?,
        // The bootstrap role cannot be dropped or demoted, so it needs no look at `main`.
        None => (own_oid, own_oid == BOOTSTRAP_ROLE_OID),
    };
    if is_superuser_of_main {
        return Ok(());
    }
    let Naming { includes_all, oids } = allowed.naming(user).await?;
    // "All roles" does not cover a role of `main` that has only taken the name of the branch's role.
    if oids.contains(&oid) || (includes_all && oid == own_oid) {
        return Ok(());
    }
    if main.is_none() && is_own_superuser && allowed.is_superuser_of_main(user, oid).await? {
        return Ok(());
    }
    Err(allowed.refusal(user))
}
