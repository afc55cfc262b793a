//! Resignation: a primary gives up its role while statements that only read go on.
//!
//! 1. The [write gate](crate::engine::write_gate) closes. Writes, locks and new snapshots fail with 57P01 from then on.
//! 2. The sequencer refuses the batches of background work, too, and all applied batches become durable.
//! 3. The heartbeats end, and the log learns that a standby may take over.
//!
//! No read is stale, because each remaining snapshot was requested before the next primary's first commit. A serializable reader
//! needs no knowledge of that primary either. It can only be endangered by a writer whose snapshot is older than its own, and all such
//! writers have ended here.

use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_logstore_api::client::StatusCaller;
use tokio::time::{sleep, timeout};

use super::{Compute, FAREWELL_WITHIN};
use crate::engine::write_gate::handed_over;

/// The time without a writer after which the gate closes. It bridges the gaps between the transactions of a script or a pipeline.
const QUIET_PERIOD: Duration = Duration::from_millis(10);

impl Compute {
    /// Waits until no transaction writes and no lock but ACCESS SHARE is held. Writes, such locks and new snapshots are refused
    /// afterwards. If the future is dropped earlier, it has no effect.
    pub async fn outlast_writers(&self) {
        let gate = &self.engine.write_gate;
        loop {
            let unused = gate.unused();
            sleep(QUIET_PERIOD).await;
            if unused.is_some_and(|unused| gate.close(unused)) {
                return;
            }
        }
    }

    /// Makes all commits durable, and lets a standby take over. It follows [`Compute::outlast_writers`]. Existing snapshots stay
    /// readable until [`Compute::shutdown`]. Fails if the log does not confirm the commits.
    pub async fn resign(&self) -> Result<()> {
        let engine = &self.engine;
        assert!(engine.write_gate.is_closed(), "a primary resigns while statements can begin");
        let applied = engine.sequencer.refuse_batches(handed_over());
        engine.shipper.wait_durable(applied).await?;
        engine.shipper.fail(handed_over());
        if let Some(writing) = self.running.lock().as_ref().and_then(|running| running.writing.as_ref()) {
            writing.asking.stop();
        }
        if let Some(epoch) = self.epoch() {
            // If this gets lost, the standby notices the silence.
            let leaving = StatusCaller::Leaving(epoch);
            let _ = timeout(FAREWELL_WITHIN, self.log.status_for(engine.config.branch, &leaving)).await;
        }
        Ok(())
    }
}
