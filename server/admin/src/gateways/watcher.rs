//! [`Watcher`]: a gateway's client of the admin ports of all computes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_control::console::GatewaySessions;
use alluvium_gateway::shell::{Gateway, HEARTBEAT, Report};
use alluvium_process::http::{self, HttpError};
use alluvium_process::{CommandError, Context, command_error};
use alluvium_transport::secret::Secret;
use parking_lot::Mutex;
use reqwest::{Client, Response, StatusCode};
use tokio::net::lookup_host;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::censuses::CENSUS_EVERY;
use super::{CENSUS_PATH, MAX_MESSAGE_BYTES, ROUTES_PATH, bearer};

/// The interval at which host names are resolved. A container gets another address when it is recreated.
const RESOLVE_EVERY: Duration = Duration::from_millis(500);
/// The silence after which a request is given up and made again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings with which a gateway follows the computes.
pub struct Watcher {
    /// The gateway whose routes are kept current.
    pub gateway: Arc<Gateway>,
    /// The name under which the console lists it.
    pub name: String,
    /// The gateway token.
    pub token: Secret,
    /// The file with the cluster's CA certificate, if admin ports have TLS. It is read for each stream of reports.
    pub authority: Option<PathBuf>,
    /// The name in the certificates of admin ports, if it is not the host by which they are found.
    pub server_name: Option<String>,
}

/// A running watcher.
struct Watching {
    watcher: Watcher,
    /// The census that is sent to all computes. Counting visits every session, so it is not repeated for each compute.
    census: Mutex<String>,
}

impl Watcher {
    /// Follows all addresses of each `host:port` in `computes`, until the process ends.
    pub fn start(self, computes: &[String]) -> Result<(), CommandError> {
        self.authority.as_deref().map(|path| http::encrypted(Some(path))).transpose()?;
        let watching = Arc::new(Watching { census: Mutex::new(self.census()), watcher: self });
        for name in computes {
            let parts = name.rsplit_once(':').filter(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
            let (host, _) =
                parts.ok_or_else(|| command_error!("--computes: {name:?} is not an address such as localhost:8432"))?;
            let host = watching.watcher.server_name.as_deref().unwrap_or(host);
            tokio::spawn(watching.clone().resolve(name.clone(), host.to_owned()));
        }
        tokio::spawn(async move {
            loop {
                sleep(CENSUS_EVERY / 2).await;
                *watching.census.lock() = watching.watcher.census();
            }
        });
        Ok(())
    }

    fn census(&self) -> String {
        let census = self.gateway.sessions.census();
        let sessions = GatewaySessions {
            gateway: self.name.clone(),
            attached: census.attached,
            parked: census.parked,
            waiting: census.waiting,
            pinned: census.pinned,
        };
        serde_json::json!(sessions).to_string()
    }
}

impl Watching {
    /// Keeps a task for each address of a name. An address that has left the name is followed while it reports, because its
    /// compute may be draining. An outage of the name server removes no address.
    async fn resolve(self: Arc<Self>, name: String, host: String) {
        let mut tasks: BTreeMap<SocketAddr, JoinHandle<()>> = BTreeMap::new();
        let mut has_failed = false;
        loop {
            match lookup_host(&name).await.map(BTreeSet::from_iter) {
                Ok(found) => {
                    has_failed = false;
                    let routes = &self.watcher.gateway.routes;
                    let gone =
                        tasks.extract_if(.., |address, _| !found.contains(address) && routes.forget_if_lost(*address));
                    gone.for_each(|(_, task)| task.abort());
                    for address in found {
                        tasks
                            .entry(address)
                            .or_insert_with(|| tokio::spawn(self.clone().follow(host.clone(), address)));
                    }
                }
                Err(_) if has_failed => {}
                Err(error) => {
                    has_failed = true;
                    tracing::warn!(name, %error, "cannot resolve a name of --computes");
                }
            }
            sleep(RESOLVE_EVERY).await;
        }
    }

    async fn follow(self: Arc<Self>, host: String, address: SocketAddr) {
        let mut last_error = None;
        loop {
            let error = self.exchange(&host, address).await.err().map(|error| error.to_string());
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!(%address, error, "cannot read the route of a compute");
            }
            last_error = error;
            sleep(if last_error.is_some() { HEARTBEAT } else { HEARTBEAT / 10 }).await;
        }
    }

    /// Reads one stream of reports to its end, and sends the census meanwhile.
    async fn exchange(&self, host: &str, address: SocketAddr) -> Result<(), CommandError> {
        let Watcher { token, authority, .. } = &self.watcher;
        let client = http::at_address(host, address, authority.as_deref())?;
        let origin = format!("{}://{host}:{}", if authority.is_some() { "https" } else { "http" }, address.port());
        let request = client.get(format!("{origin}{ROUTES_PATH}")).bearer_auth(bearer(&token.text()));
        let response = answer(request.send()).await?;
        match response.status() {
            StatusCode::OK => tokio::select! {
                ended = self.read_reports(response, address) => ended,
                () = self.send_censuses(&client, &origin) => Ok(()),
            },
            StatusCode::UNAUTHORIZED => Err(command_error!("the compute needs the same --gateway-token-file")),
            StatusCode::BAD_REQUEST => Err(command_error!("the admin port requires TLS: set --cluster-tls-authority")),
            status => Err(command_error!("the port answers {ROUTES_PATH} with {status}")),
        }
    }

    async fn read_reports(&self, mut response: Response, address: SocketAddr) -> Result<(), CommandError> {
        let mut line = Vec::new();
        while let Some(chunk) = answer(response.chunk()).await? {
            if let Some(report) = last_report(&mut line, &chunk)? {
                self.watcher.gateway.routes.hear(address, report);
            }
        }
        Ok(())
    }

    async fn send_censuses(&self, client: &Client, origin: &str) {
        loop {
            let request = client.post(format!("{origin}{CENSUS_PATH}")).body(self.census.lock().clone());
            let request = request.bearer_auth(bearer(&self.watcher.token.text()));
            if let Err(error) = answer(async { request.send().await?.error_for_status() }).await {
                tracing::debug!(origin, %error, "cannot send the numbers of sessions to a compute");
            }
            sleep(CENSUS_EVERY).await;
        }
    }
}

async fn answer<T>(step: impl Future<Output = reqwest::Result<T>>) -> Result<T, CommandError> {
    Ok(timeout(ANSWER_TIMEOUT, step).await.context("the compute does not answer")?.map_err(HttpError::Failed)?)
}

/// Returns the last report that `chunk` completes. `line` keeps the beginning of the next one.
fn last_report(line: &mut Vec<u8>, chunk: &[u8]) -> Result<Option<Report>, CommandError> {
    let mut report = None;
    for part in chunk.split_inclusive(|byte| *byte == b'\n') {
        if line.len() + part.len() > MAX_MESSAGE_BYTES {
            return Err(command_error!("a route exceeds {MAX_MESSAGE_BYTES} bytes"));
        }
        line.extend_from_slice(part);
        if line.ends_with(b"\n") {
            report = Some(serde_json::from_slice(line).context("invalid route")?);
            line.clear();
        }
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use alluvium_gateway::shell::Duty;

    use super::*;

    #[test]
    fn a_report_may_come_in_parts_and_from_a_later_release_but_is_bounded() {
        let mut line = Vec::new();
        let later = br#"{"address":"0.0.0.0:1","branch":"main","branch_id":1,"instance":"","duty":"new","new":1}"#;
        assert_eq!(last_report(&mut line, later).unwrap(), None);
        assert_eq!(last_report(&mut line, b"\n").unwrap().unwrap().duty, Duty::Idle);
        assert_eq!(last_report(&mut line, &[b' '; MAX_MESSAGE_BYTES]).unwrap(), None);
        assert!(last_report(&mut line, b" ").is_err());
    }
}
