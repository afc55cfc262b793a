//! Predicate implication, which decides whether a partial index can be used.
//!
//! Conditions on one expression imply another one if their set of values is included in its set ([`crate::conditions`]). All
//! conditions should be in normal form. The test is conservative: an unrecognised form counts as not implied.

use std::cmp::Ordering;
use std::slice::from_ref;

use alluvium_types::{DataType, Datum, ValueSet};

use crate::conditions::Operand;
use crate::logical::scalar::Scalar;
use crate::rewrite::simplify::rejects_null_of;

/// The most pairs of conditions that one proof examines. Nested ANDs and ORs on both sides have exponentially many.
const MAX_STEPS: usize = 10_000;

/// Whether every row that meets all of `known` meets `wanted`.
pub(crate) fn implies(known: &[Scalar], wanted: &Scalar) -> bool {
    Proof { steps: 0 }.implies(known, wanted)
}

struct Proof {
    steps: usize,
}

impl Proof {
    fn implies(&mut self, known: &[Scalar], wanted: &Scalar) -> bool {
        self.steps += 1;
        match wanted {
            // After an interrupt, the next poll of the statement repeats the error.
            _ if self.steps > MAX_STEPS || alluvium_base::supervision::poll().is_err() => false,
            Scalar::Literal { value: Datum::Bool(true), .. } => true,
            _ if known.iter().any(|condition| is_evident(condition, wanted)) => true,
            Scalar::And(terms) => terms.iter().all(|term| self.implies(known, term)),
            _ if is_included(known, wanted) => true,
            Scalar::Or(terms) if terms.iter().any(|term| self.implies(known, term)) => true,
            Scalar::BooleanTest { expr, value: true, negated: false } if self.implies(known, expr) => true,
            _ => known.iter().any(|condition| match condition {
                Scalar::And(terms) => self.implies(terms, wanted),
                Scalar::Or(branches) => branches.iter().all(|branch| self.implies(from_ref(branch), wanted)),
                Scalar::BooleanTest { expr, value: true, negated: false } => self.implies(from_ref(expr), wanted),
                _ => false,
            }),
        }
    }
}

/// Whether one condition implies another whatever their operands are, as `a < b` implies `b >= a` and `a IS NOT NULL`.
fn is_evident(known: &Scalar, wanted: &Scalar) -> bool {
    match (known, wanted) {
        _ if known.same(wanted) => true,
        // The test of a composite value is also false if one of its fields is NULL.
        (_, Scalar::IsNull { expr, negated: true }) => {
            !expr.data_type().is_record() && rejects_null_of(known, &|part| part.same(expr.as_text()))
        }
        (Scalar::Call { function: given, args: own, .. }, Scalar::Call { function: asked, args, .. }) => {
            let Some((found, needed)) = given.comparison().zip(asked.comparison()) else { return false };
            let is_same = |from: usize, to: usize| {
                given.args()[from] == asked.args()[to] && own[from].as_text().same(args[to].as_text())
            };
            [(found, 0), (found.commutator(), 1)].into_iter().any(|(found, first)| {
                let mut orders = [Ordering::Less, Ordering::Equal, Ordering::Greater].into_iter();
                is_same(first, 0)
                    && is_same(1 - first, 1)
                    && orders.all(|order| !found.holds(order) || needed.holds(order))
            })
        }
        _ => false,
    }
}

/// Whether `wanted` restricts a single expression, and holds for all values that `known` allows for it.
fn is_included(known: &[Scalar], wanted: &Scalar) -> bool {
    let Some(written) = Operand::tested_by(wanted) else { return false };
    let holds_for = |operand: Operand<'_>| {
        let mut possible = ValueSet::intersection(known.iter().filter_map(|condition| allowed(operand, condition)));
        if possible == ValueSet::all() {
            return false;
        }
        if operand.data_type.same_type(DataType::BOOL) {
            let members = [Datum::Bool(false), Datum::Bool(true), Datum::Null].into_iter();
            possible = ValueSet::union(members.filter(|value| possible.contains(value)).map(ValueSet::point));
        }
        let needed = operand.restriction(wanted, &Scalar::is_constant).map(|own| operand.constant_set(&own));
        needed.is_some_and(|needed| needed.is_exact && possible.is_subset(&needed.values))
    };
    // An equality names no collation, but can be placed in the order of a known inequality.
    let mut tested = known.iter().filter_map(Operand::tested_by);
    let collated = tested.find(|own| own.collator.is_some() && own.expr.as_text().same(written.expr.as_text()));
    [written.beneath_cast(), Some(written), collated].into_iter().flatten().any(holds_for)
}

/// Returns a set with all values of an operand for which a condition can be true, or `None` if nothing is known.
fn allowed(operand: Operand<'_>, condition: &Scalar) -> Option<ValueSet> {
    match condition {
        Scalar::And(terms) => Some(ValueSet::intersection(terms.iter().filter_map(|term| allowed(operand, term)))),
        Scalar::Or(branches) => {
            branches.iter().map(|branch| allowed(operand, branch)).collect::<Option<Vec<_>>>().map(ValueSet::union)
        }
        _ => Some(operand.constant_set(&operand.restriction(condition, &Scalar::is_constant)?).values),
    }
}
