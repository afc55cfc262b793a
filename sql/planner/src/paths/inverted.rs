//! Searches by inverted indexes (GIN and GiST): `tags @> '{a}'`, `document ? 'key'`, `name LIKE '%part%'`.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Index;
use alluvium_catalog::terms::TermClass;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType};

use super::cost;
use super::implication::implies;
use super::search::Searching;
use super::special_indexes::over;
use crate::Planner;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::physical::{Demand, Physical};
use crate::plan::{Node, TermCondition};

/// The predicates that an index answers by terms.
pub(crate) struct InvertedSearch {
    index: Arc<Index>,
    conditions: Vec<TermCondition<Scalar>>,
    pub cost: f64,
}

impl Planner<'_> {
    /// The cheapest search by an inverted index.
    pub(crate) fn inverted_search(&self, searching: Searching<'_>, rows: f64) -> Option<InvertedSearch> {
        if !self.scans.bitmap {
            return None;
        }
        let Searching { scan, predicates, outside, .. } = searching;
        let usable = |index: &&Arc<Index>| index.valid && !index.is_by_value();
        let mut best: Option<InvertedSearch> = None;
        for index in scan.table.indexes.iter().filter(usable) {
            let Some(keys) = indexed_values(scan, index, predicates, &self.context.eval) else { continue };
            let Some(classes) = TermClass::of_index(index, &scan.table) else { continue };
            let (mut conditions, mut found) = (Vec::new(), rows);
            for predicate in predicates {
                let Scalar::Call { function, args, .. } = predicate else { continue };
                let ([left, right], Some(operator)) = (args.as_slice(), function.intrinsic()) else { continue };
                let exchanged = operator.commutator().map(|operator| (operator, right, left));
                let mut forms = std::iter::once((operator, left, right)).chain(exchanged);
                let condition = forms.find_map(|(operator, own, value)| {
                    let value_type = value.data_type();
                    let fits = |at: &usize| {
                        classes[*at].answers(operator, keys[*at].data_type(), value_type) && is_key(own, &keys[*at])
                    };
                    let column = (0..keys.len()).find(fits).filter(|_| outside(value))?;
                    Some(TermCondition { column, class: classes[column], operator, value: value.clone(), value_type })
                });
                if condition.is_some() {
                    found *= self.selectivity(predicate);
                }
                conditions.extend(condition);
            }
            let each = cost::ROW + self.lookup_cost(&searching.scan.table) + cost::OPERATOR * predicates.len() as f64;
            let cost = 2.0 * cost::LOOKUP + found.max(1.0) * each;
            if !conditions.is_empty() && best.as_ref().is_none_or(|best| cost < best.cost) {
                best = Some(InvertedSearch { index: index.clone(), conditions, cost });
            }
        }
        best
    }

    /// Plans the search. All predicates are tested again: terms find too much.
    pub(crate) fn inverted_scan(
        &mut self,
        search: InvertedSearch,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
        rows: f64,
    ) -> Result<Physical> {
        let (layout, output) = self.scan_output(scan, predicates.iter(), demand);
        let filter = self.lower_conjunction(predicates, &layout)?;
        let InvertedSearch { index, conditions, cost } = search;
        let conditions =
            conditions.iter().map(|condition| Ok(condition.with_value(self.lower(&condition.value, &[])?)));
        let conditions = conditions.collect::<Result<_>>()?;
        let table = scan.table.clone();
        let node = Node::InvertedScan { table, index, conditions, output, filter };
        Ok(self.physical(node, layout, rows, cost::LOOKUP, cost))
    }
}

/// An index's columns as expressions over a scan; `None` if the index may lack rows that pass the predicates.
fn indexed_values(scan: &Scan, index: &Index, predicates: &[Scalar], eval: &EvalContext) -> Option<Vec<Scalar>> {
    let bound =
        if index.is_plain() { None } else { Some(crate::stored::BoundIndex::of(index, &scan.table, eval).ok()?) };
    if let Some(condition) = bound.as_ref().and_then(|bound| bound.predicate.as_ref())
        && !implies(predicates, &over(scan, condition))
    {
        return None;
    }
    let value = |column: &alluvium_catalog::IndexColumn| match (column.expression(), &bound) {
        (Some(number), Some(bound)) => over(scan, &bound.expressions[number]),
        _ => Scalar::Column { id: scan.first + column.column, data_type: index.data_type(&scan.table, column) },
    };
    Some(index.columns.iter().map(value).collect())
}

/// Whether a side of a predicate is an indexed value, as it is or under a cast that keeps its terms.
fn is_key(side: &Scalar, key: &Scalar) -> bool {
    use BaseType::{Cidr, Inet, Text, Varchar};
    let keeps_terms = |from: DataType, to: DataType| {
        let is_relabelled = matches!((from.base, to.base), (Text | Varchar, Text | Varchar) | (Cidr, Inet));
        (from.same_type(to) || from.array == to.array && is_relabelled)
            && (to.modifier < 0 || to.modifier == from.modifier)
    };
    side.same(key)
        || matches!(side, Scalar::Cast { expr, to, .. } if keeps_terms(expr.data_type(), *to) && expr.same(key))
}
