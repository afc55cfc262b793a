//! Rewrites of the logical plan. [`Planner::rewrite`] has the order of the passes, and [`crate::proofs`] the proofs that permit them.
//!
//! A pass may leave out an evaluation that PostgreSQL makes. It must not evaluate an expression that can fail on a row that
//! PostgreSQL keeps from it, nor change how often a volatile one runs for a row, nor lock further rows. Debug builds check
//! the tree after each pass.

pub(crate) mod barriers;
mod column_pruning;
pub(crate) mod condition_order;
mod constant_folding;
pub(crate) mod ctes;
pub(crate) mod decorrelate;
pub(crate) mod fallible;
mod guards;
mod join_removal;
pub(crate) mod known_values;
mod late_projection;
pub(crate) mod lateral;
mod lateral_groups;
pub(crate) mod leakproof;
pub(crate) mod locking;
mod mark_joins;
pub(crate) mod one_time;
pub(crate) mod projection_pull_up;
pub(crate) mod pushdown;
mod shared_ctes;
pub(crate) mod simplify;
mod unions;
pub(crate) mod window_limit;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::functions::{MEMBER_POSITION, ROW_POSITION};

use crate::Planner;
use crate::logical::check::check;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, SubqueryKind};
use crate::plan::JoinKind;

/// The constructs of a statement that decide which passes can apply.
#[derive(Default)]
struct Constructs {
    /// Whether the statement has joins, or subqueries that may become joins.
    has_joins: bool,
    /// Whether the statement has set operations or windows, whose plans compute all their columns.
    has_eager_columns: bool,
    has_projections: bool,
    has_limits: bool,
    has_barriers: bool,
    has_ctes: bool,
    has_windows: bool,
    has_rechecks: bool,
    /// NOT IN or ALL over a subquery.
    has_not_in: bool,
    reads_ctid: bool,
}

impl Constructs {
    fn of(rel: &mut Rel) -> Self {
        let mut found = Self::default();
        rel.for_each_rel_mut(&mut |rel| {
            found.has_joins |= matches!(rel, Rel::Join { .. });
            rel.for_each_scalar(&mut |scalar| found.has_joins = found.has_joins || scalar.has_subquery());
            rel.for_each_scalar(&mut |scalar| found.has_not_in |= found.has_joins && scalar.any(&is_not_in));
            rel.for_each_scalar(&mut |scalar| found.reads_ctid |= scalar.any(&is_ctid));
            found.has_eager_columns |= matches!(rel, Rel::SetOp { .. } | Rel::Window { .. });
            found.has_projections |= matches!(rel, Rel::Map { .. });
            found.has_ctes |= matches!(rel, Rel::With { .. });
            found.has_windows |= matches!(rel, Rel::Window { .. });
            found.has_rechecks |= rel.recheck().is_some();
            found.has_limits |= matches!(rel, Rel::Limit { .. });
            found.has_barriers |= matches!(rel, Rel::Barrier { .. });
        });
        found
    }
}

fn is_ctid(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Call { function, .. } if function.is(&ROW_POSITION) || function.is(&MEMBER_POSITION))
}

fn is_not_in(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Subquery(subquery) if matches!(subquery.kind, SubqueryKind::Quantified { all: true, .. }))
}

impl Planner<'_> {
    /// Rewrites a statement that puts out these columns, with its subqueries.
    pub(crate) fn rewrite(&mut self, rel: &mut Rel, output: &[ColumnId]) -> Result<()> {
        let after = |pass: &str, rel: &Rel| -> Result<()> {
            if cfg!(debug_assertions) {
                check(rel, output).map_err(|fault| SqlError::internal(format!("after {pass}, {fault}")))?;
            }
            alluvium_base::supervision::poll()
        };
        after("binding", rel)?;
        constant_folding::fold_tree(rel, &self.context.eval);
        after("constant folding", rel)?;
        let constructs = Constructs::of(rel);
        self.has_barriers = constructs.has_barriers;
        self.reads_ctid = constructs.reads_ctid;
        if constructs.has_eager_columns {
            rel.for_each_query_mut(&mut unions::merge_chains);
        }
        if constructs.has_joins || constructs.has_eager_columns {
            self.prune_columns(rel, output);
            after("column pruning", rel)?;
        }
        if constructs.has_rechecks {
            rel.for_each_rel_mut(&mut |rel| crate::recheck::derive(rel, &mut self.columns));
            after("the derivation of rechecks", rel)?;
        }
        if constructs.has_joins {
            self.null_extended = null_extended(rel);
            let mut tested = guards::TestedColumns::default();
            if constructs.has_not_in {
                tested.add(rel);
            }
            self.decorrelate(rel, &tested);
            after("decorrelation", rel)?;
        }
        // Before the pull-up, because the columns of an outer join that becomes an inner one need no guards.
        self.push_predicates(rel);
        after("predicate pushdown", rel)?;
        if constructs.has_joins || constructs.has_projections {
            let has_substituted = self.pull_up_projections(rel);
            after("projection pull-up", rel)?;
            if has_substituted {
                constant_folding::fold_tree(rel, &self.context.eval);
                after("the second constant folding", rel)?;
                self.push_predicates(rel);
                after("the second predicate pushdown", rel)?;
            }
        }
        if constructs.has_joins {
            self.prune_columns(rel, output);
            after("the second column pruning", rel)?;
            rel.for_each_query_mut(&mut |query| self.group_laterals(query));
            after("the grouping of lateral items", rel)?;
        }
        if constructs.has_ctes {
            self.narrow_ctes(rel, output);
            after("pushdown into CTEs", rel)?;
        }
        // No later pass may rename or remove columns: it would miss the probes.
        if constructs.has_barriers {
            rel.for_each_query_mut(&mut |query| self.add_prechecks(query, barriers::Operands::Subqueries));
            after("pushdown through prechecks", rel)?;
        }
        if constructs.has_windows {
            rel.for_each_rel_mut(&mut |rel| window_limit::limit_input(rel, &self.context.eval));
            rel.for_each_rel_mut(&mut |rel| window_limit::limit_ranked_neighbours(rel, &self.context.eval));
            after("window limits", rel)?;
        }
        if constructs.has_limits {
            rel.for_each_rel_mut(&mut late_projection::postpone);
            after("late projection", rel)?;
        }
        self.null_extended = null_extended(rel);
        Ok(())
    }
}

/// The columns that an outer join or a grouping set may fill with NULL.
fn null_extended(rel: &mut Rel) -> ColumnSet {
    let mut set = ColumnSet::default();
    rel.for_each_rel_mut(&mut |rel| match &*rel {
        Rel::Join { kind, left, right, .. } => {
            if matches!(kind, JoinKind::Left | JoinKind::Full) {
                right.for_each_output(&mut |id| set.insert(id));
            }
            if matches!(kind, JoinKind::Right | JoinKind::Full) {
                left.for_each_output(&mut |id| set.insert(id));
            }
        }
        // Grouping sets and set operations may put out their keys under the ids of the input columns.
        Rel::Aggregate { sets: Some(_), .. } | Rel::SetOp { .. } => rel.for_each_output(&mut |id| set.insert(id)),
        Rel::Map { exprs, .. } => {
            exprs.iter().filter(|(_, expr)| expr.is_group_value()).for_each(|(id, _)| set.insert(*id));
        }
        _ => {}
    });
    set
}
