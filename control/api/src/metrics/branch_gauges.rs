//! Gauges with the label `branch`. Branches come and go, and the Prometheus recorder cannot remove a series.
//!
//! A series ends when its value is NaN and no handle to it is left.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Gauge, Key};
use metrics_exporter_prometheus::formatting::sanitize_label_value;
use parking_lot::Mutex;

/// The bits of each series' value, by name and by the text of its labels.
#[derive(Debug, Default)]
pub(super) struct BranchGauges(Mutex<BTreeMap<(String, String), Arc<AtomicU64>>>);

fn value_of(bits: &AtomicU64) -> f64 {
    f64::from_bits(bits.load(Ordering::Acquire))
}

impl BranchGauges {
    /// Returns the gauge for a key, or `None` if the key does not belong to a branch.
    pub fn register(&self, key: &Key) -> Option<Gauge> {
        key.labels().find(|label| label.key() == "branch")?;
        let labels = key.labels().map(|label| format!("{}=\"{}\"", label.key(), sanitize_label_value(label.value())));
        let series = (key.name().to_owned(), labels.collect::<Vec<_>>().join(","));
        Some(Gauge::from_arc(self.0.lock().entry(series).or_default().clone()))
    }

    /// Removes the series that have ended.
    pub fn prune(&self) {
        self.0.lock().retain(|_, bits| Arc::strong_count(bits) > 1 || !value_of(bits).is_nan());
    }

    /// Appends the series in Prometheus' text format.
    pub fn render(&self, out: &mut String) {
        let series = self.0.lock();
        let mut last_name = "";
        for ((name, labels), value) in series.iter().map(|(series, bits)| (series, value_of(bits))) {
            if value.is_nan() {
                continue;
            }
            if std::mem::replace(&mut last_name, name) != name {
                let _ = writeln!(out, "# TYPE {name} gauge");
            }
            let _ = writeln!(out, "{name}{{{labels}}} {value}");
        }
    }
}

#[cfg(test)]
mod tests {
    use metrics::Label;

    use super::*;

    #[test]
    fn the_series_of_deleted_branches_go() {
        let gauges = BranchGauges::default();
        let mut text = String::new();
        let gauge =
            |branch: u32| gauges.register(&Key::from_parts("lsn", vec![Label::new("branch", branch.to_string())]));
        assert!(gauges.register(&Key::from_name("lsn")).is_none());
        for branch in 0..1000 {
            gauge(branch).expect("a branch's").set(if branch < 2 { 1.5 } else { f64::NAN });
        }
        let held = gauge(7).expect("a branch's");
        gauges.prune();
        held.set(7.0);
        assert_eq!(gauges.0.lock().len(), 3);
        gauges.render(&mut text);
        assert_eq!(text, "# TYPE lsn gauge\nlsn{branch=\"0\"} 1.5\nlsn{branch=\"1\"} 1.5\nlsn{branch=\"7\"} 7\n");
    }
}
