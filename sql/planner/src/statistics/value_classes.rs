//! Classes of parameter values: the values of one class are served well by one plan.
//!
//! A class fixes the outcome of each condition that reads only parameters, such as `$1 IS NULL`, and its plan may rely on these. Of
//! every estimate that depends on parameters it fixes the order of magnitude, on which only the plan's speed relies.

use std::sync::Arc;

use alluvium_types::functions::{EvalContext, Intrinsic, ValueTest};
use alluvium_types::{DataType, Datum, cast};
use smallvec::SmallVec;

use super::known_values::KnownValues;
use super::range::RangeEnd;
use super::variable::Variable;
use crate::Planner;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::proofs::casts::estimated_column;
use crate::rewrite::simplify::equality;
use crate::stored::BoundIndex;

/// The estimates for parameter values that share a plan differ by less than this factor.
pub const CLASS_RATIO: f64 = 4.0;
/// The row estimate below which all values fall into one class.
const FEW_ROWS: f64 = 16.0;
/// The maximum number of conditions, and of measures, that are computed at each execution. Any further ones do not
/// affect the class.
const MAX_TESTS: usize = 64;

/// The identifier of a class of parameter values for which a statement uses the same plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueClass {
    /// The result of each condition, or `None` if its evaluation failed.
    outcomes: Vec<Option<Datum>>,
    levels: SmallVec<u8, 16>,
}

/// Assigns a statement's parameter values to a class of values that share one plan. This is much faster than planning.
#[derive(Debug, Default)]
pub struct ValueClassifier {
    /// Boolean expressions of parameters alone.
    conditions: Vec<Scalar>,
    measures: Vec<Measure>,
    /// The parameters in conditions and limits. A NULL removes parts of a custom plan.
    tested_parameters: Vec<usize>,
}

/// A property of the parameter values that affects the choice of plan.
#[derive(Debug)]
enum Measure {
    /// The number of rows that satisfy a predicate. The last field is the position of the tested column or expression
    /// among its operands.
    Restriction(Variable, Box<Scalar>, usize),
    /// The number of rows within all bounds of a range. Each predicate comes with the variable's position in it.
    Range(Variable, Vec<(Scalar, usize)>),
    /// LIMIT or OFFSET.
    Count(Scalar),
    /// The elements of an array.
    Length(Scalar),
    /// The rows of `generate_series` with these arguments.
    Series(Vec<Scalar>),
    /// Whether a pattern has a fixed beginning or is a fixed text, which an index can search for.
    Prefix(ValueTest, Scalar),
    /// Which of the constants in partial index predicates a value equals.
    OneOf(Scalar, Vec<Datum>),
}

impl Measure {
    fn level(&self, known: KnownValues<'_>) -> Option<u8> {
        let rows = match self {
            Self::Restriction(variable, predicate, side) => {
                variable.rows * variable.selectivity(predicate, *side, known)?
            }
            Self::Range(variable, ends) => {
                let ends = ends.iter().map(|(predicate, side)| RangeEnd::of(predicate, *side));
                variable.rows * variable.within(&ends.collect::<Option<SmallVec<_, 2>>>()?, known)?
            }
            Self::Count(count) => known.of(count)?.as_f64()?,
            Self::Length(array) => known.array_length(array),
            Self::Series(args) => known.series_rows(args)?,
            Self::Prefix(test, pattern) => {
                let values = test.values(&known.of(pattern)?, pattern.data_type(), known.eval);
                return Some(u8::from(!values.has_all_values()) + u8::from(values.points().is_some()));
            }
            Self::OneOf(value, constants) => {
                let value = known.of(value)?;
                return u8::try_from(constants.iter().position(|constant| *constant == value)?).ok();
            }
        };
        Some((rows / FEW_ROWS).max(1.0).log(CLASS_RATIO).ceil() as u8)
    }
}

impl ValueClassifier {
    /// Returns the class of these parameter values. All values of a class share one plan.
    pub fn classify(&self, values: &[Datum], eval: &EvalContext) -> ValueClass {
        let eval = &eval.without_effects();
        let known = KnownValues { eval, parameters: values };
        let nulls = self.tested_parameters.iter().map(|index| u8::from(values[*index].is_null()));
        ValueClass {
            outcomes: self.conditions.iter().map(|condition| known.of(condition)).collect(),
            levels: self.measures.iter().map(|measure| measure.level(known).unwrap_or(u8::MAX)).chain(nulls).collect(),
        }
    }

    /// Returns whether all parameter values would get the generic plan.
    pub fn is_trivial(&self) -> bool {
        self.conditions.is_empty() && self.measures.is_empty()
    }

    /// Whether some values may select many more rows than the generic plan expects.
    pub fn has_large_classes(&self) -> bool {
        self.measures.iter().any(|measure| match measure {
            Measure::Restriction(variable, predicate, _) if tests_equality(predicate) => {
                let most = variable.with_common_values().map_or(0.0, |statistics| statistics.common[0].1);
                most > CLASS_RATIO * variable.equal_to_unknown().max(FEW_ROWS / variable.rows)
            }
            Measure::Prefix(..) | Measure::OneOf(..) => false,
            _ => true,
        })
    }

    /// Replaces the conditions that depend only on parameters by their results for the given class of parameter values.
    pub(crate) fn decide_conditions(&self, class: &ValueClass, rel: &mut Rel) {
        let mut decide = |part: &mut Scalar| {
            let at = self.conditions.iter().position(|condition| condition.same(part));
            if let Some(value) = at.and_then(|at| class.outcomes[at].clone()) {
                *part = Scalar::Literal { value, data_type: DataType::BOOL };
            }
        };
        rel.for_each_scalar_deep_mut(&mut |scalar| scalar.rewrite(&mut decide));
    }

    /// Adds the conditions and the parameters within an expression.
    fn add_parts(&mut self, scalar: &Scalar) {
        if scalar.data_type() == DataType::BOOL && is_decidable(scalar) {
            let is_new = !self.conditions.iter().any(|known| known.same(scalar));
            if is_new && has_parameter(scalar) && self.conditions.len() < MAX_TESTS {
                self.conditions.push(scalar.clone());
            }
        } else if let Scalar::Parameter { index, data_type } = scalar {
            self.tested_parameters.push(*index);
            self.measures.extend(data_type.array.then(|| Measure::Length(scalar.clone())));
        } else {
            scalar.for_each_child(&mut |child| self.add_parts(child));
        }
    }
}

impl Planner<'_> {
    /// Builds the classifier that decides which parameter values of a rewritten statement share a plan. Returns `None`
    /// if there are no parameters, or if planning assumes values for them.
    pub(crate) fn value_classifier(&self, rel: &mut Rel) -> Option<Arc<ValueClassifier>> {
        if self.parameters.is_empty() || !self.typical_values.is_empty() {
            return None;
        }
        let mut classifier = ValueClassifier::default();
        rel.for_each_rel_mut(&mut |rel| {
            let measures = &mut classifier.measures;
            match &*rel {
                Rel::Filter { predicates, .. } | Rel::Join { on: predicates, .. } => self.measure(predicates, measures),
                Rel::Limit { limit, offset, .. } => {
                    let counts = limit.iter().chain(offset).filter(|count| has_parameter(count));
                    measures.extend(counts.cloned().map(Measure::Count));
                }
                Rel::Function { function, args, .. } => {
                    let is_series = function.intrinsic() == Some(Intrinsic::Series) && args.iter().any(has_parameter);
                    measures.extend(is_series.then(|| Measure::Series(args.clone())));
                }
                Rel::Sort { .. } => {}
                _ => return,
            }
            rel.for_each_scalar(&mut |scalar| classifier.add_parts(scalar));
        });
        classifier.measures.truncate(MAX_TESTS);
        Some(Arc::new(classifier))
    }

    /// Adds to `measures` the properties of parameter values that affect the plan for a conjunction of predicates.
    fn measure(&self, predicates: &[Scalar], measures: &mut Vec<Measure>) {
        let (ranges, others) = self.group_ranges(predicates);
        for ends in ranges.iter().filter(|ends| ends.iter().any(|end| has_parameter(end.predicate))) {
            if let Some(variable) = self.variable(ends[0].operand).filter(|found| found.statistics().is_some()) {
                let ends = ends.iter().map(|end| (end.predicate.clone(), end.side)).collect();
                measures.push(Measure::Range(variable, ends));
            }
        }
        for predicate in others.into_iter().filter(|predicate| has_parameter(predicate)) {
            match predicate {
                Scalar::And(terms) => self.measure(terms, measures),
                Scalar::Or(_) | Scalar::Not(_) | Scalar::BooleanTest { .. } => {
                    predicate.for_each_child(&mut |term| self.measure(std::slice::from_ref(term), measures));
                }
                _ => self.measure_restriction(predicate, measures),
            }
        }
    }

    fn measure_restriction(&self, predicate: &Scalar, measures: &mut Vec<Measure>) {
        if let Scalar::Call { function, args, .. } = predicate
            && let Some(test) = function.value_test(0).filter(|test| test.is_pattern())
        {
            measures.push(Measure::Prefix(test, args[1].clone()));
        }
        if let Some((left, right)) = equality(predicate) {
            measures.extend(self.measure_for_partial_indexes(left, right));
            measures.extend(self.measure_for_partial_indexes(right, left));
        }
        let Some((variable, side)) = self.restricted_variable(predicate) else { return };
        let tests_element = side == 1 && matches!(predicate, Scalar::Quantified { .. });
        let used = if tests_equality(predicate) && !tests_element {
            variable.with_common_values()
        } else {
            variable.statistics()
        };
        if used.is_some() {
            measures.push(Measure::Restriction(variable, Box::new(predicate.clone()), side));
        }
    }

    fn measure_for_partial_indexes(&self, operand: &Scalar, value: &Scalar) -> Option<Measure> {
        let (table, position) = self.columns.table_column(estimated_column(operand)?.0)?;
        let mut constants = Vec::new();
        for index in &table.indexes {
            if index.predicate.as_ref().is_some_and(|condition| condition.reads(position)) {
                let bound = BoundIndex::of(index, table, &self.context.eval).ok()?;
                add_constants(bound.predicate.as_ref()?, &mut constants);
            }
        }
        (!constants.is_empty()).then(|| Measure::OneOf(value.clone(), constants))
    }
}

fn add_constants(scalar: &Scalar, constants: &mut Vec<Datum>) {
    match scalar {
        Scalar::Literal { value: Datum::Array(array), .. } => constants.extend(array.elements.iter().cloned()),
        Scalar::Literal { value, .. } => constants.push(value.clone()),
        _ => scalar.for_each_child(&mut |child| add_constants(child, constants)),
    }
}

fn has_parameter(scalar: &Scalar) -> bool {
    scalar.any(&|part| matches!(part, Scalar::Parameter { .. }))
}

fn tests_equality(predicate: &Scalar) -> bool {
    equality(predicate).is_some() || matches!(predicate, Scalar::InList { .. } | Scalar::Quantified { .. })
}

/// Whether [`KnownValues::of`] gives the value that an expression has throughout an execution.
fn is_decidable(scalar: &Scalar) -> bool {
    !scalar.any(&|part| match part {
        Scalar::Call { function, .. } => !function.may_be_folded(),
        Scalar::Cast { expr, to, .. } => !cast::is_immutable(expr.data_type(), *to),
        Scalar::Literal { .. } | Scalar::Parameter { .. } | Scalar::IsNull { .. } | Scalar::Coalesce { .. } => false,
        _ => true,
    })
}
