//! Periodic scrubbing of the shard. The position is in the shard's record, so restarts and moves do not begin anew.
//!
//! A pass reads the layers that this owner has written since its last pass, and the part of the older data that is due in the
//! [rotation](alluvium_objects::rotation).

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use alluvium_objects::rotation::{Rotation, SCRUB_PERCENT, budget_bytes};
use alluvium_pageserver_api::client::PageError;
use alluvium_pageserver_api::damage::ScrubPosition;
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_storage::LayerName;

use crate::damage::coverage::Coverage;
use crate::damage::scrub::check_shard;
use crate::metrics as names;
use crate::shard::Shard;
use crate::shard::settled::SCRUB_PAUSES;

/// The maximum wait before a failed scrub resumes.
const AFTER_FAILURE: Duration = Duration::from_secs(60);

/// Scrubs the shard repeatedly, with a pause between passes.
pub(crate) async fn scrub_again_and_again(shard: Arc<Shard>) {
    let config = &shard.config;
    // A shard without a directory has no record.
    tokio::select! {
        biased;
        () = shard.findings.resumed.notified() => {}
        () = shard.pause(config.scrub_pause) => {}
    }
    let mut new_from = LayerName { generation: shard.generation(), sequence: 0 };
    // The next pass is due a whole pause after the end of a pass, so it can begin two turns later.
    let mut next_turn = u64::MAX;
    loop {
        let position = shard.findings.scrub_position().unwrap_or(ScrubPosition::Wait(0));
        if let ScrubPosition::Wait(until_us) = position {
            // A wrong clock can only make the next check come sooner, because the pause has an upper bound.
            let wait = Duration::from_micros(until_us.saturating_sub(config.clock.now().to_unix_us()));
            shard.pause(wait.min(config.scrub_pause)).await;
        }
        if shard.stopping() || shard.is_lost() {
            return;
        }
        let branch = config.branch;
        let id = config.shard;
        let mut report = ScrubReport::default();
        if let Err(error) = shard.verify_manifest().await {
            tracing::warn!(%branch, shard = %id, %error, "cannot verify the list of data files of a storage shard");
        }
        let reached = |position| shard.findings.set_scrub_position(position);
        let next_new = shard.next_name();
        let turn = turn_at(&shard, config.clock.now().to_unix_us());
        let first_turn = match position {
            ScrubPosition::Wait(due_us @ 1..) => turn_at(&shard, due_us),
            _ => turn,
        };
        let checked = async {
            let coverage = due(&shard, first_turn.min(next_turn)..=turn, new_from).await?;
            check_shard(&shard, &coverage, config.scrub_bytes_per_second, position, &reached, &mut report).await
        };
        match checked.await {
            Ok(()) => {
                new_from = next_new;
                next_turn = turn + 1;
                tracing::info!(
                    %branch, shard = %id, layers = report.layers, pages = report.pages,
                    "integrity check of a storage shard finished"
                );
                reached(ScrubPosition::after(config.clock.now().to_unix_us(), config.scrub_pause));
            }
            Err(error) => {
                tracing::warn!(%branch, shard = %id, %error, "integrity check of a storage shard was interrupted");
                shard.pause(AFTER_FAILURE.min(config.scrub_pause)).await;
            }
        }
    }
}

/// Returns the turn of the rotation that a time of the wall clock belongs to.
fn turn_at(shard: &Shard, time_us: u64) -> u64 {
    time_us / u64::try_from(shard.config.scrub_pause.as_micros()).unwrap_or(u64::MAX).max(1)
}

/// Returns what a pass must read. A pass that is late, as that of a dormant shard is, has several `turns`.
async fn due(shard: &Shard, turns: RangeInclusive<u64>, new_from: LayerName) -> Result<Coverage, PageError> {
    let config = &shard.config;
    let coverage = Coverage::unshared(shard, config.scrub_pause.saturating_mul(SCRUB_PAUSES)).await?;
    let stored_bytes = coverage.layer_bytes(&shard.manifest().await);
    let budget = budget_bytes(stored_bytes, SCRUB_PERCENT);
    shard.gauges.get(names::SCRUB_BUDGET_BYTES).set(budget as f64);
    // A complete check reads each layer by itself, and once more for its pages.
    Ok(coverage.in_rotation(Rotation::within(2 * stored_bytes, budget, *turns.start(), *turns.end()), new_from))
}
