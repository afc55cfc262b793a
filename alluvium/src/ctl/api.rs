//! The admin API as `alluvium ctl` calls it: over HTTP, or within this process for a cluster whose log service is given.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Uri};
use clap::Args;
use control::admin::{Access, Admin};
use failover::Clients;
use serde_json::Value;
use tower::ServiceExt;

use crate::admin;
use crate::admin::console::ClusterTiers;
use crate::admin::status::{Tiers, follow_main};
use crate::ctl::health;
use crate::options::certificates;
use crate::options::log::{SecretOptions, check_address};
use crate::options::remote::{Cluster, ClusterArguments};
use crate::process::shell;

/// The admin port of `alluvium dev`.
const DEFAULT_API: &str = "http://127.0.0.1:8432";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than any request waits for the tiers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_ANSWER_BYTES: usize = 64 << 20;

/// The database that a command is for.
#[derive(Args)]
pub struct ApiArguments {
    /// URL of the admin API of `alluvium dev` or `alluvium control`. Without this and --log: http://127.0.0.1:8432.
    #[arg(long, env = "ALLUVIUM_API", global = true)]
    api: Option<Uri>,

    /// File with a token of that API.
    #[arg(long, env = "ALLUVIUM_API_TOKEN_FILE", global = true)]
    token_file: Option<PathBuf>,

    /// File with the certificate that vouches for an https URL, as PEM.
    #[arg(long, env = "ALLUVIUM_API_AUTHORITY", global = true)]
    authority: Option<PathBuf>,

    /// Nodes of a cluster's log service, host:port,host:port: the command then needs no admin API. --api takes precedence.
    #[arg(long, env = "ALLUVIUM_LOG_SERVICE", value_delimiter = ',', global = true)]
    log: Vec<String>,

    /// With --log: the address at which clients reach the primary of main, for connection strings.
    #[arg(long, env = "ALLUVIUM_WRITE_ADDRESS", value_parser = check_address, global = true)]
    write_address: Option<String>,

    /// With --log: the address at which clients reach the read replicas of main, for connection strings.
    #[arg(long, env = "ALLUVIUM_READ_ADDRESS", value_parser = check_address, global = true)]
    read_address: Option<String>,

    #[command(flatten)]
    secret: SecretOptions,
}

enum Transport {
    Http { url: Uri, token: Option<String>, authority: Option<PathBuf> },
    InProcess(Router),
}

/// A client of the admin API.
pub struct Api {
    transport: Transport,
    /// `/v1/clusters/NAME`
    cluster: String,
}

impl ApiArguments {
    /// Whether `--log` is given.
    pub fn has_log(&self) -> bool {
        !self.log.is_empty()
    }

    /// The cluster of `--log`, for commands that the admin API does not have.
    pub fn cluster(&self) -> Result<Cluster, String> {
        if self.log.is_empty() {
            return Err("this command needs --log, the nodes of a cluster's log service".to_owned());
        }
        ClusterArguments::new(self.log.clone(), self.secret.clone()).cluster()
    }

    /// A client. Over HTTP it asks for the cluster's name first.
    pub async fn connect(&self) -> Result<Api, String> {
        if self.api.is_none() && !self.log.is_empty() {
            let cluster = self.cluster()?;
            let log = cluster.log()?;
            let pages = Arc::new(cluster.pages(log.clone()));
            let api = admin::api(shell::CLUSTER, (log.clone(), log.clone()), pages.clone(), Access::Open);
            let served = follow_main(Clients { log: log.clone(), metadata: log.clone(), pages: pages.clone() });
            let tiers = Arc::new(Tiers { served, pages: Some(pages), ..Tiers::without_compute(log.clone()) });
            let console = ClusterTiers { tiers, metadata: log, remote: Some(cluster), checked_address: None }
                .console(&api, self.read_address.clone())
                .router();
            let router = control::admin::router(Admin { write_address: self.write_address.clone(), ..api });
            return Ok(Api {
                transport: Transport::InProcess(router.merge(console)),
                cluster: format!("/v1/clusters/{}", shell::CLUSTER),
            });
        }
        let token = self.token_file.as_deref().map(certificates::read).transpose()?;
        let transport = Transport::Http {
            url: self.api.clone().unwrap_or(Uri::from_static(DEFAULT_API)),
            token: token.map(|token| String::from_utf8_lossy(&token).trim().to_owned()),
            authority: self.authority.clone(),
        };
        let mut api = Api { transport, cluster: String::new() };
        let found = api.call(Method::GET, "/v1/clusters", Value::Null).await?;
        let name = found["clusters"][0]["name"].as_str().ok_or("the admin API names no cluster")?;
        api.cluster = format!("/v1/{name}");
        Ok(api)
    }
}

impl Api {
    /// Whether requests are served within this process, which has only just begun to watch the cluster.
    pub fn is_in_process(&self) -> bool {
        matches!(self.transport, Transport::InProcess(_))
    }

    /// Makes a request, without a body if that is null. A `path` without a leading slash lies below the cluster. An answer that is
    /// an error gives its message.
    pub async fn call(&self, method: Method, path: &str, body: Value) -> Result<Value, String> {
        let path = if path.starts_with('/') { path.to_owned() } else { format!("{}/{path}", self.cluster) };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (is_ok, answer) = match &self.transport {
            Transport::InProcess(router) => {
                let request = Request::builder().method(method).uri(&path).body(Body::from(body));
                let Ok(answer) = router.clone().oneshot(request.map_err(|error| format!("{path}: {error}"))?).await;
                let is_ok = answer.status().is_success();
                let bytes = to_bytes(answer.into_body(), MAX_ANSWER_BYTES).await.map_err(|error| error.to_string())?;
                (is_ok, String::from_utf8_lossy(&bytes).into_owned())
            }
            Transport::Http { url, token, authority } => {
                let host = url.authority().ok_or_else(|| format!("--api {url} is not a URL such as {DEFAULT_API}"))?;
                let token =
                    token.as_ref().map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
                let headers = format!("Host: {host}\r\n{token}Connection: close\r\nContent-Length: {}", body.len());
                let answer =
                    send(url, authority.as_ref(), &format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}"))?;
                let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
                (head.split(' ').nth(1) == Some("200"), body.to_owned())
            }
        };
        let found: Value =
            serde_json::from_str(&answer).map_err(|_| format!("the answer to {path} is not JSON: {answer:.200}"))?;
        match is_ok {
            true => Ok(found),
            false => Err(found["error"]["message"].as_str().map_or(answer, str::to_owned)),
        }
    }
}

fn send(url: &Uri, authority: Option<&PathBuf>, request: &str) -> Result<String, String> {
    let cannot =
        |error: std::io::Error| format!("the admin API at {url} does not answer ({error}); see --api and --log");
    let is_encrypted = url.scheme_str() == Some("https");
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = url.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 });
    let mut connected = Err(std::io::ErrorKind::NotFound.into());
    for address in (host, port).to_socket_addrs().map_err(cannot)? {
        connected = connected.or_else(|_: std::io::Error| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
    }
    let stream = connected.map_err(cannot)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT)).map_err(cannot)?;
    match (is_encrypted, authority) {
        (false, _) => exchange(stream, request).map_err(cannot),
        (true, Some(authority)) => exchange(health::encrypted(stream, host, authority)?, request).map_err(cannot),
        (true, None) => Err("an https URL needs --authority".to_owned()),
    }
}

fn exchange(mut stream: impl Read + Write, request: &str) -> std::io::Result<String> {
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    match stream.take(MAX_ANSWER_BYTES as u64).read_to_end(&mut answer) {
        // HTTPS servers need not close the session in good order.
        Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}

/// A text field of a resource; empty if it is absent.
pub fn text<'a>(resource: &'a Value, field: &str) -> &'a str {
    resource[field].as_str().unwrap_or_default()
}

/// The last part of a resource's name.
pub fn short_name(resource: &Value) -> &str {
    text(resource, "name").rsplit('/').next().unwrap_or_default()
}

/// A time field of a resource, to the second.
pub fn short_time(resource: &Value, field: &str) -> String {
    let time = text(resource, field).parse::<jiff::Timestamp>();
    time.map(|time| format!("{time:.0}")).unwrap_or_default()
}
