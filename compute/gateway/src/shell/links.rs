//! The connections that carry a gateway's links, one to each compute that serves sessions.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use super::dialer::connect;
use super::report::HEARTBEAT;
use super::routes::{Lease, Routes};
use crate::Sessions;

/// The pause after a compute has refused a link. It logs each refusal.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// Keeps the links. It never returns.
pub(super) async fn keep(routes: &Arc<Routes>, sessions: &Sessions) {
    let mut linked = BTreeSet::new();
    let mut links = FuturesUnordered::new();
    loop {
        for (source, lease) in routes.lease_links(&linked) {
            linked.insert(source);
            links.push(async move {
                let pause = link(lease, sessions).await;
                sleep(pause).await;
                source
            });
        }
        tokio::select! {
            Some(source) = links.next() => drop(linked.remove(&source)),
            () = routes.changed() => {}
            // A compute that reports again after a short silence changes no route.
            () = sleep(HEARTBEAT) => {}
        }
    }
}

/// Serves one link, and returns the pause before the next one.
async fn link(mut lease: Lease, sessions: &Sessions) -> Duration {
    let report = lease.report.clone();
    let serve = async {
        let Ok(stream) = connect(&report, SocketAddr::from(([0, 0, 0, 0], 0)), false).await else { return HEARTBEAT };
        let Err(error) = sessions.link(stream).await else { return HEARTBEAT };
        tracing::debug!(address = %report.address, %error, "cannot open the link to a compute");
        REFUSAL_PAUSE
    };
    tokio::select! {
        pause = serve => pause,
        () = lease.cut() => HEARTBEAT,
    }
}
