//! [`Retries`]: failures of a transaction whose attempts use different sessions.
//!
//! Attempts count as one transaction's if they have the same [`Signature`] and a similar duration, and do not overlap. A success
//! that takes at least as long ends the series. A shorter transaction with that signature cannot be told from the retry when it
//! begins, so it gets a turn too, within an allowance.
//!
//! A retry among equally long transactions with its signature that succeed is left to [`super::rounds`].

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_base::interrupt::Signature;
use alluvium_storage::TreeId;
use tokio::time::Instant;

use super::admission::{FAILURES_BEFORE_TURN, Failures};

/// The series that are remembered. Beyond it, the one that has been idle longest is forgotten.
pub(super) const SERIES_LIMIT: usize = 1024;
/// The longest pause before a retry.
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// The most time in turns that shorter transactions get after each failure.
pub(super) const ALLOWANCE: Duration = Duration::from_secs(1);
/// A quicker attempt begins a new series after DDL unless it reads the same tree first, as its tables may be new.
const QUICK_ATTEMPT: Duration = Duration::from_secs(1);

struct Series {
    failures: Failures,
    failed_at: Instant,
    catalog_version: u64,
    /// The tree that the last attempt read first.
    tree: Option<TreeId>,
    /// Two attempts with DDL between them have read that tree first, so further DDL is taken to be unrelated too.
    has_outlived_ddl: bool,
    allowance: Duration,
}

impl Series {
    fn is_continued(&self, signature: Signature, began: Instant) -> bool {
        began < self.failed_at + LONGEST_PAUSE
            && (self.has_outlived_ddl
                || self.catalog_version == signature.catalog_version
                || self.failures.longest >= QUICK_ATTEMPT)
    }
}

/// The series by hash and [`class`].
#[derive(Default)]
pub(super) struct Retries(BTreeMap<(u64, u32), Series>);

/// Durations of one class differ by less than a factor of four.
fn class(duration: Duration) -> u32 {
    duration.as_millis().max(1).ilog(4)
}

impl Retries {
    /// The length of the turn that a beginning transaction has earned.
    pub(super) fn earned_turn(&self, signature: Signature, now: Instant) -> Option<Duration> {
        let all = self.0.range((signature.hash, 0)..=(signature.hash, u32::MAX)).map(|(_, series)| series);
        all.filter(|series| series.failures.count >= FAILURES_BEFORE_TURN && !series.allowance.is_zero())
            .filter(|series| series.is_continued(signature, now))
            .map(|series| series.failures.turn())
            .max()
    }

    /// Notes a failure outside a turn. `tree` is the one that the attempt read first.
    pub(super) fn fail(&mut self, signature: Signature, tree: Option<TreeId>, began: Instant, now: Instant) {
        let key = (signature.hash, class(now - began));
        if self.0.get(&key).is_some_and(|series| began < series.failed_at) {
            return;
        }
        let mut earlier = self.0.remove(&key);
        if let Some(series) = &mut earlier {
            let has_met_ddl = series.has_outlived_ddl || series.catalog_version != signature.catalog_version;
            series.has_outlived_ddl = has_met_ddl && tree.is_some() && series.tree == tree;
        }
        let earlier = earlier.filter(|series| series.is_continued(signature, began));
        let has_outlived_ddl = earlier.as_ref().is_some_and(|series| series.has_outlived_ddl);
        let mut failures = earlier.map(|series| series.failures).unwrap_or_default();
        failures.note(now - began);
        let allowance = failures.turn().min(ALLOWANCE);
        let catalog_version = signature.catalog_version;
        self.0.insert(key, Series { failures, failed_at: now, catalog_version, tree, has_outlived_ddl, allowance });
        if self.0.len() > SERIES_LIMIT
            && let Some(oldest) = self.0.iter().min_by_key(|(_, series)| series.failed_at).map(|(key, _)| *key)
        {
            self.0.remove(&oldest);
        }
    }

    /// Notes any other end.
    pub(super) fn end(&mut self, signature: Signature, duration: Duration, held_turn: bool) {
        for ended in 0..=class(duration) {
            self.0.remove(&(signature.hash, ended));
        }
        if held_turn {
            for (_, series) in self.0.range_mut((signature.hash, 0)..=(signature.hash, u32::MAX)) {
                series.allowance = series.allowance.saturating_sub(duration);
            }
        }
    }
}
