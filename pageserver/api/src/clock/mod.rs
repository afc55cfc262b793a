//! [`WallClock`]: the time by which history, leases and branches expire.

mod steady;

use std::sync::Arc;

use alluvium_logstore_api::client::{LogError, MetadataClient};
use alluvium_logstore_api::time::{TwoClocks, WallTime};

/// A commit time that lies further in the future than this, in microseconds, is ahead of the clock. Clocks of machines may differ
/// by less.
pub const CLOCKS_DIFFER_US: u64 = 60 * 1_000_000;

/// The wall clock of this process. Its readings have no order: a decision to delete takes them from [`WallClock::with_log`].
#[derive(Clone)]
pub struct WallClock {
    now: Arc<dyn Fn() -> u64 + Send + Sync>,
    raw: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl WallClock {
    /// A clock that reads `now_us`, in microseconds since 1970 UTC.
    pub fn new(now_us: impl Fn() -> u64 + Send + Sync + 'static) -> WallClock {
        let now = Arc::new(now_us);
        WallClock { raw: now.clone(), now }
    }

    /// The present time.
    pub fn now(&self) -> WallTime {
        WallTime::from_unix_us((self.now)())
    }

    /// Returns the wall clock time, including any forward jump that [`WallClock::steady`] has not accepted yet. Grace
    /// periods start from this time, because accepting the jump would otherwise end them immediately.
    pub fn raw(&self) -> WallTime {
        WallTime::from_unix_us((self.raw)())
    }

    /// The readings of this clock without a second machine. They differ only while [`WallClock::steady`] holds back a jump.
    /// Expiry needs this clock and the log's. If these readings show no expiry, the caller need not ask the log for its time.
    pub fn alone(&self) -> TwoClocks {
        TwoClocks::new(self.now(), self.raw())
    }

    /// The readings of this clock and of the log's. A log that runs in this process has no clock of its own.
    pub async fn with_log(&self, metadata: &dyn MetadataClient) -> Result<TwoClocks, LogError> {
        let log_time = metadata.remote_time_us().await?.map(WallTime::from_unix_us);
        Ok(log_time.into_iter().fold(self.alone(), TwoClocks::including))
    }
}

impl Default for WallClock {
    fn default() -> WallClock {
        #[expect(clippy::disallowed_methods, reason = "how long history is kept; whoever tests it brings a clock")]
        let now = || std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        WallClock::new(move || u64::try_from(now().as_micros()).unwrap_or(u64::MAX))
    }
}

impl std::fmt::Debug for WallClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WallClock")
    }
}
