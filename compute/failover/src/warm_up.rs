//! Background work for a compute's caches: the disk cache's index, cache nodes, warm-up, and the list of its pages in use.
//!
//! The primary and the read replicas of a branch each publish a list in the metadata map. A starting compute warms up from the list
//! of its kind, and a standby follows that of the primary. A compute publishes only after its warm-up, so that a restart does not
//! replace a full list with an empty one.

use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::{Compute, ComputeConfig};
use alluvium_logstore::client::{LogError, MetadataClient};
use alluvium_logstore::state_machine::command::MAX_VALUE_BYTES;
use alluvium_pagecache::page_list::PageList;
use alluvium_pageserver::cluster::directory::Directory;
use alluvium_storage::{BranchId, PageNo};
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::Clients;
use crate::follower::Follower;

const LISTS: &str = "volatile/pages-in-use/";
/// The total size limit of the published lists of cached pages. It is a quarter of the metadata map.
const ALL_LISTS_BYTES: usize = 1 << 20;
/// The minimum space that must be available for a list of cached pages to be published.
const LEAST_LIST_BYTES: usize = 64;
/// The minimum interval at which a list of cached pages is published or read.
const INTERVAL: Duration = Duration::from_secs(2);
/// The maximum bandwidth for lists of cached pages. Longer lists are published and read less often.
const BYTES_PER_SECOND: u32 = 32 << 10;
/// The fraction (1/n) of cached pages that must be new before the page list is published again.
const WORTH_TELLING: usize = 16;
/// Pause after the log service has failed.
const RETRY_AFTER: Duration = Duration::from_millis(500);

fn key(branch: BranchId, of_primary: bool) -> String {
    format!("{LISTS}{branch}/{}", if of_primary { "primary" } else { "replica" })
}

fn pause_after(bytes: usize) -> Duration {
    INTERVAL + Duration::from_secs(bytes as u64) / BYTES_PER_SECOND
}

/// Runs the background work for a compute's caches for as long as it serves. `database` is the log's identity from
/// before the compute opened.
pub(crate) async fn run(compute: Arc<Compute>, clients: Clients, config: ComputeConfig, database: Option<String>) {
    let refresh_routes = async {
        // A primary does so whenever it asks how far the page servers are.
        while compute.is_replica() {
            sleep(INTERVAL).await;
            clients.pages.refresh_routes().await;
        }
    };
    let caches = async {
        let lists = async {
            if config.tiers.warms_up {
                keep_warm(&compute, &clients.metadata, &config).await;
            }
        };
        match confirmed(database, &clients.metadata).await {
            Some(database) => {
                // The warm-up follows, so that it fetches only the pages that the disk cache has not kept.
                let disk_cache = compute.resume_disk_cache(&database).await;
                let cache_nodes = compute.use_cache_nodes(&database).await;
                tokio::join!(disk_cache, cache_nodes, lists);
            }
            None => lists.await,
        }
    };
    tokio::join!(refresh_routes, caches);
}

/// Returns `database` if the log still has that identity. No restore has then happened between reading the identity and
/// opening the compute.
async fn confirmed(database: Option<String>, metadata: &Arc<dyn MetadataClient>) -> Option<String> {
    let database = database?;
    loop {
        match Directory::new(metadata.clone()).load().await {
            Ok(directory) => return directory.store.filter(|now| *now == database),
            Err(_) => sleep(RETRY_AFTER).await,
        }
    }
}

async fn keep_warm(compute: &Compute, metadata: &Arc<dyn MetadataClient>, config: &ComputeConfig) {
    let own = key(config.branch, !compute.is_replica());
    let primary = key(config.branch, true);
    if compute.is_replica() && config.tiers.is_standby {
        return follow(compute, &**metadata, &primary).await;
    }
    let stored = loop {
        let found = match metadata.get(&own).await {
            Ok(None) if compute.is_replica() => metadata.get(&primary).await,
            found => found,
        };
        match found {
            Ok(found) => break found,
            Err(_) => sleep(RETRY_AFTER).await,
        }
    };
    if let Some(list) = stored.and_then(|stored| PageList::decode(&stored.bytes)) {
        let began = Instant::now();
        let is_complete = compute.warm_up(&list).await;
        let pages = list.memory.len() + list.disk.len();
        let seconds = began.elapsed().as_secs_f64();
        tracing::info!(pages, seconds, is_complete, "cache warm-up finished");
    }
    let mut published = PageList::default();
    let mut size_bytes = 0;
    loop {
        sleep(pause_after(size_bytes)).await;
        let list = compute.pages_in_use().await;
        if differs(&list, &published)
            && let Ok(Some(bytes)) = publish(metadata, &own, &list).await
        {
            published = list;
            size_bytes = bytes;
        }
    }
}

/// Warms up from the lists of the primary, as far as a [`Follower`] asks for it.
async fn follow(compute: &Compute, metadata: &dyn MetadataClient, key: &str) {
    let mut version = None;
    let mut follower = Follower::default();
    loop {
        let stored = metadata.get(key).await.ok().flatten();
        if let Some(stored) = stored.as_ref().filter(|stored| version != Some(stored.version))
            && let Some(list) = PageList::decode(&stored.bytes)
        {
            version = Some(stored.version);
            follower.receive(list);
        }
        if let Some(list) = follower.poll(compute.caches_are_full())
            && !compute.warm_up(&list).await
        {
            follower.failed();
        }
        sleep(pause_after(stored.map_or(0, |stored| stored.bytes.len()))).await;
    }
}

fn differs(list: &PageList, published: &PageList) -> bool {
    let is_new = |page: &&PageNo| published.memory.binary_search(page).is_err();
    let new_in_memory = list.memory.iter().filter(is_new).count();
    new_in_memory > list.memory.len() / WORTH_TELLING
        || list.disk.len().abs_diff(published.disk.len()) > list.disk.len() / WORTH_TELLING
}

/// Stores a list of cached pages, and removes the lists of deleted branches. Returns the list's size, or `None` if it
/// was not stored.
async fn publish(metadata: &Arc<dyn MetadataClient>, own: &str, list: &PageList) -> Result<Option<usize>, LogError> {
    let (mine, others): (Vec<_>, Vec<_>) = metadata.list(LISTS).await?.into_iter().partition(|(key, _)| key == own);
    let directory = if others.is_empty() { None } else { Directory::new(metadata.clone()).load().await.ok() };
    let mut room = ALL_LISTS_BYTES;
    for (key, value) in others {
        let branch = key[LISTS.len()..].split('/').next().and_then(|number| number.parse().ok()).map(BranchId);
        if branch.zip(directory.as_ref()).is_some_and(|(branch, directory)| directory.is_gone(branch)) {
            metadata.compare_and_swap(&key, Some(value.version), None).await?;
        } else {
            room = room.saturating_sub(key.len() + value.bytes.len());
        }
    }
    if room < LEAST_LIST_BYTES {
        return Ok(None);
    }
    let bytes: Bytes = list.encode(room.min(MAX_VALUE_BYTES));
    let size_bytes = bytes.len();
    // After a conflict the list of another replica stands, which is as good.
    metadata.compare_and_swap(own, mine.first().map(|(_, value)| value.version), Some(bytes)).await?;
    Ok(Some(size_bytes))
}
