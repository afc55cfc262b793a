//! [`Attachments`]: the idle connection that a primary keeps to every log node, and the announcement of its loss.
//!
//! The system closes the connections of a process that dies, so the nodes learn of it at once. A loss is only a hint: a live primary
//! connects again, and no safety property depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_logstore_api::liveness::{Losses, Primary};
use alluvium_storage::{BranchId, Epoch};
use futures::stream::{StreamExt, select_all, unfold};
use tokio::sync::watch;
use tokio::time::Instant;

/// Branches with a lost primary that a node remembers. Beyond them the oldest loss is forgotten.
const MAX_LOST: usize = 256;
/// Longest address of a primary.
pub const MAX_ADDRESS_BYTES: usize = 512;

/// The newest primary of a branch.
struct Attached {
    primary: Primary,
    /// The number of the primary's open connections. A new connection may arrive before the end of the old one is
    /// detected.
    connections: usize,
    changed: Instant,
}

/// The primaries of one log node. Clones share them.
#[derive(Clone, Default)]
pub struct Attachments(Arc<watch::Sender<BTreeMap<BranchId, Attached>>>);

/// A guard for one connection of a primary. The connection counts as lost when the guard is dropped.
pub struct Attachment {
    attachments: Attachments,
    branch: BranchId,
    epoch: Epoch,
}

impl Attachments {
    /// Records a primary's connection. The connection of a replaced primary has no effect.
    pub fn attach(&self, branch: BranchId, primary: Primary) -> Attachment {
        let epoch = primary.epoch;
        self.0.send_modify(|branches| match branches.get_mut(&branch) {
            Some(known) if known.primary.epoch > epoch => {}
            Some(known) if known.primary.epoch == epoch => known.connections += 1,
            _ => drop(branches.insert(branch, Attached { primary, connections: 1, changed: Instant::now() })),
        });
        Attachment { attachments: self.clone(), branch, epoch }
    }

    /// Returns a stream that reports when this node loses its connection to the branch's primary. The stream ends when
    /// the node and all connections from primaries are gone.
    pub fn losses(&self, branch: BranchId) -> Losses {
        let mut states = self.0.subscribe();
        states.mark_changed();
        changes(unfold(states, move |mut states| async move {
            states.changed().await.ok()?;
            let lost = match states.borrow_and_update().get(&branch) {
                Some(Attached { primary, connections: 0, .. }) => Some(primary.clone()),
                _ => None,
            };
            Some((lost, states))
        }))
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.attachments.0.send_modify(|branches| {
            let Some(known) = branches.get_mut(&self.branch).filter(|known| known.primary.epoch == self.epoch) else {
                return;
            };
            known.connections = known.connections.saturating_sub(1);
            known.changed = Instant::now();
            let lost = || branches.iter().filter(|(_, known)| known.connections == 0);
            let oldest = lost().min_by_key(|(_, known)| known.changed).map(|(branch, _)| *branch);
            if let Some(oldest) = oldest.filter(|_| lost().count() > MAX_LOST) {
                branches.remove(&oldest);
            }
        });
    }
}

/// Combines one stream of lost primary connections per log node into a stream of the losses that a majority reports.
pub fn of_majority(nodes: Vec<Losses>) -> Losses {
    let mut reported = vec![None; nodes.len()];
    let numbered = nodes.into_iter().enumerate().map(|(node, losses)| losses.map(move |lost| (node, lost)));
    changes(select_all(numbered).map(move |(node, lost)| {
        reported[node] = lost;
        let votes = |primary: &Primary| reported.iter().flatten().filter(|other| *other == primary).count();
        reported.iter().flatten().find(|primary| 2 * votes(primary) > reported.len()).cloned()
    }))
}

/// Leaves out the items that equal the one before.
fn changes(states: impl futures::Stream<Item = Option<Primary>> + Send + 'static) -> Losses {
    let mut last = None;
    states.filter(move |state| std::future::ready(last.replace(state.clone()).as_ref() != Some(state))).boxed()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;

    const BRANCH: BranchId = BranchId(1);

    fn primary(epoch: u64) -> Primary {
        Primary { epoch: Epoch(epoch), lease: Duration::from_millis(200), address: "host:1".to_owned() }
    }

    /// The epochs of the items that are ready; 0 for no loss.
    fn told(losses: &mut Losses) -> Vec<u64> {
        let ready = std::iter::from_fn(|| losses.next().now_or_never().flatten());
        ready.map(|lost| lost.map_or(0, |primary| primary.epoch.0)).collect()
    }

    #[test]
    fn a_node_reports_the_newest_primary_while_it_has_no_connection() {
        let node = Attachments::default();
        let mut losses = node.losses(BRANCH);
        let first = node.attach(BRANCH, primary(1));
        let second = node.attach(BRANCH, primary(1));
        drop(first);
        assert_eq!(told(&mut losses), [0]);
        drop(second);
        assert_eq!((told(&mut losses), told(&mut node.losses(BRANCH))), (vec![1], vec![1]));
        let _old = node.attach(BRANCH, primary(1));
        let new = node.attach(BRANCH, primary(2));
        drop(node.attach(BRANCH, primary(1)));
        assert_eq!(told(&mut losses), [0]);
        drop(new);
        assert_eq!(told(&mut losses), [2]);
    }

    #[test]
    fn a_loss_counts_while_a_majority_reports_it() {
        let nodes = [(); 3].map(|()| Attachments::default());
        let mut losses = of_majority(nodes.iter().map(|node| node.losses(BRANCH)).collect());
        drop(nodes[0].attach(BRANCH, primary(1)));
        drop(nodes[1].attach(BRANCH, primary(2)));
        assert_eq!(told(&mut losses), [0], "they have lost different primaries");
        drop(nodes[2].attach(BRANCH, primary(2)));
        assert_eq!(told(&mut losses), [2]);
        let _again = nodes[1].attach(BRANCH, primary(2));
        assert_eq!(told(&mut losses), [0]);
    }

    #[test]
    fn only_losses_are_forgotten_beyond_the_limit() {
        let node = Attachments::default();
        let _open = node.attach(BranchId(0), primary(1));
        (1..=2 * MAX_LOST as u64).for_each(|branch| drop(node.attach(BranchId(branch), primary(1))));
        let known = node.0.borrow();
        assert_eq!(known.len(), MAX_LOST + 1);
        assert!(known.contains_key(&BranchId(0)) && !known.contains_key(&BranchId(1)));
    }
}
