//! ATTACH and DETACH PARTITION, INHERIT and NO INHERIT: links between existing tables.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Catalog, ForeignKey, Inheritance, MAX_HIERARCHY_DEPTH, Oid, Table};
use alluvium_syntax::ast::{self, DetachMode};

use super::{by_names, error, wrong_kind};
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

/// The command that gives a table a parent: ATTACH PARTITION or INHERIT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NewLink {
    CreatedPartition,
    AttachedPartition,
    CreatedChild,
    ExistingChild,
}

/// Returns the number of levels that can be reached from `first` by following `next`.
fn levels(first: Oid, next: impl Fn(Oid) -> Vec<Oid>) -> usize {
    let step = |level: &Vec<Oid>| {
        let mut found: Vec<Oid> = level.iter().flat_map(|oid| next(*oid)).collect();
        found.sort_unstable();
        found.dedup();
        (!found.is_empty()).then_some(found)
    };
    std::iter::successors(Some(vec![first]), step).count()
}

impl DdlTransaction<'_> {
    /// Refuses a link between tables of the wrong kinds, and one that makes a cycle or too many levels.
    pub(super) fn require_linkable(&self, child: &Table, parent: &Table, link: NewLink) -> Result<()> {
        let name = &parent.name;
        let is_partition = matches!(link, NewLink::CreatedPartition | NewLink::AttachedPartition);
        match link {
            NewLink::CreatedPartition if !parent.is_partitioned() => {
                return error(SqlState::INVALID_OBJECT_DEFINITION, format!("\"{name}\" is not partitioned"));
            }
            _ if is_partition => {}
            _ if parent.is_partitioned() => {
                return wrong_kind(format!("cannot inherit from partitioned table \"{name}\""));
            }
            NewLink::CreatedChild if parent.is_partition() => {
                return wrong_kind(format!("cannot inherit from partition \"{name}\""));
            }
            _ if parent.is_partition() => return wrong_kind("cannot inherit from a partition"),
            _ => {}
        }
        let verb = if link == NewLink::CreatedPartition { "create" } else { "attach" };
        match (self.is_temporary(child.schema), self.is_temporary(parent.schema)) {
            (true, false) if is_partition => {
                return wrong_kind(format!(
                    "cannot {verb} a temporary relation as partition of permanent relation \"{name}\""
                ));
            }
            (false, true) if is_partition => {
                return wrong_kind(format!(
                    "cannot {verb} a permanent relation as partition of temporary relation \"{name}\""
                ));
            }
            (false, true) => return wrong_kind(format!("cannot inherit from temporary relation \"{name}\"")),
            _ => {}
        }
        if child.oid == parent.oid
            || self.catalog.ancestors(parent.oid).iter().any(|ancestor| ancestor.oid == child.oid)
        {
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed")
                .with_detail(format!("\"{name}\" is already a child of \"{}\".", child.name)));
        }
        if child.inheritance.parents.contains(&parent.oid) {
            return error(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" would be inherited from more than once"),
            );
        }
        let above = levels(parent.oid, |oid| {
            self.catalog.table(oid).map_or_else(Vec::new, |table| table.inheritance.parents.clone())
        });
        if above + levels(child.oid, |oid| self.children_of(oid)) > MAX_HIERARCHY_DEPTH {
            return error(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a hierarchy of tables can have at most {MAX_HIERARCHY_DEPTH} levels"),
            );
        }
        Ok(())
    }

    /// 42804 unless an existing table has the columns and checks of its new parent.
    fn require_compatible(&self, child: &Table, parent: &Table) -> Result<()> {
        let mismatch = |message: String| error(SqlState::DATATYPE_MISMATCH, message);
        let table = &child.name;
        for (_, theirs) in parent.live_columns() {
            let name = &theirs.name;
            let Some(own) = child.column(name).map(|at| &child.columns[at]) else {
                return mismatch(format!("child table is missing column \"{name}\""));
            };
            if own.data_type != theirs.data_type {
                return mismatch(format!("child table \"{table}\" has different type for column \"{name}\""));
            }
            if own.collation != theirs.collation {
                return error(
                    SqlState::COLLATION_MISMATCH,
                    format!("child table \"{table}\" has different collation for column \"{name}\""),
                );
            }
            if let Some(original) = theirs.inheritable_not_null() {
                let Some(copy) = &own.not_null else {
                    return mismatch(format!("column \"{name}\" in child table \"{table}\" must be marked NOT NULL"));
                };
                if copy.no_inherit || copy.not_valid && !original.not_valid {
                    let kind = if copy.no_inherit { "non-inherited" } else { "NOT VALID" };
                    let name = &copy.name;
                    let message =
                        format!("constraint \"{name}\" conflicts with {kind} constraint on child table \"{table}\"");
                    return error(SqlState::INVALID_OBJECT_DEFINITION, message);
                }
            }
            crate::tables::generated::require_same_generation(theirs, own)?;
        }
        for theirs in parent.checks.iter().filter(|check| !parent.inheritance.private_checks.contains(&check.oid)) {
            let name = &theirs.name;
            let Some(own) = child.checks.iter().find(|check| check.name == *name) else {
                return mismatch(format!("child table is missing constraint \"{name}\""));
            };
            if by_names(&own.expression, child)? != by_names(&theirs.expression, parent)? {
                return mismatch(format!(
                    "child table \"{table}\" has different definition for check constraint \"{name}\""
                ));
            }
            super::parts::require_mergeable(child, own, theirs.not_valid, theirs.not_enforced, "child table")?;
        }
        Ok(())
    }

    fn lock_partitioned(&mut self, name: &QualifiedName, verb: &str, mode: TableLockMode) -> Result<Arc<Table>> {
        let table = self.lock_table(name, mode)?;
        if table.is_partitioned() {
            Ok(table)
        } else {
            wrong_kind(format!("ALTER action {verb} PARTITION cannot be performed on relation \"{}\"", table.name))
                .map_err(|error| error.with_detail("This operation is not supported for tables."))
        }
    }

    /// ATTACH PARTITION. Statements on the parent go on meanwhile.
    pub(super) fn attach_partition(
        &mut self,
        parent: &QualifiedName,
        name: &ast::QualifiedName,
        bound: &ast::PartitionBound,
    ) -> Result<()> {
        let parent = self.lock_partitioned(parent, "ATTACH", TableLockMode::ShareUpdateExclusive)?;
        let child = self.lock_table(&qualified(name, self)?, TableLockMode::AccessExclusive)?;
        self.lock_descendants(child.oid, TableLockMode::AccessExclusive)?;
        self.require_unused_except_by_checks(&child, "ALTER TABLE")?;
        let refusals = [
            (child.is_partition(), format!("\"{}\" is already a partition", child.name)),
            (child.of_type.is_some(), "cannot attach a typed table as partition".to_owned()),
            (!child.inheritance.parents.is_empty(), "cannot attach inheritance child as partition".to_owned()),
            (
                !child.is_partitioned() && self.catalog.has_children(child.oid),
                "cannot attach inheritance parent as partition".to_owned(),
            ),
        ];
        refusals.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, message)| wrong_kind(message))?;
        self.require_linkable(&child, &parent, NewLink::AttachedPartition)?;
        if let Some((_, extra)) = child.live_columns().find(|(_, column)| parent.column(&column.name).is_none()) {
            let message = format!(
                "table \"{}\" contains column \"{}\" not found in parent \"{}\"",
                child.name, extra.name, parent.name
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_detail("The new partition may contain only the columns present in parent."));
        }
        if let Some((_, column)) = child.live_columns().find(|(_, column)| column.identity.is_some()) {
            let message =
                format!("table \"{}\" being attached contains an identity column \"{}\"", child.name, column.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("The new partition may not contain an identity column."));
        }
        refuse_row_transitions(&child, "a partition", "on partitions")?;
        let bound = self.partition_bound(&parent, &child.name, bound)?;
        self.require_compatible(&child, &parent)?;
        for key in &parent.foreign_keys {
            let is_attached = key.parent == child.oid
                || self.catalog.ancestors(key.parent).iter().any(|above| above.oid == child.oid);
            if is_attached {
                let message = format!(
                    "cannot attach table \"{}\" as a partition because it is referenced by foreign key \"{}\"",
                    self.table(key.parent)?.name,
                    key.name
                );
                return error(SqlState::FEATURE_NOT_SUPPORTED, message);
            }
        }
        self.change_table(child.oid, |table| {
            table.inheritance.inherited_columns = table.live_columns().map(|(at, _)| at).collect();
            let inherited =
                table.checks.iter().filter(|own| parent.checks.iter().any(|theirs| theirs.name == own.name));
            table.inheritance.inherited_checks = inherited.map(|check| check.oid).collect();
            for column in &mut table.columns {
                if let Some(own) = &mut column.not_null {
                    own.is_inherited =
                        parent.column(&column.name).is_some_and(|at| parent.columns[at].not_null.is_some());
                }
            }
            table.inheritance.parents = vec![parent.oid];
            table.inheritance.bound = Some(bound);
        })?;
        let before = Arc::clone(&self.catalog);
        self.adopt_partition(parent.oid, child.oid)?;
        // The rows are new to the parent, so they must obey even those of its foreign keys that are NOT VALID.
        let attached = self.table(child.oid)?;
        let tables = std::iter::once(&attached).chain(self.catalog.descendants(child.oid));
        for table in tables.filter(|table| !table.is_partitioned()) {
            let old = before.table(table.oid).map_or(&[][..], |old| &old.foreign_keys[..]);
            for key in table.foreign_keys.iter().filter(|key| key.not_valid && old.iter().all(|own| own.oid != key.oid))
            {
                self.validate_foreign_key(table, key)?;
            }
        }
        Ok(())
    }

    /// DETACH PARTITION. With CONCURRENTLY, it waits for the present users of the parent without holding up later ones, and then locks
    /// only the partition exclusively. A statement that has waited for that lock checks that the table is still a partition.
    pub(super) fn detach_partition(
        &mut self,
        parent: &QualifiedName,
        name: &ast::QualifiedName,
        mode: Option<DetachMode>,
    ) -> Result<()> {
        let first = if mode.is_some() { TableLockMode::ShareUpdateExclusive } else { TableLockMode::AccessExclusive };
        let parent = self.lock_partitioned(parent, "DETACH", first)?;
        let child = self.lock_table(&qualified(name, self)?, first)?;
        if child.partition_of() != Some(parent.oid) {
            return error(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{}\" is not a partition of relation \"{}\"", child.name, parent.name),
            );
        }
        if mode == Some(DetachMode::Finalize) {
            let message = format!("cannot complete detaching partition \"{}\"", child.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("There's no pending concurrent detach."));
        }
        if mode.is_some() {
            if self.catalog.partitions(parent.oid).is_some_and(|set| set.default_partition().is_some()) {
                let message = "cannot detach partitions concurrently when a default partition exists";
                return error(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
            }
            let exclusive = TableLockMode::AccessExclusive;
            self.context.transaction.wait_for_lockers(self.catalog.lock_key(parent.oid), exclusive)?;
            // The partition is still attached. A single long transaction on it must not make the parent's queries queue.
            self.context.transaction.wait_for_lockers(self.catalog.lock_key(child.oid), exclusive)?;
            let referenced = self.referenced_through_parent(&child).into_iter();
            let shared = referenced.map(|oid| (oid, TableLockMode::ShareRowExclusive));
            self.lock_yielding(&Vec::from_iter(shared.chain([(child.oid, exclusive)])), &mut ())?;
        }
        self.lock_descendants(child.oid, TableLockMode::AccessExclusive)?;
        // A transaction that has removed a referenced key searches only the parent, and would miss the rows of this table.
        for table in self.referenced_through_parent(&child) {
            self.lock(table, TableLockMode::ShareRowExclusive)?;
            self.refresh()?;
            self.lock_descendants(table, TableLockMode::ShareRowExclusive)?;
        }
        self.require_unused_except_by_checks(&child, "ALTER TABLE")?;
        let attached = Arc::clone(&self.catalog);
        for trigger in child.triggers.iter().filter(|trigger| child.attached_to(trigger.oid).is_some()) {
            self.drop_trigger(child.oid, trigger.oid)?;
        }
        self.change_table(child.oid, |table| {
            let Inheritance { key, private_checks, detachments, .. } = std::mem::take(&mut table.inheritance);
            table.inheritance = Inheritance { key, private_checks, detachments, ..Inheritance::default() };
            table.columns.iter_mut().flat_map(|column| &mut column.not_null).for_each(|own| own.is_inherited = false);
        })?;
        self.change_table(parent.oid, |table| table.inheritance.detachments += 1)?;
        // The deferred search for the rows that refer to a removed key no longer reaches this table.
        for key in child.foreign_keys.iter().filter(|key| child.attached_to(key.oid).is_some()) {
            if self.has_unchecked_removals(key.parent)? {
                for (table, part) in self.valid_parts(child.oid, key) {
                    self.validate_foreign_key(&self.table(table)?, &part)?;
                }
            }
        }
        let references = self.catalog.references_into(&parent).into_iter().filter(|(_, key)| !key.not_enforced);
        for (table, key) in references.map(|(table, key)| (table.oid, key.clone())).collect::<Vec<_>>() {
            self.lock(table, TableLockMode::AccessShare)?;
            self.refresh()?;
            self.lock_descendants(table, TableLockMode::AccessShare)?;
            let table = self.table(table)?;
            self.require_no_new_orphans(&table, &key, &attached).map_err(|error| {
                match error.fields().detail.as_ref().and_then(|detail| detail.split_once(" is not present")) {
                    Some((values, _)) => {
                        let message = format!(
                            "removing partition \"{}\" violates foreign key constraint \"{}\"",
                            child.name, key.name
                        );
                        SqlError::new(error.state(), message)
                            .with_detail(format!("{values} is still referenced from table \"{}\".", table.name))
                    }
                    None => error.clone(),
                }
            })?;
        }
        Ok(())
    }

    /// Makes the statement fail with 23503 if a row of a table or of its partitions has lost its referenced row. `before` is the
    /// catalog before the change. A key that is NOT VALID may keep the orphans that it had then.
    fn require_no_new_orphans(&self, table: &Arc<Table>, key: &ForeignKey, before: &Arc<Catalog>) -> Result<()> {
        if !key.not_valid {
            return self.validate_foreign_key(table, key);
        }
        if table.is_partitioned() {
            for partition in self.catalog.children(table.oid) {
                let part = partition.foreign_keys.iter().find(|own| partition.attached_to(own.oid) == Some(key.oid));
                part.map_or(Ok(()), |part| self.require_no_new_orphans(partition, part, before))?;
            }
            return Ok(());
        }
        self.next_step_at_newest()?;
        let access = self.foreign_key_access(table, key)?;
        let statement = self.statement();
        let context = self.run_context(&statement, access.parent());
        let store = self.context.manager.store();
        self.check_references(&access, |check| {
            self.for_each_row(table, &key.columns, |_, row| {
                match access.validate(&context, &**store, before, |check_before| check_before(row)) {
                    Ok(()) => check(row),
                    Err(error) if error.state() == SqlState::FOREIGN_KEY_VIOLATION => Ok(()),
                    Err(error) => Err(error),
                }
            })
        })
    }

    /// Returns the tables, with their partitions, that a partition references by the foreign keys of its parent.
    fn referenced_through_parent(&self, partition: &Table) -> Vec<Oid> {
        let keys = partition.foreign_keys.iter().filter(|key| partition.attached_to(key.oid).is_some());
        let with_partitions = |oid: Oid| {
            let below = self.catalog.descendants(oid).into_iter().map(|table| table.oid);
            Vec::from_iter(std::iter::once(oid).chain(below))
        };
        keys.flat_map(|key| with_partitions(key.parent)).collect()
    }

    /// Returns a foreign key with its table if the key is valid, and otherwise its topmost valid parts in partitions.
    fn valid_parts(&self, table: Oid, key: &ForeignKey) -> Vec<(Oid, ForeignKey)> {
        if !key.not_valid {
            return vec![(table, key.clone())];
        }
        let mut found = Vec::new();
        for partition in self.catalog.children(table) {
            let parts = partition.foreign_keys.iter().filter(|own| partition.attached_to(own.oid) == Some(key.oid));
            found.extend(parts.flat_map(|part| self.valid_parts(partition.oid, part)));
        }
        found
    }

    /// INHERIT, or with `remove` NO INHERIT.
    pub(super) fn change_parent(
        &mut self,
        child: &QualifiedName,
        parent: &ast::QualifiedName,
        remove: bool,
    ) -> Result<()> {
        let child = self.lock_table(child, TableLockMode::AccessExclusive)?;
        let refusals = [
            (child.of_type.is_some() && !remove, "cannot change inheritance of typed table"),
            (child.is_partition(), "cannot change inheritance of a partition"),
            (child.is_partitioned() && !remove, "cannot change inheritance of partitioned table"),
        ];
        refusals.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, message)| wrong_kind(message))?;
        let parent = self.lock_table(&qualified(parent, self)?, TableLockMode::ShareUpdateExclusive)?;
        self.lock_descendants(child.oid, TableLockMode::AccessExclusive)?;
        if !remove {
            self.require_linkable(&child, &parent, NewLink::ExistingChild)?;
            refuse_row_transitions(&child, "an inheritance child", "in inheritance hierarchies")?;
            self.require_compatible(&child, &parent)?;
            return self.change_table(child.oid, |table| table.inheritance.parents.push(parent.oid));
        }
        if !child.inheritance.parents.contains(&parent.oid) {
            return error(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{}\" is not a parent of relation \"{}\"", parent.name, child.name),
            );
        }
        // No snapshot of another transaction has a temporary child.
        if !self.is_temporary(child.schema) {
            self.change_table(parent.oid, |table| table.inheritance.detachments += 1)?;
        }
        self.disinherit(child.oid, parent.oid)
    }

    /// Removes a parent from the descriptor of a child.
    pub fn disinherit(&mut self, child: Oid, parent: Oid) -> Result<()> {
        self.change_table(child, |table| table.inheritance.parents.retain(|other| *other != parent))?;
        self.own_orphans(child)
    }

    /// Marks as local the columns and constraints of a table that no parent has any longer.
    pub(super) fn own_orphans(&mut self, oid: Oid) -> Result<()> {
        let table = self.table(oid)?;
        let catalog = self.catalog.clone();
        self.change_table(oid, |changed| {
            let has_parent = |oid: &Oid| {
                table
                    .checks
                    .iter()
                    .any(|check| check.oid == *oid && catalog.check_inheritance_count(&table, &check.name) > 0)
            };
            changed.inheritance.inherited_checks.retain(has_parent);
            for column in &mut changed.columns {
                if let Some(own) = &mut column.not_null {
                    own.is_inherited &= catalog.inherited_not_nulls(&table, &column.name).next().is_some();
                }
            }
            changed
                .inheritance
                .inherited_columns
                .retain(|at| catalog.column_inheritance_count(&table, &table.columns[*at].name) > 0);
        })
    }
}

/// 0A000 if a table that is to get a parent has a row trigger with a transition table.
fn refuse_row_transitions(table: &Table, role: &str, place: &str) -> Result<()> {
    let Some(trigger) = table.triggers.iter().find(|trigger| trigger.for_each_row && trigger.has_transition()) else {
        return Ok(());
    };
    let message = format!("trigger \"{}\" prevents table \"{}\" from becoming {role}", trigger.name, table.name);
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_detail(format!("ROW triggers with transition tables are not supported {place}.")))
}
