//! The calls by which an action asks for work on existing rows. The work may run only at the end of the statement.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, KeyRange, TableLockMode};
use alluvium_catalog::relations::progress::Registration;
use alluvium_catalog::stored::{Definition, Dependency};
use alluvium_catalog::{Catalog, ForeignKey, Index, Oid, Table};
use alluvium_planner::plan::Expr;
use alluvium_storage::TreeId;
use alluvium_types::DataType;

use super::follower::Follower;
use super::obstacles::{NEW_SEQUENCE, calls_routine};
use super::plan::{Computed, Condition, Pass, Plan, Test, columns_of, functions, volatile_function};
use super::premises::{self, Premises};
use super::row_function::{Counters, RowFunction};
use crate::expression::evaluate::is_volatile;
use crate::transaction::DdlTransaction;

/// The way in which submitted work is treated.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// The work runs at once.
    #[default]
    Immediate,
    /// The work is collected, and runs under the statement's locks.
    Blocking,
    /// The work is only collected. No lock is stronger than this mode.
    Rehearsal(TableLockMode),
    /// The work is only collected, because it has been done online.
    Adoption,
}

/// The work and the locks that a statement has asked for so far.
#[derive(Default)]
pub(crate) struct Requests {
    pub(super) stage: Stage,
    /// The name of the statement in the progress views.
    pub(super) command: Option<&'static str>,
    pub(super) plan: RefCell<Plan>,
    /// The trees of the submitted indexes that no descriptor in the catalog has named yet.
    pub(super) unwritten_indexes: RefCell<BTreeSet<TreeId>>,
    /// The strongest mode for each object that the statement has asked to lock.
    pub(super) locks: RefCell<BTreeMap<Oid, TableLockMode>>,
    /// A sentence that says why the statement cannot run online.
    pub(super) obstacle: RefCell<Option<String>>,
    /// Whether the client has been told that the statement blocks.
    pub(super) has_told: Cell<bool>,
    /// The tables that the statement's query uses.
    pub(crate) query_tables: Vec<Oid>,
    /// Whether the statement starts again, rather than wait for a table while it stops the users of another.
    pub(super) locks_together: bool,
    pub(super) is_abandoned: Cell<bool>,
    /// The committed catalog before the statement's first blocking pass.
    pub(super) first_catalog: OnceCell<Arc<Catalog>>,
}

impl Requests {
    /// Returns whether the statement will be undone.
    pub fn is_rehearsal(&self) -> bool {
        matches!(self.stage, Stage::Rehearsal(_))
    }

    /// Notes the request for a lock, and returns the mode that is to be taken now.
    pub fn note_lock(&self, oid: Oid, mode: TableLockMode) -> TableLockMode {
        self.locks.borrow_mut().entry(oid).and_modify(|known| *known = mode.max(*known)).or_insert(mode);
        if let Stage::Rehearsal(strongest) = self.stage { mode.min(strongest) } else { mode }
    }

    /// Notes that this run of the statement must be undone, and returns an error that ends it. No client sees that error.
    pub(super) fn abandon(&self) -> SqlError {
        self.is_abandoned.set(true);
        SqlError::internal("a run of a schema change has been abandoned")
    }

    /// Notes that a descriptor is written to the catalog.
    pub fn note_written(&self, table: &Table) {
        let mut unwritten = self.unwritten_indexes.borrow_mut();
        for index in &table.indexes {
            unwritten.remove(&index.tree());
        }
    }

    /// Takes the outstanding work, directed at the descriptors of a catalog. An index that the catalog lacks counts as dropped, and is
    /// not built. It is therefore an error if the index has never been there, because it would stay empty.
    pub(super) fn take_plan(&self, catalog: &Catalog) -> Result<Plan> {
        let mut plan = self.plan.take();
        let unwritten = self.unwritten_indexes.take();
        let mut indexes = plan.passes.iter().flat_map(|pass| &pass.indexes);
        if let Some(index) = indexes.find(|index| unwritten.contains(&index.tree())) {
            return Err(SqlError::internal(format!(
                "index \"{}\" is to be built, but is not in the catalog",
                index.name
            )));
        }
        plan.retarget(catalog);
        Ok(plan)
    }

    /// Returns whether a rewrite of a table is outstanding. The trees in its descriptor are then still empty.
    pub fn rewrites(&self, table: Oid) -> bool {
        self.plan.borrow().find(table).is_some_and(Pass::is_rewrite)
    }
}

/// Returns whether the build of some indexes may call a routine. Even an IMMUTABLE one may read a table.
fn may_run_code(indexes: &[Arc<Index>]) -> bool {
    indexes.iter().any(|index| index.definitions().any(Definition::may_run_code))
}

impl DdlTransaction<'_> {
    /// Asks for the rows of `old` to be written into the new, empty trees of `new`, with some columns computed from the old row.
    pub fn submit_rewrite(&self, old: &Arc<Table>, new: &Arc<Table>, exprs: Vec<(usize, Expr)>) -> Result<()> {
        let mut computed = Vec::new();
        for (column, expr) in exprs {
            let sequence = if column < old.columns.len() { None } else { self.sequence_of_column(new, column)? };
            computed.push(Computed { column, expr, sequence, counter: None });
        }
        let has_routine = calls_routine(computed.iter().map(|computed| &computed.expr))
            || computed.is_empty() && self.builds_at_once(&new.indexes);
        self.submit(old, has_routine, |pass| {
            pass.target = Arc::clone(new);
            pass.indexes = new.indexes.clone();
            pass.computed.extend(computed);
        })
    }

    /// Writes the visible values of `old` into the new, empty trees of `new`, at once.
    pub fn submit_reencoding(&self, old: &Arc<Table>, new: &Arc<Table>) -> Result<()> {
        assert!(self.requests.stage == Stage::Immediate, "rows that get new keys cannot be copied online");
        self.submit(old, false, |pass| {
            pass.target = Arc::clone(new);
            pass.indexes = new.indexes.clone();
            pass.reencodes = true;
        })
    }

    /// Asks for the new, empty trees of some indexes to be filled, and for their constraints to be validated. The caller must write
    /// a descriptor with these indexes before it submits other work.
    pub fn submit_indexes(&self, table: &Arc<Table>, indexes: &[Arc<Index>]) -> Result<()> {
        self.submit(table, self.builds_at_once(indexes), |pass| pass.indexes.extend_from_slice(indexes))?;
        self.requests.unwritten_indexes.borrow_mut().extend(indexes.iter().map(|index| index.tree()));
        Ok(())
    }

    /// Asks for a test of all rows. The statement fails with `error` if a row violates it.
    pub fn submit_condition(&self, table: &Arc<Table>, test: Test, error: SqlError) -> Result<()> {
        let has_routine = calls_routine(test.exprs());
        let condition = Condition { test, error };
        // All rows have the same value in a column that has just been added, so one test replaces the scan.
        if !has_routine && self.holds_for_new_columns(table, &condition)? {
            return Ok(());
        }
        self.submit(table, has_routine, |pass| pass.conditions.push(condition))
    }

    /// Asks for the validation of a foreign key in the table's own rows.
    pub fn submit_foreign_key(&self, table: &Arc<Table>, key: &ForeignKey) -> Result<()> {
        let is_null = key.columns.iter().all(|at| table.columns[*at].missing.is_null());
        // A key whose columns have just been added, and are NULL in all rows, references nothing.
        if is_null && self.are_unwritten(table, &key.columns.iter().copied().collect())? {
            return Ok(());
        }
        self.submit(table, false, |pass| pass.keys.push(key.clone()))
    }

    /// Returns whether indexes over unchanged rows are built before they enter the catalog, so that their routines can read the table.
    /// The computation of new rows is not hastened for that, because these may obey the constraints only after further actions.
    fn builds_at_once(&self, indexes: &[Arc<Index>]) -> bool {
        may_run_code(indexes) && self.requests.plan.borrow().passes.iter().all(|pass| pass.computed.is_empty())
    }

    fn submit(&self, table: &Arc<Table>, calls_routine: bool, add: impl FnOnce(&mut Pass)) -> Result<()> {
        let stage = self.requests.stage;
        // A routine may read the table, so it runs while the catalog still describes the stored rows.
        if stage == Stage::Immediate || stage == Stage::Blocking && calls_routine {
            self.run_submitted()?;
            let mut plan = Plan::default();
            add(plan.pass(table));
            return self.run_blocking(plan);
        }
        add(self.requests.plan.borrow_mut().pass(table));
        Ok(())
    }

    /// Prepares the evaluation of an expression by an action itself. A routine in it may read a table that has outstanding work.
    /// A rehearsal ends here if it could not undo all effects of the expression.
    pub fn prepare_evaluation(&self, expr: &Expr) -> Result<()> {
        if self.requests.stage == Stage::Blocking && calls_routine([expr]) {
            return self.run_submitted();
        }
        let unsafe_call = functions([expr]).find(|function| !function.is_builtin()).or(volatile_function([expr]));
        let Some(function) = unsafe_call.filter(|_| self.requests.is_rehearsal()) else { return Ok(()) };
        let reason = format!("Function {} must be called before the rows are read.", function.name());
        self.requests.obstacle.replace(Some(reason));
        Err(self.requests.abandon())
    }

    /// Prepares the making of a value of some type, even from a literal. The check of a domain in that type may call a routine, which
    /// must not read trees that are still empty.
    pub fn prepare_value(&self, data_type: DataType) -> Result<()> {
        let fills = |pass: &Pass| pass.is_rewrite() || !pass.indexes.is_empty();
        if !self.requests.plan.borrow().passes.iter().any(fills) {
            return Ok(());
        }
        let types = self.catalog.objects_in([data_type]);
        let domains = types.into_iter().filter_map(|oid| self.catalog.custom_type(oid)?.domain());
        if !domains.flat_map(|domain| &domain.checks).any(|check| check.expression.calls_routines()) {
            return Ok(());
        }
        if self.requests.is_rehearsal() {
            let reason = "The check of a domain calls a function. Add the column in a statement of its own.";
            self.requests.obstacle.replace(Some(reason.to_owned()));
            return Err(self.requests.abandon());
        }
        if self.requests.stage == Stage::Blocking { self.run_submitted() } else { Ok(()) }
    }

    /// Prepares a change of a sequence. The existing rows get their values for a new column before that change.
    pub fn prepare_sequence_change(&self, sequence: Oid) -> Result<()> {
        let draws = |pass: &Pass| pass.computed.iter().any(|computed| computed.sequence == Some(sequence));
        if !self.requests.plan.borrow().passes.iter().any(draws) {
            return Ok(());
        }
        self.requests.obstacle.replace(Some(NEW_SEQUENCE.to_owned()));
        if self.requests.stage == Stage::Blocking { self.run_submitted() } else { Ok(()) }
    }

    /// Returns whether a table has no row at the current step.
    pub fn is_empty(&self, table: &Table) -> Result<bool> {
        let tree = self.requests.plan.borrow().find(table.oid).map_or(table.tree, |pass| pass.source.tree);
        Ok(!self.statement().scan(tree, KeyRange::ALL, Direction::Forward)?.advance()?)
    }

    /// Runs the outstanding work under the locks that the statement holds.
    pub(super) fn run_submitted(&self) -> Result<()> {
        // A rehearsal lacks the locks for the work, and an adoption has done it already.
        let may_work = matches!(self.requests.stage, Stage::Immediate | Stage::Blocking);
        assert!(may_work, "work runs in a stage that only collects it");
        let plan = self.requests.take_plan(&self.catalog)?;
        if !plan.passes.iter().any(|pass| may_run_code(&pass.indexes)) {
            return self.run_blocking(plan);
        }
        // The catalog already names the new trees, which a routine would find empty.
        let rebuilt = plan.passes.iter().filter(|pass| pass.is_rewrite() || !pass.indexes.is_empty());
        let unfilled = rebuilt.flat_map(|pass| self.with_ancestors(pass.target.oid)).collect();
        self.context.nesting.hiding(unfilled, || self.run_blocking(plan))
    }

    fn run_blocking(&self, plan: Plan) -> Result<()> {
        if plan.passes.is_empty() {
            return Ok(());
        }
        self.admit_scans(&plan.scanned_tables())?;
        let _progress = self.report_plan(&plan)?;
        let committed = self.committed_catalog()?;
        let before = self.requests.first_catalog.get_or_init(|| committed);
        let outcome = self.load_passes(&plan, &mut Counters::default()).map(drop);
        // The table locks do not keep a function or a type from changing during the scan.
        if premises::may_decide(&outcome) {
            Premises::require_kept(&plan, before, self)?;
        }
        outcome?;
        self.next_step_at_newest()
    }

    /// Runs all passes on the rows that are stored now, and returns their followers.
    pub(super) fn load_passes(&self, plan: &Plan, counters: &mut Counters) -> Result<Vec<Follower>> {
        plan.scanned_tables().iter().for_each(|table| self.note_scanned(table.oid));
        let mut followers = Vec::new();
        for pass in &plan.passes {
            // Other sessions may have passed a statement on large tables, whether it works online or has announced that it blocks.
            let function = match self.has_fixed_snapshot || self.requests.has_told.get() {
                true => RowFunction::new(pass, &self.eval_with_newest_types())?.following_clock(),
                false => RowFunction::new(pass, self.context.eval)?,
            };
            let follower = Follower::new(pass.clone(), function, self.context.eval);
            self.next_step_at_newest()?;
            follower.load(self, counters)?;
            followers.push(follower);
        }
        // A foreign key may refer to a tree of any pass.
        for pass in &plan.passes {
            pass.keys.iter().try_for_each(|key| self.scan_foreign_key(&pass.target, key))?;
        }
        Ok(followers)
    }

    /// Enters the statement in the progress views.
    pub(super) fn report_plan(&self, plan: &Plan) -> Result<Option<Registration>> {
        let working = || plan.passes.iter().filter(|pass| pass.method().is_some());
        let main = working().max_by_key(|pass| (pass.is_rewrite(), !pass.indexes.is_empty()));
        let Some((command, method)) = self.requests.command.zip(main.and_then(Pass::method)) else { return Ok(None) };
        let tables: Vec<_> = working().map(|pass| Arc::clone(&pass.source)).collect();
        let indexes: Vec<_> = working().flat_map(|pass| &pass.indexes).collect();
        // As in PostgreSQL, an index that others cannot see yet is shown as 0.
        let index = if command == "REINDEX" && indexes.len() == 1 { indexes[0].oid } else { 0 };
        self.report_change(command, method, &tables, index).map(Some)
    }

    /// Returns the sequences that a default names.
    pub(super) fn sequences_in(&self, default: &Definition) -> impl Iterator<Item = Oid> {
        default.dependencies().iter().filter_map(|dependency| match dependency {
            Dependency::Regclass(oid) => self.catalog.sequence(*oid).map(|_| *oid),
            _ => None,
        })
    }

    /// Returns the sequence of an identity or serial column.
    fn sequence_of_column(&self, table: &Table, at: usize) -> Result<Option<Oid>> {
        let column = &table.columns[at];
        let Some(default) = &column.default else { return Ok(column.identity.map(|identity| identity.sequence)) };
        let Some(sequence) = self.sequences_in(default).next() else { return Ok(None) };
        Ok((*default == Definition::next_value(sequence, &self.catalog)?).then_some(sequence))
    }

    /// Returns whether a condition reads only columns that have one value in all rows, and holds for these values.
    fn holds_for_new_columns(&self, table: &Arc<Table>, condition: &Condition) -> Result<bool> {
        let exprs = condition.test.exprs();
        if exprs.iter().any(is_volatile) || !self.are_unwritten(table, &columns_of(exprs))? {
            return Ok(false);
        }
        let pass = Pass { conditions: vec![condition.clone()], ..Pass::new(table) };
        let row: Vec<_> = table.columns.iter().map(|column| column.missing.clone()).collect();
        // An error counts only if the table has a row, which the scan will show at once.
        Ok(RowFunction::new(&pass, self.context.eval)?.check(&pass, &row).is_ok())
    }

    /// Returns whether this transaction has added all these columns, and no row stores a value for them.
    fn are_unwritten(&self, table: &Table, columns: &BTreeSet<usize>) -> Result<bool> {
        let catalog = self.committed_catalog()?;
        let Some(committed) = catalog.table(table.oid).filter(|committed| committed.tree == table.tree) else {
            return Ok(false);
        };
        let are_new = columns.first().is_some_and(|first| *first >= committed.columns.len());
        Ok(are_new && self.can_build_elsewhere(table))
    }
}
