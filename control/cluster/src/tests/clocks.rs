//! One wrong clock deletes nothing, shortens no period, and is reported.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::MAIN_NAME;
use alluvium_pageserver_api::clock::WallClock;
use futures::FutureExt;

use super::world::{DAY_US, World, now_of};
use crate::branches::deleted::Kind;
use crate::health::actor::{self, Actor};
use crate::health::clocks::{self, ClockWatch};
use crate::health::events::{self, Event};
use crate::health::processes::Process;

const DAY: Duration = Duration::from_micros(DAY_US);

#[tokio::test]
async fn expiry_and_purge_need_both_clocks() {
    for (own_is_wrong, error_days) in [(true, 60), (true, -60), (false, 60), (false, -60)] {
        let world = World::new().await;
        let right = |day: u64| world.at(day * DAY_US, day * DAY_US);
        let wrong = |day: u64| {
            let wrong_us = day.saturating_add_signed(error_days) * DAY_US;
            if own_is_wrong { world.at(wrong_us, day * DAY_US) } else { world.at(day * DAY_US, wrong_us) }
        };
        let tidy = async |storage: crate::Storage| {
            storage.expire().await.unwrap();
            storage.purge_due().await.unwrap();
            (storage.restore_points().await.unwrap().len(), storage.deleted().await.unwrap().len())
        };
        let expires = Some(wrong(100).end_of(30 * DAY).await.unwrap());
        right(100).create("trial", &now_of(MAIN_NAME), expires).await.unwrap();
        right(100).create_restore_point("point", MAIN_NAME, BranchPoint::Now, expires).await.unwrap();
        assert_eq!(tidy(right(129)).await, (1, 0));
        wrong(129).set_expiry("trial", Some(right(129).end_of(DAY).await.unwrap())).await.unwrap();
        assert_eq!(tidy(wrong(129)).await, (1, 0));

        wrong(129).delete(Kind::Branch, "trial").await.unwrap();
        right(129).delete(Kind::RestorePoint, "point").await.unwrap();
        assert_eq!(tidy(wrong(135)).await, (0, 2));
        assert_eq!(tidy(right(135)).await, (0, 2));
        assert_eq!(tidy(right(200)).await, (0, 0));
    }
}

#[tokio::test]
async fn a_single_process_does_not_follow_a_jump_of_its_clock() {
    let world = World::new().await;
    let now_us = Arc::new(AtomicU64::new(DAY_US));
    let storage = world.alone(now_us.clone());
    storage.create("trial", &now_of(MAIN_NAME), Some(storage.end_of(DAY).await.unwrap())).await.unwrap();
    now_us.store(60 * DAY_US, Ordering::SeqCst);
    storage.expire().await.unwrap();
    assert!(world.has("trial").await);
}

#[tokio::test]
async fn a_clock_that_differs_is_reported_without_a_further_request() {
    let world = World::new().await;
    let own_us = Arc::new(AtomicU64::new(DAY_US));
    let read = own_us.clone();
    let watch = ClockWatch::new(WallClock::new(move || read.load(Ordering::SeqCst)));
    tokio::time::pause();
    assert!(watch.run(&*world.metadata_at(DAY_US)).now_or_never().is_none());
    assert_eq!(watch.offset_seconds(), 0);
    for (now_us, offset_s) in [(2 * DAY_US, 86_400), (0, -86_400)] {
        own_us.store(now_us, Ordering::SeqCst);
        assert_eq!(watch.offset_seconds(), offset_s);
    }
    let report = |name: &str, clock_offset_s| Process {
        tier: "pages".to_owned(),
        name: name.to_owned(),
        clock_offset_s,
        ..Process::default()
    };
    assert_eq!(clocks::problem(&[report("a", 0)]), None);
    let problem = clocks::problem(&[report("a", 0), report("b", -90)]).unwrap();
    assert_eq!(problem.message, "clocks differ from the log's: pages b is 90 s behind");
}

#[tokio::test]
async fn events_have_the_order_of_the_log_and_an_actor() {
    let world = World::new().await;
    let metadata = world.log.metadata();
    events::record(&*metadata, 60 * DAY_US, Event::info("first", "", "")).await;
    let in_another_task = async { tokio::spawn(actor::carry(async { Event::info("second", "", "") })).await };
    events::record(&*metadata, DAY_US, Actor::new("a caller").scope(in_another_task).await.unwrap()).await;
    world.create_expiring("trial").await;
    world.late.expire().await.unwrap();
    let listed = events::list(&*metadata).await.unwrap();
    let listed: Vec<String> = listed.iter().map(|event| format!("{}: {}", event.kind, event.actor)).collect();
    assert_eq!(
        listed,
        ["branch.expired: alluvium (expiry)", "branch.created: alluvium", "second: a caller", "first: alluvium"]
    );
}
