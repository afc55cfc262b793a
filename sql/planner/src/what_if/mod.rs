//! What-if planning: plans for other indexes than those of the catalog, for `hypopg` and the index advisor.
//!
//! A hypothetical index has no tree. No plan that names one leaves this module: callers get its text or its cost.
//! The method is that of Chaudhuri and Narasayya, "AutoAdmin 'What-if' Index Analysis Utility" (SIGMOD 1998).

mod size;
mod total_cost;

use std::cell::RefCell;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{Index, Oid, Table};
use alluvium_types::Datum;
pub use size::{IndexSize, estimate_size};

use crate::binder::Bound;
use crate::plan::{MergeAction, Node, Plan, RowSearch};
use crate::{ExplainOptions, PlanContext, PlannedStatement};

/// The difference between the indexes of the catalog and those that a plan assumes.
#[derive(Clone, Debug, Default)]
pub struct IndexChanges {
    /// The hypothetical indexes. Each belongs to the table that [`Index::table`] names. The parts of a partitioned
    /// index share its OID.
    pub added: Vec<Arc<Index>>,
    /// The OIDs of indexes and primary keys that are not searched.
    pub hidden: Vec<Oid>,
}

/// An index that a scan could use.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Candidate {
    /// The scanned table; for a partition, the root of its hierarchy.
    pub table: Oid,
    /// The name of the access method.
    pub method: &'static str,
    /// The keys as CREATE INDEX takes them. They call only built-in functions.
    pub keys: Vec<String>,
}

/// The state of a what-if plan.
pub(crate) struct WhatIf<'a> {
    pub changes: &'a IndexChanges,
    /// The collected candidate indexes, if the scans are asked to propose any.
    pub candidates: Option<RefCell<Vec<Candidate>>>,
}

/// The estimates of a plan.
#[derive(Clone, Debug, Default)]
pub struct Costing {
    /// The cost of one execution in the planner's units, with its subqueries and by the engines that would run it.
    pub cost: f64,
    /// The OIDs of the secondary indexes that the plan reads.
    pub indexes: Vec<Oid>,
    /// The changes that the plan makes.
    pub writes: Vec<Write>,
}

/// One kind of change to the rows of a table.
#[derive(Clone, Debug)]
pub struct Write {
    /// The table that the statement names.
    pub table: Arc<Table>,
    /// The estimated number of rows.
    pub rows: f64,
    /// The change.
    pub kind: WriteKind,
}

/// The change of a [`Write`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum WriteKind {
    Insert,
    /// An update, with the positions of the assigned columns.
    Update(Vec<usize>),
    Delete,
}

/// Returns the lines of EXPLAIN. `values` holds the parameter values, or is `None` for the generic plan.
pub fn explain(
    bound: &Bound,
    values: Option<&[Datum]>,
    changes: &IndexChanges,
    options: &ExplainOptions,
    context: &PlanContext<'_>,
) -> Result<Vec<String>> {
    let planned = plan(bound, values, &WhatIf { changes, candidates: None }, context)?;
    Ok(crate::explain(&planned, options, &crate::Measurements::default(), &context.eval))
}

/// The estimates of the plan that [`explain`] shows.
pub fn cost(
    bound: &Bound,
    values: Option<&[Datum]>,
    changes: &IndexChanges,
    context: &PlanContext<'_>,
) -> Result<Costing> {
    let planned = plan(bound, values, &WhatIf { changes, candidates: None }, context)?;
    let mut costing = Costing { cost: total_cost::of(&planned.plan)?, ..Costing::default() };
    planned.plan.for_each_node(&mut |plan| {
        add_indexes(plan, &mut costing.indexes);
        add_writes(plan, &mut costing.writes);
    });
    costing.indexes.sort_unstable();
    costing.indexes.dedup();
    Ok(costing)
}

/// The indexes that the scans of a statement could use, for their conditions, their joins or the orders that are wanted of them.
pub fn candidates(bound: &Bound, values: Option<&[Datum]>, context: &PlanContext<'_>) -> Result<Vec<Candidate>> {
    let what_if = WhatIf { changes: &IndexChanges::default(), candidates: Some(RefCell::default()) };
    plan(bound, values, &what_if, context)?;
    Ok(what_if.candidates.map(RefCell::into_inner).unwrap_or_default())
}

fn plan(
    bound: &Bound,
    values: Option<&[Datum]>,
    what_if: &WhatIf<'_>,
    context: &PlanContext<'_>,
) -> Result<PlannedStatement> {
    let mut bound = bound.clone();
    if let Some(values) = values {
        crate::rewrite::known_values::put(&mut bound, values, &context.eval)?;
    }
    crate::plan_assuming(bound, values.unwrap_or_default(), Some(what_if), context)
}

fn add_indexes(plan: &Plan, found: &mut Vec<Oid>) {
    fn add_searched(search: &RowSearch, found: &mut Vec<Oid>) {
        match search {
            RowSearch::Range { index, .. } => found.extend(index.iter().map(|index| index.oid)),
            RowSearch::Conditions { index, .. } | RowSearch::Listed { index, .. } => found.push(index.oid),
            RowSearch::All { parts, .. } | RowSearch::Any(parts) => {
                parts.iter().for_each(|part| add_searched(part, found));
            }
            RowSearch::Tids(_) | RowSearch::TidRange(_) | RowSearch::Sample(_) => {}
        }
    }
    match &plan.node {
        Node::IndexScan { index: Some(index), .. }
        | Node::IndexJoin { index: Some(index), .. }
        | Node::NearestScan { index, .. } => found.push(index.oid),
        Node::KeyScan { search, .. } => add_searched(search, found),
        Node::VectorScan { index, search, .. } => {
            found.push(index.oid);
            search.keys.iter().for_each(|keys| add_searched(keys, found));
        }
        _ => {}
    }
}

/// Collects the writes of a plan. The rows are divided equally among the alternatives of ON CONFLICT and MERGE.
fn add_writes(plan: &Plan, found: &mut Vec<Write>) {
    fn update<E>(assignments: &[(usize, E)]) -> WriteKind {
        WriteKind::Update(assignments.iter().map(|(column, _)| *column).collect())
    }
    let (target, input, kinds) = match &plan.node {
        Node::Insert(insert) => {
            let updates = insert.on_conflict.iter().flat_map(|on| &on.update).map(|on| update(&on.assignments));
            (&insert.target, &insert.input, updates.chain([WriteKind::Insert]).collect())
        }
        Node::Update(change) => (&change.target, &change.input, vec![update(&change.assignments)]),
        Node::Delete(delete) => (&delete.target, &delete.input, vec![WriteKind::Delete]),
        Node::Merge(merge) => {
            let kinds = merge.clauses.iter().filter_map(|clause| match &clause.action {
                MergeAction::Nothing => None,
                MergeAction::Delete => Some(WriteKind::Delete),
                MergeAction::Update(assignments) => Some(update(assignments)),
                MergeAction::Insert(_) => Some(WriteKind::Insert),
            });
            (&merge.target, &merge.input, kinds.collect())
        }
        _ => return,
    };
    let rows = input.rows / kinds.len() as f64;
    found.extend(kinds.into_iter().map(|kind| Write { table: target.table.clone(), rows, kind }));
}
