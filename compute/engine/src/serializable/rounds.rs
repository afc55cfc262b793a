//! [`Rounds`]: progress for a retry in another session that cannot be told from equal transactions which succeed.
//!
//! A *streak* counts the failures, in quick succession or after equal pauses, of transactions with one signature and one first key. Successes do not end it.
//! A long streak opens a *round*: every transaction with that signature which asks to begin during it gets a turn, and so does the retry.
//!
//! Fair rivals for a row make streaks too, so rounds get only a small share of the time, and the oldest streak goes first.
//! Failures with other keys or after irregular long pauses make no streak: every busy workload has them, and would stall in rounds.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::admission::{Failures, SHORTEST_TURN};
use super::retries::LONGEST_PAUSE;

/// The failures of a streak that open a round.
pub(super) const FAILURES_BEFORE_ROUND: u32 = 10;
/// The longest pause that a round outlasts. A longer one must equal the one before, and the round is put off until its end.
pub(super) const STREAK_PAUSE: Duration = Duration::from_millis(500);
/// The difference up to which pauses are equal.
const PAUSE_TOLERANCE: Duration = SHORTEST_TURN;
/// The streaks that are remembered. Beyond it, the one that has been idle longest is forgotten.
pub(super) const STREAK_LIMIT: usize = 256;
/// Rounds, with their turns, take one part in so many of the time.
pub(super) const ROUND_SHARE: u32 = 20;

struct Streak {
    failures: Failures,
    failed_at: Instant,
    began_at: Instant,
    /// The longest of the pauses up to [`STREAK_PAUSE`].
    longest_pause: Duration,
    last_pause: Duration,
}

impl Streak {
    /// The times between which the next attempt is expected to begin.
    fn next_attempt(&self) -> (Instant, Instant) {
        let delay = if self.last_pause > STREAK_PAUSE {
            self.last_pause.saturating_sub(PAUSE_TOLERANCE)
        } else {
            Duration::ZERO
        };
        (self.failed_at + delay, self.failed_at + self.longest_pause.max(self.last_pause) + PAUSE_TOLERANCE)
    }

    /// Whether it has earned a round, and its next failure is still expected.
    fn awaits_round(&self, now: Instant) -> bool {
        self.failures.count >= FAILURES_BEFORE_ROUND && now < self.next_attempt().1 + self.failures.longest * 2
    }
}

struct Round {
    signature: u64,
    turn: Duration,
    opened_at: Instant,
    closes_at: Instant,
    /// The end of its last transaction so far, or `closes_at` if that is later.
    ends_at: Instant,
}

/// See the module. Signatures and keys are given as hashes.
#[derive(Default)]
pub(super) struct Rounds {
    streaks: BTreeMap<(u64, u64), Streak>,
    last: Option<Round>,
}

impl Rounds {
    /// The length of the turn of a transaction that asked to begin at that time.
    pub(super) fn earned_turn(&self, signature: u64, asked_at: Instant) -> Option<Duration> {
        let round = self.last.as_ref()?;
        (round.signature == signature && (round.opened_at..round.closes_at).contains(&asked_at)).then_some(round.turn)
    }

    /// Notes a failure outside a turn.
    pub(super) fn fail(&mut self, signature: u64, first_key: u64, began: Instant, now: Instant) {
        let key = (signature, first_key);
        let new = || Streak {
            failures: Failures::default(),
            failed_at: began,
            began_at: began,
            longest_pause: Duration::ZERO,
            last_pause: Duration::ZERO,
        };
        let streak = self.streaks.entry(key).or_insert_with(new);
        // Attempts of one transaction do not overlap.
        let Some(pause) = began.checked_duration_since(streak.failed_at) else { return };
        if pause <= STREAK_PAUSE {
            streak.longest_pause = streak.longest_pause.max(pause);
        } else if pause > LONGEST_PAUSE || pause.abs_diff(streak.last_pause) > PAUSE_TOLERANCE {
            *streak = new();
        }
        streak.failures.note(now - began);
        (streak.failed_at, streak.last_pause) = (now, pause);
        let streak = &self.streaks[&key];
        let goes_before = |other: &Streak| other.began_at < streak.began_at && other.awaits_round(now);
        let is_repaid = |last: &Round| now >= last.opened_at + (last.ends_at - last.opened_at) * ROUND_SHARE;
        if streak.awaits_round(now)
            && self.last.as_ref().is_none_or(is_repaid)
            && !self.streaks.values().any(goes_before)
        {
            let (turn, (opened_at, closes_at)) = (streak.failures.turn(), streak.next_attempt());
            self.last = Some(Round { signature, turn, opened_at, closes_at, ends_at: closes_at });
            self.streaks.remove(&key);
        }
        if self.streaks.len() > STREAK_LIMIT
            && let Some(oldest) = self.streaks.iter().min_by_key(|(_, streak)| streak.failed_at).map(|(key, _)| *key)
        {
            self.streaks.remove(&oldest);
        }
    }

    /// Notes the end of a transaction that got its turn from a round. The time beyond that turn has held up nothing.
    pub(super) fn end_turn(&mut self, began: Instant, now: Instant) {
        if let Some(round) = &mut self.last {
            round.ends_at = round.ends_at.max(now.min(began + round.turn));
        }
    }
}
