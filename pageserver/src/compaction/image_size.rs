//! The bound on the records that one image job reads. Pure.
//!
//! A tile has no bound of its own. All pages above the last image are one tile, and so is a shard that has only loaded layers.

use alluvium_layers::manifest::Manifest;
use alluvium_storage::{Lsn, PageNo};

use super::plan::{Job, image_job_at};
use super::tiling::Tile;

/// Returns the job that creates images of adjacent tiles as of `at`, or `None` if `tiles` is empty. The job ends before the last
/// page of the tiles if their records exceed `record_bytes`.
pub(crate) fn bounded_image_job(manifest: &Manifest, mut tiles: Vec<Tile>, at: Lsn, record_bytes: u64) -> Option<Job> {
    let job = image_job_at(manifest, tiles.clone(), at)?;
    let Some(last_page) = last_page_within(&job, record_bytes) else { return Some(job) };
    tiles.retain(|tile| tile.first_page <= last_page);
    tiles.last_mut()?.last_page = last_page;
    image_job_at(manifest, tiles, at)
}

/// Returns the page at which the delta layers that lie wholly within a job's pages exceed `record_bytes`. A job that ends there
/// reads, besides these, parts of at most two layers of each run.
fn last_page_within(job: &Job, record_bytes: u64) -> Option<PageNo> {
    let layers = job.runs.iter().flatten();
    let mut layers: Vec<_> =
        layers.filter(|layer| job.pages.contains(&layer.first_page) && job.pages.contains(&layer.last_page)).collect();
    layers.sort_by_key(|layer| layer.last_page);
    let mut bytes = 0;
    let last = layers.iter().find(|layer| {
        bytes += layer.size_bytes;
        bytes > record_bytes
    })?;
    // Nothing is gained by leaving out pages without records.
    (last.last_page < layers.last()?.last_page).then_some(last.last_page)
}
