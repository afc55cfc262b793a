//! How the queries of views name the columns of what they read. A query keeps the names that it was written with: where a relation's
//! columns are called otherwise now, its alias lists them.

use syntax::ast::{Alias, ColumnRef, FromItem, Ident, JoinCondition, Select};
use syntax::{Visitor, VisitorMut, Walk, parse_query};

use super::alter_relation::put_definition;
use super::view::{is_named, star_prefix, unqualify};
use super::work::Work;
use crate::catalog::Relation;
use crate::error::Result;

/// Calls `each` with the columns that the alias of a relation lists, wherever a query reads the relation.
struct Aliases<'a, F> {
    relation: (&'a str, &'a str),
    each: F,
}

impl<F: FnMut(&mut Vec<Ident>)> VisitorMut for Aliases<'_, F> {
    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        let FromItem::Relation { relation, alias, .. } = item else { return Ok(()) };
        if !is_named(&relation.name, self.relation) {
            return Ok(());
        }
        let mut columns = alias.as_mut().map_or_else(Vec::new, |alias| std::mem::take(&mut alias.columns));
        (self.each)(&mut columns);
        match alias {
            Some(alias) => alias.columns = columns,
            None if columns.is_empty() => {}
            None => *alias = Some(Alias { name: Ident::new(self.relation.1), columns }),
        }
        Ok(())
    }

    fn column(&mut self, column: &mut ColumnRef) -> Result<()> {
        unqualify(column, self.relation);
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

impl Work<'_> {
    /// Changes the lists of column names in all views over a relation.
    fn change_aliases(&mut self, relation: &Relation, mut change: impl FnMut(&mut Vec<Ident>)) -> Result<()> {
        let schema = self.catalog.schema_name(relation.schema()).unwrap_or_default().to_owned();
        let views: Vec<Relation> = self.catalog.views_over(relation.oid()).collect();
        for view in views {
            let Some((text, _)) = view.definition() else { continue };
            let mut query = parse_query(text)?;
            let before = query.clone();
            query.walk_mut(&mut Aliases { relation: (&schema, relation.name()), each: &mut change })?;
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
            let each = |columns: &mut Vec<Ident>| {
                let given = at.and_then(|at| columns.get(at));
                names.push(given.map_or_else(|| column.to_owned(), |given| given.name.clone()));
            };
            parse_query(text)?.walk_mut(&mut Aliases { relation: (schema, relation.name()), each })?;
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
            columns.extend(unlisted.map(Ident::new));
        })
    }

    /// No view takes a new column for one that it names so already.
    pub fn add_column_name(&mut self, relation: &Relation, column: &str) -> Result<()> {
        let names = column_names(relation);
        self.change_aliases(relation, |columns| {
            if columns.iter().any(|known| known.name == column) {
                columns.extend(names.iter().skip(columns.len()).map(Ident::new));
                let is_free = |name: &String| columns.iter().all(|known| known.name != *name);
                let free = (1..).map(|number| format!("{column}_{number}")).find(is_free);
                columns.extend(free.map(Ident::new));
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
    impl Visitor for Names<'_> {
        fn column(&mut self, column: &ColumnRef) -> Result<()> {
            self.1 |= column.parts.iter().any(|part| part.name == self.0);
            Ok(())
        }

        fn select(&mut self, select: &Select) -> Result<()> {
            // A star inside reads every column.
            self.1 |= select.targets.iter().any(|target| star_prefix(target).is_some());
            Ok(())
        }

        fn from_item(&mut self, item: &FromItem) -> Result<()> {
            let FromItem::Join(join) = item else { return Ok(()) };
            self.1 |= match &join.condition {
                JoinCondition::Using { columns, .. } => columns.iter().any(|column| column.name == self.0),
                JoinCondition::Natural => true,
                JoinCondition::On(_) | JoinCondition::Cross => false,
            };
            Ok(())
        }
    }
    let mut names = Names(column, false);
    parse_query(query)?.walk(&mut names)?;
    Ok(names.1)
}
