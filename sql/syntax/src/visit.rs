//! Depth-first walks over queries and expressions.
//!
//! A visitor is called through a trait object, so each walk is compiled once, however many visitors there are.

use alluvium_base::error::Result;

use crate::ast::*;

macro_rules! visitor {
    ($(#[$doc:meta])* $name:ident $($mutable:tt)?) => {
        $(#[$doc])*
        pub trait $name {
            /// Called before the parts of a statement, or of the body of a common table expression.
            fn dml(&mut self, _statement: &$($mutable)? Dml) -> Result<()> { Ok(()) }
            /// Called before the parts of a query.
            fn query(&mut self, _query: &$($mutable)? Query) -> Result<()> { Ok(()) }
            /// Called after the parts of a query.
            fn after_query(&mut self, _query: &$($mutable)? Query) -> Result<()> { Ok(()) }
            /// Called before the parts of a SELECT.
            fn select(&mut self, _select: &$($mutable)? Select) -> Result<()> { Ok(()) }
            /// Called before the parts of an entry of FROM.
            #[allow(clippy::wrong_self_convention)]
            fn from_item(&mut self, _item: &$($mutable)? FromItem) -> Result<()> { Ok(()) }
            /// Called before the parts of an expression.
            fn expr(&mut self, _expr: &$($mutable)? Expr) -> Result<()> { Ok(()) }
            /// Called after the parts of an expression.
            fn after_expr(&mut self, _expr: &$($mutable)? Expr) -> Result<()> { Ok(()) }
            /// Visits a relation that is read or written. It may be the name of a common table expression.
            fn relation(&mut self, _relation: &$($mutable)? RelationRef) -> Result<()> { Ok(()) }
            /// Visits a column reference.
            fn column(&mut self, _column: &$($mutable)? ColumnRef) -> Result<()> { Ok(()) }
            /// Visits the name of a function.
            fn function(&mut self, _name: &$($mutable)? FunctionName) -> Result<()> { Ok(()) }
            /// Visits the name of an operator.
            fn operator(&mut self, _name: &$($mutable)? OperatorName) -> Result<()> { Ok(()) }
            /// Visits the name of a type. Its modifiers are constants, and are not visited.
            fn type_name(&mut self, _name: &$($mutable)? TypeName) -> Result<()> { Ok(()) }
            /// Visits the name of a collation.
            fn collation(&mut self, _name: &$($mutable)? CollationName) -> Result<()> { Ok(()) }
        }
    };
}

visitor! {
    /// Callbacks of a walk that reads a tree. An error ends the walk.
    Visitor
}

visitor! {
    /// Callbacks of a walk that changes a tree. An error ends the walk.
    VisitorMut mut
}

/// A node that can be walked.
pub trait Walk {
    /// Visits the node and all below it.
    fn walk(&self, visitor: &mut dyn Visitor) -> Result<()>;

    /// Visits the node and all its descendants with mutable access. If a node is replaced, the walk continues with the
    /// children of the replacement.
    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut) -> Result<()>;
}

/// Implements [`Walk`] from a list of patterns, each with the children that it binds. `before` and `after` name callbacks.
macro_rules! walk {
    ($(impl $(<$($parameter:ident),+>)? for $node:ty $(, before $before:ident)? $(, after $after:ident)? {
        $($pattern:pat => [$($child:ident),*],)+
    })+) => {
        $(impl $(<$($parameter: Walk),+>)? Walk for $node {
            fn walk(&self, visitor: &mut dyn Visitor) -> Result<()> {
                $(visitor.$before(self)?;)?
                match self {
                    $($pattern => { $($child.walk(visitor)?;)* })+
                }
                $(visitor.$after(self)?;)?
                Ok(())
            }

            fn walk_mut(&mut self, visitor: &mut dyn VisitorMut) -> Result<()> {
                $(visitor.$before(self)?;)?
                match self {
                    $($pattern => { $($child.walk_mut(visitor)?;)* })+
                }
                $(visitor.$after(self)?;)?
                Ok(())
            }
        })+
    };
}

impl<T: Walk> Walk for Box<T> {
    fn walk(&self, visitor: &mut dyn Visitor) -> Result<()> {
        alluvium_base::stack::check()?;
        (**self).walk(visitor)
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut) -> Result<()> {
        alluvium_base::stack::check()?;
        (**self).walk_mut(visitor)
    }
}

impl<T: Walk> Walk for Vec<T> {
    fn walk(&self, visitor: &mut dyn Visitor) -> Result<()> {
        alluvium_base::stack::check()?;
        self.iter().try_for_each(|node| node.walk(visitor))
    }

    fn walk_mut(&mut self, visitor: &mut dyn VisitorMut) -> Result<()> {
        alluvium_base::stack::check()?;
        self.iter_mut().try_for_each(|node| node.walk_mut(visitor))
    }
}

walk! {
    impl<T> for Option<T> { Some(node) => [node], None => [], }
    impl<A, B> for (A, B) { (first, second) => [first, second], }
    impl for (Ident, Window) { (_, window) => [window], }

    impl for RelationRef, before relation { _ => [], }
    impl for ColumnRef, before column { _ => [], }
    impl for FunctionName, before function { _ => [], }
    impl for OperatorName, before operator { _ => [], }
    impl for TypeName, before type_name { _ => [], }
    impl for CollationName, before collation { _ => [], }
    impl for TypedColumn { Self { type_name, collation, .. } => [type_name, collation], }

    impl for Expr, before expr, after after_expr { Self { kind, .. } => [kind], }
    impl for ExprKind {
        Self::Literal(_) | Self::Parameter(_) | Self::Value { .. } => [],
        Self::Default | Self::CurrentOf(_) => [],
        Self::Column(column) => [column],
        Self::Indirection { base, steps } => [base, steps],
        Self::Unary { op, operand } => [op, operand],
        Self::Binary { left, op, right } | Self::QuantifiedArray { left, op, array: right, .. } => [left, op, right],
        Self::And(list) | Self::Or(list) | Self::Array(list) => [list],
        Self::Special { args: list, .. } | Self::Row { fields: list, .. } => [list],
        Self::Not(operand) | Self::Is { operand, .. } => [operand],
        Self::Distinct { left, right, .. } => [left, right],
        Self::Between { operand, low, high, .. } => [operand, low, high],
        Self::InList { operand, list, .. } => [operand, list],
        Self::InQuery { operand, query, .. } => [operand, query],
        Self::Like { operand, pattern, escape, .. } => [operand, pattern, escape],
        Self::QuantifiedQuery { left, op, query, .. } => [left, op, query],
        Self::Cast { operand, to } => [operand, to],
        Self::Collate { operand, collation } => [operand, collation],
        Self::Case { operand, branches, otherwise } => [operand, branches, otherwise],
        Self::Call(call) => [call],
        Self::Json(call) => [call],
        Self::Xml(call) => [call],
        Self::Annotated { annotation, operand } => [operand, annotation],
        Self::ArrayQuery(query) | Self::Subquery(query) | Self::Exists(query) => [query],
    }
    impl for Annotation {
        Self::ImplicitCast(to) => [to],
        Self::AttributesOf(_) | Self::Using(_) | Self::Operators(_) | Self::ProcedureCall => [],
        Self::Casts(_) | Self::AddedAttribute(_) => [],
    }
    impl for Step {
        Self::Field(_) | Self::Star => [],
        Self::Index(index) => [index],
        Self::Slice(lower, upper) => [lower, upper],
    }
    impl for Call { Self { name, args, order_by, filter, over, .. } => [name, args, order_by, filter, over], }
    impl for JsonCall {
        Self { args, query, passing, returning, options, order_by, filter, over, table, .. } =>
            [args, query, passing, returning, options, order_by, filter, over, table],
    }
    impl for JsonValue { Self { expr, .. } => [expr], }
    impl for (JsonValue, Ident) { (value, _) => [value], }
    impl for JsonReturning { Self { type_name, .. } => [type_name], }
    impl for JsonOptions { Self { on_empty, on_error, .. } => [on_empty, on_error], }
    impl for JsonBehavior { Self::Default(value) => [value], _ => [], }
    impl for JsonTablePath { Self { columns, .. } => [columns], }
    impl for JsonColumn {
        Self::Ordinality(_) => [],
        Self::Value { returning, options, .. } => [returning, options],
        Self::Nested(path) => [path],
    }
    impl for XmlCall { Self { function, named, args } => [named, args, function], }
    impl for XmlFunction { Self::Serialize { to, .. } => [to], Self::Table(columns) => [columns], _ => [], }
    impl for XmlNamed { Self { value, .. } => [value], }
    impl for XmlColumn { Self { type_name, path, default, .. } => [type_name, path, default], }
    impl for Argument { Self { value, .. } => [value], }
    impl for Over { Self::Named(_) => [], Self::Window(window) => [window], }
    impl for Window { Self { partition_by, order_by, frame, .. } => [partition_by, order_by, frame], }
    impl for Frame { Self { start, end, .. } => [start, end], }
    impl for FrameBound {
        Self::Preceding(offset) | Self::Following(offset) => [offset],
        Self::UnboundedPreceding | Self::CurrentRow | Self::UnboundedFollowing => [],
    }

    impl for Query, before query, after after_query {
        Self { with, body, order_by, limit, offset, .. } => [with, body, order_by, limit, offset],
    }
    impl for With { Self { ctes, .. } => [ctes], }
    impl for Cte { Self { body, cycle, .. } => [body, cycle], }
    impl for CycleClause { Self { values, .. } => [values], }
    impl for QueryBody {
        Self::Select(select) => [select],
        Self::Values(rows) => [rows],
        Self::SetOperation { left, right, .. } => [left, right],
    }
    impl for Select, before select {
        Self { distinct, targets, from, filter, group_by, having, windows, .. } =>
            [distinct, targets, from, filter, group_by, having, windows],
    }
    impl for Target { Self { expr, .. } => [expr], }
    impl for Grouping {
        Self::Expr(expr) => [expr],
        Self::Empty => [],
        Self::Rollup(exprs) | Self::Cube(exprs) => [exprs],
        Self::Sets(sets) => [sets],
    }
    impl for OrderBy { Self { expr, direction, .. } => [expr, direction], }
    impl for Direction { Self::Using(op) => [op], Self::Default | Self::Ascending | Self::Descending => [], }

    impl for FromItem, before from_item {
        Self::Relation { relation, sample, .. } => [relation, sample],
        Self::Subquery { query, .. } => [query],
        Self::Functions(functions) => [functions],
        Self::Join(join) => [join],
    }
    impl for TableSample { Self { method, args, seed } => [method, args, seed], }
    impl for FromFunctions { Self { functions, definitions, .. } => [functions, definitions], }
    impl for Join { Self { left, right, condition, .. } => [left, right, condition], }
    impl for JoinCondition { Self::On(condition) => [condition], Self::Cross | Self::Natural | Self::Using { .. } => [], }

    impl for Dml, before dml {
        Self::Query(query) => [query],
        Self::Insert(insert) => [insert],
        Self::Update(update) => [update],
        Self::Delete(delete) => [delete],
        Self::Merge(merge) => [merge],
    }
    impl for WriteTarget { Self { relation, .. } => [relation], }
    impl for ColumnTarget { Self { steps, .. } => [steps], }
    impl for Assignment {
        Self::Single(target, value) => [target, value],
        Self::Multiple(targets, value) => [targets, value],
    }
    impl for Returning { Self { targets, .. } => [targets], }
    impl for Insert {
        Self { with, target, columns, source, on_conflict, returning, .. } =>
            [with, target, columns, source, on_conflict, returning],
    }
    impl for OnConflict { Self { target, action, .. } => [target, action], }
    impl for ConflictTarget { Self::Keys { keys, predicate } => [keys, predicate], Self::Constraint(_) => [], }
    impl for ConflictKey { Self { expr, collation, .. } => [expr, collation], }
    impl for ConflictAction { Self::Nothing => [], Self::Update { assignments, filter } => [assignments, filter], }
    impl for Update {
        Self { with, target, assignments, from, filter, returning } => [with, target, assignments, from, filter, returning],
    }
    impl for Delete { Self { with, target, using, filter, returning } => [with, target, using, filter, returning], }
    impl for Merge {
        Self { with, target, source, condition, clauses, returning } => [with, target, source, condition, clauses, returning],
    }
    impl for MergeClause { Self { condition, action, .. } => [condition, action], }
    impl for MergeAction {
        Self::Nothing | Self::Delete => [],
        Self::Update(assignments) => [assignments],
        Self::Insert { columns, values, .. } => [columns, values],
    }
}
