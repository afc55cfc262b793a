//! The target relation of INSERT, UPDATE, DELETE and MERGE: a table, directly or through updatable views.
//!
//! A view can be written to when each of its rows is one row of one table: it selects from one relation, with nothing but
//! conditions. The statement is bound over the table itself; the view gives names to its columns, conditions that rows must meet
//! to be there for the statement, and with WITH CHECK OPTION conditions that new rows must meet.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::relations::updatable::{Layer, Write, descend, source};
use alluvium_catalog::security::acl::Privileges;
use alluvium_catalog::{Access, Oid, Privilege, Relation, Table, TriggerEvent};
use alluvium_syntax::ast::{FromItem, RelationRef};

use crate::binder::Binder;
use crate::binder::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::logical::rel::{Precheck, Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::RowCheck;

/// A table that is written to, with the views that the statement sees it through.
pub(crate) struct WriteTarget {
    pub table: Arc<Table>,
    /// Whether the target includes the rows of descendant tables, as in [`Scan::inherit`].
    pub inherit: bool,
    write: Write,
    /// The views through which the table is written, outermost first.
    layers: Vec<Layer>,
}

/// The rows of a DML target table as they appear through any updatable views.
pub(crate) struct Seen {
    pub item: Item,
    /// The conditions of the views, innermost first. Rows that fail them are invisible to the statement.
    filters: Vec<ViewFilter>,
    /// WITH CHECK OPTION.
    pub checks: Vec<(RowCheck, Scalar)>,
    /// For an INSERT, the privileges to read the relations below the views. It needs them only if it reads its rows.
    pub reads: Vec<Access>,
}

/// The WHERE clause of a view that is written through.
struct ViewFilter {
    conditions: Vec<Scalar>,
    security_barrier: bool,
}

impl Seen {
    /// The rows of a scan that the views show.
    pub fn rows(&self, scan: &Scan) -> Rel {
        self.filters.iter().fold(Rel::Scan(scan.clone()), |rel, filter| {
            let rel = rel.filtered(filter.conditions.clone());
            if filter.security_barrier {
                Rel::Barrier { input: Box::new(rel), precheck: Precheck::default(), is_policy: false }
            } else {
                rel
            }
        })
    }
}

impl WriteTarget {
    /// The relation that the statement names: the table, or the outermost view.
    pub fn oid(&self) -> Oid {
        self.layers.first().map_or(self.table.oid, |layer| layer.view.oid)
    }

    /// The FROM entry for the table or one of the views. Only the table has system columns.
    fn item(&self, alias: String, schema: Option<String>, columns: ItemColumns) -> Item {
        let oid = matches!(columns, ItemColumns::Table(_)).then_some(self.table.oid);
        Item::new(alias, schema, columns, oid)
    }

    /// Returns the owner of the view that reads the table, if privileges are checked against that role.
    pub fn view_owner(&self) -> Option<Oid> {
        self.layers.last().filter(|layer| !layer.view.has_option("security_invoker")).map(|layer| layer.view.owner)
    }

    pub fn name(&self) -> &str {
        self.layers.first().map_or(&self.table.name, |layer| &layer.view.name)
    }

    pub fn schema(&self) -> Oid {
        self.layers.first().map_or(self.table.schema, |layer| layer.view.schema)
    }

    /// The columns that the statement can name, in order, each with its position in the table.
    pub fn columns(&self) -> Vec<(&str, Option<usize>)> {
        match self.layers.first() {
            None => self.table.live_columns().map(|(at, column)| (column.name.as_str(), Some(at))).collect(),
            Some(Layer { view, columns, .. }) => {
                view.columns.iter().map(|(name, _)| name.as_str()).zip(columns.iter().copied()).collect()
            }
        }
    }

    /// Position in the table of a column that is written; `None`: there is no such column.
    pub fn column(&self, name: &str) -> Option<Result<usize>> {
        if self.layers.is_empty() {
            return self.table.column(name).map(Ok);
        }
        let columns = self.columns();
        let (_, position) = columns.iter().find(|(column, _)| *column == name)?;
        Some(position.ok_or_else(|| self.not_a_column(name)))
    }

    /// Returns whether the statement names a view that has no default of its own for a column.
    pub fn is_view_without_default(&self, name: &str) -> bool {
        self.layers
            .first()
            .is_some_and(|Layer { view, .. }| view.defaults.iter().all(|(at, _)| view.columns[*at].0 != name))
    }

    /// 0A000 for a column of a view that is computed.
    pub fn not_a_column(&self, name: &str) -> SqlError {
        self.computed_column(self.name(), name)
    }

    /// Fails with 0A000 if a view has a default for a column that it computes, because a new row cannot take that value.
    pub fn require_assignable_defaults(&self) -> Result<()> {
        for Layer { view, columns, .. } in &self.layers {
            if let Some((at, _)) = view.defaults.iter().find(|(at, _)| columns.get(*at) == Some(&None)) {
                return Err(self.computed_column(&view.name, &view.columns[*at].0));
            }
        }
        Ok(())
    }

    fn computed_column(&self, view: &str, name: &str) -> SqlError {
        let what = match self.write {
            Write::Insert => "insert into",
            Write::Merge(_) => "merge into",
            Write::Update | Write::Delete => "update",
        };
        let message = format!("cannot {what} column \"{name}\" of view \"{view}\"");
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail("View columns that are not columns of their base relation are not updatable.")
    }

    /// Returns error 42703 for a column that the target does not have.
    pub fn no_column(&self, name: &str) -> SqlError {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", self.name());
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    }

    /// Maps column positions in the table to positions in the view at `layer`. Without such a view, the positions are
    /// unchanged.
    fn visible(&self, layer: usize, positions: &[usize]) -> Vec<usize> {
        match self.layers.get(layer) {
            None => positions.to_vec(),
            Some(Layer { columns, .. }) => {
                let visible = |at: &usize| columns.iter().position(|column| *column == Some(*at));
                positions.iter().filter_map(visible).collect()
            }
        }
    }
}

impl Binder<'_> {
    /// Resolves the relation that a statement writes to.
    pub(crate) fn find_target(
        &mut self,
        RelationRef { name, only }: &RelationRef,
        write: Write,
    ) -> Result<WriteTarget> {
        self.refuse_transition_target(name)?;
        let schema = self.written_schema(name)?;
        let found = self.context.catalog.require_relation(schema, &name.name, self.context.search_path);
        let found = found.map_err(|error| self.place(error, name.pos))?;
        if schema.is_some() {
            self.accesses.look_into(found.schema());
        }
        let is_target = match &found {
            Relation::Table(table) => table.materialized.is_none(),
            other => matches!(other, Relation::View(_)),
        };
        if let Relation::System(view) = &found
            && self.context.catalog.is_superuser(self.context.eval.caller()?.current_role())
        {
            return Err(SqlError::unsupported(format!("this change of the system catalog \"{}\"", view.name)));
        }
        if !is_target {
            let error = wrong_target(&found, write);
            return Err(if matches!(found, Relation::Table(_)) { error } else { self.place(error, name.pos) });
        }
        let (table, layers) = descend(&self.context.catalog, self.context.search_path, found, write)?;
        for oid in layers.iter().map(|layer| layer.view.oid).chain([table.oid]) {
            self.lock_table(oid, alluvium_base::store::TableLockMode::RowExclusive);
        }
        self.writes = true;
        let is_only = |from: &FromItem| matches!(from, FromItem::Relation { relation, .. } if relation.only);
        let only = layers.last().map_or(*only, |layer| layer.select.from.iter().any(is_only));
        let inherit = !only && self.context.catalog.is_parent(&table);
        layers.iter().try_for_each(|layer| self.require_unrestricted_view(&layer.view))?;
        Ok(WriteTarget { table, inherit, write, layers })
    }

    /// The rows of a scan of the target's table as the statement sees them, under this alias.
    pub(crate) fn seen(&mut self, target: &WriteTarget, scan: &Scan, alias: &str, aliased: bool) -> Result<Seen> {
        let schema = if aliased { None } else { self.schema_of(target.schema()) };
        let mut columns = ItemColumns::Table(scan.clone());
        let mut conditions: Vec<Vec<Scalar>> = Vec::new();
        let mut reads = Vec::new();
        for layer in target.layers.iter().rev() {
            let caller = self.accesses.enter_view(&layer.view);
            self.accesses.open(layer.below, ids(&columns, scan), &[]);
            let bound = self.in_definition(&layer.view.query, |binder| binder.seen_through(target, layer, columns));
            if target.write == Write::Insert {
                reads.extend(self.accesses.take_first());
            }
            self.accesses.leave_view(caller);
            let (named, meets) = bound?;
            columns = ItemColumns::Listed(Arc::from(named));
            conditions.push(meets);
        }
        conditions.reverse();
        let mut cascades = false;
        let mut checks = Vec::new();
        for (layer, conditions) in target.layers.iter().zip(&conditions) {
            let option = layer.view.check_option();
            if option.is_some() || cascades {
                let name = RowCheck::View(layer.view.name.clone());
                // NULL does not meet it.
                let holds =
                    |expr: &Scalar| Scalar::BooleanTest { expr: Box::new(expr.clone()), value: true, negated: false };
                checks.extend(conditions.iter().rev().map(|condition| (name.clone(), holds(condition))));
            }
            cascades |= option == Some(true);
        }
        checks.reverse();
        let item = target.item(alias.to_owned(), schema, columns);
        let filters = target.layers.iter().zip(conditions).rev().map(|(layer, conditions)| ViewFilter {
            conditions,
            security_barrier: layer.view.has_option("security_barrier"),
        });
        Ok(Seen { item, filters: filters.collect(), checks, reads })
    }

    /// Binds the columns and conditions of one updatable view over the columns of the relation below it.
    #[allow(clippy::type_complexity)]
    fn seen_through(
        &mut self,
        target: &WriteTarget,
        layer: &Layer,
        below: ItemColumns,
    ) -> Result<(Vec<(String, Scalar)>, Vec<Scalar>)> {
        let (name, alias) = source(&layer.select)?;
        let visible = match alias {
            Some(alias) => alias.name.name.clone(),
            None => name.name.clone(),
        };
        let schema = if alias.is_none() { self.written_schema(name)?.map(str::to_owned) } else { None };
        let mut namespace = Namespace { items: vec![target.item(visible.clone(), schema, below)], merged: None };
        if alias.is_some_and(|alias| !alias.columns.is_empty()) {
            namespace = self.listed(visible, None, namespace.visible(), alias)?;
        }
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Select };
        let items = self.select_list(&layer.select.targets, &scope)?;
        let reasons = [
            (!level.aggregates.borrow().is_empty(), "Views that return aggregate functions"),
            (!level.windows.borrow().is_empty(), "Views that return window functions"),
            (!level.sets.borrow().is_empty(), "Views that return set-returning functions"),
        ];
        if let Some((_, what)) = reasons.into_iter().find(|(applies, _)| *applies) {
            let reason = format!("{what} are not automatically updatable.");
            return Err(target.write.not_updatable(&layer.view.name, &reason));
        }
        let gives_values = target.write.events().any(|event| event != TriggerEvent::Delete);
        if gives_values && layer.columns.iter().all(Option::is_none) {
            let reason = "Views that have no updatable columns are not automatically updatable.";
            return Err(target.write.not_updatable(&layer.view.name, reason));
        }
        let names = layer.view.columns.iter().map(|(name, _)| name.clone());
        let mut columns = Vec::with_capacity(items.len());
        for (name, item) in names.zip(items) {
            columns.push((name, self.settle(item.scalar)?));
        }
        let conditions = match &layer.select.filter {
            Some(condition) => self.conjuncts(condition, &scope.in_clause(Clause::Where), "WHERE")?,
            None => Vec::new(),
        };
        Ok((columns, conditions))
    }

    /// Records the privileges needed to write to the target, whose rows are `seen`. Returns the id of the first column,
    /// which identifies the target in later calls.
    pub(crate) fn open_target(
        &mut self,
        target: &WriteTarget,
        seen: &Seen,
        scan: &Scan,
        write: &[Privilege],
    ) -> ColumnId {
        let ids = ids(&seen.item.columns, scan);
        let first = ids.first().copied().unwrap_or_default();
        self.accesses.open(target.oid(), ids, write);
        first
    }

    /// Notes which columns of the table a statement gives values to, and what the owners of views must be allowed to do.
    pub(crate) fn write_columns(&mut self, target: &WriteTarget, first: ColumnId, write: Write, positions: &[usize]) {
        let named = target.visible(0, positions);
        match write {
            Write::Insert => self.accesses.insert(first, named.into_iter()),
            Write::Update => self.accesses.update(first, named.into_iter()),
            Write::Delete | Write::Merge(_) => {}
        }
        for (at, layer) in target.layers.iter().enumerate() {
            let written = target.visible(at + 1, positions);
            let given = |to: Write| if write == to { written.clone() } else { Vec::new() };
            self.accesses.add(Access::Relation {
                relation: layer.below,
                role: (!layer.view.has_option("security_invoker")).then_some(layer.view.owner),
                privileges: Privileges::of(&write.privileges()),
                read: Vec::new(),
                inserted: given(Write::Insert),
                updated: given(Write::Update),
            });
        }
    }
}

/// Returns the column ids of a written relation, by position. They are followed by the key and by the columns that a
/// view exposes only inside expressions. Reading these extra ids requires the privilege to read the whole relation.
fn ids(columns: &ItemColumns, scan: &Scan) -> Vec<ColumnId> {
    let ItemColumns::Listed(listed) = columns else { return (scan.first..=scan.key()).collect() };
    let id = |(_, scalar): &(String, Scalar)| match scalar {
        Scalar::Column { id, .. } => *id,
        _ => ColumnId::MAX,
    };
    let mut ids: Vec<ColumnId> = listed.iter().map(id).collect();
    let mut others: Vec<ColumnId> = (scan.first..=scan.key()).collect();
    listed.iter().for_each(|(_, scalar)| scalar.for_each_column(&mut |id| others.push(id)));
    others.retain(|id| !ids.contains(id));
    ids.extend(others);
    ids
}

fn no_merge(name: &str) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot execute MERGE on relation \"{name}\""))
        .with_detail("This operation is not supported for materialized views.")
}

fn wrong_target(found: &Relation, write: Write) -> SqlError {
    let name = found.name();
    let (state, message) = match found {
        Relation::System(_) => {
            (SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied: \"{name}\" is a system catalog"))
        }
        Relation::Table(_) if matches!(write, Write::Merge(_)) => return no_merge(name),
        Relation::Sequence(_) => (SqlState::WRONG_OBJECT_TYPE, format!("cannot change sequence \"{name}\"")),
        Relation::Index(_) => (SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is an index")),
        other => (SqlState::WRONG_OBJECT_TYPE, format!("cannot change {} \"{name}\"", other.kind_name())),
    };
    SqlError::new(state, message)
}
