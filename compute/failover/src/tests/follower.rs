//! The pages that a standby fetches from the lists of its primary.

use std::ops::Range;

use alluvium_pagecache::page_list::PageList;
use alluvium_storage::{Lsn, PageNo};

use crate::follower::{Follower, HOT_POLLS, MAX_EXAMINED_PAGES, PERIOD_POLLS};

fn in_memory(pages: impl IntoIterator<Item = u64>) -> PageList {
    PageList { memory: pages.into_iter().map(PageNo).collect(), disk: Vec::new() }
}

/// Ten pages that are always in use, and others.
fn list(others: Range<u64>) -> PageList {
    in_memory((0..10).chain(others))
}

/// The lists that are fetched in five periods without a new one.
fn idle(follower: &mut Follower, is_full: bool) -> Vec<PageList> {
    (0..5 * PERIOD_POLLS).filter_map(|_| follower.new_pages(is_full)).collect()
}

#[test]
fn a_standby_with_room_fetches_only_the_differences() {
    let mut follower = Follower::default();
    for (others, new) in [(100..200, list(100..200)), (150..300, in_memory(200..300))] {
        follower.receive(list(others));
        assert_eq!(follower.new_pages(false), Some(new));
        assert_eq!(idle(&mut follower, false), []);
    }
    let moved = PageList { memory: Vec::new(), disk: list(150..300).memory };
    follower.receive(moved.clone());
    assert_eq!((idle(&mut follower, false), idle(&mut follower, true)), (vec![], vec![]));
    follower.failed();
    assert_eq!(idle(&mut follower, false), [moved]);
}

#[test]
fn a_full_standby_fetches_only_the_pages_that_the_primary_keeps() {
    let mut follower = Follower::default();
    let mut fetched = Vec::new();
    for round in 1..=3 * u64::from(PERIOD_POLLS) {
        follower.receive(list(round * 100..round * 100 + 50));
        fetched.extend(follower.new_pages(true));
    }
    assert_eq!(fetched, [list(0..0)]);
    // The primary's pages settle.
    follower.receive(list(20..70));
    assert_eq!(idle(&mut follower, true), [in_memory(20..70)]);
}

#[test]
fn only_pages_that_stay_in_the_primarys_memory_are_hot() {
    let mut follower = Follower::default();
    let mut hot = Vec::new();
    for round in 1..=2 * u64::from(HOT_POLLS) {
        follower.receive(PageList { disk: vec![PageNo(1 << 20)], ..list(round * 100..round * 100 + 50) });
        hot.extend(follower.hot_pages());
    }
    assert_eq!(hot, list(0..0).memory);
    follower.receive(list(20..70));
    let later: Vec<_> = (0..5 * HOT_POLLS).map(|_| follower.hot_pages()).filter(|pages| !pages.is_empty()).collect();
    assert_eq!(later, [list(0..0).memory, list(20..70).memory]);
}

#[test]
fn a_sweep_examines_every_page_once_and_rests_until_the_log_grows() {
    let mut follower = Follower::default();
    let all = in_memory(0..2 * MAX_EXAMINED_PAGES as u64);
    follower.receive(all.clone());
    follower.new_pages(false);
    for (replayed, expected) in [(1, &all.memory[..]), (1, &[]), (2, &all.memory[..])] {
        let mut examined: Vec<PageNo> = Vec::new();
        for _ in 0..10 {
            let pages = follower.pages_to_examine(Lsn(replayed));
            assert!(pages.len() <= MAX_EXAMINED_PAGES);
            // The budget of fetches ends each poll early.
            examined.extend(pages.iter().take(5000));
            if let Some(&last) = pages.iter().take(5000).next_back() {
                follower.examined(last);
            }
        }
        assert!(examined.iter().eq(expected), "{} pages at {replayed}", examined.len());
    }
}
