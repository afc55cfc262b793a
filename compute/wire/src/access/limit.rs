//! The limit on failed logins: a token bucket for each address and role, and a larger one for each address.
//!
//! No bucket belongs to a role alone, so failures at one address cannot lock a role out at another. Buckets are made for any name,
//! so they do not show which roles exist. A bucket is stored as the time at which it is full again (the generic cell rate algorithm).

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU32;
use std::time::Duration;

use alluvium_base::error::SqlError;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time in which an empty bucket fills.
const WINDOW: Duration = Duration::from_secs(60);
/// An address may fail this many times as often as one of its roles.
const ROLES_OF_ADDRESS: u32 = 10;
/// About 5 MiB. Beyond it the fullest bucket is forgotten. One address has too few failures to cause that.
pub(super) const MAX_BUCKETS: usize = 65_536;

/// The failed logins of a process.
pub struct LoginLimit {
    failures_per_minute: NonZeroU32,
    /// Keyed, so that a client cannot choose a name that shares another's bucket.
    hasher: RandomState,
    buckets: Mutex<Buckets>,
}

#[derive(Default)]
struct Buckets {
    full_at: HashMap<u64, Instant>,
    by_time: BTreeSet<(Instant, u64)>,
}

impl Buckets {
    fn set(&mut self, key: u64, full_at: Instant) {
        if let Some(earlier) = self.full_at.insert(key, full_at) {
            self.by_time.remove(&(earlier, key));
        }
        self.by_time.insert((full_at, key));
    }

    fn prune(&mut self, now: Instant) {
        while let Some((full_at, key)) = self.by_time.first().copied()
            && (full_at <= now || self.by_time.len() > MAX_BUCKETS)
        {
            self.by_time.pop_first();
            self.full_at.remove(&key);
        }
    }
}

impl LoginLimit {
    /// Allows an address so many wrong passwords for one role at once, and as many again in each minute.
    pub fn new(failures_per_minute: NonZeroU32) -> LoginLimit {
        LoginLimit { failures_per_minute, hasher: RandomState::new(), buckets: Mutex::default() }
    }

    /// 28000 beyond the limit. Otherwise counts the attempt, if it `has_failed`. An IPv6 client counts by its /64 network.
    pub(super) fn admit(&self, address: IpAddr, user: &str, has_failed: bool, now: Instant) -> Result<(), SqlError> {
        let network = match address {
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits((address.to_bits() >> 64) << 64)),
            address => address,
        };
        let step = WINDOW / self.failures_per_minute.get();
        let mut buckets = self.buckets.lock();
        let after_failure = [(Some(user), step), (None, step / ROLES_OF_ADDRESS)].map(|(user, step)| {
            let key = self.hasher.hash_one((network, user));
            (key, buckets.full_at.get(&key).map_or(now, |full_at| now.max(*full_at)) + step)
        });
        let wait = after_failure[0].1.max(after_failure[1].1).saturating_duration_since(now + WINDOW);
        if has_failed && wait.is_zero() {
            after_failure.into_iter().for_each(|(key, full_at)| buckets.set(key, full_at));
        }
        buckets.prune(now);
        metrics::gauge!("alluvium_login_limit_buckets").set(buckets.full_at.len() as f64);
        if wait.is_zero() {
            return Ok(());
        }
        metrics::counter!("alluvium_logins_limited_total").increment(1);
        let hint = format!("Try again in {} s.", wait.as_secs() + 1);
        Err(super::refusal(format!("too many failed logins from host \"{address}\"")).with_hint(hint))
    }

    #[cfg(test)]
    pub(super) fn buckets(&self) -> usize {
        self.buckets.lock().full_at.len()
    }
}
