//! *Late bounds*: restrictions of an indexed expression whose arguments are known only when the statement runs.
//!
//! Such an argument calls a user's function, reads a setting or is a subquery, so the planner cannot evaluate it. The statement is
//! planned for a narrow and for a wide value instead (`sql/planner/src/physical/choice.rs`). This module finds the bounds, and
//! makes estimates follow what is assumed of them.

use alluvium_types::collation::Collator;
use alluvium_types::functions::{EvalContext, ValueTest};
use alluvium_types::{DataType, ValueSet};

use super::selectivity::INEQUALITY;
use super::value_classes::CLASS_RATIO;
use super::variable::Variable;
use crate::Planner;
use crate::conditions::Operand;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Scalar, SubqueryKind};
use crate::plan::Restriction;
use crate::proofs::casts::estimated_column;
use crate::rewrite::ctes::{count_readers, locks_at_any_level};
use crate::rewrite::one_time::has_one_time;

/// The share of the rows that a narrow value is taken to select.
pub(crate) const NARROW_SHARE: f64 = 0.001;
/// The most arguments of one bound of which anything is assumed. Each is compared with the expressions of the query.
const MAX_ASSUMPTIONS: usize = 16;
/// The most branches of an OR that forms a late bound.
const MAX_BRANCHES: usize = 8;
/// The most late bounds of one query. Each adds a plan. Those on smaller tables keep the default estimates.
const MAX_LATE_BOUNDS: usize = 3;
/// The number of rows below which any plan for a table is cheap.
const MIN_TABLE_ROWS: f64 = 500.0;
/// The share of the rows that the most common value must have for an equality to need two plans.
const MIN_COMMON_SHARE: f64 = 0.05;

/// The statistics of a column or an indexed expression, as a plan keeps them.
#[derive(Clone, Debug)]
pub struct Distribution {
    variable: Variable,
    collator: Option<Collator>,
}

impl Distribution {
    /// Returns the type of the values.
    pub fn data_type(&self) -> DataType {
        self.variable.data_type
    }

    /// Returns the collator by whose sort keys the values are compared.
    pub fn collator(&self) -> Option<&Collator> {
        self.collator.as_ref()
    }

    /// Estimates the share of the table's rows whose value is in a set.
    pub fn share(&self, values: &ValueSet, eval: &EvalContext) -> f64 {
        self.variable.share_of_set(values, self.collator(), eval).expect("a late bound has statistics")
    }
}

/// A bound that is narrow if all of its parts are. It has a single part, or one for each late branch of an OR.
pub(crate) struct LateBound<'r> {
    pub parts: Vec<LatePart<'r>>,
}

/// The ranges, or else the lists, that one conjunction has for an expression, of which at least one has a late argument.
pub(crate) struct LatePart<'r> {
    pub operand: &'r Scalar,
    pub restriction: Restriction<&'r Scalar>,
    pub distribution: Distribution,
    /// The share of the rows that a wide value is taken to select.
    wide_share: f64,
    /// The share of the rows that is estimated without any assumption.
    pub default_share: f64,
}

/// The share of the rows that is assumed to pass a test. It names no column, so it also holds for partitions, for the other side
/// of a join, and for the other branches of a union.
pub(crate) struct Assumption {
    kind: ValueTest,
    pub argument: Scalar,
    share: f64,
}

impl Assumption {
    fn is_about(&self, kind: ValueTest, argument: &Scalar) -> bool {
        self.kind == kind && self.argument.same(argument)
    }
}

impl LateBound<'_> {
    /// Returns the assumptions under which the bound is narrow, or wide.
    pub fn assuming(&self, is_narrow: bool) -> Vec<Assumption> {
        let mut assumptions = Vec::new();
        for part in &self.parts {
            let share = if is_narrow { NARROW_SHARE } else { part.wide_share };
            part.restriction.for_each_test(&mut |test| {
                if assumptions.len() < MAX_ASSUMPTIONS && test.argument.any(&is_late) {
                    assumptions.push(Assumption { kind: test.kind, argument: test.argument.clone(), share });
                }
            });
        }
        assumptions
    }

    fn table_rows(&self) -> f64 {
        self.parts[0].distribution.variable.rows
    }
}

impl Planner<'_> {
    /// Returns the late bounds of a query, with those of its correlated subqueries. The bound on the largest table comes first.
    pub(crate) fn late_bounds<'r>(&self, query: &'r Rel) -> Vec<LateBound<'r>> {
        let mut found = Vec::new();
        self.add_late_bounds(query, query, &mut found);
        found.sort_by(|a, b| b.table_rows().total_cmp(&a.table_rows()));
        let mut assumed = Vec::<Assumption>::new();
        let is_new = |bound: &LateBound<'_>| {
            let own = bound.assuming(false);
            let is_new = !own.iter().any(|own| assumed.iter().any(|known| known.is_about(own.kind, &own.argument)));
            assumed.extend(own.into_iter().filter(|_| is_new));
            is_new
        };
        found.into_iter().filter(is_new).take(MAX_LATE_BOUNDS).collect()
    }

    fn add_late_bounds<'r>(&self, query: &Rel, rel: &'r Rel, found: &mut Vec<LateBound<'r>>) {
        if let Rel::Filter { predicates, .. } = rel {
            let late = predicates.iter().filter(|predicate| predicate.any(&is_late));
            let bounds = late.filter_map(|predicate| self.late_bound(query, predicate, predicates));
            // Each end of a range finds the same bound.
            found.extend(bounds.take(2 * MAX_LATE_BOUNDS));
        }
        rel.for_each_scalar(&mut |scalar| self.add_correlated_bounds(query, scalar, found));
        rel.for_each_input(&mut |input| self.add_late_bounds(query, input, found));
    }

    /// Adds the late bounds of the correlated subqueries in an expression. Any other subquery makes a choice of its own.
    fn add_correlated_bounds<'r>(&self, query: &Rel, scalar: &'r Scalar, found: &mut Vec<LateBound<'r>>) {
        if let Scalar::Subquery(subquery) = scalar
            && !ColumnSet::free(&subquery.query).is_empty()
            && !has_one_time(&subquery.query)
        {
            self.add_late_bounds(query, &subquery.query, found);
        }
        scalar.for_each_child(&mut |child| self.add_correlated_bounds(query, child, found));
    }

    fn late_bound<'r>(&self, query: &Rel, predicate: &'r Scalar, filter: &'r [Scalar]) -> Option<LateBound<'r>> {
        let of_branch = |branch: &'r Scalar| {
            let terms = if let Scalar::And(terms) = branch { terms } else { std::slice::from_ref(branch) };
            terms.iter().find_map(|term| self.late_part(query, term, terms))
        };
        let parts = match (self.late_part(query, predicate, filter), predicate) {
            (Some(part), _) => vec![part],
            (None, Scalar::Or(branches)) if branches.len() <= MAX_BRANCHES => {
                branches.iter().filter_map(of_branch).collect()
            }
            (None, _) => Vec::new(),
        };
        (!parts.is_empty()).then_some(LateBound { parts })
    }

    /// Returns the part of a late bound that a predicate forms with the other predicates of its conjunction.
    fn late_part<'r>(&self, query: &Rel, predicate: &'r Scalar, filter: &'r [Scalar]) -> Option<LatePart<'r>> {
        let variable = self.variable(Operand::tested_by(predicate)?.expr).filter(|own| own.rows >= MIN_TABLE_ROWS)?;
        let (operand, _) = variable.with_distribution().and_then(|_| variable.restriction(predicate))?;
        let read = |condition: &'r Scalar| {
            let restriction = operand.restriction(condition, &|argument| may_run_first(argument, query))?;
            (restriction.is_selective() && !restriction.has_test(|test| test.kind.is_pattern())).then_some(restriction)
        };
        let own = read(predicate)
            .filter(|own| own.has_test(|test| test.argument.any(&is_late)) && self.is_key(operand.expr))?;
        let wide_share =
            if is_range(&own) { INEQUALITY } else { dominant_share(&variable)?.max(self.selectivity(predicate)) };
        let restrictions = filter.iter().filter_map(|condition| read(condition).map(|part| (condition.clone(), part)));
        // A search by a range only filters by a list on the same key. So the list must not make the range look narrow.
        let (conditions, parts): (Vec<_>, _) =
            restrictions.filter(|(_, part)| is_range(part) == is_range(&own)).unzip();
        Some(LatePart {
            operand: operand.expr,
            restriction: Restriction::All(parts),
            distribution: Distribution { variable, collator: operand.collator.cloned() },
            wide_share,
            default_share: self.selectivity_of_all(&conditions),
        })
    }

    /// Whether an expression with statistics is a key of an index. Only a column can have statistics without being one.
    fn is_key(&self, expr: &Scalar) -> bool {
        let Some((id, _)) = estimated_column(expr) else { return true };
        self.columns.table_column(id).is_some_and(|(table, position)| {
            table.primary_key.iter().any(|key| key.columns.contains(&position))
                || table.indexes.iter().flat_map(|index| &index.columns).any(|key| key.column == position)
        })
    }

    /// Returns the share of the rows that is assumed to meet a predicate, if it is a test against a late argument.
    pub(super) fn assumed_share(&self, predicate: &Scalar) -> Option<f64> {
        if self.assumptions.is_empty() || matches!(predicate, Scalar::And(_) | Scalar::Or(_)) {
            return None;
        }
        let restriction = Operand::tested_by(predicate)?.restriction(predicate, &|_| true)?;
        let applies = |assumed: &&Assumption| restriction.has_test(|test| assumed.is_about(test.kind, test.argument));
        self.assumptions.iter().find(applies).map(|assumed| assumed.share)
    }
}

/// Returns whether a restriction allows more than a list of values.
fn is_range(restriction: &Restriction<&Scalar>) -> bool {
    restriction.has_test(|test| !matches!(test.kind, ValueTest::EQUAL | ValueTest::Distinct { .. }))
}

/// Returns the share of the most common value, if that value needs another plan than a rare one.
fn dominant_share(variable: &Variable) -> Option<f64> {
    let statistics = variable.with_common_values()?;
    let (_, most) = *statistics.common.first()?;
    let least = if statistics.histogram.is_empty() { statistics.common.last()?.1 } else { statistics.rare_share() };
    // Beside a very common value, the sample may have missed all rare ones.
    (most > INEQUALITY || most >= MIN_COMMON_SHARE.max(CLASS_RATIO * least)).then_some(most)
}

/// Whether estimates cannot evaluate the top node of an expression.
fn is_late(part: &Scalar) -> bool {
    match part {
        Scalar::Call { function, .. } => !function.may_run_apart(),
        other => matches!(other, Scalar::Subquery(_) | Scalar::Case { .. }),
    }
}

/// Whether an argument can be evaluated before a query starts, and has no effect if the query turns out not to need it.
fn may_run_first(argument: &Scalar, query: &Rel) -> bool {
    let must_wait = |part: &Scalar| match part {
        Scalar::Subquery(subquery) => {
            let mut readers = Vec::new();
            count_readers(&subquery.query, &mut readers);
            // PostgreSQL calls functions for its estimates, but runs no subquery that a one-time condition guards.
            !matches!(subquery.kind, SubqueryKind::Scalar | SubqueryKind::Array)
                || !readers.is_empty()
                || !ColumnSet::free(&subquery.query).is_empty()
                || locks_at_any_level(&subquery.query)
                || has_one_time(query)
        }
        other => matches!(other, Scalar::Column { .. }),
    };
    !argument.is_volatile() && !argument.any(&must_wait)
}
