//! Custom plans: parameters become literals, which constant folding then takes up.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use super::constant_folding::fold;
use crate::binder::Bound;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// Puts values in the places of the statement's parameters.
pub(crate) fn put(bound: &mut Bound, values: &[Datum], eval: &EvalContext) -> Result<()> {
    let types = &bound.parameters;
    let mut put = |part: &mut Scalar| {
        if let Scalar::Parameter { index, data_type } = part {
            let data_type = if data_type.is_unknown() { types[*index] } else { *data_type };
            *part = Scalar::Literal { value: values[*index].clone(), data_type };
        }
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
                fold(&mut choice.condition, eval);
                if let Err(error) = choice.decide(conflict.arbiters.get_or_insert_default()) {
                    decided = Err(error);
                }
            }
        });
    }
    decided
}
