//! Telling the directory how many layers of other shards a shard names, so that those need not poll its manifest.

use std::sync::Arc;

use crate::shard::Shard;

/// Publishes the number of other shards' layers in this shard's manifest whenever it changes.
pub(crate) async fn tell_inherited(shard: Arc<Shard>) {
    let config = &shard.config;
    let mut changes = shard.watch_changes();
    let mut told = None;
    let Some(descendants) = &config.descendants else { return };
    // A rebase can bring layers of ancestors back into a manifest that had none.
    let is_final = |told| told == Some(0) && config.branch_history.ancestors().is_empty();
    while !shard.stopping() && !shard.is_lost() && !is_final(told) {
        changes.borrow_and_update();
        let layers = shard.manifest().await.layers;
        let inherited = layers.iter().filter(|layer| (layer.branch, layer.shard) != (config.branch, config.shard));
        let count = inherited.count() as u64;
        drop(layers);
        if told == Some(count) {
            tokio::select! {
                _ = changes.changed() => {}
                () = shard.stopped() => {}
            }
        } else if descendants.tell_inherited(config.branch, config.shard, count).await {
            told = Some(count);
        } else {
            shard.pause(config.retry_pause).await;
        }
    }
}
