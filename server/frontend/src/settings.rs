//! The settings of all front ends of a process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::Certificate;
use alluvium_cluster::Node;
use alluvium_http::AllowedOrigin;
use alluvium_node::SqlSettings;
use alluvium_process::{CommandError, Context, command_error};
use alluvium_protocol::trusted_proxies::TrustedProxy;
use alluvium_transport::secret::Secret;
use alluvium_wire::gateway::GatewayConfig;
use alluvium_wire::{Authentication, LoginLimit, RulesFile};
use tokio::sync::watch;

use crate::audit_log::AuditFiles;

/// The settings that stay the same in every role of a node.
pub struct FrontSettings {
    /// The maximum number of connections to one port.
    pub max_connections: usize,
    /// The way in which clients authenticate if there are no access rules.
    pub authentication: Authentication,
    /// The certificate, the access rules and the audit log.
    pub access: ClientAccess,
    /// Whether connections without TLS are refused.
    pub requires_tls: bool,
    /// Whether connections must come through a trusted proxy.
    pub proxy_protocol: bool,
    /// The proxies that may pass the address of a client.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// The settings for gateways. Without them, gateways are refused.
    pub gateways: Option<GatewaySettings>,
    /// The origins of the web pages that may use the HTTP port.
    pub http_origins: Vec<AllowedOrigin>,
    /// The file with the first password of the role `postgres`. Without it, `ALLUVIUM_INITIAL_PASSWORD` is read.
    pub initial_password_file: Option<PathBuf>,
    /// The maximum number of other branches that the primary of `main` serves at once.
    pub branch_computes: usize,
    /// The part of `max_connections` that those branches together may use. The default is a quarter.
    pub branch_connections: Option<usize>,
    /// The memory for each additional branch that this process serves. The default is a sixteenth of the process's
    /// memory.
    pub branch_memory_bytes: Option<u64>,
    /// The limits of the columnar engine of a node's own compute.
    pub columnar: ColumnarLimits,
    /// Whether the log syncs its writes, which the setting `fsync` shows.
    pub is_log_synced: bool,
    /// The settings of the SQL servers.
    pub sql: SqlSettings,
}

impl FrontSettings {
    /// Returns the URL to which clients of the HTTP port at `address` send their queries.
    pub fn http_url(&self, address: SocketAddr) -> String {
        let scheme = if self.access.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{address}/sql")
    }

    /// Returns the tokens that gateways may present.
    pub fn gateway_tokens(&self) -> Option<Secret> {
        self.gateways.as_ref().map(|gateways| gateways.tokens.clone())
    }

    /// Returns the initial password of the role `postgres`.
    pub(crate) fn initial_password(&self) -> Result<Option<String>, CommandError> {
        let password = match &self.initial_password_file {
            Some(path) => alluvium_base::text_file::read(path)
                .map(|text| text.trim_end_matches(['\r', '\n']).to_owned())
                .with_context(|| format!("cannot read the password in {}", path.display()))?,
            None => match std::env::var("ALLUVIUM_INITIAL_PASSWORD") {
                Ok(password) => password,
                Err(_) => return Ok(None),
            },
        };
        if password.is_empty() { Err(command_error!("the initial password is empty")) } else { Ok(Some(password)) }
    }
}

/// The settings for the sessions that come through gateways.
pub struct GatewaySettings {
    /// The tokens that gateways may present. There is at least one.
    pub tokens: Secret,
    /// The idle time after which a session is parked.
    pub park_after: Duration,
}

impl GatewaySettings {
    /// Returns the settings of a port. The state of sessions is sealed with the tokens of `cluster`, which no gateway has. A cluster
    /// on loopback may have none. The gateway tokens are then the only secret that its computes share.
    pub(crate) fn config(&self, cluster: &Secret) -> GatewayConfig {
        assert!(!self.tokens.is_empty(), "an empty secret would accept any gateway");
        let tokens = self.tokens.clone();
        let keys = if cluster.is_empty() { tokens.clone() } else { cluster.clone() };
        GatewayConfig {
            accepts_token: Arc::new(move |shown| tokens.accepts(shown)),
            keys: Arc::new(move || keys.tokens()),
            park_after: self.park_after,
        }
    }
}

/// The space for columnar copies of tables.
#[derive(Clone, Copy)]
pub struct ColumnarLimits {
    /// The memory. Zero disables the columnar engine, and the default is half of the memory for hash tables.
    pub memory_bytes: Option<u64>,
    /// The local disk space. The default is half of the free space.
    pub disk_bytes: Option<u64>,
}

/// The state that decides which clients are admitted, and what is recorded of them.
pub struct ClientAccess {
    /// The certificate that clients are shown.
    pub tls: Option<Certificate>,
    /// The access rules.
    pub rules: Option<Arc<RulesFile>>,
    /// The count of wrong passwords.
    pub login_limit: Option<Arc<LoginLimit>>,
    /// The audit log.
    pub audit: Option<Arc<AuditFiles>>,
    /// The files of the certificates and the rules, each with the name of the setting that shows its path.
    pub files: Vec<(&'static str, PathBuf)>,
}

impl ClientAccess {
    /// Keeps the fingerprint of the certificate in a node's record, where the console's editor finds it.
    pub fn publish_certificate(&self, record: &watch::Sender<Node>) {
        let (Some(mut tls), record) = (self.tls.clone(), record.clone()) else { return };
        let publish = move |tls: &mut Certificate| {
            let fingerprint = tls.borrow_and_update().fingerprint().to_owned();
            record.send_modify(|node| node.certificate = Some(fingerprint));
        };
        publish(&mut tls);
        // UNSUPERVISED: the task only follows the certificate.
        tokio::spawn(async move {
            while tls.changed().await.is_ok() {
                publish(&mut tls);
            }
        });
    }
}
