//! Partial indexes, where the predicates imply their condition, and indexes on expressions that the predicates compare.

use std::sync::Arc;

use alluvium_catalog::Index;
use alluvium_types::collation::Collator;
use alluvium_types::functions::Comparison;
use alluvium_types::{BaseType, DataType};

use super::implication::implies;
use super::search::{IndexPath, PathEnd, Searching, is_searchable};
use crate::Planner;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::rewrite::simplify::{key_comparisons, searchable};

/// An expression over a table's row as one over a scan of it.
pub(crate) fn over(scan: &Scan, expression: &Scalar) -> Scalar {
    let mut expression = expression.clone();
    expression.rewrite(&mut |part| {
        if let Scalar::Column { id, .. } = part {
            *id += scan.first;
        }
    });
    expression
}

impl Planner<'_> {
    /// The paths that predicates open by such indexes.
    pub(crate) fn special_index_paths(&self, searching: Searching<'_>) -> Vec<IndexPath> {
        let special = searching.scan.table.indexes.iter().filter(|index| is_searchable(index) && !index.is_plain());
        special.filter_map(|index| self.special_index_path(searching, index)).collect()
    }

    fn special_index_path(&self, searching: Searching<'_>, index: &Arc<Index>) -> Option<IndexPath> {
        let Searching { scan, predicates, outside, .. } = searching;
        // An expression that no longer binds is not used here; the next write to the table reports the error.
        let bound = crate::stored::BoundIndex::of(index, &scan.table, &self.context.eval).ok()?;
        let mut share = 1.0;
        if let Some(condition) = &bound.predicate {
            let condition = over(scan, condition);
            if !implies(predicates, &condition) {
                return None;
            }
            share = self.selectivity(&condition);
        }
        if index.expressions.is_empty() {
            let (columns, unique) = (index.columns.clone(), index.unique);
            let mut path = self.index_path(searching, Some(index.clone()), columns, unique);
            path.selectivity = path.selectivity.min(share);
            return Some(path);
        }
        let mut path = IndexPath {
            index: Some(index.clone()),
            columns: index.columns.clone(),
            unique: index.unique,
            equal: Vec::new(),
            nulls: Vec::new(),
            lower: None,
            upper: None,
            decided: Vec::new(),
            selectivity: share,
            covered: false,
            lookup_cost: self.lookup_cost(&scan.table),
        };
        for (number, column) in index.columns.iter().enumerate() {
            let collator = index.collator(number);
            let data_type = index.data_type(&scan.table, column);
            let key = match column.expression() {
                Some(number) => over(scan, &bound.expressions[number]),
                None => Scalar::Column { id: scan.first + column.column, data_type },
            };
            let compared = |wanted: fn(Comparison) -> bool| {
                let key = &key;
                predicates.iter().enumerate().filter_map(move |(at, predicate)| {
                    let (operator, value) = compared_under(predicate, key, data_type, collator)?;
                    (wanted(operator) && outside(value)).then_some((at, operator, value))
                })
            };
            if let Some((at, _, value)) = compared(|operator| operator == Comparison::Equal).next() {
                path.selectivity *= self.selectivity(&predicates[at]);
                path.decided.push(at);
                path.equal.push(value.clone());
                continue;
            }
            // The comparisons are made again on the rows: NULLs lie at one end of the tree.
            let end = |value: &Scalar, included| PathEnd { values: vec![value.clone()], included };
            path.lower = compared(Comparison::is_lower_bound)
                .next()
                .map(|(_, operator, value)| end(value, operator.is_inclusive()));
            path.upper = compared(Comparison::is_upper_bound)
                .next()
                .map(|(_, operator, value)| end(value, operator.is_inclusive()));
            for bound in [&path.lower, &path.upper] {
                path.selectivity *= if bound.is_some() { RANGE_SHARE } else { 1.0 };
            }
            break;
        }
        (path.is_bounded()).then_some(path)
    }
}

/// Share of the rows that one end of a range on an expression leaves: there are no statistics of expressions.
const RANGE_SHARE: f64 = 0.33;

/// As [`compared_with`], for an expression that `collator` orders in the index.
fn compared_under<'p>(
    predicate: &'p Scalar,
    key: &Scalar,
    data_type: DataType,
    collator: Option<&Collator>,
) -> Option<(Comparison, &'p Scalar)> {
    let plain = compared_with(predicate, key, data_type);
    let Some(collator) = collator else { return plain };
    let keyed = key_comparisons(predicate).find(|(_, operand, by, _)| *by == collator && operand.same(key));
    let equal = plain.filter(|(operator, _)| *operator == Comparison::Equal && collator.is_deterministic());
    keyed.map(|(operator, .., value)| (operator, value)).or(equal)
}

/// The operator and the other side of a comparison of an expression with a value of its type.
fn compared_with<'p>(predicate: &'p Scalar, key: &Scalar, data_type: DataType) -> Option<(Comparison, &'p Scalar)> {
    let Scalar::Call { function, args, .. } = predicate else { return None };
    let [left, right] = args.as_slice() else { return None };
    let operator = searchable(function)?;
    let text = |t: DataType| !t.array && matches!(t.base, BaseType::Text | BaseType::Varchar);
    let same = |t: DataType| t.same_type(data_type) || text(t) && text(data_type);
    let (operator, value) = match (left.same(key), right.same(key)) {
        (true, _) => (operator, right),
        (_, true) => (operator.commutator(), left),
        _ => return None,
    };
    let alike = same(value.data_type()) && function.args().iter().all(|arg| same(*arg) || arg.base.is_polymorphic());
    alike.then_some((operator, value))
}
