//! Latency statistics.

use serde::{Deserialize, Serialize};

/// Durations in microseconds.
#[derive(Clone, Debug, Default)]
pub struct Latencies(Vec<u32>);

/// Percentiles, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Percentiles {
    pub count: usize,
    pub mean: f64,
    pub p50: f64,
    pub p95: f64,
    pub p99: f64,
    pub highest: f64,
}

impl Latencies {
    /// One more.
    pub fn add(&mut self, took: std::time::Duration) {
        self.0.push(u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
    }

    /// Those of another client.
    pub fn merge(&mut self, other: Latencies) {
        self.0.extend(other.0);
    }

    pub fn percentiles(&mut self) -> Percentiles {
        if self.0.is_empty() {
            return Percentiles::default();
        }
        self.0.sort_unstable();
        let ms = |us: u32| f64::from(us) / 1e3;
        let at = |share: f64| ms(self.0[((self.0.len() as f64 * share) as usize).min(self.0.len() - 1)]);
        let sum: u64 = self.0.iter().copied().map(u64::from).sum();
        Percentiles {
            count: self.0.len(),
            mean: sum as f64 / self.0.len() as f64 / 1e3,
            p50: at(0.5),
            p95: at(0.95),
            p99: at(0.99),
            highest: ms(self.0[self.0.len() - 1]),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn percentiles_are_of_all() {
        let mut one = Latencies::default();
        let mut other = Latencies::default();
        (1..=50).for_each(|ms| one.add(Duration::from_millis(ms)));
        (51..=100).for_each(|ms| other.add(Duration::from_millis(ms)));
        one.merge(other);
        let found = one.percentiles();
        assert_eq!((found.count, found.mean, found.p50, found.p99, found.highest), (100, 50.5, 51.0, 100.0, 100.0));
        assert_eq!(Latencies::default().percentiles(), Percentiles::default());
    }
}
