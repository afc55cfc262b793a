//! Deferral of long values: decides which scans return [references](crate::table::Reference), and where these are read.
//!
//! The [`Use`] of each column passes down the plan. A scan defers a column if its bytes are never needed, or if an operator drops or
//! buffers rows before they are needed. The references are replaced directly below the first operator that needs the bytes.
//!
//! ```text
//! (read body)                 2 values are read
//!   Limit 2
//!     Sort by title           400 references are sorted
//!       Scan, deferring body
//! ```
//!
//! An operator needs all columns of its inputs unless this module knows better. So no reference reaches a result, a write or
//! a function. The only expressions that see one are `IS NULL`, `count`, lengths in bytes, equalities with constants,
//! slices, and some [`group_keys`].

mod group_keys;
mod reads;

use std::collections::HashMap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::RowLockMode;
use alluvium_catalog::{Table, may_be_long};
use alluvium_planner::plan::{self, Expr, Plan, ScanOutput, SetOperation, identity};

use self::reads::{mark_outer_reads, mark_own_reads, mark_own_reads_except, mark_reads};
use super::lookups::is_single;
use crate::operators::{Node, ReadDeferredCode};
use crate::table::ColumnDecoder;

/// A value is read below a join if it would be read this many times above it.
const MAX_REPEATED_READS: f64 = 1.5;

/// The need of the operators above for the bytes of a column.
#[derive(Clone, Copy, PartialEq)]
enum Use {
    Never,
    /// An operator further up reads the values of an estimated number of `rows`. `saves_work` says whether rows are dropped or
    /// buffered on the way there, and `is_sorted` whether all of them pass through a sort. `is_sliced` says that it reads only slices.
    Later {
        rows: f64,
        saves_work: bool,
        is_sorted: bool,
        is_sliced: bool,
    },
    /// The consumer reads slices. It gets a reference only to a value in blocks, so that the others are still read ahead.
    Slices,
    /// The consumer must not get a reference.
    Now,
}

impl Use {
    /// Returns the use below an operator that drops or buffers rows.
    fn saving(self) -> Self {
        if let Self::Later { rows, is_sorted, is_sliced, .. } = self {
            Self::Later { rows, saves_work: true, is_sorted, is_sliced }
        } else {
            self
        }
    }

    /// Returns the use below an operator that sorts its rows.
    fn sorting(self) -> Self {
        if let Self::Later { rows, is_sliced, .. } = self {
            Self::Later { rows, saves_work: true, is_sorted: true, is_sliced }
        } else {
            self
        }
    }

    /// Returns the use below an operator that may repeat the rows of `input`.
    fn repeating(self, input: &Plan) -> Self {
        match self {
            // A sort would write each copy of a value to its file, which costs more than reading the value again.
            Self::Later { rows, is_sorted: false, is_sliced, .. }
                if rows > input.rows.max(1.0) * MAX_REPEATED_READS =>
            {
                if is_sliced {
                    Self::Slices
                } else {
                    Self::Now
                }
            }
            other => other,
        }
    }
}

/// A column of a CTE.
struct CteColumn {
    /// Whether the scans of the CTE expect references. They are visited before the CTE, so this depends only on the type.
    may_be_long: bool,
    /// Whether a scan needs most of the values. They are then read once for all scans.
    is_read: bool,
}

/// The decisions for one plan.
#[derive(Default)]
pub(super) struct Deferral {
    /// The positions of the deferred columns in the output of each scan, each with whether only its values in blocks are deferred.
    scans: HashMap<*const ScanOutput, Vec<(usize, bool)>>,
    /// The columns whose references are replaced above a node, by the identity of the node.
    reads: HashMap<usize, Vec<(usize, bool)>>,
    /// The decoders of the deferred columns that have been compiled so far.
    sources: Vec<ColumnDecoder>,
    /// The columns of each CTE that is not recursive, by its id.
    ctes: HashMap<usize, Vec<CteColumn>>,
}

/// The use of the decisions during compilation.
impl Deferral {
    /// Makes the decisions for a statement's plan.
    pub(super) fn of(plan: &Plan) -> Result<Self> {
        let mut has_candidates = false;
        plan.for_each_node(&mut |plan| {
            if let Some((table, output, _)) = plan.node.table_scan() {
                has_candidates |= output.columns.iter().any(|column| may_defer(table, output, *column));
            }
        });
        let mut deferral = Self::default();
        if has_candidates {
            deferral.visit_read(plan)?;
        }
        Ok(deferral)
    }

    /// Applies the decisions for a scan to the decoders of its output.
    pub(super) fn defer(&mut self, output: &ScanOutput, decoders: &mut [ColumnDecoder]) {
        for (at, only_blocks) in self.scans.get(&std::ptr::from_ref(output)).into_iter().flatten() {
            let defer = if *only_blocks { ColumnDecoder::defer_blocks } else { ColumnDecoder::defer };
            defer(&mut decoders[*at], self.sources.len() as u32);
            self.sources.push(decoders[*at].clone());
        }
    }

    /// Moves the decisions for a scan to a copy of it. They must be moved back before the copy is dropped.
    pub(super) fn transfer(&mut self, from: &Plan, to: &Plan) {
        if let Some(((_, from, _), (_, to, _))) = from.node.table_scan().zip(to.node.table_scan())
            && let Some(columns) = self.scans.remove(&std::ptr::from_ref(from))
        {
            self.scans.insert(to, columns);
        }
    }

    /// Adds the operator that reads references above `input`, the compiled form of `plan`, if its consumer needs that.
    pub(super) fn read_above(&mut self, plan: &Plan, input: Node, is_pure: bool, is_limited: bool) -> Node {
        let Some(columns) = self.reads.get(&identity(plan)).cloned() else { return input };
        let may_read_ahead = is_pure || returns_buffered_rows(plan);
        Node::hidden(Arc::new(ReadDeferredCode { input, columns, may_read_ahead, is_limited }))
    }

    /// Returns the decoders of all deferred columns, after the whole plan has been compiled.
    pub(super) fn into_sources(self) -> Option<Arc<[ColumnDecoder]>> {
        (!self.sources.is_empty()).then(|| self.sources.into())
    }
}

/// The pass over the plan. Its methods return, for each output column, whether it may hold references.
impl Deferral {
    /// Visits a plan whose consumer needs all bytes.
    fn visit_read(&mut self, plan: &Plan) -> Result<()> {
        self.visit(plan, &vec![Use::Now; plan.columns.len()]).map(drop)
    }

    fn visit(&mut self, plan: &Plan, uses: &[Use]) -> Result<Vec<bool>> {
        alluvium_base::supervision::descend()?;
        let mut subplans = Vec::new();
        plan.for_each_subplan(&mut |subplan| subplans.push(subplan));
        subplans.iter().try_for_each(|subplan| self.visit_read(subplan))?;
        // A join compiles its cache itself, so nothing can be put between the two.
        if let plan::Node::Memoize { input, .. } = &plan.node {
            return self.visit(input, uses);
        }
        let is_read = |used: Use| matches!(used, Use::Now | Use::Slices);
        let here = |used: Use| Use::Later {
            rows: plan.rows,
            saves_work: false,
            is_sorted: false,
            is_sliced: used == Use::Slices,
        };
        let saves_work = drops_or_buffers(plan, !subplans.is_empty());
        let below = uses.iter().map(|used| if is_read(*used) { here(*used) } else { *used });
        let sorts = matches!(plan.node, plan::Node::Sort { .. } | plan::Node::Window { .. });
        let below = below.map(|used| if sorts { used.sorting() } else { used });
        let mut deferred =
            self.visit_inputs(plan, below.map(|used| if saves_work { used.saving() } else { used }).collect())?;
        deferred.resize(uses.len(), false);
        let read = (0..uses.len()).filter(|at| deferred[*at] && is_read(uses[*at]));
        let read: Vec<(usize, bool)> = read.map(|at| (at, uses[at] == Use::Slices)).collect();
        if !read.is_empty() {
            read.iter().for_each(|(at, is_sliced)| deferred[*at] = *is_sliced);
            self.reads.insert(identity(plan), read);
        }
        Ok(deferred)
    }

    /// Translates the uses of an operator's output to its inputs. The result may omit columns at the end that have no references.
    fn visit_inputs(&mut self, plan: &Plan, mut uses: Vec<Use>) -> Result<Vec<bool>> {
        use plan::Node as N;
        match &plan.node {
            N::SeqScan { table, output, .. }
            | N::IndexScan { table, output, covered: false, .. }
            | N::KeyScan { table, output, .. } => {
                mark_own_reads(plan, &mut uses);
                Ok(self.visit_scan(table, output, &uses))
            }
            N::Filter { input, .. }
            | N::OneTimeFilter { input, .. }
            | N::Sort { input, .. }
            | N::IncrementalSort { input, .. }
            | N::Limit { input, .. }
            | N::Distinct { input, on: Some(_) }
            | N::Window { input, .. }
            | N::SortedWindow { input, .. } => {
                mark_own_reads(plan, &mut uses);
                self.visit(input, &uses[..input.columns.len()])
            }
            N::Precheck { input, probe, .. } => {
                probe.iter().try_for_each(|probe| self.visit_read(probe))?;
                self.visit(input, &uses)
            }
            N::With { ctes, input } => self.visit_with(ctes, input, &uses),
            N::CteScan { id } => Ok(self.visit_cte_scan(*id, plan.rows, &uses)),
            // FOR KEY SHARE compares the columns of two versions of a row.
            N::LockRows { input, targets, .. } if targets.iter().all(|target| target.mode != RowLockMode::KeyShare) => {
                // Reading ahead is possible below a lock, but not above it.
                uses.iter_mut()
                    .filter(|used| matches!(used, Use::Later { saves_work: false, .. }))
                    .for_each(|used| *used = Use::Now);
                mark_own_reads(plan, &mut uses);
                self.visit(input, &uses)
            }
            N::Project { input, exprs } => self.visit_projection(input, exprs, &uses),
            N::Aggregate { input, keys, sets: None, .. } | N::GroupAggregate { input, keys, .. } => {
                self.visit_grouping(plan, input, keys, &uses)
            }
            N::Aggregate { input, .. } | N::ProjectSet { input, .. } => {
                let mut below = vec![Use::Never; input.columns.len()];
                mark_own_reads(plan, &mut below);
                self.visit(input, &below).map(|_| Vec::new())
            }
            N::Append { inputs, .. } => {
                mark_own_reads(plan, &mut uses);
                self.visit_union(inputs, &uses)
            }
            N::SetOp { operation: SetOperation::Union, all: true, left, right } => {
                self.visit_union([&**left, &**right], &uses)
            }
            N::IndexJoin { left, table, output, covered, .. } => {
                uses.resize(left.columns.len() + output.columns.len(), Use::Never);
                mark_own_reads(plan, &mut uses);
                let (left_uses, own_uses) = uses.split_at(left.columns.len());
                let mut deferred = self.visit_repeated(left, left_uses)?;
                if !covered {
                    deferred.extend(self.visit_scan(table, output, own_uses));
                }
                Ok(deferred)
            }
            N::NestedLoopJoin { left, right, on: filter, .. }
            | N::HashJoin { left, right, filter, .. }
            | N::MergeJoin { left, right, filter, .. } => {
                uses.resize(left.columns.len() + right.columns.len(), Use::Never);
                filter.iter().for_each(|filter| mark_reads(filter, &mut uses));
                self.visit_join(&plan.node, left, right, uses)
            }
            _ => {
                let mut inputs = Vec::new();
                plan.for_each_input(&mut |input| inputs.push(input));
                inputs.into_iter().try_for_each(|input| self.visit_read(input)).map(|()| Vec::new())
            }
        }
    }

    fn visit_scan(&mut self, table: &Table, output: &ScanOutput, uses: &[Use]) -> Vec<bool> {
        let only_blocks = Vec::from_iter(output.columns.iter().zip(uses).map(|(column, used)| match used {
            _ if !may_defer(table, output, *column) => None,
            Use::Never | Use::Later { saves_work: true, .. } => Some(false),
            Use::Slices | Use::Later { is_sliced: true, .. } => Some(true),
            Use::Later { .. } | Use::Now => None,
        }));
        let deferred = Vec::from_iter(only_blocks.iter().enumerate().filter_map(|(at, only)| Some((at, (*only)?))));
        if !deferred.is_empty() {
            self.scans.insert(output, deferred);
        }
        only_blocks.iter().map(Option::is_some).collect()
    }

    fn visit_with(&mut self, ctes: &[plan::Cte], input: &Plan, uses: &[Use]) -> Result<Vec<bool>> {
        for cte in ctes.iter().filter(|cte| cte.recursive.is_none()) {
            let columns = cte.plan.columns.iter();
            self.ctes.insert(
                cte.id,
                columns
                    .map(|column| CteColumn { may_be_long: may_be_long(column.data_type), is_read: false })
                    .collect(),
            );
        }
        let deferred = self.visit(input, uses)?;
        for cte in ctes.iter().rev() {
            if let Some((term, _)) = &cte.recursive {
                self.visit_read(&cte.plan)?;
                self.visit_read(term)?;
            } else {
                let uses = Vec::from_iter(
                    self.ctes[&cte.id]
                        .iter()
                        .map(|column| if column.may_be_long && !column.is_read { Use::Never } else { Use::Now }),
                );
                self.visit(&cte.plan, &uses)?;
            }
        }
        Ok(deferred)
    }

    /// Visits a scan of a CTE that has an estimated number of `rows`.
    fn visit_cte_scan(&mut self, id: usize, rows: f64, uses: &[Use]) -> Vec<bool> {
        let Some(shared) = self.ctes.get_mut(&id) else { return Vec::new() };
        for (shared, used) in shared.iter_mut().zip(uses) {
            shared.is_read |= matches!(used, Use::Later { rows: read, .. } if read * MAX_REPEATED_READS >= rows);
        }
        shared.iter().map(|shared| shared.may_be_long).collect()
    }

    fn visit_projection(&mut self, input: &Plan, exprs: &[Expr], uses: &[Use]) -> Result<Vec<bool>> {
        let mut below = vec![Use::Never; input.columns.len()];
        for (expr, used) in exprs.iter().zip(uses) {
            match expr {
                Expr::Column { index, .. } if below[*index] == Use::Never => below[*index] = *used,
                // Each copy of a reference is replaced where that copy is needed.
                Expr::Column { .. } => {}
                _ => mark_reads(expr, &mut below),
            }
        }
        Ok(passed_on(exprs, &self.visit(input, &below)?))
    }

    fn visit_grouping(&mut self, plan: &Plan, input: &Plan, keys: &[Expr], uses: &[Use]) -> Result<Vec<bool>> {
        let mut below = vec![Use::Never; input.columns.len()];
        let mut passed = Vec::new();
        // The runs of a sorted input are found by the leading keys alone, which may not include the primary key.
        let presorted = if let plan::Node::GroupAggregate { presorted, .. } = plan.node { presorted } else { 0 };
        let mut dependent = group_keys::dependent(input, keys);
        dependent[..presorted].copy_from_slice(&group_keys::dependent(input, &keys[..presorted]));
        for ((key, used), is_dependent) in keys.iter().zip(uses).zip(dependent) {
            if is_dependent && let Expr::Column { index, .. } = key {
                below[*index] = used.saving();
                passed.push(key);
            }
        }
        mark_own_reads_except(plan, passed, &mut below);
        Ok(passed_on(keys, &self.visit(input, &below)?))
    }

    fn visit_union<'p>(&mut self, inputs: impl IntoIterator<Item = &'p Plan>, uses: &[Use]) -> Result<Vec<bool>> {
        let mut deferred = vec![false; uses.len()];
        for input in inputs {
            deferred.iter_mut().zip(self.visit(input, uses)?).for_each(|(any, own)| *any |= own);
        }
        Ok(deferred)
    }

    /// Visits the inputs of a join. `uses` are those of the left row followed by the right row.
    fn visit_join(&mut self, join: &plan::Node, left: &Plan, right: &Plan, mut uses: Vec<Use>) -> Result<Vec<bool>> {
        let (left_uses, right_uses) = uses.split_at_mut(left.columns.len());
        let mut repeats_right = true;
        match join {
            plan::Node::HashJoin { left_keys, right_keys, .. } => {
                left_keys.iter().for_each(|key| mark_reads(key, left_uses));
                right_keys.iter().for_each(|key| mark_reads(key, right_uses));
            }
            plan::Node::MergeJoin { left_keys, right_keys, .. } => {
                left_keys.iter().for_each(|key| mark_reads(&key.expr, left_uses));
                right_keys.iter().for_each(|key| mark_reads(key, right_uses));
            }
            plan::Node::NestedLoopJoin { lateral: true, .. } => {
                mark_outer_reads(right, left_uses);
                repeats_right = false;
                // If nearly all joined rows are read, a cache of the values saves more than a cache of references.
                if matches!(right.node, plan::Node::Memoize { .. }) {
                    let is_read = |used: &&mut Use| matches!(used, Use::Later { rows, .. } if *rows * MAX_REPEATED_READS > left.rows);
                    right_uses.iter_mut().filter(is_read).for_each(|used| *used = Use::Now);
                }
            }
            _ => {}
        }
        let mut deferred = self.visit_repeated(left, left_uses)?;
        deferred.extend(if repeats_right {
            self.visit_repeated(right, right_uses)
        } else {
            self.visit(right, right_uses)
        }?);
        Ok(deferred)
    }

    /// Visits an input whose rows a join may return several times.
    fn visit_repeated(&mut self, input: &Plan, uses: &[Use]) -> Result<Vec<bool>> {
        self.visit(input, &Vec::from_iter(uses.iter().map(|used| used.repeating(input))))
    }
}

/// Returns for each expression whether it copies one of the `deferred` columns.
fn passed_on(exprs: &[Expr], deferred: &[bool]) -> Vec<bool> {
    exprs.iter().map(|expr| matches!(expr, Expr::Column { index, .. } if deferred[*index])).collect()
}

/// Returns whether a column of a scan may have long values that the scan would read.
fn may_defer(table: &Table, output: &ScanOutput, column: usize) -> bool {
    table.out_of_line.is_some()
        && table.columns[column].may_be_long()
        && !output.unread.contains(&column)
        && !table.is_indexed(column)
}

/// Returns whether an operator drops or buffers rows that have been decoded.
fn drops_or_buffers(plan: &Plan, has_subquery: bool) -> bool {
    use plan::Node as N;
    match &plan.node {
        // A scan decodes a row after its filter, except for the terms with subqueries.
        N::SeqScan { .. } | N::IndexScan { .. } | N::KeyScan { .. } => has_subquery,
        N::Limit { offset, .. } => offset.is_some(),
        N::Append { order, .. } => !order.is_empty(),
        N::Filter { .. } | N::IndexJoin { .. } | N::NestedLoopJoin { .. } => !is_single(plan),
        N::HashJoin { .. } | N::MergeJoin { .. } | N::Sort { .. } | N::IncrementalSort { .. } => true,
        N::Distinct { .. } | N::Window { .. } | N::SortedWindow { .. } => true,
        _ => false,
    }
}

/// Returns whether a plan has evaluated all of its expressions when it returns its first row.
fn returns_buffered_rows(mut plan: &Plan) -> bool {
    loop {
        plan = match &plan.node {
            plan::Node::Project { input, exprs } if exprs.iter().all(|expr| matches!(expr, Expr::Column { .. })) => {
                input
            }
            plan::Node::Limit { input, ties, .. } if ties.is_empty() => input,
            other => return matches!(other, plan::Node::Sort { .. }),
        };
    }
}
