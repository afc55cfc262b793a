//! Guards for a correlated subquery that becomes a join.
//!
//! A join reads all rows of the subquery's tables, while the subquery reads only those that belong to an outer row. So expressions
//! that may fail leave the subquery. They become one condition of the join, which tests the correlation first:
//!
//! ```text
//! 6 IN (SELECT v::int FROM b WHERE b.k = a.k)
//! SEMI JOIN b ON b.k = a.k AND CASE WHEN (b.k = a.k) IS NOT TRUE THEN false ELSE 6 = v::int END
//! ```
//!
//! That condition reads both sides, so no later pass moves it into the scan or makes it the key of a hash table.
//!
//! An uncorrelated NOT IN can itself be a guard. PostgreSQL tests it in the scan, before any dearer condition, while an anti join would
//! come after them all. So it stays a subquery if such a condition may fail: see [`TestedColumns`].

use alluvium_types::DataType;

use super::condition_order::order;
use super::fallible::{node_may_fail, tree_may_fail};
use super::simplify::{may_substitute, substitute};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, SubqueryKind};
use crate::plan::JoinKind;

/// Takes the expressions that may fail out of a query, and returns all conditions of the join. `ties` are the conditions on the outer
/// row that the query had, and `comparisons` are the equalities of IN, with the query's column on the right.
///
/// `None` if an expression cannot be guarded. The query is then unusable.
pub(super) fn guarded_conditions(
    query: &mut Rel,
    mut ties: Vec<Scalar>,
    comparisons: Vec<Scalar>,
) -> Option<Vec<Scalar>> {
    let mut lifted = Lifted::default();
    lifted.take_from(query)?;
    ties.iter_mut().try_for_each(|tie| lifted.expand(tie))?;
    // Such a tie is evaluated for all rows. That is right only if no other condition could have kept a row from it.
    if ties.iter().any(may_fail) && ties.len() + lifted.conditions.len() > 1 {
        return None;
    }
    let mut on = ties.clone();
    let mut guarded = std::mem::take(&mut lifted.conditions);
    order(&mut guarded);
    for mut comparison in comparisons {
        lifted.expand(&mut comparison)?;
        match &comparison {
            // The left operand is evaluated for every outer row in any case.
            Scalar::Call { args, .. } if !may_fail(&args[1]) => on.push(comparison),
            _ => guarded.push(comparison),
        }
    }
    if let Some(last) = guarded.pop() {
        // Unlike AND, this also stops at a condition that is NULL.
        let rejects = |condition: Scalar| {
            (Scalar::BooleanTest { expr: Box::new(condition), value: true, negated: true }, Scalar::bool(false))
        };
        let branches: Vec<_> = ties.into_iter().chain(guarded).map(rejects).collect();
        debug_assert!(!branches.is_empty(), "a correlated query has a tie");
        on.push(Scalar::Case { branches, otherwise: Some(Box::new(last)), data_type: DataType::BOOL });
    }
    Some(on)
}

/// The expressions pulled out of a subquery that becomes a join. They read only columns that the subquery still
/// outputs.
#[derive(Default)]
struct Lifted {
    conditions: Vec<Scalar>,
    definitions: Vec<(ColumnId, Scalar)>,
}

impl Lifted {
    fn take_from(&mut self, rel: &mut Rel) -> Option<()> {
        match rel {
            Rel::Filter { input, predicates } => {
                self.take_from(input)?;
                self.take_conditions(predicates)?;
            }
            Rel::Join { kind: JoinKind::Inner, left, right, on } if !reads_left(left, right) => {
                self.take_from(left)?;
                self.take_from(right)?;
                self.take_conditions(on)?;
            }
            Rel::Map { input, exprs } => {
                self.take_from(input)?;
                exprs.iter_mut().try_for_each(|(_, expr)| self.expand(expr))?;
                self.definitions.extend(exprs.extract_if(.., |(_, expr)| may_fail(expr)));
                rel.skip_if_empty();
            }
            // The order of the rows does not matter to IN and EXISTS.
            Rel::Sort { input, .. } => {
                *rel = input.take();
                self.take_from(rel)?;
            }
            other if tree_may_fail(other) => return None,
            _ => {}
        }
        Some(())
    }

    fn take_conditions(&mut self, conditions: &mut Vec<Scalar>) -> Option<()> {
        conditions.iter_mut().try_for_each(|condition| self.expand(condition))?;
        self.conditions.extend(conditions.extract_if(.., |condition| may_fail(condition)));
        Some(())
    }

    /// Replaces the columns that have been taken out by their definitions. `None` if the scalar would become too large.
    fn expand(&self, scalar: &mut Scalar) -> Option<()> {
        may_substitute(scalar, &self.definitions).then(|| substitute(scalar, &self.definitions))
    }
}

/// The columns that the conditions of a statement read, directly or through the definitions of other columns.
#[derive(Default)]
pub(super) struct TestedColumns {
    all: ColumnSet,
    /// The columns whose values may make a condition raise an error.
    pub fallibly: ColumnSet,
}

impl TestedColumns {
    /// Adds the conditions of a tree and of its subqueries. Readers are visited before the operators that they read.
    pub fn add(&mut self, rel: &Rel) {
        match rel {
            Rel::Filter { predicates, .. } | Rel::Join { on: predicates, .. } => {
                predicates.iter().for_each(|condition| self.add_condition(condition));
            }
            Rel::Map { exprs, .. } | Rel::Aggregate { keys: exprs, .. } => {
                for (id, definition) in exprs {
                    if self.fallibly.contains(*id) {
                        self.fallibly.add(definition);
                    }
                    if self.all.contains(*id) {
                        self.add_condition(definition);
                    }
                }
            }
            Rel::SetOp { columns, left_columns, right_columns, .. } => {
                for (id, source) in columns.iter().zip(left_columns).chain(columns.iter().zip(right_columns)) {
                    for set in [&mut self.all, &mut self.fallibly] {
                        if set.contains(*id) {
                            set.insert(*source);
                        }
                    }
                }
            }
            _ => {}
        }
        rel.for_each_scalar(&mut |scalar| self.add_subqueries(scalar));
        rel.for_each_input(&mut |input| self.add(input));
    }

    fn add_condition(&mut self, condition: &Scalar) {
        if let Scalar::And(terms) = condition {
            terms.iter().for_each(|term| self.add_condition(term));
            return;
        }
        self.all.add(condition);
        if may_fail(condition) {
            self.fallibly.add(condition);
        }
    }

    fn add_subqueries(&mut self, scalar: &Scalar) {
        if let Scalar::Subquery(subquery) = scalar {
            self.add(&subquery.query);
        }
        scalar.for_each_child(&mut |child| self.add_subqueries(child));
    }
}

/// Whether the right side of a join is lateral. It may then read a column that would be taken out of the left side.
fn reads_left(left: &Rel, right: &Rel) -> bool {
    ColumnSet::free(right).intersects(&ColumnSet::output(left))
}

/// Returns whether an expression may raise an error. A nested IN or EXISTS that cannot fail stays in the query, where
/// it can also become a join.
fn may_fail(scalar: &Scalar) -> bool {
    scalar.any(&|part| {
        node_may_fail(part)
            && match part {
                Scalar::Subquery(inner) if !matches!(inner.kind, SubqueryKind::Scalar) => tree_may_fail(&inner.query),
                _ => true,
            }
    })
}
