//! The pages that a standby fetches from the lists of its primary.

use std::ops::Range;

use alluvium_pagecache::page_list::PageList;
use alluvium_storage::PageNo;

use crate::follower::{Follower, PERIOD_POLLS};

/// Ten pages that are always in use, and others.
fn list(others: Range<u64>) -> PageList {
    PageList { memory: (0..10).chain(others).map(PageNo).collect(), disk: Vec::new() }
}

/// The lists that are fetched in five periods without a new one.
fn idle(follower: &mut Follower, is_full: bool) -> Vec<PageList> {
    (0..5 * PERIOD_POLLS).filter_map(|_| follower.poll(is_full)).collect()
}

#[test]
fn a_standby_with_room_fetches_each_list_once() {
    let mut follower = Follower::default();
    for others in [100..200, 200..300] {
        follower.receive(list(others.clone()));
        assert_eq!(follower.poll(false), Some(list(others)));
        assert_eq!(idle(&mut follower, false), []);
    }
    assert_eq!(idle(&mut follower, true), []);
    follower.failed();
    assert_eq!(idle(&mut follower, false), [list(200..300)]);
}

#[test]
fn a_full_standby_fetches_only_the_pages_that_the_primary_keeps() {
    let mut follower = Follower::default();
    follower.receive(list(50..100));
    assert!(follower.poll(false).is_some());
    let mut fetched = Vec::new();
    for round in 1..=2 * u64::from(PERIOD_POLLS) {
        follower.receive(list(round * 100..round * 100 + 50));
        fetched.extend(follower.poll(true));
    }
    assert_eq!(fetched, [list(0..0), list(0..0)]);
    // The primary's pages settle.
    follower.receive(list(20..70));
    assert_eq!(idle(&mut follower, true), [list(0..0), list(20..70)]);
}
