//! Tests of the queues of transfers and of their budget, on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tokio::time::{Instant, sleep};

use super::transfers::{MAX_TRANSFERS, MIN_TRANSFERS, SLOW_AFTER};
use super::{ObjectStore, RetryPolicy, Transfers};

const SECOND: Duration = Duration::from_secs(1);

fn store(limit_bytes: u64) -> ObjectStore {
    let store = ObjectStore::memory(RetryPolicy::none());
    store.limit_transfers(limit_bytes);
    store
}

/// Starts transfers until the queue is full, and returns their number.
fn fill(queue: &mut Transfers<()>, bytes: u64, duration: Duration) -> usize {
    let mut count = 0;
    while queue.has_room(bytes) {
        queue.start(bytes, async move {
            sleep(duration).await;
            Ok(())
        });
        count += 1;
    }
    count
}

async fn drain(queue: &mut Transfers<()>) {
    while queue.next().await.is_some() {}
}

#[tokio::test(start_paused = true)]
async fn transfers_overlap_and_are_answered_in_order() {
    let mut queue: Transfers<u32> = store(100).downloads();
    let began = Instant::now();
    for seconds in [3, 1, 2] {
        queue.start(10, async move {
            sleep(SECOND * seconds).await;
            Ok(seconds)
        });
    }
    for seconds in [3, 1, 2] {
        assert_eq!(queue.next().await, Some(Ok(seconds)));
    }
    assert_eq!(began.elapsed(), 3 * SECOND);
    assert_eq!(queue.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn queues_share_a_budget_and_none_starves() {
    let store = store(100);
    let mut first = store.downloads();
    let mut second = store.clone().downloads();
    assert_eq!(fill(&mut first, 10, SECOND), 10);
    assert_eq!(fill(&mut second, 10, SECOND), MIN_TRANSFERS);
    assert_eq!(fill(&mut store.uploads(), 10, SECOND), 10, "the other direction has its own budget");
    drain(&mut first).await;
    assert_eq!(fill(&mut first, 10, SECOND), 5);
    drop(second);
    assert_eq!(fill(&mut first, 10, SECOND), 5);
    first.clear();
    assert_eq!(fill(&mut first, 1, SECOND), MAX_TRANSFERS);
    first.clear();
    assert_eq!(fill(&mut first, 1_000, SECOND), MIN_TRANSFERS);
}

#[tokio::test(start_paused = true)]
async fn slow_transfers_shrink_the_budget_and_timely_ones_restore_it() {
    let mut queue = store(100).uploads();
    let mut counts = Vec::new();
    for duration in [SLOW_AFTER + SECOND, SECOND, SECOND, SECOND, SECOND, SECOND] {
        counts.push(fill(&mut queue, 10, duration));
        drain(&mut queue).await;
    }
    assert_eq!(counts, [10, 2, 2, 4, 8, 10]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_queue_cancels_its_transfers() {
    let held = Arc::new(());
    let mut queue: Transfers<Arc<()>> = store(100).uploads();
    let copy = held.clone();
    queue.start(10, async move {
        std::future::pending::<()>().await;
        Ok(copy)
    });
    drop(queue);
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&held), 1);
}

#[tokio::test(start_paused = true)]
async fn the_parts_of_an_upload_fill_the_budget() {
    let slow = ThrottleConfig { wait_put_per_call: SECOND, ..ThrottleConfig::default() };
    let inner = Arc::new(ThrottledStore::new(InMemory::new(), slow));
    let store = ObjectStore::new(inner, "".into(), RetryPolicy::none()).with_part_bytes(10);
    store.limit_transfers(100);
    let content: Vec<u8> = (0..195).collect();
    let began = Instant::now();
    let mut upload = store.upload("object");
    for bytes in content.chunks(7) {
        upload.write(bytes).await.unwrap();
    }
    upload.finish().await.unwrap();
    assert_eq!(began.elapsed(), 2 * SECOND);
    assert_eq!(store.get("object").await.unwrap(), content);
}
