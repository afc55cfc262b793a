//! The process's metrics: one recorder, rendered for Prometheus.

mod branch_series;

use std::sync::Arc;
use std::time::Duration;

use branch_series::BranchSeries;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

/// Renders what the recorder has gathered.
#[derive(Clone, Debug)]
pub struct Metrics {
    prometheus: PrometheusHandle,
    of_branches: Arc<BranchSeries>,
    /// Whether `/metrics` needs the scope `read`.
    pub(crate) is_private: bool,
}

impl Metrics {
    pub(crate) fn of(prometheus: PrometheusHandle) -> Metrics {
        Metrics { prometheus, of_branches: Arc::default(), is_private: false }
    }

    /// Shows the metrics only to callers that may read the admin API. Their labels have the names of branches, roles and databases.
    #[must_use]
    pub fn private(self) -> Metrics {
        Metrics { is_private: true, ..self }
    }

    /// All series, in Prometheus' text format.
    pub fn render(&self) -> String {
        let mut text = self.prometheus.render();
        self.of_branches.render(&mut text);
        text
    }
}

struct ProcessRecorder(PrometheusRecorder, Arc<BranchSeries>);

impl Recorder for ProcessRecorder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, description: SharedString) {
        self.0.describe_counter(name, unit, description);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, description: SharedString) {
        self.0.describe_gauge(name, unit, description);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, description: SharedString) {
        self.0.describe_histogram(name, unit, description);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.1.counter(key).unwrap_or_else(|| self.0.register_counter(key, metadata))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.1.gauge(key).unwrap_or_else(|| self.0.register_gauge(key, metadata))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.0.register_histogram(key, metadata)
    }
}

/// The upper bounds of latency buckets, in seconds. They range from a slow memory access to a lost request.
const LATENCY_SECONDS: [f64; 16] =
    [0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// The upper bounds of size buckets, in bytes. They range from one small commit to the largest commit group.
const SIZE_BYTES: [f64; 9] = [128.0, 512.0, 2048.0, 8192.0, 32768.0, 131072.0, 524288.0, 2097152.0, 8388608.0];

/// Upper bounds of counts of things done at once.
const COUNTS: [f64; 10] = [1.0, 2.0, 3.0, 4.0, 6.0, 8.0, 16.0, 32.0, 64.0, 256.0];

/// The name suffixes of the histograms whose values are counts.
const COUNTING: [&str; 2] = ["_group_entries", "_layers_per_read"];

/// The interval at which histogram samples are aggregated into buckets, even if the metrics are not read.
const UPKEEP: Duration = Duration::from_secs(5);

/// The process has no recorder of metrics, and must not start.
#[derive(Debug, thiserror::Error)]
#[error("cannot install the metrics recorder: {0}")]
pub struct InstallError(#[source] Box<dyn std::error::Error + Send + Sync>);

/// Installs the process's recorder. Call once, before any tier registers a metric. Every histogram has buckets, so that
/// those of several processes can be added up.
pub fn install() -> Result<Metrics, InstallError> {
    let microseconds = LATENCY_SECONDS.map(|seconds| seconds * 1e6);
    let failed = |error| InstallError(Box::new(error));
    let mut builder = PrometheusBuilder::new();
    for (suffix, buckets) in [("_seconds", &LATENCY_SECONDS[..]), ("_us", &microseconds), ("_bytes", &SIZE_BYTES)] {
        builder = builder.set_buckets_for_metric(Matcher::Suffix(suffix.to_owned()), buckets).map_err(failed)?;
    }
    for suffix in COUNTING {
        builder = builder.set_buckets_for_metric(Matcher::Suffix(suffix.to_owned()), &COUNTS).map_err(failed)?;
    }
    let prometheus = builder.build_recorder();
    let metrics = Metrics::of(prometheus.handle());
    let recorder = ProcessRecorder(prometheus, metrics.of_branches.clone());
    metrics::set_global_recorder(recorder).map_err(|error| InstallError(Box::new(error)))?;
    Ok(metrics)
}

/// Aggregates histogram samples for as long as the process runs. Otherwise their memory would grow until the metrics
/// are read.
pub async fn keep_up(metrics: Metrics) {
    let mut interval = tokio::time::interval(UPKEEP);
    loop {
        interval.tick().await;
        metrics.prometheus.run_upkeep();
        metrics.of_branches.prune();
    }
}
