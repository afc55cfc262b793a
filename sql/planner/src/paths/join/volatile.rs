//! The number of times that the volatile parts of a join run.
//!
//! A volatile lateral leaf runs once for each combination of the rows that it reads, wherever the search puts it. If other leaves can
//! repeat such a combination, the join keeps the rows of each run under the identity of those rows. A leaf that has no identity gets
//! row numbers in [`crate::rewrite::lateral_groups`], unless they would keep its indexes from the join. In that case the search
//! prefers the orders that repeat no row.

use super::graph::{Conditions, JoinGraph, Leaves, members, single};
use super::search::{Candidate, JoinSearch};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, WindowCall, WindowFunction};
use crate::plan::{self, JoinKind};
use crate::rewrite::simplify::rejects_null;

impl Planner<'_> {
    /// Returns output columns that tell the rows of one run of a tree apart, if there are any.
    pub(crate) fn row_identity(&self, rel: &Rel) -> Option<ColumnSet> {
        let is_row_number = |call: &WindowCall| {
            matches!(call.function, WindowFunction::Plain(plan::WindowFunction::RowNumber))
                && call.partition_by.is_empty()
        };
        match rel {
            Rel::Scan(scan) => Some(ColumnSet::from_iter([scan.key()])),
            Rel::Values { rows, .. } if rows.len() <= 1 => Some(ColumnSet::default()),
            Rel::Function { ordinality: true, columns, .. } => columns.last().map(|id| ColumnSet::from_iter([*id])),
            Rel::Aggregate { keys, sets: None, .. } => Some(keys.iter().map(|(id, _)| *id).collect()),
            Rel::Distinct { columns, on: None, .. } | Rel::SetOp { columns, all: false, .. } => {
                Some(columns.iter().copied().collect())
            }
            Rel::Window { input, calls } => match calls.iter().find(|(_, call)| is_row_number(call)) {
                Some((id, _)) => Some(ColumnSet::from_iter([*id])),
                None => self.row_identity(input),
            },
            Rel::Join { kind: JoinKind::Semi | JoinKind::Anti, left, .. } => self.row_identity(left),
            Rel::Join { left, right, kind, .. } => {
                let sides = [self.row_identity(left)?, self.row_identity(right)?];
                // Two single rows that do not match are two rows of a full join.
                let is_ambiguous = *kind == JoinKind::Full && sides.iter().all(ColumnSet::is_empty);
                (!is_ambiguous).then(|| sides.iter().flat_map(ColumnSet::iter).collect())
            }
            Rel::Filter { input, .. }
            | Rel::Map { input, .. }
            | Rel::Barrier { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Distinct { input, .. }
            | Rel::With { input, .. } => self.row_identity(input),
            _ => None,
        }
    }
}

impl JoinGraph<'_> {
    /// Returns the leaves that must precede leaf `at`, directly or because another such leaf requires them.
    pub fn needed(&self, at: usize) -> Leaves {
        let mut needed = self.leaves[at].requires;
        for (earlier, leaf) in self.leaves[..at].iter().enumerate().rev() {
            if needed & 1 << earlier != 0 {
                needed |= leaf.requires;
            }
        }
        needed
    }

    /// Returns the leaves whose rows a lateral leaf reads. A row of a lateral leaf or of the nullable side of a left join exists only
    /// together with the rows to its left, so their leaves are included.
    fn read_by(&self, at: usize) -> Leaves {
        let mut read = self.owners(&self.leaves[at].free);
        for (earlier, leaf) in self.leaves[..at].iter().enumerate().rev() {
            if read & 1 << earlier != 0 {
                let mut filters = self.conditions.iter().filter(|condition| condition.on.is_none());
                let is_inner = leaf.kind == JoinKind::Inner
                    || filters.any(|condition| rejects_null(&condition.scalar, &leaf.columns));
                read |= if is_inner { self.owners(&leaf.free) } else { leaf.requires };
            }
        }
        read
    }

    /// Returns the columns under which the runs of leaf `at` can be kept, if it is volatile and lateral, and other leaves may come
    /// before it. They determine all that the leaf reads from the join, so a kept run is always a right answer.
    pub fn run_keys(&self, planner: &Planner<'_>, at: usize) -> Option<ColumnSet> {
        let leaf = &self.leaves[at];
        // These joins read each run to its end.
        if !leaf.is_lateral || !matches!(leaf.kind, JoinKind::Inner | JoinKind::Left) {
            return None;
        }
        let sources = self.read_by(at);
        if sources | 1 << at == self.all() || !leaf.rel.is_volatile() {
            return None;
        }
        let mut keys = ColumnSet::default();
        for read in members(sources).map(|other| &self.leaves[other]) {
            keys.union_with(&planner.row_identity(read.rel)?);
            // Only the key of a table is certain to determine the other columns, which may be large.
            if read.scan().is_none() {
                leaf.free.iter().filter(|id| read.columns.contains(*id)).for_each(|id| keys.insert(id));
            }
        }
        Some(keys)
    }
}

impl JoinSearch<'_, '_, '_> {
    /// Whether the join of `left` may have several rows for one combination of the rows that leaf `at` reads.
    pub fn may_repeat_rows(&self, left: Leaves, at: usize) -> bool {
        let mut known = self.graph.read_by(at);
        while let Some(next) = members(left & !known).find(|other| self.has_single_match(*other, known)) {
            known |= 1 << next;
        }
        known != left
    }

    /// Whether the leaf `at` adds at most one row to each row of the leaves `known`.
    fn has_single_match(&self, at: usize, known: Leaves) -> bool {
        let leaf = &self.graph.leaves[at];
        let conditions = self.graph.scalars(&self.graph.join_conditions(known, 1 << at));
        matches!(leaf.kind, JoinKind::Semi | JoinKind::Anti)
            || self.inputs[at].is_single
            || leaf.requires & !known == 0 && self.planner.has_single_match(leaf.rel, &conditions)
    }

    /// Returns the volatile conditions that are tested on the rows of a leaf before they join `left`, as PostgreSQL tests them in
    /// the scan. They remain conditions of the join if it has fewer rows than the leaf, because they then run less often.
    pub fn early_conditions(&self, left: Leaves, right: &Candidate<'_>, joined_rows: f64) -> Conditions {
        if single(right.leaves).is_none() {
            return Conditions::new();
        }
        let mut own = self.graph.join_conditions(left, right.leaves);
        own.retain(|at| self.graph.conditions[*at].is_volatile && self.graph.conditions[*at].leaves == right.leaves);
        if own.is_empty() || joined_rows >= self.passing_rows(right, &own) { own } else { Conditions::new() }
    }

    /// Estimates the rows of a candidate that meet some conditions.
    pub fn passing_rows(&self, candidate: &Candidate<'_>, conditions: &[usize]) -> f64 {
        candidate.estimate.rows * self.planner.selectivity_of_all(&self.graph.scalars(conditions))
    }
}
