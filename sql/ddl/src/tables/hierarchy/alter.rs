//! ALTER TABLE in a hierarchy: the actions that descendants follow, and those that they cannot take on their own.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Oid, Relation, Table};
use alluvium_syntax::ast::{self, ColumnAction, ColumnDefinition, TableAction, TriggerSelection};

use super::create::inherited_column;
use super::not_null::NotNullAction;
use super::{error, invalid, parts, wrong_kind};
use crate::constraints::constraint::{FoundConstraint, find_constraint};
use crate::constraints::not_null::taken_names;
use crate::tables::alter_table;
use crate::tables::create_table::NewColumn;
use crate::transaction::{DdlTransaction, QualifiedName};

pub(super) const NO_ONLY: &str = "Do not specify the ONLY keyword.";

/// One ALTER TABLE action that is applied to a table and its descendants. All these tables are locked.
struct Recursion<'a, 'w> {
    work: &'a mut DdlTransaction<'w>,
    /// The table before the action.
    table: Arc<Table>,
    descendants: Vec<Oid>,
    action: &'a TableAction,
    only: bool,
    mode: TableLockMode,
}

/// Takes one action on a relation and, unless it is named with ONLY, on its descendants.
pub(crate) fn apply(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    only: bool,
    action: &TableAction,
    mode: TableLockMode,
) -> Result<()> {
    use TableAction::*;
    let is_table = matches!(work.find(name)?, Some(Relation::Table(_)));
    match action {
        AttachPartition { name: partition, bound: Some(bound) } => {
            return work.attach_partition(name, partition, bound);
        }
        AttachPartition { name: part, bound: None } => return work.attach_index(name, part),
        DetachPartition { name: partition, mode } => return work.detach_partition(name, partition, *mode),
        Inherit { parent, remove } => return work.change_parent(name, parent, *remove),
        AddColumn { .. }
        | DropColumn { .. }
        | AlterColumn { .. }
        | RenameColumn { .. }
        | Triggers { .. }
        | OfType(_)
            if is_table => {}
        AddConstraint(_)
        | DropConstraint { .. }
        | AlterConstraint { .. }
        | RenameConstraint { .. }
        | ValidateConstraint(_)
        | InheritConstraint(_)
            if is_table => {}
        _ => return alter_table::apply(work, name, action, mode),
    }
    let table = work.lock_stored(name, mode)?;
    if !only
        && !matches!(action, RenameColumn { .. } | RenameConstraint { .. } | AlterConstraint { .. } | Triggers { .. })
    {
        let mut descendants = work.catalog.descendants(table.oid).into_iter();
        descendants.try_for_each(|descendant| work.require_unused(descendant, "ALTER TABLE"))?;
    }
    if let Some((at, action)) = NotNullAction::of(&table, action)? {
        return action.apply(work, table, at, only, mode);
    }
    if table.inheritance.parents.is_empty() && !work.catalog.is_parent(&table) {
        return alter_table::apply(work, name, action, mode);
    }
    let descendants = work.lock_descendants(table.oid, mode)?;
    let mut recursion = Recursion { work, table, descendants, action, only, mode };
    match action {
        AddColumn { column, .. } => recursion.add_column(column),
        DropColumn { name, cascade, .. } => recursion.drop_column(&name.name, *cascade),
        AlterColumn { name, action } => recursion.alter_column(&name.name, action),
        RenameColumn { from, .. } => recursion.rename_column(&from.name),
        AddConstraint(constraint) => recursion.add_constraint(constraint),
        InheritConstraint(_) => recursion.on_table(),
        DropConstraint { name, cascade, .. } => recursion.drop_constraint(&name.name, *cascade),
        AlterConstraint { name, .. } | RenameConstraint { from: name, .. } | ValidateConstraint(name) => {
            recursion.change_constraint(&name.name)
        }
        Triggers { which, .. } => recursion.set_firing(which),
        _ if recursion.table.inheritance.parents.is_empty() => recursion.on_table(),
        _ => wrong_kind("typed tables cannot inherit"),
    }
}

fn refuse_key_column(table: &Table, name: &str, verb: &str) -> Result<()> {
    match table.inheritance.key.as_ref().zip(table.column(name)) {
        Some((key, at)) if key.reads(at) => Err(invalid(format!(
            "cannot {verb} column \"{name}\" because it is part of the partition key of relation \"{}\"",
            table.name
        ))),
        _ => Ok(()),
    }
}

impl Recursion<'_, '_> {
    fn take(&mut self, oid: Oid, action: &TableAction) -> Result<()> {
        let table = self.work.table(oid)?;
        let name = QualifiedName {
            schema: self.work.catalog.schema_name(table.schema).map(str::to_owned),
            name: table.name.clone(),
        };
        alter_table::apply(self.work, &name, action, self.mode)
    }

    fn on_table(&mut self) -> Result<()> {
        self.take(self.table.oid, self.action)
    }

    fn on_descendants(&mut self, action: &TableAction) -> Result<()> {
        let followers = if self.only { Vec::new() } else { self.descendants.clone() };
        followers.into_iter().rev().try_for_each(|oid| self.take(oid, action))
    }

    /// Whether ONLY leaves out any table.
    fn skips_children(&self) -> bool {
        self.only && !self.descendants.is_empty()
    }

    /// 42P16 if the table has a column from a parent, or a descendant has it from a parent that the action does not reach.
    fn require_own_column(&self, name: &str, message: impl Fn(Option<&Table>) -> String) -> Result<()> {
        let catalog = &self.work.catalog;
        if catalog.column_inheritance_count(&self.table, name) > 0 {
            return Err(invalid(message(None)));
        }
        let is_outside = |parent: &Arc<Table>| {
            parent.oid != self.table.oid && parent.column(name).is_some() && !self.descendants.contains(&parent.oid)
        };
        let mut descendants = self.descendants.iter().filter_map(|oid| catalog.table(*oid));
        descendants
            .find(|child| catalog.parents(child).any(is_outside))
            .map_or(Ok(()), |child| Err(invalid(message(Some(child)))))
    }

    fn add_column(&mut self, definition: &ColumnDefinition) -> Result<()> {
        let name = &definition.name.name;
        if self.table.is_partition() {
            return wrong_kind("cannot add column to a partition");
        }
        self.on_table()?;
        if self.table.column(name).is_some() {
            return Ok(());
        }
        let table = self.work.table(self.table.oid)?;
        let has_children = !self.descendants.is_empty() && !table.is_partitioned();
        if has_children && table.columns.last().is_some_and(|added| added.identity.is_some()) {
            return Err(invalid("cannot recursively add identity column to table that has child tables"));
        }
        if self.skips_children() {
            return Err(invalid("column must be added to child tables too"));
        }
        self.work.pass_column(&table, name)?;
        self.pass_constraints()
    }

    fn drop_column(&mut self, name: &str, cascade: bool) -> Result<()> {
        if self.table.column(name).is_none() {
            return self.on_table();
        }
        if self.work.catalog.column_inheritance_count(&self.table, name) > 0 {
            return Err(invalid(format!("cannot drop inherited column \"{name}\"")));
        }
        refuse_key_column(&self.table, name, "drop")?;
        if self.table.is_partitioned() && self.skips_children() {
            return Err(
                invalid("cannot drop column from only the partitioned table when partitions exist").with_hint(NO_ONLY)
            );
        }
        self.on_table()?;
        if self.only {
            // The column becomes local even if another parent has it, so that it outlives that parent's column too.
            for child in self.work.children_of(self.table.oid) {
                self.work.change_table(child, |child| {
                    let at = child.column(name);
                    child.inheritance.inherited_columns.retain(|other| Some(*other) != at);
                })?;
            }
        }
        self.drop_inherited(self.table.oid, &|work, child| {
            let is_inherited = child.column(name).is_some_and(|at| child.inheritance.inherited_columns.contains(&at));
            if !is_inherited || work.catalog.column_inheritance_count(child, name) > 0 {
                return Ok(false);
            }
            refuse_key_column(child, name, "drop")?;
            work.drop_column(child, name, false, cascade).map(|()| true)
        })
    }

    /// Propagates a drop down the hierarchy for as long as `remove` finds that a child only inherits the object. With
    /// ONLY, the object becomes local to the children instead.
    fn drop_inherited(
        &mut self,
        parent: Oid,
        remove: &dyn Fn(&mut DdlTransaction<'_>, &Arc<Table>) -> Result<bool>,
    ) -> Result<()> {
        for oid in self.work.children_of(parent) {
            let child = self.work.table(oid)?;
            self.work.require_owner(child.owner, "table", &child.name)?;
            if self.only {
                self.work.own_orphans(oid)?;
            } else if remove(self.work, &child)? {
                self.drop_inherited(oid, remove)?;
            }
        }
        Ok(())
    }

    fn rename_column(&mut self, name: &str) -> Result<()> {
        alter_table::position(&self.table, name)?;
        if self.skips_children() {
            return Err(invalid(format!("inherited column \"{name}\" must be renamed in child tables too")));
        }
        self.require_own_column(name, |_| format!("cannot rename inherited column \"{name}\""))?;
        self.on_descendants(self.action)?;
        self.on_table()
    }

    fn alter_column(&mut self, name: &str, action: &ColumnAction) -> Result<()> {
        alter_table::position(&self.table, name)?;
        let catalog = self.work.catalog.clone();
        match action {
            ColumnAction::SetType { .. } => {
                self.require_own_column(name, |child| match child {
                    None => format!("cannot alter inherited column \"{name}\""),
                    Some(child) => format!("cannot alter inherited column \"{name}\" of relation \"{}\"", child.name),
                })?;
                let mut tables = std::iter::once(&self.table).chain(catalog.descendants(self.table.oid));
                tables.try_for_each(|table| refuse_key_column(table, name, "alter"))?;
                if self.skips_children() {
                    return Err(invalid(format!(
                        "type of inherited column \"{name}\" must be changed in child tables too"
                    )));
                }
                // Until all tables have the new type, a function that read a parent would get values of both types.
                let tables = std::iter::once(&self.table).chain(catalog.descendants(self.table.oid));
                let parents = tables.filter(|table| catalog.is_parent(table)).map(|table| table.oid).collect();
                let nesting = self.work.context.nesting;
                return nesting.hiding(parents, || {
                    // The foreign keys to the table are validated last, when all partitions have the new type.
                    self.on_descendants(self.action)?;
                    self.on_table()
                });
            }
            ColumnAction::DropExpression { .. } if self.skips_children() => {
                return error(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "ALTER TABLE / DROP EXPRESSION must be applied to child tables too",
                );
            }
            ColumnAction::DropExpression { .. } if catalog.column_inheritance_count(&self.table, name) > 0 => {
                return Err(invalid("cannot drop generation expression from inherited column"));
            }
            ColumnAction::AddIdentity { .. } => return self.alter_identity("add identity to a column"),
            ColumnAction::SetIdentity { .. } => return self.alter_identity("change identity column"),
            ColumnAction::DropIdentity { .. } => return self.alter_identity("drop identity from a column"),
            _ => {}
        }
        self.on_table()?;
        self.on_descendants(self.action)
    }

    /// Changes an identity column of a table in a hierarchy. Partitions do not store their ancestors' identity, so they
    /// follow the change automatically.
    fn alter_identity(&mut self, change: &str) -> Result<()> {
        if self.table.is_partition() {
            return Err(invalid(format!("cannot {change} of a partition")));
        }
        if self.table.is_partitioned() && self.skips_children() {
            return Err(invalid(format!("cannot {change} of only the partitioned table")).with_hint(NO_ONLY));
        }
        self.on_table()
    }

    fn add_constraint(&mut self, constraint: &ast::Constraint) -> Result<()> {
        let table = self.table.clone();
        let is_named =
            |check: &&alluvium_catalog::Check| constraint.name.as_ref().is_some_and(|name| name.name == check.name);
        let inherited =
            table.checks.iter().find(is_named).filter(|check| table.inheritance.inherited_checks.contains(&check.oid));
        match (&constraint.kind, inherited) {
            (ast::ConstraintKind::UsingIndex { index, primary }, _) => {
                let is_part =
                    table.indexes.iter().any(|own| own.name == index.name && table.attached_to(own.oid).is_some());
                if *primary && is_part && !table.is_partitioned() {
                    return Err(SqlError::unsupported(
                        "a primary key USING an index that is attached to a partitioned index",
                    ));
                }
                if table.is_partitioned() {
                    return error(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables",
                    );
                }
            }
            (ast::ConstraintKind::ForeignKey(key), _) if self.only && table.is_partitioned() => {
                return wrong_kind(format!(
                    "cannot use ONLY for foreign key on partitioned table \"{}\" referencing relation \"{}\"",
                    table.name, key.parent.name
                ));
            }
            (ast::ConstraintKind::Check(expr), Some(check))
                if !table.is_partition() && self.work.define_condition(expr, &table, "CHECK")? == check.expression =>
            {
                let name = &check.name;
                if constraint.attributes.no_inherit {
                    let message = format!(
                        "constraint \"{name}\" conflicts with inherited constraint on relation \"{}\"",
                        table.name
                    );
                    return error(SqlState::INVALID_OBJECT_DEFINITION, message);
                }
                let ast::ConstraintAttributes { not_valid, enforced, .. } = constraint.attributes;
                match (check.not_enforced, enforced == Some(false)) {
                    (true, true) => {}
                    (true, false) => self.work.enforce_check(table.oid, name, not_valid)?,
                    (false, not_enforced) => {
                        let own = alluvium_catalog::Check { not_enforced, ..check.clone() };
                        parts::require_mergeable(&table, &own, not_valid, false, "relation")?;
                    }
                }
                self.work.notice(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("merging constraint \"{name}\" with inherited definition"),
                );
                return self.work.change_table(table.oid, |table| {
                    table.inheritance.inherited_checks.retain(|oid| *oid != check.oid)
                });
            }
            _ => {}
        }
        self.on_table()?;
        self.pass_constraints()
    }

    /// Propagates the constraints that the action has added to the table's descendants.
    fn pass_constraints(&mut self) -> Result<()> {
        let old = self.table.clone();
        let new = self.work.table(self.table.oid)?;
        self.work.pass_not_nulls(&old, &new, self.only)?;
        for check in
            new.checks[old.checks.len()..].iter().filter(|check| !new.inheritance.private_checks.contains(&check.oid))
        {
            if self.skips_children() {
                return Err(invalid("constraint must be added to child tables too"));
            }
            for child in self.work.children_of(new.oid) {
                self.work.inherit_check(&new, check, child, check.not_valid)?;
            }
        }
        let mut added =
            parts::objects(&new).filter(|object| !self.only && parts::objects(&old).all(|known| known != *object));
        added.try_for_each(|object| self.work.pass_to_partitions(new.oid, object))
    }

    /// Returns the index or foreign key that implements a constraint. It may have counterparts in partitions.
    fn object_of(&self, name: &str) -> Option<Oid> {
        match find_constraint(&self.table, name)? {
            FoundConstraint::PrimaryKey => self.table.primary_key.as_ref().map(|key| key.oid),
            FoundConstraint::Unique(index) => Some(index),
            FoundConstraint::ForeignKey(at) => Some(self.table.foreign_keys[at].oid),
            FoundConstraint::Check(_) | FoundConstraint::NotNull(_) => None,
        }
    }

    /// Returns whether the table has a CHECK constraint called `name` that its children inherit.
    fn has_inheritable_check(&self, name: &str) -> bool {
        self.table
            .checks
            .iter()
            .any(|check| check.name == name && !self.table.inheritance.private_checks.contains(&check.oid))
    }

    fn drop_constraint(&mut self, name: &str, cascade: bool) -> Result<()> {
        let table = self.table.clone();
        let object = self.object_of(name);
        let is_check = self.has_inheritable_check(name);
        if object.is_some_and(|object| table.attached_to(object).is_some())
            || is_check && self.work.catalog.check_inheritance_count(&table, name) > 0
        {
            return Err(invalid(format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name)));
        }
        self.on_table()?;
        if !is_check {
            return object.map_or(Ok(()), |index| self.work.drop_index_parts(table.oid, index, cascade));
        }
        self.drop_inherited(table.oid, &|work, child| {
            let is_inherited = child
                .checks
                .iter()
                .any(|check| check.name == name && child.inheritance.inherited_checks.contains(&check.oid));
            if !is_inherited || work.catalog.check_inheritance_count(child, name) > 0 {
                return Ok(false);
            }
            work.drop_constraint(child, name, false, cascade).map(|()| true)
        })
    }

    /// RENAME, VALIDATE and ALTER CONSTRAINT.
    fn change_constraint(&mut self, name: &str) -> Result<()> {
        let table = self.table.clone();
        let catalog = self.work.catalog.clone();
        match (self.action, self.object_of(name)) {
            (TableAction::AlterConstraint { .. }, Some(key)) if table.attached_to(key).is_some() => {
                let message = format!("cannot alter constraint \"{name}\" on relation \"{}\"", table.name);
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("You may alter the constraint it derives from instead."));
            }
            (TableAction::AlterConstraint { attributes, .. }, Some(key)) => {
                for (partition, part) in catalog.parts_of(table.oid, key) {
                    let own = catalog
                        .table(partition)
                        .and_then(|partition| partition.foreign_keys.iter().find(|own| own.oid == part));
                    let action = own.map(|own| TableAction::AlterConstraint {
                        name: ast::Ident::new(&own.name),
                        attributes: *attributes,
                    });
                    action.map_or(Ok(()), |action| self.take(partition, &action))?;
                }
            }
            (TableAction::ValidateConstraint(_), Some(key))
                if table.foreign_keys.iter().any(|own| own.oid == key && own.not_valid) =>
            {
                self.on_table()?;
                return self.work.mark_key_valid(table.oid, key);
            }
            _ if !self.has_inheritable_check(name) => {}
            (TableAction::RenameConstraint { .. }, _) => {
                if self.skips_children() {
                    return Err(invalid(format!(
                        "inherited constraint \"{name}\" must be renamed in child tables too"
                    )));
                }
                let has_it = |parent: &Arc<Table>| {
                    parent
                        .checks
                        .iter()
                        .any(|check| check.name == name && !parent.inheritance.private_checks.contains(&check.oid))
                };
                let is_outside = |parent: &Arc<Table>| {
                    parent.oid != table.oid && !self.descendants.contains(&parent.oid) && has_it(parent)
                };
                if std::iter::once(&table)
                    .chain(catalog.descendants(table.oid))
                    .any(|member| catalog.parents(member).any(is_outside))
                {
                    return Err(invalid(format!("cannot rename inherited constraint \"{name}\"")));
                }
                self.on_descendants(self.action)?;
            }
            _ if self.skips_children() && table.checks.iter().any(|check| check.name == name && check.not_valid) => {
                return Err(invalid("constraint must be validated on child tables too"));
            }
            _ => self.on_descendants(self.action)?,
        }
        self.on_table()
    }

    /// Runs ENABLE or DISABLE TRIGGER, also for the copies of row triggers in partitions.
    fn set_firing(&mut self, which: &TriggerSelection) -> Result<()> {
        self.on_table()?;
        let table = self.work.table(self.table.oid)?;
        if self.only || !table.is_partitioned() {
            return Ok(());
        }
        if *which == TriggerSelection::All {
            return self.on_descendants(self.action);
        }
        let is_chosen = |name: &str| !matches!(which, TriggerSelection::Named(chosen) if chosen.name != name);
        for trigger in table.triggers.iter().filter(|trigger| is_chosen(&trigger.name)) {
            for (partition, part) in self.work.catalog.parts_of(table.oid, trigger.oid) {
                self.work.change_table(partition, |partition| {
                    partition
                        .triggers
                        .iter_mut()
                        .filter(|own| own.oid == part)
                        .for_each(|own| own.firing = trigger.firing);
                })?;
            }
        }
        Ok(())
    }
}

impl DdlTransaction<'_> {
    /// Propagates a newly added column of `parent` to its locked descendants.
    fn pass_column(&mut self, parent: &Table, name: &str) -> Result<()> {
        let column = &parent.columns[alter_table::position(parent, name)?];
        for oid in self.children_of(parent.oid) {
            let child = self.table(oid)?;
            self.require_owner(child.owner, "table", &child.name)?;
            if let Some(own) = child.column(name).map(|at| &child.columns[at]) {
                if (own.data_type, own.collation) != (column.data_type, column.collation) {
                    let aspect = if own.data_type == column.data_type { "collation" } else { "type" };
                    return error(
                        SqlState::DATATYPE_MISMATCH,
                        format!("child table \"{}\" has different {aspect} for column \"{name}\"", child.name),
                    );
                }
                // Reads through the parent would show the child's own values instead of those of the expression.
                if column.is_virtual {
                    crate::tables::generated::require_same_generation(column, own)?;
                }
                self.notice(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("merging definition of column \"{name}\" for child \"{}\"", child.name),
                );
                continue;
            }
            // A partition has the identity only while its rows get their values.
            let identity = self.catalog.column_identity(parent, column);
            // A column that is added with its constraint needs no scan for NULLs.
            let copy = |original| self.inherited_not_null(&child, name, original, &taken_names(&child));
            let not_null = column.inheritable_not_null().map(copy).transpose()?;
            let column = alluvium_catalog::Column { identity, not_null, ..inherited_column(parent, column)? };
            self.append_column(&child, NewColumn { column, constraints: Vec::new() })?;
            self.change_table(oid, |table| {
                table.columns[child.columns.len()].identity = None;
                table.inheritance.inherited_columns.push(child.columns.len());
            })?;
            self.pass_column(&*self.table(oid)?, name)?;
        }
        Ok(())
    }
}
