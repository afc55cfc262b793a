//! Events of a compute that becomes the primary. The compute records them itself, so that failovers need no control process to be
//! listed.

use std::sync::Arc;

use alluvium_cluster::health::events::{self, Event};
use alluvium_cluster::{Computes, Node, NodeState, Verb};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_pageserver_api::clock::WallClock;
use tokio::sync::watch;

use crate::{Cause, Served};

/// The time after its end within which an operation can count as the cause of a takeover, in microseconds.
const CAUSE_WITHIN_US: u64 = 1_000_000;

/// Records an event whenever the node `name` becomes a primary, unless it resumes a suspended instance.
pub async fn record<S>(
    name: String,
    mut node: watch::Receiver<Node>,
    served: watch::Receiver<Served<S>>,
    computes: Arc<Computes>,
    metadata: Arc<dyn MetadataClient>,
    clock: WallClock,
) {
    let mut before = NodeState::Idle;
    while node.changed().await.is_ok() {
        let state = node.borrow_and_update().state;
        if state == NodeState::Primary && !matches!(before, NodeState::Primary | NodeState::Suspended) {
            let now_us = clock.now().to_unix_us();
            let (branch, instance, log, id, cause) = {
                let served = served.borrow();
                (
                    served.branch_name.clone(),
                    served.instance.clone(),
                    served.log.clone(),
                    served.branch,
                    served.takeover,
                )
            };
            let operations = computes.operations().await.unwrap_or_default();
            // The clocks choose only the wording of the event.
            let is_ordered = operations.iter().any(|(operation, _)| {
                operation.instance == instance
                    && matches!(operation.verb, Verb::Switchover | Verb::Failover)
                    && operation.ended_us.is_none_or(|ended_us| ended_us + CAUSE_WITHIN_US > now_us)
            });
            let is_first =
                log.status(id).await.is_ok_and(|status| alluvium_logstore_api::archive::is_first_epoch(status.epoch));
            let event = if before != NodeState::Standby || is_first {
                Event::info("primary.started", &name, format!("{name} has started as the primary of {branch}"))
            } else if is_ordered {
                Event::info(
                    "primary.switchover",
                    &name,
                    format!("{name} has taken over as the primary of {branch}, as requested"),
                )
            } else {
                // Without a promotion: the node's standby had ended, and it won the election at its next start.
                let why = cause.map_or("was gone", Cause::describe);
                let message =
                    format!("automatic failover: {name} is the primary of {branch}, because the former one {why}");
                Event::warning("primary.failover", &name, message)
            };
            events::record(&*metadata, now_us, event).await;
        }
        // Starting lies between a suspension and its end.
        if state != NodeState::Starting {
            before = state;
        }
    }
}
