//! Predicate implication, which decides whether a partial index can be used.
//!
//! The test is conservative: an unrecognised form counts as not implied.

use alluvium_types::functions::Comparison;
use alluvium_types::{BaseType, DataType, Datum};

use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;
use crate::rewrite::simplify::{rejects_null, searchable};

/// Whether every row that meets all of `known` meets `wanted`.
pub(crate) fn implies(known: &[Scalar], wanted: &Scalar) -> bool {
    match wanted {
        // The next poll of the statement repeats the error.
        _ if alluvium_base::supervision::poll().is_err() => false,
        Scalar::Literal { value: Datum::Bool(true), .. } => true,
        Scalar::And(terms) => terms.iter().all(|term| implies(known, term)),
        _ if known.iter().any(|predicate| one_implies(predicate, wanted)) => true,
        Scalar::Or(terms) => terms.iter().any(|term| implies(known, term)),
        _ => false,
    }
}

/// Converts `= ANY (ARRAY[…])` or `<> ALL (ARRAY[…])` over constants to the equivalent IN list. Dumps write IN lists in
/// the array form.
fn as_list(predicate: &Scalar) -> Option<Scalar> {
    let Scalar::Quantified { expr, operator, array, all } = predicate else { return None };
    let Scalar::ArrayLiteral { elements, .. } = &**array else { return None };
    let is_text =
        |scalar: &Scalar| [DataType::TEXT, DataType::VARCHAR].iter().any(|text| scalar.data_type().same_type(*text));
    let expr = match &**expr {
        Scalar::Cast { expr: inner, to, .. } if *to == DataType::TEXT && is_text(inner) => &**inner,
        other => other,
    };
    let constant = |element: &Scalar| {
        let fits = element.data_type().same_type(expr.data_type()) || is_text(element) && is_text(expr);
        let value = literal(element).filter(|_| fits)?.clone();
        Some(Scalar::Literal { value, data_type: expr.data_type().bare() })
    };
    let list = elements.iter().map(constant).collect::<Option<_>>()?;
    let comparison = if *all { Comparison::NotEqual } else { Comparison::Equal };
    (operator.comparison() == Some(comparison)).then(|| Scalar::InList {
        expr: Box::new(expr.clone()),
        list,
        negated: *all,
    })
}

fn one_implies(known: &Scalar, wanted: &Scalar) -> bool {
    if alluvium_base::supervision::poll().is_err() {
        return false;
    }
    let known_list = as_list(known);
    let wanted_list = as_list(wanted);
    let known = known_list.as_ref().unwrap_or(known);
    let wanted = wanted_list.as_ref().unwrap_or(wanted);
    if known.same(wanted) {
        return true;
    }
    match (known, wanted) {
        (Scalar::And(terms), _) => return terms.iter().any(|term| one_implies(term, wanted)),
        (Scalar::Or(terms), _) => return terms.iter().all(|term| one_implies(term, wanted)),
        // `a = true` and `a` are the same.
        (Scalar::BooleanTest { expr, value: true, negated: false }, _) => return expr.same(wanted),
        (_, Scalar::BooleanTest { expr, value: true, negated: false }) => return expr.same(known),
        (_, Scalar::IsNull { expr, negated: true }) => {
            // The test of a composite value is also false if one of its fields is NULL.
            let is_composite = expr.data_type().base == BaseType::Record && !expr.data_type().array;
            return !is_composite
                && matches!(&**expr, Scalar::Column { .. })
                && rejects_null(known, &ColumnSet::of(expr));
        }
        _ => {}
    }
    let Some((operator, column, Scalar::Literal { value: bound, .. })) = comparison(wanted) else {
        return match wanted {
            Scalar::InList { expr, list, negated: false } => values_of(known, expr).is_some_and(|values| {
                let listed =
                    |value: &Datum| list.iter().any(|item| literal(item).is_some_and(|item| equal(item, value)));
                values.iter().all(|value| listed(value))
            }),
            _ => false,
        };
    };
    if bound.is_null() {
        return false;
    }
    let within = |operator: Comparison, value: &Datum| operator.holds(value.compare(bound));
    if let Some(values) = values_of(known, column) {
        return values.iter().all(|value| !value.is_null() && alike(value, bound) && within(operator, value));
    }
    let Some((found, same, Scalar::Literal { value, .. })) = comparison(known) else { return false };
    if !same.same(column) || value.is_null() || !alike(value, bound) {
        return false;
    }
    // `a < 5` implies `a < 5` and `a < 6`; `a <= 5` implies `a < 6`, and `a <= 5`.
    match found {
        Comparison::Less if operator.is_upper_bound() => within(Comparison::LessOrEqual, value),
        Comparison::Greater if operator.is_lower_bound() => within(Comparison::GreaterOrEqual, value),
        Comparison::LessOrEqual if operator.is_upper_bound() => within(operator, value),
        Comparison::GreaterOrEqual if operator.is_lower_bound() => within(operator, value),
        _ => false,
    }
}

/// Operator, operand and literal of a comparison, with the operand moved to the left. The operand may be any expression.
fn comparison(predicate: &Scalar) -> Option<(Comparison, &Scalar, &Scalar)> {
    let Scalar::Call { function, args, .. } = predicate else { return None };
    let operator = searchable(function)?;
    match args.as_slice() {
        [operand, value @ Scalar::Literal { .. }] => Some((operator, operand, value)),
        [value @ Scalar::Literal { .. }, operand] => Some((operator.commutator(), operand, value)),
        _ => None,
    }
}

/// The values that a predicate allows for an expression, when it lists them.
fn values_of<'a>(predicate: &'a Scalar, expr: &Scalar) -> Option<Vec<&'a Datum>> {
    match predicate {
        Scalar::InList { expr: listed, list, negated: false } if listed.same(expr) => {
            list.iter().map(literal).collect()
        }
        _ => match comparison(predicate)? {
            (Comparison::Equal, column, value) if column.same(expr) => literal(value).map(|value| vec![value]),
            _ => None,
        },
    }
}

fn literal(scalar: &Scalar) -> Option<&Datum> {
    match scalar {
        Scalar::Literal { value, .. } => Some(value),
        _ => None,
    }
}

/// Whether two values are of one type, so that they can be compared.
fn alike(a: &Datum, b: &Datum) -> bool {
    std::mem::discriminant(a) == std::mem::discriminant(b)
}

fn equal(a: &Datum, b: &Datum) -> bool {
    !a.is_null() && alike(a, b) && a.compare(b).is_eq()
}
