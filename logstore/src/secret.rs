//! The secret that the processes of a cluster share.
//!
//! Without it, any process that reaches a log node could take the epoch from the primary and read the log, and any that
//! reaches a page server could read pages. Calls carry the secret in a header, streams of writers and log nodes in their
//! hello ([`crate::stream`]). A cluster may have certificates besides ([`crate::tls`]).

use std::fmt;
use std::sync::Arc;

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::tls::{Protocol, Tls};

/// Takes any bytes, as the names of headers that end like this do.
const HEADER: &str = "cluster-secret-bin";

/// The error for a wrong or missing secret.
pub(crate) const MISMATCH: &str =
    "the cluster's secret does not match: all its processes need the same --cluster-token-file";

/// See the module. The default one is empty: for clusters whose addresses are all on loopback.
#[derive(Clone, Default)]
pub struct Secret {
    text: Arc<str>,
    tls: Option<Tls>,
}

/// Without the secret: it must not get into logs.
impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.text.is_empty() { "none" } else { "hidden" })
    }
}

impl Secret {
    /// A secret of these characters.
    pub fn new(text: &str) -> Secret {
        Secret { text: text.into(), tls: None }
    }

    /// The same for processes that encrypt what they say to each other.
    pub fn with_tls(self, tls: Tls) -> Secret {
        Secret { tls: Some(tls), ..self }
    }

    /// This process's certificate, if the cluster has them.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Calls to `endpoint`; connects when first used, and again after each failure.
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

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// The secret in clear text. It must not get into logs.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Compares in a time that does not depend on where the texts differ. Without a secret of its own, a process takes
    /// whatever is shown: its cluster may be getting one just now.
    pub(crate) fn accepts(&self, shown: &[u8]) -> bool {
        let differences = shown.iter().zip(self.text.as_bytes()).fold(0, |seen, (a, b)| seen | (a ^ b));
        self.text.is_empty() || shown.len() == self.text.len() && std::hint::black_box(differences) == 0
    }

    /// A channel whose calls show the secret.
    pub fn shown_by<T>(&self, channel: T) -> InterceptedService<T, ShowSecret> {
        InterceptedService::new(channel, ShowSecret(self.clone()))
    }

    /// A service that refuses calls which do not show it.
    pub fn asked_by<T>(&self, service: T) -> InterceptedService<T, AskSecret> {
        InterceptedService::new(service, AskSecret(self.clone()))
    }
}

/// Adds the secret to calls.
#[derive(Clone)]
pub struct ShowSecret(Secret);

impl Interceptor for ShowSecret {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if !self.0.text().is_empty() {
            request.metadata_mut().insert_bin(HEADER, MetadataValue::from_bytes(self.0.text().as_bytes()));
        }
        Ok(request)
    }
}

/// Refuses calls without it.
#[derive(Clone)]
pub struct AskSecret(Secret);

impl Interceptor for AskSecret {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let shown = request.metadata().get_bin(HEADER).and_then(|value| value.to_bytes().ok()).unwrap_or_default();
        match self.0.accepts(&shown) {
            true => Ok(request),
            false => Err(Status::unauthenticated(MISMATCH)),
        }
    }
}
