//! [`Rounds`]: progress for a retry in another session that cannot be told from equal transactions which succeed.
//!
//! A *streak* counts the failures of transactions with one signature and one first key. Successes do not end it.
//! A long streak opens a *round*: every transaction with that signature which asks to begin during it gets a turn, and so does the retry.
//!
//! Fair rivals for a row make streaks too, so rounds get only a small share of the time, and the oldest streak goes first.
//! Every busy workload has failures after irregular long pauses, and would stall in rounds. Such a pause therefore ends the streak if
//! it has shown that a retry has a chance: an equal transaction has succeeded, and there was room for another between the successes.
//! The chance may be an illusion, since other transactions can cause the failures. So only so many pauses in a row count as one.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::admission::{Failures, SHORTEST_TURN};
use super::retries::LONGEST_PAUSE;

/// The failures of a streak that open a round.
pub(super) const FAILURES_BEFORE_ROUND: u32 = 10;
/// The longest pause that a round outlasts. After a longer one, the round is put off until the same pause would end.
pub(super) const STREAK_PAUSE: Duration = Duration::from_millis(500);
/// The difference up to which pauses are equal.
const PAUSE_TOLERANCE: Duration = SHORTEST_TURN;
/// A retry has a chance if it could have begun and succeeded in one part in so many of a pause.
const CHANCE_SHARE: u32 = 10;
/// The streaks in a row that a chance ends. The next one continues until it has its round.
pub(super) const MISSED_CHANCES: u32 = 30;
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
    /// The greatest difference between two consecutive pauses beyond [`STREAK_PAUSE`].
    jitter: Duration,
    last_duration: Duration,
    /// The end of the last success since `failed_at`.
    succeeded_at: Option<Instant>,
    /// The time from `failed_at` to `succeeded_at` in which an attempt could have begun, and ended before the next success.
    room: Duration,
    /// The streaks with this key that a chance has ended since the last round.
    missed_chances: u32,
}

impl Streak {
    fn new(began: Instant) -> Self {
        Self {
            failures: Failures::default(),
            failed_at: began,
            began_at: began,
            longest_pause: Duration::ZERO,
            last_pause: Duration::ZERO,
            jitter: Duration::ZERO,
            last_duration: Duration::ZERO,
            succeeded_at: None,
            room: Duration::ZERO,
            missed_chances: 0,
        }
    }

    /// `room`, up to a later time.
    fn room_until(&self, end: Instant) -> Duration {
        let gap = end.saturating_duration_since(self.succeeded_at.unwrap_or(self.failed_at));
        self.room + gap.saturating_sub(self.last_duration)
    }

    /// Notes the pause before an attempt. False: it ends the streak.
    fn outlasts(&mut self, pause: Duration) -> bool {
        if pause <= STREAK_PAUSE {
            self.longest_pause = self.longest_pause.max(pause);
            return true;
        }
        let difference = pause.abs_diff(self.last_pause);
        if self.last_pause > STREAK_PAUSE {
            self.jitter = self.jitter.max(difference);
        }
        let had_chance = self.succeeded_at.is_some() && self.room_until(self.failed_at + pause) * CHANCE_SHARE >= pause;
        pause <= LONGEST_PAUSE
            && (difference <= PAUSE_TOLERANCE || !had_chance || self.missed_chances >= MISSED_CHANCES)
    }

    /// The times between which the next attempt is expected to begin. They are at most twice [`STREAK_PAUSE`] apart.
    fn next_attempt(&self) -> (Instant, Instant) {
        if self.last_pause <= STREAK_PAUSE {
            return (self.failed_at, self.failed_at + self.longest_pause + PAUSE_TOLERANCE);
        }
        let (expected, margin) = (self.failed_at + self.last_pause, self.jitter.clamp(PAUSE_TOLERANCE, STREAK_PAUSE));
        (expected - margin, expected + margin)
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
        let streak = self.streaks.entry(key).or_insert_with(|| Streak::new(began));
        // Attempts of one transaction do not overlap.
        let Some(pause) = began.checked_duration_since(streak.failed_at) else { return };
        if !streak.outlasts(pause) {
            let missed_chances = if pause <= LONGEST_PAUSE { streak.missed_chances + 1 } else { 0 };
            *streak = Streak { missed_chances, ..Streak::new(began) };
        }
        streak.failures.note(now - began);
        (streak.failed_at, streak.last_pause, streak.last_duration) = (now, pause, now - began);
        (streak.succeeded_at, streak.room) = (None, Duration::ZERO);
        let streak = &self.streaks[&key];
        let goes_before = |other: &Streak| other.began_at < streak.began_at && other.awaits_round(now);
        let is_repaid = |last: &Round| now >= last.opened_at + (last.ends_at - last.opened_at) * ROUND_SHARE;
        if streak.awaits_round(now)
            && self.last.as_ref().is_none_or(is_repaid)
            && !self.streaks.values().any(goes_before)
        {
            let (turn, (opened_at, closes_at)) = (streak.failures.turn(), streak.next_attempt());
            self.last = Some(Round { signature, turn, opened_at, closes_at, ends_at: closes_at });
            // A round may miss a retry whose pauses vary more than its length. That streak awaits another, behind the rest.
            if let Some(streak) = self.streaks.remove(&key).filter(|streak| streak.jitter > STREAK_PAUSE) {
                self.streaks.insert(key, Streak { began_at: now, missed_chances: 0, ..streak });
            }
        }
        if self.streaks.len() > STREAK_LIMIT
            && let Some(oldest) = self.streaks.iter().min_by_key(|(_, streak)| streak.failed_at).map(|(key, _)| *key)
        {
            self.streaks.remove(&oldest);
        }
    }

    /// Notes the end of a transaction that has not failed.
    pub(super) fn succeed(&mut self, signature: u64, first_key: u64, now: Instant) {
        if let Some(streak) = self.streaks.get_mut(&(signature, first_key)) {
            (streak.room, streak.succeeded_at) = (streak.room_until(now), Some(now));
        }
    }

    /// Notes the end of a transaction that got its turn from a round. The time beyond that turn has held up nothing.
    pub(super) fn end_turn(&mut self, began: Instant, now: Instant) {
        if let Some(round) = &mut self.last {
            round.ends_at = round.ends_at.max(now.min(began + round.turn));
        }
    }
}
