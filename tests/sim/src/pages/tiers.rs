//! The tiers between computes and page servers, and their faults: disk caches, cache nodes, resized memory and zones.
//!
//! Every page that a compute offers to a cache node, and every page that a node answers with, is compared with replay of the log.
//! The checkers of [`super::computes`] see what the disk caches answer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_cachenode::agent::CacheAgent;
use alluvium_cachenode::discovery;
use alluvium_cluster::memory::{CacheRecord, MemoryDirectory};
use alluvium_compute::{MemoryScale, TierConfig};
use alluvium_pagecache::client::{CacheClient, CacheUnavailable, Renewal};
use alluvium_pagecache::disk::DiskCacheConfig;
use alluvium_pagecache::encrypted::EncryptedClient;
use alluvium_pagecache::node::{CacheNode, ENTRY_BYTES};
use alluvium_pagecache::pool::CachePool;
use alluvium_pagecache::testing::MemoryDisk;
use alluvium_pagecache::{CachedPage, Keyspace};
use alluvium_pageserver_api::client::{GetPage, PageImage};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, PageNo};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::Plane;
use super::log::SimLog;
use super::process::Process;
use crate::options::TierOptions;
use crate::world::MAIN;

/// Cache nodes are numbered from here.
const FIRST_CACHE: u64 = 300;
/// The zone of a process or a log node is its number modulo this.
pub const ZONES: u64 = 3;
/// Pages that a cache node can be asked to hold.
const MAX_NODE_PAGES: u64 = 512;
/// Time after which a caller gives up a lost message.
const LOST_MS: u64 = 1_000;

/// The state of the tiers.
#[derive(Default)]
pub struct Tiers {
    /// The disk of each compute's machine. It keeps its content when the compute ends.
    disks: Mutex<BTreeMap<u64, MemoryDisk>>,
    scales: Mutex<BTreeMap<u64, MemoryScale>>,
    nodes: Mutex<BTreeMap<u64, (Arc<Process>, Arc<CacheNode>)>>,
    node_hits: AtomicU64,
}

impl Tiers {
    /// Pages read from disk caches, and from cache nodes.
    pub fn hits(&self) -> (u64, u64) {
        (self.disks.lock().values().map(|disk| disk.0.lock().reads).sum(), self.node_hits.load(Ordering::Relaxed))
    }
}

/// One fault.
#[derive(Clone, Copy, Debug)]
pub enum TierFault {
    /// Bytes of a disk cache change, or two of its pages change places.
    DiskDamage,
    /// A disk has room for only a few pages.
    DiskFull,
    /// A disk loses writes and fails reads, or stops doing so.
    DiskFailure,
    /// The memory of a compute shrinks or grows.
    Resize,
    /// A cache node ends.
    CacheCrash,
    /// A cache node does nothing for a while.
    CachePause,
    /// A cache node is asked for another size, often none.
    CacheResize,
    /// All processes of a zone end at once.
    ZoneLoss,
}

impl Plane {
    fn tier_options(&self) -> TierOptions {
        self.sim.with(|world| world.options.tiers.unwrap_or_default())
    }

    /// The zone of a process; empty in a run without zones.
    pub fn zone_of(&self, id: u64) -> String {
        if self.tier_options().zones { format!("zone-{}", id % ZONES) } else { String::new() }
    }

    /// Starts the cache nodes and the faults, if the run has them.
    pub(super) fn start_tiers(self: &Arc<Plane>) {
        let options = self.tier_options();
        for id in FIRST_CACHE..FIRST_CACHE + options.cache_nodes {
            self.sim.with(|world| world.others.push(id));
            tokio::spawn(supervise(self.clone(), id));
        }
        if options.fault_every_ms > 0 {
            tokio::spawn(inject(self.clone(), options));
        }
    }

    /// The tiers of a compute's process.
    pub(super) fn tier_config(self: &Arc<Plane>, process: &Arc<Process>) -> TierConfig {
        let Some(options) = self.sim.with(|world| world.options.tiers) else { return TierConfig::default() };
        let disk = (options.disk_pages > 0).then(|| DiskCacheConfig {
            disk: Arc::new(self.tiers.disks.lock().entry(process.id).or_default().clone()),
            capacity_bytes: options.disk_pages * PAGE_SIZE_BYTES as u64,
            index_keys: Some(alluvium_storage::testing::master_keys(&[1]).first().1),
        });
        let cache_nodes = (options.cache_nodes > 0).then(|| {
            let plane = Arc::downgrade(self);
            let from = process.clone();
            let connect = move |address: &str| -> Result<Arc<dyn CacheClient>, _> {
                let id = address.parse().expect("addresses here are numbers");
                let node = Arc::new(Reached { plane: plane.clone(), from: from.clone(), id });
                Ok(match crate::encryption::is_on() {
                    true => Arc::new(EncryptedClient::new(node, alluvium_storage::testing::master_keys(&[1]).first())),
                    false => node,
                })
            };
            let target = Duration::from_millis(options.latency_target_ms);
            let pool = Arc::new(CachePool::new(&self.zone_of(process.id), target, connect));
            process.spawn(discovery::follow(pool.clone(), directory(process)));
            pool
        });
        let memory = MemoryScale::up_to(4.0);
        self.tiers.scales.lock().insert(process.id, memory.clone());
        // Half of the processes remember few changes exactly, as if the database were far larger than their caches.
        let remembered_changes = process.id.is_multiple_of(2).then_some(1024);
        TierConfig { disk, cache_nodes, warms_up: true, objects: None, is_standby: true, memory, remembered_changes }
    }

    /// Ends the pauses of cache nodes.
    pub(super) fn heal_tiers(&self) {
        self.tiers.nodes.lock().values().for_each(|(process, _)| process.resume());
    }

    /// The processes of a zone, log nodes aside.
    pub fn processes_in(&self, zone: u64) -> Vec<Arc<Process>> {
        let (servers, computes) = self.processes();
        let caches: Vec<_> = self.tiers.nodes.lock().values().map(|(process, _)| process.clone()).collect();
        [servers, computes, caches].concat().into_iter().filter(|process| process.id % ZONES == zone).collect()
    }

    /// Makes a fault happen.
    pub fn strike(&self, fault: TierFault) {
        let sim = &self.sim;
        sim.note("tier fault", &[fault as u64]);
        sim.count(&format!("{fault:?}"));
        let disks: Vec<_> = self.tiers.disks.lock().values().cloned().collect();
        let scales: Vec<_> = self.tiers.scales.lock().values().cloned().collect();
        let nodes: Vec<_> = self.tiers.nodes.lock().values().map(|(process, _)| process.clone()).collect();
        let (disk, scale, node) =
            sim.random(|random| (random.one_of(&disks), random.one_of(&scales), random.one_of(&nodes)));
        let below = |bound: u64| sim.random(|random| random.below(bound));
        match (fault, disk, scale, node) {
            (TierFault::DiskDamage, Some(disk), ..) => {
                let bytes = &mut disk.0.lock().bytes;
                match bytes.len() {
                    0 => {}
                    _ if below(2) == 0 => bytes.rotate_left(PAGE_SIZE_BYTES),
                    length => (0..8).for_each(|_| bytes[below(length as u64) as usize] ^= 1),
                }
            }
            (TierFault::DiskFull, Some(disk), ..) => {
                disk.0.lock().full_at = (below(2) == 0).then(|| below(16) * PAGE_SIZE_BYTES as u64);
            }
            (TierFault::DiskFailure, Some(disk), ..) => {
                let mut state = disk.0.lock();
                state.loses_writes = below(3) == 0;
                state.fails_reads = below(4) == 0;
            }
            (TierFault::Resize, _, Some(scale), _) => scale.set([0.1, 0.1, 1.0, 4.0][below(4) as usize]),
            (TierFault::CacheCrash, .., Some(node)) => node.end(),
            (TierFault::CachePause, .., Some(node)) => node.pause_until(sim.now() + below(3_000)),
            (TierFault::CacheResize, .., Some(node)) => {
                let directory = directory(&self.client);
                let pages = [0, 8, 64, MAX_NODE_PAGES][below(4) as usize];
                let name = format!("cache-{}", node.id);
                tokio::spawn(async move { directory.resize_cache_node(&name, pages * ENTRY_BYTES).await });
            }
            (TierFault::ZoneLoss, ..) => {
                let zone = below(ZONES);
                let spared = sim.with(|world| world.spared);
                let lost = self.processes_in(zone).into_iter().filter(|process| spared != Some(process.id));
                lost.for_each(|process| process.end());
                sim.with(|world| {
                    let lost = world.running().into_iter().filter(|id| id % ZONES == zone && spared != Some(*id));
                    lost.for_each(|id| world.crash(id));
                });
            }
            _ => {}
        }
    }

    /// Ends the run unless the log gives this version of a page at `at`.
    fn check_version(&self, page: PageNo, page_lsn: Lsn, at: Lsn, what: &str) {
        self.sim.with(|world| {
            if world.oracles[&MAIN].known_until() >= at || world.look_at(MAIN) >= at {
                let expected = world.oracles[&MAIN].page(page, at).map(|(lsn, _)| lsn);
                assert_eq!(Some(page_lsn), expected, "page {page} at {at}, {what}: the last record's LSN");
            }
        });
    }
}

fn directory(process: &Arc<Process>) -> MemoryDirectory {
    let log = SimLog::new(process.clone());
    MemoryDirectory::new(log.clone(), log)
}

/// Starts a cache node whenever it has ended.
async fn supervise(plane: Arc<Plane>, id: u64) {
    let sim = plane.sim.clone();
    loop {
        sim.sleep(sim.random(|random| random.between(20, 1_500))).await;
        let process = Process::new(&sim, id);
        let memory_bytes = MAX_NODE_PAGES * ENTRY_BYTES;
        let node = Arc::new(CacheNode::new(memory_bytes));
        let address = id.to_string();
        let zone = plane.zone_of(id);
        let record = CacheRecord { address, zone, memory_bytes, max_memory_bytes: memory_bytes, used_bytes: 0 };
        let agent =
            CacheAgent { directory: directory(&process), name: format!("cache-{id}"), record, node: node.clone() };
        process.spawn(agent.run());
        plane.tiers.nodes.lock().insert(id, (process.clone(), node));
        process.ended().await;
        plane.tiers.nodes.lock().remove(&id);
    }
}

async fn inject(plane: Arc<Plane>, options: TierOptions) {
    use TierFault::{CacheCrash, CachePause, CacheResize, DiskDamage, DiskFailure, DiskFull, Resize, ZoneLoss};
    let sim = plane.sim.clone();
    let groups: [(bool, &[TierFault]); 4] = [
        (true, &[Resize, Resize]),
        (options.disk_pages > 0, &[DiskDamage, DiskDamage, DiskFull, DiskFailure]),
        (options.cache_nodes > 0, &[CacheCrash, CachePause, CacheResize, CacheResize]),
        (options.zones, &[ZoneLoss]),
    ];
    let faults: Vec<_> =
        groups.into_iter().filter(|(enabled, _)| *enabled).flat_map(|group| group.1).copied().collect();
    loop {
        sim.sleep(sim.with(|world| world.random.below(2 * options.fault_every_ms) * world.calm())).await;
        if plane.is_healed() {
            return;
        }
        plane.strike(sim.random(|random| random.one_of(&faults)).expect("there is always one"));
    }
}

/// Reaches a cache node over the network.
struct Reached {
    plane: Weak<Plane>,
    from: Arc<Process>,
    id: u64,
}

impl Reached {
    /// Carries a message one way.
    async fn carry(&self, from: u64, to: u64) -> Result<(), CacheUnavailable> {
        let sim = &self.from.sim;
        let delay_ms = sim.with(|world| {
            let is_lost = !world.links.carry(from, to) || world.random.percent(world.options.loss);
            (!is_lost).then(|| world.delay())
        });
        sim.sleep(delay_ms.unwrap_or(LOST_MS)).await;
        delay_ms.map(drop).ok_or_else(|| CacheUnavailable("the message was lost".to_owned()))
    }

    /// The node, once a request has reached it.
    async fn there(&self) -> Result<(Arc<Plane>, Arc<CacheNode>), CacheUnavailable> {
        self.from.gate().await;
        self.carry(self.from.id, self.id).await?;
        let gone = || CacheUnavailable("the node does not run".to_owned());
        let plane = self.plane.upgrade().ok_or_else(gone)?;
        let (process, node) = plane.tiers.nodes.lock().get(&self.id).cloned().ok_or_else(gone)?;
        tokio::select! {
            biased;
            () = process.ended() => Err(gone()),
            () = process.gate() => Ok((plane, node)),
        }
    }

    async fn back<T>(&self, answer: Result<T, CacheUnavailable>) -> Result<T, CacheUnavailable> {
        self.carry(self.id, self.from.id).await?;
        self.from.gate().await;
        answer
    }
}

#[async_trait]
impl CacheClient for Reached {
    async fn get(&self, space: Keyspace, requests: &[GetPage]) -> Result<Vec<Option<PageImage>>, CacheUnavailable> {
        let (plane, node) = self.there().await?;
        let found = node.get(space, requests).await?;
        for (request, image) in requests.iter().zip(&found) {
            if let Some(image) = image {
                // What lies beyond may not be durable, and is the compute's own knowledge.
                let at = request.not_modified_since.min(request.at).max(image.page_lsn);
                plane.check_version(request.page, image.page_lsn, at, "from a cache node");
                plane.tiers.node_hits.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.back(Ok(found)).await
    }

    async fn put(&self, space: Keyspace, pages: Vec<CachedPage>) -> Result<(), CacheUnavailable> {
        let (plane, node) = self.there().await?;
        for CachedPage { page, validity, .. } in &pages {
            plane.check_version(*page, validity.page_lsn, validity.valid_through, "offered to a cache node");
        }
        self.back(node.put(space, pages).await).await
    }

    async fn renew(&self, space: Keyspace, renewal: Renewal) -> Result<(), CacheUnavailable> {
        let (_, node) = self.there().await?;
        self.back(node.renew(space, renewal).await).await
    }

    async fn renewed_through(&self, space: Keyspace) -> Result<Option<Lsn>, CacheUnavailable> {
        let (_, node) = self.there().await?;
        self.back(node.renewed_through(space).await).await
    }
}
