//! [`LiteralParameters`]: the values of parameters, computed from the literals of a statement.
//!
//! The binder folds `5::numeric` or `to_tsquery('english', 'cat')` to a constant. Over parameters, such an expression would
//! run for each row. It therefore becomes a further parameter, which is computed before the statement starts.

use alluvium_syntax::Shape;
use alluvium_syntax::ast::Literal;
use alluvium_types::functions::{EvalContext, Intrinsic};
use alluvium_types::{BaseType, DataType, Datum, cast, text};
use hashbrown::HashMap;

use super::{for_each_part, is_parameter_from};
use crate::binder::Bound;
use crate::logical::scalar::Scalar;
use crate::statistics::known_values::KnownValues;

/// The maximum memory of the computed values of a statement. They include all intermediate results, which the binder would
/// have dropped, and an idle session keeps those of its unnamed statement.
const MAX_COMPUTED_BYTES: usize = 1 << 20;

/// The way in which the binder reads a literal.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    /// The number of the literal in its shape.
    pub literal: usize,
    pub is_negated: bool,
    pub is_string: bool,
    pub data_type: DataType,
}

impl Reading {
    fn read(&self, shape: &Shape<'_>, eval: &EvalContext) -> Option<Datum> {
        match shape.value(self.literal, self.is_negated)? {
            // The shape fixes the type of an integer, except that a minus sign makes 2147483648 narrower.
            Literal::Integer(number) => match i32::try_from(number) {
                Ok(number) => (self.data_type == DataType::INT4).then_some(Datum::Int4(number)),
                Err(_) => (self.data_type == DataType::INT8).then_some(Datum::Int8(number)),
            },
            Literal::Numeric(written) | Literal::String(written) => text::parse(&written, self.data_type, eval).ok(),
            _ => None,
        }
    }
}

/// The definitions of the parameters that stand for the literals of a shape.
pub struct LiteralParameters {
    /// The number of the client's parameters, which come first.
    client_count: usize,
    /// The next parameters, one for each replaced literal.
    readings: Vec<Reading>,
    /// The further parameters. Each is one call or cast of constants and earlier parameters, but not of the client's.
    computed: Vec<Scalar>,
}

impl LiteralParameters {
    /// Replaces the expressions of `bound` that the binder would have folded by further parameters.
    pub(super) fn new(client_count: usize, readings: Vec<Reading>, bound: &mut Bound) -> Self {
        let mut computed: Vec<Scalar> = Vec::new();
        // The positions in `computed` by the last parameter among their operands. Copies of an expression must stay equal.
        let mut by_operand: HashMap<usize, Vec<usize>> = HashMap::new();
        for_each_part(&mut bound.query.rel, &mut |part| {
            if !would_be_folded(part, client_count) {
                return;
            }
            let mut last = 0;
            part.for_each_child(&mut |operand| {
                if let Scalar::Parameter { index, .. } = operand {
                    last = *index;
                }
            });
            let data_type = part.data_type();
            let similar = by_operand.entry(last).or_default();
            let known = similar.iter().copied().find(|at| computed[*at].same(part));
            let position = known.unwrap_or(computed.len());
            if known.is_none() {
                similar.push(position);
                computed.push(part.clone());
                bound.parameters.push(data_type);
            }
            *part = Scalar::Parameter { index: client_count + readings.len() + position, data_type };
        });
        Self { client_count, readings, computed }
    }

    /// Returns the values of the parameters for a statement of the shape. Returns `None` if a value fails or is NULL,
    /// or if the values are too large. The statement must then be bound as it is written, which gives an error its position
    /// and simplifies a NULL. The places of the client's parameters are filled with NULL.
    pub fn values(&self, shape: &Shape<'_>, eval: &EvalContext) -> Option<Vec<Datum>> {
        let mut values = Vec::with_capacity(self.client_count + self.readings.len() + self.computed.len());
        values.resize(self.client_count, Datum::Null);
        for reading in &self.readings {
            values.push(reading.read(shape, eval)?);
        }
        if !self.computed.is_empty() {
            let eval = &eval.without_code();
            let mut room_bytes = MAX_COMPUTED_BYTES;
            for scalar in &self.computed {
                if matches!(scalar, Scalar::Call { function, .. } if !function.is_quick()) {
                    alluvium_base::supervision::announce_long_work();
                }
                let value = KnownValues { eval, parameters: &values }.of(scalar)?;
                room_bytes = room_bytes.checked_sub(value.heap_bytes())?;
                values.push(value);
            }
        }
        (!values[self.client_count..].iter().any(Datum::is_null)).then_some(values)
    }
}

/// Returns whether a node has a literal's parameter as an operand, and would be a constant with the literal in that place.
fn would_be_folded(scalar: &Scalar, client_count: usize) -> bool {
    let is_parameter = |operand: &Scalar| is_parameter_from(operand, client_count);
    let operands = match scalar {
        // The planner looks through a sort key at the value that it orders.
        Scalar::Call { function, .. } if function.intrinsic() == Some(Intrinsic::SortKey) => return false,
        Scalar::Call { function, args, .. } if function.may_be_folded() => args.as_slice(),
        Scalar::Cast { expr, to, .. } if cast::is_immutable(expr.data_type(), *to) => std::slice::from_ref(&**expr),
        _ => return false,
    };
    // The type of a parameter does not describe the fields of a row.
    scalar.data_type().base != BaseType::Record
        && operands.iter().any(is_parameter)
        && operands.iter().all(|operand| is_parameter(operand) || matches!(operand, Scalar::Literal { .. }))
}
