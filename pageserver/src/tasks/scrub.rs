//! Periodic scrubbing of the shard. The position is in the shard's record, so restarts and moves do not begin anew.

use std::sync::Arc;
use std::time::Duration;

use crate::damage::ScrubPosition;
use crate::damage::scrub::{ScrubReport, check_shard};
use crate::shard::Shard;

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
        match check_shard(&shard, config.scrub_bytes_per_second, position, &reached, &mut report).await {
            Ok(()) => {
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
