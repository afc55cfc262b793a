//! The admin port: `control`'s API over the tiers of this process.

pub mod activity;
pub mod advisor;
mod connections;
pub mod console;
pub mod flows;
mod listener;
mod listings;
pub mod node_api;
pub mod observed;
pub mod process_metrics;
pub mod readiness;
pub mod sampler;
pub mod sql_transport;
pub mod status;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use alluvium_cluster::{Computes, Storage};
use alluvium_control::admin::{Access, Admin, CurrentAccess, Scope, Token};
use alluvium_control::metrics::Metrics;
use alluvium_control::status::StatusSource;
use alluvium_logstore::client::{LogClient, MetadataClient};
use alluvium_pageserver::client::PageClient;
use alluvium_pageserver::config::WallClock;
use alluvium_transport::secret::Secret;
use axum::Router;
use tokio::sync::watch;

pub use self::listener::Port;
use crate::options::tokens;
use crate::process::shell;

/// Access to the admin port of a tier: reading only, with the cluster token or [`status_token`]. A cluster without a token is open
/// to its own machine anyway, so there a loopback port needs none, and any other port accepts none.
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
pub fn read_tokens(path: &Path) -> Result<Access, String> {
    let shown = path.display().to_string();
    let parse = move |text: &str| Access::parse(text).map_err(|error| format!("{shown}: {error}"));
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read the tokens in {}: {error}", path.display()))?;
    let (changes, current) = watch::channel(parse(&text)?);
    tokens::follow(path.to_owned(), "api", move |text| parse(text).map(|access| drop(changes.send_replace(access))));
    Ok(Access::Current(CurrentAccess(Arc::new(move || current.borrow().clone()))))
}

/// Builds the admin API for the cluster of a log service.
pub fn api(
    cluster: &str,
    (log, metadata): (Arc<dyn LogClient>, Arc<dyn MetadataClient>),
    pages: Arc<dyn PageClient>,
    access: Access,
) -> Admin {
    let computes = Computes::new(log.clone(), metadata.clone(), WallClock::default());
    let backups = crate::options::backup::without_stores((log.clone(), metadata.clone()));
    let storage = Arc::new(Storage::new(log, metadata, pages, shell::clock_since_1970));
    Admin { cluster: cluster.to_owned(), computes: Arc::new(computes), storage, backups, access, write_address: None }
}

/// Serves the status routes and `routes` until the process ends. Without it the database goes on, unseen.
pub fn serve(port: Port, metrics: Metrics, tiers: impl StatusSource + 'static, access: Access, routes: Router) {
    tokio::spawn(alluvium_control::metrics::keep_up(metrics.clone()));
    let tiers: Arc<dyn StatusSource> = Arc::new(tiers);
    tokio::spawn(crate::admin::process_metrics::publish(tiers.clone()));
    port.serve(alluvium_control::router(tiers, metrics, access).merge(routes));
}
