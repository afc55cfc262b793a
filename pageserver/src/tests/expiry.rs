//! History leaves the object store once the window has passed, also while nothing is written.

use alluvium_layers::layer::{APPENDED_LEVEL, LayerKind};
use alluvium_pageserver_api::client::{GetPage, PageError, Priority};
use alluvium_pageserver_api::damage::ScrubPosition;
use alluvium_storage::page::EntryBytes;
use alluvium_storage::record::RedoOp;

use super::*;
use crate::cluster::descendants::Kept;

const WINDOW_US: u64 = 80_000_000;

/// A shard whose wall clock stands still until it is set.
struct Aging {
    fixture: Fixture,
    config: PageServerConfig,
    now_us: Arc<AtomicU64>,
}

impl Aging {
    fn new(seed: u64, pages: u64) -> Aging {
        let mut config = config();
        let now_us = Arc::new(AtomicU64::new(0));
        config.compaction.retention = Retention { bytes: 0, time_us: WINDOW_US };
        let clock = now_us.clone();
        config.clock = WallClock::new(move || clock.load(Ordering::SeqCst));
        Aging { fixture: Fixture::new(seed, pages), config, now_us }
    }

    fn write(&mut self, pages: std::ops::Range<u64>, text: &str) {
        pages.for_each(|page| self.fixture.workload.write_row(&self.fixture.log, page, text));
    }

    /// Sets the clock to some time after the last commit, and lets the background work come to rest.
    async fn rest(&self, after_us: u64) {
        self.now_us.store(self.fixture.workload.last_commit().1 + after_us, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_secs(200)).await;
    }

    /// Damages the only layer that has the last change of page 3. Returns its key and its intact bytes.
    async fn damage_records(&mut self) -> (String, bytes::Bytes) {
        let server = self.fixture.start(self.config.clone()).await;
        self.write(1..20, "ROW");
        self.rest(2 * WINDOW_US).await;
        self.write(3..4, "CHANGED");
        self.rest(0).await;
        let layers = server.manifest().await.layers;
        let key = layers.iter().find(|layer| layer.kind == LayerKind::Delta).expect("it is in no image").key();
        drop(server);
        let sound = self.fixture.store.get(&key).await.unwrap();
        self.fixture.store.put(&key, [&sound[..20], &[!sound[20]], &sound[21..]].concat().into()).await.unwrap();
        (key, sound)
    }

    async fn objects(&self) -> Vec<bytes::Bytes> {
        let mut objects = Vec::new();
        for key in self.fixture.store.list("branches/3/shards/0/layers").await.unwrap() {
            objects.push(self.fixture.store.get(&key).await.unwrap());
        }
        objects
    }

    async fn holds(&self, text: &str) -> bool {
        self.objects().await.iter().any(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
    }

    async fn bytes(&self) -> usize {
        self.objects().await.iter().map(bytes::Bytes::len).sum()
    }
}

#[tokio::test(start_paused = true)]
async fn freed_pages_and_old_versions_leave_an_idle_store() {
    let mut aging = Aging::new(1, 300);
    let server = aging.fixture.start(aging.config.clone()).await;
    aging.write(1..10, "KEPT-ROW");
    aging.write(10..11, "OLD-VERSION");
    aging.write(11..300, "DROPPED-ROW");
    aging.rest(0).await;
    let before = aging.bytes().await;
    aging.write(10..11, "NEW-VERSION");
    aging.fixture.workload.commit(&aging.fixture.log, 11..300, &[RedoOp::Free]);
    aging.rest(WINDOW_US - 1_000_000).await;
    assert!(aging.holds("DROPPED-ROW").await && aging.holds("OLD-VERSION").await, "they are within the window");
    aging.fixture.check(server.client().as_ref(), 300).await;

    drop(server);
    let server = aging.fixture.start(aging.config.clone()).await;
    aging.rest(WINDOW_US + WINDOW_US / 8).await;
    assert!(!aging.holds("DROPPED-ROW").await && !aging.holds("OLD-VERSION").await);
    assert!(aging.holds("KEPT-ROW").await);
    let after = aging.bytes().await;
    let objects = aging.objects().await.len();
    assert!(after < before / 10 && objects <= 20, "{after} of {before} bytes are left, in {objects} objects");
    aging.fixture.check(server.client().as_ref(), 600).await;
    let change = server.manifest().await.change;
    aging.rest(10 * WINDOW_US).await;
    assert_eq!(server.manifest().await.change, change, "nothing is left to do");
}

#[tokio::test(start_paused = true)]
async fn tiles_without_changes_are_not_rewritten() {
    let mut aging = Aging::new(2, 300);
    let server = aging.fixture.start(aging.config.clone()).await;
    aging.write(1..300, "ROW");
    aging.rest(2 * WINDOW_US).await;
    let before = server.manifest().await.layers;
    // One flush whose layer spans all tiles.
    aging.write(1..2, "FIRST");
    aging.write(299..300, "LAST");
    aging.rest(2 * WINDOW_US).await;
    let after = server.manifest().await.layers;
    assert!(after.iter().all(|layer| layer.kind != LayerKind::Delta), "{after:?}");
    let (_, replaced) = after.changes_since(&before);
    assert!(before.len() > 15 && replaced.len() <= 4, "{} of {} layers were replaced", replaced.len(), before.len());
    aging.fixture.check(server.client().as_ref(), 600).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_table_with_few_changes_is_rewritten_once_in_a_window() {
    let step_us = WINDOW_US / 8;
    let mut aging = Aging::new(7, 100);
    aging.config.compaction.prompt_expiry_bytes = 50 << 10;
    let server = aging.fixture.start(aging.config.clone()).await;
    aging.write(1..100, "ROW");
    aging.rest(3 * WINDOW_US).await;
    let mut image_lsns = HashSet::new();
    let start_us = aging.now_us.load(Ordering::SeqCst);
    for step in 0..40 {
        let now_us = start_us + step * step_us;
        aging.fixture.workload.set_clock(now_us);
        let change = RedoOp::Insert { slot: 1, entry: EntryBytes { suffix: b"m", value: b"v", out_of_line: false } };
        aging.fixture.workload.commit(&aging.fixture.log, 1..100, &[change, RedoOp::Delete { slot: 1, count: 1 }]);
        aging.rest(0).await;
        let manifest = server.manifest().await;
        let images = manifest.layers.iter().filter(|layer| layer.kind == LayerKind::Image && layer.covers(PageNo(50)));
        image_lsns.extend(images.map(|image| image.end_lsn));
        let overdue = aging.fixture.workload.committed(now_us.saturating_sub(2 * WINDOW_US)).unwrap_or_default();
        assert_eq!(crate::compaction::expired_layers(&manifest, overdue).count(), 0, "step {step}");
    }
    assert!((4..=7).contains(&image_lsns.len()), "images at {image_lsns:?}");
    aging.fixture.check(server.client().as_ref(), 300).await;

    // Freed pages are worth a pass at once.
    aging.fixture.workload.commit(&aging.fixture.log, 1..100, &[RedoOp::Free]);
    aging.rest(WINDOW_US + step_us).await;
    assert!(!aging.holds("ROW").await);
}

#[tokio::test(start_paused = true)]
async fn a_shard_with_a_postponed_pass_may_become_dormant() {
    let mut aging = Aging::new(8, 100);
    aging.config.compaction.prompt_expiry_bytes = 50 << 10;
    let server = aging.fixture.start(aging.config.clone()).await;
    aging.write(1..100, "ROW");
    aging.rest(3 * WINDOW_US).await;
    aging.fixture.workload.set_clock(aging.now_us.load(Ordering::SeqCst));
    let change = RedoOp::Insert { slot: 1, entry: EntryBytes { suffix: b"m", value: b"v", out_of_line: false } };
    aging.fixture.workload.commit(&aging.fixture.log, 1..100, &[change]);
    aging.rest(WINDOW_US + WINDOW_US / 4).await;
    let shard = server.shard();
    assert_eq!(shard.postponed_cutoff(), aging.fixture.workload.end);
    shard.findings.set_scrub_position(ScrubPosition::Wait(u64::MAX));
    let kept = Kept::alone(aging.config.compaction.retention);
    let dormant = shard.settled(&*aging.fixture.log, &kept).await.expect("the shard has no work now");
    assert_eq!(dormant.due.to_unix_us(), aging.now_us.load(Ordering::SeqCst) + WINDOW_US / 8);
}

#[tokio::test(start_paused = true)]
async fn pages_equal_replay_while_the_window_moves() {
    let mut aging = Aging::new(3, 150);
    aging.config.compaction.retention.time_us = 20_000_000;
    let mut server = aging.fixture.start(aging.config.clone()).await;
    for round in 0..12 {
        aging.fixture.workload.run(&aging.fixture.log, 60);
        let now_us = aging.fixture.workload.last_commit().1;
        aging.now_us.store(now_us, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_secs(70)).await;
        let committed = |age_us| aging.fixture.workload.committed(now_us.saturating_sub(age_us)).unwrap_or_default();
        let manifest = server.manifest().await;
        let window = committed(20_000_000);
        let cutoff = committed(25_000_000);
        assert!((cutoff..=window).contains(&manifest.horizon), "round {round}: the horizon is {}", manifest.horizon);
        assert_eq!(crate::compaction::expired_layers(&manifest, cutoff).count(), 0, "round {round}");
        aging.fixture.check(server.client().as_ref(), 300).await;
        if round % 3 == 2 {
            drop(server);
            server = aging.fixture.start(aging.config.clone()).await;
        }
    }
}

/// Loads 1,500 pages with 1,500 bytes each, and lets the background work come to rest.
async fn loaded() -> (Aging, PageServer) {
    let mut aging = Aging::new(4, 1500);
    aging.config.buffer_bytes = 400 << 10;
    aging.config.frozen_bytes = 400 << 10;
    aging.config.compaction.layer_target_bytes = 300 << 10;
    let server = aging.fixture.start(aging.config.clone()).await;
    for first in (1..1500).step_by(100) {
        aging.write(0..1, "META");
        aging.write(first..first + 100, "ROW");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    tokio::time::sleep(Duration::from_secs(100)).await;
    (aging, server)
}

#[tokio::test(start_paused = true)]
async fn a_load_is_written_once_and_its_freed_pages_never_again() {
    let (mut aging, server) = loaded().await;
    assert!(aging.bytes().await < 1500 * 1500 * 13 / 10, "{:#?}", server.manifest().await.layers);
    aging.fixture.check(server.client().as_ref(), 300).await;
    aging.fixture.workload.commit(&aging.fixture.log, 100..1501, &[RedoOp::Free]);
    aging.rest(0).await;
    aging.rest(2 * WINDOW_US).await;
    assert!(aging.bytes().await < 1500 * 1500 / 5, "{:#?}", server.manifest().await.layers);
    aging.fixture.check(server.client().as_ref(), 300).await;
}

#[tokio::test(start_paused = true)]
async fn any_number_of_loaded_layers_is_written_once() {
    let mut aging = Aging::new(4, 1000);
    // Each commit is flushed.
    aging.config.buffer_bytes = 1;
    aging.config.compaction.image_job_bytes = 4 << 10;
    let server = aging.fixture.start(aging.config.clone()).await;
    let format = [RedoOp::Format { level: 0, flags: 0, tree: alluvium_storage::TreeId(PageNo(1)), prefix: b"" }];
    for first in (1..1000).step_by(10) {
        aging.fixture.workload.commit(&aging.fixture.log, first..first + 10, &format);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    tokio::time::sleep(Duration::from_secs(100)).await;
    let layers = server.manifest().await.layers;
    let levels: Vec<_> =
        layers.iter().filter(|layer| layer.kind != LayerKind::Times).map(|layer| layer.level).collect();
    assert_eq!(levels, [APPENDED_LEVEL; 100]);
    let report = server.scrub(u64::MAX).await.unwrap();
    assert_eq!((report.pages, report.damages), (1000, 0));
    aging.fixture.check(server.client().as_ref(), 300).await;
}

#[tokio::test(start_paused = true)]
async fn damage_delays_the_expiry_by_one_window_and_stays_damage() {
    for is_repaired in [true, false] {
        let mut aging = Aging::new(5, 20);
        let (key, sound) = aging.damage_records().await;
        let store = aging.fixture.store.clone();
        let at = aging.fixture.workload.end;
        let server = aging.fixture.start(aging.config.clone()).await;
        aging.rest(2 * WINDOW_US).await;
        let has_records = async || server.manifest().await.layers.iter().any(|layer| layer.kind == LayerKind::Delta);
        assert!(has_records().await && !server.damage().is_empty());
        if is_repaired {
            store.put(&format!("{}{key}", crate::damage::STAGED_PREFIX), sound).await.unwrap();
            assert_eq!(server.repair().await.unwrap(), []);
        }
        aging.rest(4 * WINDOW_US).await;
        assert!(!has_records().await);
        let request = |page| GetPage { page: PageNo(page), at, not_modified_since: at, priority: Priority::Foreground };
        match &server.client().get_pages(workload::BRANCH, &[request(3), request(4)]).await[..] {
            [Ok(_), Ok(_)] if is_repaired => aging.fixture.check(server.client().as_ref(), 100).await,
            [Err(PageError::Damaged { .. }), Ok(_)] if !is_repaired => {}
            answers => panic!("{answers:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_clock_expires_history_only_after_a_day_or_a_restart() {
    const HOUR: Duration = Duration::from_secs(3600);
    const YEAR_US: u64 = 365 * 24 * 3_600_000_000;
    for restarts in [false, true] {
        let mut aging = Aging::new(6, 20);
        let began = tokio::time::Instant::now();
        let error_us = Arc::new(AtomicU64::new(0));
        let error = error_us.clone();
        let clock = WallClock::new(move || began.elapsed().as_micros() as u64 + error.load(Ordering::SeqCst));
        aging.config.compaction.retention.time_us = YEAR_US / 52;
        let config = aging.config.clone();
        let config = || PageServerConfig { clock: clock.clone().steady(), ..config.clone() };
        let mut server = aging.fixture.start(config()).await;
        aging.write(1..20, "OLD-VERSION");
        aging.write(1..20, "NEW-VERSION");
        // The day begins again with each jump.
        for (ahead_us, hours) in [(0, 1), (YEAR_US, 13), (0, 1), (YEAR_US, 13)] {
            error_us.store(ahead_us, Ordering::SeqCst);
            tokio::time::sleep(HOUR * hours).await;
            assert!(aging.holds("OLD-VERSION").await && server.manifest().await.horizon == Lsn::ZERO);
        }
        if restarts {
            // As after a year of downtime.
            drop(server);
            server = aging.fixture.start(config()).await;
        }
        tokio::time::sleep(if restarts { HOUR / 10 } else { HOUR * 12 }).await;
        assert!(!aging.holds("OLD-VERSION").await && aging.holds("NEW-VERSION").await);
        aging.fixture.check(server.client().as_ref(), 100).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damage_that_is_found_during_a_jump_of_the_clock_gets_its_whole_window() {
    const WEEK_US: u64 = 7 * 24 * 3_600_000_000;
    let mut aging = Aging::new(5, 20);
    aging.damage_records().await;
    aging.config.compaction.retention.time_us = WEEK_US;
    let held = PageServerConfig { clock: aging.config.clock.clone().steady(), ..aging.config.clone() };
    aging.rest(10 * WEEK_US).await;
    let server = aging.fixture.start(held).await;
    server.scrub(u64::MAX).await.unwrap();
    assert_ne!(server.repair().await.unwrap(), []);
    for (weeks, is_kept) in [(10, true), (12, false)] {
        aging.rest(weeks * WEEK_US).await;
        tokio::time::sleep(Duration::from_secs(25 * 3600)).await;
        assert_eq!(server.manifest().await.layers.iter().any(|layer| layer.kind == LayerKind::Delta), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn damage_that_is_found_during_a_wrong_jump_delays_the_expiry_by_one_window() {
    let mut aging = Aging::new(5, 20);
    aging.damage_records().await;
    aging.rest(1000 * WINDOW_US).await;
    let server = aging.fixture.start(aging.config.clone()).await;
    server.scrub(u64::MAX).await.unwrap();
    assert_ne!(server.repair().await.unwrap(), []);
    for (windows, is_kept) in [(2, true), (4, false)] {
        aging.rest(windows * WINDOW_US).await;
        assert_eq!(server.manifest().await.layers.iter().any(|layer| layer.kind == LayerKind::Delta), is_kept);
    }
}
