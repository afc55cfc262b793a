//! The admin API as `alluvium ctl` calls it: over HTTP, or within this process for a cluster whose log service is given.

use std::path::{Path, PathBuf};
use std::time::Duration;

use alluvium_cluster::check_address;
use alluvium_control::admin::{Clusters, ErrorAnswer};
use alluvium_process::cluster::Cluster;
use alluvium_process::{CommandError, Context, command_error, http, shell, tokens};
use alluvium_transport::secret::Secret;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode};
use clap::{ArgMatches, Args, FromArgMatches};
use futures::future::LocalBoxFuture;
use reqwest::{Client, Url};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tower::ServiceExt;

use crate::options::log::SecretOptions;
use crate::options::remote::ClusterArguments;
use crate::output::{Output, json_of};
use crate::response::decode;
use crate::servers::{ApiSettings, Servers};

/// The admin port of `alluvium dev`.
const DEFAULT_API: &str = "http://127.0.0.1:8432";
/// The timeout for a response. It is longer than any request waits for the tiers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for requests that read the whole database.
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
    /// The file with the API token. It is read for each request, since a rotation replaces it.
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
        let url = self.url.join(path).context(path)?;
        let mut request = self.client.request(method, url).body(body).timeout(timeout);
        if let Some(path) = &self.token_file {
            let token = tokens::read(path)?;
            if token.trim().is_empty() {
                return Err(command_error!("the token file {} is empty", path.display()));
            }
            request = request.bearer_auth(token.trim());
        }
        let response = http::send(request, MAX_RESPONSE_BYTES).await;
        match response.map_err(|error| command_error!("no response from {}: {error}; check --api", self.url))? {
            // A server that has no tokens names the option that it lacks, which is the better advice.
            (StatusCode::UNAUTHORIZED, body)
                if self.token_file.is_none() && !String::from_utf8_lossy(&body).contains("--tokens") =>
            {
                Err(command_error!("this server needs a token: pass --token-file"))
            }
            response => Ok(response),
        }
    }
}

/// The decoded response to a request that is under way.
type Response<'a, T> = LocalBoxFuture<'a, Result<T, CommandError>>;

/// The response or the result that has no fields.
#[derive(Debug, Serialize, Deserialize)]
pub struct Empty {}

enum Transport {
    Http(Http),
    InProcess(Router, Secret),
}

/// A client of the admin API, and the form of a command's output.
pub struct Api {
    transport: Transport,
    /// The path of the cluster's resource: `/v1/clusters/NAME`.
    cluster: String,
    pub output: Output,
}

impl ApiArguments {
    /// Reads the connection options of a command. If one of `--api` and `--log` is on the command line, it overrides
    /// the other in the environment.
    pub fn of(matches: &ArgMatches) -> Result<ApiArguments, CommandError> {
        let mut arguments = ApiArguments::from_arg_matches(matches)?;
        arguments.http.api.take_if(|_| matches.value_source("log") > matches.value_source("api"));
        Ok(arguments)
    }

    /// Whether `--api` or `--log` is given.
    pub fn is_given(&self) -> bool {
        self.http.api.is_some() || !self.log.is_empty()
    }

    /// Uses `path` as `--token-file`, unless the given token file holds a token that is listed in `accepted`.
    /// `accepted` is the text of a file for `--tokens`.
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

    /// Creates a client. Over HTTP, it first asks for the cluster's name.
    pub async fn connect(&self, servers: &dyn Servers, output: Output) -> Result<Api, CommandError> {
        if self.http.api.is_none()
            && let Some(cluster) = self.cluster()?
        {
            let secret = cluster.secret.clone();
            let settings = ApiSettings {
                log_id: self.cluster_id.clone(),
                write_address: self.write_address.clone(),
                read_address: self.read_address.clone(),
            };
            let transport = Transport::InProcess(servers.admin_api(cluster, settings)?, secret);
            return Ok(Api { transport, cluster: format!("/v1/clusters/{}", shell::CLUSTER), output });
        }
        let api = Api::over_http(&self.http, output)?;
        let found: Clusters = api.get("/v1/clusters").await?;
        let name = &found.clusters.first().context("the admin API lists no cluster")?.name;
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

    /// Makes a request. The body `&()` stands for none. A `path` without a leading slash lies below the cluster, and the empty one
    /// is the cluster. A response that is an error gives its message.
    pub fn call<T: DeserializeOwned>(&self, method: Method, path: &str, body: &impl Serialize) -> Response<'_, T> {
        self.call_within(RESPONSE_TIMEOUT, method, path.to_owned(), json_of(body))
    }

    /// Makes a POST request that may read the whole database.
    pub fn scan<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Response<'_, T> {
        self.call_within(SCAN_TIMEOUT, Method::POST, path.to_owned(), json_of(body))
    }

    /// Gets a resource.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Response<'_, T> {
        self.call(Method::GET, path, &())
    }

    /// Gets a resource and prints it.
    pub async fn show<T: Serialize + DeserializeOwned>(&self, path: &str, print: fn(&T)) -> Result<(), CommandError> {
        self.get(path).await.map(|found| self.output.show(&found, print))
    }

    /// Makes a request, and prints `message`, or the response without looking into it.
    pub async fn change(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
        message: String,
    ) -> Result<(), CommandError> {
        let done: Value = self.call(method, path, body).await?;
        self.output.show(&done, |_| println!("{message}"));
        Ok(())
    }

    fn call_within<T: DeserializeOwned>(
        &self,
        timeout: Duration,
        method: Method,
        path: String,
        body: Value,
    ) -> Response<'_, T> {
        Box::pin(async move {
            let response = self.exchange(timeout, method, &path, body).await?;
            decode(&response).map_err(|error| unexpected(&path, error))
        })
    }

    async fn exchange(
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
                let status = response.status();
                let body = to_bytes(response.into_body(), MAX_RESPONSE_BYTES).await;
                (status, body?.into())
            }
        };
        let response = String::from_utf8_lossy(&response);
        let found: Value = serde_json::from_str(&response)
            .map_err(|_| command_error!("the response to {path} ({status}) is not JSON: {response:.200}"))?;
        match status.is_success() {
            true => Ok(found),
            false => Err(CommandError::new(
                decode(&found).map_or(response.into_owned(), |ErrorAnswer { error }| error.message),
            )),
        }
    }
}

fn unexpected(path: &str, error: serde_json::Error) -> CommandError {
    CommandError::caused(format!("the response to {path:?} is not of this program's version"), error)
}

/// Returns the last part of a resource's name.
pub fn short_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or_default()
}

/// Returns a time of a resource to the second, or an empty text if the resource has none.
pub fn short_time<'a>(time: impl Into<Option<&'a String>>) -> String {
    let time = time.into().and_then(|time| time.parse::<jiff::Timestamp>().ok());
    time.map(|time| format!("{time:.0}")).unwrap_or_default()
}

/// Returns the end of a line about a resource that may have a zone.
pub fn zone_suffix(zone: &str) -> String {
    if zone.is_empty() { String::new() } else { format!(", zone {zone}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_within_the_process_is_bounded() {
        let router = Router::new().fallback(|| async { vec![0_u8; MAX_RESPONSE_BYTES + 1] });
        let transport = Transport::InProcess(router, Secret::default());
        let api = Api { transport, cluster: String::new(), output: Output::default() };
        assert_eq!(api.get::<Empty>("/large").await.unwrap_err().to_string(), "length limit exceeded");
    }
}
