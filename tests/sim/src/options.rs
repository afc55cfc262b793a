//! Parameters of a seed's run. Each seed has its own mixture (swarm testing): faults that hide each other are apart in
//! many runs.

use crate::random::Random;
use crate::scenarios::pauses::PAUSE_MS;

/// Drawn at a run's begin. Times in milliseconds, chances in percent.
#[derive(Debug, Default)]
pub struct Options {
    pub nodes: u64,
    /// How long there are faults.
    pub faulty_ms: u64,
    pub fault_every_ms: u64,
    pub loss: u64,
    pub duplicates: u64,
    pub delay_ms: (u64, u64),
    pub sync_ms: u64,
    pub crashes: bool,
    pub power_cuts: bool,
    pub crash_points: bool,
    pub partitions: bool,
    pub slow_disks: bool,
    pub full_disks: bool,
    pub failed_syncs: bool,
    pub pauses: bool,
    pub wipes: bool,
    pub membership: bool,
    pub trimming: bool,
    /// At the end only a majority is healed; else everything is, and all must come back in sync.
    pub heals_majority_only: bool,
    /// Page servers and branches, if there are any.
    pub pages: Option<PageOptions>,
    /// Of the object store, if it is used.
    pub store: Option<StoreOptions>,
    /// The log is archived.
    pub archive: Option<ArchiveOptions>,
    /// Operators split shards.
    pub splits: bool,
    /// Workers that do page servers' rewrites.
    pub compactors: u64,
    /// The computes are nodes that elect their primary, instead of competing for the epoch.
    pub failover: Option<FailoverOptions>,
    /// Caches between computes and page servers, and zones.
    pub tiers: Option<TierOptions>,
    /// One process does nothing for a minute, and goes on.
    pub long_pause: bool,
    /// There are writers beside computes.
    pub writers: bool,
    /// The log nodes' ticks.
    pub tick_ms: u64,
    /// The minimum pause of a compute's polling threads.
    pub thread_pause_ms: u64,
    /// Between two looks of who watches metadata.
    pub watch_every_ms: u64,
    pub log_budget_bytes: u64,
}

/// Settings of compute nodes that fail over.
#[derive(Clone, Copy, Debug)]
pub struct FailoverOptions {
    /// The nodes claim slots of instances; otherwise all are standbys with a fixed role.
    pub is_pool: bool,
    pub nodes: u64,
    pub takeover_after_ms: u64,
    pub drain_timeout_ms: u64,
    /// Mean pause between two actions of the operator; 0: there are none.
    pub action_every_ms: u64,
}

impl FailoverOptions {
    fn draw(random: &mut Random) -> FailoverOptions {
        let is_pool = random.percent(65);
        FailoverOptions {
            is_pool,
            nodes: 2 + u64::from(is_pool) + u64::from(random.percent(35)),
            takeover_after_ms: random.between(500, 900),
            drain_timeout_ms: random.below(1_000),
            action_every_ms: random.between(500, 3_000),
        }
    }
}

/// Settings of the tiers between computes and page servers.
#[derive(Clone, Copy, Debug, Default)]
pub struct TierOptions {
    /// Pages of a compute's disk cache; 0: there is none.
    pub disk_pages: u64,
    pub cache_nodes: u64,
    pub latency_target_ms: u64,
    /// Processes are in zones, and shards have secondaries.
    pub zones: bool,
    /// Mean pause between two of their faults; 0: there are none.
    pub fault_every_ms: u64,
}

impl TierOptions {
    fn draw(random: &mut Random, has_computes: bool) -> TierOptions {
        TierOptions {
            disk_pages: if has_computes && random.percent(65) { random.between(4, 60) } else { 0 },
            cache_nodes: if has_computes && random.percent(65) { random.between(1, 2) } else { 0 },
            latency_target_ms: random.between(1, 80),
            zones: !has_computes || random.percent(60),
            fault_every_ms: random.between(400, 2_500) * if has_computes { 1 } else { 4 },
        }
    }
}

/// The mixtures that a seed is drawn from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mixture {
    /// All of them.
    Any,
    /// Those with compute nodes that fail over, without branches, splits, compactors and the archive, which makes a seed cheaper.
    Failover,
    /// Those of the log alone, with frequent failed syncs and power cuts.
    FailedSyncs,
}

/// Of the object store.
#[derive(Debug, Default)]
pub struct StoreOptions {
    /// The one-way latency of a request.
    pub ms: (u64, u64),
    pub refused: u64,
    pub lost_answers: u64,
    /// Requests that take so long that their callers time out, and that take effect then.
    pub late: u64,
    pub stale_list: bool,
    pub outages: bool,
    /// Objects of this size and more are uploaded in parts.
    pub part_bytes: usize,
}

/// Smaller than any part.
const WHOLE: usize = 8 << 20;

impl StoreOptions {
    fn draw(random: &mut Random) -> StoreOptions {
        let faulty = random.percent(60);
        let mut chance = |most: u64| if faulty { random.below(most) } else { 0 };
        let [refused, lost_answers, late] = [chance(12), chance(12), chance(4)];
        let shortest = random.below(4);
        let ms = (shortest, shortest + random.between(1, 30));
        let stale_list = random.percent(40);
        let outages = random.percent(25);
        StoreOptions { ms, refused, lost_answers, late, stale_list, outages, part_bytes: WHOLE }
    }
}

/// Of the log's archive.
#[derive(Clone, Debug, Default)]
pub struct ArchiveOptions {
    /// Between two looks of an archiver.
    pub pause_ms: u64,
    pub piece_bytes: usize,
    /// The distance between the fixed cuts of the archive. The uploads of pieces that start at them overlap.
    pub cut_bytes: u64,
    pub retention_bytes: Option<u64>,
    /// Archivers try the store out before they use it.
    pub probes: bool,
    /// Log nodes end just before or after one of the next durable steps of their archiver.
    pub crash_points: bool,
    /// Those who read from anywhere in the streams.
    pub readers: u64,
    /// An operator gives it up.
    pub given_up: bool,
}

impl ArchiveOptions {
    fn draw(random: &mut Random) -> ArchiveOptions {
        let pause_ms = random.between(20, 1_000);
        let piece_kib = random.between(1, 48);
        ArchiveOptions {
            pause_ms,
            piece_bytes: piece_kib as usize * 1024,
            // A run has one, two or three pieces between two cuts.
            cut_bytes: piece_kib * (1 + piece_kib % 3) * 896,
            retention_bytes: random.percent(35).then(|| random.between(8, 200) * 1024),
            probes: random.percent(30),
            crash_points: random.percent(60),
            readers: random.between(1, 3),
            given_up: false,
        }
    }
}

/// Of the page servers.
#[derive(Debug, Default)]
pub struct PageOptions {
    pub servers: u64,
    pub shards: u32,
    pub stripe_pages: u32,
    pub writer_every_ms: u64,
    /// Writers keep a database in a tree; else they change pages at random.
    pub tables: bool,
    /// Computes that write the first branch, if it is such a database. Several compete for it.
    pub computes: u64,
    /// Pages that a compute's cache holds.
    pub compute_pages: u64,
    /// Sessions of a compute.
    pub sessions: u64,
    /// Tasks that read pages all the time.
    pub readers: u64,
    /// How far page servers may fall behind before a compute slows its writers.
    pub lag_bytes: u64,
    pub buffer_bytes: usize,
    pub buffer_age_ms: u64,
    pub retention_bytes: u64,
    pub layer_target_bytes: u64,
    /// Between two checks of all that a shard has.
    pub scrub_every_ms: (u64, u64),
    /// No caches at all, or such as hold everything.
    pub caches: bool,
    /// Pieces of layers are cached in a directory.
    pub cache_directory: bool,
    pub crashes: bool,
    /// A server ends just before or after one of its next durable steps.
    pub crash_points: bool,
    pub pauses: bool,
    /// Servers stop in good order, and others join.
    pub restarts: bool,
    pub lost_directories: bool,
    pub branches: bool,
}

impl PageOptions {
    /// Log nodes send to a shard only its records. Not drawn: the mixtures of all seeds would be others.
    pub fn filters(&self) -> bool {
        !self.writer_every_ms.is_multiple_of(3)
    }

    /// Wall clocks of computes and page servers jump by up to an hour, forth and back. Not drawn either.
    pub fn clock_jumps(&self) -> bool {
        (self.layer_target_bytes / 1024).is_multiple_of(2)
    }

    /// Merges reach high levels in many pieces, between which servers crash. Not drawn either.
    pub fn merges_in_pieces(&self) -> bool {
        self.crash_points && !self.layer_target_bytes.is_multiple_of(2048)
    }

    /// Read replicas beside the computes that write. Not drawn either.
    pub fn replicas(&self) -> u64 {
        u64::from(self.computes > 0 && !self.compute_pages.is_multiple_of(3))
    }

    fn draw(random: &mut Random) -> (PageOptions, StoreOptions) {
        let faulty_store = random.percent(60);
        let mut chance = |faulty: bool, most: u64| if faulty { random.below(most) } else { 0 };
        let [refused, lost_answers, late] =
            [chance(faulty_store, 12), chance(faulty_store, 12), chance(faulty_store, 4)];
        let shortest = random.below(4);
        let longest = shortest + random.between(1, 30);
        let mut coin = |chance| random.percent(chance);
        let [caches, cache_directory, crashes, crash_points, pauses] =
            [coin(60), coin(20), coin(60), coin(60), coin(40)];
        let tables = coin(65);
        let computes = if tables && coin(65) { 2 } else { 0 };
        let [restarts, lost_directories, branches, stale_list, outages] =
            [coin(40), coin(50), coin(60), coin(40), coin(25)];
        let ms = (shortest, longest);
        let store = StoreOptions { ms, refused, lost_answers, late, stale_list, outages, part_bytes: WHOLE };
        let pages = PageOptions {
            servers: random.between(1, 3),
            shards: random.between(1, 3) as u32,
            stripe_pages: random.between(1, 6) as u32,
            writer_every_ms: random.between(10, 60),
            tables,
            computes,
            compute_pages: random.between(16, 160),
            sessions: random.between(1, 5),
            readers: 3,
            lag_bytes: random.between(8, 2_000) * 1024,
            buffer_bytes: random.between(4, 40) as usize * 1024,
            buffer_age_ms: random.between(200, 3_000),
            retention_bytes: random.between(0, 200) * 1024,
            layer_target_bytes: random.between(8, 200) * 1024,
            scrub_every_ms: (1_000, 20_000),
            caches,
            cache_directory,
            crashes,
            crash_points,
            pauses,
            restarts,
            lost_directories,
            branches,
        };
        (pages, store)
    }
}

impl Options {
    /// Draws until the options are of the mixture.
    pub fn draw(mixture: Mixture, random: &mut Random, further: &mut Random) -> Options {
        loop {
            let options = Options::draw_any(random, further);
            match mixture {
                Mixture::Any => return options,
                Mixture::Failover if options.failover.is_some() => {
                    let pages = options.pages.map(|pages| PageOptions { branches: false, readers: 1, ..pages });
                    return Options { pages, archive: None, splits: false, compactors: 0, ..options };
                }
                Mixture::FailedSyncs if options.store.is_none() && !options.long_pause => {
                    let fault_every_ms = options.fault_every_ms.div_ceil(4);
                    return Options { failed_syncs: true, power_cuts: true, fault_every_ms, ..options };
                }
                Mixture::Failover | Mixture::FailedSyncs => {}
            }
        }
    }

    /// `further`: what came later is drawn apart, or the mixtures of all seeds would be others.
    fn draw_any(random: &mut Random, further: &mut Random) -> Options {
        let (mut pages, store) = random.percent(70).then(|| PageOptions::draw(random)).unzip();
        let mut archive = further.percent(40).then(|| ArchiveOptions::draw(further));
        let archives = archive.is_some();
        let mut store = store.or_else(|| archives.then(|| StoreOptions::draw(further)));
        let splits = further.percent(35);
        let in_parts = further.percent(50);
        let part_bytes = further.between(500, 12_000) as usize;
        if let Some(store) = store.as_mut().filter(|_| in_parts) {
            store.part_bytes = part_bytes;
        }
        let compactors = if pages.is_some() && further.percent(35) { further.between(1, 2) } else { 0 };
        let long_pause = further.percent(6);
        if let Some(archive) = &mut archive {
            archive.given_up = further.percent(25);
        }
        let has_computes = pages.as_ref().is_some_and(|pages| pages.computes > 0);
        // Nodes poll the log throughout a long pause, which would take ten times as long. Their operator has pauses of its own.
        let failover = (has_computes && !long_pause && further.percent(40)).then(|| FailoverOptions::draw(further));
        // Under the usual density of faults a primary and a standby are seldom up at the same time.
        let rarity = if failover.is_some() { further.between(2, 4) } else { 1 };
        let has_tiers = pages.is_some() && further.percent(if has_computes { 60 } else { 30 });
        let tiers = has_tiers.then(|| TierOptions::draw(further, has_computes));
        if let Some(pages) = pages.as_mut().filter(|_| has_tiers) {
            // The database is small: only so is anything evicted.
            pages.compute_pages = 16 + pages.compute_pages % 6;
        }
        let nodes = if random.percent(75) { 3 } else { 5 };
        let lossy = random.percent(50);
        let shortest = random.below(3);
        let mut coin = |chance| random.percent(chance);
        let [crashes, power_cuts, crash_points, partitions, slow_disks] =
            [coin(50), coin(50), coin(40), coin(60), coin(30)];
        let [full_disks, failed_syncs, pauses] = [coin(20), coin(20), coin(30)];
        let [wipes, membership, trimming, heals_majority_only] = [coin(40), coin(40), coin(60), coin(50)];
        Options {
            nodes,
            faulty_ms: if pages.is_some() { random.between(6_000, 18_000) } else { random.between(4_000, 12_000) }
                + if long_pause { PAUSE_MS } else { 0 },
            fault_every_ms: random.between(150, 1_500) * rarity,
            loss: if lossy { random.below(15) / rarity } else { 0 },
            duplicates: if lossy { random.below(10) } else { 0 },
            delay_ms: (shortest, shortest + random.between(1, 40)),
            sync_ms: random.below(5),
            crashes,
            power_cuts,
            crash_points,
            partitions,
            slow_disks,
            full_disks,
            failed_syncs,
            pauses,
            wipes,
            membership,
            trimming,
            heals_majority_only,
            pages,
            store,
            archive,
            splits,
            compactors,
            failover,
            tiers,
            long_pause,
            writers: true,
            tick_ms: 20,
            // Each wake-up of a thread costs two context switches, and nodes have many threads.
            thread_pause_ms: if failover.is_some() { 25 } else { 1 },
            watch_every_ms: if failover.is_some() { 100 } else { 50 },
            log_budget_bytes: u64::MAX,
        }
    }
}
