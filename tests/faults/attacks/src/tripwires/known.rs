//! The known differences: statements that run the owner's code as the superuser here, and not on PostgreSQL.

use super::wires::Wire;

/// The reason for a difference, if it is known. A wire in a constant never has one.
pub(super) fn reason(statements: &str, wire: &Wire) -> Option<&'static str> {
    // The owner gains nothing by this, because a trigger can run its code in the same statement.
    let is_of_index = wire.site.contains("index expression") || wire.site == "index predicate";
    (!wire.is_constant && is_of_index && statements.starts_with("DELETE "))
        .then_some("DELETE evaluates the expressions and predicates of indexes, to find the entries of its rows")
}
