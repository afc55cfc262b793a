//! The admin API as `alluvium ctl` calls it: over HTTP, or within this process for a cluster whose log service is given.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::console::{ClusterTiers, Reach};
use alluvium_admin::status::Tiers;
use alluvium_cluster::check_address;
use alluvium_control::admin::{Access, Admin};
use alluvium_failover::{Clients, follow_main};
use alluvium_options::log::SecretOptions;
use alluvium_options::remote::ClusterArguments;
use alluvium_process::cluster::Cluster;
use alluvium_process::{CommandError, Context, command_error, http, shell, tokens};
use alluvium_transport::secret::Secret;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode};
use clap::{ArgMatches, Args, FromArgMatches};
use reqwest::{Client, Url};
use serde_json::Value;
use tower::ServiceExt;

use super::output::Output;

/// The admin port of `alluvium dev`.
const DEFAULT_API: &str = "http://127.0.0.1:8432";
/// Longer than any request waits for the tiers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The same for requests that read the whole database.
const SCAN_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// An admin port.
#[derive(Args, Clone)]
pub struct HttpArguments {
    /// URL of the admin API of `alluvium dev` or `alluvium control`. Default: http://127.0.0.1:8432.
    #[arg(long, env = "ALLUVIUM_API", value_name = "URL", value_parser = parse_url, global = true)]
    api: Option<Url>,

    /// File with a token for the admin API.
    #[arg(long, env = "ALLUVIUM_API_TOKEN_FILE", global = true)]
    token_file: Option<PathBuf>,

    /// PEM file with the CA certificate for an https URL. Default: the system's CA certificates.
    #[arg(long, env = "ALLUVIUM_API_AUTHORITY", global = true)]
    authority: Option<PathBuf>,
}

fn parse_url(text: &str) -> Result<Url, CommandError> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.with_context(|| format!("expected a URL such as {DEFAULT_API}"))
}

/// The database that a command is for.
#[derive(Args)]
pub struct ApiArguments {
    #[command(flatten)]
    http: HttpArguments,

    /// Log nodes (host:port,host:port) through which to reach a cluster without `alluvium control`. --api takes precedence,
    /// but its environment variable does not override the command line.
    #[arg(long, env = "ALLUVIUM_LOG_SERVICE", value_delimiter = ',', value_parser = check_address, global = true)]
    log: Vec<String>,

    /// With --log: ID of the log cluster, required to add and remove log nodes.
    #[arg(long, env = "ALLUVIUM_CLUSTER_ID", global = true)]
    cluster_id: Option<String>,

    /// With --log: client address of the primary of main, for connection strings.
    #[arg(long, env = "ALLUVIUM_WRITE_ADDRESS", value_parser = check_address, global = true)]
    write_address: Option<String>,

    /// With --log: client address of the read replicas of main, for connection strings.
    #[arg(long, env = "ALLUVIUM_READ_ADDRESS", value_parser = check_address, global = true)]
    read_address: Option<String>,

    #[command(flatten)]
    secret: SecretOptions,
}

/// A client of an admin port.
pub struct Http {
    pub url: Url,
    client: Client,
    /// Read for each request, since a rotation replaces it.
    token_file: Option<PathBuf>,
}

impl HttpArguments {
    pub fn open(&self) -> Result<Http, CommandError> {
        let url = self.api.clone().map_or_else(|| parse_url(DEFAULT_API), Ok)?;
        let client = match url.scheme() {
            "https" => http::encrypted(self.authority.as_deref())?,
            _ => http::plain().clone(),
        };
        Ok(Http { url, client, token_file: self.token_file.clone() })
    }
}

impl Http {
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        body: String,
        timeout: Duration,
    ) -> Result<(StatusCode, Vec<u8>), CommandError> {
        let url = self.url.join(path).context(&path)?;
        let mut request = self.client.request(method, url).body(body).timeout(timeout);
        if let Some(path) = &self.token_file {
            request = request.bearer_auth(tokens::read(path)?.trim());
        }
        let response = http::send(request, MAX_RESPONSE_BYTES).await;
        response.map_err(|error| command_error!("no response from {}: {error}; check --api", self.url))
    }
}

enum Transport {
    Http(Http),
    InProcess(Router, Secret),
}

/// A client of the admin API, and the form of a command's output.
pub struct Api {
    transport: Transport,
    /// `/v1/clusters/NAME`
    cluster: String,
    pub output: Output,
}

impl ApiArguments {
    /// The options of a command. Of `--api` and `--log`, one on the command line overrides the other in the environment.
    pub fn of(matches: &ArgMatches) -> Result<ApiArguments, CommandError> {
        let mut arguments = ApiArguments::from_arg_matches(matches)?;
        arguments.http.api.take_if(|_| matches.value_source("log") > matches.value_source("api"));
        Ok(arguments)
    }

    /// Whether `--api` or `--log` is given.
    pub fn is_given(&self) -> bool {
        self.http.api.is_some() || !self.log.is_empty()
    }

    /// Uses `path` as `--token-file`, unless that names a token which is in `accepted`, the text of a file for `--tokens`.
    pub fn or_token_file(&mut self, path: &Path, accepted: &str) -> Result<(), CommandError> {
        let given = self.http.token_file.as_deref().map(tokens::read).transpose()?;
        if given.is_none_or(|token| !accepted.contains(&tokens::sha256(token.trim()))) {
            self.http.token_file = Some(path.to_owned());
        }
        Ok(())
    }

    /// The cluster of `--log`, if that is given.
    pub fn cluster(&self) -> Result<Option<Cluster>, CommandError> {
        (!self.log.is_empty())
            .then(|| ClusterArguments::new(self.log.clone(), self.secret.clone()).cluster())
            .transpose()
    }

    /// A client. Over HTTP it asks for the cluster's name first.
    pub async fn connect(&self, output: Output) -> Result<Api, CommandError> {
        if self.http.api.is_none()
            && let Some(cluster) = self.cluster()?
        {
            let (log, secret) = (cluster.log()?, cluster.secret.clone());
            let pages = Arc::new(cluster.pages(log.clone()));
            let api = alluvium_admin::api(shell::CLUSTER, log.clone(), log.clone(), pages.clone(), Access::Open);
            let served = follow_main(Clients { log: log.clone(), metadata: log.clone(), pages: pages.clone() });
            let tiers = Arc::new(Tiers { served, pages: Some(pages), ..Tiers::without_compute(log.clone()) });
            let reach = Reach::Remote { cluster, log_id: self.cluster_id.clone() };
            let console = ClusterTiers { tiers, metadata: log, reach, checked_address: None }
                .console(&api, self.read_address.clone())
                .router();
            let router = alluvium_control::admin::router(Admin { write_address: self.write_address.clone(), ..api });
            let transport = Transport::InProcess(router.merge(console), secret);
            return Ok(Api { transport, cluster: format!("/v1/clusters/{}", shell::CLUSTER), output });
        }
        let api = Api::over_http(&self.http, output)?;
        let found = api.get("/v1/clusters").await?;
        let name = found["clusters"][0]["name"].as_str().context("the admin API lists no cluster")?;
        Ok(Api { cluster: format!("/v1/{name}"), ..api })
    }
}

impl Api {
    /// A client that does not know the cluster's name, for paths with a leading slash.
    pub fn over_http(http: &HttpArguments, output: Output) -> Result<Api, CommandError> {
        Ok(Api { transport: Transport::Http(http.open()?), cluster: String::new(), output })
    }

    /// Replaces `--token-file` for the next requests.
    pub fn set_token_file(&mut self, path: PathBuf) {
        if let Transport::Http(http) = &mut self.transport {
            http.token_file = Some(path);
        }
    }

    /// The cluster token in use, if requests are served within this process.
    pub fn in_process(&self) -> Option<&Secret> {
        match &self.transport {
            Transport::InProcess(_, secret) => Some(secret),
            Transport::Http(_) => None,
        }
    }

    /// Makes a request, without a body if that is null. A `path` without a leading slash lies below the cluster, and the empty one
    /// is the cluster. A response that is an error gives its message.
    pub async fn call(&self, method: Method, path: &str, body: Value) -> Result<Value, CommandError> {
        self.call_within(RESPONSE_TIMEOUT, method, path, body).await
    }

    /// A POST request that may read the whole database.
    pub async fn scan(&self, path: &str, body: Value) -> Result<Value, CommandError> {
        self.call_within(SCAN_TIMEOUT, Method::POST, path, body).await
    }

    pub async fn get(&self, path: &str) -> Result<Value, CommandError> {
        self.call(Method::GET, path, Value::Null).await
    }

    /// Gets a resource and prints it.
    pub async fn show(&self, path: &str, print: fn(&Value)) -> Result<(), CommandError> {
        self.get(path).await.map(|found| self.output.show(&found, print))
    }

    /// Makes a request, and prints the response or `message`.
    pub async fn change(&self, method: Method, path: &str, body: Value, message: String) -> Result<(), CommandError> {
        self.call(method, path, body).await.map(|done| self.output.show(&done, |_| println!("{message}")))
    }

    async fn call_within(
        &self,
        timeout: Duration,
        method: Method,
        path: &str,
        body: Value,
    ) -> Result<Value, CommandError> {
        let path = match path {
            "" => self.cluster.clone(),
            _ if path.starts_with('/') => path.to_owned(),
            _ => format!("{}/{path}", self.cluster),
        };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, response) = match &self.transport {
            Transport::Http(http) => http.send(method, &path, body, timeout).await?,
            Transport::InProcess(router, _) => {
                let request = Request::builder().method(method).uri(&path).body(Body::from(body));
                let Ok(response) = router.clone().oneshot(request.context(&path)?).await;
                let (status, body) = (response.status(), to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await);
                (status, body?.into())
            }
        };
        let response = String::from_utf8_lossy(&response);
        let found: Value = serde_json::from_str(&response)
            .map_err(|_| command_error!("the response to {path} ({status}) is not JSON: {response:.200}"))?;
        match status.is_success() {
            true => Ok(found),
            false => Err(CommandError::new(found["error"]["message"].as_str().unwrap_or(&response))),
        }
    }
}

/// A text field of a resource; empty if it is absent.
pub fn text<'a>(resource: &'a Value, field: &str) -> &'a str {
    resource[field].as_str().unwrap_or_default()
}

/// A list field of a resource; empty if it is absent.
pub fn list<'a>(resource: &'a Value, field: &str) -> &'a [Value] {
    resource[field].as_array().map_or(&[], Vec::as_slice)
}

/// An integer field of a resource; 0 if it is absent.
pub fn count(resource: &Value, field: &str) -> u64 {
    resource[field].as_u64().unwrap_or(0)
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

/// The end of a line about a resource that may have a zone.
pub fn zone_suffix(resource: &Value) -> String {
    resource["zone"].as_str().filter(|zone| !zone.is_empty()).map(|zone| format!(", zone {zone}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_within_the_process_is_bounded() {
        let router = Router::new().fallback(|| async { vec![0_u8; MAX_RESPONSE_BYTES + 1] });
        let transport = Transport::InProcess(router, Secret::default());
        let api = Api { transport, cluster: String::new(), output: Output::default() };
        assert_eq!(api.get("/large").await.unwrap_err().to_string(), "length limit exceeded");
    }
}
