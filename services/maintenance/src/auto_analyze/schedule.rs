//! The schedule of automatic ANALYZE: which tables are due, which results are worth storing, and the time that it may take.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, TransactionOptions};
use alluvium_catalog::{Catalog, ColumnStatistics, Table, TableStatistics};
use alluvium_ddl::{estimate_changed_share, estimate_rows, lacks_statistics};
use alluvium_session::Server;

use crate::service::MaintenanceService;

pub(super) const SECOND_US: i64 = 1_000_000;
/// The maximum time that is charged to a budget at once, so that a jump of the clock has no lasting effect.
const MAX_CHARGE_US: i64 = 60 * SECOND_US;
/// The longest pause after failures.
const MAX_BACKOFF_US: i64 = 3600 * SECOND_US;
/// A table that has grown by this factor does not wait for `autovacuum_naptime`.
const GROWTH: f64 = 4.0;
/// Up to this size, no plan depends on the details of a table's statistics.
const SMALL_ROWS: f64 = 1000.0;
/// The part of an owner's CPU budget that only tables without statistics may use.
const RESERVE_US: i64 = 3 * SECOND_US;

/// The time budget for sampling the tables of one owner.
type OwnerBudget = Budget<{ 15 * SECOND_US }, 20>;
/// The CPU budget for all automatic ANALYZE work. One owner cannot exhaust it, even if a run times out at the end of
/// that owner's burst.
pub(super) type ServerBudget = Budget<{ 60 * SECOND_US }, 10>;

/// A leaky bucket of working time: `BURST_US` at once, and over longer periods one part in `DUTY_CYCLE` of the time.
#[derive(Default)]
pub(super) struct Budget<const BURST_US: i64, const DUTY_CYCLE: i64> {
    spent_us: i64,
    updated_us: i64,
}

impl<const BURST_US: i64, const DUTY_CYCLE: i64> Budget<BURST_US, DUTY_CYCLE> {
    /// The time that may be spent now; negative after an overrun.
    pub fn available_us(&mut self, now_us: i64) -> i64 {
        self.leak(now_us);
        BURST_US - self.spent_us
    }

    /// Credits the budget with its share of the time since the last call.
    fn leak(&mut self, now_us: i64) {
        let passed_us = (now_us - std::mem::replace(&mut self.updated_us, now_us)).max(0);
        self.spent_us = (self.spent_us - passed_us / DUTY_CYCLE).max(0);
    }

    /// Returns whether the budget is as full as a new one.
    pub fn is_unused(&mut self, now_us: i64) -> bool {
        self.available_us(now_us) == BURST_US
    }

    /// Charges work that began after a call of [`Budget::available_us`].
    pub fn spend(&mut self, time_us: i64) {
        self.spent_us += time_us.clamp(0, MAX_CHARGE_US);
    }
}

/// The time that the tables of one owner have taken recently.
#[derive(Default)]
pub(super) struct OwnerAccount {
    /// The CPU time, which limits the sampling.
    cpu: OwnerBudget,
    /// The elapsed time, which only orders the owners. An index expression that sleeps uses no CPU time, but its owner
    /// must not go before the others.
    elapsed: OwnerBudget,
}

impl OwnerAccount {
    /// Returns whether enough CPU time is left to sample a table now.
    pub fn admits(&mut self, table: &Table, now_us: i64) -> bool {
        self.cpu.available_us(now_us) > if lacks_statistics(table) { 0 } else { RESERVE_US }
    }

    /// Returns the elapsed time that has been charged and has not leaked away yet.
    pub fn recent_elapsed_us(&mut self, now_us: i64) -> i64 {
        self.elapsed.leak(now_us);
        self.elapsed.spent_us
    }

    /// Returns whether the account is equal to a new one.
    pub fn is_unused(&mut self, now_us: i64) -> bool {
        self.cpu.is_unused(now_us) && self.elapsed.is_unused(now_us)
    }

    /// Charges the sampling of one table.
    pub fn spend(&mut self, cpu_us: i64, elapsed_us: i64) {
        self.cpu.spend(cpu_us);
        self.elapsed.spend(elapsed_us);
    }
}

/// A table's need of ANALYZE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    None,
    Later,
    Now,
}

/// The state that is kept of a table between rounds.
#[derive(Default)]
pub(super) struct TableState {
    /// The estimated number of row changes since the table's last ANALYZE that no counter includes. These are changes
    /// before this server started, and changes by TRUNCATE, ATTACH and DETACH. `None` until they have been estimated.
    uncounted_rows: Option<f64>,
    /// The end time of the table's last ANALYZE, as of the previous round. `trees` is the digest of the table's trees
    /// at that round.
    analyzed_us: Option<i64>,
    trees: Option<u64>,
    /// The counted changes at the previous round.
    changed_rows: u64,
    /// The start of the last attempt.
    pub attempted_us: Option<i64>,
    /// The delay after the last attempt, or 0 if that attempt succeeded.
    backoff_us: i64,
    /// Whether the last examination of the table failed. Such a failure counts as an attempt.
    pub has_failed_survey: bool,
}

impl TableState {
    /// Notes an attempt, which counts as failed until [`TableState::succeed`].
    pub fn attempt(&mut self, now_us: i64) {
        self.attempted_us = Some(now_us);
        self.backoff_us = (4 * self.backoff_us).clamp(SECOND_US, MAX_BACKOFF_US);
    }

    /// Allows the next attempt at once, and leaves the table due.
    pub fn end_backoff(&mut self) {
        self.backoff_us = 0;
    }

    pub fn succeed(&mut self) {
        self.changed_rows = 0;
        self.backoff_us = 0;
        self.uncounted_rows = Some(0.0);
    }

    pub fn is_backing_off(&self, now_us: i64) -> bool {
        self.attempted_us.is_some_and(|attempted_us| (now_us - attempted_us).abs() < self.backoff_us)
    }
}

/// The examination of one database's tables in one round.
pub(super) struct Survey<'a> {
    pub server: &'a Server,
    pub catalog: &'a Catalog,
    pub interrupt: &'a Arc<Interrupt>,
    /// The time after which table fingerprints are no longer compared to detect changes.
    pub deadline_us: i64,
}

impl Survey<'_> {
    /// Determines whether a table needs ANALYZE. A table that cannot be read is due, so that ANALYZE reports the error
    /// and backs off.
    pub fn need_of(&self, table: &Table, state: &mut TableState) -> Need {
        let server = self.server;
        let catalog = self.catalog;
        let settings = MaintenanceService::of(server).auto_analyze.under(catalog);
        let Some(threshold) = settings.threshold_of(table) else { return Need::None };
        let runs = server.catalogs.analyses().of(table, catalog, &*server.store);
        let now_us = (server.clock)();
        let changed = runs.changed_rows as f64;
        let last_us = runs.manual.last_us.max(runs.automatic.last_us);
        let is_quiet = std::mem::replace(&mut state.changed_rows, runs.changed_rows) == runs.changed_rows;
        if std::mem::replace(&mut state.analyzed_us, last_us) != last_us {
            state.uncounted_rows = Some(0.0);
        }
        let trees = self.digest_of_trees(table);
        if state.trees.replace(trees).is_some_and(|before| before != trees) {
            state.uncounted_rows = None;
        }
        let uncounted = match state.uncounted_rows {
            _ if changed > threshold => 0.0,
            Some(rows) => rows,
            None if now_us >= self.deadline_us => return Need::Later,
            None => {
                let estimate = self.estimate_changes(table).unwrap_or(f64::INFINITY);
                *state.uncounted_rows.insert((estimate - changed).max(0.0))
            }
        };
        let is_incomplete = table.statistics.as_ref().is_some_and(|statistics| {
            let has = |index| statistics.indexes.iter().any(|(analyzed, _)| *analyzed == index);
            statistics.rows > threshold && !catalog.analyzed_indexes(table).all(|index| has(index.oid))
        });
        if changed + uncounted <= threshold && !is_incomplete {
            state.backoff_us = 0;
            return Need::None;
        }
        let naptime_us = i64::from(settings.naptime_seconds) * SECOND_US;
        let has_rested = last_us.is_none_or(|last_us| (now_us - last_us).abs() >= naptime_us);
        if !state.is_backing_off(now_us) && (is_quiet || has_rested || self.has_grown(table, changed).unwrap_or(true)) {
            Need::Now
        } else {
            Need::Later
        }
    }

    /// A number that changes when a table's rows are replaced, or it gains or loses a partition.
    fn digest_of_trees(&self, table: &Table) -> u64 {
        let mut hasher = DefaultHasher::new();
        for sampled in self.catalog.sampled_tables(table) {
            let tree = self.server.catalogs.analyses().original_tree(sampled, self.catalog);
            (tree, sampled.truncations).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// The rows that have changed since a table's statistics were gathered, by its size and its fingerprint.
    fn estimate_changes(&self, table: &Table) -> Result<f64> {
        let transaction = self.server.store.begin(TransactionOptions::default(), self.interrupt.clone())?;
        let rows = estimate_rows(table, self.catalog, &*transaction)?;
        let Some(statistics) = &table.statistics else { return Ok(rows) };
        let query = transaction.begin_query()?;
        let rewritten = estimate_changed_share(table, &query)? * statistics.rows;
        Ok(rewritten.max((rows - statistics.fingerprint.estimated_rows).abs()))
    }

    fn has_grown(&self, table: &Table, changed_rows: f64) -> Result<bool> {
        let before = table.statistics.as_ref().map_or(0.0, |known| known.fingerprint.estimated_rows).max(SMALL_ROWS);
        if changed_rows < before {
            return Ok(false);
        }
        let transaction = self.server.store.begin(TransactionOptions::default(), self.interrupt.clone())?;
        Ok(estimate_rows(table, self.catalog, &*transaction)? >= GROWTH * before)
    }
}

/// Whether new statistics of a small table say the same as its old ones. Storing them would only invalidate plans.
pub(super) fn are_equivalent(old: &TableStatistics, new: &TableStatistics) -> bool {
    let is_near = |a: f64, b: f64| a.max(b) <= 1.25 * a.min(b);
    let has_shares_of = |own: &ColumnStatistics, other: &ColumnStatistics| {
        other.common.iter().all(|(value, share)| {
            let own = own.common.iter().find(|(common, _)| common == value).map_or(0.0, |(_, share)| *share);
            (own - share).abs() <= 0.1
        })
    };
    let parts = |of: &TableStatistics| {
        let objects = of.indexes.iter().map(|(index, _)| *index).chain(of.extended.iter().map(|found| found.object));
        (of.columns.len(), objects.collect::<Vec<_>>())
    };
    new.rows <= SMALL_ROWS
        && (old.rows - new.rows).abs() <= 0.1 * old.rows
        && parts(old) == parts(new)
        && old.columns.iter().zip(&new.columns).all(|(old, new)| {
            old.data_type == new.data_type
                && is_near(old.distinct, new.distinct)
                && (old.null_fraction - new.null_fraction).abs() <= 0.1
                && has_shares_of(old, new)
                && has_shares_of(new, old)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_work_gets_its_burst_and_then_its_share() {
        let mut budget = OwnerBudget::default();
        let mut worked_seconds = 0;
        for second in 0..2000 {
            if budget.available_us(second * SECOND_US) > 0 {
                budget.spend(SECOND_US);
                worked_seconds += 1;
            }
        }
        assert_eq!(worked_seconds, 15 + 100);
    }

    #[test]
    fn the_pause_after_failures_is_bounded() {
        let mut state = TableState::default();
        (0..100).for_each(|_| state.attempt(0));
        assert!(state.is_backing_off(MAX_BACKOFF_US - 1) && !state.is_backing_off(MAX_BACKOFF_US));
    }
}
