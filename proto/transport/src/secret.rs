//! The secret that the processes of a cluster share.
//!
//! Without it, any process that reaches a log node could take the epoch from the primary and read the log, and any that
//! reaches a page server could read pages. Calls carry the secret in a header, streams of writers and log nodes in their
//! hello. A cluster may have certificates besides ([`crate::tls`]).
//!
//! A secret is a list of tokens, which can be replaced while it is in use. A process shows the first and accepts all, so a cluster
//! changes its token in three steps: all accept the new one, all show it, all drop the old one.
//!
//! Calls also carry the versions of the tiers' services that their client speaks, and a service refuses a client with which it has
//! none in common.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::RwLock;
use tokio::net::TcpStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::admission::Admission;
use crate::tls::{Protocol, Tls};
use crate::versions::{Parties, SERVICE_VERSIONS, Versions};

/// The gRPC header that carries the secret. The suffix `-bin` allows arbitrary bytes.
const HEADER: &str = "cluster-secret-bin";
/// The gRPC header with the oldest and newest of [`SERVICE_VERSIONS`], such as `1-1`. A client that omits the header
/// predates it.
const VERSIONS_HEADER: &str = "service-versions";
const SERVICE_AND_CALLER: Parties<'_> =
    Parties { own: "the server", other: "the caller", protocol: "protocol between tiers" };

static OWN_VERSIONS: LazyLock<MetadataValue<Ascii>> =
    LazyLock::new(|| SERVICE_VERSIONS.to_string().parse().expect("digits and a hyphen make a header's value"));

/// The error for a wrong or missing secret.
pub const MISMATCH: &str = "the cluster's secret does not match: all its processes need the same --cluster-token-file";

/// Decides by the addresses of its client and of its server whether a connection is admitted.
pub type CallerCheck = fn(SocketAddr, SocketAddr) -> BoxFuture<'static, bool>;

/// The secret that the processes of a cluster share. The default is empty, for clusters that use only loopback
/// addresses.
#[derive(Clone, Default)]
pub struct Secret {
    /// The accepted tokens, shared by all clones.
    tokens: Arc<RwLock<Vec<Arc<str>>>>,
    tls: Option<Tls>,
    caller_check: Option<CallerCheck>,
}

/// Omits the secret, which must not appear in logs.
impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.is_empty() { "none" } else { "hidden" })
    }
}

impl Secret {
    /// Creates a secret from `text`.
    pub fn new(text: &str) -> Secret {
        let secret = Secret::default();
        secret.replace(&[text]);
        secret
    }

    /// Replaces the tokens of this secret and of all its clones. The first token is presented to peers, and all are
    /// accepted. Open connections and streams stay open.
    pub fn replace(&self, tokens: &[impl AsRef<str>]) {
        *self.tokens.write() =
            tokens.iter().map(AsRef::as_ref).filter(|token| !token.is_empty()).map(Arc::from).collect();
    }

    /// Returns the accepted tokens in clear text, starting with the token that is presented to peers. They must not
    /// appear in logs.
    pub fn tokens(&self) -> Vec<Arc<str>> {
        self.tokens.read().clone()
    }

    /// Adds the TLS settings with which the processes encrypt their connections.
    pub fn with_tls(self, tls: Tls) -> Secret {
        Secret { tls: Some(tls), ..self }
    }

    /// Creates an empty secret, whose ports admit only the connections that pass `check`.
    pub fn checking_callers(check: CallerCheck) -> Secret {
        Secret { caller_check: Some(check), ..Secret::default() }
    }

    pub(crate) fn caller_check(&self) -> Option<CallerCheck> {
        self.caller_check
    }

    /// This process's certificate, if the cluster has them.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Returns a gRPC channel to `endpoint`. It connects on first use, and reconnects after each failure.
    pub fn channel(&self, endpoint: &Endpoint) -> Channel {
        let Some(tls) = self.tls.clone() else { return endpoint.connect_lazy() };
        let connector = tower::service_fn(move |uri: Uri| {
            let tls = tls.clone();
            async move {
                let address = uri.authority().map(|authority| authority.as_str().to_owned()).unwrap_or_default();
                let socket = TcpStream::connect(&address).await?;
                socket.set_nodelay(true)?;
                tls.connect(socket, &address, Protocol::Grpc).await.map(TokioIo::new)
            }
        });
        endpoint.connect_with_connector_lazy(connector)
    }

    /// Returns whether no secret is set.
    pub fn is_empty(&self) -> bool {
        self.tokens.read().is_empty()
    }

    /// Returns the token that is currently presented to peers, in clear text. It must not appear in logs.
    pub fn text(&self) -> Arc<str> {
        self.tokens.read().first().cloned().unwrap_or_default()
    }

    /// Returns whether `shown` is an accepted token. The comparison time does not depend on where the texts differ. A
    /// process without a secret accepts anything, because its cluster may be introducing a secret.
    pub fn accepts(&self, shown: &[u8]) -> bool {
        let is_shown = |token: &Arc<str>| {
            let differences = shown.iter().zip(token.as_bytes()).fold(0, |seen, (a, b)| seen | (a ^ b));
            shown.len() == token.len() && std::hint::black_box(differences) == 0
        };
        let tokens = self.tokens.read();
        tokens.is_empty() || tokens.iter().any(is_shown)
    }

    /// Checks the token and the versions that the hello of a framed connection shows, as for a call. Returns the reason for a refusal.
    pub fn check_hello(&self, token: &str, versions: Versions) -> Result<(), String> {
        if !self.accepts(token.as_bytes()) {
            return Err(MISMATCH.to_owned());
        }
        SERVICE_VERSIONS.check(versions, SERVICE_AND_CALLER).map_err(|mismatch| mismatch.to_string())
    }

    /// Wraps a channel so that its calls present the secret.
    pub fn shown_by<T>(&self, channel: T) -> InterceptedService<T, SecretSender> {
        InterceptedService::new(channel, SecretSender(self.clone()))
    }

    /// Wraps a service so that it rejects calls that do not present the secret.
    pub fn asked_by<T>(&self, service: T) -> InterceptedService<T, SecretVerifier> {
        InterceptedService::new(service, SecretVerifier(self.clone()))
    }
}

/// Adds the secret and the versions to calls.
#[derive(Clone)]
pub struct SecretSender(Secret);

impl Interceptor for SecretSender {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let token = self.0.text();
        if !token.is_empty() {
            request.metadata_mut().insert_bin(HEADER, MetadataValue::from_bytes(token.as_bytes()));
        }
        request.metadata_mut().insert(VERSIONS_HEADER, OWN_VERSIONS.clone());
        Ok(request)
    }
}

/// Refuses calls without the secret, or without a common version.
#[derive(Clone)]
pub struct SecretVerifier(Secret);

impl Interceptor for SecretVerifier {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let shown = request.metadata().get_bin(HEADER).and_then(|value| value.to_bytes().ok()).unwrap_or_default();
        if !self.0.accepts(&shown) {
            return Err(Status::unauthenticated(MISMATCH));
        }
        if let Some(admission) = request.extensions().get::<Admission>() {
            admission.grant();
        }
        let told = match request.metadata().get(VERSIONS_HEADER) {
            None => Some(Versions::told(0, 0)),
            Some(value) => value.to_str().ok().and_then(Versions::parse),
        };
        let told = told.ok_or_else(|| {
            Status::invalid_argument(format!(
                "request header {VERSIONS_HEADER} is not a valid range of protocol versions"
            ))
        })?;
        SERVICE_VERSIONS.check(told, SERVICE_AND_CALLER)?;
        Ok(request)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub fn send(request: Request<()>, caller: &Secret, server: &Secret) -> Result<Request<()>, Status> {
        SecretVerifier(server.clone()).call(SecretSender(caller.clone()).call(request)?)
    }

    fn call(caller: &Secret, server: &Secret, versions: Option<&'static str>) -> Result<(), Status> {
        let mut request = SecretSender(caller.clone()).call(Request::new(())).unwrap();
        match versions {
            Some("") => drop(request.metadata_mut().remove(VERSIONS_HEADER)),
            Some(versions) => {
                drop(request.metadata_mut().insert(VERSIONS_HEADER, MetadataValue::from_static(versions)))
            }
            None => {}
        }
        SecretVerifier(server.clone()).call(request).map(drop)
    }

    #[test]
    fn neighbouring_steps_of_a_rotation_accept_each_other() {
        let steps: [&[&str]; 4] = [&["old"], &["old", "new"], &["new", "old"], &["new"]];
        let caller = Secret::new("old");
        let server = Secret::new("old");
        for (at_caller, tokens) in steps.iter().enumerate() {
            caller.replace(tokens);
            for (at_server, accepted) in steps.iter().enumerate() {
                server.clone().replace(accepted);
                let is_accepted = call(&caller, &server, None).is_ok();
                assert_eq!(is_accepted, accepted.contains(&tokens[0]), "{tokens:?} at {accepted:?}");
                assert!(is_accepted || at_caller.abs_diff(at_server) > 1);
            }
        }
    }

    #[test]
    fn a_caller_without_a_common_version_is_refused() {
        let secret = Secret::new("token");
        for accepted in [None, Some(""), Some("1-999")] {
            assert!(call(&secret, &secret, accepted).is_ok(), "{accepted:?}");
        }
        let refused = call(&secret, &secret, Some("998-999")).unwrap_err();
        assert!(refused.message().ends_with("upgrade the server first"), "{refused}");
        assert_eq!(call(&secret, &secret, Some("x")).unwrap_err().code(), tonic::Code::InvalidArgument);
    }
}
