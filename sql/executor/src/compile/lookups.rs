//! Compilation of read-ahead for correlated subqueries and lateral joins: finds their index searches by outer columns.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{self, Expr, IndexRange, Plan, Subquery, SubqueryKind};
use alluvium_types::Datum;
use alluvium_types::functions::framework::operand;

use super::Compiler;
use crate::CompiledExpr;
use crate::operators::{Factory, FilterCode, LookAheadCode, Lookup, Node, RowBound};
use crate::read_ahead::FIRST_ROWS_IF_LIMITED;

/// The maximum number of filters that one condition is split into.
const MAX_STAGES: usize = 8;

/// An index scan whose keys read the outer row.
struct Candidate<'p> {
    scan: &'p Plan,
    /// The range of the scan, rewritten to read the outer row as its input row.
    range: IndexRange,
    /// The maximum number of table rows that one search is expected to read.
    most_rows: RowBound,
    /// The subquery that contains the scan, or `None` in a lateral join.
    subquery: Option<&'p Subquery>,
}

impl Compiler {
    /// Compiles the input of a node, and with `compile` the node's expressions, which are evaluated for each row of that input.
    pub(super) fn input_of<T>(
        &mut self,
        plan: &Plan,
        input: &Plan,
        compile: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(Node, T)> {
        let (node, is_pure) = self.pure(|inner| inner.boxed(input))?;
        let compiled = compile(self)?;
        let mut found = Vec::new();
        match &plan.node {
            _ if !is_pure => {}
            plan::Node::NestedLoopJoin { lateral: false, .. } => {}
            plan::Node::NestedLoopJoin { kind, right, .. } => {
                let stops = matches!(kind, plan::JoinKind::Semi | plan::JoinKind::Anti);
                find_in_plan(right, if stops { RowBound::of(1) } else { RowBound::ALL }, None, &mut found);
            }
            _ => plan.for_each_expr(&mut |expr| find_in_expr(expr, &mut found)),
        }
        Ok((self.look_ahead(node, input, found)?, compiled))
    }

    /// Adds read-ahead to the side-effect-free input of a DML statement, for the subqueries in the already compiled
    /// `values`.
    pub(super) fn look_ahead_for_values<'p>(
        &mut self,
        node: Node,
        input: &Plan,
        values: impl Iterator<Item = &'p Expr>,
    ) -> Result<Node> {
        let mut found = Vec::new();
        values.for_each(|value| find_in_expr(value, &mut found));
        self.look_ahead(node, input, found)
    }

    /// Compiles a scan or a filter whose condition has subqueries that can use read-ahead. Returns `None` for other
    /// nodes. Each term with such a subquery starts a separate filter, so pages are read ahead only for rows that
    /// passed the earlier terms.
    pub(super) fn staged_filter(&mut self, plan: &Plan) -> Result<Option<Arc<dyn Factory>>> {
        let (plan::Node::SeqScan { filter: Some(condition), .. }
        | plan::Node::IndexScan { filter: Some(condition), .. }
        | plan::Node::KeyScan { filter: Some(condition), .. }
        | plan::Node::Filter { predicate: condition, .. }) = &plan.node
        else {
            return Ok(None);
        };
        let terms = match condition {
            Expr::And(terms) => terms,
            other => std::slice::from_ref(other),
        };
        let starts: Vec<usize> = (0..terms.len()).filter(|at| has_candidates(&terms[*at])).take(MAX_STAGES).collect();
        let Some(&first) = starts.first().filter(|_| !is_single(plan)) else { return Ok(None) };
        let early = (first > 0).then(|| Expr::And(terms[..first].to_vec()));
        let (mut factory, mut is_pure) = self.pure(|inner| inner.with_condition(plan, early))?;
        for (start, end) in starts.iter().zip(starts[1..].iter().chain([&terms.len()])) {
            let (codes, is_stage_pure) = self.pure(|inner| inner.exprs(&terms[*start..*end]))?;
            let mut input = Node::hidden(factory);
            let predicate = CompiledExpr::And(codes.into());
            if is_pure {
                input = self.look_ahead_for_values(input, plan, terms[*start..*end].iter())?;
            }
            factory = Arc::new(FilterCode { input, predicate });
            is_pure &= is_stage_pure;
        }
        Ok(Some(factory))
    }

    /// Compiles a scan or a filter with another condition.
    fn with_condition(&mut self, plan: &Plan, condition: Option<Expr>) -> Result<Arc<dyn Factory>> {
        if let plan::Node::Filter { input, .. } = &plan.node {
            let input = self.boxed(input)?;
            let predicate = self.expr(&condition.unwrap_or(Expr::And(Vec::new())))?;
            return Ok(Arc::new(FilterCode { input, predicate }));
        }
        // EXPLAIN ANALYZE knows nodes by their addresses. A scan has no inputs, and its copy shares the plans of its subqueries.
        let mut scan = plan.clone();
        if let plan::Node::SeqScan { filter, .. }
        | plan::Node::IndexScan { filter, .. }
        | plan::Node::KeyScan { filter, .. } = &mut scan.node
        {
            *filter = condition;
        }
        self.deferral.transfer(plan, &scan);
        let factory = self.factory(&scan, false);
        self.deferral.transfer(&scan, plan);
        factory
    }

    /// Adds a read-ahead operator above `node`, the compiled form of `input`, if there is anything to load for its
    /// rows.
    fn look_ahead(&mut self, node: Node, input: &Plan, found: Vec<Candidate<'_>>) -> Result<Node> {
        if found.is_empty() || is_single(input) {
            return Ok(node);
        }
        let mut lookups = Vec::new();
        for Candidate { scan, range, most_rows, subquery } in found {
            let plan::Node::IndexScan { table, index, backward, covered, output, filter, .. } = &scan.node else {
                continue;
            };
            let (searched, is_repeatable) =
                self.repeatable(|inner| inner.searched(table, index.as_ref(), &range, *backward))?;
            if !is_repeatable {
                continue;
            }
            let mut output = output.clone();
            if filter.is_some() {
                // Long values are read only of the rows that pass.
                output.columns.clear();
                output.unread.clear();
            }
            lookups.push(Lookup {
                searched,
                output: self.output(table, &output, None)?,
                most_rows: if *covered { RowBound::of(0) } else { most_rows },
                least_rows: if filter.is_some() && !covered { FIRST_ROWS_IF_LIMITED as usize } else { 0 },
                subquery: subquery.and_then(|subquery| self.run_once.get(&Arc::as_ptr(&subquery.plan)).copied()),
            });
        }
        if lookups.is_empty() {
            return Ok(node);
        }
        Ok(Node::hidden(Arc::new(LookAheadCode { input: node, lookups, is_limited: self.is_limited })))
    }
}

/// Whether a plan is a point read of one row.
pub(super) fn is_single(plan: &Plan) -> bool {
    plan.rows <= 1.0 && plan.is_point()
}

fn has_candidates(expr: &Expr) -> bool {
    let mut found = Vec::new();
    find_in_expr(expr, &mut found);
    !found.is_empty()
}

fn find_in_expr<'p>(expr: &'p Expr, found: &mut Vec<Candidate<'p>>) {
    if alluvium_base::stack::check().is_err() {
        return;
    }
    expr.for_each_child(&mut |child| find_in_expr(child, found));
    if let Expr::Subquery(subquery) = expr
        && subquery.correlated
    {
        let most_rows =
            if matches!(subquery.kind, SubqueryKind::Exists { .. }) { RowBound::of(1) } else { RowBound::ALL };
        find_in_plan(&subquery.plan, most_rows, Some(&**subquery), found);
    }
}

/// Adds the scans that run whenever `plan` does. Its consumer takes at most `most_rows`.
fn find_in_plan<'p>(
    plan: &'p Plan,
    most_rows: RowBound,
    subquery: Option<&'p Subquery>,
    found: &mut Vec<Candidate<'p>>,
) {
    if alluvium_base::stack::check().is_err() {
        return;
    }
    match &plan.node {
        plan::Node::IndexScan { range, .. } => {
            found.extend(over_outer_row(range).map(|range| Candidate { scan: plan, range, most_rows, subquery }));
        }
        plan::Node::Limit { input, limit: Some(limit), offset, .. } => {
            find_in_plan(input, row_bound(limit, offset.as_ref()), subquery, found);
        }
        plan::Node::Sort { input, .. } | plan::Node::Aggregate { input, .. } | plan::Node::Window { input, .. } => {
            find_in_plan(input, RowBound::ALL, subquery, found);
        }
        // The right side has another outer row, and a CTE may never be read.
        plan::Node::NestedLoopJoin { left: input, lateral: true, .. } | plan::Node::With { input, .. } => {
            find_in_plan(input, most_rows, subquery, found);
        }
        // Each outer row has partitions of its own. The input of a precheck has another outer row.
        plan::Node::Append { pruning: Some(_), .. } | plan::Node::Columnar { .. } | plan::Node::Precheck { .. } => {}
        _ => plan.for_each_input(&mut |input| find_in_plan(input, most_rows, subquery, found)),
    }
}

/// Returns the sum of a LIMIT and an OFFSET. An expression that is neither a literal nor a parameter is guessed.
fn row_bound(limit: &Expr, offset: Option<&Expr>) -> RowBound {
    let mut bound = RowBound::of(0);
    for (expr, parameter) in std::iter::once(limit).chain(offset).zip(&mut bound.parameters) {
        let uncast = if let Expr::Cast { expr, .. } = expr { expr } else { expr };
        let rows = match uncast {
            Expr::Literal { value: Datum::Int8(count), .. } => usize::try_from(*count).unwrap_or(0),
            Expr::Parameter { index, .. } => {
                *parameter = Some(*index);
                0
            }
            _ => FIRST_ROWS_IF_LIMITED as usize,
        };
        bound.constant = bound.constant.saturating_add(rows);
    }
    bound
}

/// Rewrites a subquery's index range so that the enclosing query can evaluate it. Returns `None` if that is impossible,
/// or if the range is the same for all outer rows.
fn over_outer_row(range: &IndexRange) -> Option<IndexRange> {
    let mut is_lifted = true;
    let mut reads_row = false;
    let lifted = range.try_map(&mut |_, key| {
        let mut key = key.clone();
        is_lifted &= lift(&mut key, &mut reads_row);
        Ok(key)
    });
    lifted.ok().filter(|_| is_lifted && reads_row)
}

/// Moves an expression one query level out. False if it needs state that exists only while its query runs.
fn lift(expr: &mut Expr, reads_row: &mut bool) -> bool {
    match expr {
        Expr::Subquery(_) | Expr::Column { .. } => false,
        Expr::Call { function, .. } if operand::takes_slot(function) => false,
        Expr::Outer { depth: 1, index, data_type } => {
            *reads_row = true;
            *expr = Expr::Column { index: *index, data_type: *data_type };
            true
        }
        Expr::Outer { depth, .. } => {
            *depth -= 1;
            true
        }
        _ => {
            let mut is_lifted = alluvium_base::stack::check().is_ok();
            expr.for_each_child_mut(&mut |child| is_lifted = is_lifted && lift(child, reads_row));
            is_lifted
        }
    }
}

#[cfg(test)]
mod tests {
    use alluvium_types::DataType;

    use super::*;

    #[test]
    fn read_ahead_follows_the_parameters_of_a_limit() {
        let limit = Expr::Parameter { index: 1, data_type: DataType::INT8 };
        let narrow = Expr::Parameter { index: 0, data_type: DataType::INT4 };
        let offset = Expr::Cast { expr: Box::new(narrow), to: DataType::INT8, explicit: false };
        let values = [Datum::Int4(7), Datum::Int8(30)];
        assert_eq!([None, Some(&offset)].map(|offset| row_bound(&limit, offset).rows(&values)), [30, 37]);
    }
}
