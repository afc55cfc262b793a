//! Background work for a compute's caches: the disk cache's index, cache nodes, warm-up, and the list of its pages in use.
//!
//! The primary and the read replicas of a branch each [publish a list](crate::page_lists). A starting compute warms up from the list
//! of its kind, and a standby follows that of the primary. A compute publishes only after its warm-up, so that a restart does not
//! replace a full list with an empty one.

use std::sync::Arc;
use std::time::Duration;

use alluvium_blocking::blocking;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::Directory;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_logstore_api::runs::run_id;
use alluvium_objects::ObjectStore;
use alluvium_pagecache::page_list::PageList;
use alluvium_storage::PageNo;
use tokio::time::{Instant, sleep};

use crate::Clients;
use crate::follower::Follower;
use crate::page_lists::{ListPlace, ListSizes};

/// The minimum interval at which a list of cached pages is published or read.
const INTERVAL: Duration = Duration::from_secs(2);
/// The maximum bandwidth for lists of cached pages. Longer lists are published and read less often.
const BYTES_PER_SECOND: u32 = 32 << 10;
/// The same bandwidth for the lists in the object store.
const OBJECT_BYTES_PER_SECOND: u32 = 256 << 10;
/// The fraction (1/n) of cached pages that must be new before the page list is published again.
const WORTH_TELLING: usize = 16;
/// The most outdated pages that a standby fetches again in one interval: 2 MiB a second.
const REFRESHED_PAGES: usize = 512;
/// Pause after the log service has failed.
const RETRY_AFTER: Duration = Duration::from_millis(500);

fn pause_after(sizes: ListSizes) -> Duration {
    let for_value = Duration::from_secs(sizes.value_bytes as u64) / BYTES_PER_SECOND;
    INTERVAL + for_value + Duration::from_secs(sizes.object_bytes as u64) / OBJECT_BYTES_PER_SECOND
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
                let cache_nodes = compute.use_cache_nodes(&history_name(&database, &*clients.log)).await;
                tokio::join!(disk_cache, cache_nodes, lists);
            }
            None => lists.await,
        }
    };
    tokio::join!(refresh_routes, caches);
}

/// Returns the name under which computes share pages on cache nodes. A log that was put back from a copy keeps the identity of its
/// database, and uses LSNs again. But it always begins a new run of terms.
fn history_name(database: &str, log: &dyn LogClient) -> String {
    match log.position() {
        Some(position) => format!("{database}/{}", run_id(position)),
        None => database.to_owned(),
    }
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
    let objects = config.tiers.objects.as_ref().map(ObjectStore::from_handle);
    let place = |of_primary| ListPlace::new(metadata.clone(), objects.clone(), config.branch, of_primary);
    let own = place(!compute.is_replica());
    let primary = place(true);
    if compute.is_replica() && config.tiers.is_standby {
        return follow(compute, &primary).await;
    }
    let (source, value) = loop {
        let (source, found) = match own.value().await {
            Ok(None) if compute.is_replica() => (&primary, primary.value().await),
            found => (&own, found),
        };
        match found {
            Ok(found) => break (source, found),
            Err(_) => sleep(RETRY_AFTER).await,
        }
    };
    if let Some((_, value)) = value
        && let Some(list) = source.list_of(&value).await
    {
        let began = Instant::now();
        let is_complete = compute.warm_up(&list).await;
        let pages = list.memory.len() + list.disk.len();
        let seconds = began.elapsed().as_secs_f64();
        tracing::info!(pages, seconds, is_complete, "cache warm-up finished");
    }
    let mut published = Arc::<PageList>::default();
    let mut sizes = ListSizes::default();
    loop {
        sleep(pause_after(sizes)).await;
        let list = Arc::new(compute.pages_in_use().await);
        let compared = (list.clone(), published.clone());
        if blocking(move || differs(&compared.0, &compared.1)).await == Some(true)
            && let Ok(Some(stored)) = own.publish(&list).await
        {
            published = list;
            sizes = stored;
        }
    }
}

/// Warms up from the lists of the primary, as far as a [`Follower`] asks for it.
async fn follow(compute: &Compute, primary: &ListPlace) {
    let mut version = None;
    let mut follower = Follower::default();
    loop {
        let stored = primary.value().await.ok().flatten();
        if let Some((found, value)) = stored.as_ref().filter(|(found, _)| version != Some(*found))
            && let Some(list) = primary.list_of(value).await
        {
            version = Some(*found);
            follower.receive(list);
        }
        if !fetch_for(&mut follower, compute).await {
            follower.failed();
        }
        // The object is read only when the primary has written it anew, so the primary's pace bounds that traffic.
        sleep(pause_after(ListSizes { value_bytes: stored.map_or(0, |(_, value)| value.len()), object_bytes: 0 }))
            .await;
    }
}

/// Does the fetches of one poll. False if the page servers did not answer.
async fn fetch_for(follower: &mut Follower, compute: &Compute) -> bool {
    if let Some(list) = follower.new_pages(compute.caches_are_full())
        && !compute.warm_up(&list).await
    {
        return false;
    }
    if !compute.warm_memory(&follower.hot_pages()).await {
        return false;
    }
    let (.., replayed) = compute.positions();
    let pages = follower.pages_to_examine(replayed);
    let Some(examined) = compute.refresh_disk_cache(pages, REFRESHED_PAGES).await else { return false };
    if let Some(&last) = pages[..examined].last() {
        follower.examined(last);
    }
    true
}

fn differs(list: &PageList, published: &PageList) -> bool {
    let is_new = |page: &&PageNo| published.memory.binary_search(page).is_err();
    let new_in_memory = list.memory.iter().filter(is_new).count();
    new_in_memory > list.memory.len() / WORTH_TELLING
        || list.disk.len().abs_diff(published.disk.len()) > list.disk.len() / WORTH_TELLING
}
