//! The part of a demanded order that an index delivers: by its keys, forward or backward, or by a distance.

use alluvium_catalog::access_method::{IndexCondition, KeyColumn};
use alluvium_types::DataType;
use alluvium_types::functions::Intrinsic;

use super::indexes::{IndexInfo, IndexKey};
use super::matcher::{Matcher, is_search_value};
use crate::conditions::Operand;
use crate::logical::scalar::{Order, Scalar};
use crate::proofs::casts::is_lossless;
use crate::proofs::implication::implies;

/// The sort order that the parent operator requests from a scan, simplified by the scan's predicates.
pub(super) struct WantedOrder<'a> {
    matcher: Matcher<'a>,
    /// The number of keys in the requested order.
    width: usize,
    /// The keys that may differ between the rows of one scan, with their positions.
    varying: Vec<(usize, &'a Order)>,
}

impl<'a> WantedOrder<'a> {
    pub fn new(matcher: Matcher<'a>, order: &'a [Order]) -> Self {
        let varying = order.iter().enumerate().filter(|(_, key)| {
            !is_search_value(&key.expr, matcher.own) && matcher.single(Operand::of(&key.expr)).is_none()
        });
        Self { matcher, width: order.len(), varying: varying.collect() }
    }

    /// Returns the number of leading sort keys that are constant, so that any row order satisfies them.
    pub fn constant_keys(&self) -> usize {
        self.varying.first().map_or(self.width, |(at, _)| *at)
    }

    /// Returns how many leading keys of the requested sort order a forward scan of the table satisfies.
    pub fn of_table(&self, indexes: &[IndexInfo]) -> usize {
        match indexes.first().filter(|index| index.index.is_none()).map(|primary| self.of_index(primary)) {
            Some((sorted_keys, false)) => sorted_keys,
            _ => self.constant_keys(),
        }
    }

    /// Returns how many leading keys of the requested sort order any range scan of the index satisfies, and whether the
    /// scan must run backward.
    pub fn of_index(&self, index: &IndexInfo) -> (usize, bool) {
        if !index.is_ordered() {
            return (self.constant_keys(), false);
        }
        let is_fixed = |key: &IndexKey| key.is_repeat || self.matcher.single(key.operand()).is_some();
        let mut next = 0;
        let mut backward = None;
        for (at, wanted) in &self.varying {
            next += index.keys[next..].iter().take_while(|key| is_fixed(key)).count();
            if self.identifies_rows(index, next) {
                break;
            }
            match index.keys.get(next).and_then(|key| self.is_reverse(key, wanted)) {
                Some(is_reverse) if backward != Some(!is_reverse) => (next, backward) = (next + 1, Some(is_reverse)),
                _ => return (*at, backward == Some(true)),
            }
        }
        (self.width, backward == Some(true))
    }

    /// Returns the first non-constant sort key, if it is an ascending distance that the index's access method supports
    /// according to `takes`.
    pub fn distance(
        &self,
        index: &IndexInfo,
        takes: impl Fn(&KeyColumn, Intrinsic, DataType) -> bool,
    ) -> Option<(&'a Scalar, IndexCondition<Scalar>)> {
        let (_, wanted) = *self.varying.first().filter(|(_, key)| !key.descending && !key.nulls_first)?;
        let ordering = self.matcher.operation(&wanted.expr, &index.keys[..index.width], takes)?;
        Some((&wanted.expr, ordering))
    }

    /// Whether no two rows agree in the first `count` keys of an index, so that later keys of an order decide nothing.
    fn identifies_rows(&self, index: &IndexInfo, count: usize) -> bool {
        count == index.keys.len() && self.matcher.scan.table.primary_key.is_some()
            || index.is_unique
                && count >= index.width
                && index.keys[..index.width].iter().all(|key| self.has_no_null(key))
    }

    /// Returns whether a requested sort key is the reverse of an index key. Returns `None` if it matches the index key
    /// in neither direction.
    fn is_reverse(&self, key: &IndexKey, wanted: &Order) -> Option<bool> {
        let (expr, collator) = wanted.expr.ordered_by();
        // A function that returns text may read a varchar column.
        let is_converted = matches!(expr, Scalar::Cast { expr: operand, to, .. }
            if operand.same(&key.expr) && is_lossless(operand.data_type(), *to));
        if !(expr.same(&key.expr) || is_converted) || collator != key.column.collator.as_ref() {
            return None;
        }
        let is_reverse = wanted.descending != key.column.order.descending;
        let are_nulls_alike = (wanted.nulls_first != key.column.order.nulls_first) == is_reverse;
        (are_nulls_alike || self.has_no_null(key)).then_some(is_reverse)
    }

    fn has_no_null(&self, key: &IndexKey) -> bool {
        key.is_never_null
            || implies(self.matcher.predicates, &Scalar::IsNull { expr: Box::new(key.expr.clone()), negated: true })
    }
}
