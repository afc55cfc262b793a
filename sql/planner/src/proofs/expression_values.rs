//! The constants that equalities give to any expressions: with `a.x + 1 = b.x` and `b.x = 5`, the value of `a.x + 1` is 5.
//!
//! [`super::equivalence`] does the same for columns, and faster. This proof is for conditions whose absence changes which rows are
//! locked. A proved expression has its value *or is NULL*, so the proof also passes left joins. That is enough for an expression
//! that a strict equality reads.

use std::collections::BTreeSet;

use super::equality::{is_one_family, of_one_type};
use super::equivalence::{equality_of, for_each_source};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::JoinKind;
use crate::rewrite::simplify::{equality, null_with};

/// The most expressions that are examined. Each is compared with all others.
const MAX_EXPRESSIONS: usize = 256;

/// A graph that propagates constants between equated expressions. If an expression equals a given value or is NULL, the
/// same is true of its successors.
#[derive(Default)]
pub(crate) struct ExpressionValues {
    expressions: Vec<Scalar>,
    /// The positions of an expression and of its successor.
    edges: BTreeSet<(usize, usize)>,
    /// The columns that vary between the rows.
    own: ColumnSet,
}

impl Planner<'_> {
    /// Derives the constant values of expressions in the combinations of input rows that meet the conditions. `own`
    /// holds all columns that the inputs define.
    pub(crate) fn expression_values<'a>(
        &self,
        inputs: &[&Rel],
        own: ColumnSet,
        conditions: impl IntoIterator<Item = &'a Scalar>,
    ) -> ExpressionValues {
        let mut values = ExpressionValues { own, ..Default::default() };
        conditions.into_iter().for_each(|condition| values.add_condition(condition));
        for input in inputs {
            for_each_source(input, &mut |rel| match rel {
                Rel::Filter { predicates, .. } | Rel::Join { kind: JoinKind::Inner, on: predicates, .. } => {
                    predicates.iter().for_each(|condition| values.add_condition(condition));
                }
                Rel::Join { kind: JoinKind::Left, right, on, .. } => {
                    let nullable = ColumnSet::output(right);
                    for (from, to) in on.iter().flat_map(equated_expressions) {
                        if null_with(&to, &nullable) {
                            values.add_edge(&from, &to);
                        }
                    }
                }
                Rel::Values { rows, columns } if rows.len() == 1 => {
                    for (value, id) in rows[0].iter().zip(columns) {
                        values.add_edge(value, &self.columns.scalar(*id));
                    }
                }
                _ => {}
            });
        }
        values
    }
}

impl ExpressionValues {
    /// The conditions `target = value` for each value of `source`.
    pub fn equalities(&self, target: &Scalar, source: &Scalar) -> Vec<Scalar> {
        let Some(start) = self.position(source) else { return Vec::new() };
        // A value that reaches `source` only through `target` is known of `target` already.
        let mut seen: BTreeSet<usize> = self.position(target).into_iter().chain([start]).collect();
        let mut open = vec![start];
        let mut found = Vec::new();
        while let Some(at) = open.pop() {
            if self.is_constant(&self.expressions[at]) {
                found.extend(equality_of(target.clone(), self.expressions[at].clone()));
                continue;
            }
            let predecessors = self.edges.iter().filter(|(_, to)| *to == at).map(|(from, _)| *from);
            open.extend(predecessors.filter(|from| seen.insert(*from)));
        }
        found
    }

    fn add_condition(&mut self, condition: &Scalar) {
        equated_expressions(condition).iter().for_each(|(from, to)| self.add_edge(from, to));
    }

    fn add_edge(&mut self, from: &Scalar, to: &Scalar) {
        if let Some(from) = self.add_expression(from)
            && let Some(to) = self.add_expression(to)
        {
            self.edges.insert((from, to));
        }
    }

    fn add_expression(&mut self, expression: &Scalar) -> Option<usize> {
        if !is_repeatable(expression) {
            return None;
        }
        self.position(expression).or_else(|| {
            (self.expressions.len() < MAX_EXPRESSIONS).then(|| {
                self.expressions.push(expression.clone());
                self.expressions.len() - 1
            })
        })
    }

    fn position(&self, expression: &Scalar) -> Option<usize> {
        self.expressions.iter().position(|known| known.same(expression))
    }

    /// Whether an expression of the graph has one value for all rows. Its subqueries are not correlated.
    fn is_constant(&self, expression: &Scalar) -> bool {
        !expression.any(&|part| matches!(part, Scalar::Column { id, .. } if self.own.contains(*id)))
    }
}

/// Returns the operands of a strict equality within one type family, in both orders. Returns nothing for any other
/// condition.
pub(crate) fn equated_expressions(condition: &Scalar) -> Vec<(Scalar, Scalar)> {
    let (left, right) = match condition {
        Scalar::InList { expr, list, negated: false } if list.len() == 1 => (Scalar::clone(expr), list[0].clone()),
        _ if equality(condition).is_some() => {
            let mut converted = condition.clone();
            of_one_type(&mut converted);
            let (left, right) = equality(&converted).expect("a conversion keeps an equality");
            (left.clone(), right.clone())
        }
        _ => return Vec::new(),
    };
    if !is_one_family(left.data_type(), right.data_type()) || !is_repeatable(&left) || !is_repeatable(&right) {
        return Vec::new();
    }
    vec![(left.clone(), right.clone()), (right, left)]
}

/// Whether a copy of an expression may stand in another condition. Nothing is proved of the sort keys of a collation.
fn is_repeatable(expression: &Scalar) -> bool {
    !expression.is_volatile()
        && !expression.has_correlated_subquery()
        && expression.as_sort_key().is_none()
        && expression.size() <= Scalar::MAX_COPIED_SIZE
}
