//! [`Trunks`]: the connections that sessions share, once a compute has many sessions of this gateway.
//!
//! The first sessions get connections of their own. Few sessions seldom have messages ready at the same time, and a statement that has
//! left its compute's runtime waits more cheaply for a socket than for a channel.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::gateway::link::read_frame;
use alluvium_protocol::gateway::trunk::{self, CHANNEL_WINDOW_BYTES, Channel, Trunk};
use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::dialer::connect;
use super::report::Report;
use crate::core::error_message;

/// The limit for the opening of a trunk. Other sessions wait for it, and its compute is awake.
const OPENING_TIMEOUT: Duration = Duration::from_secs(5);
/// The fraction (1/n) of a gateway's memory that the windows of channels may take.
const MEMORY_SHARE: usize = 4;
const SHARED_SESSIONS: &str = "alluvium_gateway_shared_sessions";

/// The trunks of a gateway, to all computes.
pub struct Trunks {
    own_connections: usize,
    /// One permit for each channel whose window fits into the memory.
    windows: Arc<Semaphore>,
    computes: Mutex<Vec<Arc<Compute>>>,
}

/// The memory of one channel, which is given back on drop.
pub(super) struct Window {
    _permit: OwnedSemaphorePermit,
}

impl Window {
    fn new(permit: OwnedSemaphorePermit) -> Window {
        metrics::gauge!(SHARED_SESSIONS).increment(1);
        Window { _permit: permit }
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        metrics::gauge!(SHARED_SESSIONS).decrement(1);
    }
}

/// The trunks to one port, while it has one branch and one certificate.
struct Compute {
    report: Arc<Report>,
    /// The lock is held while a trunk is opened, so that a crowd of sessions opens only one.
    trunks: tokio::sync::Mutex<Vec<Trunk>>,
}

impl Compute {
    fn is_at(&self, report: &Report) -> bool {
        let own = &self.report;
        (own.address, &own.branch, &own.certificate) == (report.address, &report.branch, &report.certificate)
    }

    fn is_unused(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1 && self.trunks.try_lock().is_ok_and(|trunks| trunks.iter().all(Trunk::has_ended))
    }
}

impl Trunks {
    /// Lets sessions share connections to a compute that has `own_connections` already. Returns the part of `memory_bytes` that is
    /// left for other uses.
    pub fn new(own_connections: usize, memory_bytes: usize) -> (Trunks, usize) {
        metrics::gauge!(SHARED_SESSIONS).set(0);
        let channels = memory_bytes / MEMORY_SHARE / CHANNEL_WINDOW_BYTES;
        let trunks =
            Trunks { own_connections, windows: Arc::new(Semaphore::new(channels)), computes: Mutex::default() };
        (trunks, memory_bytes - channels * CHANNEL_WINDOW_BYTES)
    }

    /// Opens a channel to a compute that has `sessions` of this gateway, and returns it with its window.
    /// Returns `None` if the session should get a connection.
    pub(super) async fn open(
        &self,
        report: &Arc<Report>,
        sessions: usize,
        token: &str,
    ) -> io::Result<Option<(Channel, Window)>> {
        let window = (sessions >= self.own_connections).then(|| self.windows.clone().try_acquire_owned().ok());
        let Some(window) = window.flatten() else { return Ok(None) };
        let compute = self.compute(report);
        let mut trunks = compute.trunks.lock().await;
        trunks.retain(|trunk| !trunk.has_ended());
        let channel = match trunks.iter().find_map(Trunk::open) {
            Some(channel) => channel,
            None => {
                let (trunk, channel) = timeout(OPENING_TIMEOUT, begin(report, token)).await??;
                trunks.push(trunk);
                channel
            }
        };
        Ok(Some((channel, Window::new(window))))
    }

    fn compute(&self, report: &Arc<Report>) -> Arc<Compute> {
        let mut computes = self.computes.lock();
        if let Some(known) = computes.iter().find(|compute| compute.is_at(report)) {
            return known.clone();
        }
        computes.retain(|compute| !compute.is_unused());
        let compute = Arc::new(Compute { report: report.clone(), trunks: tokio::sync::Mutex::default() });
        computes.push(compute.clone());
        compute
    }
}

/// Opens a trunk with one channel, and starts the task that moves its bytes.
async fn begin(report: &Report, token: &str) -> io::Result<(Trunk, Channel)> {
    let mut stream = connect(report, SocketAddr::from(([0, 0, 0, 0], 0)), false).await?;
    let mut opening = Vec::new();
    trunk::encode_opening(token, &mut opening);
    stream.write_all(&opening).await?;
    stream.flush().await?;
    let mut input = BytesMut::new();
    let (frame_type, body) = read_frame(&mut stream, &mut input).await?;
    if frame_type != trunk::BEGIN {
        let message = error_message(&body).unwrap_or_default();
        return Err(io::Error::other(format!(
            "the compute has refused a shared connection, and may be older: {message}"
        )));
    }
    let (trunk, channel) = Trunk::of_gateway();
    let pumped = trunk.clone();
    let address = report.address;
    // UNSUPERVISED: a gateway runs no statement. The task ends with the trunk's last channel.
    tokio::spawn(async move {
        if let Err(error) = pumped.run(stream, input, drop).await {
            tracing::debug!(%address, %error, "a shared connection to a compute is lost");
        }
    });
    Ok((trunk, channel))
}
