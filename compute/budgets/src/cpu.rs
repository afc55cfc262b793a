//! [`Cpu`]: the processor time of one group, as a token bucket and a queue for turns.
//!
//! The bucket bounds the group's average use. The turns bound the number of its threads that compete with other groups at any
//! moment, which decides the latency of those groups.

use std::collections::VecDeque;

use crate::seat::SessionId;

/// The time over which use is averaged.
const AVERAGE_US: f64 = 100_000.0;
/// The use, in cores, below which a group that has stopped working counts as idle.
const IDLE_CORES: f64 = 0.001;
/// The use, in cores, that is too small to tell how much of a core a thread gets.
const NOISE_CORES: f64 = 0.05;
/// A group claims this multiple of its use. Its statements are only a part of its work, beside the network, the log and often its
/// clients. Moreover, its latency is low only while the cores that it can get are mostly idle.
const HEADROOM_FACTOR: f64 = 8.0;
/// The most cores that a group claims beyond one and a half times its use. A large load varies less than a small one.
const HEADROOM_CORES: f64 = 1.5;
/// The time for which a group can save its share.
const BURST_US: f64 = 20_000.0;
/// The longest time for which a group pays for work that could not be delayed.
const LONGEST_DEBT_US: f64 = 5_000_000.0;
/// The length of a turn while other sessions of the group wait.
const TURN_US: u64 = 5_000;
/// The time after which a session that has not asked again loses its turn. It may be blocked, even by a session in the queue.
const LEASE_US: u64 = 20_000;
/// A group gets more turns while it has less than this fraction of its share of all use.
const STARVED_FRACTION: f64 = 0.8;

/// The right of a session to run while its group is slowed.
struct Turn {
    session: SessionId,
    /// The time at which the session began to use the turn.
    began_us: Option<u64>,
    expires_us: u64,
}

/// The state of all cores in a round.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    /// The cores that statements can get.
    pub cores: f64,
    /// The fraction of the process's cores that this is. Other processes and threads take the rest.
    speed: f64,
    /// The recent use of all groups together.
    pub used_cores: f64,
}

impl Load {
    /// Estimates the cores that statements can get, from the `wanted_cores` that they would recently have used on an idle machine.
    /// Shares of more cores than that would never be reached, and weights would then have no effect.
    pub fn new(cores: f64, wanted_cores: f64, used_cores: f64) -> Self {
        let speed = ((used_cores + NOISE_CORES) / (wanted_cores + NOISE_CORES)).min(1.0);
        Self { cores: cores * speed, speed, used_cores }
    }
}

/// Returns a moving average of cores after a round in which `cpu_us` were used.
pub(crate) fn averaged(cores: f64, cpu_us: f64, elapsed_us: u64) -> f64 {
    (cores * AVERAGE_US + cpu_us) / (AVERAGE_US + elapsed_us as f64)
}

/// The processor time of one group.
#[derive(Default)]
pub(crate) struct Cpu {
    /// The cores that the group may use, or `None` if it may use all.
    share: Option<f64>,
    /// The CPU time that the group may still use. It is negative while the group is in debt.
    credit_us: f64,
    round_us: u64,
    used_cores: f64,
    is_slowed: bool,
    /// The number of threads that it takes to use the share.
    threads: usize,
    /// The turns beyond that number. They are needed beside many threads that are never slowed.
    extra_turns: usize,
    turns: Vec<Turn>,
    queue: VecDeque<SessionId>,
}

impl Cpu {
    pub fn is_slowed(&self) -> bool {
        self.is_slowed
    }

    pub fn is_in_debt(&self) -> bool {
        self.is_slowed && self.credit_us < 0.0
    }

    pub fn used_cores(&self) -> f64 {
        self.used_cores
    }

    /// Returns the sessions that wait for a turn, the longest waiting first.
    pub fn queue(&self) -> &VecDeque<SessionId> {
        &self.queue
    }

    pub fn has_turn(&self, session: SessionId) -> bool {
        self.turns.iter().any(|turn| turn.session == session)
    }

    /// Counts CPU time that the group has used.
    pub fn charge(&mut self, cpu_us: u64) {
        self.round_us += cpu_us;
        self.credit_us -= cpu_us as f64;
    }

    /// Adds the credit for the time that has passed, and takes back the turns that are not being used.
    pub fn advance(&mut self, now_us: u64, elapsed_us: u64, is_blocked: impl Fn(SessionId) -> bool) {
        self.credit_us = self.share.map_or(0.0, |share| {
            (self.credit_us + share * elapsed_us as f64).clamp(-share * LONGEST_DEBT_US, share * BURST_US)
        });
        self.turns.retain(|turn| now_us < turn.expires_us && !is_blocked(turn.session));
    }

    /// Adds a round of this length to the average use.
    pub fn end_round(&mut self, elapsed_us: u64) {
        let round_us = std::mem::take(&mut self.round_us);
        self.used_cores = averaged(self.used_cores, round_us as f64, elapsed_us);
        if round_us == 0 && self.used_cores < IDLE_CORES {
            self.used_cores = 0.0;
        }
    }

    /// Returns the cores that the group wants.
    pub fn claim(&self) -> f64 {
        if self.queue.is_empty() {
            (self.used_cores * HEADROOM_FACTOR).min(self.used_cores * 1.5 + HEADROOM_CORES)
        } else {
            // The use of a group that is held back says nothing about its demand.
            f64::INFINITY
        }
    }

    /// Sets the cores that the group may use in the next round.
    pub fn set_share(&mut self, share: f64, load: Load) {
        assert!(share.is_finite() && share >= 0.0, "a group has a share of {share} cores");
        let has_waiters = !self.queue.is_empty();
        self.share = (share < load.cores).then_some(share);
        self.is_slowed = self.share.is_some()
            && (has_waiters || self.credit_us < -share * BURST_US || self.used_cores > share / 2.0);
        self.threads = (share / load.speed).ceil() as usize;
        let is_starved = has_waiters
            && self.credit_us > share * BURST_US / 2.0
            && self.used_cores < STARVED_FRACTION * load.used_cores * share / load.cores;
        self.extra_turns = if is_starved { self.extra_turns + 1 } else { self.extra_turns.saturating_sub(1) };
    }

    /// Returns whether a session that is not in the queue may run. Otherwise it is in the queue afterwards.
    pub fn request(&mut self, session: SessionId, now_us: u64) -> bool {
        if !self.is_slowed {
            return true;
        }
        let is_in_debt = self.is_in_debt();
        if let Some(turn) = self.turns.iter_mut().find(|turn| turn.session == session) {
            // A turn is renewed for as long as the group has credit and no other session waits.
            let is_over = |began_us: u64| is_in_debt || !self.queue.is_empty() && now_us >= began_us + TURN_US;
            if !turn.began_us.is_some_and(is_over) {
                turn.began_us.get_or_insert(now_us);
                turn.expires_us = now_us + LEASE_US;
                return true;
            }
            // The session goes to the end of the queue, so that the sessions of a group take turns.
            self.end_turn(session);
        } else if self.queue.is_empty() && self.has_free_turn() {
            // A free turn is taken at once only if that passes no waiting session.
            self.turns.push(Turn { session, began_us: Some(now_us), expires_us: now_us + LEASE_US });
            return true;
        }
        self.queue.push_back(session);
        false
    }

    /// Takes the next session that may run out of the queue.
    pub fn grant(&mut self, now_us: u64) -> Option<SessionId> {
        if !self.is_slowed {
            // The group has stopped being slowed, so its sessions need no turns.
            return self.queue.pop_front();
        }
        if !self.has_free_turn() {
            return None;
        }
        let session = self.queue.pop_front()?;
        // A session gives up its turn when it enters the queue.
        assert!(!self.has_turn(session), "session {session} would have two turns");
        self.turns.push(Turn { session, began_us: None, expires_us: now_us + LEASE_US });
        Some(session)
    }

    pub fn end_turn(&mut self, session: SessionId) {
        self.turns.retain(|turn| turn.session != session);
    }

    pub fn leave_queue(&mut self, session: SessionId) {
        self.queue.retain(|queued| *queued != session);
    }

    fn has_free_turn(&self) -> bool {
        !self.is_in_debt() && self.turns.len() < self.threads + self.extra_turns
    }
}
