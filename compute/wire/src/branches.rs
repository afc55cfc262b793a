//! Connections that ask for another branch than the port's own.
//!
//! A branch has the passwords of its time. So a client of a hosted branch authenticates against the port's own branch, before any
//! compute starts: a password that was changed or a role that was dropped there opens no branch. The role must also be
//! [allowed](crate::allowed_roles) in the branch.
//!
//! A masked branch is the exception. Its users must not have a password of `main`, so they authenticate against the branch itself.
//!
//! A branch with an instance is refused here. Its clients connect through a gateway, or to that instance.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{SqlError, SqlState};
use alluvium_session::Server;
use futures::future::BoxFuture;

use crate::allowed_roles::AllowedRoles;
use crate::session_counts::ConnectionLimit;

/// The branches that can be reached through a port besides its own.
pub trait OtherBranches: Send + Sync {
    /// Whether an instance serves the branch `name`. An unknown branch has none. Starts nothing.
    fn has_instance<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<bool, SqlError>>;

    /// The roles that may log in to a branch without an instance. An unknown branch has [`Logins::OfPort`]. Starts nothing.
    fn logins<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Logins, SqlError>>;

    /// The server of a branch without an instance. May start a compute.
    fn host<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Arc<Hosted>, SqlError>>;

    /// The servers that have connections.
    fn in_use(&self) -> Vec<Arc<Hosted>>;

    /// The servers that run, with the names of their branches. Holding one does not count as a use.
    fn running(&self) -> Vec<(String, Arc<Server>)>;
}

/// The roles that may log in to a hosted branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logins {
    /// The allowed roles of the port's own branch, with their passwords there.
    OfPort,
    /// Only the superusers of the port's own branch.
    SuperusersOfPort,
    /// The hosted branch's own roles, with their own passwords.
    Own,
}

/// The server against which a client authenticates. Unlike a [`Hosted`], it does not keep a compute running.
pub(crate) struct Authority {
    pub(crate) server: Arc<Server>,
    pub(crate) logins: Logins,
}

impl Authority {
    /// Finds the authority for a branch. `own` is the server of the port's own branch, for which `others` is `None`.
    pub(crate) async fn find(
        own: &Arc<Server>,
        others: Option<&dyn OtherBranches>,
        branch: &str,
    ) -> Result<Authority, SqlError> {
        let Some(others) = others else { return Ok(Authority { server: own.clone(), logins: Logins::OfPort }) };
        let logins = others.logins(branch).await?;
        let server = if logins == Logins::Own { others.host(branch).await?.server.clone() } else { own.clone() };
        Ok(Authority { server, logins })
    }

    /// Returns the server of a hosted branch for a client that this authority has accepted.
    pub(crate) async fn host(
        &self,
        others: &dyn OtherBranches,
        branch: &str,
        user: &str,
    ) -> Result<Arc<Hosted>, SqlError> {
        if self.logins == Logins::SuperusersOfPort && !self.server.is_superuser(user)? {
            let message = format!("must be superuser to connect to the staging branch {branch:?}");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
        }
        let hosted = others.host(branch).await?;
        // The name may have passed to another branch while the client authenticated.
        if hosted.logins != self.logins || (self.logins == Logins::Own && !Arc::ptr_eq(&hosted.server, &self.server)) {
            return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the branch has been replaced: connect again"));
        }
        Ok(hosted)
    }
}

/// The error for a client of a branch that has an instance. A gateway tries again, because its routes may not show that instance yet.
pub(crate) fn served_elsewhere(branch: &str) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("branch {branch:?} is served by its own instance"))
        .with_hint("Connect through a gateway, or to the primary of that instance.")
}

/// The SQL server of a branch whose compute runs in this process.
pub struct Hosted {
    /// The branch's sessions and catalogs.
    pub server: Arc<Server>,
    logins: Logins,
    pub(crate) allowed_roles: Option<Arc<dyn AllowedRoles>>,
    pub(crate) connection_limit: Arc<ConnectionLimit>,
    is_closed: AtomicBool,
}

impl Hosted {
    /// A server that takes connections.
    pub fn new(
        server: Arc<Server>,
        logins: Logins,
        allowed_roles: Option<Arc<dyn AllowedRoles>>,
        connection_limit: Arc<ConnectionLimit>,
    ) -> Hosted {
        assert_eq!(allowed_roles.is_some(), logins == Logins::OfPort, "the roles of the port need an allowance");
        Hosted { server, logins, allowed_roles, connection_limit, is_closed: AtomicBool::new(false) }
    }

    /// Terminates the server's sessions, and refuses those that are still being opened.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.server.activity.terminate_all();
    }

    /// Fails with 57P03 if the server has been closed. Call this after a session has registered, so that either
    /// [`Hosted::close`] sees the session or this check fails.
    pub(crate) fn check_open(&self) -> Result<(), SqlError> {
        match self.is_closed.load(Ordering::SeqCst) {
            true => Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the branch's compute is stopping: connect again")),
            false => Ok(()),
        }
    }
}
