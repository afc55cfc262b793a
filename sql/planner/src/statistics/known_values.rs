//! [`KnownValues`]: the evaluation of expressions for estimates. It runs only built-in functions, and an error means "unknown".

use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, Parts, cast};

use crate::Planner;
use crate::logical::scalar::Scalar;

/// The assumed number of elements in an unknown array.
const UNKNOWN_ELEMENTS: f64 = 10.0;

/// The context and parameter values with which estimates evaluate expressions that read no row.
#[derive(Clone, Copy)]
pub(crate) struct KnownValues<'a> {
    /// An evaluation context without side effects, from [`EvalContext::without_effects`].
    pub eval: &'a EvalContext,
    /// The parameter values. The slice is empty for a generic plan.
    pub parameters: &'a [Datum],
}

impl KnownValues<'_> {
    /// Evaluates an expression for an estimate. Returns `None` if its value is not known.
    pub fn of(self, scalar: &Scalar) -> Option<Datum> {
        match scalar {
            Scalar::Literal { value, .. } => Some(value.clone()),
            // The type of this use was decided by a later one, so functions would be told a wrong type.
            Scalar::Parameter { data_type, .. } if data_type.is_unknown() => None,
            Scalar::Parameter { index, .. } => self.parameters.get(*index).cloned(),
            Scalar::Cast { expr, to, explicit } => match self.of(expr)? {
                Datum::Null => Some(Datum::Null),
                value => cast::cast(&value, expr.data_type(), *to, *explicit, self.eval).ok(),
            },
            Scalar::Call { function, args, .. } if function.may_run_apart() => {
                let values = self.of_all(args)?;
                if function.is_strict() && values.iter().any(Datum::is_null) {
                    return Some(Datum::Null);
                }
                let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
                function.call(self.eval, &values, &types).ok()
            }
            Scalar::IsNull { expr, negated } => {
                let value = match expr.as_ref() {
                    Scalar::Parameter { index, .. } => self.parameters.get(*index)?.clone(),
                    other => self.of(other)?,
                };
                (!matches!(value, Datum::Record(_))).then_some(Datum::Bool(value.is_null() != *negated))
            }
            Scalar::Coalesce { args, .. } => {
                let mut values = args.iter().map(|arg| self.of(arg));
                values.find(|value| !matches!(value, Some(Datum::Null))).unwrap_or(Some(Datum::Null))
            }
            Scalar::Extremum { args, greatest, .. } => {
                let values = self.of_all(args)?.into_iter().filter(|value| !value.is_null());
                // Of equal values, the first is the result.
                Some(values.min_by(|a, b| if *greatest { b.cmp(a) } else { a.cmp(b) }).unwrap_or_default())
            }
            Scalar::ArrayLiteral { elements, data_type } if !elements.first()?.data_type().array => {
                Some(Parts::of(self.of_all(elements)?).ok()?.into_list(data_type.element()?))
            }
            _ => None,
        }
    }

    /// The values of some scalars, if all are known.
    pub fn of_all(self, scalars: &[Scalar]) -> Option<Vec<Datum>> {
        scalars.iter().map(|scalar| self.of(scalar)).collect()
    }

    /// About how many elements an array has.
    pub fn array_length(self, array: &Scalar) -> f64 {
        match array {
            Scalar::ArrayLiteral { elements, .. } => elements.len() as f64,
            Scalar::Cast { expr, .. } if expr.data_type().array => self.array_length(expr),
            array => match self.of(array) {
                Some(Datum::Array(array)) => array.elements.len() as f64,
                _ => UNKNOWN_ELEMENTS,
            },
        }
    }
}

impl Planner<'_> {
    pub(super) fn known_values(&self) -> KnownValues<'_> {
        KnownValues { eval: &self.estimate_eval, parameters: &self.typical_values }
    }

    /// The value of a scalar, for estimates only. A stable function or a parameter may have another one when the plan runs.
    pub(crate) fn known_value(&self, scalar: &Scalar) -> Option<Datum> {
        self.known_values().of(scalar)
    }

    /// About how many elements an array has.
    pub(crate) fn array_length(&self, array: &Scalar) -> f64 {
        self.known_values().array_length(array)
    }
}
