//! [`Meter`]: lines about the progress of a step, with its rate and the time that is left.

use std::time::{Duration, Instant};

/// The interval between progress messages.
const INTERVAL: Duration = Duration::from_secs(2);

/// The source of lines about the progress of one step.
pub struct Meter {
    /// The function that formats an amount.
    unit: fn(u64) -> String,
    /// The first sample. Work that was done before it does not count for the rate.
    first: Option<(Instant, u64)>,
    /// The time of the last line, from the first sample.
    shown: Duration,
}

impl Meter {
    /// A meter without samples. `unit` gives the text of an amount.
    pub fn new(unit: fn(u64) -> String) -> Self {
        Self { unit, first: None, shown: Duration::ZERO }
    }

    /// Takes a sample, and returns a line if one is due. `total` may be an estimate.
    pub fn sample(&mut self, done: u64, total: u64, now: Instant) -> Option<String> {
        let (begun, before) = *self.first.get_or_insert((now, done));
        if now - begun < self.shown + INTERVAL {
            return None;
        }
        self.shown = now - begun;
        let rate = done.saturating_sub(before) as f64 / self.shown.as_secs_f64();
        let [done_text, total_text, rate_text] = [done, total.max(done), rate.round() as u64].map(self.unit);
        let left = Duration::try_from_secs_f64((total.saturating_sub(done) as f64 / rate).ceil()).ok();
        let left = left
            .filter(|left| !left.is_zero())
            .map(|left| format!(", about {} left", humantime::format_duration(left)));
        Some(format!("{done_text} of {total_text}, {rate_text}/s{}", left.unwrap_or_default()))
    }
}

/// A number of bytes with its unit.
pub(crate) fn size(bytes: u64) -> String {
    bytesize::ByteSize(bytes).to_string()
}

/// A number of rows with its unit.
pub fn rows(count: u64) -> String {
    format!("{count} rows")
}
