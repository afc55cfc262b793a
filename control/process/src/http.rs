//! The HTTP client for admin ports.

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use alluvium_transport::secret::Secret;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, ClientBuilder, Method, RequestBuilder, StatusCode};

use crate::{CommandError, Context};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The server was not reached, or the connection broke. A later request may succeed.
    #[error("{}", cause(.0))]
    Failed(#[from] reqwest::Error),
    /// The response is longer than the caller accepts.
    #[error("the HTTP response exceeds {max_bytes} bytes")]
    TooLarge {
        /// The caller's limit.
        max_bytes: usize,
    },
}

/// Returns the builder for HTTP clients. Requests carry tokens, so they go only to the named address. Each request has
/// its own connection, because a pooled connection may lead to a process that has been replaced.
fn builder() -> ClientBuilder {
    // Fails only if it is installed already.
    #[expect(
        deprecated,
        reason = "the provider with post-quantum key exchange would add a second cryptographic library"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let builder = Client::builder().no_proxy().redirect(Policy::none()).http1_only().pool_max_idle_per_host(0);
    builder.connect_timeout(CONNECT_TIMEOUT)
}

/// The client for `http` URLs.
pub fn plain() -> &'static Client {
    static CLIENT: LazyLock<Client> =
        LazyLock::new(|| builder().tls_certs_only([]).build().expect("it reads no certificates"));
    &CLIENT
}

/// A client for `https` URLs. It trusts the certificates in the PEM file `authority`, or else those of the system.
pub fn encrypted(authority: Option<&Path>) -> Result<Client, CommandError> {
    let mut builder = builder();
    if let Some(path) = authority {
        builder = builder.tls_certs_only(certificates(path)?);
    }
    Ok(builder.build().map_err(HttpError::Failed)?)
}

/// A client that reaches `host` at one of its addresses. It trusts only the certificates in the PEM file `authority`.
pub fn at_address(host: &str, address: SocketAddr, authority: Option<&Path>) -> Result<Client, CommandError> {
    let trusted = authority.map(certificates).transpose()?.unwrap_or_default();
    Ok(builder().resolve(host, address).tls_certs_only(trusted).build().map_err(HttpError::Failed)?)
}

fn certificates(path: &Path) -> Result<Vec<Certificate>, CommandError> {
    Certificate::from_pem_bundle(&crate::reload::read(path)?).map_err(HttpError::Failed).context(path.display())
}

/// A request to the admin port of a tier at `address`, with TLS if the cluster has it.
pub fn to_tier(secret: &Secret, method: Method, address: &str, path: &str) -> Result<RequestBuilder, HttpError> {
    let Some(tls) = secret.tls() else { return Ok(plain().request(method, format!("http://{address}{path}"))) };
    let client = builder().tls_backend_preconfigured(tls.admin_client()).build()?;
    Ok(client.request(method, format!("https://{address}{path}")))
}

/// Sends a request, and returns the response's status and its body of at most `max_bytes`.
pub async fn send(request: RequestBuilder, max_bytes: usize) -> Result<(StatusCode, Vec<u8>), HttpError> {
    let mut response = request.send().await?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > max_bytes {
            return Err(HttpError::TooLarge { max_bytes });
        }
        body.extend_from_slice(&chunk);
    }
    Ok((response.status(), body))
}

/// The innermost error, such as "connection refused". The outer ones only repeat the URL.
fn cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_beyond_the_limit_is_an_error() {
        const BYTES: usize = 10 << 20;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(async || vec![0_u8; BYTES])).into_future());
        let length = async |limit| send(plain().get(&url), limit).await.map(|(_, body)| body.len());
        assert_eq!(length(BYTES).await.unwrap(), BYTES);
        for limit in [BYTES - 1, BYTES / 10] {
            assert_eq!(
                length(limit).await.unwrap_err().to_string(),
                format!("the HTTP response exceeds {limit} bytes")
            );
        }
    }
}
