//! Walks over syntax trees.
//!
//! The parser's own traversal is generic over its visitor, so each visitor compiles a copy of it for every type of node:
//! some 1,400 functions. [`visit`] has one copy, and calls the visitor through a trait object.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, ObjectName, Query, Select, SetExpr, TableFactor, VisitMut, VisitorMut};

use crate::error::{Result, SqlError};

/// What a walk does at the nodes that it meets. An error ends the walk.
pub trait TreeVisitor {
    /// Before the parts of a query.
    fn query(&mut self, _query: &mut Query) -> Result<()> {
        Ok(())
    }

    /// Before the parts of a SELECT.
    fn select(&mut self, _select: &mut Select) -> Result<()> {
        Ok(())
    }

    /// Before the parts of an item of FROM.
    fn table_factor(&mut self, _factor: &mut TableFactor) -> Result<()> {
        Ok(())
    }

    /// A relation's name, wherever it stands.
    fn relation(&mut self, _name: &mut ObjectName) -> Result<()> {
        Ok(())
    }

    /// After the parts of an expression.
    fn expr(&mut self, _expr: &mut Expr) -> Result<()> {
        Ok(())
    }
}

/// Walks over a tree, depth first.
pub fn visit(tree: &mut impl VisitMut, visitor: &mut dyn TreeVisitor) -> Result<()> {
    match tree.visit(&mut Adapter(visitor)) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Whether a query contains an INSERT, UPDATE, DELETE or MERGE.
pub fn modifies_data(query: &Query) -> bool {
    struct Found(bool);
    impl TreeVisitor for Found {
        fn query(&mut self, query: &mut Query) -> Result<()> {
            self.0 |=
                matches!(*query.body, SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_));
            Ok(())
        }
    }
    let mut found = Found(false);
    visit(&mut query.clone(), &mut found).expect("the visitor never fails");
    found.0
}

struct Adapter<'a>(&'a mut dyn TreeVisitor);

fn flow(result: Result<()>) -> ControlFlow<SqlError> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

impl VisitorMut for Adapter<'_> {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        flow(self.0.query(query))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<SqlError> {
        flow(self.0.select(select))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        flow(self.0.table_factor(factor))
    }

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<SqlError> {
        flow(self.0.relation(name))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        flow(self.0.expr(expr))
    }
}
