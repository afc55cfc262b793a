//! Searching a time layer.
//!
//! A time layer lists commits that ascend in both time and LSN. Its start LSN is one below that of its first commit, so that its
//! descriptor tells the first commit and the last one.

use alluvium_storage::commit::{Commit, Moment, Neighbours};

use super::format::LayerIndex;
use super::{LayerDescriptor, LayerError, LayerReader};

impl LayerDescriptor {
    /// Returns the first commit in a layer of commit timestamps.
    pub fn first_commit(&self) -> Commit {
        Commit { lsn: self.start_lsn.advance(1), time_us: self.first_page.0 }
    }

    /// Returns the last commit in a layer of commit timestamps, or `None` if it lies beyond a branch point.
    pub fn last_commit(&self) -> Option<Commit> {
        (self.visible_lsn == self.end_lsn).then_some(Commit { lsn: self.end_lsn, time_us: self.last_page.0 })
    }
}

impl LayerReader {
    /// Returns the visible commits just before and after `moment` in a layer of commit timestamps. A lookup by time
    /// reads one or two blocks, and a lookup by LSN does a binary search over the blocks.
    pub async fn find_commit(&self, layer: &LayerDescriptor, moment: Moment) -> Result<Neighbours, LayerError> {
        let index = self.index(layer).await?;
        let mut low = 0;
        let mut high = index.blocks.len();
        if let (Moment::Time(time_us), Some(_)) = (moment, layer.last_commit()) {
            let begun = index.blocks.partition_point(|block| block.first_page.0 <= time_us);
            low = begun.saturating_sub(1);
            high = high.min(begun + 1);
        }
        let mut found = Neighbours::default();
        while low < high {
            let middle = low + (high - low - 1) / 2;
            let within = Neighbours::among(&self.visible_commits(layer, &index, middle).await?, moment);
            found = Neighbours { at: within.at.or(found.at), next: within.next.or(found.next) };
            match (within.at, within.next) {
                (Some(_), Some(_)) => break,
                (Some(_), None) => low = middle + 1,
                (None, _) => high = middle,
            }
        }
        Ok(found)
    }

    async fn visible_commits(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        block: usize,
    ) -> Result<Vec<Commit>, LayerError> {
        let block = self.blocks(layer, index, &[block]).await?.remove(0).expect("a time layer has no holes");
        let mut entries = block.entries();
        let mut commits = Vec::new();
        while let Some(entry) = entries.next_span() {
            let (time, lsn, _) = entry.map_err(|reason| self.damaged(layer, reason))?;
            if lsn > layer.visible_lsn {
                break;
            }
            commits.push(Commit { lsn, time_us: time.0 });
        }
        Ok(commits)
    }
}
