//! The order in which groups are asked for. Byte order and every deterministic collation bring equal texts together, so an
//! operator that needs only groups asks for the order that an index has.

use std::cmp::Reverse;

use alluvium_types::functions::strings::collation::is_collatable;

use super::indexes::IndexInfo;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{Order, Scalar};

impl Planner<'_> {
    /// Gives the key `at` of an order of `input` the collation of the index that has most of the order's keys. The key must serve
    /// only to form groups.
    pub(crate) fn collate_group_key(&self, input: &Rel, order: &mut [Order], at: usize) {
        let key = &order[at].expr;
        if !is_collatable(key.data_type()) || !self.context.catalog.has_collations() {
            return;
        }
        let Some(scan) = scan_of(input, &ColumnSet::of(key)) else { return };
        let position = |index: &IndexInfo, wanted: &Scalar| {
            index.keys[..index.width].iter().position(|own| own.expr.same(wanted.ordered_by().0))
        };
        let candidates = self.indexes(scan).filter(IndexInfo::is_ordered).filter_map(|index| {
            let own = position(&index, key)?;
            let collator = index.keys[own].column.collator.clone();
            // The earlier keys have their collations already.
            let fits = |earlier: &Order| {
                position(&index, &earlier.expr)
                    .is_none_or(|found| index.keys[found].column.collator.as_ref() == earlier.expr.ordered_by().1)
            };
            let collated_later = order[at + 1..].iter().filter(|later| later.expr.as_sort_key().is_some());
            let fits_others = order[..at].iter().chain(collated_later).all(fits);
            let shared = order.iter().filter(|wanted| position(&index, &wanted.expr).is_some()).count();
            let keeps_groups = collator.as_ref().is_none_or(|collator| collator.is_deterministic());
            keeps_groups.then_some(((Reverse(shared), !fits_others, own), collator))
        });
        // Of equals the first wins, which is the table's own order.
        if let Some((_, collator)) = candidates.min_by_key(|(rank, _)| *rank) {
            order[at].expr = key.clone().sorted_under(collator.as_ref());
        }
    }
}

/// Returns the scan in a tree that puts out some of the columns.
fn scan_of<'r>(rel: &'r Rel, columns: &ColumnSet) -> Option<&'r Scan> {
    let mut open = vec![rel];
    while let Some(rel) = open.pop() {
        match rel {
            Rel::Scan(scan) if columns.iter().any(|id| scan.columns().contains(&id)) => return Some(scan),
            other => other.for_each_input(&mut |input| open.push(input)),
        }
    }
    None
}
