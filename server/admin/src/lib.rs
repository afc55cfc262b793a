//! The admin port: `control`'s API over the tiers of this process.
//!
//! The crate `control` defines the routes and calls no tier. This crate gives it the tiers: their status, the console's backend, and the
//! answers of the computes in an [`Observatory`].

mod activity;
mod advisor;
mod budgets;
mod connections;
pub mod console;
mod flows;
pub mod gateways;
mod inspection;
mod listener;
mod listings;
pub mod log_node;
pub mod node_api;
mod observatory;
mod observed;
mod process_metrics;
pub mod readiness;
mod sampler;
mod sql_transport;
pub mod standby;
pub mod status;
mod without_backups;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_backup::Service;
use alluvium_cluster::{Computes, Storage};
use alluvium_control::admin::{Access, Admin, CurrentAccess, Scope, Token};
use alluvium_control::metrics::Metrics;
use alluvium_control::status::StatusSource;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_process::{CommandError, Context, shell, tokens};
use alluvium_transport::secret::Secret;
use axum::Router;
use tokio::sync::watch;

pub use self::listener::{Certificate, Port};
pub use self::observatory::{Observatory, Registration};

/// Returns the access policy for a tier's admin port: read-only, with the cluster token or `status_token`. In a cluster
/// without a token, a loopback port admits the process's user and root, and any other port nobody.
pub fn tier_access(secret: &Secret, address: SocketAddr) -> Access {
    if secret.is_empty() {
        return if address.ip().is_loopback() { Access::Look } else { Access::Tokens(Vec::new()) };
    }
    let secret = secret.clone();
    Access::Current(CurrentAccess(Arc::new(move || {
        let readers = |token: Arc<str>| [token.to_string(), derived_token(&token)];
        let tokens = secret.tokens().into_iter().flat_map(readers);
        Access::Tokens(tokens.map(|token| Token::unnamed(&token, Scope::Read)).collect())
    })))
}

/// The token with which one process reads another's status. Admin ports need not be encrypted, so it is derived from the cluster
/// token and grants nothing else.
pub fn status_token(secret: &Secret) -> String {
    derived_token(&secret.text())
}

fn derived_token(token: &str) -> String {
    tokens::sha256(&format!("status:{token}"))
}

/// Reads the file of a `--tokens` option, and again whenever it changes. To be called within a tokio runtime.
pub fn read_tokens(path: &Path) -> Result<Access, CommandError> {
    let shown = path.display().to_string();
    let parse = move |text: &str| Access::parse(text).context(&shown);
    let text = alluvium_base::text_file::read(path)
        .with_context(|| format!("cannot read the tokens in {}", path.display()))?;
    let (changes, current) = watch::channel(parse(&text)?);
    tokens::follow(path.to_owned(), "api", move |text| parse(text).map(|access| drop(changes.send_replace(access))));
    Ok(Access::Current(CurrentAccess(Arc::new(move || current.borrow().clone()))))
}

/// Builds the admin API for the cluster of a log service.
pub fn api(
    cluster: &str,
    log: Arc<dyn LogClient>,
    metadata: Arc<dyn MetadataClient>,
    pages: Arc<dyn PageClient>,
    access: Access,
) -> Admin {
    let computes = Computes::new(log.clone(), metadata.clone(), WallClock::default());
    let backups = Service::new(log.clone(), metadata.clone(), None, None, Arc::new(without_backups::NoInspector));
    let storage = Arc::new(Storage::new(log, metadata, pages, shell::clock_since_1970));
    Admin {
        cluster: cluster.to_owned(),
        computes: Arc::new(computes),
        storage,
        backups,
        access,
        write_address: None,
        restarts: None,
        roles: None,
    }
}

/// The HTTP server of one process.
pub struct AdminServer {
    /// The socket and its certificate.
    pub port: Port,
    /// The metrics of the process.
    pub metrics: Metrics,
    /// The callers that may see the whole status.
    pub access: Access,
    /// The directory of the process, if it has one. The metrics report the space on its disk.
    pub directory: Option<PathBuf>,
}

impl AdminServer {
    /// Serves the status routes and `routes` until the process ends. If the server fails, the database goes on without it.
    pub fn serve(self, tiers: Arc<dyn StatusSource>, routes: Router) {
        tokio::spawn(alluvium_control::metrics::keep_up(self.metrics.clone()));
        tokio::spawn(process_metrics::publish(tiers.clone(), self.directory));
        self.port.serve(alluvium_control::router(tiers, self.metrics, self.access).merge(routes));
    }
}
