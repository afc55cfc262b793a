//! Proofs of uniqueness and equality, with the conditions under which they hold.
//!
//! A wrong proof gives a wrong answer, and only for unusual schemas or values. So rewrites, paths and estimates do not read
//! constraints from the catalog or judge types themselves: they ask this module. `sql/tests/planner/proofs.rs` fails if another
//! file of the planner reads the flags of a constraint. Every proof is conservative, and none rests on statistics.
//!
//! | module | proves | unless |
//! |---|---|---|
//! | [`keys`] | columns of a table are unique | the index is invalid, deferrable or partial, a partition lacks it, or the scan includes children |
//! | [`uniqueness`] | a subtree has at most one row for given values | the values are NULL, or are compared outside their family |
//! | [`nulls`] | a column is never NULL | an outer join or a grouping set fills it, or a child may lack the constraint |
//! | [`equality`] | an equality can be decided by hashing, sorting or grouping | its operator converts an operand |
//! | [`equivalence`] | columns equal each other or a constant | the same, or the condition is on the nullable side of a join |
//! | [`expression_values`] | an expression equals a constant or is NULL | its equality is outside a family, or it is volatile |
//! | [`equal_values`] | a predicate has one result for equal values | it can tell 1 from 1.0 |
//! | [`casts`] | a cast is one-to-one, keeps the order, or cannot fail | it depends on the time zone, or has a modifier |
//! | [`implication`] | the rows of a query are in a partial index | the conditions have no recognised form |
//!
//! Collations need no rule of their own. The binder makes a comparison under a nondeterministic collation compare sort keys, which
//! are not columns, so nothing is proved from it. Likewise only built-in operators count as equalities.

pub(crate) mod casts;
pub(crate) mod equal_values;
pub(crate) mod equality;
pub(crate) mod equivalence;
pub(crate) mod expression_values;
pub(crate) mod implication;
pub(crate) mod keys;
pub(crate) mod nulls;
pub(crate) mod uniqueness;
