//! The repair of a log that ends within a batch.
//!
//! A large batch takes several appends, so a crash can leave its first parts at the end of the log. Readers discard these parts when
//! they meet a batch of a later epoch. Until then, page servers stay at the previous batch. But the next primary reads at the end of
//! the log, and needs pages before it has anything to write. So it appends an empty batch if the page servers stay behind.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::{BranchId, Lsn};
use tokio::time::sleep;

use crate::positions::Positions;
use crate::sequencer::Sequencer;

/// The time that page servers get to reach the end of the log. If they are merely slow, the empty batch does no harm.
const PATIENCE: Duration = Duration::from_millis(250);

/// Runs until page servers have reached `start_lsn`, at which the primary has begun, or until the primary has appended a batch.
pub(crate) async fn close(
    sequencer: Weak<Sequencer>,
    positions: Arc<Positions>,
    pages: Arc<dyn PageClient>,
    branch: BranchId,
    start_lsn: Lsn,
) {
    loop {
        sleep(PATIENCE).await;
        if positions.applied() > start_lsn {
            return;
        }
        match pages.status(branch).await {
            Ok(status) if status.ingested_lsn >= start_lsn => return,
            Ok(_) => {
                let Some(sequencer) = sequencer.upgrade() else { return };
                if let Err(error) = sequencer.append_empty_batch() {
                    tracing::debug!(%error, "cannot append the first batch of this primary");
                }
            }
            // Reads of pages report this outage.
            Err(_) => {}
        }
    }
}
