//! The cost of compaction alone: merging level 0 layers and creating images. The same work each time, whatever else the
//! machine does: the figures to compare two programs by.

use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_layers::layer::{LayerCache, LayerDescriptor, LayerReader};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver::compaction::{Job, JobContext, image_job, plan_merge, run_job};
use alluvium_pageserver::layer_map::LayerMap;
use alluvium_storage::{Generation, LayerName};

use super::meters::cpu_seconds;
use super::{MIB, config, open};

fn bytes_of<'a>(layers: impl IntoIterator<Item = &'a LayerDescriptor>) -> f64 {
    layers.into_iter().map(|layer| layer.size_bytes).sum::<u64>() as f64 / MIB
}

/// Of what a server has left that rewrote nothing: all runs into one; images of what was there half way; from these and the records
/// after them, images of the end.
pub async fn run(directory: &Path, manifest: Manifest) {
    let store = open(directory);
    let reader = LayerReader::new(store.clone(), LayerCache::new(0, 64 << 20));
    let next = AtomicU64::new(0);
    // Of no owner that there ever was.
    let next_name =
        || LayerName { generation: Generation(u64::from(u32::MAX)), sequence: next.fetch_add(1, Ordering::Relaxed) };
    let mut settings = config().compaction;
    settings.fan_in = LayerMap::new(&manifest).mergeable_runs().len();
    settings.merge_job_bytes = u64::MAX;
    let context = JobContext {
        disk: None,
        store: &store,
        reader: &reader,
        branch: manifest.branch,
        shard: manifest.shard,
        layer_target_bytes: settings.layer_target_bytes,
        next_name: &next_name,
        stopped: &|| false,
        throttle: None,
    };
    let middle = manifest.layers.iter().nth(manifest.layers.len() / 2).expect("there are layers").end_lsn;
    let mut half = manifest.clone();
    half.layers.retain(|layer| layer.end_lsn <= middle);
    half.durable_lsn = middle;
    let images = async |manifest: &Manifest| {
        image_job(manifest, LayerMap::new(manifest).tiling().tiles().to_vec()).expect("there are tiles")
    };
    let measured = async |what: &str, job: Job| {
        let read = bytes_of(job.runs.iter().flatten());
        let began = cpu_seconds();
        let made = run_job(&context, &job).await.expect("done");
        let spent = cpu_seconds() - began;
        let entries: u64 = made.iter().map(|layer| layer.entries).sum();
        let written = bytes_of(&made);
        println!(
            "{what}: read {read:.0} MiB of records, wrote {written:.0} MiB in {entries} entries, {spent:.2} CPU s"
        );
        println!("  {:.0} MiB of records a CPU second", read / spent);
        made
    };
    let merge = plan_merge(&LayerMap::new(&manifest), alluvium_storage::Lsn::ZERO, &settings, &HashSet::new())
        .expect("there are runs");
    measured("merge of all runs", merge).await;
    let made = measured("images from records only", images(&half).await).await;
    let mut manifest = manifest;
    manifest.layers.extend(made);
    measured("images from older images and records", images(&manifest).await).await;
}
