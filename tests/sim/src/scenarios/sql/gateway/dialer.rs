//! The gateway's connections to primaries. A connection may break at any byte, and the compute may learn of that much later.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_directory::record::MAIN_NAME;
use alluvium_gateway::{Dialer, Upstream};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::super::network::BUFFER_BYTES;
use super::Gateway;

/// The interval at which the routes are read.
const ROUTE_INTERVAL_MS: u64 = 25;

/// Dials the newest primary whose port is open. That may be one that has been replaced.
pub struct SimDialer(pub(super) Arc<Gateway>);

impl Dialer for SimDialer {
    type Stream = DuplexStream;

    fn dial(&self) -> BoxFuture<'_, io::Result<Upstream<DuplexStream>>> {
        let run = self.0.run.clone();
        Box::pin(async move {
            let port = run.primary(MAIN_NAME).ok_or(io::ErrorKind::NotConnected)?;
            let compute = port.connect(&run.clients).map_err(|_| io::ErrorKind::ConnectionRefused)?;
            let (stream, own_end) = tokio::io::duplex(BUFFER_BYTES);
            tokio::spawn(relay(self.0.clone(), own_end, compute));
            let epoch = port.epoch;
            let cut = async move {
                while run.primary(MAIN_NAME).is_none_or(|newest| newest.epoch <= epoch) {
                    run.sim.sleep(ROUTE_INTERVAL_MS).await;
                }
                run.sim.sleep(run.one_of(&[0, 0, 300])).await;
            };
            Ok(Upstream { stream, cut: cut.boxed() })
        })
    }
}

/// Keeps a link to the newest primary. It breaks like the connections of sessions.
pub(super) async fn keep_link(gateway: Arc<Gateway>) {
    let dialer = SimDialer(gateway.clone());
    loop {
        if let Ok(Upstream { stream, cut }) = dialer.dial().await {
            tokio::select! {
                biased;
                () = cut => {}
                _ = gateway.sessions.link(stream) => {}
            }
        }
        gateway.run.sim.sleep(ROUTE_INTERVAL_MS).await;
    }
}

/// Passes bytes both ways until one side closes the connection, or until it breaks.
async fn relay(gateway: Arc<Gateway>, mut near: DuplexStream, mut compute: DuplexStream) -> io::Result<()> {
    let run = &gateway.run;
    let connection = {
        let mut events = gateway.events.lock();
        events.connections += 1;
        events.connections
    };
    let mut request = vec![0; BUFFER_BYTES];
    let mut answer = vec![0; BUFFER_BYTES];
    let late = loop {
        let (is_request, bytes) = tokio::select! {
            length = near.read(&mut request) => (true, &request[..length?]),
            length = compute.read(&mut answer) => (false, &answer[..length?]),
        };
        tracing::info!(now = run.sim.now(), connection, is_request, bytes = %bytes.escape_ascii());
        if bytes.is_empty() {
            return Ok(());
        }
        let receiver = if is_request { &mut compute } else { &mut near };
        if !run.percent(gateway.cut_percent.load(Ordering::Relaxed)) {
            receiver.write_all(bytes).await?;
            continue;
        }
        let anywhere = run.between(0, bytes.len() as u64) as usize;
        let (passed, rest) = bytes.split_at(run.one_of(&[0, anywhere, anywhere, bytes.len()]));
        tracing::warn!(connection, passed = %passed.escape_ascii(), "a connection breaks");
        receiver.write_all(passed).await?;
        let is_late = is_request && run.percent(50);
        let mut events = gateway.events.lock();
        events.cuts += 1;
        events.late_requests += u64::from(is_late);
        events.lost_commit_tags += u64::from(!is_request && rest.windows(7).any(|part| part == b"COMMIT\0"));
        break if is_late { rest } else { &[] };
    };
    drop(near);
    // The rest of a request can arrive after the gateway has sent the whole of it again on another connection.
    run.sim.sleep(run.between(0, 40)).await;
    compute.write_all(late).await?;
    run.sim.sleep(run.one_of(&[0, 50, 5_000])).await;
    Ok(())
}
