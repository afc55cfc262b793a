//! The comparison of each process's wall clock with that of the log's leader.
//!
//! A process reads the leader's clock now and then, and advances that reading by its monotonic clock. So it notices a jump of its own
//! clock without a request. It publishes a difference in its [report](super::processes), and the monitor makes a problem of those.

use std::time::Duration;

use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::clock::WallClock;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::health::events::Severity;
use crate::health::processes::Process;
use crate::health::{Problem, ProblemKind};

/// The clock offset, in seconds, beyond which a problem is reported.
pub const MAX_OFFSET_SECONDS: i64 = 5;
/// Interval at which the leader's clock is read.
const READ_EVERY: Duration = Duration::from_secs(10);
/// The number of processes that the problem names.
const MAX_NAMED: usize = 4;

/// A reading of the leader's clock, which was taken between two instants.
#[derive(Clone, Copy)]
struct Reading {
    time: WallTime,
    asked: Instant,
    answered: Instant,
}

/// One process's comparison of its clock with the leader's.
pub struct ClockWatch {
    clock: WallClock,
    reading: Mutex<Option<Reading>>,
}

impl ClockWatch {
    /// Creates a comparison for this clock. The leader's clock has not been read yet.
    pub fn new(clock: WallClock) -> ClockWatch {
        ClockWatch { clock, reading: Mutex::default() }
    }

    /// Reads the leader's clock, without end.
    pub async fn run(&self, metadata: &dyn MetadataClient) {
        loop {
            let asked = Instant::now();
            // Other callers report an outage of the log service. The last reading stays in use meanwhile.
            if let Ok(Some(time_us)) = metadata.remote_time_us().await {
                let time = WallTime::from_unix_us(time_us);
                *self.reading.lock() = Some(Reading { time, asked, answered: Instant::now() });
            }
            sleep(READ_EVERY).await;
        }
    }

    /// The whole seconds by which this clock is certainly ahead of the leader's; negative if it is behind. A slow answer or a pause of
    /// the process makes the result smaller, never larger.
    pub fn offset_seconds(&self) -> i64 {
        let Some(reading) = *self.reading.lock() else { return 0 };
        let earliest = reading.time.after(reading.answered.elapsed());
        let own = self.clock.raw();
        let latest = reading.time.after(reading.asked.elapsed());
        let own_us = own.to_unix_us();
        let nearest_us = own_us.max(earliest.to_unix_us()).min(latest.to_unix_us());
        own_us.wrapping_sub(nearest_us).cast_signed() / 1_000_000
    }
}

/// Returns a problem if any of these processes has reported a clock offset.
pub(crate) fn problem(reports: &[Process]) -> Option<Problem> {
    let differing: Vec<&Process> = reports.iter().filter(|report| report.clock_offset_s != 0).collect();
    let describe = |report: &&Process| {
        let direction = if report.clock_offset_s > 0 { "ahead" } else { "behind" };
        format!("{} {} is {} s {direction}", report.tier, report.name, report.clock_offset_s.unsigned_abs())
    };
    let mut named: Vec<String> = differing.iter().take(MAX_NAMED).map(describe).collect();
    if differing.len() > MAX_NAMED {
        named.push(format!("and {} more", differing.len() - MAX_NAMED));
    }
    let message = format!("clocks differ from the log's: {}", named.join(", "));
    (!differing.is_empty()).then(|| Problem::new(Severity::Warning, ProblemKind::ClockDiffers, "clocks", message))
}
