//! Walking plans and expressions.

use super::{Expr, MergeAction, Node, Plan, ProjectSetItem, ResultRelation, SubqueryKind, WindowFunction};

/// Visits the direct operands of an expression, by reference or, with `mut`, to change them.
macro_rules! visit_operands {
    ($expr:expr, $visit:ident, $iter:ident $(, $mut:tt)?) => {
        match $expr {
            Expr::Literal { .. } | Expr::Column { .. } | Expr::Outer { .. } | Expr::Parameter { .. } => {}
            Expr::Call { args, .. }
            | Expr::And(args)
            | Expr::Or(args)
            | Expr::Coalesce { args, .. }
            | Expr::Extremum { args, .. }
            | Expr::ArrayLiteral { elements: args, .. }
            | Expr::Record { fields: args, .. } => args.$iter().for_each($visit),
            Expr::Cast { expr, .. } | Expr::Not(expr) | Expr::IsNull { expr, .. } | Expr::BooleanTest { expr, .. } => {
                $visit(expr)
            }
            Expr::Distinct { left, right, .. } => {
                $visit(left);
                $visit(right);
            }
            Expr::Case { branches, otherwise, .. } => {
                for (condition, result) in branches {
                    $visit(condition);
                    $visit(result);
                }
                otherwise.$iter().for_each(|otherwise| $visit(otherwise));
            }
            Expr::InList { expr, list, .. } => {
                $visit(expr);
                list.$iter().for_each($visit);
            }
            Expr::Quantified { expr, array, .. } => {
                $visit(expr);
                $visit(array);
            }
            Expr::Subscript { array, indexes, .. } => {
                $visit(array);
                indexes.$iter().for_each($visit);
            }
            Expr::Subquery(subquery) => {
                if let SubqueryKind::Quantified { left, .. } = &$($mut)? subquery.kind {
                    left.$iter().for_each(&mut *$visit);
                }
                subquery.hashed.$iter().flat_map(|hashed| &$($mut)? hashed.keys).for_each($visit);
            }
        }
    };
}

impl Expr {
    /// Calls `visit` on each direct operand. For a subquery, these are the operands outside its plan.
    pub fn for_each_child<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        visit_operands!(self, visit, iter);
    }

    /// Visits the direct operands mutably.
    pub fn for_each_child_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        visit_operands!(self, visit, iter_mut, mut);
    }

    /// Visits the plans of the subqueries in the expression.
    pub fn for_each_subplan<'a>(&'a self, visit: &mut dyn FnMut(&'a Plan)) {
        self.for_each_child(&mut |child| child.for_each_subplan(visit));
        if let Expr::Subquery(subquery) = self {
            visit(&subquery.plan);
            subquery.hashed.iter().for_each(|hashed| visit(&hashed.plan));
        }
    }
}

impl Plan {
    /// Calls `visit` on each direct input of the node.
    pub fn for_each_input<'a>(&'a self, visit: &mut dyn FnMut(&'a Plan)) {
        match &self.node {
            Node::Values { .. }
            | Node::Constant { .. }
            | Node::SystemScan { .. }
            | Node::SeqScan { .. }
            | Node::IndexScan { .. }
            | Node::KeyScan { .. }
            | Node::NearestScan { .. }
            | Node::VectorScan { .. }
            | Node::FunctionScan { .. }
            | Node::CteScan { .. } => {}
            Node::Filter { input, .. }
            | Node::OneTimeFilter { input, .. }
            | Node::Project { input, .. }
            | Node::ProjectSet { input, .. }
            | Node::Sort { input, .. }
            | Node::Limit { input, .. }
            | Node::Aggregate { input, .. }
            | Node::Window { input, .. }
            | Node::SortedWindow { input, .. }
            | Node::GroupAggregate { input, .. }
            | Node::IncrementalSort { input, .. }
            | Node::Memoize { input, .. }
            | Node::Distinct { input, .. }
            | Node::LockRows { input, .. }
            | Node::IndexJoin { left: input, .. } => visit(input),
            Node::NestedLoopJoin { left, right, .. }
            | Node::HashJoin { left, right, .. }
            | Node::MergeJoin { left, right, .. }
            | Node::Choice { narrow: left, wide: right, .. }
            | Node::SetOp { left, right, .. } => {
                visit(left);
                visit(right);
            }
            Node::Precheck { input, probe, .. } => {
                visit(input);
                probe.as_deref().into_iter().for_each(visit);
            }
            Node::Append { inputs, .. } => inputs.iter().for_each(visit),
            // The part itself has the same tables, expressions and subqueries.
            Node::Columnar { fallback, .. } => visit(fallback),
            Node::With { ctes, input } => {
                for cte in ctes {
                    visit(&cte.plan);
                    cte.recursive.iter().for_each(|(term, _)| visit(term));
                }
                visit(input);
            }
            Node::Insert(insert) => visit(&insert.input),
            Node::Update(update) => visit(&update.input),
            Node::Delete(delete) => visit(&delete.input),
            Node::Merge(merge) => visit(&merge.input),
        }
    }

    /// Calls `visit` on each expression of this node, excluding those of its inputs.
    pub fn for_each_expr<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        self.result_relation().into_iter().flat_map(|target| &target.checks).for_each(|(_, check)| visit(check));
        self.result_relation()
            .into_iter()
            .flat_map(|target| &target.bounds)
            .flat_map(|level| &level.key)
            .for_each(&mut *visit);
        match &self.node {
            Node::Constant { .. }
            | Node::CteScan { .. }
            | Node::SetOp { .. }
            | Node::Columnar { .. }
            | Node::With { .. } => {}
            Node::Values { rows } => rows.iter().flatten().for_each(visit),
            Node::Append { pruning, order, .. } => {
                let operands = pruning.iter().flat_map(|pruning| &pruning.operands).map(|operand| &operand.expr);
                operands.chain(order.iter().map(|key| &key.expr)).for_each(visit);
            }
            Node::SystemScan { filter, .. } | Node::SeqScan { filter, .. } => filter.iter().for_each(visit),
            Node::IndexScan { range: keys, filter, .. } | Node::IndexJoin { range: keys, filter, .. } => {
                keys.for_each_value(visit);
                filter.iter().for_each(visit);
            }
            Node::KeyScan { search, filter, .. } => {
                search.for_each_value(visit);
                filter.iter().for_each(visit);
            }
            Node::NearestScan { ordering, distance, filter, .. } => {
                [&ordering.value, distance].into_iter().chain(filter).for_each(visit);
            }
            Node::VectorScan { search, filter, .. } => {
                search.for_each_value(visit);
                filter.iter().for_each(visit);
            }
            Node::FunctionScan { args, .. } => args.iter().for_each(visit),
            Node::Filter { predicate, .. } => visit(predicate),
            Node::Project { exprs, .. } => exprs.iter().for_each(visit),
            Node::ProjectSet { exprs, .. } => exprs.iter().for_each(|item| match item {
                ProjectSetItem::Scalar(expr) => visit(expr),
                ProjectSetItem::Set { args, .. } => args.iter().for_each(&mut *visit),
            }),
            Node::NestedLoopJoin { on, .. } => on.iter().for_each(visit),
            Node::HashJoin { left_keys, right_keys, filter, .. } => {
                left_keys.iter().chain(right_keys).chain(filter).for_each(visit);
            }
            Node::MergeJoin { left_keys, right_keys, filter, .. } => {
                left_keys.iter().map(|key| &key.expr).chain(right_keys).chain(filter).for_each(visit);
            }
            Node::OneTimeFilter { conditions, .. } => conditions.iter().for_each(visit),
            Node::Precheck { operands, .. } => operands.iter().for_each(visit),
            Node::Choice { tests, .. } => {
                tests.iter().for_each(|own| own.restriction.for_each_test(&mut |test| visit(&test.argument)))
            }
            Node::Memoize { keys, .. } => keys.iter().for_each(visit),
            Node::Sort { keys, limit, .. } | Node::IncrementalSort { keys, limit, .. } => {
                keys.iter().for_each(|key| visit(&key.expr));
                limit.iter().for_each(visit);
            }
            Node::Limit { limit, offset, ties, .. } => {
                limit.iter().chain(offset).for_each(&mut *visit);
                ties.iter().for_each(|key| visit(&key.expr));
            }
            Node::Aggregate { keys, aggregates, .. } | Node::GroupAggregate { keys, aggregates, .. } => {
                keys.iter().for_each(&mut *visit);
                aggregates.iter().for_each(|call| call.for_each_expr(visit));
            }
            Node::Window { calls, .. } | Node::SortedWindow { calls, .. } => {
                if let Node::SortedWindow { run_condition: Some(condition), .. } = &self.node {
                    visit(condition);
                }
                for call in calls {
                    call.args.iter().chain(&call.partition_by).for_each(&mut *visit);
                    call.order_by.iter().for_each(|key| visit(&key.expr));
                    call.frame.exprs().for_each(&mut *visit);
                    if let WindowFunction::Aggregate(aggregate) = &call.function {
                        aggregate.for_each_expr(visit);
                    }
                }
            }
            Node::Distinct { on, .. } => on.iter().flatten().for_each(visit),
            Node::LockRows { recheck, .. } => recheck.iter().for_each(visit),
            Node::Insert(insert) => {
                insert.values.iter().for_each(&mut *visit);
                if let Some(update) = insert.on_conflict.as_ref().and_then(|conflict| conflict.update.as_ref()) {
                    update.assignments.iter().for_each(|(_, value)| visit(value));
                    update.filter.iter().for_each(&mut *visit);
                }
                insert.returning.iter().flatten().for_each(visit);
            }
            Node::Update(update) => {
                update.recheck.iter().for_each(&mut *visit);
                update.assignments.iter().for_each(|(_, value)| visit(value));
                update.returning.iter().flatten().for_each(visit);
            }
            Node::Delete(delete) => {
                delete.recheck.iter().for_each(&mut *visit);
                delete.returning.iter().flatten().for_each(visit);
            }
            Node::Merge(merge) => {
                merge.recheck.iter().for_each(&mut *visit);
                merge.returning.iter().flatten().for_each(&mut *visit);
                for clause in &merge.clauses {
                    clause.condition.iter().for_each(&mut *visit);
                    match &clause.action {
                        MergeAction::Nothing | MergeAction::Delete => {}
                        MergeAction::Update(assignments) => assignments.iter().for_each(|(_, value)| visit(value)),
                        MergeAction::Insert(values) => values.iter().for_each(&mut *visit),
                    }
                }
            }
        }
    }

    /// Returns whether the plan's rows come from a [`Node::Sort`] through operators that preserve order.
    pub fn is_sorted(&self) -> bool {
        match &self.node {
            Node::Sort { .. } => true,
            Node::Filter { input, .. }
            | Node::OneTimeFilter { input, .. }
            | Node::Project { input, .. }
            | Node::Limit { input, .. }
            | Node::With { input, .. }
            | Node::Distinct { input, on: Some(_) } => input.is_sorted(),
            _ => false,
        }
    }

    /// The table that the node writes.
    pub fn result_relation(&self) -> Option<&ResultRelation> {
        match &self.node {
            Node::Insert(insert) => Some(&insert.target),
            Node::Update(update) => Some(&update.target),
            Node::Delete(delete) => Some(&delete.target),
            Node::Merge(merge) => Some(&merge.target),
            _ => None,
        }
    }

    /// Whether the node may add a key to a deferrable unique constraint.
    pub fn writes_deferrable_key(&self) -> bool {
        !matches!(self.node, Node::Delete(_))
            && self.result_relation().is_some_and(|target| target.table.has_deferrable_key())
    }

    /// The plans of the subqueries in the node's own expressions.
    pub fn for_each_subplan<'a>(&'a self, visit: &mut dyn FnMut(&'a Plan)) {
        self.for_each_expr(&mut |expr| expr.for_each_subplan(visit));
    }

    /// Every node of the tree, subqueries included.
    pub fn for_each_node<'a>(&'a self, visit: &mut dyn FnMut(&'a Plan)) {
        visit(self);
        self.for_each_subplan(&mut |subplan| subplan.for_each_node(visit));
        self.for_each_input(&mut |input| input.for_each_node(visit));
    }
}

impl super::AggregateCall {
    /// Visits the expressions of the aggregate call.
    pub fn for_each_expr<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        self.args.iter().chain(&self.filter).for_each(&mut *visit);
        self.order_by.iter().for_each(|key| visit(&key.expr));
    }
}
