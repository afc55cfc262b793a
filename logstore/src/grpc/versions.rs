//! Version negotiation in gRPC calls, as in the handshake of a stream ([`crate::stream`]).

use std::sync::LazyLock;

use alluvium_transport::versions::Versions;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

use crate::stream::{CLIENT_VERSIONS, NODE_AND_CLIENT};

/// Header of a call: oldest and newest version, `1-1`. Without it, the client is older than the header.
pub(crate) const HEADER: &str = "log-versions";

static TOLD: LazyLock<MetadataValue<Ascii>> =
    LazyLock::new(|| CLIENT_VERSIONS.to_string().parse().expect("digits and a hyphen make a header's value"));

type Interceptor = fn(Request<()>) -> Result<Request<()>, Status>;

/// A gRPC client or service with an interceptor that sends ([`tell`]) or verifies ([`check`]) the protocol versions.
pub type Versioned<T> = InterceptedService<T, Interceptor>;

/// Wraps a client's channel so that each call sends the supported protocol versions.
pub(super) fn telling<T>(channel: T) -> Versioned<T> {
    InterceptedService::new(channel, tell)
}

/// Wraps a node's service so that the protocol versions of each call are checked.
pub(super) fn checking<T>(service: T) -> Versioned<T> {
    InterceptedService::new(service, check)
}

fn tell(mut request: Request<()>) -> Result<Request<()>, Status> {
    request.metadata_mut().insert(HEADER, TOLD.clone());
    Ok(request)
}

fn check(request: Request<()>) -> Result<Request<()>, Status> {
    let told = match request.metadata().get(HEADER) {
        None => Versions::told(0, 0),
        Some(value) => value.to_str().ok().and_then(Versions::parse).ok_or_else(|| {
            Status::invalid_argument(format!("request header {HEADER} is not a valid range of protocol versions"))
        })?,
    };
    CLIENT_VERSIONS.check(told, NODE_AND_CLIENT)?;
    Ok(request)
}
