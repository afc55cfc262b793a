//! The radius of a vector search that a threshold on a score implies: `1 - (a <=> b) > x` has the radius `1 - x`.
//!
//! The inequality is solved for the distance, one operator at a time. The predicate is still tested on each row, and the search leaves
//! room for rounding.

use alluvium_types::functions::{Comparison, EvalContext, Overloads};
use alluvium_types::{DataType, Datum};

use super::matcher::{Matcher, is_search_value};
use crate::binder::expressions::constant::fold;
use crate::logical::scalar::Scalar;
use crate::rewrite::simplify::searchable;

/// The maximum number of operators around the distance in a score expression.
const MAX_OPERATORS: usize = 4;
/// The largest constant allowed in a score expression over a vector distance. Its reciprocal is the smallest allowed
/// factor. Beyond these limits, rounding could hide the distance.
const MAX_CONSTANT: f64 = 1e6;
/// A bound is limited to this magnitude before it is scaled, so that it cannot overflow. No distance is as large.
const MAX_BOUND: f64 = 1e100;
/// A bound is widened by this amount before it is scaled, so that it cannot underflow.
const MARGIN: f64 = 1e-18;

/// `score < bound`, or with `is_lower` the opposite. Both sides are of type `float8`.
struct Inequality<'a> {
    score: &'a Scalar,
    bound: Scalar,
    is_lower: bool,
}

/// The greatest value of `distance` that one of the predicates admits.
pub(super) fn implied_radius(matcher: Matcher<'_>, distance: &Scalar, eval: &EvalContext) -> Option<Scalar> {
    let solver = Solver { matcher, eval };
    matcher.predicates.iter().find_map(|predicate| {
        let steps = std::iter::successors(solver.inequality(predicate), |known| solver.without_operator(known));
        let solved = steps.take(MAX_OPERATORS + 1).find(|step| step.score.same(distance))?;
        (!solved.is_lower).then_some(solved.bound)
    })
}

struct Solver<'a> {
    matcher: Matcher<'a>,
    eval: &'a EvalContext,
}

impl Solver<'_> {
    fn inequality<'p>(&self, predicate: &'p Scalar) -> Option<Inequality<'p>> {
        let Scalar::Call { function, args, .. } = predicate else { return None };
        let operator = searchable(function).filter(|operator| *operator != Comparison::Equal)?;
        let (score, bound, is_exchanged) = self.split(args)?;
        Some(Inequality { score, bound, is_lower: operator.is_lower_bound() != is_exchanged })
    }

    /// Solves one step of an inequality: removes the outermost operator of the score expression, and returns the
    /// inequality for its operand.
    fn without_operator<'p>(&self, known: &Inequality<'p>) -> Option<Inequality<'p>> {
        let Scalar::Call { function, args, .. } = known.score else { return None };
        if function.as_routine().is_some() {
            return None;
        }
        let (score, value, is_value_first) = match (function.name(), &args[..]) {
            ("-", [operand]) => (operand, literal(0.0), true),
            _ => self.split(args)?,
        };
        let constant = if let Scalar::Literal { value, .. } = &value { value.as_f64() } else { None };
        if constant.is_some_and(|constant| !(-MAX_CONSTANT..=MAX_CONSTANT).contains(&constant)) {
            return None;
        }
        let factor = constant.filter(|constant| constant.abs() >= MAX_CONSTANT.recip());
        let bound = known.bound.clone();
        let (bound, is_falling) = match (function.name(), is_value_first) {
            ("+", _) => (self.call("-", bound, value)?, false),
            ("-", false) => (self.call("+", bound, value)?, false),
            ("-", true) => (self.call("-", value, bound)?, true),
            ("*", _) => (self.scaled(known, factor?.recip())?, factor? < 0.0),
            ("/", false) => (self.scaled(known, factor?)?, factor? < 0.0),
            _ => return None,
        };
        Some(Inequality { score, bound, is_lower: known.is_lower != is_falling })
    }

    /// Splits two operands into the operand that depends on the row and the other operand, as a `float8`. Also returns
    /// whether the latter comes first.
    fn split<'p>(&self, args: &'p [Scalar]) -> Option<(&'p Scalar, Scalar, bool)> {
        let [left, right] = args else { return None };
        let (score, value, is_value_first) = [(left, right, false), (right, left, true)]
            .into_iter()
            .find(|(_, value, _)| is_search_value(value, self.matcher.own))?;
        let value = match value.data_type() {
            _ if !score.data_type().same_type(DataType::FLOAT8) => return None,
            given if given.same_type(DataType::FLOAT8) => value.clone(),
            given if given.same_type(DataType::FLOAT4) => {
                fold(Scalar::Cast { expr: Box::new(value.clone()), to: DataType::FLOAT8, explicit: false }, self.eval)
            }
            _ => return None,
        };
        Some((score, value, is_value_first))
    }

    /// The bound of an inequality times a factor, as an expression that cannot fail.
    fn scaled(&self, known: &Inequality<'_>, factor: f64) -> Option<Scalar> {
        let limited = |bound: Scalar, limit: f64| {
            let args = vec![bound, literal(limit)];
            fold(Scalar::Extremum { args, greatest: limit < 0.0, data_type: DataType::FLOAT8 }, self.eval)
        };
        let bound = limited(limited(known.bound.clone(), MAX_BOUND), -MAX_BOUND);
        let widened = self.call(if known.is_lower { "-" } else { "+" }, bound, literal(MARGIN))?;
        self.call("*", widened, literal(factor))
    }

    fn call(&self, symbol: &str, left: Scalar, right: Scalar) -> Option<Scalar> {
        let data_type = DataType::FLOAT8;
        let function = Overloads::builtin(symbol).operator(Some(data_type), data_type).ok()?.function;
        Some(fold(Scalar::Call { function, args: vec![left, right], data_type }, self.eval))
    }
}

fn literal(value: f64) -> Scalar {
    Scalar::Literal { value: Datum::Float8(value), data_type: DataType::FLOAT8 }
}
