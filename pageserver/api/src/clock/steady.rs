//! A wall clock that follows a jump ahead only after a day, for the expiry of history.
//!
//! A jump of all clocks, as from a wrong time server, would otherwise expire the whole retention window at once. The monotonic clock
//! reveals it. A jump may also be right, as after a suspension of the machine, so one that lasts is accepted.
//!
//! The first reading is always accepted. To a new process, a wrong clock and a long downtime look the same: all stored times are old,
//! and no monotonic clock spans the gap.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::clock::{CLOCKS_DIFFER_US, WallClock};
use crate::metrics::BACKGROUND_FAILURES;

/// The time for which a jump ahead must last before it is accepted.
const ACCEPT_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// Offsets are the wall clock minus the monotonic clock, in microseconds.
struct Offsets {
    accepted_us: i64,
    /// When a jump was first seen, and the least offset since then.
    jump: Option<(Instant, i64)>,
}

impl Offsets {
    /// The offset to use when the wall clock has `offset_us`.
    fn observe(&mut self, offset_us: i64) -> i64 {
        let ahead_us = offset_us - self.accepted_us;
        if ahead_us <= CLOCKS_DIFFER_US.cast_signed() {
            self.accepted_us = offset_us;
            self.jump = None;
            return offset_us;
        }
        let (since, least_us) = self.jump.get_or_insert_with(|| {
            let seconds = ahead_us / 1_000_000;
            tracing::warn!(
                seconds,
                "the system clock has jumped ahead; the retention of old page versions ignores the jump for one day"
            );
            metrics::counter!(BACKGROUND_FAILURES, "work" => "clock").increment(1);
            (Instant::now(), offset_us)
        });
        *least_us = offset_us.min(*least_us);
        if since.elapsed() >= ACCEPT_AFTER {
            tracing::warn!("the system clock has stayed ahead for a day; old page versions now expire by the new time");
            self.accepted_us = *least_us;
            self.jump = None;
        }
        self.accepted_us
    }
}

impl WallClock {
    /// Returns a clock that ignores this clock's forward jumps of the last day. It is never ahead of this clock.
    #[must_use]
    pub fn steady(self) -> WallClock {
        let began = Instant::now();
        let raw = self.raw.clone();
        let offsets = Mutex::new(Offsets { accepted_us: self.now().to_unix_us().cast_signed(), jump: None });
        let now = Arc::new(move || {
            // In this order: a pause between the readings then looks like a jump, which the next reading takes back.
            let elapsed_us = began.elapsed().as_micros() as i64;
            let wall_us = self.now().to_unix_us().cast_signed();
            (elapsed_us + offsets.lock().observe(wall_us - elapsed_us)).cast_unsigned()
        });
        WallClock { now, raw }
    }
}
