//! The settings of all front ends of a process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use alluvium_admin::Certificate;
use alluvium_cluster::Node;
use alluvium_http::AllowedOrigin;
use alluvium_node::SqlSettings;
use alluvium_process::{CommandError, Context, command_error};
use alluvium_wire::{Authentication, LoginLimit, RulesFile, TrustedProxy};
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
    /// The origins of the web pages that may use the HTTP port.
    pub http_origins: Vec<AllowedOrigin>,
    /// The file with the first password of the role `postgres`. Without it, `ALLUVIUM_INITIAL_PASSWORD` is read.
    pub initial_password_file: Option<PathBuf>,
    /// The maximum number of other branches that the primary of `main` serves at once.
    pub branch_computes: usize,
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

    /// Returns the initial password of the role `postgres`.
    pub(crate) fn initial_password(&self) -> Result<Option<String>, CommandError> {
        let password = match &self.initial_password_file {
            Some(path) => std::fs::read_to_string(path)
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

/// The space for columnar copies of tables.
#[derive(Clone, Copy)]
pub struct ColumnarLimits {
    /// The memory. Zero disables the columnar engine, and the default is half of the memory for hash tables.
    pub memory_bytes: Option<u64>,
    /// The local disk space. The default is 32 times the memory.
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
