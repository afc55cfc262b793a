//! CREATE VIEW. The query is kept as text that means the same later: relations are qualified, `*` is
//! written out, and the names of relations follow when they are renamed.

use std::collections::HashSet;
use std::sync::Arc;

use syntax::ast::{
    self, Alias, ColumnRef, CreateView, Delete, Dml, Expr, ExprKind, FromItem, Ident, JoinCondition, Persistence, Pos,
    Query, QueryBody, RelationRef, Select, With, WriteTarget,
};
use syntax::{Visitor, VisitorMut, Walk, parse_query};

use super::drop::Target;
use super::expression::TypesByOid;
use super::options::{self, OptionTarget};
use super::work::{Work, qualified, undefined_relation};
use crate::catalog::object::Object;
use crate::catalog::{Oid, Relation, Table, View, type_references};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::plan::OutputColumn;
use crate::store::TableLockMode;
use crate::types::DataType;
use crate::types::text::quote_identifier;

/// CREATE VIEW.
pub(super) fn create(work: &mut Work<'_>, statement: &CreateView) -> Result<()> {
    if statement.persistence == Persistence::Unlogged {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "views cannot be unlogged because they do not have storage"));
    }
    let temporary = statement.persistence == Persistence::Temporary;
    let mut options = options::written(&statement.options);
    options.extend(statement.check_option.map(|option| format!("check_option={}", option.sql().to_lowercase())));
    let options = options::checked(OptionTarget::View, options)?;
    let name = qualified(&statement.name, work)?;
    let (query, dependencies) = settle(work, &statement.query, "view")?;
    let relation_schema = |oid: &Oid| work.catalog.relation_by_oid(*oid).map(|relation| relation.schema());
    let reads_temporary = dependencies.iter().filter_map(relation_schema).any(|schema| work.is_temporary(schema));
    if reads_temporary && !temporary {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("view \"{}\" will be a temporary view", name.name));
    }
    let schema = work.relation_schema(&name, temporary || reads_temporary)?;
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
    let columns = name_columns(&outputs, &statement.columns)?;
    let query = named_query(&query, &outputs, columns.iter().map(|(name, _)| name.as_str()))?;
    if let Some(old) = &existing {
        require_same_columns(old, &columns, work.context.eval)?;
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
    Ok(())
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
    let is_name = |expr: &Expr, name: &str| expr.as_name().is_some_and(|column| column.name == name);
    let orders_by = |name: &str| parsed.order_by.iter().any(|key| is_name(&key.expr, name));
    let stays = |target: &ast::Target, old: &str| target.alias.is_none() && is_name(&target.expr, old);
    if let QueryBody::Select(select) = &mut parsed.body
        && select.targets.len() == names.len()
        && (select.targets.iter().zip(present.iter().zip(names)))
            .all(|(target, (old, new))| old == new || !orders_by(new) && (!orders_by(old) || stays(target, old)))
    {
        for (target, (old, new)) in select.targets.iter_mut().zip(present.iter().zip(names)) {
            if old != new {
                target.alias = Some(Ident::new(new));
            }
        }
        return Ok(parsed.to_string());
    }
    let names = names.iter().map(|name| quote_identifier(name)).collect::<Vec<_>>().join(", ");
    Ok(format!("SELECT {names} FROM ({query}) AS query ({names})"))
}

/// Output columns with the names that the statement gives them.
pub(super) fn name_columns(outputs: &[OutputColumn], given: &[Ident]) -> Result<Vec<(String, DataType)>> {
    let mut columns: Vec<(String, DataType)> = Vec::with_capacity(outputs.len());
    for (at, output) in outputs.iter().enumerate() {
        let name = given.get(at).map_or(&output.name, |column| &column.name).clone();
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
fn require_same_columns(old: &View, new: &[(String, DataType)], eval: &EvalContext) -> Result<()> {
    let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if new.len() < old.columns.len() {
        return invalid("cannot drop columns from view".into());
    }
    for ((old_name, old_type), (new_name, new_type)) in old.columns.iter().zip(new) {
        if old_name != new_name {
            return invalid(format!("cannot change name of view column \"{old_name}\" to \"{new_name}\""));
        }
        if old_type != new_type {
            let (from, to) = (old_type.full_name(eval), new_type.full_name(eval));
            return invalid(format!("cannot change data type of view column \"{old_name}\" from {from} to {to}"));
        }
    }
    Ok(())
}

impl Work<'_> {
    /// Writes a view. One WITH CHECK OPTION must be updatable.
    pub fn put_view(&mut self, view: View) -> Result<()> {
        let name = ast::QualifiedName::new(self.catalog.schema_name(view.schema), &view.name);
        let is_checked = view.check_option().is_some();
        self.put(Object::View(view))?;
        if !is_checked {
            return Ok(());
        }
        let target = WriteTarget { relation: RelationRef { name, only: false }, alias: None };
        let delete = Delete { with: None, target, using: Vec::new(), filter: None, returning: Default::default() };
        match self.plan_query(&Dml::Delete(Box::new(delete))) {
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
        let mut keyless = Work { context: self.context, step: self.step, catalog: Arc::clone(&self.catalog) };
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
        let planned = self.plan_query(&Dml::Query(Box::new(query.clone())))?;
        Ok(planned.plan.columns.clone())
    }
}

/// The query with relations qualified, stars written out and types by OID, and what it reads.
pub(super) fn settle(work: &mut Work<'_>, query: &Query, kind: &str) -> Result<(Query, Vec<Oid>)> {
    if query.modifies_data() {
        let message = format!(
            "{kind}s must not {} data-modifying statements in WITH",
            if kind == "view" { "contain" } else { "use" }
        );
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let mut query = query.clone();
    if query.take_into().is_some() {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{kind}s must not contain SELECT INTO")));
    }
    let mut names = CteNames(HashSet::new());
    query.walk(&mut names)?;
    let mut qualify = Qualify { work, ctes: names.0, dependencies: Vec::new() };
    query.walk_mut(&mut qualify)?;
    let mut dependencies = qualify.dependencies;
    for oid in &dependencies {
        work.lock(*oid, TableLockMode::AccessShare)?;
    }
    expand_stars(work, &mut query, None)?;
    query.walk_mut(&mut TypesByOid { work })?;
    for (_, oid) in type_references(&query.to_string()) {
        if !dependencies.contains(&oid) {
            dependencies.push(oid);
        }
    }
    Ok((query, dependencies))
}

/// Names of all common table expressions: they are not relations of the catalog.
struct CteNames(HashSet<String>);

impl Visitor for CteNames {
    fn query(&mut self, query: &Query) -> Result<()> {
        self.0.extend(query.with.iter().flat_map(|with| &with.ctes).map(|cte| cte.name.name.clone()));
        Ok(())
    }
}

struct Qualify<'a, 'b> {
    work: &'a Work<'b>,
    ctes: HashSet<String>,
    dependencies: Vec<Oid>,
}

impl VisitorMut for Qualify<'_, '_> {
    fn relation(&mut self, RelationRef { name, .. }: &mut RelationRef) -> Result<()> {
        if name.qualifiers.is_empty() && self.ctes.contains(&name.name) {
            return Ok(());
        }
        let wanted = qualified(name, self.work)?;
        let found = self.work.find(&wanted)?.ok_or_else(|| undefined_relation(&wanted))?;
        if !matches!(found, Relation::System(_)) && !self.dependencies.contains(&found.oid()) {
            self.dependencies.push(found.oid());
        }
        let schema = self.work.catalog.schema_name(found.schema()).unwrap_or_default();
        *name = ast::QualifiedName::new(Some(schema), found.name());
        Ok(())
    }
}

/// Writes out the stars of a query's own select lists. Those of queries inside stay: the columns that they add later are
/// not read. `outer` has the common table expressions of the set operations around the query.
fn expand_stars(work: &Work<'_>, query: &mut Query, outer: Option<&With>) -> Result<()> {
    base::stack::check()?;
    let with = match (outer, &query.with) {
        (Some(outer), Some(own)) => {
            let is_visible = |cte: &&ast::Cte| own.ctes.iter().all(|inner| inner.name != cte.name);
            let ctes = outer.ctes.iter().filter(is_visible).chain(&own.ctes).cloned().collect();
            Some(With { recursive: outer.recursive || own.recursive, ctes, pos: own.pos })
        }
        (outer, own) => outer.or(own.as_ref()).cloned(),
    };
    match &mut query.body {
        QueryBody::Select(select) => expand_select(work, select, &with),
        QueryBody::SetOperation { left, right, .. } => {
            expand_stars(work, left, with.as_ref())?;
            expand_stars(work, right, with.as_ref())
        }
        QueryBody::Values(_) => Ok(()),
    }
}

/// Names of the entries of FROM, where each of them has one and no join merges columns.
fn entries_of(select: &Select) -> Option<Vec<Ident>> {
    let (mut open, mut names): (Vec<&FromItem>, _) = (select.from.iter().rev().collect(), Vec::new());
    while let Some(item) = open.pop() {
        match item {
            FromItem::Relation { alias: Some(alias), .. } | FromItem::Subquery { alias: Some(alias), .. } => {
                names.push(alias.name.clone());
            }
            FromItem::Relation { relation, .. } => names.push(Ident::new(&relation.name.name)),
            FromItem::Join(join)
                if join.alias.is_none() && matches!(join.condition, JoinCondition::On(_) | JoinCondition::Cross) =>
            {
                open.extend([&join.right, &join.left]);
            }
            _ => return None,
        }
    }
    Some(names)
}

/// The names before the star, if the target is `*` or `table.*`.
pub(super) fn star_prefix(target: &ast::Target) -> Option<&[Ident]> {
    match &target.expr.kind {
        ExprKind::Column(ColumnRef { parts, star: true }) => Some(parts),
        _ => None,
    }
}

fn expand_select(work: &Work<'_>, select: &mut Select, with: &Option<With>) -> Result<()> {
    let target = |parts: Vec<Ident>, star: bool| ast::Target {
        expr: ExprKind::Column(ColumnRef { parts, star }).into(),
        alias: None,
    };
    // The columns of one star over the same FROM.
    let columns_of = |prefix: &[Ident]| -> Result<Vec<OutputColumn>> {
        let bare =
            Select { targets: vec![target(prefix.to_vec(), true)], from: select.from.clone(), ..Select::default() };
        work.query_columns(&Query { with: with.clone(), ..Query::new(QueryBody::Select(Box::new(bare)), Pos::NONE) })
    };
    let written_out = |prefix: &[Ident], columns: Vec<OutputColumn>| -> Vec<ast::Target> {
        columns.into_iter().map(|column| target([prefix, &[Ident::new(column.name)]].concat(), false)).collect()
    };
    let mut expanded = Vec::new();
    for item in &select.targets {
        let Some(prefix) = star_prefix(item) else {
            expanded.push(item.clone());
            continue;
        };
        let columns = columns_of(prefix)?;
        let is_unique = |name: &str| columns.iter().filter(|column| column.name == name).count() == 1;
        let Some(repeated) = columns.iter().find(|column| prefix.is_empty() && !is_unique(&column.name)) else {
            expanded.extend(written_out(prefix, columns));
            continue;
        };
        let Some(entries) = entries_of(select) else {
            let message = format!("column \"{}\" specified more than once", repeated.name);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        };
        // The view's own list may tell them apart.
        for entry in entries.chunks(1) {
            expanded.extend(written_out(entry, columns_of(entry)?));
        }
    }
    select.targets = expanded;
    Ok(())
}

/// Whether a name is that of a relation, which is given by schema and name.
pub(super) fn is_named(name: &ast::QualifiedName, relation: (&str, &str)) -> bool {
    name.qualifiers == [relation.0] && name.name == relation.1
}

/// Takes the schema off a column of a relation: an alias hides it.
pub(super) fn unqualify(column: &mut ColumnRef, relation: (&str, &str)) {
    if let [schema, name, _] = column.parts.as_slice()
        && (schema.name.as_str(), name.name.as_str()) == relation
    {
        column.parts.remove(0);
    }
}

/// The same query after a relation that it reads has got another name. Its columns keep the name that they
/// were written with, through an alias.
pub(super) fn rename_relation(query: &str, from: (&str, &str), to: (&str, &str)) -> Result<String> {
    struct Rename<'a> {
        from: (&'a str, &'a str),
        to: (&'a str, &'a str),
    }
    impl VisitorMut for Rename<'_> {
        fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
            if let FromItem::Relation { relation, alias, .. } = item
                && is_named(&relation.name, self.from)
            {
                relation.name = ast::QualifiedName::new(Some(self.to.0), self.to.1);
                if alias.is_none() && self.from.1 != self.to.1 {
                    *alias = Some(Alias { name: Ident::new(self.from.1), columns: Vec::new() });
                }
            }
            Ok(())
        }

        fn column(&mut self, column: &mut ColumnRef) -> Result<()> {
            unqualify(column, self.from);
            Ok(())
        }
    }
    let mut query = parse_query(query)?;
    query.walk_mut(&mut Rename { from, to })?;
    Ok(query.to_string())
}
