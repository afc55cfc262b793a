//! Chains of UNION: only the last one removes duplicates. Each row would otherwise enter one hash table for each later branch.

use crate::logical::rel::Rel;
use crate::plan::SetOperation;

/// Turns every UNION that directly feeds another one into UNION ALL, in a query without its subqueries.
///
/// A cast or a sort key between two of them is an operator of its own, and ends the chain. The two may then differ in which values are
/// equal.
pub(super) fn merge_chains(query: &mut Rel) {
    merge_below(query, false);
}

fn merge_below(rel: &mut Rel, is_deduplicated: bool) {
    let mut is_input_deduplicated = false;
    if let Rel::SetOp { operation: SetOperation::Union, all, .. } = rel {
        is_input_deduplicated = is_deduplicated || !*all;
        *all |= is_deduplicated;
    }
    rel.for_each_input_mut(&mut |input| merge_below(input, is_input_deduplicated));
}
