//! The conditions that tie a subquery to the rows around it, by the way in which a join with its groups decides them.

use alluvium_types::BaseType;
use alluvium_types::functions::{Comparison, Overloads};

use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Aggregate, Scalar};
use crate::proofs::equality::{comparison_of_one_type, equi_sides};

/// A comparison of a value of the subquery with one of the outer row.
pub(super) struct Tie {
    condition: Scalar,
    /// The operand of the comparison that comes from the subquery. `side` is its position in the comparison.
    pub inner: Scalar,
    side: usize,
}

impl Tie {
    /// Recognizes a condition that compares a value of the subquery with a value of the outer row. `output` and
    /// `defined` are the columns of the subquery.
    fn of(condition: &Scalar, output: &ColumnSet, defined: &ColumnSet) -> Option<Self> {
        let mut condition = condition.clone();
        // The conversion of a timestamp to a time zone does not keep the order, so it must come before `min` and `max`.
        comparison_of_one_type(&mut condition);
        let operands = match &condition {
            Scalar::Call { function, args, .. } if function.comparison().is_some() => [&args[0], &args[1]],
            Scalar::Distinct { left, right, negated: true } => [&**left, &**right],
            _ => return None,
        };
        let read = operands.map(ColumnSet::of);
        let side = (0..2_usize).find(|at| read[*at].is_subset(output) && !read[1 - *at].intersects(defined))?;
        let inner = operands[side].clone();
        Some(Self { condition, inner, side })
    }

    /// The comparison with another value for the subquery's operand.
    pub fn with_inner(&self, value: &Scalar) -> Scalar {
        let mut condition = self.condition.clone();
        let mut at = 0;
        condition.for_each_child_mut(&mut |operand| {
            if at == self.side {
                operand.clone_from(value);
            }
            at += 1;
        });
        condition
    }

    /// Returns the aggregates for the minimum, the maximum or both. If the inequality holds for any row, it holds for
    /// one of these values.
    fn extremes(&self) -> Option<Vec<Aggregate>> {
        let Scalar::Call { function, .. } = &self.condition else { return None };
        let data_type = self.inner.data_type();
        // The sort keys of a collation have the type bytea, but not its order.
        if data_type.base == BaseType::Bytea || !function.args()[self.side].same_type(data_type) {
            return None;
        }
        let names: &[&str] = match function.comparison()? {
            Comparison::Equal => return None,
            Comparison::NotEqual => &["min", "max"],
            other if other.is_upper_bound() == (self.side == 0) => &["min"],
            _ => &["max"],
        };
        names.iter().map(|name| aggregate(name, self.inner.clone())).collect()
    }
}

/// The conditions that correlate a subquery with the outer rows, classified by how a join with the subquery's groups
/// evaluates them.
#[derive(Default)]
pub(super) struct Correlation {
    /// The equalities between the subquery and the outer row. The subquery is grouped by their inner operands.
    pub keys: Vec<Tie>,
    /// Conditions that read only the outer row.
    pub outer: Vec<Scalar>,
    /// One inequality between the subquery and the outer row, with the minimum or maximum aggregates on which it is
    /// tested. Only one can be handled this way, because two would have to hold for the same row.
    pub inequality: Option<(Tie, Vec<Aggregate>)>,
    /// Whether other conditions remain that must be tested on individual subquery rows rather than on groups.
    pub needs_rows: bool,
}

impl Correlation {
    /// Classifies the conditions of a join with `query`.
    pub fn of(query: &Rel, conditions: &[Scalar]) -> Self {
        let output = ColumnSet::output(query);
        let defined = ColumnSet::defined(query);
        let mut found = Self::default();
        for condition in conditions {
            if condition.has_subquery() {
                found.needs_rows = true;
                continue;
            }
            if !ColumnSet::of(condition).intersects(&defined) {
                found.outer.push(condition.clone());
                continue;
            }
            match Tie::of(condition, &output, &defined) {
                Some(tie) if equi_sides(&tie.condition).is_some() => found.keys.push(tie),
                Some(tie) if found.inequality.is_none() => {
                    found.inequality = tie.extremes().map(|extremes| (tie, extremes));
                    found.needs_rows |= found.inequality.is_none();
                }
                _ => found.needs_rows = true,
            }
        }
        found
    }
}

/// A call of a built-in aggregate, if there is one whose result has the type of `value`.
pub(super) fn aggregate(name: &str, value: Scalar) -> Option<Aggregate> {
    let resolved = Overloads::builtin(name).aggregate(&[value.data_type().bare()]).ok()?;
    let function = resolved.function;
    let data_type = resolved.result;
    if !data_type.same_type(value.data_type()) {
        return None;
    }
    Some(Aggregate { function, args: vec![value], distinct: false, filter: None, order_by: Vec::new(), data_type })
}
