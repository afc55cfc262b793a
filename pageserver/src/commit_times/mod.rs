//! The index of commit times: the time and LSN of every commit, for as long as its history is kept.
//!
//! ```text
//! oldest   time layers        in the object store; merged in tiers, dropped with the horizon
//!          recent commits     in the manifest, until they are enough for a layer
//!          spilled buffers    the same two forms, on local disk
//! newest   buffers            in memory
//! ```
//!
//! Every shard is sent the end and time of every batch, so each has the whole index. Time layers are layers like others: branches
//! and split shards inherit them, and backups, the scrubber and garbage collection find them in the manifest.
//!
//! Times are stored as the primary's clock gave them. A *stretch* is a sequence of commits whose times do not go back; a time layer
//! holds one. Where the clock was set back a new stretch begins, and `search` finds the times that this makes doubtful.

mod plan;
mod search;
#[cfg(test)]
mod tests;
mod write;

use alluvium_layers::layer::{LayerDescriptor, LayerError, LayerReader};
use alluvium_logstore_api::time::TwoClocks;
use alluvium_pageserver_api::client::CommitAt;
use alluvium_storage::Lsn;
use alluvium_storage::commit::{Commit, Moment, Neighbours};

pub(crate) use self::plan::{expire, plan_merge};
pub(crate) use self::search::{Probe, probe_commits};
pub(crate) use self::write::merge;
use crate::shard::Shard;
use crate::shard::version::ShardVersion;

/// The commit timestamps that are no longer in the in-memory buffers, in log order.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredTimes {
    pub layers: Vec<LayerDescriptor>,
    /// The commits after those of the layers.
    pub recent: Vec<Commit>,
}

impl StoredTimes {
    /// Appends one search result for each sequence of commits with ascending times. Reads only the layers that span the
    /// moment or a branch point.
    async fn probe(&self, reader: &LayerReader, moment: Moment, probes: &mut Vec<Probe>) -> Result<(), LayerError> {
        for layer in &self.layers {
            let first = layer.first_commit();
            let last = match layer.last_commit() {
                Some(last) => last,
                None => reader.find_commit(layer, Moment::Lsn(layer.visible_lsn)).await?.at.unwrap_or(first),
            };
            let found = match moment.includes(first) && !moment.includes(last) {
                true => reader.find_commit(layer, moment).await?,
                false => Neighbours::among(&[first, last], moment),
            };
            probes.push(Probe { first, last, found });
        }
        probes.extend(probe_commits(&self.recent, moment));
        Ok(())
    }
}

impl Shard {
    async fn probe(&self, view: &ShardVersion, moment: Moment) -> Result<Vec<Probe>, LayerError> {
        let mut probes = Vec::new();
        view.times().probe(&self.reader, moment, &mut probes).await?;
        if let Some(spill) = &self.spill {
            for buffer in view.spilled() {
                buffer.times().probe(&spill.reader, moment, &mut probes).await?;
            }
        }
        probes.extend(view.probe_buffers(moment));
        Ok(probes)
    }

    /// The commits on either side of a moment.
    pub(crate) async fn commit_at(&self, moment: Moment) -> Result<CommitAt, LayerError> {
        if matches!(moment, Moment::Time(_)) {
            self.log_wanted.store(true, std::sync::atomic::Ordering::Relaxed);
        }
        // Before the view is taken, which then has all commits up to here.
        let read_lsn = self.ingested();
        let view = self.view();
        let probes = self.probe(&view, moment).await.inspect_err(|_| self.manifest_due.notify_one())?;
        Ok(CommitAt { read_lsn, ..search::resolve(&probes, view.dropped_time_us()) })
    }

    /// The oldest LSN that a retention of `window_us` keeps.
    pub(crate) async fn retained_from(&self, window_us: u64, clocks: TwoClocks) -> Lsn {
        if window_us == 0 {
            return Lsn::MAX;
        }
        let view = self.view();
        let limit_us = clocks.reached().to_unix_us().saturating_sub(window_us);
        let probes = match self.probe(&view, Moment::Time(limit_us)).await {
            Ok(probes) => probes,
            // A damaged time layer must not hold history for ever. The descriptors give a result that keeps more.
            Err(error) => {
                tracing::warn!(branch = %self.config.branch, %error,
                    "cannot read commit timestamps; keeping old page versions longer");
                let old = view.times().layers.iter().take_while(|layer| layer.last_page.0 <= limit_us);
                return old.last().map_or(Lsn::ZERO, |layer| layer.visible_lsn);
            }
        };
        // A commit counts as dated ahead only if it is ahead of both clocks, because such a commit is dropped sooner.
        search::retained_from(&probes, clocks.stamp().to_unix_us())
    }
}
