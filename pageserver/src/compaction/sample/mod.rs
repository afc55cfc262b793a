//! Spot check of a compactor's output: the owner compares a few pages with the input before it accepts the layers. It
//! costs a block or two of each run for each page.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use alluvium_layers::layer::{LayerDescriptor, LayerError, LayerReader};
use alluvium_pageserver_api::compaction::JobKind;
use alluvium_storage::page::image_entry;
use alluvium_storage::{BranchId, PageNo};

use super::job::{MergedScan, ReconstructedPages, RunScan};
use super::{Job, JobError, Tile};

/// Pages chosen at random for each job, besides the last one with records.
const SAMPLES: u64 = 4;
/// The maximum number of blocks, over all layers, that the records of a sampled page may span. A page with more would
/// take too long to compare, and is skipped.
const MAX_BLOCKS: usize = 64;

/// The reason why the output of a compaction did not pass the spot check.
#[derive(Debug, thiserror::Error)]
pub enum SampleError {
    /// The output is wrong for a sampled page.
    #[error("page {page} differs between the compaction's input and output")]
    Differs { page: PageNo },
    /// A layer could not be read.
    #[error(transparent)]
    Unreadable(#[from] LayerError),
    /// The images of a sampled page could not be produced for the comparison.
    #[error(transparent)]
    Reconstruction(#[from] JobError),
}

/// Compares pages of `made` with what the job's own layers give: the same records in the same order, or the image that the
/// records make. Says what differs, or why that could not be found out. `seed` decides which pages.
///
/// One of them is always the last that has records: a rewrite that ended early has lost it.
pub async fn compare_samples(
    reader: &LayerReader,
    branch: BranchId,
    job: &Job,
    made: &[LayerDescriptor],
    seed: u64,
) -> Result<(), SampleError> {
    for page in sample_pages(reader, job, seed).await? {
        let same = match job.kind {
            JobKind::Merge => same_records(reader, job, made, page).await?,
            JobKind::Image => same_image(reader, branch, job, made, page).await?,
        };
        if !same {
            return Err(SampleError::Differs { page });
        }
    }
    Ok(())
}

/// The layers that a job reads.
fn inputs(job: &Job) -> Vec<&LayerDescriptor> {
    job.runs.iter().flatten().chain(job.base.iter().filter_map(|tile| tile.image.as_ref())).collect()
}

async fn sample_pages(reader: &LayerReader, job: &Job, seed: u64) -> Result<BTreeSet<PageNo>, LayerError> {
    let inputs = inputs(job);
    let mut random = seed;
    let mut below = |limit: usize| {
        // Splitmix64.
        random = random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (random ^ random >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        usize::try_from((mixed ^ mixed >> 31) % limit.max(1) as u64).expect("below a usize")
    };
    let mut pages: BTreeSet<_> = job.runs.iter().flatten().map(|layer| layer.last_page).max().into_iter().collect();
    for number in 0..SAMPLES {
        let Some(layer) = inputs.get(below(inputs.len())) else { continue };
        let index = reader.index(layer).await?;
        let Some(block) = index.blocks.get(below(index.blocks.len())) else { continue };
        pages.insert(if number % 2 == 0 { block.first_page } else { block.last_page });
    }
    pages.retain(|page| job.pages.contains(page) && job.holds(*page));
    let mut blocks = Vec::with_capacity(pages.len());
    for page in &pages {
        let mut holding = 0;
        for layer in inputs.iter().filter(|layer| layer.covers(*page)) {
            let index = reader.index(layer).await?;
            let first = index.blocks.partition_point(|block| block.last_page < *page);
            holding += index.blocks.partition_point(|block| block.first_page <= *page).saturating_sub(first);
        }
        blocks.push(holding);
    }
    let mut blocks = blocks.into_iter();
    pages.retain(|_| blocks.next().is_some_and(|holding| holding <= MAX_BLOCKS));
    Ok(pages)
}

/// The entries of one page.
async fn made_of<'a>(
    reader: &'a LayerReader,
    made: &'a [LayerDescriptor],
    page: PageNo,
) -> Result<RunScan<'a>, LayerError> {
    RunScan::new(reader, made.iter().filter(|layer| layer.covers(page)).map(|layer| (layer, page..=page))).await
}

async fn same_records(
    reader: &LayerReader,
    job: &Job,
    made: &[LayerDescriptor],
    page: PageNo,
) -> Result<bool, LayerError> {
    let of_page = Job { pages: page..=page, ..job.clone() };
    let mut expected = MergedScan::new(reader, &of_page).await?;
    let mut found = made_of(reader, made, page).await?;
    while expected.head() == found.head() {
        if expected.head().is_none() {
            return Ok(true);
        }
        expected.advance().await?;
        found.advance().await?;
    }
    Ok(false)
}

async fn same_image(
    reader: &LayerReader,
    branch: BranchId,
    job: &Job,
    made: &[LayerDescriptor],
    page: PageNo,
) -> Result<bool, JobError> {
    let holding = job.base.iter().filter(|tile| tile.first_page <= page && page <= tile.last_page);
    let base = holding.map(|tile| Tile { first_page: page, last_page: page, ..tile.clone() }).collect();
    let of_page = Job { pages: page..=page, base, ..job.clone() };
    let expected = ReconstructedPages::new(reader, branch, &of_page).await?.next().await?;
    let found = made_of(reader, made, page).await?;
    Ok(expected.as_ref().map(|(page, lsn, bytes)| (*page, *lsn, image_entry(bytes))) == found.head())
}
