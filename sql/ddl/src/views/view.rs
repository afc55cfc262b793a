//! CREATE VIEW, and the parts that materialized views share with it.

use std::collections::HashSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Oid, Relation, View};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{self, CreateView, Delete, Dml, Ident, Persistence, Query, RelationRef, WriteTarget};
use alluvium_types::DataType;
use alluvium_types::functions::EvalContext;

use crate::databases::extension_members::Reuse;
use crate::tables::options::{self, OptionTarget};
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

/// CREATE VIEW.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateView) -> Result<()> {
    if statement.persistence == Persistence::Unlogged {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "views cannot be unlogged because they do not have storage"));
    }
    let temporary = statement.persistence == Persistence::Temporary;
    let mut options = options::written(&statement.options);
    options.extend(statement.check_option.map(|option| format!("check_option={}", option.sql().to_lowercase())));
    let options = options::checked(OptionTarget::View, options)?;
    let name = qualified(&statement.name, work)?;
    let query = define(work, &statement.query, "view")?;
    let reads_temporary = work.uses_temporary(&query);
    if reads_temporary && !temporary {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("view \"{}\" will be a temporary view", name.name));
    }
    let schema = work.relation_schema(&name, temporary || reads_temporary)?;
    let existing = claim_name(work, schema, &name.name, statement.or_replace)?;
    work.require_free_type_name(schema, &name.name)?;
    let named = query.query(&work.catalog)?;
    let outputs = work.query_columns(&named)?;
    if statement.columns.len() > outputs.len() {
        let message = "CREATE VIEW specifies more column names than columns";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    let columns = name_columns(&outputs, &statement.columns)?;
    columns.iter().try_for_each(|(_, data_type)| work.require_type_usage(*data_type))?;
    let collations = work.query_collations(&named, &columns, true)?;

    if let Some(old) = &existing {
        require_same_columns(old, &columns, work.context.eval)?;
        require_same_collations(work, old, &collations)?;
        if reads(work, &query, old.oid) {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", old.name);
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
    }
    let origins = outputs.iter().map(|output| output.origin).collect();
    let view = match existing {
        Some(old) => View { columns, origins, collations, query, options, ..View::clone(&old) },
        None => View {
            oid: work.allocate_oid_in(schema)?,
            schema,
            name: name.name,
            owner: work.context.creator,
            columns,
            origins,
            collations,
            query,
            privileges: Vec::new(),
            type_privileges: Vec::new(),
            triggers: Vec::new(),
            defaults: Vec::new(),
            options,
        },
    };
    work.put_view(view)?;
    Ok(())
}

/// Locks the view that a statement replaces, or else the free name. The name is looked up again after each lock, because the new
/// descriptor is a copy of the old one. A stale copy would undo the changes of the session that was waited for.
fn claim_name(work: &mut DdlTransaction<'_>, schema: Oid, name: &str, or_replace: bool) -> Result<Option<Arc<View>>> {
    let mut locked_view = None;
    let mut is_name_locked = false;
    loop {
        match work.catalog.relation_in(schema, name) {
            Some(Relation::View(view)) if or_replace => {
                work.require_owner(view.owner, "view", &view.name)?;
                work.refuse_reuse_in_script(view.oid, Reuse::OrReplace)?;
                if locked_view == Some(view.oid) {
                    return Ok(Some(view));
                }
                work.lock(view.oid, TableLockMode::AccessExclusive)?;
                work.refresh()?;
                locked_view = Some(view.oid);
            }
            _ if !is_name_locked => {
                work.lock_name(schema, name)?;
                is_name_locked = true;
            }
            None => return Ok(None),
            Some(other) if or_replace => {
                let message = format!("\"{}\" is not a view", other.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            Some(_) => return Err(crate::transaction::duplicate_relation(name)),
        }
    }
}

/// ALTER VIEW … ALTER COLUMN … SET DEFAULT, or DROP DEFAULT without a value.
pub(crate) fn set_default(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    column: &str,
    value: Option<&ast::Expr>,
) -> Result<()> {
    let Some(Relation::View(view)) = work.lock_own_relation(name, TableLockMode::AccessExclusive)? else {
        return Err(crate::transaction::undefined_relation(name));
    };
    let at = crate::tables::alter_table::position(&view.as_table(), column)?;
    let default = value.map_or(Ok(None), |value| work.define_default(value, column, view.columns[at].1))?;
    work.put_view_default(&view, at, default)
}

/// Output columns with the names that the statement gives them.
pub(crate) fn name_columns(outputs: &[OutputColumn], given: &[Ident]) -> Result<Vec<(String, DataType)>> {
    let mut columns: Vec<(String, DataType)> = Vec::with_capacity(outputs.len());
    for (at, output) in outputs.iter().enumerate() {
        let name = given.get(at).map_or(&output.name, |column| &column.name).clone();
        if columns.iter().any(|(known, _)| *known == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        if output.data_type.is_pseudo_record() {
            let message = format!("column \"{name}\" has pseudo-type {}", output.data_type.builtin_name());
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let unknown = output.data_type.is_unknown();
        columns.push((name, if unknown { DataType::TEXT } else { output.data_type }));
    }
    Ok(columns)
}

/// Whether a query reads a relation, directly or through views.
fn reads(work: &DdlTransaction<'_>, query: &Definition, wanted: Oid) -> bool {
    let mut open = query.relations().collect::<Vec<_>>();
    let mut seen = HashSet::new();
    while let Some(oid) = open.pop() {
        if oid == wanted {
            return true;
        }
        if seen.insert(oid)
            && let Some(view) = work.catalog.view(oid)
        {
            open.extend(view.query.relations());
        }
    }
    false
}

/// Rejects a CREATE OR REPLACE VIEW that changes the collation of a column.
fn require_same_collations(work: &DdlTransaction<'_>, old: &View, new: &[(usize, Oid)]) -> Result<()> {
    for (at, (column, data_type)) in old.columns.iter().enumerate() {
        let of = |list: &[(usize, Oid)]| {
            let own = list.iter().find(|(of, _)| *of == at).map(|(_, oid)| *oid);
            own.or_else(|| work.catalog.type_collation(*data_type)).and_then(|oid| work.catalog.collation(oid))
        };
        if let Some((from, to)) = of(&old.collations).zip(of(new)).filter(|(from, to)| from.oid != to.oid) {
            let message = format!(
                "cannot change collation of view column \"{column}\" from \"{}\" to \"{}\"",
                from.name, to.name
            );
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
    }
    Ok(())
}

/// Checks that CREATE OR REPLACE VIEW only adds columns at the end.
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
            let from = old_type.full_name(eval);
            let to = new_type.full_name(eval);
            return invalid(format!("cannot change data type of view column \"{old_name}\" from {from} to {to}"));
        }
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// Replaces the default of a column of a locked view.
    pub fn put_view_default(&mut self, view: &View, at: usize, default: Option<Definition>) -> Result<()> {
        let mut view = view.clone();
        view.defaults.retain(|(known, _)| *known != at);
        view.defaults.extend(default.map(|default| (at, default)));
        self.put(Object::View(view))
    }

    /// Writes a view's descriptor. A view WITH CHECK OPTION must be updatable.
    pub fn put_view(&mut self, view: View) -> Result<()> {
        let name = ast::QualifiedName::new(self.catalog.schema_name(view.schema), &view.name);
        let is_checked = view.check_option().is_some();
        self.put(Object::View(view))?;
        if !is_checked {
            return Ok(());
        }
        let target = WriteTarget::new(RelationRef { name, only: false }, None);
        let delete = Delete { with: None, target, using: Vec::new(), filter: None, returning: Default::default() };
        match self.describe_query(&Dml::Delete(Box::new(delete))) {
            Err(error) if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                let message = "WITH CHECK OPTION is supported only on automatically updatable views";
                let refused = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
                Err(refused.with_hint(error.fields().detail.clone().unwrap_or_default()))
            }
            planned => planned.map(drop),
        }
    }

    /// Whether a definition refers to a temporary relation.
    pub fn uses_temporary(&self, definition: &Definition) -> bool {
        let mut relations =
            definition.dependencies().iter().filter_map(|used| self.catalog.relation_by_oid(used.object()?));
        relations.any(|relation| self.is_temporary(relation.schema()))
    }

    /// Output columns of a query.
    pub fn query_columns(&self, query: &Query) -> Result<Vec<OutputColumn>> {
        let planned = self.describe_query(&Dml::Query(Box::new(query.clone())))?;
        Ok(planned.plan.columns.clone())
    }
}

/// Binds the query of a view or materialized view, and locks what it reads.
pub(crate) fn define(work: &mut DdlTransaction<'_>, query: &Query, kind: &str) -> Result<Definition> {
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
    work.define_query(&query)
}
