//! Replacement of the identities of relations, FROM entries, columns and constraints by their current names.

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::ast::{
    ColumnRef, ColumnTarget, ConflictTarget, Dml, Expr, ExprKind, FromItem, Ident, Identity, MergeAction,
    QualifiedName, Query, QueryBody, Select, Step,
};
use alluvium_syntax::{Visitor, VisitorMut, Walk};
use alluvium_types::text::MAX_NAME_BYTES;
use hashbrown::{HashMap, HashSet};

use super::identity;
use crate::{Catalog, Oid, Table};

/// A set of names that makes each new one unique by a numeric suffix.
#[derive(Debug, Default)]
pub struct UniqueNames {
    /// Each name with the last suffix that was tried for it.
    taken: HashMap<String, usize>,
    /// For each open level, the names that it has taken: as they were asked for, and as they were given.
    levels: Vec<Vec<(String, String)>>,
}

impl UniqueNames {
    /// Reserves and returns `name`. If it is in use, tries `name_1`, `name_2` and so on.
    pub fn take(&mut self, name: &str) -> String {
        let mut unique = name.to_owned();
        while self.taken.contains_key(&unique) {
            let last = self.taken.entry_ref(name).or_default();
            *last += 1;
            let suffix = format!("_{last}");
            unique = name[..name.floor_char_boundary(MAX_NAME_BYTES - suffix.len())].to_owned() + &suffix;
        }
        self.taken.insert(unique.clone(), 0);
        if let Some(level) = self.levels.last_mut() {
            level.push((name.to_owned(), unique.clone()));
        }
        unique
    }

    /// Opens a query level. Its names differ from those around it, so that it hides none.
    pub fn enter(&mut self) {
        self.levels.push(Vec::new());
    }

    /// Closes a query level, and frees its names for sibling levels.
    pub fn leave(&mut self) {
        for (asked, given) in self.levels.pop().unwrap_or_default() {
            self.taken.remove(&given);
            self.taken.entry(asked).and_modify(|last| *last = 0);
        }
    }
}

/// The entries of a FROM list other than joins, from left to right.
pub fn entries(from: &[FromItem]) -> Vec<&FromItem> {
    let mut open: Vec<&FromItem> = from.iter().rev().collect();
    let mut found = Vec::new();
    while let Some(item) = open.pop() {
        match item {
            FromItem::Join(join) => open.extend([&join.right, &join.left]),
            entry => found.push(entry),
        }
    }
    found
}

/// Replaces the stored column references in an expression over a table's row by the columns' current names.
pub(super) fn of_expression(expr: &mut Expr, table: &Table) -> Result<()> {
    let aliases = HashMap::from_iter([(0, table.name.clone())]);
    expr.walk_mut(&mut Names { source: Source::Row(table), aliases })
}

/// Replaces all stored references in a query by the objects' current names. A relation keeps its schema unless there is
/// a search path that finds it.
pub(super) fn of_query(query: &mut dyn Walk, catalog: &Catalog, search_path: Option<&[String]>) -> Result<()> {
    let mut found = Aliases::default();
    query.walk(&mut found)?;
    let source = Source::Query { catalog, search_path, ctes: found.ctes };
    let taken = found.written.into_iter().map(|alias| (alias, 0)).collect();
    let mut unnamed =
        Unnamed { source: &source, names: UniqueNames { taken, levels: Vec::new() }, given: HashMap::new() };
    query.walk(&mut unnamed)?;
    let aliases = unnamed.given;
    query.walk_mut(&mut Names { source, aliases })
}

/// Returns the items of a query's top-level FROM clause, with joins flattened. The list is empty unless the query's
/// body is a SELECT.
pub fn own_entries(query: &Query) -> Vec<&FromItem> {
    if let QueryBody::Select(select) = &query.body { entries(&select.from) } else { Vec::new() }
}

/// A visitor that names the FROM items that take their names from their relations.
struct Unnamed<'s, 'a> {
    source: &'s Source<'a>,
    names: UniqueNames,
    given: HashMap<usize, String>,
}

impl Unnamed<'_, '_> {
    fn name_entries(&mut self, entries: Vec<&FromItem>) -> Result<()> {
        for entry in entries {
            if let FromItem::Relation { relation, alias: Some(alias), .. } = entry
                && let Some(number) = identity::entry_of(alias.name.identity.as_deref())
            {
                self.given.insert(number, self.names.take(&self.source.relation(&relation.name)?.name));
            }
        }
        Ok(())
    }
}

impl Visitor for Unnamed<'_, '_> {
    fn dml(&mut self, statement: &Dml) -> Result<()> {
        self.name_entries(statement.target_and_sources().map(|(_, sources)| entries(sources)).unwrap_or_default())
    }

    fn query(&mut self, query: &Query) -> Result<()> {
        self.names.enter();
        self.name_entries(own_entries(query))
    }

    fn after_query(&mut self, _: &Query) -> Result<()> {
        self.names.leave();
        Ok(())
    }
}

/// The names that a query gives to its FROM items and common table expressions.
#[derive(Default)]
struct Aliases {
    written: HashSet<String>,
    ctes: HashSet<String>,
}

impl Visitor for Aliases {
    fn dml(&mut self, statement: &Dml) -> Result<()> {
        let Some((target, sources)) = statement.target_and_sources() else { return Ok(()) };
        self.written.extend(target.alias.iter().map(|alias| alias.name.clone()));
        if let Some(returning) = statement.returning() {
            self.written.extend(returning.old.iter().chain(&returning.new).map(|row| row.name.clone()));
        }
        self.select(&Select { from: sources.to_vec(), ..Select::default() })
    }

    fn query(&mut self, query: &Query) -> Result<()> {
        self.ctes.extend(query.with.iter().flat_map(|with| &with.ctes).map(|cte| cte.name.name.clone()));
        Ok(())
    }

    fn select(&mut self, select: &Select) -> Result<()> {
        for entry in entries(&select.from) {
            let alias = match entry {
                FromItem::Relation { alias, .. } | FromItem::Subquery { alias, .. } => alias.as_ref(),
                FromItem::Functions(functions) => functions.alias.as_ref(),
                FromItem::Join(_) => None,
            };
            if let Some(alias) = alias {
                self.written.insert(alias.name.name.clone());
            }
        }
        Ok(())
    }
}

/// The source in which the current names of referenced objects are looked up.
enum Source<'a> {
    Row(&'a Table),
    Query { catalog: &'a Catalog, search_path: Option<&'a [String]>, ctes: HashSet<String> },
}

/// Returns the number of outputs of a stored query, which has no `*`.
fn width(mut query: &Query) -> usize {
    loop {
        match &query.body {
            QueryBody::Select(select) => return select.targets.len(),
            QueryBody::Values(rows) => return rows.first().map_or(0, Vec::len),
            QueryBody::SetOperation { left, .. } => query = left,
        }
    }
}

fn missing(oid: Oid) -> SqlError {
    SqlError::internal(format!("a stored definition refers to relation {oid} or a column of it, which does not exist"))
}

impl Source<'_> {
    fn relation(&self, stored: &QualifiedName) -> Result<QualifiedName> {
        let Self::Query { catalog, search_path, ctes } = self else { return Ok(stored.clone()) };
        let found = match (stored.oid(), catalog.written_schema(stored)?) {
            (Some(oid), _) => catalog.relation_by_oid(oid).ok_or_else(|| missing(oid))?,
            (None, None) => return Ok(stored.clone()),
            (None, schema) => catalog.require_relation(schema, &stored.name, &[])?,
        };
        let is_found = search_path.is_some_and(|path| catalog.is_visible(found.oid(), path));
        let schema = catalog.schema_name(found.schema()).filter(|_| !is_found || ctes.contains(found.name()));
        Ok(QualifiedName::new(schema, found.name()))
    }

    /// Gives an INSERT without a list of columns that list, if the statement is to be displayed.
    fn list_inserted_columns(&self, statement: &mut Dml) {
        let Self::Query { catalog, search_path: Some(_), .. } = self else { return };
        let Some(oid) = statement.target_and_sources().and_then(|(target, _)| target.relation.name.oid()) else {
            return;
        };
        let first = |count: usize| {
            let attributes = catalog.attributes(oid).into_iter().flatten().take(count);
            attributes.map(|(at, ..)| ColumnTarget { column: identity::column(oid, at), steps: Vec::new() }).collect()
        };
        match statement {
            Dml::Insert(insert) if insert.columns.is_empty() => {
                insert.columns = first(insert.source.as_deref().map_or(0, width))
            }
            Dml::Merge(merge) => {
                for clause in &mut merge.clauses {
                    if let MergeAction::Insert { columns, values: Some(values), .. } = &mut clause.action
                        && columns.is_empty()
                    {
                        *columns = first(values.len());
                    }
                }
            }
            _ => {}
        }
    }

    fn name_constraint(&self, constraint: &mut Ident) -> Result<()> {
        let (Self::Query { catalog, .. }, Some((table, oid))) = (self, identity::constraint_of(constraint)) else {
            return Ok(());
        };
        let name = catalog.table(table).and_then(|table| table.name_of_key(oid));
        let missing =
            || SqlError::internal(format!("a stored definition refers to constraint {oid}, which does not exist"));
        *constraint = Ident::new(name.ok_or_else(missing)?);
        Ok(())
    }

    fn name_column(&self, column: &mut Ident) -> Result<()> {
        let Some((oid, position)) = identity::column_of(column) else { return Ok(()) };
        let name = match self {
            // A field of another row type. The binder and the deparser, which have a catalog, know its identity.
            Self::Row(_) if oid != identity::OWN_TABLE => return Ok(()),
            Self::Row(table) => {
                table.columns.get(position).filter(|found| !found.dropped).map(|found| found.name.clone())
            }
            Self::Query { catalog, .. } => catalog.attribute_name(oid, position).map(str::to_owned),
        };
        *column = Ident::new(name.ok_or_else(|| missing(oid))?);
        Ok(())
    }
}

struct Names<'a> {
    source: Source<'a>,
    /// The names of the FROM items that take their names from their relations, by item number.
    aliases: HashMap<usize, String>,
}

impl Names<'_> {
    /// Returns the name of a FROM item, if `identity` identifies one.
    fn entry_name(&self, identity: Option<&Identity>) -> Option<Ident> {
        self.aliases.get(&identity::entry_of(identity)?).map(Ident::new)
    }

    fn name_entry(&self, alias: &mut Ident) {
        if let Some(name) = self.entry_name(alias.identity.as_deref()) {
            *alias = name;
        }
    }
}

impl VisitorMut for Names<'_> {
    fn dml(&mut self, statement: &mut Dml) -> Result<()> {
        if let Dml::Insert(insert) = statement
            && let Some(ConflictTarget::Constraint(name)) =
                insert.on_conflict.as_mut().and_then(|it| it.target.as_mut())
        {
            self.source.name_constraint(name)?;
        }
        self.source.list_inserted_columns(statement);
        let Some((target, columns, _)) = statement.written_mut() else { return Ok(()) };
        target.relation.name = self.source.relation(&target.relation.name)?;
        target.alias.take_if(|alias| alias.name == target.relation.name.name);
        columns.into_iter().try_for_each(|written| self.source.name_column(&mut written.column))
    }

    fn query(&mut self, query: &mut Query) -> Result<()> {
        for entry in query.locking.iter_mut().flat_map(|lock| &mut lock.of) {
            if let Some(name) = self.entry_name(entry.identity.as_deref()) {
                *entry = name.into();
            }
        }
        Ok(())
    }

    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        if let FromItem::Relation { relation, alias, .. } = item {
            relation.name = self.source.relation(&relation.name)?;
            alias.iter_mut().for_each(|alias| self.name_entry(&mut alias.name));
            alias.take_if(|alias| alias.name.name == relation.name.name && alias.columns.is_empty());
        }
        Ok(())
    }

    fn column(&mut self, column: &mut ColumnRef) -> Result<()> {
        match column.parts.as_mut_slice() {
            [entry] if column.star => self.name_entry(entry),
            [name] => self.source.name_column(name)?,
            [entry, name] => {
                self.name_entry(entry);
                self.source.name_column(name)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let ExprKind::Indirection { steps, .. } = &mut expr.kind else { return Ok(()) };
        steps.iter_mut().try_for_each(|step| match step {
            Step::Field(name) => self.source.name_column(name),
            _ => Ok(()),
        })
    }
}
