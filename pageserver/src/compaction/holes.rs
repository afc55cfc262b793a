//! Carrying holes through a rewrite. Pure.

use alluvium_layers::layer::Hole;
use alluvium_storage::{Lsn, PageNo};

use super::Job;

/// Returns the parts of `holes` (history lost to corruption) that affect a compaction job's output. These parts include
/// a page of the shard and lie above the LSNs below which the job omits records.
pub(super) fn needed(job: &Job, holes: Vec<Hole>) -> Vec<Hole> {
    let mut parts = Vec::new();
    for hole in holes {
        let from = job.floors.partition_point(|floor| floor.last_page < hole.first_page);
        let floors = job.floors[from..].iter().take_while(|floor| floor.first_page <= hole.last_page);
        let mut rest = Some(hole.clone());
        for floor in floors.filter(|floor| floor.lsn >= hole.end_lsn) {
            parts.extend(rest.as_ref().and_then(|rest| rest.before(floor.first_page)));
            rest = rest.and_then(|rest| rest.after(floor.last_page));
        }
        parts.extend(rest);
    }
    parts.retain(|hole| has_own_page(job, hole));
    parts
}

fn has_own_page(job: &Job, hole: &Hole) -> bool {
    // Stripes are spread evenly, so this ends after about as many as there are shards.
    let stripe = u64::from(job.holds.1.stripe_pages());
    (hole.first_page.0 / stripe..=hole.last_page.0 / stripe).any(|number| job.holds(PageNo(number * stripe)))
}

/// Tracks, page by page, the ranges lost to corruption in an image layer that is being built.
#[derive(Debug, Default)]
pub(super) struct ImageHoles {
    /// The holes whose pages have either not been reached yet, or have all been lost so far.
    open: Vec<Hole>,
    /// The holes that end before a page that was reconstructed.
    closed: Vec<Hole>,
}

impl ImageHoles {
    pub fn add(&mut self, holes: Vec<Hole>) {
        self.open.extend(holes);
    }

    /// Returns whether a page can be reconstructed, given the LSN of the last record that initializes it. If so,
    /// removes the page from the holes.
    pub fn settle(&mut self, page: PageNo, initialized: Option<Lsn>) -> bool {
        let loses = |hole: &Hole| hole.pages().contains(&page) && initialized.is_none_or(|lsn| lsn <= hole.end_lsn);
        if self.open.iter().any(loses) {
            return false;
        }
        if self.open.iter().any(|hole| hole.first_page <= page) {
            self.closed.extend(self.open.iter().filter_map(|hole| hole.before(page)));
            self.open = self.open.iter().filter_map(|hole| hole.after(page)).collect();
        }
        true
    }

    /// Finalizes the remaining holes after the last page.
    pub fn finish(&mut self) {
        self.closed.append(&mut self.open);
    }

    /// Removes and returns the lost page ranges that can no longer change.
    pub fn take(&mut self, job: &Job) -> Vec<Hole> {
        self.closed.retain(|hole| has_own_page(job, hole));
        std::mem::take(&mut self.closed)
    }
}
