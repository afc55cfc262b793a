//! Join filters: what a hash join knows of the keys of its build side, once that is read, lets the scans of its other side drop rows that
//! match nothing. ("Sideways information passing": Beeri and Ramakrishnan, *On the power of magic*, 1991.)
//!
//! DataFusion's operators say which filters may pass them; this is the walk from each join to the scans. The filters are our own, sets of
//! bits: DataFusion's would look each row up in the join's hash table.

use std::sync::Arc;

use datafusion_common::config::ConfigOptions;
use datafusion_common::{NullEquality, Result};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::filter_pushdown::{
    ChildFilterPushdownResult, ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation, PushedDown,
};
use datafusion_physical_plan::joins::HashJoinExec;
use datafusion_physical_plan::sorts::sort::SortExec;
use datafusion_physical_plan::{ChildrenPropertiesMode, ExecutionPlan, ReplaceChildrenOptions};

use crate::operators::key_set::{KeyFilter, KeySet, KeysExec};

type Filters = Vec<Arc<dyn PhysicalExpr>>;

/// The largest filter that is passed on. Each projection puts its expressions into a filter, which can double its size.
const MAX_NODES: usize = 1000;

fn size(filter: &Arc<dyn PhysicalExpr>) -> usize {
    1 + filter.children().into_iter().map(size).sum::<usize>()
}

/// Adds a filter on join keys to each scan whose rows a join can restrict.
pub(crate) fn push_down(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let mut options = ConfigOptions::default();
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    Ok(visit(&plan, Vec::new(), &options)?.updated_node.unwrap_or(plan))
}

/// Returns a key set for each join key that could eliminate rows of the join's second input, with the filter that
/// probes the set.
fn key_filters(operator: &Arc<dyn ExecutionPlan>) -> Vec<(Arc<dyn PhysicalExpr>, Arc<KeySet>, Arc<dyn PhysicalExpr>)> {
    let Some(join) = operator.downcast_ref::<HashJoinExec>() else { return Vec::new() };
    let (_, may_drop) = join.join_type().on_lr_is_preserved();
    if !may_drop || join.null_equality() != NullEquality::NullEqualsNothing {
        return Vec::new();
    }
    let filter = |(build, probe): &(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)| {
        let keys = Arc::new(KeySet::default());
        let filter = KeyFilter::new(probe, &keys, &join.right().schema())?;
        Some((build.clone(), keys, Arc::new(filter) as Arc<dyn PhysicalExpr>))
    };
    join.on().iter().filter_map(filter).collect()
}

/// Hands the filters from above, and the operator's own, to its inputs.
fn visit(
    operator: &Arc<dyn ExecutionPlan>,
    filters: Filters,
    options: &ConfigOptions,
) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
    // A sort would put an operator for these filters below itself, which drops nothing.
    if operator.is::<SortExec>() && !filters.is_empty() {
        let updated_node = visit(operator, Vec::new(), options)?.updated_node;
        return Ok(FilterPushdownPropagation { filters: vec![PushedDown::No; filters.len()], updated_node });
    }
    // The phase for filters that are known only at run time.
    let phase = FilterPushdownPhase::Post;
    let description = operator.gather_filters_for_pushdown(phase, filters.clone(), options)?;
    let inputs = operator.children().into_iter().zip(description.parent_filters()).zip(description.self_filters());
    let mut from_above: Vec<ChildFilterPushdownResult> =
        filters.into_iter().map(|filter| ChildFilterPushdownResult { filter, child_results: Vec::new() }).collect();
    let mut own = Vec::new();
    let mut children = Vec::new();
    let mut is_changed = false;
    let mut of_keys = key_filters(operator);
    for (number, ((input, offered), own_filters)) in inputs.enumerate() {
        let may_pass = |at: &usize| {
            matches!(offered[*at].discriminant, PushedDown::Yes) && size(&offered[*at].predicate) <= MAX_NODES
        };
        let passing: Vec<usize> = (0..offered.len()).filter(may_pass).collect();
        let passed = passing.iter().map(|at| &offered[*at].predicate);
        let mut given: Filters = own_filters.iter().chain(passed).cloned().collect();
        if number == 1 {
            given.extend(of_keys.iter().map(|(.., filter)| filter.clone()));
        }
        let below = visit(input, given, options)?;
        is_changed |= below.updated_node.is_some();
        children.push(below.updated_node.unwrap_or_else(|| input.clone()));
        let mut answers = below.filters.into_iter();
        own.push(
            own_filters.into_iter().zip(&mut answers).map(|(filter, answer)| answer.wrap_expression(filter)).collect(),
        );
        let mut answers = passing.into_iter().zip(answers).peekable();
        for (at, filter) in from_above.iter_mut().enumerate() {
            let answer = answers.next_if(|(passed, _)| *passed == at);
            filter.child_results.push(answer.map_or(PushedDown::No, |(_, answer)| answer));
        }
    }
    // A set that no scan has taken is not filled.
    let taken = of_keys.drain(..).filter_map(|(key, keys, filter)| {
        drop(filter);
        (Arc::strong_count(&keys) > 1).then_some((key, keys))
    });
    let taken: Vec<_> = taken.collect();
    if !taken.is_empty() {
        children[0] = Arc::new(KeysExec::new(children[0].clone(), taken));
        is_changed = true;
    }
    let operator = match is_changed {
        true => operator
            .clone()
            .replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))?,
        false => operator.clone(),
    };
    let told = ChildPushdownResult { parent_filters: from_above, self_filters: own };
    let mut outcome = operator.handle_child_pushdown_result(phase, told, options)?;
    if is_changed && outcome.updated_node.is_none() {
        outcome.updated_node = Some(operator);
    }
    Ok(outcome)
}
