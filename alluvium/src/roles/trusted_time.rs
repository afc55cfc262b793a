//! [`TrustedTime`]: the second clock for the decisions to delete data for its age, even if all processes run on one machine.
//!
//! To a new process, a clock that is ahead looks like a long downtime. So `dev` and each log node keep the time in a file. If the clock is more than a day
//! past it, the log reports the stored time until the clock has advanced by another day. A wrong clock that is corrected meanwhile
//! deletes nothing, however often the process restarts.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::LogStore;
use alluvium_process::{CommandError, Context, shell};

const DAY_US: u64 = 24 * 60 * 60 * 1_000_000;
const OBSERVE_EVERY: Duration = Duration::from_secs(10 * 60);

/// Times are microseconds since 1970 UTC. The file has them in decimal digits, separated by a space.
#[derive(Default)]
struct TrustedTime {
    trusted_us: u64,
    /// The first reading that was too far ahead, while the clock is distrusted.
    distrusted_us: Option<u64>,
}

impl TrustedTime {
    /// A damaged file counts as one from 1970, which only delays deletions.
    fn parse(text: &str) -> Self {
        let mut times = text.split(' ').map_while(|time| time.parse().ok());
        Self { trusted_us: times.next().unwrap_or(0), distrusted_us: times.next() }
    }

    fn text(&self) -> String {
        let distrusted = self.distrusted_us.map_or_else(String::new, |us| format!(" {us}"));
        format!("{}{distrusted}", self.trusted_us)
    }

    /// Takes a reading of the clock. Returns the time that replaces it, if it is distrusted.
    fn observe(&mut self, now_us: u64) -> Option<u64> {
        if let Some(since_us) = self.distrusted_us.take_if(|since_us| now_us >= since_us.saturating_add(DAY_US)) {
            self.trusted_us = since_us + DAY_US;
        }
        if now_us <= self.trusted_us.saturating_add(DAY_US) {
            *self = Self { trusted_us: now_us, distrusted_us: None };
            return None;
        }
        self.distrusted_us = Some(self.distrusted_us.map_or(now_us, |since_us| since_us.min(now_us)));
        Some(self.trusted_us)
    }
}

/// Gives the log the trusted time of a data directory, now and for as long as the log is open. Call it before anything can expire.
pub(super) fn follow(data_dir: &Path, log: &Arc<LogStore>) -> Result<(), CommandError> {
    let path = data_dir.join("clock");
    let mut time = match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            TrustedTime { trusted_us: shell::clock_since_1970(), distrusted_us: None }
        }
        read => {
            let bytes = read.with_context(|| format!("cannot read {}", path.display()))?;
            TrustedTime::parse(&String::from_utf8_lossy(&bytes))
        }
    };
    let mut step = move |log: &LogStore| {
        let held_us = time.observe(shell::clock_since_1970());
        log.hold_clock_at(held_us);
        // An older or torn file is safe, so the write needs no fsync, and a full disk need not stop the server.
        if let Err(error) = std::fs::write(&path, time.text()) {
            tracing::warn!(%error, "cannot write {}", path.display());
        }
        held_us.is_some()
    };
    if step(log) {
        tracing::info!("the clock is more than a day past the last run; nothing more expires for up to a day");
    }
    let log = Arc::downgrade(log);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(OBSERVE_EVERY).await;
            let Some(log) = log.upgrade() else { return };
            step(&log);
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_trusted_only_after_a_day() {
        const HOUR_US: u64 = DAY_US / 24;
        let mut file = (100 * HOUR_US).to_string();
        for (hour, held_hour) in [
            (110, None),
            // A wrong clock, through a restart, and its correction.
            (9000, Some(110)),
            (9001, Some(110)),
            (112, None),
            // A long downtime.
            (500, Some(112)),
            (523, Some(112)),
            (524, None),
            // Rare short runs lag by one gap.
            (700, Some(524)),
            (900, Some(724)),
        ] {
            let mut time = TrustedTime::parse(&file);
            assert_eq!(time.observe(hour * HOUR_US), held_hour.map(|hour| hour * HOUR_US), "at {hour}");
            file = time.text();
        }
    }
}
