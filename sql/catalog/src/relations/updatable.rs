//! Automatically updatable views: the conditions, and the mapping of their columns to the base table.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, ColumnRef, ExprKind, FromItem, QualifiedName, QueryBody, Target};
use alluvium_types::functions::FunctionKind;

use crate::{Catalog, Oid, Privilege, Relation, Table, TriggerEvent, View};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    Insert,
    Update,
    Delete,
    /// A MERGE, with its kinds of actions in the order of their first clauses. DO NOTHING does not count as an action.
    Merge([Option<TriggerEvent>; 3]),
}

/// An automatically updatable view through which a write passes.
pub struct Layer {
    pub view: Arc<View>,
    pub select: Box<ast::Select>,
    /// The underlying relation.
    pub below: Oid,
    /// For each column of the view, the table column that it corresponds to.
    pub columns: Vec<Option<usize>>,
}

const NOT_SINGLE: &str = "Views that do not select from a single table or view are not automatically updatable.";

impl Write {
    pub fn not_updatable(self, view: &str, reason: &str) -> SqlError {
        let (what, doing, event) = match self.events().next() {
            Some(TriggerEvent::Insert) => ("insert into", "inserting into", "INSERT"),
            Some(TriggerEvent::Delete) => ("delete from", "deleting from", "DELETE"),
            _ => ("update", "updating", "UPDATE"),
        };
        let message = format!("cannot {what} view \"{view}\"");
        let hint = match self {
            Write::Merge(_) => {
                format!("To enable {doing} the view using MERGE, provide an INSTEAD OF {event} trigger.")
            }
            _ => format!(
                "To enable {doing} the view, provide an INSTEAD OF {event} trigger or an unconditional ON {event} DO \
                 INSTEAD rule."
            ),
        };
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(reason).with_hint(hint)
    }

    /// Returns the kinds of changes that the statement makes.
    pub fn events(self) -> impl Iterator<Item = TriggerEvent> {
        let events = match self {
            Write::Insert => [Some(TriggerEvent::Insert), None, None],
            Write::Update => [Some(TriggerEvent::Update), None, None],
            Write::Delete => [Some(TriggerEvent::Delete), None, None],
            Write::Merge(events) => events,
        };
        events.into_iter().flatten()
    }

    /// Returns the privileges that the statement requires on its target. A MERGE that changes nothing only reads.
    pub fn privileges(self) -> Vec<Privilege> {
        let needed = |event| match event {
            TriggerEvent::Insert => Privilege::Insert,
            TriggerEvent::Delete => Privilege::Delete,
            _ => Privilege::Update,
        };
        let privileges: Vec<_> = self.events().map(needed).collect();
        if privileges.is_empty() { vec![Privilege::Select] } else { privileges }
    }
}

/// The SELECT of a view that can be written to, or why it cannot.
fn updatable(query: ast::Query) -> std::result::Result<Box<ast::Select>, &'static str> {
    let select = match query.body {
        QueryBody::Select(select) => select,
        QueryBody::SetOperation { .. } => {
            return Err("Views containing UNION, INTERSECT, or EXCEPT are not automatically updatable.");
        }
        QueryBody::Values(_) => return Err(NOT_SINGLE),
    };
    let single = matches!(select.from.as_slice(), [FromItem::Relation { sample: None, .. }]);
    let reasons = [
        (select.distinct.is_some(), "Views containing DISTINCT are not automatically updatable."),
        (!select.group_by.is_empty(), "Views containing GROUP BY are not automatically updatable."),
        (select.having.is_some(), "Views containing HAVING are not automatically updatable."),
        (query.with.is_some(), "Views containing WITH are not automatically updatable."),
        (
            query.limit.is_some() || query.offset.is_some(),
            "Views containing LIMIT or OFFSET are not automatically updatable.",
        ),
        (!single, NOT_SINGLE),
    ];
    match reasons.into_iter().find(|(applies, _)| *applies) {
        Some((_, reason)) => Err(reason),
        None => Ok(select),
    }
}

/// The one relation that a view selects from, with the alias' names of its columns.
pub fn source(select: &ast::Select) -> Result<(&QualifiedName, Option<&ast::Alias>)> {
    match select.from.as_slice() {
        [FromItem::Relation { relation, alias, .. }] => Ok((&relation.name, alias.as_ref())),
        _ => Err(SqlError::internal("an updatable view must have exactly one base relation")),
    }
}

/// The views from a relation down to the table whose rows it shows, or to a view whose INSTEAD OF trigger takes the write.
/// The table's columns have the defaults that the views give them, and in a partition the identity of its ancestors.
pub fn descend(
    catalog: &Catalog,
    search_path: &[String],
    found: Relation,
    write: Write,
) -> Result<(Arc<Table>, Vec<Layer>)> {
    descend_until(catalog, search_path, found, write, |view| {
        let mut without_trigger = write.events().filter(|event| !view.has_instead_of(*event));
        let Some(event) = without_trigger.next() else { return Ok(true) };
        if !write.events().any(|event| view.has_instead_of(event)) {
            return Ok(false);
        }
        updatable(*view.query.query(catalog)?)
            .map_err(|reason| Write::Merge([Some(event), None, None]).not_updatable(&view.name, reason))?;
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot merge into view \"{}\"", view.name))
            .with_detail("MERGE is not supported for views with INSTEAD OF triggers for some actions but not all.")
            .with_hint(
                "To enable merging into the view, either provide a full set of INSTEAD OF triggers or drop the existing \
                 INSTEAD OF triggers.",
            ))
    })
}

fn descend_until(
    catalog: &Catalog,
    search_path: &[String],
    mut found: Relation,
    write: Write,
    takes_write: impl Fn(&View) -> Result<bool>,
) -> Result<(Arc<Table>, Vec<Layer>)> {
    let mut layers: Vec<Layer> = Vec::new();
    let mut table = loop {
        let view = match (found, layers.last()) {
            (Relation::Table(table), _) if table.materialized.is_none() => break table,
            (Relation::View(view), _) if takes_write(&view)? => break Arc::new(view.as_table()),
            (Relation::View(view), _) => view,
            (_, Some(layer)) => return Err(write.not_updatable(&layer.view.name, NOT_SINGLE)),
            (other, None) => return Err(write.not_updatable(other.name(), NOT_SINGLE)),
        };
        let select = updatable(*view.query.query(catalog)?);
        let select = select.map_err(|reason| write.not_updatable(&view.name, reason))?;
        let (name, _) = source(&select)?;
        found = catalog.written_relation(name, search_path)?;
        layers.push(Layer { view, select, below: found.oid(), columns: Vec::new() });
    };
    let is_partition = table.is_partition();
    for at in (0..table.columns.len()).filter(|_| is_partition) {
        if let Some(identity) = catalog.column_identity(&table, &table.columns[at]) {
            let column = &mut Arc::make_mut(&mut table).columns[at];
            column.identity = Some(identity);
            column.default = None;
        }
    }
    // From the table outwards: which column of it each column of each view is.
    let mut below: Vec<(String, Option<usize>)> =
        table.live_columns().map(|(at, column)| (column.name.clone(), Some(at))).collect();
    for layer in layers.iter_mut().rev() {
        let (_, alias) = source(&layer.select)?;
        let renamed = alias.iter().flat_map(|alias| &alias.columns);
        below.iter_mut().zip(renamed).for_each(|(column, renamed)| column.0 = renamed.name.clone());
        let position = |item: &Target| {
            let ExprKind::Column(ColumnRef { parts, star: false }) = &item.expr.kind else { return None };
            let name = &parts.last()?.name;
            below.iter().find(|(column, _)| column == name)?.1
        };
        layer.columns = layer.select.targets.iter().map(position).collect();
        for (at, default) in &layer.view.defaults {
            if let Some(position) = layer.columns.get(*at).copied().flatten() {
                Arc::make_mut(&mut table).columns[position].default = Some(default.clone());
            }
        }
        let names = layer.view.columns.iter().map(|(name, _)| name.clone());
        below = names.zip(layer.columns.iter().copied()).collect();
    }
    Ok((table, layers))
}

/// Whether an item of a select list is a window function or gives several rows.
fn gives_more_than_a_value(catalog: &Catalog, search_path: &[String], item: &Target) -> bool {
    let ExprKind::Call(call) = &item.expr.kind else { return false };
    call.over.is_some() || catalog.overloads(&call.name.0, search_path).has(FunctionKind::Table)
}

/// Which columns of a relation can be written; none when its rows cannot be written at all.
pub fn updatable_columns(catalog: &Catalog, search_path: &[String], relation: &Relation) -> Option<Vec<bool>> {
    match relation {
        Relation::Table(table) if table.materialized.is_none() => {
            Some(table.columns.iter().map(|column| !column.dropped).collect())
        }
        Relation::View(_) => {
            let (_, layers) =
                descend_until(catalog, search_path, relation.clone(), Write::Delete, |_| Ok(false)).ok()?;
            if layers.iter().any(|layer| {
                layer.select.targets.iter().any(|item| gives_more_than_a_value(catalog, search_path, item))
            }) {
                return None;
            }
            Some(layers.first()?.columns.iter().map(Option::is_some).collect())
        }
        _ => None,
    }
}
