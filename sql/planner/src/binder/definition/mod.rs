//! Binding of definitions for the catalog (see [`alluvium_catalog::stored`]).
//!
//! The nodes of the tree are numbered, and the tree is bound like any other while a [`Recorder`] notes what each node was
//! resolved to. Then the nodes are replaced by their identities. So names are resolved in one place only, the binder.

pub(super) mod argument_fields;
mod casts;
mod change;
mod implied_operators;
mod prepare;
mod recorder;
mod rewrite;
mod row_values;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::{Definition, Tree, condition_query};
use alluvium_catalog::{Function, Oid, Table};
use alluvium_syntax::ast::{self, Expr, ExprKind, FromItem, Origin, Pos, Step};
use alluvium_syntax::{VisitorMut, Walk};
use alluvium_types::DataType;
pub(super) use recorder::{EntryId, Recorder};

use super::names::{Clause, Level, Namespace, Scope};
use super::{Binder, ScalarColumns};
use crate::PlanContext;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;

/// The context for binding a definition that the catalog will store, such as a view's query or a column default.
#[derive(Clone, Copy, Debug)]
pub struct Definer {
    /// The role that needs USAGE on the schemas that are named.
    pub role: Oid,
}

impl Definer {
    /// Binds the query of a view.
    pub fn query(self, query: &ast::Query, context: &PlanContext<'_>) -> Result<Definition> {
        let store = |query| Tree::Statement(ast::Dml::Query(Box::new(query)));
        self.define(query.clone(), store, context, |binder, query| binder.query(query, None, true).map(drop))
    }

    /// Binds a statement of a routine's body. The context has the types of its arguments as parameter hints.
    pub fn body(self, statement: &ast::Dml, function: &Function, context: &PlanContext<'_>) -> Result<Definition> {
        let value = |(index, input): (usize, &alluvium_catalog::Parameter)| Scalar::Parameter {
            index,
            data_type: input.data_type,
        };
        let arguments = Namespace::of_arguments(function, function.inputs().enumerate().map(value));
        let level = Level::default();
        let scope = Scope { namespace: &arguments, parent: None, level: &level, clause: Clause::Where };
        let mut statement = statement.clone();
        argument_fields::select_fields(&mut statement, function)?;
        self.define(statement, Tree::Statement, context, |binder, statement| {
            binder.at_top_level = true;
            binder.dml(statement, Some(&scope)).map(drop)
        })
    }

    /// Binds an expression, as [`super::bind_scalar`] does. Columns of an unnamed relation are stored by name.
    pub fn expression(
        self,
        expr: &Expr,
        columns: ScalarColumns<'_>,
        target: Option<DataType>,
        context: &PlanContext<'_>,
    ) -> Result<Definition> {
        self.define(expr.clone(), Tree::Expression, context, |binder, expr| {
            binder.over_columns(expr, columns, target)?;
            target.into_iter().for_each(|to| binder.record_rows(expr, to));
            binder.require_noted_calls()
        })
    }

    /// Binds a condition of a policy.
    pub fn policy(self, expr: &Expr, table: &Arc<Table>, context: &PlanContext<'_>) -> Result<Definition> {
        // Bound alone first, for errors that name the policy.
        let mut binder = Binder::new(context).without_policies();
        let schema = binder.schema_of(table.schema);
        let first = binder.columns.add_table(table, &table.name);
        let row = Scan { inherit: false, table: table.clone(), first, alias: table.name.clone(), sample: None };
        binder.policy_expression(expr, &row, table.name.clone(), schema.clone())?;
        self.query(&condition_query(expr, &ast::QualifiedName::new(schema.as_deref(), &table.name), &[]), context)
    }

    fn define<T: Walk + Clone>(
        self,
        mut written: T,
        store: fn(T) -> Tree,
        context: &PlanContext<'_>,
        bind: impl Fn(&mut Binder<'_>, &T) -> Result<()>,
    ) -> Result<Definition> {
        let origin = prepare::take_origin(&mut written)?;
        written.walk_mut(&mut prepare::RepeatConstants)?;
        let mut has_collations = Binder::new(context).has_collations;
        // Each further round has fewer joins with an alias, fewer implied operators, or collations for the first time.
        loop {
            let mut tree = written.clone();
            tree.walk_mut(&mut Numbering::default())?;
            let mut binder = Binder::new(context).without_policies();
            binder.has_source = false;
            binder.has_collations = has_collations;
            binder.recorder = Some(Box::new(Recorder::new(self, &tree)?));
            let bound = binder.with_origin(origin.clone(), |binder| bind(binder, &tree));
            // As in `Binder::top_level`, the expressions before the first collation must be bound again.
            if binder.has_collations && !has_collations {
                has_collations = true;
                continue;
            }
            let joined_row = binder.recorder.as_ref().and_then(|recorder| recorder.joined_row.clone());
            if let Some(node) = binder.recorder.as_ref().and_then(|recorder| recorder.operators.to_write_out) {
                implied_operators::write_out(node, &tree, &mut written)?;
                continue;
            }
            if let Err(error) = bound {
                let mut joins = prepare::JoinsToSubqueries { alias: joined_row.as_deref().unwrap_or(""), found: false };
                written.walk_mut(&mut joins)?;
                if joins.found {
                    continue;
                }
                return Err(if origin == Origin::Written { located(error, &written, context, bind) } else { error });
            }
            if binder.parameters.len() > context.parameter_hints.len() {
                let message = format!("there is no parameter ${}", binder.parameters.len());
                return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message));
            }
            let recorder = binder
                .recorder
                .ok_or_else(|| SqlError::internal("parse analysis is not recording a stored definition"))?;
            recorder.operators.require_all_placed()?;
            let implied = recorder.implied.iter().cloned().chain(recorder.rows.dependencies()).collect();
            let mut rewrite = rewrite::Rewrite { recorder: &recorder, context, implied };
            tree.walk_mut(&mut rewrite)?;
            return Definition::bound(&store(tree), rewrite.implied, &context.catalog);
        }
    }
}

/// Adds the statement position to an error. The numbered tree has no positions, so the written tree is bound to find
/// the position.
fn located<T>(
    error: SqlError,
    written: &T,
    context: &PlanContext<'_>,
    bind: impl Fn(&mut Binder<'_>, &T) -> Result<()>,
) -> SqlError {
    match bind(&mut Binder::new(context).without_policies(), written) {
        Err(placed) if placed.message() == error.message() => placed,
        _ => error,
    }
}

/// Returns the number of a node of the written tree. Nodes that were inserted later have no number.
fn number(pos: Pos) -> Option<usize> {
    pos.offset()
}

/// Returns the node number that identifies a FROM item. A join uses the number of the first item on its right side.
fn entry_number(mut item: &FromItem) -> Option<usize> {
    if let FromItem::Join(join) = item {
        item = &join.right;
    }
    loop {
        return number(match item {
            FromItem::Join(join) => {
                item = &join.left;
                continue;
            }
            FromItem::Relation { relation, .. } => relation.name.pos,
            FromItem::Subquery { pos, .. } => *pos,
            FromItem::Functions(functions) => functions.functions.first()?.0.pos,
        });
    }
}

/// A visitor that replaces the source positions of syntax nodes by unique numbers, starting at 1. A number still
/// identifies its node after the binder has copied the node.
#[derive(Default)]
struct Numbering {
    last: u32,
}

impl Numbering {
    fn next(&mut self) -> Pos {
        self.last += 1;
        Pos::new(self.last)
    }
}

impl VisitorMut for Numbering {
    fn dml(&mut self, statement: &mut ast::Dml) -> Result<()> {
        self.number_targets(statement)
    }

    fn function(&mut self, name: &mut ast::FunctionName) -> Result<()> {
        name.0.pos = self.next();
        Ok(())
    }

    fn operator(&mut self, name: &mut ast::OperatorName) -> Result<()> {
        name.0.pos = self.next();
        Ok(())
    }

    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        match item {
            FromItem::Relation { relation, .. } => relation.name.pos = self.next(),
            FromItem::Subquery { pos, .. } => *pos = self.next(),
            FromItem::Functions(_) | FromItem::Join(_) => {}
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        expr.pos = self.next();
        if let ExprKind::Indirection { steps, .. } = &mut expr.kind {
            for step in steps {
                if let Step::Field(name) = step {
                    name.pos = self.next();
                }
            }
        }
        Ok(())
    }
}
