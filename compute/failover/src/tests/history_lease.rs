//! The policy for history leases.

use std::time::Duration;

use alluvium_storage::Lsn;
use tokio::time::Instant;

use crate::history_lease::{Change, LEASE_AFTER, Policy, RENEW_AFTER};

#[test]
fn only_a_long_snapshot_is_leased() {
    let mut policy = Policy::default();
    let begin = Instant::now();
    let old = Lsn(10);
    let new = Lsn(20);
    let second = Duration::from_secs(1);
    let steps = [
        (Duration::ZERO, None, None),
        (second, Some(old), None),
        (second + LEASE_AFTER, Some(old), Some(Change::Lease(old))),
        (LEASE_AFTER + RENEW_AFTER, Some(old), None),
        (second + LEASE_AFTER + RENEW_AFTER, Some(old), Some(Change::Lease(old))),
        (2 * RENEW_AFTER, Some(new), Some(Change::Release)),
        (2 * RENEW_AFTER + LEASE_AFTER, Some(new), Some(Change::Lease(new))),
        (3 * RENEW_AFTER, None, Some(Change::Release)),
        (4 * RENEW_AFTER, None, None),
    ];
    for (time, oldest, expected) in steps {
        assert_eq!(policy.observe(oldest, begin + time), expected, "at {time:?}");
    }
}

#[test]
fn a_lease_that_failed_is_requested_again() {
    let mut policy = Policy::default();
    let begin = Instant::now();
    let lsn = Lsn(10);
    policy.observe(Some(lsn), begin);
    assert_eq!(policy.observe(Some(lsn), begin + LEASE_AFTER), Some(Change::Lease(lsn)));
    policy.failed();
    assert_eq!(policy.observe(Some(lsn), begin + LEASE_AFTER), Some(Change::Lease(lsn)));
}
