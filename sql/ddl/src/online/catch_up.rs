//! [`CatchUp`]: the passes of a plan, loaded into provisional trees and brought up to date while writers continue.
//!
//! The load and each round are transactions of their own, which read all tables at one snapshot. The caller holds SHARE UPDATE
//! EXCLUSIVE locks, so the definitions stay. A provisional tree that no transaction adopts is freed by the next primary.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{OpenStatement, TableLockMode, snapshot_reader};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Catalog, Index, Table};
use alluvium_storage::TreeId;
use alluvium_types::functions::system::progress::Phase;

use super::differences::{Differences, Watch};
use super::follower::Follower;
use super::key_follower::KeyFollower;
use super::locking::Switch;
use super::plan::{Pass, Plan};
use super::row_function::Counters;
use crate::transaction::DdlTransaction;

/// If a round finds at most this number of changed rows, the next one is likely to be short enough to run under the locks.
const FEW_ROWS: u64 = 200;
/// The greatest number of changed rows that are applied under the locks. With more, the locks are given back.
const MAX_LOCKED_ROWS: usize = 1000;
/// The number of rounds that may fail to shrink before the writers are slowed down.
const TOLERATED_SETBACKS: u32 = 2;
/// The number of times that the locks are given back for the scan of a foreign key. The scan then runs under the locks.
const MAX_RESCANS: u32 = 3;

/// The followers of a plan, with the snapshot for which their results are exact.
pub(crate) struct CatchUp<'a> {
    outer: &'a DdlTransaction<'a>,
    /// The catalog as it will be after the statement, with the provisional trees.
    catalog: Arc<Catalog>,
    followers: Vec<Follower>,
    /// The source of each follower.
    watches: Vec<Watch<'a>>,
    keys: Vec<KeyFollower>,
    snapshot: OpenStatement,
    /// The provisional trees, in the order of [`Pass::replace_trees`]. The caller must adopt them, also if it fails.
    pub(super) trees: Vec<TreeId>,
    pub(super) counters: Counters,
    setbacks: u32,
    rescans: u32,
}

impl<'a> CatchUp<'a> {
    /// Runs the passes on the present rows. `catalog` has their targets, whose new trees need not exist.
    pub(super) fn load(outer: &'a DdlTransaction<'a>, mut plan: Plan, mut catalog: Arc<Catalog>) -> Result<Self> {
        let store = &**outer.context.manager.store();
        // The watches begin before the snapshot is taken. A write between the two would otherwise be in no round.
        let watches = plan.passes.iter().map(|pass| Watch::new(store, pass.source.tree)).collect::<Result<_>>()?;
        let snapshot = outer.lasting_snapshot()?;
        let mut trees = Vec::new();
        let mut counters = Counters::default();
        let mut keys = Vec::new();
        let mut followers = outer.autonomous_at(&snapshot, |work| {
            let transaction = work.context.transaction;
            transaction.set_background();
            for pass in &mut plan.passes {
                pass.replace_trees(|_| transaction.create_tree().inspect(|tree| trees.push(*tree)))?;
                Arc::make_mut(&mut catalog).insert(Object::Table(Table::clone(&pass.target)));
            }
            trees.iter().for_each(|tree| transaction.make_provisional(*tree));
            work.catalog = Arc::clone(&catalog);
            // A partitioned table has no rows of its own.
            for pass in plan.passes.iter().filter(|pass| !pass.target.is_partitioned()) {
                for key in &pass.keys {
                    keys.push(KeyFollower::new(work, &pass.target, key)?);
                }
            }
            work.load_passes(&plan, &mut counters)
        })?;
        assert_eq!(followers.len(), plan.passes.len(), "every pass has a follower");
        // A foreign key is checked from the changes of its tables, so their followers must decode its columns.
        for follower in &mut followers {
            follower.read_columns.extend(keys.iter().flat_map(|key| key.columns_in(follower.pass.target.oid)));
        }
        Ok(Self { outer, catalog, followers, watches, keys, snapshot, trees, counters, setbacks: 0, rescans: 0 })
    }

    /// Loads indexes of one table. The caller must adopt the trees of [`Self::indexes`], also if it fails.
    pub fn of_indexes(outer: &'a DdlTransaction<'a>, table: &Arc<Table>, indexes: &[Index]) -> Result<Self> {
        let pass = Pass { indexes: indexes.iter().cloned().map(Arc::new).collect(), ..Pass::new(table) };
        Self::load(outer, Plan { passes: vec![pass] }, Arc::clone(&outer.catalog))
    }

    /// Returns the new indexes with their provisional trees.
    pub fn indexes(&self) -> Vec<Arc<Index>> {
        self.followers.iter().flat_map(|follower| follower.pass.indexes.clone()).collect()
    }

    /// Ties the provisional trees to the statement's transaction, whose rollback then frees them.
    pub(super) fn adopt_trees(&self) -> Result<()> {
        self.adopt(self.trees.iter().copied())
    }

    fn adopt(&self, trees: impl Iterator<Item = TreeId>) -> Result<()> {
        // A failed call frees its tree, so every tree must get its call.
        let results: Vec<_> = trees.map(|tree| self.outer.context.transaction.adopt_tree(tree)).collect();
        results.into_iter().collect()
    }

    /// Applies all commits since the last round, and returns the number of changed rows. Does nothing and returns `None` if there may
    /// be more than `max_rows`.
    fn round(&mut self, max_rows: Option<usize>, may_scan: bool) -> Result<Option<u64>> {
        self.outer.report_phase(Phase::CatchingUp);
        let snapshot = self.outer.lasting_snapshot()?;
        let changes = self.watches.iter().map(|watch| watch.between(&self.snapshot, &snapshot));
        let changes: Vec<Differences<'_>> = changes.collect::<Result<_>>()?;
        let bound: Option<usize> = changes.iter().map(Differences::bound).sum();
        // The round would hold the locks for too long. Nothing has been applied, so a later round covers the same commits.
        if max_rows.is_some_and(|max_rows| bound.is_none_or(|bound| bound > max_rows)) {
            return Ok(None);
        }
        let mut scratch = Vec::new();
        let rows = self.outer.autonomous_at(&snapshot, |work| {
            work.catalog = Arc::clone(&self.catalog);
            // Under the locks, a delay of the round would be a delay of the application.
            if max_rows.is_none() {
                work.context.transaction.set_background();
            }
            let mut rows = 0;
            for (follower, changed) in self.followers.iter().zip(&changes).filter(|pair| pair.1.bound() != Some(0)) {
                let table = follower.pass.target.oid;
                rows += follower.apply(work, changed, &mut self.counters, &mut |change| {
                    self.keys.iter_mut().try_for_each(|key| key.observe(table, change))
                })?;
            }
            // The keys are checked last, because they read the trees of all passes.
            for key in &mut self.keys {
                if may_scan {
                    scratch.extend(key.build_scratch_index(work)?);
                }
                key.check(work, may_scan)?;
            }
            Ok(rows)
        })?;
        // A row that changed without its key being recorded would be missing from the results.
        assert!(bound.is_none_or(|bound| rows <= bound as u64), "{rows} rows have changed under {bound:?} keys");
        self.snapshot = snapshot;
        self.follow_scratch_indexes(scratch)?;
        Ok(Some(rows))
    }

    /// Lets the later rounds maintain new scratch indexes, which last until the statement's transaction ends.
    fn follow_scratch_indexes(&mut self, indexes: Vec<Arc<Index>>) -> Result<()> {
        self.adopt(indexes.iter().map(|index| index.tree()))?;
        for index in indexes {
            self.outer.context.transaction.drop_tree(index.tree())?;
            let follower = self.followers.iter_mut().find(|follower| follower.pass.target.oid == index.table);
            follower.expect("a referencing table has a pass").pass.indexes.push(index);
        }
        Ok(())
    }

    /// Runs rounds until one is short.
    fn converge(&mut self) -> Result<()> {
        let mut previous = u64::MAX;
        while let Some(rows) = self.round(None, false)?.filter(|rows| *rows > FEW_ROWS) {
            // The round was not clearly shorter than the one before it.
            if rows >= previous - previous / 8 {
                self.note_setback();
            }
            previous = rows;
        }
        Ok(())
    }

    /// Notes that the writers have been as fast as the rounds. Each further setback slows them more, so the rounds come to an end.
    fn note_setback(&mut self) {
        self.setbacks = self.setbacks.saturating_add(1);
        self.slow_writers();
    }

    fn slow_writers(&self) {
        self.watches.iter().for_each(|watch| watch.slow_writers(self.setbacks.saturating_sub(TOLERATED_SETBACKS)));
    }

    fn unscanned_key(&self) -> Option<&KeyFollower> {
        self.keys.iter().find(|key| key.needs_scan)
    }
}

impl Switch for CatchUp<'_> {
    fn pause(&mut self) {
        self.watches.iter().for_each(|watch| watch.slow_writers(0));
    }

    fn approach(&mut self) -> Result<()> {
        self.slow_writers();
        self.converge()?;
        // The scan runs now, without the locks. It takes long, so more rounds must follow it.
        if self.unscanned_key().is_some() {
            self.round(None, true)?;
            self.converge()?;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<bool> {
        // The writers have changed too many rows while the statement waited for its locks.
        if self.round(Some(MAX_LOCKED_ROWS), false)?.is_none() {
            self.note_setback();
            return Ok(false);
        }
        let Some(child) = self.unscanned_key().map(|key| Arc::clone(&key.child)) else { return Ok(true) };
        // A referenced key has been removed since the last scan. The next approach scans again, beside the writers.
        if self.rescans < MAX_RESCANS && self.outer.is_large(&child)? {
            self.rescans += 1;
            return Ok(false);
        }
        // The table is small, or the scans never get ahead of the writers. The last scan runs under the locks.
        let reason = "Referenced keys keep being removed, and no index can find their referencing rows.";
        self.outer.requests.obstacle.replace(Some(reason.to_owned()));
        self.outer.admit_blocking(&child)?;
        self.outer.requests.obstacle.take();
        self.round(None, true)?;
        assert!(self.unscanned_key().is_none(), "a foreign key of \"{}\" would be valid without its scan", child.name);
        Ok(true)
    }
}

impl DdlTransaction<'_> {
    /// Builds indexes of a table that is locked in SHARE UPDATE EXCLUSIVE mode, and returns them with their new trees. The table is then
    /// locked exclusively.
    pub fn build_online(&self, table: &Arc<Table>, indexes: &[Index]) -> Result<Vec<Arc<Index>>> {
        let mut catch_up = CatchUp::of_indexes(self, table, indexes)?;
        catch_up.adopt_trees()?;
        self.lock_without_queueing(&[(table.oid, TableLockMode::AccessExclusive)], &mut catch_up)?;
        Ok(catch_up.indexes())
    }

    /// Opens a reader that sees all commits so far, and that stays usable beside later steps.
    fn lasting_snapshot(&self) -> Result<OpenStatement> {
        self.next_step_at_newest()?;
        snapshot_reader(&**self.context.manager.store(), self.statement().snapshot_lsn()?)
    }
}
