//! Finding all manifests of a branch while page servers may be splitting its shards.
//!
//! A split writes the manifest of the new shard first, and then gives the original shard the new layout. The absence of a manifest
//! therefore counts only if it was seen after the other manifests. Otherwise a shard that was just split off would pass for empty.

use std::collections::BTreeMap;

use alluvium_layers::manifest::Manifest;
use alluvium_storage::ShardId;
use alluvium_storage::layout::ShardLayout;

use crate::copy::{SMALL_REQUESTS, concurrently};
use crate::error::BackupError;

/// Returns the layout of the furthest split that the manifests of a branch show, and those manifests. The branch has at least `layout`.
pub(super) async fn read_shards<Read>(
    mut layout: ShardLayout,
    read: impl Fn(ShardId) -> Read,
) -> Result<(ShardLayout, Vec<Manifest>), BackupError>
where
    Read: Future<Output = Result<Option<Manifest>, BackupError>>,
{
    let mut found = BTreeMap::new();
    let mut first_unread = 0;
    // Every round but the last finds a further manifest, so the number of shards bounds the rounds.
    loop {
        let absent = layout.ids().filter(|shard| shard.0 < first_unread && !found.contains_key(shard));
        let next_split = u64::from(layout.split().unwrap_or(layout).shards());
        let reads = absent.chain((first_unread..next_split).map(ShardId)).map(&read).collect();
        first_unread = next_split;
        let found_before = found.len();
        for manifest in concurrently(SMALL_REQUESTS, reads).await?.into_iter().flatten() {
            if manifest.layout.is_split_of(layout) {
                layout = manifest.layout;
            }
            found.insert(manifest.shard, manifest);
        }
        if found.len() == found_before {
            return Ok((layout, found.into_values().collect()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use alluvium_storage::BranchId;

    use super::*;

    #[tokio::test]
    async fn a_shard_that_is_split_off_between_two_reads_is_found() {
        let split = ShardLayout::SINGLE.split().expect("one shard can be split");
        for known_layout in [ShardLayout::SINGLE, split] {
            // The first read of the new shard precedes the split, and the read of the original shard follows it.
            let was_asked = Cell::new(false);
            let read = |shard: ShardId| {
                let exists = shard.0 == 0 || (shard.0 == 1 && was_asked.replace(true));
                ready(Ok(exists.then(|| Manifest::empty(BranchId(1), shard, split))))
            };
            let (layout, found) = read_shards(known_layout, read).await.expect("no read fails");
            assert_eq!((layout, found.len()), (split, 2));
        }
    }
}
