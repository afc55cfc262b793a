//! The seeds of a generated test: a fixed range in the gate, or a longer search that the environment asks for.

use std::time::{Duration, Instant};

use super::tools::setting;

/// Read from `ALLUVIUM_SEED` (the first one), `ALLUVIUM_CASES` (their number) and `ALLUVIUM_SECONDS` (a duration).
/// A first seed without the other two runs alone.
pub struct Seeds {
    /// The first seed.
    pub first: u64,
    /// None of the variables is set.
    pub is_gate: bool,
    count: u64,
    duration: Duration,
}

impl Seeds {
    /// Without any of the variables: 1 to `gate_count`.
    pub fn from_environment(gate_count: u64) -> Seeds {
        let read = |name: &str| std::env::var_os(name).map(|_| setting(name, 0_u64));
        let first = read("ALLUVIUM_SEED");
        let count = read("ALLUVIUM_CASES");
        let seconds = read("ALLUVIUM_SECONDS");
        Seeds {
            first: first.unwrap_or(1),
            is_gate: (first, count, seconds) == (None, None, None),
            count: count.or(seconds.map(|_| u64::MAX)).or(first.map(|_| 1)).unwrap_or(gate_count),
            duration: seconds.map_or(Duration::MAX, Duration::from_secs),
        }
    }

    /// The seeds in order. The duration counts from this call.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        let begun = Instant::now();
        (self.first..self.first.saturating_add(self.count)).take_while(move |_| begun.elapsed() < self.duration)
    }
}
