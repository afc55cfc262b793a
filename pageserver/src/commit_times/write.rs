//! Writing and merging time layers.

use alluvium_layers::layer::{LayerDescriptor, LayerError, LayerKind, LayerReader};
use alluvium_storage::commit::Commit;
use alluvium_storage::{Lsn, PageNo};

use super::StoredTimes;
use super::search::stretches;
use crate::compaction::{ALL_PAGES, JobContext, JobError, LsnRange};

/// The number of commits that are processed before yielding to other tasks.
const COMMITS_AT_ONCE: usize = 1 << 14;

impl StoredTimes {
    /// Stores commit times, which must be in log order. Writes one layer for each sequence with ascending times, unless
    /// there are at most `most_recent` commits.
    pub async fn write(
        context: &JobContext<'_>,
        commits: Vec<Commit>,
        most_recent: usize,
    ) -> Result<StoredTimes, JobError> {
        if commits.len() <= most_recent {
            return Ok(StoredTimes { layers: Vec::new(), recent: commits });
        }
        let mut layers = Vec::new();
        for stretch in stretches(&commits) {
            let lsns = LsnRange { start_lsn: Lsn(stretch[0].lsn.0 - 1), end_lsn: stretch[stretch.len() - 1].lsn };
            let mut writer = context.writer(LayerKind::Times, 0, lsns, ALL_PAGES, u64::MAX);
            for part in stretch.chunks(COMMITS_AT_ONCE) {
                context.check_stopped()?;
                for commit in part {
                    writer.push(PageNo(commit.time_us), commit.lsn, &[]).await?;
                }
                tokio::task::yield_now().await;
            }
            layers.extend(writer.finish().await?);
        }
        Ok(StoredTimes { layers, recent: Vec::new() })
    }

    /// Appends all commits to `commits`.
    pub async fn read(&self, reader: &LayerReader, commits: &mut Vec<Commit>) -> Result<(), LayerError> {
        for layer in &self.layers {
            let mut scan = reader.scan(layer, ALL_PAGES).await?;
            while let Some(entry) = scan.next().await? {
                commits.push(Commit { lsn: entry.lsn, time_us: entry.page.0 });
            }
        }
        commits.extend(&self.recent);
        Ok(())
    }
}

/// Merges the time layers that `plan_merge` has chosen into one layer.
pub(crate) async fn merge(
    context: &JobContext<'_>,
    layers: &[LayerDescriptor],
) -> Result<Vec<LayerDescriptor>, JobError> {
    let first = &layers[0];
    let last = &layers[layers.len() - 1];
    let level = first.level.saturating_add(1);
    let lsns = LsnRange { start_lsn: first.start_lsn, end_lsn: last.end_lsn };
    let mut writer = context.writer(LayerKind::Times, level, lsns, ALL_PAGES, u64::MAX);
    for layer in layers {
        context.check_stopped()?;
        let mut scan = context.reader.scan(layer, ALL_PAGES).await?;
        while let Some(entry) = scan.next().await? {
            writer.push(entry.page, entry.lsn, &[]).await?;
        }
    }
    Ok(writer.finish().await?)
}
