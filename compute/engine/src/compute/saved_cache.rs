//! The disk cache across a restart.
//!
//! A compute knows no changes from before its start, so an entry answers only if it is valid through the LSN at which the compute
//! opened. The index is therefore saved with one durable LSN, and lists only the entries that are current at that LSN. The next compute
//! reads the log from there to its own start, and adopts the entries of the pages that have no record in between.

use std::sync::Arc;
use std::time::Duration;

use alluvium_blocking::blocking;
use alluvium_logstore_api::client::LogClient;
use alluvium_pagecache::disk::SavedAt;
use tokio::time::{Instant, sleep, timeout};

use crate::compute::Compute;
use crate::engine::Engine;

/// The minimum interval between two saves of the index.
const SAVE_EVERY: Duration = Duration::from_secs(2);
/// The minimum pause after a save, as a multiple of its duration. That duration grows with the cache.
const SAVE_PAUSE_TIMES: u32 = 100;
/// The time that reading the log since the last save may take. The warm-up waits for it.
const LEARN_WITHIN: Duration = Duration::from_secs(10);

impl Compute {
    /// Adopts the pages that an earlier compute of the same branch has left in the disk cache, and that have not changed since. The
    /// returned work saves the index for the next compute, and must be polled for as long as this one serves.
    ///
    /// `database` must have been the identity of the log both before and after this compute opened: a restore uses LSNs again.
    pub async fn resume_disk_cache(&self, database: &str) -> impl Future<Output = ()> + Send + use<> {
        let engine = self.engine().clone();
        let history = format!("{database}/{}", engine.config.branch);
        adopt(&engine, self.log().clone(), history.clone()).await;
        save_again_and_again(engine, self.log().clone(), history)
    }
}

async fn adopt(engine: &Arc<Engine>, log: Arc<dyn LogClient>, history: String) {
    let Some(disk) = &engine.cache.lower.disk else { return };
    let opened_at = engine.cache.opened_at();
    // A replica can open behind the saved LSN. The entries may then be newer than anything that it knows of.
    let saved_at = disk.saved_at(&history).filter(|saved_at| saved_at.lsn <= opened_at);
    let is_usable = match saved_at {
        Some(saved_at) => timeout(LEARN_WITHIN, learn_changes(engine, log, saved_at)).await == Ok(true),
        None => false,
    };
    let engine = engine.clone();
    let adopt = move || {
        let Some(disk) = &engine.cache.lower.disk else { return 0 };
        if !is_usable {
            disk.discard_earlier();
            return 0;
        }
        disk.adopt(&history, opened_at, |page| engine.earlier_changes.refine(page, opened_at))
    };
    let pages = blocking(adopt).await.unwrap_or(0);
    if saved_at.is_some() {
        tracing::info!(pages, "the disk cache has kept pages from before the start");
    }
}

/// Reads the log since a save. Returns false if that fails, or if the log is an older copy that has been written on differently.
async fn learn_changes(engine: &Engine, log: Arc<dyn LogClient>, saved_at: SavedAt) -> bool {
    let is_same_log = match saved_at.position {
        Some(position) => log.check_position(position).await.is_ok(),
        // Only a log in this process has no positions.
        None => log.position().is_none(),
    };
    is_same_log && engine.earlier_changes.learn(log, engine.config.branch, saved_at.lsn).await.is_ok()
}

async fn save_again_and_again(engine: Arc<Engine>, log: Arc<dyn LogClient>, history: String) {
    let Some(disk) = &engine.cache.lower.disk else { return };
    let mut saved = None;
    let mut took = Duration::ZERO;
    loop {
        sleep(SAVE_EVERY.max(took * SAVE_PAUSE_TIMES)).await;
        // Read before the changes of pages are: they must be complete up to here.
        let durable = engine.positions.durable();
        let status = disk.status();
        // An empty cache has nothing to pass on. An older index stays true, because it names its LSN.
        if status.used_bytes == 0 || saved == Some((durable, status.writes)) {
            continue;
        }
        saved = Some((durable, status.writes));
        let began = Instant::now();
        let cache = engine.cache.clone();
        let history = history.clone();
        let at = SavedAt { lsn: durable, position: log.position() };
        let save = move || {
            if let Some(disk) = &cache.lower.disk {
                disk.save(&history, at, |page| cache.last_change(page));
            }
        };
        blocking(save).await;
        took = began.elapsed();
    }
}
