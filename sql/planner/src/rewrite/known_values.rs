//! Custom plans: parameters become literals, and what follows from them is computed before the statement is planned.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use crate::binder::expressions::constant;
use crate::binder::{Bound, fold_cast};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// Puts values in the places of the statement's parameters.
pub(crate) fn put(bound: &mut Bound, values: &[Datum], eval: &EvalContext) -> Result<()> {
    let types = &bound.parameters;
    let mut put = |part: &mut Scalar| match part {
        Scalar::Parameter { index, data_type } => {
            let data_type = if data_type.is_unknown() { types[*index] } else { *data_type };
            *part = Scalar::Literal { value: values[*index].clone(), data_type };
        }
        Scalar::Call { args, .. } if args.iter().any(is_literal) => {
            *part = constant::fold(std::mem::replace(part, Scalar::bool(true)), eval);
        }
        Scalar::Cast { expr, .. } if is_literal(expr) => {
            *part = fold_cast(std::mem::replace(part, Scalar::bool(true)), eval);
        }
        Scalar::And(terms) if terms.iter().any(is_literal) => *part = constant::and(std::mem::take(terms)),
        Scalar::Or(terms) if terms.iter().any(is_literal) => *part = constant::or(std::mem::take(terms)),
        _ => {}
    };
    bound.query.rel.for_each_scalar_deep_mut(&mut |scalar| scalar.rewrite(&mut put));
    let mut decided = Ok(());
    if bound.needs_values {
        bound.query.rel.for_each_rel_mut(&mut |rel| {
            if let Rel::Insert(insert) = rel
                && let Some(conflict) = &mut insert.on_conflict
                && let Some(mut choice) = conflict.choice.take()
            {
                choice.condition.rewrite(&mut put);
                match choice.decide() {
                    Ok(index) => conflict.arbiter = Some(Some(index)),
                    Err(error) => decided = Err(error),
                }
            }
        });
    }
    decided
}

fn is_literal(scalar: &Scalar) -> bool {
    matches!(scalar, Scalar::Literal { .. })
}
