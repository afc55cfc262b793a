//! Predicate simplification: substitution, OR factoring, and the test for NULL rejection.

use alluvium_types::functions::{Comparison, FunctionRef};
use alluvium_types::{DataType, Datum};

use super::fallible::node_may_fail;
use crate::binder::expressions::constant;
use crate::conditions::{comparison, normal_form};
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{ColumnId, Scalar};

/// Replaces columns by what defines them.
pub(crate) fn substitute(scalar: &mut Scalar, definitions: &[(ColumnId, Scalar)]) {
    if definitions.is_empty() {
        return;
    }
    scalar.rewrite(&mut |part| {
        if let Scalar::Column { id, .. } = part
            && let Some((_, definition)) = definitions.iter().find(|(column, _)| column == id)
        {
            *part = definition.clone();
        }
    });
}

/// Gives an expression the declared type of the expression that it replaces. Both types must have the same
/// representation. Casts and functions such as `pg_typeof` read the declared type of their operand, so it must not
/// change.
pub(crate) fn with_type(scalar: Scalar, data_type: DataType) -> Scalar {
    let has_type = DataType { modifier: data_type.modifier, ..scalar.data_type() } == data_type;
    match scalar {
        _ if has_type || data_type.is_unknown() => scalar,
        Scalar::Literal { value, .. } => Scalar::Literal { value, data_type },
        // Unlike a cast, this converts nothing.
        other => Scalar::Coalesce { args: vec![other], data_type },
    }
}

/// Whether [`substitute`] keeps an expression small: repeated uses of definitions may add [`Scalar::MAX_COPIED_SIZE`] nodes.
pub(crate) fn may_substitute(scalar: &Scalar, definitions: &[(ColumnId, Scalar)]) -> bool {
    let mut used = Vec::new();
    let mut repeated_size = 0;
    scalar.for_each_column(&mut |id| {
        if repeated_size <= Scalar::MAX_COPIED_SIZE
            && let Some((_, definition)) = definitions.iter().find(|(column, _)| *column == id)
        {
            if used.contains(&id) { repeated_size += definition.size() - 1 } else { used.push(id) }
        }
    });
    let replacements = definitions.iter().filter(|(id, _)| used.contains(id)).map(|(_, definition)| definition);
    repeated_size <= Scalar::MAX_COPIED_SIZE && scalar.stays_shallow_with(replacements)
}

/// Brings a predicate into its normal form, flattens ANDs, and takes out of an OR what all its branches demand: `(a AND b) OR (a AND c)` is
/// `a AND (b OR c)`. Without it a join condition inside each branch (TPC-H 19) is not seen.
pub(crate) fn conjuncts(predicate: Scalar, into: &mut Vec<Scalar>) {
    add_conjuncts(normal_form(predicate), into);
}

fn add_conjuncts(predicate: Scalar, into: &mut Vec<Scalar>) {
    match predicate {
        Scalar::And(terms) => terms.into_iter().for_each(|term| add_conjuncts(term, into)),
        Scalar::Or(branches) => {
            let mut branches: Vec<Vec<Scalar>> = branches
                .into_iter()
                .map(|branch| match branch {
                    Scalar::And(terms) => terms,
                    term => vec![term],
                })
                .collect();
            let common: Vec<Scalar> = branches[0]
                .iter()
                .filter(|term| branches[1..].iter().all(|branch| branch.iter().any(|other| other.same(term))))
                .cloned()
                .collect();
            if common.is_empty() {
                into.push(Scalar::Or(branches.into_iter().map(constant::and).collect()));
                return;
            }
            for branch in &mut branches {
                branch.retain(|term| !common.iter().any(|shared| shared.same(term)));
            }
            into.extend(common);
            match constant::or(branches.into_iter().map(constant::and).collect()) {
                Scalar::Literal { value: Datum::Bool(true), .. } => {}
                rest => into.push(rest),
            }
        }
        Scalar::Literal { value: Datum::Bool(true), .. } => {}
        other => into.push(other),
    }
}

/// Single-relation predicates implied by an OR: `(a = 1 AND b = 2) OR (a = 3 AND b = 4)` implies `a = 1 OR a = 3`. The
/// OR itself stays. Terms that may fail are left out, because a term on the other columns may be their guard.
pub(crate) fn implied_by_or(predicate: &Scalar, columns: &ColumnSet) -> Option<Scalar> {
    implied_by_terms(predicate, columns, |term| !term.any(&node_may_fail))
}

/// Derives a predicate from an OR like [`implied_by_or`], using only the terms for which `may_use` holds.
pub(super) fn implied_by_terms(
    predicate: &Scalar,
    columns: &ColumnSet,
    may_use: fn(&Scalar) -> bool,
) -> Option<Scalar> {
    let Scalar::Or(branches) = predicate else { return None };
    let mut implied = Vec::with_capacity(branches.len());
    for branch in branches {
        let terms = match branch {
            Scalar::And(terms) => terms.as_slice(),
            term => std::slice::from_ref(term),
        };
        let consequence = |term: &Scalar| {
            let used = ColumnSet::of(term);
            let is_own = !used.is_empty() && used.is_subset(columns) && !term.has_subquery() && !term.is_volatile();
            if is_own && may_use(term) { Some(term.clone()) } else { implied_by_terms(term, columns, may_use) }
        };
        let own: Vec<Scalar> = terms.iter().filter_map(consequence).collect();
        if own.is_empty() {
            return None;
        }
        implied.push(constant::and(own));
    }
    Some(constant::or(implied))
}

/// Whether a predicate is not true when all these columns are NULL: then an outer join that fills them
/// with NULL is an inner one.
pub(crate) fn rejects_null(predicate: &Scalar, columns: &ColumnSet) -> bool {
    rejects_null_of(predicate, &|part| matches!(part, Scalar::Column { id, .. } if columns.contains(*id)))
}

/// Whether a predicate is not true when all of its parts that `is_null` accepts are NULL.
pub(crate) fn rejects_null_of(predicate: &Scalar, is_null: &impl Fn(&Scalar) -> bool) -> bool {
    match predicate {
        Scalar::And(terms) => terms.iter().any(|term| rejects_null_of(term, is_null)),
        Scalar::Or(terms) => terms.iter().all(|term| rejects_null_of(term, is_null)),
        Scalar::Not(inner) => null_with_parts(inner, is_null),
        Scalar::IsNull { expr, negated: true } => null_with_parts(expr, is_null),
        Scalar::BooleanTest { expr, negated: false, .. } => null_with_parts(expr, is_null),
        Scalar::Literal { value: Datum::Null | Datum::Bool(false), .. } => true,
        // Never true, but false rather than NULL over an empty array: its negation rejects nothing.
        Scalar::Quantified { expr, operator, all: false, .. } => operator.is_strict() && null_with_parts(expr, is_null),
        other => null_with_parts(other, is_null),
    }
}

/// Whether a scalar is NULL when all these columns are.
pub(crate) fn null_with(scalar: &Scalar, columns: &ColumnSet) -> bool {
    null_with_parts(scalar, &|part| matches!(part, Scalar::Column { id, .. } if columns.contains(*id)))
}

fn null_with_parts(scalar: &Scalar, is_null: &impl Fn(&Scalar) -> bool) -> bool {
    match scalar {
        _ if is_null(scalar) => true,
        Scalar::Call { function, args, .. } => {
            function.is_strict() && args.iter().any(|arg| null_with_parts(arg, is_null))
        }
        Scalar::Cast { expr, .. } | Scalar::Not(expr) => null_with_parts(expr, is_null),
        Scalar::InList { expr, .. } => null_with_parts(expr, is_null),
        Scalar::Literal { value, .. } => value.is_null(),
        Scalar::And(terms) | Scalar::Or(terms) | Scalar::Coalesce { args: terms, .. } => {
            terms.iter().all(|term| null_with_parts(term, is_null))
        }
        _ => false,
    }
}

/// `left = right`, when the predicate is an equality.
pub(crate) fn equality(predicate: &Scalar) -> Option<(&Scalar, &Scalar)> {
    match predicate {
        Scalar::Call { function, args, .. } if function.is_equality() => Some((&args[0], &args[1])),
        _ => None,
    }
}

/// Returns the comparison that a function implements, if the comparison selects a range of values.
pub(crate) fn searchable(function: &FunctionRef) -> Option<Comparison> {
    comparison(function).filter(|comparison| *comparison != Comparison::NotEqual)
}
