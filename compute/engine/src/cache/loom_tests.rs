//! The page cache under loom: no access to a page races with a write, and no frame is lost or reused too early.
//!
//! A page's content is told by its LSN. Each test lists the results of all executions, so it fails if a schedule is not reached.

use std::ptr;
use std::sync::Arc;

use alluvium_storage::btree::PageReader;
use alluvium_storage::page::Page;
use alluvium_storage::record::RedoOp;
use alluvium_storage::record::redo::redo;
use alluvium_storage::{Lsn, TreeId};

use super::eviction::Collector;
use super::tests::{PAGE, cache, changed, runtime};
use super::{CopiedPage, Frame, GuardedReader, PageCache, ReplacedVersions, reclamation};
use crate::sync::model::{self, race};

const FRAMES: u32 = 16;

/// Runs a model on a cache that was opened at LSN 100.
fn check<T: Ord + Send + 'static>(body: impl Fn(&Arc<PageCache>) -> T + Send + Sync + 'static) -> Vec<T> {
    let runtime = runtime();
    model::check(2, move || body(&cache(&runtime, FRAMES as usize)))
}

/// Installs the page as a leaf of LSN 40.
fn fetch(cache: &PageCache) -> Frame {
    let frame = cache.pool.take().expect("room");
    // SAFETY: just taken.
    let page = unsafe { cache.pool.page_mut(frame) };
    redo(page, &RedoOp::Format { level: 0, flags: 0, tree: TreeId(PAGE), prefix: &[] }).expect("a leaf");
    page.set_lsn(Lsn(40));
    let installed = cache.install(PAGE, frame, Lsn(40), Lsn(100)).expect("sound");
    cache.pool.unpin(installed);
    installed
}

/// Changes the page as the sequencer does. Returns its content before, if it was in memory.
fn commit(cache: &PageCache, lsn: u64, mut copy: Option<CopiedPage>) -> Option<u64> {
    let guard = reclamation::pin();
    let _residency = cache.hold_residency();
    let mut changes = Vec::new();
    // SAFETY: one thread of a model commits.
    let before = unsafe {
        cache.newest_page(PAGE, &guard)?;
        let page = cache.change(PAGE, false, |source, lsn| copy.as_mut()?.of(source, lsn), &mut changes, &guard);
        let before = page.expect("it stays in memory").lsn().0;
        cache.stamp(&changes, Lsn(lsn), &mut ReplacedVersions::new());
        before
    };
    cache.positions.set_applied(Lsn(lsn));
    Some(before)
}

/// Changes the unsealed version in place, seals it, and replaces it.
fn commit_around_seal(cache: &PageCache) {
    assert_eq!(commit(cache, 210, None), Some(200));
    cache.positions.set_sealed(Lsn(210));
    assert_eq!(commit(cache, 220, None), Some(210));
}

/// Overwrites the frame that was freed last.
fn reuse_frame(cache: &PageCache) {
    let frame = cache.pool.take().expect("room");
    // SAFETY: just taken.
    unsafe { cache.pool.page_mut(frame) }.set_lsn(Lsn(999));
    cache.pool.give_back(frame);
}

fn content(page: &Page) -> u64 {
    model::note_read(ptr::from_ref(page));
    page.lsn().0
}

fn read(cache: &PageCache, at: Lsn) -> Option<u64> {
    GuardedReader::new(cache, at).page(PAGE).ok().map(|page| content(&page))
}

fn read_pinned(cache: &PageCache, at: Lsn) -> Option<u64> {
    GuardedReader::new(cache, at).page_owned(PAGE).ok().map(|page| content(&page))
}

#[test]
fn a_reader_finds_the_sealed_version_beside_commits() {
    let results = check(|cache| {
        fetch(cache);
        commit(cache, 200, None);
        let reader = |cache: &PageCache| {
            let at = cache.positions.sealed();
            (at.0, read(cache, at))
        };
        race(cache, commit_around_seal, reader).1
    });
    assert_eq!(results, [(100, Some(40)), (210, Some(210))]);
}

#[test]
fn only_sealed_versions_are_copied_ahead() {
    let results = check(|cache| {
        fetch(cache);
        commit(cache, 200, None);
        race(cache, commit_around_seal, |cache| cache.copy_ahead(PAGE).map(|mut copy| copy.content().lsn().0)).1
    });
    assert_eq!(results, [None, Some(210)]);
}

#[test]
fn a_collected_frame_is_reused_only_after_its_guards_and_pins() {
    let readers: [fn(&PageCache, Lsn) -> Option<u64>; 2] = [read, read_pinned];
    for reader in readers {
        let results = check(move |cache| {
            fetch(cache);
            changed(cache, 200);
            let collect = |cache: &PageCache| {
                cache.collect(&mut Collector::default());
                reuse_frame(cache);
            };
            let ((), found) = race(cache, collect, move |cache| reader(cache, Lsn(100)));
            (found, FRAMES - cache.pool.available())
        });
        assert_eq!(results, [(None, 1), (Some(40), 1)]);
    }
}

#[test]
fn eviction_takes_no_page_from_a_commit() {
    let results = check(|cache| {
        fetch(cache);
        let copy = cache.copy_ahead(PAGE).expect("a sealed leaf");
        let evict = |cache: &PageCache| {
            cache.make_room();
            reuse_frame(cache);
        };
        let ((), before) = race(cache, evict, move |cache| commit(cache, 200, Some(copy)));
        cache.positions.set_sealed(cache.positions.applied());
        (before, read(cache, cache.positions.sealed()))
    });
    assert_eq!(results, [(None, None), (Some(40), Some(200))]);
}

#[test]
fn two_fetches_of_a_page_install_one_frame() {
    let results = check(|cache| {
        let (first, second) = race(cache, fetch, fetch);
        (first == second, read(cache, Lsn(100)), FRAMES - cache.pool.available())
    });
    assert_eq!(results, [(true, Some(40), 1)]);
}

#[test]
fn the_last_change_of_a_page_is_found_while_its_old_version_is_collected() {
    let results = check(|cache| {
        fetch(cache);
        changed(cache, 200);
        // Another page heads the chain, so the reader can be overtaken before it reaches a version of its own page.
        super::tests::fetch_colliding_page(cache);
        let replace = |cache: &PageCache| {
            changed(cache, 300);
            cache.collect(&mut Collector::default());
        };
        race(cache, replace, |cache| cache.last_change(PAGE).0.min(300)).1
    });
    assert_eq!(results, [200, 300]);
}

#[test]
#[should_panic(expected = "Causality violation")]
fn a_read_above_the_sealed_boundary_is_reported() {
    check(|cache| {
        fetch(cache);
        commit(cache, 200, None);
        let frame = cache.current(PAGE, &reclamation::pin()).expect("it is in memory");
        // SAFETY: loom runs one thread at a time, and reports the race before the reference is made.
        race(cache, |cache| commit(cache, 210, None), move |cache| content(unsafe { cache.pool.page(frame) }))
    });
}
