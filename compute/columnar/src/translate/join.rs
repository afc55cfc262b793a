//! Hash joins. DataFusion's are built from the left side, ours from the right one; semijoins here from the smaller one, as it is the keys of
//! that side which filter the other's scans.
//!
//! DataFusion's hash join does not spill. When one has not fitted in memory, the part is translated again with merge joins.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::{Expr, JoinKind, Node, Plan};
use arrow::compute::SortOptions;
use arrow::datatypes::{Field, Schema};
use datafusion_common::{JoinSide, JoinType, NullEquality};
use datafusion_physical_expr::PhysicalSortExpr;
use datafusion_physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion_physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, PartitionMode, SortMergeJoinExec};

use super::branches::Branches;
use super::expression::comparable;
use super::forms::type_of;
use super::sort::sorted;
use super::{FEW_ROWS, Output, Physical, Piece, Translator, columns_of, extended, gathered, untranslated};
use crate::copies::layout::refused;
use crate::expressions::stoppable::{stoppable, stoppable_key};
use crate::operators::duplicate_keys::with_fewer_duplicates;
use crate::operators::streaming::in_small_batches;

/// The largest ratio of build cost to probe cost at which a hash join reads its build side twice: once for ordinary
/// probe rows, and once for rows with exceptional values such as NaN.
const MAX_REPEATED_SHARE: f64 = 0.25;

/// The maximum number of join keys. DataFusion takes quadratic time to plan them, and does not poll for interrupts.
const MAX_KEYS: usize = 32;

/// The cost of the scans below an operator. None if there are other operators than filters, projections, appends and hash joins.
fn cost_of_scans(plan: &Plan) -> Option<f64> {
    match &plan.node {
        Node::SeqScan { .. } => Some(plan.total_cost),
        Node::Filter { input, .. } | Node::Project { input, .. } => cost_of_scans(input),
        Node::Append { inputs, .. } => inputs.iter().map(cost_of_scans).sum(),
        Node::HashJoin { left, right, .. } => Some(cost_of_scans(left)? + cost_of_scans(right)?),
        _ => None,
    }
}

/// Returns whether a join's hash table is built from the input that is on the left in the planner's plan.
fn builds_left(kind: JoinKind, left: &Plan, right: &Plan) -> bool {
    matches!(kind, JoinKind::Semi | JoinKind::Anti) && left.rows < right.rows
}

/// Whether a plan is estimated at few rows, and has no join that could make this far wrong.
fn is_small(plan: &Plan) -> bool {
    let mut found = plan.rows <= FEW_ROWS;
    plan.for_each_node(&mut |plan| {
        found &= !matches!(plan.node, Node::HashJoin { .. } | Node::NestedLoopJoin { .. } | Node::CteScan { .. });
    });
    found
}

/// Sorts a side of a merge join, and returns the columns of its keys.
fn sort_by(side: &mut Piece, keys: &[Physical]) -> Result<Vec<Physical>> {
    let (operator, keys) = extended(side.operator.clone(), keys)?;
    let order: Vec<_> = keys.iter().cloned().map(PhysicalSortExpr::new_default).collect();
    side.operator = sorted(in_small_batches(gathered(operator)), &order, None);
    Ok(keys)
}

/// An input of a join, with the side on which the join operator receives it.
#[derive(Clone, Copy)]
struct JoinInput<'a> {
    piece: &'a Piece,
    side: JoinSide,
}

impl Translator<'_> {
    pub(super) fn hash_join(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Branches> {
        let Node::HashJoin { kind, left, right, left_keys, right_keys, filter, .. } = &plan.node else {
            return Err(SqlError::internal("not a hash join"));
        };
        let width = left.columns.len();
        let mut both = wanted.clone();
        filter.iter().for_each(|filter| columns_of(filter, &mut both));
        let mut of_left: BTreeSet<usize> = both.range(..width).copied().collect();
        let mut of_right: BTreeSet<usize> = both.range(width..).map(|index| index - width).collect();
        left_keys.iter().for_each(|key| columns_of(key, &mut of_left));
        right_keys.iter().for_each(|key| columns_of(key, &mut of_right));
        let mut branches = self.branches(left, &of_left)?;
        // A join that gives rows of its build side without a match, or at most once, has to see all rows of the other side.
        let is_row_wise = !matches!(kind, JoinKind::Right | JoinKind::Full) && !builds_left(*kind, left, right);
        if !is_row_wise || cost_of_scans(right).is_none_or(|cost| cost > left.total_cost * MAX_REPEATED_SHARE) {
            branches = self.reunited(branches, left, &of_left)?.into();
        }
        self.in_each(branches, |this, left| {
            let right = this.node(right, &of_right)?;
            this.joined(plan, [left, right], wanted)
        })
    }

    fn joined(&mut self, plan: &Plan, [left_rows, right_rows]: [Piece; 2], wanted: &BTreeSet<usize>) -> Result<Piece> {
        let Node::HashJoin { kind, left, right, left_keys, right_keys, null_safe, filter } = &plan.node else {
            return Err(SqlError::internal("not a hash join"));
        };
        if left_keys.len() > MAX_KEYS {
            return Err(refused("too many join keys"));
        }
        let only_left = matches!(kind, JoinKind::Semi | JoinKind::Anti);
        let builds_left = builds_left(*kind, left, right);
        let is_small = is_small(if builds_left { left } else { right });
        self.can_be_frugal |= !is_small;
        let theirs = match kind {
            JoinKind::Inner => JoinType::Inner,
            JoinKind::Left => JoinType::Right,
            JoinKind::Semi if builds_left => JoinType::LeftSemi,
            JoinKind::Semi => JoinType::RightSemi,
            JoinKind::Anti if builds_left => JoinType::LeftAnti,
            JoinKind::Anti => JoinType::RightAnti,
            JoinKind::Right => JoinType::Left,
            JoinKind::Full => JoinType::Full,
        };
        let width = left.columns.len();
        let mut left = left_rows;
        let mut right = right_rows;
        let left_schema = left.operator.schema();
        let right_schema = right.operator.schema();
        let mut on = Vec::new();
        let merges = self.is_frugal && !is_small;
        for (left_key, right_key) in left_keys.iter().zip(right_keys) {
            let both = [
                self.operand(left_key, &left.outputs, &left_schema)?,
                self.operand(right_key, &right.outputs, &right_schema)?,
            ];
            let [left_key, right_key] = comparable(&both)?;
            let left_key = left_key.key(&left_schema)?;
            let right_key = right_key.key(&right_schema)?;
            let of = type_of(&left_key, &left_schema)?;
            // The sorts of a merge join copy the keys, which counts against the memory limit.
            let [left_key, right_key] =
                [left_key, right_key].map(|key| if merges { key } else { stoppable_key(key, &of) });
            on.push(if builds_left { (left_key, right_key) } else { (right_key, left_key) });
        }
        let equality = match (null_safe.iter().any(|safe| *safe), null_safe.iter().all(|safe| *safe)) {
            (false, _) => NullEquality::NullEqualsNothing,
            (_, true) => NullEquality::NullEqualsNull,
            _ => return Err(refused("a join mixes = and IS NOT DISTINCT FROM")),
        };
        if merges {
            let (build, probe) = if builds_left { (&mut left, &mut right) } else { (&mut right, &mut left) };
            let (of_build, of_probe): (Vec<_>, Vec<_>) = on.into_iter().unzip();
            on = sort_by(build, &of_build)?.into_iter().zip(sort_by(probe, &of_probe)?).collect();
        } else if only_left && filter.is_none() {
            // The join reads nothing of the right side but its keys, and asks only whether they exist.
            let keys = on.iter().map(|(build, probe)| if builds_left { probe } else { build }).cloned().collect();
            right.operator = with_fewer_duplicates(right.operator, keys, self.duplicate_keys.clone());
        }
        let sides = if builds_left { (JoinSide::Left, JoinSide::Right) } else { (JoinSide::Right, JoinSide::Left) };
        let first = JoinInput { piece: &left, side: sides.0 };
        let second = JoinInput { piece: &right, side: sides.1 };
        let filter = filter.as_ref().map(|filter| self.join_filter(filter, width, first, second));
        let filter = filter.transpose()?;
        let offset = if only_left { 0 } else { right.operator.schema().fields().len() };
        let mut outputs: Vec<Output> = left.outputs.iter().map(|output| output.moved(offset)).collect();
        if !only_left {
            outputs.extend(&right.outputs);
        }
        // Keys that nothing above reads are not copied into the result.
        let mut projection = Vec::new();
        for (index, output) in outputs.iter_mut().enumerate() {
            let kept = if wanted.contains(&index) { *output } else { Output::Left };
            *output = kept.of(|at| {
                projection.push(at);
                projection.len() - 1
            });
        }
        let (build, probe) = if builds_left { (left, right) } else { (right, left) };
        let build = gathered(build.operator);
        let probe = probe.operator;
        if merges {
            let order = vec![SortOptions::default(); on.len()];
            let join = SortMergeJoinExec::try_new(build, probe, on, filter, theirs, order, equality);
            let join = join.and_then(|join| join.with_projection(Some(projection)));
            return Ok(Piece { operator: Arc::new(join.map_err(untranslated)?), outputs });
        }
        let mode = PartitionMode::CollectLeft;
        let join = HashJoinExec::try_new(build, probe, on, filter, &theirs, Some(projection), mode, equality, false);
        Ok(Piece { operator: Arc::new(join.map_err(untranslated)?), outputs })
    }

    /// Translates a join that pairs every left row with every right row. The left side is kept in memory.
    pub(super) fn nested_loop(
        &mut self,
        left: &Plan,
        right: &Plan,
        on: Option<&Expr>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let width = left.columns.len();
        let mut both = wanted.clone();
        on.iter().for_each(|on| columns_of(on, &mut both));
        let of_left = both.range(..width).copied().collect();
        let of_right = both.range(width..).map(|index| index - width).collect();
        let probe = self.node(right, &of_right)?;
        let build = self.node(left, &of_left)?;
        let offset = build.operator.schema().fields().len();
        // The condition's columns are numbered from the left side on, as those of a hash join are from its probed one.
        let first = JoinInput { piece: &build, side: JoinSide::Left };
        let second = JoinInput { piece: &probe, side: JoinSide::Right };
        let filter = on.map(|on| self.join_filter(on, width, first, second)).transpose()?;
        let mut outputs = build.outputs;
        outputs.extend(probe.outputs.iter().map(|output| output.moved(offset)));
        let join =
            NestedLoopJoinExec::try_new(gathered(build.operator), probe.operator, filter, &JoinType::Inner, None);
        Ok(Piece { operator: Arc::new(join.map_err(untranslated)?), outputs })
    }

    /// A left, semi or anti join without keys. The right side is kept in memory. As in the row engine, a semi or anti join is done
    /// with a left row at its first match.
    pub(super) fn probing_loop(
        &mut self,
        kind: JoinKind,
        [left, right]: [&Plan; 2],
        on: Option<&Expr>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let theirs = match (kind, on) {
            (JoinKind::Left, None) => JoinType::Right,
            (JoinKind::Semi, _) => JoinType::RightSemi,
            (JoinKind::Anti, _) => JoinType::RightAnti,
            _ => return Err(refused("a plan node requires the row engine")),
        };
        let width = left.columns.len();
        let mut both = wanted.clone();
        on.iter().for_each(|on| columns_of(on, &mut both));
        let probe = self.node(left, &both.range(..width).copied().collect())?;
        let build = self.node(right, &both.range(width..).map(|index| index - width).collect())?;
        let first = JoinInput { piece: &probe, side: JoinSide::Right };
        let second = JoinInput { piece: &build, side: JoinSide::Left };
        let filter = on.map(|on| self.join_filter(on, width, first, second)).transpose()?;
        let offset = build.operator.schema().fields().len();
        let outputs = match kind {
            JoinKind::Left => probe.outputs.iter().map(|output| output.moved(offset)).chain(build.outputs).collect(),
            _ => probe.outputs,
        };
        let join = NestedLoopJoinExec::try_new(gathered(build.operator), probe.operator, filter, &theirs, None);
        Ok(Piece { operator: Arc::new(join.map_err(untranslated)?), outputs })
    }

    /// A condition over rows of both sides, the first of which has `width` columns.
    fn join_filter(
        &self,
        filter: &Expr,
        width: usize,
        first: JoinInput<'_>,
        second: JoinInput<'_>,
    ) -> Result<JoinFilter> {
        let mut used = BTreeSet::new();
        columns_of(filter, &mut used);
        let mut indices = Vec::new();
        let mut fields = Vec::new();
        let mut outputs = vec![Output::Left; width + second.piece.outputs.len()];
        for index in used {
            let (piece, side, output) = match index.checked_sub(width) {
                None => (first.piece, first.side, first.piece.outputs[index]),
                Some(index) => (second.piece, second.side, second.piece.outputs[index]),
            };
            let schema = piece.operator.schema();
            outputs[index] = output.of(|at| {
                fields.push(Field::new(format!("f{}", fields.len()), schema.field(at).data_type().clone(), true));
                indices.push(ColumnIndex { index: at, side });
                fields.len() - 1
            });
        }
        let schema = Arc::new(Schema::new(fields));
        let condition = self.expr(filter, &outputs, &schema)?;
        Ok(JoinFilter::new(stoppable(condition), indices, schema))
    }
}
