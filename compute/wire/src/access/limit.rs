//! The limit on failed logins: a token bucket for each address and role, and a larger one for each address.
//!
//! Beyond either, attempts are slowed down and not refused, since an attacker may share the address of other clients. Their verdicts
//! are given one at a time in the order of arrival, with a pause after each wrong password. Right passwords wait in the same queue:
//! if they did not, silence would tell a guesser as much as the verdict.
//!
//! No bucket belongs to a role alone, so failures at one address do not affect another. Buckets are made for any name,
//! so they do not show which roles exist. A bucket is stored as the time at which it is full again (the generic cell rate algorithm).

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU32;
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_protocol::limits::AUTHENTICATION_TIMEOUT;
use alluvium_protocol::openings::OPENING_CONNECTIONS;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The time in which an empty bucket fills.
const WINDOW: Duration = Duration::from_secs(60);
/// The ratio of the failed logins allowed for an address to those allowed for one role at that address.
const ROLES_OF_ADDRESS: u32 = 10;
/// The maximum number of token buckets, which take about 5 MiB. Beyond it, the fullest bucket is evicted. A single
/// address is allowed too few failures to cause that.
pub(super) const MAX_BUCKETS: usize = 65_536;
/// The delay after a wrong password, which is divided by the length of the queue. A correct password therefore waits
/// about this long behind a few guesses.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// The minimum delay of a throttled login. It bounds the rate of password guesses from one address, however many
/// connections that address has.
pub(super) const LEAST_PAUSE: Duration = Duration::from_millis(100);

// The longest queue ends before its last client runs out of time.
const _: () = assert!(
    LEAST_PAUSE.as_millis() * (OPENING_CONNECTIONS as u128) + 5 * PAUSE.as_millis()
        < AUTHENTICATION_TIMEOUT.as_millis()
);

/// A fair mutex that the waiting attempts of one address share.
type Queue = tokio::sync::Mutex<()>;

/// The failed logins of a process.
pub struct LoginLimit {
    failures_per_minute: NonZeroU32,
    /// A keyed hasher, so that a client cannot choose a name that shares another name's bucket.
    hasher: RandomState,
    buckets: Mutex<Buckets>,
    /// The queue of waiting attempts for each address. There is at most one queue for each connection that is being
    /// opened.
    queues: Mutex<HashMap<IpAddr, Weak<Queue>>>,
}

/// The events that a bucket counts. Both kinds have the same limits.
#[derive(Clone, Copy, Hash)]
enum Counted {
    /// Passwords that have been found wrong.
    Failures,
    /// Passwords that were not among the remembered ones, unless they have since been found right.
    Misses,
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

fn network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits((address.to_bits() >> 64) << 64)),
        address => address,
    }
}

impl LoginLimit {
    /// Creates a limit that allows an address a burst of `failures_per_minute` wrong passwords for one role, and as
    /// many again in each minute, without a delay.
    pub fn new(failures_per_minute: NonZeroU32) -> LoginLimit {
        LoginLimit {
            failures_per_minute,
            hasher: RandomState::new(),
            buckets: Mutex::default(),
            queues: Mutex::default(),
        }
    }

    /// Counts a login attempt, and waits until its result may be sent. An IPv6 client is counted by its /64 network.
    pub(super) async fn wait_for_turn(&self, address: IpAddr, user: &str, has_failed: bool) {
        let network = network_of(address);
        if self.is_within(network, user, has_failed, Instant::now()) {
            return;
        }
        metrics::counter!("alluvium_logins_limited_total").increment(1);
        let queue = self.queue(network);
        let _turn = queue.lock().await;
        // The end of the pause is kept with the buckets, so that it outlasts the connection that has caused it.
        let key = self.hasher.hash_one(network);
        let paused_until = self.buckets.lock().full_at.get(&key).copied();
        if let Some(end) = paused_until {
            sleep_until(end).await;
        }
        if has_failed {
            let pause = (PAUSE / Arc::strong_count(&queue) as u32).max(LEAST_PAUSE);
            self.buckets.lock().set(key, Instant::now() + pause);
        }
    }

    /// Whether this client may learn at once that its password is among the remembered ones. If so, counts the attempt if it `has_missed`.
    pub(super) fn allows_lookup(&self, address: IpAddr, user: &str, has_missed: bool) -> bool {
        self.has_room(self.steps(Counted::Misses, network_of(address), user), has_missed, Instant::now())
    }

    /// Takes back a miss that [`LoginLimit::allows_lookup`] has counted, because the password was right.
    pub(super) fn refund_miss(&self, address: IpAddr, user: &str) {
        let mut buckets = self.buckets.lock();
        for (key, step) in self.steps(Counted::Misses, network_of(address), user) {
            if let Some(full_at) = buckets.full_at.get(&key).and_then(|full_at| full_at.checked_sub(step)) {
                buckets.set(key, full_at);
            }
        }
    }

    fn queue(&self, network: IpAddr) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = queues.get(&network).and_then(Weak::upgrade).unwrap_or_default();
        queues.insert(network, Arc::downgrade(&queue));
        queue
    }

    /// Whether both buckets have room for a failure. If so, counts the attempt if it `has_failed`.
    pub(super) fn is_within(&self, network: IpAddr, user: &str, has_failed: bool, now: Instant) -> bool {
        self.has_room(self.steps(Counted::Failures, network, user), has_failed, now)
    }

    /// The keys of a client's two buckets, each with the time in which that bucket regains one token.
    fn steps(&self, counted: Counted, network: IpAddr, user: &str) -> [(u64, Duration); 2] {
        let step = WINDOW / self.failures_per_minute.get();
        [(Some(user), step), (None, step / ROLES_OF_ADDRESS)]
            .map(|(user, step)| (self.hasher.hash_one((counted, network, user)), step))
    }

    /// Whether both buckets have a token. If so, and if `takes_token` is set, each of them loses one.
    fn has_room(&self, steps: [(u64, Duration); 2], takes_token: bool, now: Instant) -> bool {
        let mut buckets = self.buckets.lock();
        let after_taking =
            steps.map(|(key, step)| (key, buckets.full_at.get(&key).map_or(now, |full_at| now.max(*full_at)) + step));
        let is_within = after_taking.iter().all(|(_, full_at)| *full_at <= now + WINDOW);
        if takes_token && is_within {
            after_taking.into_iter().for_each(|(key, full_at)| buckets.set(key, full_at));
        }
        buckets.prune(now);
        metrics::gauge!("alluvium_login_limit_buckets").set(buckets.full_at.len() as f64);
        is_within
    }

    #[cfg(test)]
    pub(super) fn buckets(&self) -> usize {
        self.buckets.lock().full_at.len()
    }
}
