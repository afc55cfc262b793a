//! [`ShardGauges`]: the owner of the series that describe one shard.

use std::collections::BTreeMap;

use metrics::{Gauge, Label};
use parking_lot::Mutex;

use crate::config::PageServerConfig;

/// The gauges of a shard. Their series end with it, so a shard that has moved does not appear stalled here.
#[derive(Debug)]
pub(crate) struct ShardGauges {
    labels: Vec<Label>,
    /// The gauges that have been used, by name and by the label `kind`.
    handles: Mutex<BTreeMap<(&'static str, Option<&'static str>), Gauge>>,
}

impl ShardGauges {
    /// Creates the gauges of a shard. `role` is the label of a read-only copy, and `None` for the shard's owner.
    pub fn new(config: &PageServerConfig, role: Option<&'static str>) -> Self {
        let mut labels =
            vec![Label::new("branch", config.branch.to_string()), Label::new("shard", config.shard.to_string())];
        labels.extend(role.map(|role| Label::new("role", role)));
        Self { labels, handles: Mutex::default() }
    }

    /// Returns a gauge. Its series begins with the first call.
    pub fn get(&self, name: &'static str) -> Gauge {
        self.handle(name, None)
    }

    /// Returns a gauge that has the further label `kind`.
    pub fn of_kind(&self, name: &'static str, kind: &'static str) -> Gauge {
        self.handle(name, Some(kind))
    }

    fn handle(&self, name: &'static str, kind: Option<&'static str>) -> Gauge {
        let register = || {
            let mut labels = self.labels.clone();
            labels.extend(kind.map(|kind| Label::new("kind", kind)));
            metrics::gauge!(name, labels)
        };
        self.handles.lock().entry((name, kind)).or_insert_with(register).clone()
    }
}
