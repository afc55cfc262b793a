//! The rows that EXPLAIN ANALYZE shows besides the output of each node: those that conditions removed, and those that the
//! lookups of an index join found. All are averages over the loops. Index searches and the work of a vector scan are shown as totals.

use serde_json::{Value, json};

use super::{DISABLED, Shown};
use crate::plan::{Actuals, Node, Plan, Probed, RowSearch};

/// The label of a condition, and that of its counter.
type Labels = (&'static str, &'static str);

const FILTER: Labels = ("Filter", "Rows Removed by Filter");
const JOIN_FILTER: Labels = ("Join Filter", "Rows Removed by Join Filter");
const SEARCHES: &str = "Index Searches";
/// The labels of the fields of [`Probed`].
const PROBED: [&str; 5] = ["Cells Probed", "Postings Read", "Pending Entries", "Filter Keys", "Exact Searches"];

/// Adds the counters of `plan` to the node that shows it.
pub(super) fn add(plan: &Plan, actuals: &Actuals, shown: &mut Shown) {
    let node = actuals.of(plan).unwrap_or_default();
    match &plan.node {
        Node::IndexJoin { left, .. } => {
            let (_, inner) = shown.children.last_mut().expect("an index join shows its lookups last");
            inner.never_run = node.lookups == 0;
            if node.lookups > 0 {
                // Lookups are not timed apart from the join.
                let own_us = node.total_us.saturating_sub(actuals.of(left).map_or(0, |left| left.total_us));
                let each_ms = own_us as f64 / 1000.0 / node.lookups as f64;
                inner.actual = Some((each_ms, each_ms, node.found as f64 / node.lookups as f64, node.lookups));
            }
            set_removed(inner, FILTER, node.removed);
            add_searches(inner, node.searches);
        }
        Node::NestedLoopJoin { .. } | Node::HashJoin { .. } | Node::MergeJoin { .. } => {
            set_removed(shown, JOIN_FILTER, node.removed);
        }
        _ => set_removed(shown, FILTER, removed_by_filters(plan, actuals)),
    }
    match &plan.node {
        // The searches of a combination of indexes are not counted for each index.
        Node::KeyScan {
            search:
                RowSearch::All { .. }
                | RowSearch::Any(_)
                | RowSearch::Tids(_)
                | RowSearch::TidRange(_)
                | RowSearch::Sample(_),
            ..
        } => {}
        Node::KeyScan { search: RowSearch::Range { .. }, .. } => {
            let (_, index) = shown.children.last_mut().expect("a bitmap scan shows its index last");
            add_searches(index, node.searches);
        }
        Node::IndexScan { .. } | Node::KeyScan { .. } | Node::NearestScan { .. } => add_searches(shown, node.searches),
        _ => {}
    }
    if matches!(plan.node, Node::VectorScan { .. }) && node.loops > 0 {
        let Probed { cells, postings, pending, filter_keys, exact_searches } = node.probed;
        let counts = PROBED.into_iter().zip([cells, postings, pending, filter_keys, exact_searches]);
        let counts = counts.filter(|(label, count)| *count > 0 || *label == PROBED[0]);
        shown.properties.extend(counts.map(|(label, count)| (label, count.to_string())));
    }
}

fn add_searches(shown: &mut Shown, searches: u64) {
    shown.properties.extend((searches > 0).then(|| (SEARCHES, searches.to_string())));
}

/// The value of a property in the structured formats, where counters are numbers.
pub(super) fn field(label: &str, text: &str) -> Value {
    match text.parse::<u64>() {
        Ok(count) if [FILTER.1, JOIN_FILTER.1, SEARCHES].contains(&label) || PROBED.contains(&label) => json!(count),
        _ if label == DISABLED => json!(true),
        _ => json!(text),
    }
}

/// Returns the number of rows removed by filters, summed over all operators that are shown as one node.
fn removed_by_filters(plan: &Plan, actuals: &Actuals) -> u64 {
    let own = actuals.of(plan).map_or(0, |node| node.removed);
    if let Node::Filter { input, .. } | Node::Project { input, .. } | Node::With { input, .. } = &plan.node {
        return own + removed_by_filters(input, actuals);
    }
    if let Node::Columnar { fallback, .. } = &plan.node {
        return removed_by_filters(fallback, actuals);
    }
    let mut is_scan = true;
    plan.for_each_input(&mut |_| is_scan = false);
    if is_scan { own } else { 0 }
}

fn set_removed(shown: &mut Shown, labels: Labels, removed: u64) {
    let (condition, counter) = labels;
    shown.properties.retain(|(label, _)| *label != counter);
    if removed > 0
        && let Some((.., loops)) = shown.actual
        && let Some(at) = shown.properties.iter().position(|(label, _)| *label == condition)
    {
        shown.properties.insert(at + 1, (counter, format!("{:.0}", removed as f64 / loops as f64)));
    }
}
