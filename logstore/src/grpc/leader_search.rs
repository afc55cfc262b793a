//! [`LeaderSearch`]: a client's way off a node that has stopped without closing its connections.
//!
//! The timeouts of a connection take seconds, and shorter ones would break those of a busy node. So a call that waits has the other
//! nodes asked, and is given up only when one of them answers as the leader.

use std::time::Duration;

use alluvium_proto::logstore as wire;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::endpoints::{Endpoints, NodeClient};

/// The time that a call waits before the search for another leader begins.
const SUSPECT_AFTER: Duration = Duration::from_millis(200);
/// Pause between two rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// The timeout of one search round, because another node may be unresponsive too.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);
/// The extra time that the suspect node gets to respond after the leader has responded. The two may be the same node
/// under different addresses.
const LAST_CHANCE: Duration = Duration::from_millis(25);

/// The search for a new leader when a node stops responding. It holds the last node found to be replaced, and the time.
/// The mutex allows one search at a time.
#[derive(Default)]
pub(super) struct LeaderSearch(Mutex<Option<(String, Instant)>>);

impl LeaderSearch {
    /// Resolves when the node at `suspect` is unresponsive and another node is the leader. The client then uses that
    /// leader.
    pub(super) async fn replaced(&self, endpoints: &Endpoints, suspect: &str) {
        let began = Instant::now();
        sleep(SUSPECT_AFTER).await;
        loop {
            let mut found = self.0.lock().await;
            if found.as_ref().is_some_and(|(address, at)| address == suspect && *at > began) {
                return;
            }
            if let Ok(Some(leader)) = timeout(ROUND_TIMEOUT, Box::pin(successor(endpoints, suspect))).await {
                endpoints.move_on(suspect, Some(&leader));
                *found = Some((suspect.to_owned(), Instant::now()));
                return;
            }
            sleep(ROUND_PAUSE).await;
        }
    }
}

/// Another node that answers as the leader while `suspect` does not answer at all.
async fn successor(endpoints: &Endpoints, suspect: &str) -> Option<String> {
    let (mut own, others): (Vec<_>, Vec<_>) = endpoints.all().into_iter().partition(|(address, _)| address == suspect);
    let asked = Instant::now();
    let mut answers: FuturesUnordered<_> = others.into_iter().map(if_leader).collect();
    while let Some(answer) = answers.next().await {
        if answer.is_some() {
            let is_silent = timeout(asked.elapsed() + LAST_CHANCE, if_leader(own.pop()?)).await.is_err();
            return answer.filter(|_| is_silent);
        }
    }
    None
}

/// The node's address, if it answers a linearizable read.
async fn if_leader(node: (String, NodeClient)) -> Option<String> {
    let (address, mut client) = node;
    let answer =
        client.list(wire::ListRequest { since: None, prefix: String::new(), exact: true, seen: None }).await.ok()?;
    answer.into_inner().failure.is_none().then_some(address)
}
