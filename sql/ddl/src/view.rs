//! CREATE VIEW. The query is kept as text that means the same later: relations are qualified, `*` is
//! written out, and the names of relations follow when they are renamed.

use std::collections::HashSet;
use std::sync::Arc;

use sqlparser::ast::{
    CreateView, Expr, Ident, Join, JoinConstraint, JoinOperator, ObjectName, ObjectNamePart, OrderByKind, Query,
    Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement, TableAlias, TableFactor,
};

use super::CommandTag;
use super::drop::Target;
use super::expression::TypesByOid;
use super::work::{Work, identifier, name_parts, qualified, undefined_relation};
use crate::catalog::object::Object;
use crate::catalog::{Oid, Relation, Table, View, type_references};
use crate::error::{Result, SqlError, SqlState};
use crate::parser::{TreeVisitor, parse_query, visit};
use crate::plan::OutputColumn;
use crate::store::TableLockMode;
use crate::types::DataType;
use crate::types::text::quote_identifier;

/// CREATE VIEW.
pub(super) fn create(work: &mut Work<'_>, statement: &CreateView) -> Result<CommandTag> {
    let tag = CommandTag("CREATE VIEW".into());
    if statement.materialized {
        return super::materialized_view::create(work, statement);
    }
    let options = super::options::view_options(&statement.options)?;
    let name = qualified(&statement.name, work)?;
    let (query, dependencies) = settle(work, &statement.query, "view")?;
    let relation_schema = |oid: &Oid| work.catalog.relation_by_oid(*oid).map(|relation| relation.schema());
    let reads_temporary = dependencies.iter().filter_map(relation_schema).any(|schema| work.is_temporary(schema));
    if reads_temporary && !statement.temporary {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("view \"{}\" will be a temporary view", name.name));
    }
    let schema = work.relation_schema(&name, statement.temporary || reads_temporary)?;
    work.lock_name(schema, &name.name)?;
    let existing = match work.catalog.relation_in(schema, &name.name) {
        None => None,
        Some(Relation::View(view)) if statement.or_replace => {
            work.require_owner(view.owner, "view", &view.name)?;
            work.lock(view.oid, TableLockMode::AccessExclusive)?;
            Some(view)
        }
        Some(other) if statement.or_replace => {
            let message = format!("\"{}\" is not a view", other.name());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Some(_) => return Err(super::work::duplicate_relation(&name.name)),
    };
    work.require_free_type_name(schema, &name.name)?;
    let outputs = work.query_columns(&query)?;
    if statement.columns.len() > outputs.len() {
        let message = "CREATE VIEW specifies more column names than columns";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    let columns = name_columns(&outputs, statement)?;
    let query = named_query(&query, &outputs, columns.iter().map(|(name, _)| name.as_str()))?;
    if let Some(old) = &existing {
        require_same_columns(old, &columns)?;
        if reads(work, &dependencies, old.oid) {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", old.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
    }
    let view = match existing {
        Some(old) => View { columns, query, dependencies, options, ..View::clone(&old) },
        None => View {
            oid: work.allocate_oid()?,
            schema,
            name: name.name,
            owner: work.context.role,
            columns,
            query,
            dependencies,
            privileges: Vec::new(),
            options,
        },
    };
    work.put_view(view)?;
    Ok(tag)
}

/// The text of a query that gives its columns these names.
pub(super) fn named_query<'n>(
    query: &Query,
    outputs: &[OutputColumn],
    names: impl Iterator<Item = &'n str>,
) -> Result<String> {
    let present: Vec<String> = outputs.iter().map(|output| output.name.clone()).collect();
    name_outputs(&query.to_string(), &present, &names.map(str::to_owned).collect::<Vec<_>>())
}

/// A query that gives its columns other names than `present`.
pub(super) fn name_outputs(query: &str, present: &[String], names: &[String]) -> Result<String> {
    if present == names {
        return Ok(query.to_owned());
    }
    let mut parsed = parse_query(query)?;
    // ORDER BY may name columns of the output: their names must not come to mean something else.
    let order = parsed.order_by.as_ref().map_or(&[][..], |order| match &order.kind {
        OrderByKind::Expressions(keys) => keys.as_slice(),
        OrderByKind::All(_) => &[],
    });
    let orders_by =
        |name: &str| order.iter().any(|key| matches!(&key.expr, Expr::Identifier(ident) if identifier(ident) == name));
    let stays = |item: &SelectItem, old: &str| matches!(item, SelectItem::UnnamedExpr(Expr::Identifier(column)) if identifier(column) == old);
    if let SetExpr::Select(select) = parsed.body.as_mut()
        && select.projection.len() == names.len()
        && select
            .projection
            .iter()
            .zip(present.iter().zip(names))
            .all(|(item, (old, new))| old == new || !orders_by(new) && (!orders_by(old) || stays(item, old)))
    {
        for (item, (old, new)) in select.projection.iter_mut().zip(present.iter().zip(names)) {
            match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if old != new => {
                    *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(new) };
                }
                _ => {}
            }
        }
        return Ok(parsed.to_string());
    }
    let names = names.iter().map(|name| quote_identifier(name)).collect::<Vec<_>>().join(", ");
    Ok(format!("SELECT {names} FROM ({query}) AS query ({names})"))
}

/// Output columns with the names that the statement gives them.
pub(super) fn name_columns(outputs: &[OutputColumn], statement: &CreateView) -> Result<Vec<(String, DataType)>> {
    let mut columns: Vec<(String, DataType)> = Vec::with_capacity(outputs.len());
    for (at, output) in outputs.iter().enumerate() {
        let name = statement.columns.get(at).map_or_else(|| output.name.clone(), |column| identifier(&column.name));
        if columns.iter().any(|(known, _)| *known == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let unknown = output.data_type.is_unknown();
        columns.push((name, if unknown { DataType::TEXT } else { output.data_type }));
    }
    Ok(columns)
}

/// Whether one of these relations is a view that reads `wanted`, over others or itself, or is it.
fn reads(work: &Work<'_>, relations: &[Oid], wanted: Oid) -> bool {
    let (mut open, mut seen) = (relations.to_vec(), HashSet::new());
    while let Some(oid) = open.pop() {
        if oid == wanted {
            return true;
        }
        if seen.insert(oid)
            && let Some(view) = work.catalog.view(oid)
        {
            open.extend(&view.dependencies);
        }
    }
    false
}

/// OR REPLACE may only add columns at the end.
fn require_same_columns(old: &View, new: &[(String, DataType)]) -> Result<()> {
    let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if new.len() < old.columns.len() {
        return invalid("cannot drop columns from view".into());
    }
    for ((old_name, old_type), (new_name, new_type)) in old.columns.iter().zip(new) {
        if old_name != new_name {
            return invalid(format!("cannot change name of view column \"{old_name}\" to \"{new_name}\""));
        }
        if old_type != new_type {
            let (from, to) = (old_type.full_name(), new_type.full_name());
            return invalid(format!("cannot change data type of view column \"{old_name}\" from {from} to {to}"));
        }
    }
    Ok(())
}

impl Work<'_> {
    /// Writes a view. One WITH CHECK OPTION must be updatable.
    pub fn put_view(&mut self, view: View) -> Result<()> {
        let name = self.catalog.qualified_name(view.schema, &view.name);
        let is_checked = view.check_option().is_some();
        self.put(Object::View(view))?;
        if !is_checked {
            return Ok(());
        }
        let Some(delete) = crate::parser::parse(&format!("DELETE FROM {name}"))?.pop() else { return Ok(()) };
        match self.plan_query(&delete.ast) {
            Err(error) if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                let message = "WITH CHECK OPTION is supported only on automatically updatable views";
                let refused = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
                Err(refused.with_hint(error.fields().detail.clone().unwrap_or_default()))
            }
            planned => planned.map(drop),
        }
    }

    /// Before a primary key is dropped: 2BP01 for the views that need it to select columns which they do not group by.
    /// CASCADE drops them.
    pub fn release_grouped_views(&mut self, table: &Table, constraint: &str, cascade: bool) -> Result<()> {
        let mut keyless = Work { context: self.context, catalog: Arc::clone(&self.catalog) };
        Arc::make_mut(&mut keyless.catalog).insert(Object::Table(Table { primary_key: None, ..table.clone() }));
        let needs_key = |view: &Relation| {
            view.definition().is_some_and(|(query, _)| {
                let planned = parse_query(query).and_then(|query| keyless.query_columns(&query));
                planned.is_err_and(|error| error.state() == SqlState::GROUPING_ERROR)
            })
        };
        let views: Vec<Target> =
            self.catalog.views_over(table.oid).filter(needs_key).filter_map(|view| Target::of(&view)).collect();
        let names = views.iter().map(|view| self.describe(*view));
        if !cascade && !views.is_empty() {
            let key = format!("constraint {constraint} on table {}", table.name);
            let message = format!("cannot drop {key} because other objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(names.map(|view| format!("{view} depends on {key}")).collect::<Vec<_>>().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        self.cascade_notice(&names.map(|view| format!("drop cascades to {view}")).collect::<Vec<_>>());
        self.drop_targets(views, true)
    }

    /// Output columns of a query.
    pub fn query_columns(&self, query: &Query) -> Result<Vec<OutputColumn>> {
        let planned = self.plan_query(&Statement::Query(Box::new(query.clone())))?;
        Ok(planned.plan.columns.clone())
    }
}

/// The query with relations qualified, stars written out and types by OID, and what it reads.
pub(super) fn settle(work: &mut Work<'_>, query: &Query, kind: &str) -> Result<(Query, Vec<Oid>)> {
    let change = match query.body.as_ref() {
        SetExpr::Insert(_) => "insert",
        SetExpr::Update(_) => "update",
        SetExpr::Delete(_) => "delete",
        SetExpr::Merge(_) => "merge",
        _ => "",
    };
    if !change.is_empty() {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{change}\"")));
    }
    if crate::parser::modifies_data(query) {
        let message = format!(
            "{kind}s must not {} data-modifying statements in WITH",
            if kind == "view" { "contain" } else { "use" }
        );
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let mut query = query.clone();
    let mut names = CteNames(HashSet::new());
    visit(&mut query, &mut names)?;
    let mut qualify = Qualify { work, ctes: names.0, dependencies: Vec::new() };
    visit(&mut query, &mut qualify)?;
    let mut dependencies = qualify.dependencies;
    for oid in &dependencies {
        work.lock(*oid, TableLockMode::AccessShare)?;
    }
    let around = Query {
        body: Box::new(SetExpr::Values(sqlparser::ast::Values {
            explicit_row: false,
            value_keyword: false,
            rows: Vec::new(),
        })),
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks: Vec::new(),
        ..query.clone()
    };
    expand_stars(work, &mut query.body, &around)?;
    visit(&mut query, &mut TypesByOid { work })?;
    for (_, oid) in type_references(&query.to_string()) {
        if !dependencies.contains(&oid) {
            dependencies.push(oid);
        }
    }
    Ok((query, dependencies))
}

/// Names of all common table expressions: they are not relations of the catalog.
struct CteNames(HashSet<String>);

impl TreeVisitor for CteNames {
    fn query(&mut self, query: &mut Query) -> Result<()> {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.0.extend(tables.map(|cte| identifier(&cte.alias.name)));
        Ok(())
    }
}

struct Qualify<'a, 'b> {
    work: &'a Work<'b>,
    ctes: HashSet<String>,
    dependencies: Vec<Oid>,
}

impl TreeVisitor for Qualify<'_, '_> {
    fn table_factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        match factor {
            TableFactor::Table { name, args: None, .. } => self.qualify(name),
            _ => Ok(()),
        }
    }
}

impl Qualify<'_, '_> {
    fn qualify(&mut self, name: &mut ObjectName) -> Result<()> {
        let parts = name_parts(name)?;
        if parts.len() == 1 && self.ctes.contains(&parts[0]) {
            return Ok(());
        }
        let wanted = qualified(name, self.work)?;
        let found = self.work.find(&wanted)?.ok_or_else(|| undefined_relation(&wanted))?;
        if !matches!(found, Relation::System(_)) && !self.dependencies.contains(&found.oid()) {
            self.dependencies.push(found.oid());
        }
        let schema = self.work.catalog.schema_name(found.schema()).unwrap_or_default();
        *name = quoted_name(&[schema, found.name()]);
        Ok(())
    }
}

/// A name that reads back as these identifiers.
pub(super) fn quoted_name(parts: &[&str]) -> ObjectName {
    ObjectName(parts.iter().map(|part| ObjectNamePart::Identifier(quoted(part))).collect())
}

/// An identifier, in quotes where it needs them.
pub(super) fn quoted(name: &str) -> Ident {
    if crate::types::text::quote_identifier(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}

/// Writes out the stars of a query's own select lists. Those of queries inside stay: what they add later is
/// read by nobody.
fn expand_stars(work: &Work<'_>, body: &mut SetExpr, around: &Query) -> Result<()> {
    match body {
        SetExpr::Select(select) => expand_select(work, select, around),
        SetExpr::Query(query) => expand_stars(work, &mut query.body, around),
        SetExpr::SetOperation { left, right, .. } => {
            expand_stars(work, left, around)?;
            expand_stars(work, right, around)
        }
        _ => Ok(()),
    }
}

/// Names of the entries of FROM, where each of them has one and no join merges columns.
fn entries_of(select: &Select) -> Option<Vec<Ident>> {
    let merges = |join: &Join| match &join.join_operator {
        JoinOperator::Join(on)
        | JoinOperator::Inner(on)
        | JoinOperator::Left(on)
        | JoinOperator::LeftOuter(on)
        | JoinOperator::Right(on)
        | JoinOperator::RightOuter(on)
        | JoinOperator::FullOuter(on) => !matches!(on, JoinConstraint::On(_) | JoinConstraint::None),
        JoinOperator::CrossJoin(_) => false,
        _ => true,
    };
    if select.from.iter().flat_map(|from| &from.joins).any(merges) {
        return None;
    }
    let factors = select
        .from
        .iter()
        .flat_map(|from| std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation)));
    factors
        .map(|factor| match factor {
            TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
                Some(alias.name.clone())
            }
            TableFactor::Table { name, .. } => name.0.last()?.as_ident().cloned(),
            _ => None,
        })
        .collect()
}

fn expand_select(work: &Work<'_>, select: &mut Select, around: &Query) -> Result<()> {
    let is_star = |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
    if !select.projection.iter().any(is_star) {
        return Ok(());
    }
    // The columns of one star over the same FROM.
    let columns_of = |star: &SelectItem| -> Result<Vec<OutputColumn>> {
        let bare = Select {
            projection: vec![star.clone()],
            selection: None,
            having: None,
            group_by: sqlparser::ast::GroupByExpr::Expressions(Vec::new(), Vec::new()),
            distinct: None,
            ..Select::clone(select)
        };
        work.query_columns(&Query { body: Box::new(SetExpr::Select(Box::new(bare))), ..around.clone() })
    };
    let mut expanded = Vec::new();
    for item in &select.projection {
        match item {
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                let prefix: Vec<Ident> = name_parts(name)?.iter().map(|part| quoted(part)).collect();
                for column in columns_of(item)? {
                    let parts = prefix.iter().cloned().chain([quoted(&column.name)]).collect();
                    expanded.push(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)));
                }
            }
            SelectItem::Wildcard(_) => {
                let columns = columns_of(item)?;
                let is_unique = |name: &str| columns.iter().filter(|column| column.name == name).count() == 1;
                if let Some(column) = columns.iter().find(|column| !is_unique(&column.name)) {
                    let Some(entries) = entries_of(select) else {
                        let message = format!("column \"{}\" specified more than once", column.name);
                        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
                    };
                    // The view's own list may tell them apart.
                    for entry in entries {
                        let name = SelectItemQualifiedWildcardKind::ObjectName(ObjectName::from(vec![entry.clone()]));
                        for column in columns_of(&SelectItem::QualifiedWildcard(name, Default::default()))? {
                            let parts = vec![entry.clone(), quoted(&column.name)];
                            expanded.push(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)));
                        }
                    }
                    continue;
                }
                let plain = columns.iter().map(|column| Expr::Identifier(quoted(&column.name)));
                expanded.extend(plain.map(SelectItem::UnnamedExpr));
            }
            other => expanded.push(other.clone()),
        }
    }
    select.projection = expanded;
    Ok(())
}

/// Takes the schema off a column of a relation: an alias hides it.
pub(super) fn unqualify(expr: &mut Expr, relation: (&str, &str)) {
    if let Expr::CompoundIdentifier(parts) = expr
        && let [schema, name, _] = parts.as_slice()
        && (identifier(schema).as_str(), identifier(name).as_str()) == relation
    {
        parts.remove(0);
    }
}

/// The same query after a relation that it reads has got another name. Its columns keep the name that they
/// were written with, through an alias.
pub(super) fn rename_relation(query: &str, from: (&str, &str), to: (&str, &str)) -> Result<String> {
    struct Rename<'a> {
        from: (&'a str, &'a str),
        to: (&'a str, &'a str),
    }
    impl TreeVisitor for Rename<'_> {
        fn table_factor(&mut self, factor: &mut TableFactor) -> Result<()> {
            let TableFactor::Table { name, alias, args: None, .. } = factor else { return Ok(()) };
            if name_parts(name)? == [self.from.0, self.from.1] {
                *name = quoted_name(&[self.to.0, self.to.1]);
                if alias.is_none() && self.from.1 != self.to.1 {
                    let (name, columns) = (quoted(self.from.1), Vec::new());
                    *alias = Some(TableAlias { explicit: true, name, columns, at: None });
                }
            }
            Ok(())
        }

        fn expr(&mut self, expr: &mut Expr) -> Result<()> {
            unqualify(expr, self.from);
            Ok(())
        }
    }
    let mut query = parse_query(query)?;
    visit(&mut query, &mut Rename { from, to })?;
    Ok(query.to_string())
}
