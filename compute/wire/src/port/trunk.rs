//! The compute's end of a gateway's trunk. Each channel is served like a connection of that gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use alluvium_protocol::gateway::trunk::Trunk;
use alluvium_protocol::stream::{Carrier, Stream};
use bytes::BytesMut;
use futures::future::BoxFuture;
use tokio::task::JoinSet;

use super::{Front, all_ended, asked_to_stop};

/// A connection that a gateway has opened as a trunk.
pub(super) struct Trunked {
    pub stream: Stream,
    /// The bytes that have followed the opening.
    pub input: BytesMut,
    pub carrier: Arc<Carrier>,
    /// The address of the gateway.
    pub peer: SocketAddr,
}

impl Front {
    /// Serves a trunk until it and all its sessions have ended. The future is boxed, because those sessions are connections too.
    pub(super) fn serve_trunk<'a>(self: &'a Arc<Self>, trunked: Trunked) -> BoxFuture<'a, ()> {
        let Trunked { stream, input, carrier, peer } = trunked;
        Box::pin(async move {
            let trunk = Trunk::of_compute();
            let mut sessions = JoinSet::new();
            let accept = |channel| {
                while sessions.try_join_next().is_some() {}
                let front = self.clone();
                let stream = Stream::Shared(channel, carrier.clone());
                // The gateway's hello names the address that the client has reached.
                // UNSUPERVISED: the hooks of a connection supervise each of its statements.
                sessions.spawn(async move { front.connection(stream, peer, String::new()).await });
            };
            let mut stop = self.stop.clone();
            let stopping = async {
                asked_to_stop(&mut stop).await;
                trunk.stop_accepting();
                std::future::pending().await
            };
            let outcome = tokio::select! {
                biased;
                outcome = trunk.run(stream, input, accept) => outcome,
                never = stopping => never,
            };
            if let Err(error) = outcome {
                tracing::debug!(%peer, %error, "the shared connection of a gateway is lost");
            }
            // The sessions may outlast the socket, as those with connections of their own do.
            all_ended(&mut sessions).await;
        })
    }
}
