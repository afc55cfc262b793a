//! [`WireConfig`]: the settings of a port.

use std::sync::Arc;

use alluvium_protocol::tls::Tls;
use alluvium_protocol::trusted_proxies::TrustedProxy;
use tokio::sync::watch;

use crate::access::{Authentication, LoginLimit, RulesFile};
use crate::allowed_roles::AllowedRoles;
use crate::branches::OtherBranches;
use crate::gateway::GatewayConfig;
use crate::session_counts::ConnectionLimit;

/// A receiver of cancel requests. It gets the process number and the secret.
pub type Cancel = dyn Fn(u32, &[u8]) + Send + Sync;

/// The configuration of the PostgreSQL front end.
#[derive(Clone)]
pub struct WireConfig {
    /// The maximum number of concurrent connections.
    pub max_connections: usize,
    /// The part of `max_connections` that is reserved for superusers.
    pub reserved_connections: usize,
    /// The part of `max_connections` that all hosted branches together may use. The default is a quarter.
    pub branch_connections: Option<usize>,
    /// The limit of the port's own branch.
    pub connection_limit: Arc<ConnectionLimit>,
    pub authentication: Authentication,
    /// The access rules, which replace `authentication`.
    pub rules: Option<Arc<RulesFile>>,
    /// The limit on failed logins.
    pub login_limit: Option<Arc<LoginLimit>>,
    /// Gives a secret that all computes share, from which unknown roles get their salts. If it is empty, each process has its own.
    pub secret: Arc<dyn Fn() -> Arc<str> + Send + Sync>,
    /// The TLS configuration; replaced when there is a new certificate. Without it encryption is declined.
    pub tls: Option<watch::Receiver<Arc<Tls>>>,
    /// Refuse clients that do not ask for encryption.
    pub requires_tls: bool,
    /// Every connection must begin with a header of the PROXY protocol, from one of `trusted_proxies`.
    pub proxy_protocol: bool,
    /// The peers whose PROXY header gives the client's address.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// Name of the branch that is served. A connection whose PROXY header names another one is refused.
    pub branch: String,
    /// The roles that the served branch admits. It is `None` for `main` and a masked branch, which admit all of their own.
    pub allowed_roles: Option<Arc<dyn AllowedRoles>>,
    /// The other branches that a client can ask for. With `None`, such requests are refused.
    pub other_branches: Option<Arc<dyn OtherBranches>>,
    /// The receiver of cancel requests in place of the port's own server. It is needed if several servers share a listener.
    pub cancel: Option<Arc<Cancel>>,
    /// The terms for gateways. With `None`, they are refused.
    pub gateways: Option<GatewayConfig>,
}

impl Default for WireConfig {
    fn default() -> Self {
        Self {
            max_connections: 500,
            reserved_connections: 3,
            branch_connections: None,
            connection_limit: Arc::default(),
            authentication: Authentication::ScramSha256,
            rules: None,
            login_limit: None,
            secret: Arc::new(|| Arc::from("")),
            tls: None,
            requires_tls: false,
            proxy_protocol: false,
            trusted_proxies: Vec::new(),
            branch: String::new(),
            allowed_roles: None,
            other_branches: None,
            cancel: None,
            gateways: None,
        }
    }
}
