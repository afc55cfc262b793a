//! A plan as the history of plans keeps it: a fingerprint of its structure, and its text without constants.

use std::hash::{BuildHasher, Hash, Hasher};
use std::mem::discriminant;

use alluvium_catalog::{Index, Table};
use alluvium_types::functions::EvalContext;
use foldhash::quality::FixedState;

use super::format::ExplainFormat;
use super::{ExplainOptions, Explainer, write_lines};
use crate::plan::{Expr, Node, Plan, RowSearch};

/// The maximum depth of operators and expressions that is examined. The limit is needed because EXPLAIN does not check
/// its stack depth.
const MAX_DEPTH: usize = 48;
/// The maximum size of a plan that is shown. The size counts output columns and expressions, plus [`OPERATOR_SIZE`] for
/// each operator.
const MAX_SIZE: usize = 10_000;
const OPERATOR_SIZE: usize = 20;

/// A number for the operators of a plan with their order, tables and indexes. It is the same on all computes.
///
/// Expressions and estimates do not count. Nor does it matter which partitions of a table are read, or how many in the same way.
pub fn fingerprint(plan: &Plan, seed: u64) -> u64 {
    fingerprint_at(plan, seed, 0)
}

fn fingerprint_at(plan: &Plan, seed: u64, depth: usize) -> u64 {
    let mut hasher = FixedState::with_seed(seed).build_hasher();
    let mut subplans = 0;
    if depth < MAX_DEPTH {
        plan.for_each_subplan(&mut |subplan| {
            fingerprint_at(subplan, seed, depth + 1).hash(&mut hasher);
            subplans += 1;
        });
        // The folding of constants adds or removes these operators.
        if let (Node::Project { input, .. } | Node::Filter { input, .. } | Node::OneTimeFilter { input, .. }, 0) =
            (&plan.node, subplans)
        {
            return fingerprint_at(input, seed, depth + 1);
        }
        let mut previous = None;
        let mut kinds = 0;
        plan.for_each_input(&mut |input| {
            let own = fingerprint_at(input, seed, depth + 1);
            if previous.replace(own) != Some(own) {
                own.hash(&mut hasher);
                kinds += 1;
            }
        });
        // The plan for a single partition has no Append.
        if let (Node::Append { .. }, Some(only), 1, 0) = (&plan.node, previous, kinds, subplans) {
            return only;
        }
    }
    hash_operator(&plan.node, &mut hasher);
    hasher.finish()
}

fn hash_operator(node: &Node, hasher: &mut impl Hasher) {
    discriminant(node).hash(hasher);
    if let Node::NestedLoopJoin { kind, .. }
    | Node::IndexJoin { kind, .. }
    | Node::HashJoin { kind, .. }
    | Node::MergeJoin { kind, .. } = node
    {
        discriminant(kind).hash(hasher);
    }
    let Some((table, output, _)) = node.table_scan() else { return };
    match table.partition_of() {
        Some(parent) => parent.hash(hasher),
        None => (&table.name, &output.alias).hash(hasher),
    }
    match node {
        Node::IndexScan { index, range, covered, .. } | Node::IndexJoin { index, range, covered, .. } => {
            (covered, range.leading.len(), matches!(node, Node::IndexScan { backward: true, .. })).hash(hasher);
            hash_index(table, index.as_deref(), hasher);
        }
        Node::KeyScan { search, .. } => hash_search(table, search, hasher),
        Node::NearestScan { index, .. } => hash_index(table, Some(index), hasher),
        Node::VectorScan { index, search, .. } => {
            hash_index(table, Some(index), hasher);
            search.keys.iter().for_each(|keys| hash_search(table, keys, hasher));
        }
        _ => {}
    }
}

fn hash_search(table: &Table, search: &RowSearch, hasher: &mut impl Hasher) {
    discriminant(search).hash(hasher);
    match search {
        RowSearch::Range { index, .. } => hash_index(table, index.as_deref(), hasher),
        RowSearch::Conditions { index, .. } | RowSearch::Listed { index, .. } => hash_index(table, Some(index), hasher),
        RowSearch::All { parts, .. } | RowSearch::Any(parts) => {
            parts.iter().for_each(|part| hash_search(table, part, hasher));
        }
        RowSearch::Tids(_) | RowSearch::TidRange(_) | RowSearch::Sample(_) => {}
    }
}

fn hash_index(table: &Table, index: Option<&Index>, hasher: &mut impl Hasher) {
    match index {
        // Each partition has its own name for it.
        Some(index) if table.is_partition() => index.columns.iter().for_each(|key| key.column.hash(hasher)),
        _ => index.map(|index| &index.name).hash(hasher),
    }
}

/// Returns the text of EXPLAIN with `?` for each constant. Returns `None` if the plan is too large or too deep to print
/// cheaply. The parameters after the first `shown_parameters` count as constants.
pub fn outline(plan: &Plan, shown_parameters: usize, eval: &EvalContext) -> Option<String> {
    let mut room = Some(MAX_SIZE);
    measure(plan, 0, &mut room);
    room?;
    let options = ExplainOptions {
        generic_plan: false,
        analyze: false,
        verbose: false,
        costs: true,
        timing: false,
        buffers: false,
        summary: false,
        serialize: None,
        format: ExplainFormat::Text,
    };
    let explainer = Explainer { hides_constants: true, shown_parameters, ..Explainer::new(plan, &options, None, eval) };
    let mut lines = Vec::new();
    write_lines(&explainer.show(plan, &mut Vec::new()), 0, None, &options, &mut lines);
    Some(lines.join("\n"))
}

/// Subtracts `size` from the remaining budget `room`. Returns whether the plan is still within the size and depth
/// limits.
fn take(room: &mut Option<usize>, size: usize, depth: usize) -> bool {
    *room = room.and_then(|room| room.checked_sub(size)).filter(|_| depth < MAX_DEPTH);
    room.is_some()
}

fn measure(plan: &Plan, depth: usize, room: &mut Option<usize>) {
    if !take(room, OPERATOR_SIZE + plan.columns.len(), depth) {
        return;
    }
    // The rows of a longer VALUES list are not shown.
    if !matches!(&plan.node, Node::Values { rows } if rows.len() > 1) {
        plan.for_each_expr(&mut |expr| measure_expr(expr, depth + 1, room));
    }
    plan.for_each_input(&mut |input| measure(input, depth + 1, room));
}

fn measure_expr(expr: &Expr, depth: usize, room: &mut Option<usize>) {
    if take(room, 1, depth) {
        expr.for_each_child(&mut |child| measure_expr(child, depth + 1, room));
        if let Expr::Subquery(subquery) = expr {
            measure(&subquery.plan, depth + 1, room);
        }
    }
}
