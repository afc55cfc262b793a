//! [`Admission`]: turns in which one serializable transaction runs alone.
//!
//! A long transaction can be the pivot between short ones in every attempt. After some failures in a row, the next transaction of its
//! session gets a turn: new writers wait before their snapshots, and it takes its own when the running ones have ended. It then has no
//! conflict out, and cannot fail. These waits are unknown to deadlock detection, so they end after a time.
//!
//! Failures are counted by session. An attempt on another connection is not recognised as a retry, and starts a count of its own.
//!
//! Any role can fail on purpose, so a turn holds up only its own database, whose turns together get only a share of the time.
//! Beyond [`LONG_TURN`], the turn of an ordinary role holds up only the sessions of that role, which it could also terminate.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::conflicts::MemberId;

/// The number of consecutive serialization failures after which a session gets a turn, in which its transaction is the
/// only serializable writer.
pub(super) const FAILURES_BEFORE_TURN: u32 = 5;
/// The length of an exclusive turn, as a multiple of a failed attempt's duration. Up to half of it is spent waiting for
/// running writers.
const TURN_ATTEMPTS: u32 = 4;
pub(super) const SHORTEST_TURN: Duration = Duration::from_millis(100);
/// The length that an exclusive turn may exceed only if it stays within its share of the time since the first failed
/// attempt.
pub(super) const LONG_TURN: Duration = Duration::from_secs(10);
pub(super) const LONGEST_TURN: Duration = Duration::from_secs(600);
/// The fraction (1/n) of the time that exclusive turns may take. When a turn begins, they may be ahead of that share by
/// [`LONG_TURN`].
pub(super) const TIME_SHARE: u32 = 4;
/// The maximum number of sessions whose serialization failures are tracked. Beyond it, the session with the lowest
/// process number is dropped.
pub(super) const SESSION_LIMIT: usize = 16_384;
/// The maximum number of databases or roles that are tracked. Beyond it, those in which no transaction has recently run
/// exclusively are dropped.
pub(super) const SCOPE_LIMIT: usize = 1024;

/// The [`Admission`] of each database, or of each role in a database.
#[derive(Default)]
pub(super) struct Scopes<K>(BTreeMap<K, Admission>);

impl<K: Ord> Scopes<K> {
    pub(super) fn admission(&mut self, scope: K) -> &mut Admission {
        if self.0.len() >= SCOPE_LIMIT && !self.0.contains_key(&scope) {
            let now = Instant::now();
            self.0.retain(|_, admission| admission.repaid_at.is_some_and(|at| at > now));
        }
        self.0.entry(scope).or_default()
    }
}

/// The consecutive serialization failures of a session.
#[derive(Default)]
pub(super) struct Failures {
    pub(super) count: u32,
    pub(super) longest: Duration,
    total: Duration,
}

impl Failures {
    pub(super) fn note(&mut self, duration: Duration) {
        *self = Self { count: self.count + 1, longest: self.longest.max(duration), total: self.total + duration };
    }

    /// Returns the length of the exclusive turn that these failures earn.
    pub(super) fn turn(&self) -> Duration {
        let share = self.total.min(self.longest * FAILURES_BEFORE_TURN) / (TIME_SHARE - 1);
        (self.longest * TURN_ATTEMPTS).clamp(SHORTEST_TURN, share.clamp(LONG_TURN, LONGEST_TURN))
    }
}

/// The scheduler of turns, in which one serializable transaction runs alone so that it cannot fail again.
#[derive(Default)]
pub(super) struct Admission {
    /// The consecutive failures of each session, by process number.
    failures: BTreeMap<u32, Failures>,
    /// The transaction that currently runs while other serializable writers wait, and the time at which this turn ends.
    turn: Option<(MemberId, Instant)>,
    turn_began_at: Option<Instant>,
    is_requested: bool,
    /// The time from which past turns (periods of exclusive execution) no longer exceed their allowed share of time.
    repaid_at: Option<Instant>,
}

impl Admission {
    /// Whether the session's last transaction has failed.
    pub(super) fn is_retry(&self, process: u32) -> bool {
        self.failures.contains_key(&process)
    }

    /// Returns whether the session has failed often enough to run its next serializable transaction exclusively.
    pub(super) fn is_starving(&self, process: u32) -> bool {
        self.failures.get(&process).is_some_and(|failures| failures.count >= FAILURES_BEFORE_TURN)
    }

    /// Returns whether a transaction is running exclusively, so that other serializable writers must wait.
    pub(super) fn is_closed(&self, now: Instant) -> bool {
        self.turn.is_some_and(|(_, end)| now < end)
    }

    /// Returns whether the session must wait, either for another transaction's turn (exclusive execution) to end or for
    /// its own to begin.
    pub(super) fn must_wait(&self, process: u32, now: Instant) -> bool {
        self.is_closed(now) || self.is_exhausted(now) && self.is_starving(process)
    }

    /// Returns whether the wait for admission has lasted too long. If another transaction's exclusive turn began early
    /// in the wait, the wait lasts until that turn ends.
    pub(super) fn is_overdue(&self, asked_at: Instant, now: Instant) -> bool {
        let deadline = asked_at + LONG_TURN;
        now >= deadline && !(self.is_closed(now) && self.turn_began_at.is_some_and(|began| began < deadline))
    }

    /// Returns whether turns (periods of exclusive execution) have used up their allowed share of time.
    fn is_exhausted(&self, now: Instant) -> bool {
        self.repaid_at.is_some_and(|at| at > now + LONG_TURN)
    }

    /// Makes the next serializable writer run exclusively for a short time, so that its snapshot is a safe snapshot.
    pub(super) fn request_turn(&mut self) {
        self.is_requested = true;
    }

    /// Starts a turn (a period of exclusive execution) if one is due, and returns its length. `granted` is the length
    /// of a turn that the session was given in a wider scope.
    pub(super) fn begin_turn(
        &mut self,
        id: MemberId,
        process: u32,
        granted: Option<Duration>,
        now: Instant,
    ) -> Option<Duration> {
        let is_due = self.is_requested || self.is_starving(process) || granted.is_some();
        if self.is_closed(now) || self.is_exhausted(now) || !is_due {
            return None;
        }
        let earned = if self.is_starving(process) { self.failures.remove(&process) } else { None };
        let length = earned.unwrap_or_default().turn().max(granted.unwrap_or_default());
        self.turn_began_at = Some(now);
        self.turn = Some((id, now + length));
        self.is_requested = false;
        self.repaid_at = Some(self.repaid_at.unwrap_or(now).max(now) + length * TIME_SHARE);
        Some(length)
    }

    /// Makes the current period of exclusive execution end no later than `limit`.
    pub(super) fn shorten_turn(&mut self, limit: Instant) {
        if let Some((_, end)) = &mut self.turn {
            let unused = end.saturating_duration_since(limit);
            *end -= unused;
            self.repaid_at = self.repaid_at.map(|at| at - unused * TIME_SHARE);
        }
    }

    /// Records the end of a transaction, with its duration if it failed. Returns whether it was running exclusively.
    pub(super) fn end(&mut self, id: MemberId, process: u32, failed_after: Option<Duration>) -> bool {
        let turn = self.turn.take_if(|(holder, _)| *holder == id);
        if let Some((_, end)) = turn {
            let unused = end.saturating_duration_since(Instant::now());
            self.repaid_at = self.repaid_at.map(|at| at - unused * TIME_SHARE);
        }
        let held_turn = turn.is_some();
        // Process 0 is no session. A turn's duration may include its client's waits for that very turn.
        match failed_after.filter(|_| process != 0 && !held_turn) {
            Some(duration) => {
                self.failures.entry(process).or_default().note(duration);
                if self.failures.len() > SESSION_LIMIT {
                    self.failures.pop_first();
                }
            }
            None => _ = self.failures.remove(&process),
        }
        held_turn
    }
}
