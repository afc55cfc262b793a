//! Autoscaling of read pools by the load of their nodes.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::instances::record::AutoScaling;

/// The processor utilization above which a read pool gains a node.
const BUSY: f64 = 0.7;
/// A node is removed if the processor utilization of the remaining nodes would stay below this value.
const QUIET: f64 = 0.5;
/// The time for which a pool must be busy before a node is added, because a brief spike is over before a new node
/// helps. `QUIET_FOR` likewise delays a removal, because a node that was needed is soon needed again.
const BUSY_FOR: Duration = Duration::from_secs(5);
const QUIET_FOR: Duration = Duration::from_secs(60);

/// Autoscaler state: the observed load of pools.
#[derive(Default)]
pub struct Scaler {
    /// By instance: whether it was busy or quiet, and since when.
    since: HashMap<String, (bool, Instant)>,
}

impl Scaler {
    /// Returns the new number of nodes for the pool `id`, or `None` for no change. `loads` holds the processor
    /// utilization of each serving node, as a fraction.
    pub fn decide(&mut self, id: &str, limits: AutoScaling, nodes: u32, loads: &[f64], now: Instant) -> Option<u32> {
        let bounded = nodes.clamp(limits.min_nodes, limits.max_nodes);
        if bounded != nodes {
            self.since.remove(id);
            return Some(bounded);
        }
        // Nodes that are still starting will change the load.
        if loads.len() < nodes as usize {
            self.since.remove(id);
            return None;
        }
        let total: f64 = loads.iter().sum();
        let busy = nodes < limits.max_nodes && total > BUSY * f64::from(nodes);
        let quiet = nodes > limits.min_nodes && total < QUIET * f64::from(nodes - 1);
        if !busy && !quiet {
            self.since.remove(id);
            return None;
        }
        let (was_busy, since) = *self.since.entry(id.to_owned()).or_insert((busy, now));
        if was_busy != busy {
            self.since.insert(id.to_owned(), (busy, now));
            return None;
        }
        let (after, next) = if busy { (BUSY_FOR, nodes + 1) } else { (QUIET_FOR, nodes - 1) };
        if now.duration_since(since) < after {
            return None;
        }
        self.since.remove(id);
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pools_follow_their_load() {
        let limits = AutoScaling { min_nodes: 1, max_nodes: 3 };
        let mut scaler = Scaler::default();
        let mut decide = |nodes: u32, loads: &[f64]| scaler.decide("reads", limits, nodes, loads, Instant::now());
        assert_eq!(decide(0, &[]), Some(1), "below its least size");
        assert_eq!(decide(1, &[0.9]), None);
        tokio::time::advance(BUSY_FOR).await;
        assert_eq!(decide(1, &[0.9]), Some(2));
        assert_eq!(decide(2, &[0.9]), None, "the second is not there yet");
        assert_eq!(decide(2, &[0.8, 0.9]), None);
        tokio::time::advance(BUSY_FOR).await;
        assert_eq!(decide(2, &[0.4, 0.5]), None, "the load was over before");
        assert_eq!(decide(2, &[0.9, 0.9]), None);
        tokio::time::advance(BUSY_FOR).await;
        assert_eq!(decide(2, &[0.9, 0.9]), Some(3));
        tokio::time::advance(QUIET_FOR).await;
        assert_eq!(decide(3, &[0.9, 0.9, 0.9]), None, "there are no more");
        assert_eq!(decide(3, &[0.2, 0.2, 0.2]), None);
        tokio::time::advance(QUIET_FOR).await;
        assert_eq!(decide(3, &[0.2, 0.2, 0.2]), Some(2));
        assert_eq!(decide(1, &[0.0]), None, "the last one stays");
    }
}
