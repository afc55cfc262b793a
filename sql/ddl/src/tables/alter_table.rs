//! ALTER TABLE. Dropping a column and adding one with a constant default touch the catalog only; new primary
//! keys and most changes of type write the table anew, because its rows are stored by primary key.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::{Definition, Dependency};
use alluvium_catalog::{Check, Index, Oid, Relation, ReplicaIdentity, Table, class};
use alluvium_planner::plan::Expr;
use alluvium_syntax::ast::{
    self, AlterTable, ColumnAction, ColumnDefinition, ConstraintAttributes, ObjectKind, TableAction, TableSwitch,
};
use alluvium_types::{DataType, Datum};

use super::alter_relation::{self, rename_index};
use super::create_table::{NewColumn, add_column, refuse_system_column};
use super::lock_level;
use super::options::require_heap;
use super::tuning::IndexAttribute;
use crate::constraints::constraint::{ConstraintKind, FoundConstraint, NewConstraint, deferral, find_constraint};
use crate::constraints::not_null::{NewNotNull, contains_nulls, taken_names};
use crate::drop::{Target, missing, missing_schema};
use crate::expression::evaluate::is_volatile;
use crate::nesting::is_refusal;
use crate::transaction::{DdlTransaction, QualifiedName, duplicate_relation, qualified};

/// Executes ALTER TABLE and the ALTER commands for other relation kinds. ALTER TABLE accepts any relation, while the
/// others accept only their own kind.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterTable) -> Result<()> {
    if statement.kind == ObjectKind::ForeignTable {
        return Err(SqlError::unsupported("ALTER FOREIGN TABLE"));
    }
    let name = qualified(&statement.relation.name, work)?;
    let Some(found) = work.find(&name)? else {
        return match missing_schema(work, &name) {
            _ if statement.if_exists => missing(work, true, SqlState::UNDEFINED_TABLE, "relation", &name.name),
            Some(schema) => missing(work, false, SqlState::INVALID_SCHEMA_NAME, "schema", schema),
            None => missing(work, false, SqlState::UNDEFINED_TABLE, "relation", &name.to_string()),
        };
    };
    // ALTER INDEX renames any relation, as ALTER TABLE does.
    let is_lenient = statement.kind == ObjectKind::Index && matches!(statement.actions[..], [TableAction::Rename(_)]);
    if statement.kind != ObjectKind::Table && !is_lenient {
        alter_relation::require_kind(&found, &statement.kind.noun())?;
    }
    if found.definition().is_some() || matches!(found, Relation::Index(_) | Relation::Sequence(_)) {
        statement.actions.iter().try_for_each(|action| refuse_unless_table(&found, action))?;
    }
    let renames = |action: &TableAction| {
        matches!(
            action,
            TableAction::Rename(_)
                | TableAction::RenameColumn { .. }
                | TableAction::RenameConstraint { .. }
                | TableAction::SetSchema(_)
        )
    };
    if let Relation::Table(table) = &found
        && !statement.actions.iter().all(renames)
    {
        work.require_unused(table, "ALTER TABLE")?;
    }
    let mode = statement.actions.iter().map(|action| lock_level::of_action(&found, action)).max();
    let mode = mode.unwrap_or(TableLockMode::AccessExclusive);
    let apply = |work: &mut DdlTransaction<'_>, action: &TableAction| {
        super::hierarchy::apply(work, &name, statement.relation.only, action, mode)
    };
    let retypes =
        |action: &TableAction| matches!(action, TableAction::AlterColumn { action: ColumnAction::SetType { .. }, .. });
    let actions = super::action_order::in_order(&name.name, &statement.actions)?;
    actions.chunk_by(|one, next| retypes(one) && retypes(next)).try_for_each(|group| match group {
        [action] => apply(work, action),
        _ => work.with_deferred_rechecks(|work| group.iter().try_for_each(|action| apply(work, action))),
    })
}

/// Fails with 42809 if `action` applies only to tables and the relation is not one.
fn refuse_unless_table(found: &Relation, action: &TableAction) -> Result<()> {
    use TableAction::*;
    let action = match action {
        AddColumn { .. } => "ADD COLUMN",
        DropColumn { .. } => "DROP COLUMN",
        AddConstraint(_) => "ADD CONSTRAINT",
        DropConstraint { .. } => "DROP CONSTRAINT",
        ValidateConstraint(_) => "VALIDATE CONSTRAINT",
        AlterConstraint { .. } | InheritConstraint(_) => "ALTER CONSTRAINT",
        Triggers { mode: ast::FiringMode::Disabled, .. } => "DISABLE TRIGGER",
        Triggers { .. } => "ENABLE TRIGGER",
        Switch(TableSwitch::EnableRowSecurity) => "ENABLE ROW SECURITY",
        Switch(TableSwitch::DisableRowSecurity) => "DISABLE ROW SECURITY",
        Switch(TableSwitch::ForceRowSecurity) => "FORCE ROW SECURITY",
        Switch(TableSwitch::NoForceRowSecurity) => "NO FORCE ROW SECURITY",
        AlterColumn { action, .. } => match action {
            ColumnAction::SetDefault(_) if matches!(found, Relation::View(_)) => return Ok(()),
            ColumnAction::SetDefault(_) => "ALTER COLUMN ... SET DEFAULT",
            ColumnAction::SetNotNull(true) => "ALTER COLUMN ... SET NOT NULL",
            ColumnAction::SetNotNull(false) => "ALTER COLUMN ... DROP NOT NULL",
            ColumnAction::SetType { .. } => "ALTER COLUMN ... SET DATA TYPE",
            ColumnAction::AddIdentity { .. } => "ALTER COLUMN ... ADD IDENTITY",
            _ => return Ok(()),
        },
        _ => return Ok(()),
    };
    let message = format!("ALTER action {action} cannot be performed on relation \"{}\"", found.name());
    let kinds = if found.kind_name() == "index" { "indexes".to_owned() } else { format!("{}s", found.kind_name()) };
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kinds}.")))
}

/// A table that the statement has locked, as changed so far.
pub(crate) fn table_of(work: &DdlTransaction<'_>, oid: Oid) -> Result<Arc<Table>> {
    work.catalog.table(oid).cloned().ok_or_else(|| SqlError::internal("a locked table no longer exists"))
}

/// Position of a column, or 42703.
pub(crate) fn position(table: &Table, name: &str) -> Result<usize> {
    table.column(name).ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

/// Applies one ALTER TABLE action to one relation.
pub(crate) fn apply(
    work: &mut DdlTransaction<'_>,
    relation: &QualifiedName,
    action: &TableAction,
    mode: TableLockMode,
) -> Result<()> {
    use TableAction::*;
    let lock = |work: &mut DdlTransaction<'_>| work.lock_stored(relation, mode);
    let unsupported = |feature: &str| Err(SqlError::unsupported(feature));
    work.refuse_if_typed(relation, action)?;
    match action {
        Rename(to) => alter_relation::rename(work, relation, to.name.clone(), mode),
        SetSchema(schema) => alter_relation::set_schema(work, relation, &schema.name),
        Owner(role) => work.role(role).and_then(|role| alter_relation::set_owner(work, relation, role.oid)),
        Options { options, reset } => alter_relation::set_options(work, relation, options, *reset, mode),
        Switch(TableSwitch::SetLogged) => alter_relation::set_persistence(work, relation, false),
        Switch(TableSwitch::SetUnlogged) => alter_relation::set_persistence(work, relation, true),
        Sequence(options) => crate::sequence::alter(work, relation, options),
        RenameColumn { from, to } if work.find(relation)?.is_some_and(|found| found.definition().is_some()) => {
            alter_relation::rename_view_column(work, relation, &from.name, to.name.clone())
        }
        RenameColumn { from, to } => {
            lock(work).and_then(|table| work.rename_column(&table, &from.name, to.name.clone()))
        }
        AddColumn { if_not_exists, column } => {
            lock(work).and_then(|table| work.add_table_column(&table, column, *if_not_exists))
        }
        DropColumn { if_exists, name, cascade } => {
            lock(work).and_then(|table| work.drop_column(&table, &name.name, *if_exists, *cascade))
        }
        AlterColumn { name, action: ColumnAction::SetDefault(value) }
            if matches!(work.find(relation)?, Some(Relation::View(_))) =>
        {
            crate::views::view::set_default(work, relation, &name.name, value.as_ref())
        }
        AlterColumn { name, action: ColumnAction::SetStatistics(target) }
            if matches!(work.find(relation)?, Some(Relation::Index(_))) =>
        {
            work.set_index_statistics(relation, IndexAttribute::Name(&name.name), *target)
        }
        AlterColumn { name, action } => {
            lock(work).and_then(|table| work.alter_column(&table, position(&table, &name.name)?, action))
        }
        AddConstraint(constraint) => {
            let table = lock(work)?;
            if let ast::ConstraintKind::UsingIndex { primary, index } = &constraint.kind {
                return crate::constraints::using_index::add(work, table, constraint, *primary, &index.name);
            }
            work.add_written_constraint(&table, NewConstraint::new(constraint, None)?, constraint.attributes.not_valid)
        }
        AlterConstraint { name, attributes } => {
            lock(work).and_then(|table| work.alter_constraint(&table, &name.name, attributes))
        }
        RenameConstraint { from, to } => {
            lock(work).and_then(|table| work.rename_constraint(&table, &from.name, to.name.clone()))
        }
        ValidateConstraint(name) => lock(work).and_then(|table| work.validate_constraint(&table, &name.name)),
        DropConstraint { if_exists, name, cascade } => {
            lock(work).and_then(|table| work.drop_constraint(&table, &name.name, *if_exists, *cascade))
        }
        // Every relation is in these states already.
        Switch(TableSwitch::SetWithoutOids) => lock(work).map(drop),
        SetAccessMethod(method) => lock(work).and_then(|_| require_heap(method.as_ref())),
        SetTablespace(name) if name.name == "pg_default" => {
            work.lock_own_relation(relation, TableLockMode::AccessExclusive).map(drop)
        }
        SetTablespace(_) => unsupported("a tablespace"),
        AttachPartition { .. } | DetachPartition { .. } | Inherit { .. } => {
            Err(SqlError::internal("the action takes two relations"))
        }
        InheritConstraint(name) => Err(fixed_inheritance(&*lock(work)?, &name.name)),
        OfType(name) => work.lock_table(relation, mode).and_then(|table| work.set_table_type(&table, Some(name))),
        Switch(TableSwitch::NotOf) => {
            work.lock_table(relation, mode).and_then(|table| work.set_table_type(&table, None))
        }
        ClusterOn(index) => lock(work).and_then(|table| work.set_clustered(&table, Some(index))),
        Switch(TableSwitch::SetWithoutCluster) => lock(work).and_then(|table| work.set_clustered(&table, None)),
        ReplicaIndex(index) => lock(work).and_then(|table| work.set_replica_index(&table, index)),
        Switch(switch @ (TableSwitch::ReplicaDefault | TableSwitch::ReplicaFull | TableSwitch::ReplicaNothing)) => {
            let identity = match switch {
                TableSwitch::ReplicaFull => ReplicaIdentity::Full,
                TableSwitch::ReplicaNothing => ReplicaIdentity::Nothing,
                _ => ReplicaIdentity::Default,
            };
            lock(work).and_then(|table| work.set_replica_identity(&table, identity))
        }
        Switch(
            switch @ (TableSwitch::EnableRowSecurity
            | TableSwitch::DisableRowSecurity
            | TableSwitch::ForceRowSecurity
            | TableSwitch::NoForceRowSecurity),
        ) => crate::security::policy::switch(work, relation, *switch),
        Triggers { mode, which } => crate::trigger::set_firing(work, relation, *mode, which),
        Rule { mode, .. } => unsupported(&format!("ALTER TABLE {} RULE", mode.sql())),
        Depends { .. } => unsupported("DEPENDS ON EXTENSION"),
        ExpressionStatistics { number, target } => {
            work.set_index_statistics(relation, IndexAttribute::Number(*number), *target)
        }
        ForeignOptions(_) => unsupported("an option for a foreign-data wrapper"),
    }
}

/// Returns the error for an action on a NOT NULL constraint that has not been taken by `hierarchy::apply`.
pub(super) fn misrouted_not_null() -> SqlError {
    SqlError::internal("a NOT NULL constraint must be changed together with those of the descendants")
}

/// Returns the error for INHERIT or NO INHERIT in ALTER CONSTRAINT, if the name is not that of a NOT NULL constraint.
fn fixed_inheritance(table: &Table, name: &str) -> SqlError {
    if find_constraint(table, name).is_none() {
        return undefined_constraint(table, name);
    }
    let message = format!("constraint \"{name}\" of relation \"{}\" is not a not-null constraint", table.name);
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
}

fn undefined_constraint(table: &Table, name: &str) -> SqlError {
    let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

impl DdlTransaction<'_> {
    pub(crate) fn add_table_column(
        &mut self,
        old: &Arc<Table>,
        definition: &ColumnDefinition,
        if_not_exists: bool,
    ) -> Result<()> {
        let name = definition.name.name.clone();
        if old.column(&name).is_some() {
            let message = format!("column \"{name}\" of relation \"{}\" already exists", old.name);
            if if_not_exists {
                self.notice(SqlState::DUPLICATE_COLUMN, message + ", skipping");
                return Ok(());
            }
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }

        let mut new = self.new_column(old, definition)?;
        if let Some(request) = NewNotNull::of_column(definition)? {
            let mut taken = taken_names(old);
            taken.extend(new.constraints.iter().filter_map(|constraint| constraint.name.clone()));
            new.column.not_null = Some(self.new_not_null(old, request, &taken)?);
        }
        self.append_column(old, new)
    }

    /// Adds a column to a locked table, and gives it its values.
    pub(crate) fn append_column(&mut self, old: &Arc<Table>, new: NewColumn) -> Result<()> {
        let name = new.column.name.clone();
        let mut column = new.column;
        let at = old.columns.len();
        self.prepare_value(column.data_type)?;
        let default = match (&column.default, column.identity) {
            (Some(default), _) => Some(self.check_default(default, &name, column.data_type)?),
            (None, Some(identity)) => {
                let next_value = Definition::next_value(identity.sequence, &self.catalog)?;
                Some(self.check_default(&next_value, &name, column.data_type)?)
            }
            (None, None) => None,
        };
        self.next_step_at_newest()?;
        self.note_scanned(old.oid);
        let empty = self.is_empty(old)?;
        let default = match default {
            None if column.data_type.is_domain() => Some(self.default_of_domain(column.data_type, &name)?),
            default => default,
        };
        let mut table = Table::clone(old);
        if column.generated.is_some() {
            add_column(&mut table, column)?;
            let computed = self.define_generated(&mut table, at)?.expect("it is generated");
            self.rewrite_computed(old, table, vec![(at, computed)])?;
            return new.constraints.into_iter().try_for_each(|constraint| {
                let table = table_of(self, old.oid)?;
                self.add_written_constraint(&table, constraint, false)
            });
        }
        match default {
            Some(expr) if is_volatile(&expr) => {
                add_column(&mut table, column)?;
                self.rewrite_computed(old, table, vec![(at, expr)])?;
            }
            default => {
                if let Some(expr) = default {
                    // An older snapshot may show rows of an empty table, but they do not make the statement fail.
                    column.missing = match self.evaluate(expr.clone()) {
                        Err(error) if empty && !is_refusal(&error) => Datum::Null,
                        outcome => outcome?,
                    };
                    if !empty {
                        self.outcome.note_default(old, &column, &expr);
                    }
                }
                if column.not_null.is_some() && column.missing.is_null() && !empty {
                    return Err(contains_nulls(&table, &name));
                }
                add_column(&mut table, column)?;
                self.put_table(table)?;
            }
        }
        new.constraints.into_iter().try_for_each(|constraint| {
            let table = table_of(self, old.oid)?;
            self.add_written_constraint(&table, constraint, false)
        })
    }

    /// Adds a constraint that the statement names. One with an index needs the privilege of CREATE INDEX.
    fn add_written_constraint(&mut self, table: &Arc<Table>, constraint: NewConstraint, not_valid: bool) -> Result<()> {
        if matches!(
            constraint.kind,
            ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::Exclusion(..)
        ) {
            self.require_may_add_relation(table)?;
        }
        self.add_constraint(table, constraint, not_valid)
    }

    /// Value of a new domain column in existing rows: the domain's default, or NULL where it allows that.
    fn default_of_domain(&self, data_type: DataType, name: &str) -> Result<Expr> {
        let domain = self.catalog.custom_type(data_type.custom).and_then(|found| found.domain());
        match domain.and_then(|domain| domain.default.as_ref()) {
            Some(default) => self.check_default(default, name, data_type),
            None => self.bind(&ast::Literal::Null.into(), None, Some(data_type)),
        }
    }

    /// Writes a table anew under a changed descriptor, with some columns computed from the old row.
    pub(crate) fn rewrite_computed(
        &mut self,
        old: &Arc<Table>,
        new: Table,
        computed: Vec<(usize, Expr)>,
    ) -> Result<()> {
        self.announce_rewrite(old, &new)?;
        computed.iter().for_each(|(at, expr)| self.outcome.note_computed(old.oid, *at, expr));
        let new = Arc::new(Table { rewrites: old.rewrites + 1, ..self.with_new_trees(&new)? });
        self.submit_rewrite(old, &new, computed)?;
        self.put_table(Table::clone(&new))
    }

    /// Writes a table anew under a descriptor with another primary key.
    pub(crate) fn recluster(&mut self, old: &Arc<Table>, new: Table) -> Result<()> {
        let new = Arc::new(self.with_new_row_trees(&new)?);
        self.submit_rewrite(old, &new, Vec::new())?;
        self.put_table(Table::clone(&new))
    }

    /// Executes VALIDATE CONSTRAINT by checking the rows of one snapshot. Writers can continue, because they already
    /// enforce the constraint.
    fn validate_constraint(&mut self, old: &Arc<Table>, name: &str) -> Result<()> {
        let mut table = Table::clone(old);
        let found = find_constraint(old, name).ok_or_else(|| undefined_constraint(old, name))?;
        self.next_step_at_newest()?;
        let not_enforced =
            || SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cannot validate NOT ENFORCED constraint");
        match found {
            FoundConstraint::Check(at) if old.checks[at].not_enforced => return Err(not_enforced()),
            FoundConstraint::ForeignKey(at) if old.foreign_keys[at].not_enforced => return Err(not_enforced()),
            FoundConstraint::NotNull(_) => return Err(misrouted_not_null()),
            FoundConstraint::Check(at) if old.checks[at].not_valid => {
                self.validate_check(old, &old.checks[at].name, &old.checks[at].expression)?;
                table.checks[at].not_valid = false;
            }
            FoundConstraint::ForeignKey(at) if old.foreign_keys[at].not_valid => {
                self.lock(old.foreign_keys[at].parent, TableLockMode::RowShare)?;
                self.refresh()?;
                self.validate_foreign_key(old, &old.foreign_keys[at])?;
                table.foreign_keys[at].not_valid = false;
            }
            FoundConstraint::Check(_) | FoundConstraint::ForeignKey(_) => return Ok(()),
            FoundConstraint::PrimaryKey | FoundConstraint::Unique(_) => {
                let message = format!("cannot validate constraint \"{name}\" of relation \"{}\"", old.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_detail("This operation is not supported for this type of constraint."));
            }
        }
        self.put_table(table)
    }

    /// Adds a constraint; with NOT VALID (of CHECK and FOREIGN KEY) without looking at the rows.
    pub fn add_constraint(&mut self, old: &Arc<Table>, constraint: NewConstraint, not_valid: bool) -> Result<()> {
        let mut table = Table::clone(old);
        let not_valid = not_valid || matches!(constraint.kind, ConstraintKind::Unenforced(_));
        self.attach_constraint(&mut table, constraint)?;
        if !old.has_primary_key() {
            self.add_key_not_nulls(old, &mut table)?;
        }
        if table.primary_key.is_some() && old.primary_key.is_none() && !not_valid {
            return self.recluster(old, table);
        }
        if not_valid {
            let marked = table.checks.get_mut(old.checks.len()).map(|check| check.not_valid = true);
            let marked = marked.or(table.foreign_keys.get_mut(old.foreign_keys.len()).map(|key| key.not_valid = true));
            return match marked {
                Some(()) => self.put_table(table),
                None => Err(SqlError::unsupported("NOT VALID for this kind of constraint")),
            };
        }
        if table.checks.len() > old.checks.len() {
            let check = &table.checks[old.checks.len()];
            self.validate_check(old, &check.name, &check.expression)?;
        }
        if table.foreign_keys.len() > old.foreign_keys.len() {
            self.validate_foreign_key(old, &table.foreign_keys[old.foreign_keys.len()])?;
        }
        if table.indexes.len() > old.indexes.len() {
            self.submit_indexes(old, &table.indexes[old.indexes.len()..][..1])?;
        }
        self.put_table(table)
    }

    /// ALTER CONSTRAINT: whether and when a foreign key is checked.
    fn alter_constraint(&mut self, old: &Arc<Table>, name: &str, attributes: &ConstraintAttributes) -> Result<()> {
        let found = find_constraint(old, name);
        if attributes.no_inherit && !matches!(found, Some(FoundConstraint::NotNull(_))) {
            return Err(fixed_inheritance(old, name));
        }
        if found.is_none() {
            return Err(undefined_constraint(old, name));
        }
        let Some(FoundConstraint::ForeignKey(at)) = found else {
            let constraint = format!("constraint \"{name}\" of relation \"{}\"", old.name);
            let message = match attributes.enforced {
                Some(_) if attributes.deferrable.is_none() => format!("cannot alter enforceability of {constraint}"),
                _ => format!("{constraint} is not a foreign key constraint"),
            };
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        };
        let mut table = Table::clone(old);
        let key = &mut table.foreign_keys[at];
        if let Some(enforced) = attributes.enforced.filter(|enforced| *enforced == key.not_enforced) {
            key.not_enforced = !enforced;
            key.not_valid = !enforced;
            self.lock(key.parent, TableLockMode::ShareRowExclusive)?;
            self.refresh()?;
            self.lock_descendants(key.parent, TableLockMode::ShareRowExclusive)?;
            self.next_step_at_newest()?;
            self.validate_foreign_key(old, key)?;
        }
        // ENFORCED alone says nothing about the time.
        if attributes.enforced.is_none() || attributes.deferrable.is_some() || attributes.initially_deferred.is_some() {
            table.foreign_keys[at].deferral = deferral(attributes);
        }
        self.put_table(table)?;
        let before = &old.foreign_keys[at];
        if before.not_enforced && attributes.enforced == Some(true) {
            self.enable_foreign_key(before.oid, old.oid, before.parent)?;
        }
        Ok(())
    }

    /// Undoes DISABLE TRIGGER ALL for one foreign key, on both of its sides. PostgreSQL creates new triggers for a key that
    /// becomes enforced. The caller has locked both tables and the descendants of `referenced`.
    fn enable_foreign_key(&mut self, key: Oid, referencing: Oid, referenced: Oid) -> Result<()> {
        let mut tables = vec![referencing, referenced];
        tables.extend(self.catalog.descendants(referenced).into_iter().map(|descendant| descendant.oid));
        for oid in tables {
            let old = table_of(self, oid)?;
            if old.disabled_keys.contains(&key) {
                let mut table = Table::clone(&old);
                table.disabled_keys.retain(|disabled| *disabled != key);
                self.put_table(table)?;
            }
        }
        Ok(())
    }

    pub(crate) fn drop_constraint(
        &mut self,
        old: &Arc<Table>,
        name: &str,
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let found = find_constraint(old, name);
        let index = match found {
            Some(FoundConstraint::PrimaryKey) => old.primary_key.as_ref().map(|key| key.oid),
            Some(FoundConstraint::Unique(oid)) => Some(oid),
            _ => None,
        };
        if let Some(index) = index {
            self.release_index(index, &format!("constraint {name} on table {}", old.name), cascade)?;
        }
        // A foreign key of the table to itself may have gone.
        let old = &table_of(self, old.oid)?;
        let mut table = Table::clone(old);
        match found {
            Some(FoundConstraint::ForeignKey(at)) => {
                let key = &old.foreign_keys[at];
                self.require_no_pending_events(&*table_of(self, key.parent)?, "ALTER TABLE")?;
                // The writers of the referenced table enforce the key too.
                self.lock(key.parent, TableLockMode::AccessExclusive)?;
                self.drop_foreign_key(old.oid, key.oid)
            }
            Some(FoundConstraint::PrimaryKey) => {
                self.drop_storage_key(&mut table)?;
                self.put_table(table)
            }
            Some(FoundConstraint::Unique(oid)) => {
                self.remove_index(&mut table, oid)?;
                self.put_table(table)
            }
            Some(FoundConstraint::Check(at)) => {
                let check = table.checks.remove(at);
                self.delete_comments(class::CONSTRAINT, check.oid)?;
                self.put_table(table)
            }
            Some(FoundConstraint::NotNull(_)) => Err(misrouted_not_null()),
            None if old.constraint_trigger(name).is_some() => {
                let trigger = format!("trigger {name} on table {}", old.name);
                let message =
                    format!("cannot drop constraint {name} on table {} because {trigger} requires it", old.name);
                Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop {trigger} instead.")))
            }
            None if if_exists => {
                let message = format!("constraint \"{name}\" of relation \"{}\" does not exist, skipping", old.name);
                self.notice(SqlState::SUCCESSFUL_COMPLETION, message);
                Ok(())
            }
            None => Err(undefined_constraint(old, name)),
        }
    }

    pub(crate) fn remove_index(&mut self, table: &mut Table, oid: Oid) -> Result<()> {
        if let Some(index) = table.index(oid).cloned() {
            self.context.transaction.drop_tree(index.tree())?;
            self.delete_comments(class::RELATION, oid)?;
            self.delete_comments(class::CONSTRAINT, index.constraint_oid)?;
            table.indexes.retain(|index| index.oid != oid);
        }
        Ok(())
    }

    /// Returns the objects that read a column, other than the table's own row expressions. Any stored query or
    /// expression can read the column as a field of the table's row type.
    pub(crate) fn column_readers(&self, table: &Arc<Table>, column: usize) -> Vec<Target> {
        let readers = self.targets_of(self.catalog.dependents_on(&Dependency::Column(table.oid, column)));
        let readers = readers.into_iter().map(|(reader, _)| reader);
        let members = self.catalog.publication_members_of(table.oid);
        let members = members.filter(|member| member.used_columns().any(|at| at == column));
        readers.chain(members.map(|member| Target::PublicationMember(table.oid, member.oid))).collect()
    }

    /// Executes DROP COLUMN. CASCADE also drops the extensions whose members depend on the column.
    pub(crate) fn drop_column(&mut self, old: &Arc<Table>, name: &str, if_exists: bool, cascade: bool) -> Result<()> {
        let Some(at) = old.column(name).filter(|_| cascade) else {
            return self.remove_column(old, name, if_exists, cascade);
        };
        let columns = generated_from(old, at).into_iter().chain([at]);
        let users: Vec<Target> = columns.flat_map(|at| self.column_users(old, at)).collect();
        self.drop_extensions_of(&users)?;
        match self.catalog.table(old.oid).cloned() {
            Some(table) if table.column(name).is_some() => self.remove_column(&table, name, if_exists, cascade),
            // The column had a type of such an extension.
            Some(_) => Ok(()),
            None => {
                let message = format!(
                    "cannot DROP TABLE \"{}\" because it is being used by active queries in this session",
                    old.name
                );
                Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
            }
        }
    }

    /// Drops a column of a locked table. No member of an extension may depend on the column.
    pub(crate) fn remove_column(&mut self, old: &Arc<Table>, name: &str, if_exists: bool, cascade: bool) -> Result<()> {
        let Some(at) = old.column(name) else {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", old.name);
            if if_exists {
                self.notice(SqlState::SUCCESSFUL_COMPLETION, message + ", skipping");
                return Ok(());
            }
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let views = self.column_users(old, at);
        let keys = self.references_to_column(old, at);
        let generated = generated_from(old, at);
        let mut dependents: Vec<(Oid, String)> = views.iter().map(|view| (view.oid(), self.describe(*view))).collect();
        let shown = |column: &usize| (0, format!("column {} of table {}", old.columns[*column].name, old.name));
        dependents.extend(generated.iter().map(shown));
        dependents.extend(keys.iter().map(|key| (key.1, self.describe_foreign_key(*key))));
        dependents.sort_by_key(|(oid, _)| *oid);
        if !dependents.is_empty() && !cascade {
            let lines: Vec<_> = dependents
                .iter()
                .map(|(_, dependent)| format!("{dependent} depends on column {name} of table {}", old.name))
                .collect();
            let message = format!("cannot drop column {name} of table {} because other objects depend on it", old.name);
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(lines.join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let lines = dependents.iter().map(|(_, dependent)| format!("drop cascades to {dependent}"));
        self.cascade_notice(&lines.collect::<Vec<_>>());
        self.drop_targets(keys.into_iter().map(|(table, key)| Target::ForeignKey(table, key)).collect(), true)?;
        for column in generated {
            let table = table_of(self, old.oid)?;
            self.remove_column(&table, &old.columns[column].name, true, true)?;
        }
        let views = self.lock_targets(|work| work.column_users(old, at))?;
        self.drop_targets(views, true)?;
        let old = &table_of(self, old.oid)?;

        let owned = self.lock_targets(|work| {
            let sequences = work.catalog.owned_sequences(old.oid);
            let own = sequences.filter(|sequence| sequence.owned_by == Some((old.oid, at)));
            own.map(|sequence| Target::Sequence(sequence.oid)).collect()
        })?;
        let mut table = Table::clone(old);
        let column = &mut table.columns[at];
        column.dropped = true;
        if let Some(constraint) = column.not_null.take() {
            self.delete_comments(class::CONSTRAINT, constraint.oid)?;
        }
        column.default = None;
        column.identity = None;
        column.generated = None;
        column.is_virtual = false;
        let (gone, kept): (Vec<_>, Vec<Check>) = table.checks.into_iter().partition(|check| check.expression.reads(at));
        table.checks = kept;
        let gone_keys: Vec<Oid> = table
            .foreign_keys
            .iter()
            .filter(|key| key.columns.contains(&at) || (key.parent == old.oid && key.parent_columns.contains(&at)))
            .map(|key| key.oid)
            .collect();
        table.foreign_keys.retain(|key| !gone_keys.contains(&key.oid));
        gone_keys.iter().try_for_each(|key| self.delete_comments(class::CONSTRAINT, *key))?;
        gone.iter().try_for_each(|check| self.delete_comments(class::CONSTRAINT, check.oid))?;
        self.remove_statistics_objects(&mut table, Some(at))?;
        let over: Vec<Oid> =
            table.indexes.iter().filter(|index| reads_column(index, at)).map(|index| index.oid).collect();
        over.into_iter().try_for_each(|index| self.remove_index(&mut table, index))?;
        self.delete_key(alluvium_catalog::persistence::object::comment_key(
            self.context.database,
            class::RELATION,
            old.oid,
            at as i32 + 1,
        ))?;
        if table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&at) || key.include.contains(&at)) {
            self.drop_storage_key(&mut table)?;
        }
        self.put_table(table)?;
        self.drop_targets(owned, true)
    }

    pub(crate) fn rename_column(&mut self, old: &Arc<Table>, from: &str, to: String) -> Result<()> {
        let at = position(old, from)?;
        refuse_system_column(&to)?;
        if old.column(&to).is_some() {
            let message = format!("column \"{to}\" of relation \"{}\" already exists", old.name);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let mut table = Table::clone(old);
        table.columns[at].name = to;
        self.put_table(table)
    }

    fn rename_constraint(&mut self, old: &Arc<Table>, from: &str, to: String) -> Result<()> {
        let found = find_constraint(old, from).ok_or_else(|| {
            let message = format!("constraint \"{from}\" for table \"{}\" does not exist", old.name);
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        let mut table = Table::clone(old);
        match found {
            FoundConstraint::NotNull(_) => return Err(misrouted_not_null()),
            FoundConstraint::Check(at) => {
                self.require_free_constraint(old, &to)?;
                table.checks[at].name = to;
            }
            FoundConstraint::ForeignKey(at) => {
                self.require_free_constraint(old, &to)?;
                table.foreign_keys[at].name = to;
            }
            FoundConstraint::PrimaryKey | FoundConstraint::Unique(_) => {
                self.lock_name(old.schema, &to)?;
                if self.catalog.relation_in(old.schema, &to).is_some() {
                    return Err(duplicate_relation(&to));
                }
                self.require_free_constraint(old, &to)?;
                rename_index(&mut table, from, &to);
            }
        }
        self.put_table(table)
    }
}

/// Positions of the generated columns that follow from a column.
pub(crate) fn generated_from(table: &Table, at: usize) -> Vec<usize> {
    let readers = table
        .live_columns()
        .filter(|(_, column)| column.generated.as_ref().is_some_and(|generated| generated.reads(at)));
    readers.map(|(position, _)| position).collect()
}

/// Returns whether an index must be dropped with a column.
pub(crate) fn reads_column(index: &Index, at: usize) -> bool {
    index.columns.iter().any(|indexed| indexed.column == at)
        || index.include.contains(&at)
        || index.definitions().any(|definition| definition.reads(at))
}
