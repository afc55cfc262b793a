//! [`Trunks`]: the connections that sessions share, once a compute has many sessions of this gateway.
//!
//! The first sessions get connections of their own. Few sessions seldom have messages ready at the same time, so sharing would save
//! them little, and a lost connection then interrupts only one of them.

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

/// The place of one session at a compute, which is given back on drop.
pub(super) struct Place {
    compute: Arc<Compute>,
    is_shared: bool,
    /// The permit for one of the first connections, or for a channel's window. A session that finds neither gets a connection too.
    _permit: Option<OwnedSemaphorePermit>,
}

/// The connections to one port, while it has one branch and one certificate.
struct Compute {
    report: Arc<Report>,
    /// One permit for each session that gets a connection before any gets a channel.
    own_connections: Arc<Semaphore>,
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

    /// Decides whether a session gets a connection to a compute, or a channel.
    pub(super) fn place(&self, report: &Arc<Report>) -> Place {
        let compute = self.compute(report);
        let own = compute.own_connections.clone().try_acquire_owned().ok();
        let window = if own.is_none() { self.windows.clone().try_acquire_owned().ok() } else { None };
        let is_shared = window.is_some();
        metrics::gauge!(SHARED_SESSIONS).increment(u8::from(is_shared));
        Place { compute, is_shared, _permit: own.or(window) }
    }

    fn compute(&self, report: &Arc<Report>) -> Arc<Compute> {
        let mut computes = self.computes.lock();
        if let Some(known) = computes.iter().find(|compute| compute.is_at(report)) {
            return known.clone();
        }
        computes.retain(|compute| !compute.is_unused());
        let own_connections = Arc::new(Semaphore::new(self.own_connections.min(Semaphore::MAX_PERMITS)));
        let compute =
            Arc::new(Compute { report: report.clone(), own_connections, trunks: tokio::sync::Mutex::default() });
        computes.push(compute.clone());
        compute
    }
}

impl Place {
    /// Opens the session's channel. Returns `None` if it is to have a connection.
    pub(super) async fn open_channel(&self, token: &str) -> io::Result<Option<Channel>> {
        if !self.is_shared {
            return Ok(None);
        }
        let mut trunks = self.compute.trunks.lock().await;
        trunks.retain(|trunk| !trunk.has_ended());
        if let Some(channel) = trunks.iter().find_map(Trunk::open) {
            return Ok(Some(channel));
        }
        let (trunk, channel) = timeout(OPENING_TIMEOUT, begin(&self.compute.report, token)).await??;
        trunks.push(trunk);
        Ok(Some(channel))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        metrics::gauge!(SHARED_SESSIONS).decrement(u8::from(self.is_shared));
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
