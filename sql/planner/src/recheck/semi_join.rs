//! Rechecks of the IN and EXISTS conditions that PostgreSQL turns into joins. Their tables also give only the row that they
//! contributed, so a changed row finds no new partner.
//!
//! The input row does not have that partner. It is identified as a row that matches the old values.

use alluvium_types::functions::FunctionRef;

use super::{Builder, has_no_from, is_merged};
use crate::binder::expressions::constant;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Scalar, Subquery, SubqueryKind};
use crate::rewrite::decorrelate::strip_for_exists;
use crate::rewrite::simplify::equality;

impl Builder<'_> {
    /// Returns the test that replaces an IN or EXISTS condition over `inputs` when a concurrently updated row is
    /// rechecked. The old row has passed that condition. `None` means that the subquery is evaluated again.
    pub(super) fn semi_join(&mut self, subquery: &Subquery, inputs: &[&Rel]) -> Option<Scalar> {
        let mut own = ColumnSet::default();
        inputs.iter().for_each(|input| own.union_with(&ColumnSet::output(input)));
        let free = ColumnSet::free(&subquery.query);
        match &subquery.kind {
            SubqueryKind::Quantified { left, operators, all: false }
                if free.is_empty()
                    && operators.iter().all(FunctionRef::is_equality)
                    && left.iter().all(|value| !value.is_volatile() && ColumnSet::of(value).is_subset(&own)) =>
            {
                Some(self.are_unchanged(left, &own))
            }
            SubqueryKind::Exists { negated } if !free.is_empty() && free.is_subset(&own) => {
                let query = strip_for_exists(subquery.query.clone());
                let Rel::Filter { input, predicates } = &query else { return None };
                let is_volatile = predicates.iter().any(Scalar::is_volatile);
                if !is_merged(&query) || has_no_from(&query) || is_volatile || !ColumnSet::free(input).is_empty() {
                    return None;
                }
                if *negated {
                    // The right side of an anti join has contributed no row.
                    return Some(Scalar::bool(true));
                }
                let ties = || predicates.iter().filter(|tie| ColumnSet::of(tie).intersects(&own));
                // Equal keys decide without a second run of the query, which may lock rows or have other effects.
                let keys: Option<Vec<Scalar>> = ties().map(|tie| outer_key(tie, &own).cloned()).collect();
                if let Some(keys) = keys {
                    return Some(self.are_unchanged(&keys, &own));
                }
                // Copies of a subquery share their column ids, and so cannot be joined side by side.
                let copied = ties().filter(|tie| !tie.has_subquery());
                let old: Vec<Scalar> = copied.map(|tie| self.over_old_values(tie, &own)).collect();
                Some(Scalar::Subquery(Box::new(Subquery {
                    kind: SubqueryKind::Exists { negated: false },
                    query: query.filtered(old),
                    output: subquery.output.clone(),
                    ..*subquery
                })))
            }
            _ => None,
        }
    }

    /// Builds a condition that is true if `values`, which read `columns`, are the same as before the row was locked.
    fn are_unchanged(&mut self, values: &[Scalar], columns: &ColumnSet) -> Scalar {
        let is_unchanged = |value: &Scalar| Scalar::Distinct {
            left: Box::new(value.clone()),
            right: Box::new(self.over_old_values(value, columns)),
            negated: true,
        };
        constant::and(values.iter().map(is_unchanged).collect())
    }

    /// A copy of a scalar that reads `columns` as they were before the lock.
    fn over_old_values(&mut self, scalar: &Scalar, columns: &ColumnSet) -> Scalar {
        let mut copy = scalar.clone();
        copy.rewrite(&mut |part| {
            if let Scalar::Column { id, .. } = part
                && columns.contains(*id)
            {
                let value = self.columns.scalar(*id);
                *id = self.columns.add(value.data_type(), "old");
                self.old_values.push((*id, value));
            }
        });
        copy
    }
}

/// The side of an equality that reads only `outer` columns, if the other side reads none of them.
fn outer_key<'a>(condition: &'a Scalar, outer: &ColumnSet) -> Option<&'a Scalar> {
    let (left, right) = equality(condition)?;
    let (key, other) = if ColumnSet::of(left).intersects(outer) { (left, right) } else { (right, left) };
    (ColumnSet::of(key).is_subset(outer) && !ColumnSet::of(other).intersects(outer)).then_some(key)
}
