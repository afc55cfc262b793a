//! Rewriting layers so that a read touches few of them, and dropping history that can no longer be read.
//!
//! Runs are ordered by LSN; within a run, layers have disjoint page ranges. Newest to oldest:
//!
//! ```text
//! buffers        in memory
//! level 0        one run for each flush
//! level 1…       merged runs: `fan_in` runs of one level become one run of the next, in pieces (`tiers/`)
//! images         of parts of the page space, each part at an LSN of its own: made where the records since
//!                the last one have become as much as the pages themselves
//! older runs     history: kept down to the horizon, and removed below it by the expiry
//! ```
//!
//! A *tile* is a part of the page space with one newest image. For reading a page, only records above its tile's image count:
//! [`depth`] is the most that any tile has. It stays below `fan_in` for each level while merges keep up. Flushes never wait
//! for a merge, so the depth grows if merges lag, and computes then slow their writers ([`alluvium_pageserver_api::client::MergeLag`]). Reads of
//! older LSNs start from an older image and see no more runs than were there at that time.
//!
//! Cost: each byte of records is written once by its flush, about once for each level by merges, and
//! causes at most `image_ratio` bytes of images.
//!
//! A layer of loaded pages is as good as their image, so it stays as it was flushed (`loads.rs`). A branch leaves the layers that
//! it shares with its parent as they are (`base.rs`).
//!
//! Planning is pure; a job is a function from layers to layers, which any node can run. Damage does not end a job on the
//! shard's owner: the result has holes there ([`crate::damage`]).

use alluvium_pageserver_api::compaction::JobKind;
use alluvium_pageserver_api::retention::Retention;

mod base;
mod collapse;
mod expiry;
mod holes;
mod image_size;
mod job;
mod loads;
mod plan;
mod rebase;
mod remake;
mod sample;
mod throttle;
mod tiers;
mod tiling;

#[cfg(test)]
mod tests;

pub use base::{above_base, base_end, runs_to_merge};
pub use collapse::{ExpiredChanges, expired_changes, plan_remainders};
pub(crate) use collapse::{collapse_pages, page_groups};
pub use expiry::{expired_layers, has_expired_history, is_worth_a_pass, plan_expiry_images, plan_trim, stale_ranges};
pub(crate) use image_size::bounded_image_job;
pub(crate) use job::LsnRange;
pub use job::{JobContext, JobError, ReconstructedPages, apart, run_job};
pub(crate) use loads::loaded_bytes;
pub use loads::tile_loads;
pub use plan::{
    ALL_PAGES, Floor, Garbage, Job, TileLoad, depth, image_job, keep_from, plan_garbage, plan_images, runs_of,
};
pub use rebase::{Rebase, plan_cut, plan_rebase};
pub use remake::{fill_holes, remake_image};
pub use sample::{SampleError, compare_samples};
pub use throttle::Throttle;
pub(crate) use throttle::{Demand, ThrottleBudget};
pub use tiers::{has_unfinished_merge, plan_merge};
pub(crate) use tiers::{merge_lag, waiting_runs};
pub use tiling::{Tile, Tiling};

/// When and how layers are rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionSettings {
    /// The number of runs of one level that are merged into one run of the next level. It is at least 2.
    /// `usize::MAX` turns merges off.
    pub fan_in: usize,
    /// The progress of one piece of a merge. A piece reads up to one more layer of each run, and the end of the previous piece.
    pub merge_job_bytes: u64,
    /// The size at which a merge closes a layer. Each piece rewrites a few layers of the previous piece, so this is a small
    /// part of `merge_job_bytes`.
    pub merged_layer_bytes: u64,
    /// The number of runs of delta layers above an image that justifies a new image.
    pub run_trigger: usize,
    /// The fraction (1/n) of an image's size that newer records must reach before a new image is made. A value of 4
    /// means a quarter.
    pub image_ratio: u64,
    /// The size up to which adjacent tiles are combined in one image job, and the size of records at which a job ends within a
    /// tile. Other tiles wait while the job runs.
    pub image_job_bytes: u64,
    /// The size up to which a pass of the expiry is never postponed, in bytes of pages that it rewrites.
    pub prompt_expiry_bytes: u64,
    /// The most bytes that a branch rewrites in one step to keep its changed pages above a shared base. Beyond it, it copies their tiles.
    pub collapse_bytes: u64,
    /// Pages with this many records in one buffer get an image along with them.
    pub hot_page_records: usize,
    /// An image layer is closed at the first page boundary after this many bytes.
    pub layer_target_bytes: u64,
    /// The retention of a shard that runs without a directory, as in a test. By default it keeps everything.
    /// A shard with a directory ignores this, and follows the stored [policy](alluvium_directory::policy).
    pub retention: Retention,
}

impl CompactionSettings {
    /// Returns the size at which a job closes a layer.
    pub fn layer_bytes(&self, kind: JobKind) -> u64 {
        match kind {
            JobKind::Merge => self.merged_layer_bytes.min(self.layer_target_bytes),
            JobKind::Image => self.layer_target_bytes,
        }
    }
}

impl Default for CompactionSettings {
    fn default() -> CompactionSettings {
        CompactionSettings {
            fan_in: 8,
            merge_job_bytes: 256 << 20,
            merged_layer_bytes: 16 << 20,
            run_trigger: 2,
            image_ratio: 1,
            image_job_bytes: 256 << 20,
            prompt_expiry_bytes: 1 << 30,
            collapse_bytes: 1 << 30,
            hot_page_records: 512,
            layer_target_bytes: 64 << 20,
            retention: Retention::EVERYTHING,
        }
    }
}
