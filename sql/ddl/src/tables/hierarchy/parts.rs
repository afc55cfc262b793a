//! Passing on to children: checks, and the parts that partitions have of indexes, foreign keys and row triggers.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Check, ForeignKey, IndexColumn, Oid, Relation, Table, TableIndex, Trigger, TriggerConstraint};
use alluvium_syntax::ast;

use super::{by_names, error};
use crate::constraints::constraint::{ConstraintKind, NewConstraint, NewKey, find_constraint};
use crate::indexes::order::oldest_first;
use crate::transaction::{DdlTransaction, QualifiedName, qualified, undefined_relation};

/// The reason why a partition gets its part of an object of its parent.
#[derive(Clone, Copy, PartialEq)]
enum Cause {
    /// The partition has been created or attached.
    NewPartition,
    /// The parent has got the object.
    NewObject,
    /// The parent has got the trigger from CREATE OR REPLACE TRIGGER.
    ReplacedTrigger,
}

/// Returns the objects of a table that can have a counterpart in its parent or in its partitions.
pub(super) fn objects(table: &Table) -> impl Iterator<Item = Oid> + '_ {
    let triggers = table.triggers.iter().filter(|trigger| trigger.for_each_row).map(|trigger| trigger.oid);
    oldest_first(table).chain(table.foreign_keys.iter().map(|key| key.oid)).chain(triggers)
}

fn names(table: &Table, positions: &[usize]) -> Vec<String> {
    positions.iter().map(|at| table.columns[*at].name.clone()).collect()
}

/// The positions in a partition of columns of its parent.
fn translated(parent: &Table, positions: &[usize], partition: &Table) -> Result<Vec<usize>> {
    names(parent, positions).iter().map(|name| crate::tables::alter_table::position(partition, name)).collect()
}

/// Describes the properties of an index that the matching indexes of partitions must share. Columns are identified by
/// name.
fn shape(index: &TableIndex) -> Result<String> {
    let table = &*index.table;
    let definition = index.index.as_deref();
    let key = |(at, column): (usize, &IndexColumn)| {
        let source = match definition.zip(column.expression()) {
            Some((definition, number)) => format!("({})", by_names(&definition.expressions[number].definition, table)?),
            None => table.columns[column.column].name.clone(),
        };
        Ok((source, index.class(at).map(str::to_owned), index.collation(at, 0)))
    };
    let keys = index.columns().iter().enumerate().map(key).collect::<Result<Vec<_>>>()?;
    let predicate = definition
        .and_then(|index| index.predicate.as_ref())
        .map(|predicate| by_names(predicate, table))
        .transpose()?;
    let (method, nulls) = definition.map_or(("btree", false), |index| (index.method.name(), index.nulls_not_distinct));
    Ok(format!(
        "{:?}",
        (
            keys,
            names(table, index.included()),
            predicate,
            method,
            nulls,
            index.unique(),
            definition.map_or(&[][..], |index| &index.exclusion[..]),
            index.deferral(),
            definition.is_none_or(|index| index.is_complete())
        )
    ))
}

/// Returns whether a partition's otherwise matching index `part` enforces the same kind of constraint as the parent's
/// index `whole`.
fn has_constraint_of(part: &TableIndex, whole: &TableIndex) -> bool {
    whole.constraint_oid().is_none() || part.constraint_oid().is_some() && (part.is_primary() || !whole.is_primary())
}

/// Fails with 42P17 if a table's own CHECK constraint cannot be merged with an inherited one. `not_valid` and
/// `not_enforced` describe the inherited constraint.
pub(super) fn require_mergeable(
    table: &Table,
    own: &Check,
    not_valid: bool,
    not_enforced: bool,
    noun: &str,
) -> Result<()> {
    let conflict = match () {
        () if table.inheritance.private_checks.contains(&own.oid) => "non-inherited",
        () if own.not_enforced && !not_enforced => "NOT ENFORCED",
        () if own.not_valid && !not_valid && !not_enforced => "NOT VALID",
        () => return Ok(()),
    };
    error(
        SqlState::INVALID_OBJECT_DEFINITION,
        format!("constraint \"{}\" conflicts with {conflict} constraint on {noun} \"{}\"", own.name, table.name),
    )
}

impl DdlTransaction<'_> {
    /// Gives a locked child, and its descendants, a check of its parent.
    pub(super) fn inherit_check(&mut self, parent: &Table, check: &Check, child: Oid, not_valid: bool) -> Result<()> {
        let table = self.table(child)?;
        let name = &check.name;
        self.require_owner(table.owner, "table", &table.name)?;
        if let Some(own) = table.checks.iter().find(|own| own.name == *name) {
            if by_names(&own.expression, &table)? != by_names(&check.expression, parent)? {
                return self.require_free_constraint(&table, name);
            }
            if own.not_enforced && !check.not_enforced && table.inheritance.inherited_checks.contains(&own.oid) {
                return self.enforce_check(child, name, not_valid);
            }
            require_mergeable(&table, own, not_valid, check.not_enforced, "relation")?;
            if !table.inheritance.inherited_checks.contains(&own.oid) {
                self.notice(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("merging constraint \"{name}\" with inherited definition"),
                );
                self.change_table(child, |changed| {
                    changed.inheritance.inherited_checks.extend(table.is_partition().then_some(own.oid))
                })?;
            }
            return Ok(());
        }
        let kind =
            ConstraintKind::Check(Box::new(check.expression.expression(Some(parent))?)).lapsed(check.not_enforced);
        self.add_constraint(&table, NewConstraint { name: Some(name.clone()), kind }, not_valid)?;
        self.change_table(child, |table| {
            table.inheritance.inherited_checks.extend(table.checks.last().map(|added| added.oid))
        })?;
        self.children_of(child).into_iter().try_for_each(|below| self.inherit_check(parent, check, below, not_valid))
    }

    /// Begins to enforce a check of a locked table and of its descendants, because it merges with one that is enforced.
    pub(super) fn enforce_check(&mut self, oid: Oid, name: &str, not_valid: bool) -> Result<()> {
        let table = self.table(oid)?;
        let Some(at) = table.checks.iter().position(|own| own.name == name && own.not_enforced) else { return Ok(()) };
        if !not_valid {
            self.next_step_at_newest()?;
            self.validate_check(&table, name, &table.checks[at].expression)?;
        }
        self.change_table(oid, |table| {
            (table.checks[at].not_enforced, table.checks[at].not_valid) = (false, not_valid)
        })?;
        self.children_of(oid).into_iter().try_for_each(|child| self.enforce_check(child, name, not_valid))
    }

    /// Validates a locked table that has just become a partition, and gives it the parent's indexes, foreign keys and
    /// row triggers.
    pub(super) fn adopt_partition(&mut self, parent: Oid, partition: Oid) -> Result<()> {
        self.validate_partition(parent, partition)?;
        let parent = self.table(parent)?;
        objects(&parent).try_for_each(|object| self.add_part(&parent, object, partition, Cause::NewPartition))
    }

    /// Propagates an index, foreign key or row trigger of a locked table to its partitions at all levels.
    pub fn pass_to_partitions(&mut self, table: Oid, object: Oid) -> Result<()> {
        self.pass_down(table, object, Cause::NewObject)
    }

    /// Propagates a row trigger like [`Self::pass_to_partitions`]. With `replaces`, a partition's own trigger of the same name
    /// becomes the inherited trigger.
    pub fn pass_trigger_to_partitions(&mut self, table: Oid, trigger: Oid, replaces: bool) -> Result<()> {
        self.pass_down(table, trigger, if replaces { Cause::ReplacedTrigger } else { Cause::NewObject })
    }

    fn pass_down(&mut self, table: Oid, object: Oid, cause: Cause) -> Result<()> {
        let parent = self.table(table)?;
        for partition in self.children_of(table).into_iter().filter(|_| parent.is_partitioned()) {
            self.lock(partition, TableLockMode::ShareRowExclusive)?;
            self.refresh()?;
            self.add_part(&parent, object, partition, cause)?;
        }
        Ok(())
    }

    fn add_part(&mut self, parent: &Arc<Table>, object: Oid, partition: Oid, cause: Cause) -> Result<()> {
        let table = self.table(partition)?;
        let part = if let Some(trigger) = parent.triggers.iter().find(|trigger| trigger.oid == object) {
            self.trigger_part(parent, trigger, &table, cause == Cause::ReplacedTrigger)?
        } else if let Some(key) = parent.foreign_keys.iter().find(|key| key.oid == object) {
            self.foreign_key_part(parent, key, &table)?
        } else {
            self.index_part(&TableIndex { table: parent.clone(), index: parent.index(object).cloned() }, &table, cause)?
        };
        self.attach_part(partition, part, object)?;
        self.pass_down(partition, part, cause)
    }

    fn attach_part(&mut self, table: Oid, part: Oid, whole: Oid) -> Result<()> {
        match self.table(table)?.attached_to(part) {
            Some(_) => Ok(()),
            None => self.change_table(table, |table| table.inheritance.attached.push((part, whole))),
        }
    }

    /// Returns a partition's index for the parent's index `whole`. This is the index that is already attached, an
    /// equivalent index of the partition, or a new index.
    fn index_part(&mut self, whole: &TableIndex, table: &Arc<Table>, cause: Cause) -> Result<Oid> {
        if let Some(part) = table.part_of(whole.oid()) {
            return Ok(part);
        }
        for oid in oldest_first(table).filter(|oid| table.attached_to(*oid).is_none()) {
            let own = TableIndex { table: table.clone(), index: table.index(oid).cloned() };
            if has_constraint_of(&own, whole) && shape(&own)? == shape(whole)? {
                return Ok(oid);
            }
        }
        self.require_unused(table, "CREATE INDEX")?;
        // PostgreSQL does not ask for this privilege when a partition is attached.
        if cause != Cause::NewPartition {
            self.catalog.require_schema_privilege(
                self.context.role,
                table.schema,
                alluvium_catalog::Privilege::Create,
            )?;
        }
        let parent = &*whole.table;
        match &whole.index {
            Some(index) => {
                let mut changed = Table::clone(table);
                let copied = self.copied_index(table, parent, index)?;
                changed.indexes.push(self.build_locked(table, copied)?);
                self.put_table(changed)?;
            }
            None => {
                // The rows are stored by their primary key.
                self.lock(table.oid, TableLockMode::AccessExclusive)?;
                let columns: Vec<usize> = whole.columns().iter().map(|column| column.column).collect();
                let key = NewKey {
                    columns: names(parent, &columns),
                    include: names(parent, whole.included()),
                    options: whole.options().to_vec(),
                    ..NewKey::default()
                };
                self.add_constraint(table, NewConstraint { name: None, kind: ConstraintKind::PrimaryKey(key) }, false)?;
            }
        }
        let added = oldest_first(&*self.table(table.oid)?).find(|oid| oldest_first(table).all(|known| known != *oid));
        added.ok_or_else(|| SqlError::internal("a partition is missing its index"))
    }

    fn foreign_key_part(&mut self, parent: &Table, whole: &ForeignKey, table: &Arc<Table>) -> Result<Oid> {
        let wanted = ForeignKey {
            columns: translated(parent, &whole.columns, table)?,
            set_columns: translated(parent, &whole.set_columns, table)?,
            ..whole.clone()
        };
        if let Some(own) = table.part_of(whole.oid) {
            return Ok(own);
        }
        let is_equivalent = |own: &&ForeignKey| {
            let ForeignKey { oid, not_valid, not_enforced, .. } = **own;
            table.attached_to(oid).is_none_or(|attached| attached == whole.oid)
                && **own == ForeignKey { oid, name: own.name.clone(), not_valid, not_enforced, ..wanted.clone() }
        };
        let own = table.foreign_keys.iter().filter(is_equivalent).min_by_key(|own| own.not_valid != whole.not_valid);
        match own {
            Some(own) if own.not_enforced != whole.not_enforced => {
                let message = format!(
                    "constraint \"{}\" enforceability conflicts with constraint \"{}\" on relation \"{}\"",
                    whole.name, own.name, table.name
                );
                return error(SqlState::INVALID_OBJECT_DEFINITION, message);
            }
            Some(own) if !own.not_valid || whole.not_valid => return Ok(own.oid),
            _ => {}
        }
        self.lock(whole.parent, TableLockMode::ShareRowExclusive)?;
        self.refresh()?;
        self.lock_descendants(whole.parent, TableLockMode::ShareRowExclusive)?;
        if let Some(own) = own {
            self.validate_foreign_key(table, own)?;
            return self.mark_key_valid(table.oid, own.oid).map(|()| own.oid);
        }
        let name = match find_constraint(table, &whole.name) {
            None => whole.name.clone(),
            Some(_) => {
                let taken: Vec<String> = table.foreign_keys.iter().map(|key| key.name.clone()).collect();
                self.free_name(table.schema, &table.name, &names(parent, &whole.columns).join("_"), "fkey", &taken)
            }
        };
        let part = ForeignKey { oid: self.allocate_oid_in(table.oid)?, name, ..wanted };
        if !part.not_valid {
            self.validate_foreign_key(table, &part)?;
        }
        let oid = part.oid;
        self.change_table(table.oid, |table| table.foreign_keys.push(part)).map(|()| oid)
    }

    /// Marks a foreign key of a locked table and its parts as valid, after the rows of all partitions have been checked.
    pub(super) fn mark_key_valid(&mut self, table: Oid, key: Oid) -> Result<()> {
        for (table, key) in self.catalog.parts_of(table, key).into_iter().chain([(table, key)]) {
            if let Some(at) = self.table(table)?.foreign_keys.iter().position(|own| own.oid == key && own.not_valid) {
                self.change_table(table, |table| table.foreign_keys[at].not_valid = false)?;
            }
        }
        Ok(())
    }

    /// Creates or updates a partition's copy of the parent's trigger.
    fn trigger_part(&mut self, parent: &Table, whole: &Trigger, table: &Arc<Table>, replaces: bool) -> Result<Oid> {
        let known = table.part_of(whole.oid).and_then(|part| table.triggers.iter().find(|own| own.oid == part));
        let namesake =
            table.triggers.iter().find(|own| own.name == whole.name && known.is_none_or(|known| known.oid != own.oid));
        if namesake.is_some_and(|own| !replaces || known.is_some() || own.constraint.is_some()) {
            let problem = if replaces && known.is_none() { "is a constraint trigger" } else { "already exists" };
            return error(
                SqlState::DUPLICATE_OBJECT,
                format!("trigger \"{}\" for relation \"{}\" {problem}", whole.name, table.name),
            );
        }
        if known.is_none() {
            self.require_may_copy_trigger(whole, table)?;
        }
        let mut part = Trigger { columns: translated(parent, &whole.columns, table)?, ..whole.clone() };
        if let Some(known) = known {
            part.oid = known.oid;
            part.constraint = known.constraint;
            part.firing = known.firing;
            if replaces {
                part.firing = whole.firing;
            }
        } else if let Some(own) = namesake {
            part.oid = own.oid;
        } else {
            part.oid = self.allocate_oid_in(table.oid)?;
            let own = |constraint| self.allocate_oid_in(table.oid).map(|oid| TriggerConstraint { oid, ..constraint });
            part.constraint = whole.constraint.map(own).transpose()?;
        }
        if let Some(condition) = &whole.condition {
            let expr = condition.condition(&self.catalog)?.expr;
            part.condition = Some(self.define(|definer, context| definer.trigger(&expr, &part, table, context))?);
        }
        let oid = part.oid;
        self.put_trigger(&Relation::Table(table.clone()), part).map(|()| oid)
    }

    /// ALTER INDEX … ATTACH PARTITION.
    pub(super) fn attach_index(&mut self, whole: &QualifiedName, part: &ast::QualifiedName) -> Result<()> {
        let part = qualified(part, self)?;
        let mut lock = |name: &QualifiedName| match self.lock_own_relation(name, TableLockMode::ShareRowExclusive)? {
            Some(Relation::Index(index)) => Ok(index),
            Some(other) => error(SqlState::INVALID_OBJECT_DEFINITION, format!("\"{}\" is not an index", other.name())),
            None => Err(undefined_relation(name)),
        };
        let whole = lock(whole)?;
        let part = lock(&part)?;
        let name = part.name();
        let whole_name = whole.name();
        let table = &part.table;
        let parent = &whole.table.name;
        let unready = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
        let (state, detail) = match (table.attached_to(part.oid()), table.part_of(whole.oid())) {
            _ if !whole.table.is_partitioned() => {
                return super::wrong_kind(format!("\"{whole_name}\" is not a partitioned index"));
            }
            (Some(attached), _) if attached == whole.oid() => return Ok(()),
            (_, Some(_)) => (unready, format!("Another index is already attached for partition \"{}\".", table.name)),
            (Some(_), _) => (unready, format!("Index \"{name}\" is already attached to another index.")),
            _ if table.partition_of() != Some(whole.table.oid) => {
                (unready, format!("Index \"{name}\" is not an index on any partition of table \"{parent}\"."))
            }
            _ if shape(&part)? != shape(&whole)? => {
                (SqlState::INVALID_OBJECT_DEFINITION, "The index definitions do not match.".to_owned())
            }
            _ if !has_constraint_of(&part, &whole) => (
                SqlState::INVALID_OBJECT_DEFINITION,
                format!(
                    "The index \"{whole_name}\" belongs to a constraint in table \"{parent}\" but no constraint exists for index \"{name}\"."
                ),
            ),
            _ => return self.attach_part(table.oid, part.oid(), whole.oid()),
        };
        Err(SqlError::new(state, format!("cannot attach index \"{name}\" as a partition of index \"{whole_name}\""))
            .with_detail(detail))
    }

    /// Drops the partitions' indexes that belong to a dropped parent index.
    pub fn drop_index_parts(&mut self, table: Oid, index: Oid, cascade: bool) -> Result<()> {
        if !self.table(table)?.is_partitioned() {
            return Ok(());
        }
        self.lock_descendants(table, TableLockMode::AccessExclusive)?;
        for (partition, part) in self.catalog.parts_of(table, index) {
            let Some(found) = self.catalog.index_by_oid(part) else { continue };
            if found.constraint_oid().is_some() {
                self.drop_constraint(&found.table, found.name(), false, cascade)?;
                continue;
            }
            self.release_index(part, &format!("index {}", found.name()), cascade)?;
            let mut changed = Table::clone(&*self.table(partition)?);
            self.remove_index(&mut changed, part)?;
            self.put_table(changed)?;
        }
        Ok(())
    }

    /// Locks the partitions of a locked table. Returns the copies of the foreign key or trigger `object` in its direct
    /// partitions.
    pub fn lock_parts(&mut self, table: Oid, object: Oid) -> Result<Vec<(Oid, Oid)>> {
        if self.catalog.table(table).is_some_and(|table| table.is_partitioned()) {
            self.lock_descendants(table, TableLockMode::AccessExclusive)?;
        }
        Ok(self
            .catalog
            .children(table)
            .filter_map(|partition| Some((partition.oid, partition.part_of(object)?)))
            .collect())
    }

    /// Fails with 2BP01 if a partition's index or trigger is attached to one of the parent table. `describe` names a
    /// table's object for the message.
    pub fn refuse_dropping_part(
        &self,
        table: &Table,
        object: Oid,
        describe: impl Fn(Oid, Oid) -> String,
    ) -> Result<()> {
        let Some((parent, whole)) = table.partition_of().zip(table.attached_to(object)) else { return Ok(()) };
        let part = describe(table.oid, object);
        let whole = describe(parent, whole);
        Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {part} because {whole} requires it"),
        )
        .with_hint(format!("You can drop {whole} instead.")))
    }
}
