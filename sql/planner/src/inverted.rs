//! Searches by inverted (GIN) indexes: `tags @> '{a}'`, `document ? 'key'`, `name LIKE '%part%'`.

use std::sync::Arc;

use super::Planner;
use super::cost;
use super::implication::implies;
use super::physical::{Demand, Physical};
use super::search::Searching;
use super::special_indexes::over;
use crate::binder::logical::Scan;
use crate::binder::scalar::Scalar;
use crate::catalog::terms::TermClass;
use crate::catalog::{Index, IndexMethod};
use crate::error::Result;
use crate::functions::EvalContext;
use crate::functions::Intrinsic;
use crate::plan::Node;
use crate::types::{BaseType, DataType};

/// A predicate that an index answers by terms.
pub(super) struct InvertedSearch {
    index: Arc<Index>,
    column: usize,
    class: TermClass,
    operator: Intrinsic,
    value: Scalar,
    pub cost: f64,
}

impl Planner<'_> {
    /// The cheapest search by an inverted index.
    pub(super) fn inverted_search(&self, searching: Searching<'_>, rows: f64) -> Option<InvertedSearch> {
        if !self.scans.bitmap {
            return None;
        }
        let Searching { scan, predicates, outside, .. } = searching;
        let usable = |index: &&Arc<Index>| index.valid && index.method == IndexMethod::Gin;
        let mut best: Option<InvertedSearch> = None;
        for index in scan.table.indexes.iter().filter(usable) {
            let Some(keys) = indexed_values(scan, index, predicates, &self.context.eval) else { continue };
            let Some(classes) = TermClass::of_index(index, &scan.table) else { continue };
            for predicate in predicates {
                let Scalar::Call { function, args, .. } = predicate else { continue };
                let [left, right] = args.as_slice() else { continue };
                let (operator, own, value) = match function.intrinsic() {
                    Some(Intrinsic::ContainedBy) => (Intrinsic::Contains, right, left),
                    Some(operator @ (Intrinsic::Overlaps | Intrinsic::EQUAL)) if outside(left) => {
                        (operator, right, left)
                    }
                    Some(operator) => (operator, left, right),
                    None => continue,
                };
                let column = (0..keys.len()).find(|at| {
                    classes[*at].answers(operator) && is_key(own, &keys[*at], value.data_type()) && outside(value)
                });
                let Some(column) = column else { continue };
                let found = (rows * self.selectivity(predicate)).max(1.0);
                let each = cost::ROW + cost::LOOKUP + cost::OPERATOR * predicates.len() as f64;
                let cost = 2.0 * cost::LOOKUP + found * each;
                if best.as_ref().is_none_or(|best| cost < best.cost) {
                    let (index, value) = (index.clone(), value.clone());
                    best = Some(InvertedSearch { index, column, class: classes[column], operator, value, cost });
                }
            }
        }
        best
    }

    /// Plans the search. All predicates are tested again: terms find too much.
    pub(super) fn inverted_scan(
        &mut self,
        search: InvertedSearch,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
        rows: f64,
    ) -> Result<Physical> {
        let (layout, output) = self.scan_output(scan, predicates.iter(), demand);
        let filter = self.lower_conjunction(predicates, &layout)?;
        let InvertedSearch { index, column, class, operator, value, cost } = search;
        let value = self.lower(&value, &[])?;
        let table = scan.table.clone();
        let node = Node::InvertedScan { table, index, column, class, operator, value, output, filter };
        Ok(self.physical(node, layout, rows, cost::LOOKUP, cost))
    }
}

/// What the columns of an index are over a scan; `None` where the index may lack rows that the predicates let through.
fn indexed_values(scan: &Scan, index: &Index, predicates: &[Scalar], eval: &EvalContext) -> Option<Vec<Scalar>> {
    let bound =
        if index.is_plain() { None } else { Some(super::stored::BoundIndex::of(index, &scan.table, eval).ok()?) };
    if let Some(condition) = bound.as_ref().and_then(|bound| bound.predicate.as_ref())
        && !implies(predicates, &over(scan, condition))
    {
        return None;
    }
    let value = |column: &crate::catalog::IndexColumn| match (column.expression(), &bound) {
        (Some(number), Some(bound)) => over(scan, &bound.expressions[number]),
        _ => Scalar::Column { id: scan.first + column.column, data_type: index.data_type(&scan.table, column) },
    };
    Some(index.columns.iter().map(value).collect())
}

/// Whether a side of a predicate is an indexed value, as it is or as text for varchar, and the other side has terms of the
/// same kind.
fn is_key(side: &Scalar, key: &Scalar, other: DataType) -> bool {
    let text = |t: DataType| matches!(t.base, BaseType::Text | BaseType::Varchar);
    let alike = |a: DataType, b: DataType| a.same_type(b) || a.array == b.array && text(a) && text(b);
    let side = match side {
        Scalar::Cast { expr, to, .. } if alike(expr.data_type(), *to) => expr,
        side => side,
    };
    // The keys of `?|` are an array beside a document.
    side.same(key) && (!key.data_type().array || alike(other, key.data_type()))
}
