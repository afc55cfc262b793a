//! How the queries of views name the columns of what they read. A query keeps the names that it was written with: where a relation's
//! columns are called otherwise now, its alias lists them.

use sqlparser::ast::{
    Expr, JoinConstraint, JoinOperator, Select, SelectItem, TableAlias, TableAliasColumnDef, TableFactor,
    TableWithJoins,
};

use super::alter_relation::put_definition;
use super::view::{quoted, unqualify};
use super::work::{Work, identifier, name_parts};
use crate::catalog::Relation;
use crate::error::Result;
use crate::parser::{TreeVisitor, parse_query, visit};

/// Calls `each` with the columns that the alias of a relation lists, wherever a query reads the relation.
struct Aliases<'a, F> {
    relation: (&'a str, &'a str),
    each: F,
}

impl<F: FnMut(&mut Vec<TableAliasColumnDef>)> TreeVisitor for Aliases<'_, F> {
    fn table_factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        let TableFactor::Table { name, alias, args: None, .. } = factor else { return Ok(()) };
        if name_parts(name)? != [self.relation.0, self.relation.1] {
            return Ok(());
        }
        let mut columns = alias.as_mut().map_or_else(Vec::new, |alias| std::mem::take(&mut alias.columns));
        (self.each)(&mut columns);
        match alias {
            Some(alias) => alias.columns = columns,
            None if columns.is_empty() => {}
            None => {
                let name = quoted(self.relation.1);
                *alias = Some(TableAlias { explicit: true, name, columns, at: None });
            }
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        unqualify(expr, self.relation);
        Ok(())
    }
}

/// Names of a relation's columns, in order.
fn column_names(relation: &Relation) -> Vec<String> {
    match relation {
        Relation::Table(table) => table.live_columns().map(|(_, column)| column.name.clone()).collect(),
        Relation::View(view) => view.columns.iter().map(|(name, _)| name.clone()).collect(),
        _ => Vec::new(),
    }
}

fn listed(name: &str) -> TableAliasColumnDef {
    TableAliasColumnDef { name: quoted(name), data_type: None }
}

impl Work<'_> {
    /// Changes the lists of column names in all views over a relation.
    fn change_aliases(
        &mut self,
        relation: &Relation,
        mut change: impl FnMut(&mut Vec<TableAliasColumnDef>),
    ) -> Result<()> {
        let schema = self.catalog.schema_name(relation.schema()).unwrap_or_default().to_owned();
        let views: Vec<Relation> = self.catalog.views_over(relation.oid()).collect();
        for view in views {
            let Some((text, _)) = view.definition() else { continue };
            let mut query = parse_query(text)?;
            let before = query.clone();
            visit(&mut query, &mut Aliases { relation: (&schema, relation.name()), each: &mut change })?;
            if query != before {
                put_definition(self, &view, query.to_string())?;
            }
        }
        Ok(())
    }

    /// The views over a relation whose queries name one of its columns.
    pub fn views_naming(&self, relation: &Relation, column: &str) -> Result<Vec<Relation>> {
        let at = column_names(relation).iter().position(|name| name == column);
        let schema = self.catalog.schema_name(relation.schema()).unwrap_or_default();
        let mut naming = Vec::new();
        for view in self.catalog.views_over(relation.oid()) {
            let Some((text, _)) = view.definition() else { continue };
            let mut names = Vec::new();
            let each = |columns: &mut Vec<TableAliasColumnDef>| {
                let given = at.and_then(|at| columns.get(at));
                names.push(given.map_or_else(|| column.to_owned(), |given| identifier(&given.name)));
            };
            visit(&mut parse_query(text)?, &mut Aliases { relation: (schema, relation.name()), each })?;
            for name in names {
                if mentions(text, &name)? {
                    naming.push(view);
                    break;
                }
            }
        }
        Ok(naming)
    }

    /// Views go on naming a column of a relation as they do before it is renamed.
    pub fn keep_column_name(&mut self, relation: &Relation, column: &str) -> Result<()> {
        let names = column_names(relation);
        let Some(at) = names.iter().position(|name| name == column) else { return Ok(()) };
        self.change_aliases(relation, |columns| {
            let unlisted = names.iter().take(at + 1).skip(columns.len());
            columns.extend(unlisted.map(|name| listed(name)));
        })
    }

    /// No view takes a new column for one that it names so already.
    pub fn add_column_name(&mut self, relation: &Relation, column: &str) -> Result<()> {
        let names = column_names(relation);
        self.change_aliases(relation, |columns| {
            if columns.iter().any(|known| identifier(&known.name) == column) {
                columns.extend(names.iter().skip(columns.len()).map(|name| listed(name)));
                let is_free = |name: &String| columns.iter().all(|known| identifier(&known.name) != *name);
                let free = (1..).map(|number| format!("{column}_{number}")).find(is_free);
                columns.extend(free.as_deref().map(listed));
            }
        })
    }

    /// The names that follow that of a dropped column stay with their columns.
    pub fn drop_column_name(&mut self, relation: &Relation, column: &str) -> Result<()> {
        let Some(at) = column_names(relation).iter().position(|name| name == column) else { return Ok(()) };
        self.change_aliases(relation, |columns| {
            if at < columns.len() {
                columns.remove(at);
            }
        })
    }
}

/// Whether a query kept as text names a column (of whatever relation).
fn mentions(query: &str, column: &str) -> Result<bool> {
    struct Names<'a>(&'a str, bool);
    impl TreeVisitor for Names<'_> {
        fn expr(&mut self, expr: &mut Expr) -> Result<()> {
            self.1 |= match expr {
                Expr::Identifier(ident) => identifier(ident) == self.0,
                Expr::CompoundIdentifier(parts) => parts.iter().any(|part| identifier(part) == self.0),
                _ => false,
            };
            Ok(())
        }

        fn select(&mut self, select: &mut Select) -> Result<()> {
            let is_star =
                |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
            // A star inside reads every column.
            self.1 |= select.projection.iter().any(is_star) || select.from.iter().any(|table| joins_by(table, self.0));
            Ok(())
        }

        fn table_factor(&mut self, factor: &mut TableFactor) -> Result<()> {
            if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
                self.1 |= joins_by(table_with_joins, self.0);
            }
            Ok(())
        }
    }
    let mut names = Names(column, false);
    visit(&mut parse_query(query)?, &mut names)?;
    Ok(names.1)
}

/// Whether USING names a column, or NATURAL might.
fn joins_by(table: &TableWithJoins, column: &str) -> bool {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    table.joins.iter().any(|join| match &join.join_operator {
        Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on) => match on {
            JoinConstraint::Using(names) => {
                names.iter().any(|name| name_parts(name).is_ok_and(|parts| parts.iter().any(|part| part == column)))
            }
            JoinConstraint::Natural => true,
            JoinConstraint::On(_) | JoinConstraint::None => false,
        },
        _ => false,
    })
}
