//! A replica's side of forwarding: the admission of a query, and its thread.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_base::handoff::Supervisor;
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_logstore_api::archive::Lineage;
use alluvium_proto::analytics::{RunStatementRequest, RunStatementResponse};
use alluvium_session::Server;
use alluvium_storage::Lsn;
use futures::StreamExt;
use futures::stream::BoxStream;
use metrics::counter;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tonic::Status;

/// The maximum number of forwarded queries that run at once, for each core.
const QUERIES_PER_CORE: usize = 8;
/// The maximum number of forwarded queries that run at once, with any number of cores.
const MAX_QUERIES: usize = 64;
/// The maximum number of parts of an answer that are buffered until they are sent.
const READY_PARTS: usize = 2;
/// The lag from which a replica counts as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// The parts of the answer to a forwarded query.
pub(crate) type Parts = BoxStream<'static, Result<RunStatementResponse, Status>>;

/// The admission of forwarded queries to one node.
pub(crate) struct ForwardedQueries {
    lineage: Arc<OnceLock<Lineage>>,
    slots: Arc<Semaphore>,
}

/// A guard that ends a query when the primary no longer waits for it. No exception handler can catch that interrupt.
struct Caller(Arc<Interrupt>);

impl Drop for Caller {
    fn drop(&mut self) {
        self.0.raise(InterruptReason::ClientGone);
    }
}

impl ForwardedQueries {
    pub(crate) fn new(lineage: Arc<OnceLock<Lineage>>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { lineage, slots: Arc::new(Semaphore::new(MAX_QUERIES.min(cores * QUERIES_PER_CORE))) }
    }

    /// Starts a query on the server of its branch, once that has applied the snapshot.
    pub(crate) async fn start(&self, server: Arc<Server>, call: RunStatementRequest) -> Result<Parts, Status> {
        if !self.lineage.get().is_some_and(|own| has_same_history(own, call.log, call.timeline))
            || !server.store.is_standby()
        {
            return Err(Status::failed_precondition("this compute node is not a replica of the caller"));
        }
        let slot = self.slots.clone().try_acquire_owned();
        let slot = slot.map_err(|_| Status::resource_exhausted("too many forwarded queries are running"))?;
        if !has_applied(&server, Lsn(call.snapshot), Duration::from_millis(call.wait_ms.into())).await {
            return Err(Status::out_of_range("this replica has not applied the snapshot"));
        }
        let interrupt = Arc::new(Interrupt::of_process(server.activity.next_process()));
        let caller = Caller(interrupt.clone());
        let supervisor = Supervisor::of(interrupt.clone());
        let (sender, mut parts) = mpsc::channel(READY_PARTS);
        let runtime = Handle::current();
        let work = move || {
            let _slot = slot;
            let _timers = runtime.enter();
            // The receiver ends only together with `caller`.
            server.run_forwarded(&call.request, &call.node, interrupt, &mut |part| drop(sender.blocking_send(part)));
        };
        supervisor.start_thread("forwarded", work).map_err(|error| Status::resource_exhausted(error.message()))?;
        counter!("alluvium_forwarding_accepted_total").increment(1);
        let parts = futures::stream::poll_fn(move |context| {
            let _caller = &caller;
            parts.poll_recv(context)
        });
        Ok(parts.map(|part| RunStatementResponse { part: part.into() }).map(Ok).boxed())
    }
}

/// Waits for a snapshot. A stalled replica does not wait, because each abandoned wait takes memory until replay passes its LSN.
async fn has_applied(server: &Server, snapshot: Lsn, within: Duration) -> bool {
    let store = &server.store;
    store.durable_lsn() >= snapshot
        || store.lag() < STALLED_AFTER && matches!(timeout(within, store.wait_durable(snapshot)).await, Ok(Ok(())))
}

/// Returns whether a durable LSN of the caller means the same here. A node that started before its log had an identity knows it as 0.
pub(crate) fn has_same_history(own: &Lineage, log: u64, timeline: u32) -> bool {
    own.timeline == timeline && (own.log == log || own.log == 0 || log == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_or_foreign_log_has_another_history() {
        let own = Lineage { log: 7, timeline: 1, ..Lineage::default() };
        for (log, timeline, expected) in [(7, 1, true), (0, 1, true), (8, 1, false), (7, 0, false), (0, 2, false)] {
            assert_eq!(has_same_history(&own, log, timeline), expected, "{log} {timeline}");
        }
    }
}
