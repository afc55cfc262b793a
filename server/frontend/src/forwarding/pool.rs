//! The primary's side of forwarding: the choice of a replica, and the call to it.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::blocking::block_on;
use alluvium_logstore_api::archive::Lineage;
use alluvium_proto::analytics::{RunStatementRequest, RunStatementResponse};
use alluvium_session::{PoolCall, ReadPool};
use metrics::counter;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status, Streaming};

use crate::peers::{Peers, Replica};

/// The time within which a replica must have applied the snapshot.
const LONGEST_LAG: Duration = Duration::from_millis(100);
/// The value of [`LONGEST_LAG`] under `alluvium.forward = force`.
const LONGEST_FORCED_LAG: Duration = Duration::from_secs(10);
/// The further time within which a replica must have accepted or refused a query.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The time without a part of the answer after which the session is asked whether it gives up.
const RECONSIDER_EVERY: Duration = Duration::from_millis(40);
/// The time for which a lagging replica is not asked again.
const REST_AFTER_LAG: Duration = Duration::from_millis(500);
/// The time for which a replica is not asked again after any other failure.
const REST_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// The read pool of a primary's branch.
pub(crate) struct Pool {
    peers: Arc<Peers>,
    lineage: Lineage,
    runtime: Handle,
    /// The replicas that are left out, by name, each with the end of its rest.
    resting: Mutex<HashMap<String, Instant>>,
}

impl Pool {
    /// Creates the pool of a node on this timeline. The call must be made within a tokio runtime.
    pub(crate) fn new(peers: Arc<Peers>, lineage: Lineage) -> Self {
        Self { peers, lineage, runtime: Handle::current(), resting: Mutex::default() }
    }

    /// Offers a query to one replica after the other, until one accepts it.
    async fn offer(&self, call: PoolCall) -> Result<Streaming<RunStatementResponse>, String> {
        let mut replicas = self.peers.replicas().await;
        let mut reason = "the branch has no read pool".to_owned();
        // Rendezvous hashing: a change of the pool moves only the tables of the nodes that come or go.
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        replicas.sort_by_cached_key(|replica| hasher.hash_one((call.affinity, &replica.name)));
        let lag = if call.is_forced { LONGEST_FORCED_LAG } else { LONGEST_LAG };
        let request = RunStatementRequest {
            branch: self.peers.branch.0,
            log: self.lineage.log,
            timeline: self.lineage.timeline,
            snapshot: call.snapshot.0,
            wait_ms: lag.as_millis() as u32,
            node: String::new(),
            request: call.request.into(),
        };
        self.resting.lock().retain(|_, end| *end > Instant::now());
        for Replica { name, mut client } in replicas {
            if !call.is_forced && self.resting.lock().contains_key(&name) {
                reason = format!("{name} has recently lagged or failed");
                continue;
            }
            let asked = client.run_statement(RunStatementRequest { node: name.clone(), ..request.clone() });
            let status = match timeout(lag + ANSWER_WITHIN, asked).await {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => Status::unavailable("no answer"),
            };
            tracing::debug!(replica = name, %status, "a replica has not accepted a forwarded query");
            let (state, rest) = match status.code() {
                Code::ResourceExhausted => ("is busy", Duration::ZERO),
                Code::OutOfRange => ("lags", REST_AFTER_LAG),
                _ => ("is unavailable", REST_AFTER_FAILURE),
            };
            reason = format!("{name} {state}");
            self.resting.lock().insert(name, Instant::now() + rest);
        }
        Err(reason)
    }
}

impl ReadPool for Pool {
    fn start<'a>(
        &'a self,
        call: PoolCall,
        gives_up: &'a dyn Fn() -> bool,
    ) -> Result<Box<dyn Iterator<Item = Vec<u8>> + 'a>, String> {
        let mut parts = block_on(&self.runtime, self.offer(call)).map_err(|error| error.message().to_owned())??;
        // The probes of the connection end the wait for a replica that has stopped.
        Ok(Box::new(std::iter::from_fn(move || {
            let received = loop {
                match block_on(&self.runtime, async { timeout(RECONSIDER_EVERY, parts.message()).await }).ok()? {
                    Ok(received) => break received,
                    Err(_) if gives_up() => return None,
                    Err(_) => {}
                }
            };
            let received =
                received.inspect_err(|status| tracing::warn!(%status, "lost the replica of a forwarded query"));
            Some(Vec::from(received.ok()??.part))
        })))
    }

    fn count(&self, outcome: &'static str) {
        counter!("alluvium_forwarding_attempts_total", "outcome" => outcome).increment(1);
    }
}
