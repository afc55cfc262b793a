//! Constant folding: `5 IS NULL OR x = 5` is `x = 5`. Literals come from the statement, from the parameters of a custom plan, and
//! from the columns of subqueries. An expression that fails is left for run time, because it may never be reached.

use std::mem::{replace, take};

use alluvium_types::functions::{EvalContext, field_function};
use alluvium_types::{DataType, Datum};

use super::simplify::with_type;
use crate::binder::expressions::constant;
use crate::binder::fold_cast;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// Folds all scalars of a tree, those of its subqueries included.
pub(super) fn fold_tree(rel: &mut Rel, eval: &EvalContext) {
    rel.for_each_rel_mut(&mut |rel| {
        rel.for_each_scalar_mut(&mut |scalar| fold(scalar, eval));
        if let Rel::Filter { predicates, .. } | Rel::Join { on: predicates, .. } = rel {
            predicates.iter_mut().for_each(null_as_false);
        }
    });
}

/// Folds a scalar, but not the queries in it. It keeps its type.
pub(super) fn fold(scalar: &mut Scalar, eval: &EvalContext) {
    let mut may_fold = false;
    scalar.for_each_child_mut(&mut |child| {
        fold(child, eval);
        may_fold |= literal(child).is_some();
    });
    if may_fold {
        *scalar = match evaluate(scalar) {
            Some(value) => Scalar::Literal { value, data_type: scalar.data_type() },
            None if let Some(column) = selected_column(scalar) => column.clone(),
            None => reduce(replace(scalar, Scalar::bool(true)), eval),
        };
    }
}

/// Returns the column that a scalar selects from a row of columns. An inlined function of a table's row has such fields.
fn selected_column(scalar: &Scalar) -> Option<&Scalar> {
    let Scalar::Call { function, args, data_type } = scalar else { return None };
    let [Scalar::Record { fields, .. }, Scalar::Literal { value: Datum::Int4(at), .. }] = args.as_slice() else {
        return None;
    };
    let is_plain = *function == field_function() && fields.iter().all(|field| matches!(field, Scalar::Column { .. }));
    fields.get(*at as usize).filter(|field| is_plain && field.data_type() == *data_type)
}

/// Simplifies a condition in which NULL has the same effect as false.
fn null_as_false(condition: &mut Scalar) {
    match condition {
        Scalar::Literal { value: Datum::Null, .. } => *condition = Scalar::bool(false),
        Scalar::And(terms) => {
            terms.iter_mut().for_each(null_as_false);
            *condition = constant::and(take(terms));
        }
        Scalar::Or(terms) => {
            terms.iter_mut().for_each(null_as_false);
            *condition = constant::or(take(terms));
        }
        _ => {}
    }
}

fn literal(scalar: &Scalar) -> Option<&Datum> {
    if let Scalar::Literal { value, .. } = scalar { Some(value) } else { None }
}

/// The value of a construct that calls no function, if its operands decide it.
fn evaluate(scalar: &Scalar) -> Option<Datum> {
    Some(match scalar {
        Scalar::IsNull { expr, negated } => Datum::Bool(literal(expr)?.is_null() != *negated),
        Scalar::BooleanTest { expr, value, negated } => {
            Datum::Bool((constant::known(expr)? == Some(*value)) != *negated)
        }
        Scalar::Distinct { left, right, negated } => Datum::Bool((literal(left)? == literal(right)?) == *negated),
        Scalar::InList { expr, list, negated } => {
            let value = literal(expr)?;
            let items: Vec<&Datum> = list.iter().map(literal).collect::<Option<_>>()?;
            let is_found = !value.is_null() && items.contains(&value);
            let is_unknown = !is_found && items.iter().any(|item| item.is_null() || value.is_null());
            if is_unknown { Datum::Null } else { Datum::Bool(is_found != *negated) }
        }
        // Only integers, as in LIMIT. Values of other types may be sort keys, or equal without being identical.
        Scalar::Extremum { args, greatest, .. } => {
            let integers = args.iter().map(|arg| literal(arg).filter(|value| value.as_i64().is_some()));
            let values = integers.collect::<Option<Vec<&Datum>>>()?.into_iter();
            let chosen = if *greatest { values.max() } else { values.min() };
            chosen?.clone()
        }
        _ => return None,
    })
}

/// Simplifies a construct with a literal operand.
fn reduce(scalar: Scalar, eval: &EvalContext) -> Scalar {
    let data_type = scalar.data_type();
    let reduced = match scalar {
        Scalar::Call { .. } => constant::fold(scalar, eval),
        Scalar::Cast { .. } => fold_cast(scalar, eval),
        Scalar::Quantified { .. } => quantified(&scalar, eval).unwrap_or(scalar),
        Scalar::And(terms) => constant::and(terms),
        Scalar::Or(terms) => constant::or(terms),
        Scalar::Not(term) => constant::not(*term),
        Scalar::Case { branches, otherwise, .. } => constant::case(branches, otherwise, data_type),
        Scalar::Coalesce { args, .. } => coalesce(args, data_type),
        other => other,
    };
    with_type(reduced, data_type)
}

fn coalesce(mut args: Vec<Scalar>, data_type: DataType) -> Scalar {
    args.retain(|arg| !literal(arg).is_some_and(Datum::is_null));
    if let Some(last) = args.iter().position(|arg| literal(arg).is_some()) {
        args.truncate(last + 1);
    }
    match args.len() {
        0 => Scalar::null(data_type),
        1 => constant::with_subplans(args.remove(0)),
        _ => Scalar::Coalesce { args, data_type },
    }
}

/// The value of ANY or ALL over literals.
fn quantified(scalar: &Scalar, eval: &EvalContext) -> Option<Scalar> {
    let Scalar::Quantified { expr, operator, array, all } = scalar else { return None };
    let (Some(_), Some(Datum::Array(array))) = (literal(expr), literal(array)) else { return None };
    let mut answer = Scalar::bool(*all);
    for value in &array.elements {
        let args = vec![Scalar::clone(expr), Scalar::Literal { value: value.clone(), data_type: array.element }];
        let result = constant::fold(Scalar::Call { function: operator.clone(), args, data_type: DataType::BOOL }, eval);
        match constant::known(&result)? {
            Some(holds) if holds != *all => return Some(result),
            Some(_) => {}
            None => answer = result,
        }
    }
    Some(answer)
}
