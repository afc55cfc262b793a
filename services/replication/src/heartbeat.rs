//! [`Heartbeat`]: a thread that sends status updates while the applier is busy.
//!
//! A source ends a connection that is silent for `wal_sender_timeout`. One change can take longer than that, if it is DDL or waits
//! for a lock. Its transaction would then begin again without end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::thread::Thread;
use alluvium_decoding::protocol::{ReceiverFrame, StatusUpdate};
use alluvium_protocol::client::Client;
use alluvium_session::Server;
use alluvium_storage::Lsn;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::now;
use crate::worker::no_thread;

/// The minimum interval between status updates. The interval is a quarter of the source's timeout, clamped between this
/// value and `MAX_INTERVAL`.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_secs(2);

/// The connection of a replication stream, shared with a thread that sends status updates. Dropping it ends both.
pub(crate) struct Heartbeat {
    link: Arc<Mutex<Link>>,
    /// The heartbeat thread. It exits within one interval after the connection is dropped.
    _thread: Thread,
}

struct Link {
    client: Client,
    server: Arc<Server>,
    /// The position that is reported. The thread only repeats it.
    durable_lsn: Lsn,
    sent_at: Instant,
    /// The error of an earlier update. A part of that update may have been written, so no other can follow.
    failure: Option<SqlError>,
}

impl Link {
    fn send_status(&mut self, reply_requested: bool) -> Result<()> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let lsn = self.durable_lsn;
        let time_us = (self.server.clock)();
        let mut frame = Vec::<u8>::new();
        ReceiverFrame::Status(StatusUpdate { written: lsn, flushed: lsn, applied: lsn, time_us, reply_requested })
            .encode(&mut frame);
        self.sent_at = now();
        self.client.write_copy(&frame).inspect_err(|error| self.failure = Some(error.clone()))
    }

    /// Sends an update if one is due, and returns the time until the next.
    fn beat(&mut self, interval: Duration) -> Result<Duration> {
        if now() - self.sent_at >= interval {
            self.send_status(false)?;
        }
        Ok(interval.saturating_sub(now() - self.sent_at))
    }
}

impl Heartbeat {
    /// Takes over a client whose stream has begun at `durable_lsn`. `timeout` is the source's `wal_sender_timeout`, if it has one.
    pub fn start(client: Client, server: Arc<Server>, durable_lsn: Lsn, timeout: Option<Duration>) -> Result<Self> {
        let interval = timeout.map_or(MAX_INTERVAL, |timeout| (timeout / 4).clamp(MIN_INTERVAL, MAX_INTERVAL));
        let link = Arc::new(Mutex::new(Link { client, server, durable_lsn, sent_at: now(), failure: None }));
        let shared = Arc::downgrade(&link);
        let run = move || {
            // The applier gets an error of this thread from its own next update.
            while let Some(Ok(pause)) = shared.upgrade().map(|link| link.lock().beat(interval)) {
                std::thread::park_timeout(pause);
            }
        };
        // UNSUPERVISED: the thread runs no statement, and the interrupt of the client ends its writes.
        let thread = Thread::spawn(std::thread::Builder::new().name("heartbeat".to_owned()), run).map_err(no_thread)?;
        Ok(Self { link, _thread: thread })
    }

    /// The client, for one read. No update is sent while it is borrowed.
    pub fn client(&self) -> MappedMutexGuard<'_, Client> {
        MutexGuard::map(self.link.lock(), |link| &mut link.client)
    }

    /// Reports a durable position at once.
    pub fn report(&self, durable_lsn: Lsn, reply_requested: bool) -> Result<()> {
        let mut link = self.link.lock();
        link.durable_lsn = durable_lsn;
        link.send_status(reply_requested)
    }
}
