//! Counters and gauges with the label `branch`. Branches come and go, and the Prometheus recorder cannot remove a series.
//!
//! Such a series exists only while a handle to it exists. Its owner keeps the handle, so the series ends with its owner.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use metrics::{Counter, Gauge, Key};
use metrics_exporter_prometheus::formatting::sanitize_label_value;
use parking_lot::Mutex;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Counter,
    Gauge,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Series {
    name: String,
    kind: Kind,
    /// The labels in Prometheus' text format.
    labels: String,
}

/// The value of each series. A gauge stores the bits of an `f64`.
#[derive(Debug, Default)]
pub(super) struct BranchSeries(Mutex<BTreeMap<Series, Weak<AtomicU64>>>);

impl BranchSeries {
    /// Returns the counter for a key, or `None` if the key does not belong to a branch.
    pub fn counter(&self, key: &Key) -> Option<Counter> {
        self.register(key, Kind::Counter).map(|value| Counter::from_arc(value))
    }

    /// Returns the gauge for a key, or `None` if the key does not belong to a branch.
    pub fn gauge(&self, key: &Key) -> Option<Gauge> {
        self.register(key, Kind::Gauge).map(|value| Gauge::from_arc(value))
    }

    fn register(&self, key: &Key, kind: Kind) -> Option<Arc<AtomicU64>> {
        key.labels().find(|label| label.key() == "branch")?;
        let labels = key.labels().map(|label| format!("{}=\"{}\"", label.key(), sanitize_label_value(label.value())));
        let series = Series { name: key.name().to_owned(), kind, labels: labels.collect::<Vec<_>>().join(",") };
        let mut all = self.0.lock();
        let entry = all.entry(series).or_default();
        let value = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&value);
        Some(value)
    }

    /// Frees the memory of the series that have ended.
    pub fn prune(&self) {
        self.0.lock().retain(|_, value| value.strong_count() > 0);
    }

    /// Appends the series in Prometheus' text format.
    pub fn render(&self, out: &mut String) {
        let all = self.0.lock();
        let mut last_name = "";
        for (Series { name, kind, labels }, value) in all.iter() {
            let Some(value) = value.upgrade() else { continue };
            let bits = value.load(Ordering::Acquire);
            let (type_name, shown) = match kind {
                Kind::Counter => ("counter", bits.to_string()),
                Kind::Gauge => ("gauge", f64::from_bits(bits).to_string()),
            };
            if std::mem::replace(&mut last_name, name) != name {
                let _ = writeln!(out, "# TYPE {name} {type_name}");
            }
            let _ = writeln!(out, "{name}{{{labels}}} {shown}");
        }
    }
}

#[cfg(test)]
mod tests {
    use metrics::Label;

    use super::*;

    #[test]
    fn a_series_ends_with_its_last_handle() {
        let all = BranchSeries::default();
        let key = |name, branch: u32| Key::from_parts(name, vec![Label::new("branch", branch.to_string())]);
        assert!(all.gauge(&Key::from_name("lsn")).is_none());
        let _gauge = all.gauge(&key("lsn", 1));
        let _counter = all.counter(&key("reads", 2));
        for branch in 0..1000 {
            all.gauge(&key("lsn", branch)).unwrap().set(1.5);
            all.counter(&key("reads", branch)).unwrap().increment(7);
        }
        let _restarted = all.counter(&key("reads", 3));
        let mut text = String::new();
        all.render(&mut text);
        let expected = [
            "# TYPE lsn gauge",
            r#"lsn{branch="1"} 1.5"#,
            "# TYPE reads counter",
            r#"reads{branch="2"} 7"#,
            r#"reads{branch="3"} 0"#,
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
        all.prune();
        assert_eq!(all.0.lock().len(), 3);
    }
}
