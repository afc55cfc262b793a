//! Runs queries one after another.

use std::time::{Duration, Instant};

use tokio_postgres::{Client, Error};

use crate::latency::{Latencies, Percentiles};

/// Asks each query so many times, in rounds. `told` is given the name and the time of each answer.
pub async fn ask(
    client: &Client,
    queries: &[(String, &str)],
    rounds: usize,
    mut told: impl FnMut(&str, Duration),
) -> Result<Vec<(String, Percentiles)>, Error> {
    let mut latencies = vec![Latencies::default(); queries.len()];
    for _ in 0..rounds {
        for ((name, query), latencies) in queries.iter().zip(&mut latencies) {
            #[expect(clippy::disallowed_methods, reason = "measures a server")]
            let begun = Instant::now();
            client.simple_query(query).await?;
            let took = begun.elapsed();
            told(name, took);
            latencies.add(took);
        }
    }
    Ok(queries.iter().map(|(name, _)| name.clone()).zip(latencies.iter_mut().map(Latencies::percentiles)).collect())
}

/// Geometric mean of the medians, in milliseconds.
pub fn mean_ms(latencies: &[(String, Percentiles)]) -> f64 {
    let sum: f64 = latencies.iter().map(|(_, found)| found.p50.max(1e-3).ln()).sum();
    (sum / latencies.len().max(1) as f64).exp()
}
