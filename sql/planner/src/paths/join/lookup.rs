//! Parameterized paths: a leaf with join conditions moved into it, which runs once for each left row.
//!
//! The conditions are pushed down like any predicate, and the left row's columns count as those of an outer query. So a table, a
//! view with groups, a union, a hierarchy and a system catalog are all searched by whatever their indexes answer.

use std::rc::Rc;

use alluvium_base::error::Result;
use smallvec::SmallVec;

use super::graph::{Condition, Conditions, Leaf};
use super::inputs::is_repeatable;
use super::search::JoinSearch;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::Demand;
use crate::paths::path::{OwnedDemand, Path, PathRef, Step, cheapest};
use crate::plan::{JoinKind, SetOperation};
use crate::rewrite::barriers::Operands;
use crate::rewrite::ctes::count_readers;
use crate::rewrite::fallible::node_may_fail;
use crate::rewrite::leakproof::leaky_columns;
use crate::rewrite::one_time::{is_guard, share_one_time};

/// The maximum number of condition sets for which lookups into a table are costed. A further set reuses the result for
/// one of its subsets.
const MAX_TABLE_LOOKUPS: usize = 64;
/// The maximum number of condition sets that are costed for a leaf that is not a table. Such a leaf is planned again
/// for each set.
const MAX_SUBTREE_LOOKUPS: usize = 4;

/// A join condition of a parameterized path, reduced to what affects the path's cost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parameter {
    /// An equality between this column and any other column of its equivalence class.
    Column(ColumnId),
    Condition(usize),
}

/// A parameterized path.
#[derive(Clone)]
pub(super) struct Lookup {
    /// The join conditions that the lookup enforces.
    conditions: Conditions,
    pub path: PathRef<'static>,
    /// Whether the lookup uses indexes to find the matches of a left row. Otherwise it is used only for a single left
    /// row.
    pub is_indexed: bool,
}

/// The parameterized paths generated so far for one join input.
#[derive(Clone)]
pub(super) struct Lookups {
    known: Vec<(SmallVec<Parameter, 4>, Rc<Lookup>)>,
    capacity: usize,
    /// The columns whose expressions may raise an error. It is set only if the join input groups rows (see
    /// [`has_groups`]).
    fallible: Option<ColumnSet>,
}

impl Lookups {
    pub fn new(leaf: &Leaf<'_>) -> Self {
        Self {
            known: Vec::new(),
            capacity: if leaf.scan().is_some() { MAX_TABLE_LOOKUPS } else { MAX_SUBTREE_LOOKUPS },
            fallible: has_groups(leaf.rel).then(|| leaky_columns(leaf.rel)),
        }
    }

    /// Returns whether a join condition, once moved into the leaf, may fail on a row for which PostgreSQL would not
    /// evaluate it.
    fn may_fail(&self, leaf: &Leaf<'_>, condition: &Scalar) -> bool {
        self.fallible.as_ref().is_some_and(|fallible| {
            condition.any(&|part| match part {
                Scalar::Column { id, .. } => fallible.contains(*id),
                other => node_may_fail(other) && ColumnSet::of(other).intersects(&leaf.columns),
            })
        })
    }
}

/// Whether a subtree has an operator over groups of rows. PostgreSQL moves no join condition below one.
fn has_groups(rel: &Rel) -> bool {
    let mut found = match rel {
        Rel::SetOp { operation, all, .. } => *operation != SetOperation::Union || !*all,
        other => matches!(other, Rel::Aggregate { .. } | Rel::Distinct { .. } | Rel::Window { .. }),
    };
    rel.for_each_input(&mut |input| found = found || has_groups(input));
    found
}

impl<'r> JoinSearch<'_, '_, 'r> {
    /// Returns a lookup into leaf `at` that has the same cost as a lookup by these join conditions.
    pub fn lookup(&mut self, at: usize, conditions: &[usize]) -> Result<Option<Rc<Lookup>>> {
        let Some(Lookups { known, capacity, .. }) = &self.inputs[at].lookups else { return Ok(None) };
        let (parameters, conditions) = self.parameters(at, conditions);
        let mut usable = known.iter().filter(|(own, _)| own.iter().all(|own| parameters.contains(own)));
        if parameters.is_empty() || known.len() == *capacity {
            let best = usable.min_by(|(_, a), (_, b)| a.path.estimate.total.total_cmp(&b.path.estimate.total));
            return Ok(best.map(|(_, lookup)| lookup.clone()));
        }
        if let Some((_, lookup)) = usable.find(|(own, _)| own.len() == parameters.len()) {
            return Ok(Some(lookup.clone()));
        }
        let lookup = Rc::new(self.make_lookup(at, conditions)?);
        if let Some(lookups) = &mut self.inputs[at].lookups {
            lookups.known.push((parameters, lookup.clone()));
        }
        Ok(Some(lookup))
    }

    /// Builds the lookup path for exactly these join conditions, replacing the equivalent `costed` lookup that the
    /// search used. Also returns the conditions that the path enforces.
    pub fn lookup_path(
        &mut self,
        at: usize,
        conditions: &[usize],
        costed: &Lookup,
    ) -> Result<(PathRef<'r>, Conditions)> {
        let (_, conditions) = self.parameters(at, conditions);
        let lookup = if conditions == costed.conditions { costed.clone() } else { self.make_lookup(at, conditions)? };
        Ok((lookup.path, lookup.conditions))
    }

    /// Returns the join conditions that can be pushed into the join input `at`. Each column gets at most one equality
    /// from its equivalence class.
    fn parameters(&self, at: usize, conditions: &[usize]) -> (SmallVec<Parameter, 4>, Conditions) {
        let leaf = &self.graph.leaves[at];
        let mut parameters = SmallVec::new();
        let mut moved = Conditions::new();
        for number in conditions {
            let condition = &self.graph.conditions[*number];
            let parameter = match condition.columns_towards(leaf) {
                Some((_, own)) if condition.is_transitive => Parameter::Column(own),
                _ => Parameter::Condition(*number),
            };
            if self.may_move(at, condition) && !parameters.contains(&parameter) {
                parameters.push(parameter);
                moved.push(*number);
            }
        }
        (parameters, moved)
    }

    /// Returns whether a join condition can be pushed into the join input `at`.
    fn may_move(&self, at: usize, condition: &Condition) -> bool {
        let leaf = &self.graph.leaves[at];
        condition.leaves & 1 << at != 0
            && !condition.is_volatile
            && (leaf.scan().is_some() || !condition.scalar.has_subquery())
            && self.inputs[at].lookups.as_ref().is_none_or(|lookups| !lookups.may_fail(leaf, &condition.scalar))
    }

    /// Returns whether some join condition cannot be pushed into the join input `at`. Such a condition may protect the
    /// operands of pushed conditions from errors.
    fn has_guard(&self, at: usize) -> bool {
        let own_join = (self.graph.leaves[at].kind != JoinKind::Inner).then_some(at);
        self.graph.conditions.iter().any(|condition| {
            let is_of_join = condition.on == own_join && (own_join.is_some() || condition.leaves & 1 << at != 0);
            is_of_join && !self.may_move(at, condition)
        })
    }

    fn make_lookup(&mut self, at: usize, conditions: Conditions) -> Result<Lookup> {
        let leaf = &self.graph.leaves[at];
        let scalars = self.graph.scalars(&conditions);
        let others = self.graph.columns(self.graph.all() & !(1 << at));
        let demand = Demand { limit: leaf.limit(), ..Demand::all(&self.inputs[at].columns) };
        let is_indexed = |path: &Path<'_>| !path.has_full_scan && path.required_outer.intersects(&others);
        let may_precheck = self.planner.has_barriers && !self.has_guard(at);
        let path = self.planner.with_outer_columns(&others, |planner| -> Result<PathRef<'static>> {
            // A guard is tested once above the scan, whether or not a lookup finds rows.
            if let Some((scan, own)) = leaf.scan()
                && !own.iter().any(|predicate| is_guard(predicate, &leaf.columns))
            {
                let paths = planner.table_paths(scan, own.iter().cloned().chain(scalars).collect(), &demand)?;
                let (indexed, rest): (Vec<_>, Vec<_>) =
                    paths.into_iter().map(Rc::new).partition(|path| is_indexed(path));
                return Ok(cheapest(if indexed.is_empty() { &rest } else { &indexed }, demand.limit));
            }
            let mut rel = Box::new(planner.push(leaf.rel.clone(), scalars));
            share_one_time(&mut rel, &mut planner.columns);
            if may_precheck {
                planner.add_prechecks(&mut rel, Operands::Outer);
            }
            let path = planner.by_rows(|planner| planner.cheapest_path(&rel, &demand))?;
            let estimate = path.estimate;
            let required_outer = path.required_outer.clone();
            let has_full_scan = path.has_full_scan;
            let penalty = path.penalty;
            let has_vector_scan = path.has_vector_scan;
            drop(path);
            let step = Step::Rewritten { rel, demand: OwnedDemand::of(&demand) };
            Ok(Rc::new(Path {
                step,
                estimate,
                sorted_keys: 0,
                required_outer,
                has_full_scan,
                has_vector_scan,
                penalty,
            }))
        })?;
        Ok(Lookup { conditions, is_indexed: is_indexed(&path), path })
    }

    /// Returns the outer columns that determine the rows of the join input `at` once `conditions` are pushed into it.
    /// Returns `None` if the rows may also depend on a side effect or on the working table of a recursive query.
    pub fn cache_keys(&self, at: usize, conditions: &[usize]) -> Option<ColumnSet> {
        let leaf = &self.graph.leaves[at];
        let mut readers = Vec::new();
        let mut keys = leaf.free.clone();
        for number in self.parameters(at, conditions).1 {
            keys.add(Some(&self.graph.conditions[number].scalar).filter(|scalar| !scalar.has_subquery())?);
        }
        count_readers(leaf.rel, &mut readers);
        (readers.is_empty() && is_repeatable(leaf.rel)).then(|| keys.minus(&leaf.columns))
    }
}
