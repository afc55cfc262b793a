//! Conditions of policies and triggers. Each is stored as the query `SELECT FROM table … WHERE condition`, which gives the rows that
//! it reads their names and lets it have subqueries.

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::ast::{
    Alias, ColumnRef, Expr, FromItem, Ident, Origin, Pos, QualifiedName, Query, QueryBody, RelationRef, Select,
};
use alluvium_syntax::{Visitor, VisitorMut, Walk};

use super::{Definition, casts};
use crate::Catalog;

/// The query that stores a condition. It reads one row of the relation for each alias, or else one under the relation's name.
pub fn condition_query(condition: &Expr, relation: &QualifiedName, aliases: &[&str]) -> Query {
    let entry = |alias: Option<&str>| FromItem::Relation {
        relation: RelationRef { name: relation.clone(), only: false },
        alias: alias.map(|alias| Alias { name: Ident::new(alias), columns: Vec::new() }),
        sample: None,
    };
    let from = match aliases {
        [] => vec![entry(None)],
        aliases => aliases.iter().map(|alias| entry(Some(alias))).collect(),
    };
    let select = Select { from, filter: Some(condition.clone()), ..Select::default() };
    Query::new(QueryBody::Select(Box::new(select)), Pos::NONE)
}

/// The stored condition of a policy or trigger, with the current names of the objects that it uses.
pub struct Condition {
    /// The expression.
    pub expr: Expr,
    /// The name by which the condition refers to its first row.
    pub alias: String,
    /// The name of the relation.
    pub relation: String,
}

impl Condition {
    pub(super) fn of(query: Query) -> Result<Self> {
        if let QueryBody::Select(select) = query.body
            && let Select { from, filter: Some(expr), .. } = *select
            && let Some(FromItem::Relation { relation, alias, .. }) = from.into_iter().next()
        {
            let expr = match query.origin {
                Origin::Stored { casts } => casts::with_casts(expr, casts),
                Origin::Written => expr,
            };
            let relation = relation.name.name;
            return Ok(Self { expr, alias: alias.map_or_else(|| relation.clone(), |alias| alias.name.name), relation });
        }
        Err(SqlError::internal("a stored condition is not a query with WHERE"))
    }

    /// Returns the expression as CREATE POLICY accepts it. Columns of the row are qualified by the table's name inside
    /// subqueries, and are unqualified elsewhere.
    pub(super) fn over_table(self) -> Result<Expr> {
        let Self { mut expr, alias, relation } = self;
        expr.walk_mut(&mut OverTable { alias, relation, depth: 0 })?;
        Ok(expr)
    }
}

/// Whether an expression has a subquery.
pub fn has_subquery(expr: &Expr) -> Result<bool> {
    struct Found(bool);
    impl Visitor for Found {
        fn query(&mut self, _: &Query) -> Result<()> {
            self.0 = true;
            Ok(())
        }
    }
    let mut found = Found(false);
    expr.walk(&mut found)?;
    Ok(found.0)
}

impl Definition {
    /// The condition that [`condition_query`] has stored.
    pub fn condition(&self, catalog: &Catalog) -> Result<Condition> {
        Condition::of(*self.query(catalog)?)
    }
}

/// A visitor that makes a condition refer to its row by the table's name. The row has an alias only if a FROM item of a
/// subquery has taken that name. The two then exchange their names.
struct OverTable {
    alias: String,
    relation: String,
    depth: usize,
}

impl OverTable {
    fn exchange(&self, name: &mut String) {
        if *name == self.alias {
            name.clone_from(&self.relation);
        } else if *name == self.relation {
            name.clone_from(&self.alias);
        }
    }
}

impl VisitorMut for OverTable {
    fn query(&mut self, query: &mut Query) -> Result<()> {
        self.depth += 1;
        query.locking.iter_mut().flat_map(|lock| &mut lock.of).for_each(|entry| self.exchange(&mut entry.name));
        Ok(())
    }

    fn after_query(&mut self, _: &mut Query) -> Result<()> {
        self.depth -= 1;
        Ok(())
    }

    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        let alias = match item {
            FromItem::Relation { alias, .. } | FromItem::Subquery { alias, .. } => alias,
            FromItem::Functions(functions) => &mut functions.alias,
            _ => return Ok(()),
        };
        alias.iter_mut().for_each(|alias| self.exchange(&mut alias.name.name));
        Ok(())
    }

    fn column(&mut self, ColumnRef { parts, star }: &mut ColumnRef) -> Result<()> {
        match (parts.len(), *star) {
            (2, false) if self.depth == 0 => _ = parts.remove(0),
            (2, false) | (1, true) => self.exchange(&mut parts[0].name),
            _ => {}
        }
        Ok(())
    }
}
