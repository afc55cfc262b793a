//! Commit latency beside a slow disk.

use alluvium_sim::{Slow, with_a_slow_disk};

/// Whichever disk is slow, the other two form a majority.
#[test]
fn one_slow_disk_of_three_does_not_slow_commits() {
    for slow in [Slow::Leader, Slow::Follower] {
        for factor in [10, 100, 1000] {
            let [healthy, degraded] = with_a_slow_disk(slow, factor);
            println!("{slow:?}, {factor} times slower: p50 and p99 {degraded:?} ms, healthy {healthy:?} ms");
            assert!(degraded.1 <= 2 * healthy.1, "{slow:?} × {factor}: {degraded:?} ms, healthy {healthy:?} ms");
        }
    }
}
