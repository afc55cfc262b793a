//! [`MemoryListener`]: a port without a socket, through which the simulator runs the protocol.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::stream::Stream;
use alluvium_session::Server;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::config::WireConfig;
use crate::port::{Front, asked_to_stop};

/// A source of connections whose bytes stay in memory. Each counts as a connection from the loopback address.
///
/// Such a connection cannot be encrypted, and the end of its client is noticed only between statements.
pub struct MemoryListener {
    /// The server's end of each new connection. The channel is closed when the listener stops.
    pub streams: mpsc::Receiver<DuplexStream>,
    /// Runs one connection on a thread that may block, and that has entered the runtime.
    pub run_on_thread: Box<dyn Fn(BoxFuture<'static, ()>) + Send>,
}

impl MemoryListener {
    /// Serves connections until `stop` names a time, and then ends them as [`serve`](crate::serve) does.
    pub fn serve(
        mut self,
        server: Arc<Server>,
        config: WireConfig,
        mut stop: watch::Receiver<Option<Duration>>,
    ) -> BoxFuture<'static, ()> {
        assert!(config.tls.is_none(), "a connection in memory cannot be encrypted");
        let front = Front::new(server, config, None, stop.clone());
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Box::pin(async move {
            // The rosters are tended until this handle is dropped.
            let tending = front.config.gateways.is_some().then(|| {
                let front = front.clone();
                let (tend, handle) = async move { front.tend_rosters().await }.remote_handle();
                (self.run_on_thread)(tend.boxed());
                handle
            });
            let mut connections = JoinSet::new();
            let patience = loop {
                tokio::select! {
                    patience = asked_to_stop(&mut stop) => break patience,
                    Some(stream) = self.streams.recv() => {
                        let front = front.clone();
                        let serve = async move { front.connection(Stream::Memory(stream), address, address.to_string()).await };
                        let (connection, ended) = serve.remote_handle();
                        (self.run_on_thread)(connection.boxed());
                        // UNSUPERVISED: the task only waits for the connection, whose hooks supervise each of its statements.
                        connections.spawn(ended);
                    }
                    Some(_) = connections.join_next() => {}
                }
            };
            drop(self);
            drop(tending);
            front.end_connections(connections, patience).await;
        })
    }
}
