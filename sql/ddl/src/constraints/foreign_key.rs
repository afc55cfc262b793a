//! FOREIGN KEY: building its descriptor, validating existing rows, and the dependents of a referenced key.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{
    Column, Deferral, ForeignKey, ForeignKeyAction, Index, Oid, Privilege, Relation, Table, class, denied,
};
use alluvium_executor::table::ForeignKeyAccess;
use alluvium_syntax::ast::{self, ReferentialAction};
use alluvium_types::cast::{CastContext, can_cast};
use alluvium_types::{BaseType, DataType, Row};

use super::key_columns::{MAX_KEY_COLUMNS, names};
use crate::transaction::{DdlTransaction, qualified, system_relation, undefined_relation};

/// A FOREIGN KEY as written.
#[derive(Clone, Debug)]
pub(crate) struct NewForeignKey {
    columns: Vec<String>,
    parent: ast::QualifiedName,
    /// The referenced columns. An empty list means the primary key.
    parent_columns: Vec<String>,
    /// Whether the last of the columns follows PERIOD, on this side and on the referenced one.
    periods: (bool, bool),
    match_full: bool,
    on_delete: ForeignKeyAction,
    set_columns: Vec<String>,
    on_update: ForeignKeyAction,
    deferral: Deferral,
}

impl NewForeignKey {
    /// Builds a foreign key from a table constraint or, with `column`, from a column's REFERENCES clause.
    pub fn new(key: &ast::ForeignKey, column: Option<&str>, deferral: Deferral) -> Result<Self> {
        let all = |side: &ast::KeyColumns| [names(&side.names), names(side.period.as_slice())].concat();
        let actions = [("UPDATE", key.on_update), ("DELETE", key.on_delete)];
        if let Some((event, _)) = actions.iter().find(|(_, action)| *action != ReferentialAction::NoAction)
            && key.columns.period.is_some()
        {
            let message = format!("unsupported ON {event} action for foreign key constraint using PERIOD");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(Self {
            columns: column.map_or_else(|| all(&key.columns), |column| vec![column.to_owned()]),
            parent: key.parent.clone(),
            parent_columns: all(&key.parent_columns),
            periods: (key.columns.period.is_some(), key.parent_columns.period.is_some()),
            match_full: key.match_full,
            on_delete: action(key.on_delete),
            set_columns: names(&key.set_columns),
            on_update: action(key.on_update),
            deferral,
        })
    }
}

fn action(written: ReferentialAction) -> ForeignKeyAction {
    match written {
        ReferentialAction::NoAction => ForeignKeyAction::NoAction,
        ReferentialAction::Restrict => ForeignKeyAction::Restrict,
        ReferentialAction::Cascade => ForeignKeyAction::Cascade,
        ReferentialAction::SetNull => ForeignKeyAction::SetNull,
        ReferentialAction::SetDefault => ForeignKeyAction::SetDefault,
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_FOREIGN_KEY, message)
}

/// Positions of named columns.
fn positions(table: &Table, names: &[String]) -> Result<Vec<usize>> {
    if names.len() > MAX_KEY_COLUMNS {
        let message = format!("cannot have more than {MAX_KEY_COLUMNS} keys in a foreign key");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let position = |name: &String| {
        table.column(name).ok_or_else(|| {
            let message = format!("column \"{name}\" referenced in foreign key constraint does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    };
    names.iter().map(position).collect()
}

/// Returns the unique index of the referenced table `parent` on `columns`.
fn key_index(parent: &Table, columns: &[usize]) -> Result<Oid> {
    let same = |key: &mut dyn Iterator<Item = usize>| {
        let key: Vec<usize> = key.collect();
        key.len() == columns.len() && key.iter().all(|column| columns.contains(column))
    };
    if (1..columns.len()).any(|at| columns[..at].contains(&columns[at])) {
        return Err(invalid("foreign key referenced-columns list must not contain duplicates"));
    }
    if let Some(key) = parent.primary_key.as_ref().filter(|key| same(&mut key.columns.iter().copied())) {
        return Ok(key.oid);
    }
    let separate = parent.indexes.iter().find(|index| index.primary && index.is_key());
    if let Some(key) = separate.filter(|key| same(&mut key.columns.iter().map(|column| column.column))) {
        return Ok(key.oid);
    }
    let deferrable = |index: &&Arc<Index>| {
        index.deferral.is_deferrable()
            && !index.is_exclusion()
            && same(&mut index.columns.iter().map(|column| column.column))
    };
    if parent.indexes.iter().any(|index| deferrable(&index)) {
        let kind = if parent.indexes.iter().any(|index| index.primary) { "primary key" } else { "unique constraint" };
        let message = format!("cannot use a deferrable {kind} for referenced table \"{}\"", parent.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let unique = parent
        .indexes
        .iter()
        .find(|index| index.is_key() && same(&mut index.columns.iter().map(|column| column.column)));
    let is_temporal =
        |index: &Arc<Index>| index.without_overlaps && same(&mut index.columns.iter().map(|key| key.column));
    unique.map(|index| index.oid).ok_or_else(|| match parent.indexes.iter().any(is_temporal) {
        true => invalid("foreign key must use PERIOD when referencing a primary key using WITHOUT OVERLAPS"),
        false => no_key(parent),
    })
}

/// The index of the key WITHOUT OVERLAPS that has these columns, with the last one as its period.
fn temporal_index(parent: &Table, columns: &[usize]) -> Result<Oid> {
    let has_columns = |index: &&Arc<Index>| {
        let own: Vec<usize> = index.columns.iter().map(|key| key.column).collect();
        own.len() == columns.len() && own.last() == columns.last() && own.iter().all(|at| columns.contains(at))
    };
    let mut keys = parent.indexes.iter().filter(|index| index.without_overlaps).filter(has_columns).peekable();
    let kind = if keys.peek().ok_or_else(|| no_key(parent))?.primary { "primary key" } else { "unique constraint" };
    keys.find(|index| !index.deferral.is_deferrable()).map(|index| index.oid).ok_or_else(|| {
        let message = format!("cannot use a deferrable {kind} for referenced table \"{}\"", parent.name);
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })
}

fn no_key(parent: &Table) -> SqlError {
    invalid(format!("there is no unique constraint matching given keys for referenced table \"{}\"", parent.name))
}

/// Whether a value of the referencing column can be looked for in the referenced one without loss.
fn comparable(child: DataType, parent: DataType) -> bool {
    let integer = |data_type: DataType| {
        !data_type.array && matches!(data_type.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8)
    };
    child.same_type(parent) || (integer(child) && integer(parent)) || can_cast(child, parent, CastContext::Implicit)
}

/// 42804 where columns of a foreign key and what they refer to are of types that do not compare. 42P21 where their
/// collations disagree about equality.
fn require_comparable(
    name: &str,
    child: &Table,
    child_columns: &[usize],
    parent: &Table,
    parent_columns: &[usize],
    work: &DdlTransaction<'_>,
) -> Result<()> {
    let type_name = |column: &Column| column.data_type.with_modifier(-1).name(work.context.eval);
    let collation = |column: &Column| work.catalog.column_collation(column).and_then(|oid| work.catalog.collation(oid));
    for (child_at, parent_at) in child_columns.iter().zip(parent_columns) {
        let child = &child.columns[*child_at];
        let parent = &parent.columns[*parent_at];
        let (state, problem) = if !comparable(child.data_type, parent.data_type) {
            let problem = format!("are of incompatible types: {} and {}.", type_name(child), type_name(parent));
            (SqlState::DATATYPE_MISMATCH, problem)
        } else if let Some((own, theirs)) = collation(child).zip(collation(parent))
            && own.oid != theirs.oid
            && !(own.deterministic && theirs.deterministic)
        {
            let rule = "If either collation is nondeterministic, then both collations have to be the same.";
            let problem = format!("have incompatible collations: \"{}\" and \"{}\".  {rule}", own.name, theirs.name);
            (SqlState::COLLATION_MISMATCH, problem)
        } else {
            continue;
        };
        let detail = format!(
            "Key columns \"{}\" of the referencing table and \"{}\" of the referenced table {problem}",
            child.name, parent.name
        );
        let message = format!("foreign key constraint \"{name}\" cannot be implemented");
        return Err(SqlError::new(state, message).with_detail(detail));
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// Fails with 42804 unless a foreign key's column types remain comparable under the new table definition `changed`.
    pub fn require_comparable(&self, changed: &Table, child: Oid, key: Oid) -> Result<()> {
        let now =
            |oid: Oid| if oid == changed.oid { Some(changed) } else { self.catalog.table(oid).map(|table| &**table) };
        let Some(child) = now(child) else { return Ok(()) };
        let Some(key) = child.foreign_keys.iter().find(|known| known.oid == key) else { return Ok(()) };
        let Some(parent) = now(key.parent) else { return Ok(()) };
        require_comparable(&key.name, child, &key.columns, parent, &key.parent_columns, self)
    }

    /// Puts a FOREIGN KEY into the descriptor of a table, whose rows are not looked at.
    pub fn attach_foreign_key(&mut self, table: &mut Table, name: Option<String>, new: NewForeignKey) -> Result<()> {
        let parent_name = qualified(&new.parent, self)?;
        // The table may refer to itself before the catalog has it.
        let own_schema = self.catalog.schema_name(table.schema);
        let own = parent_name.name == table.name
            && parent_name.schema.as_deref().is_none_or(|schema| Some(schema) == own_schema)
            && self.find(&parent_name)?.is_none_or(|found| found.oid() == table.oid);
        let parent = if own {
            Arc::new(table.clone())
        } else {
            match self.lock_relation(&parent_name, TableLockMode::ShareRowExclusive)? {
                Some(Relation::Table(parent)) if parent.materialized.is_none() => parent,
                Some(Relation::System(view)) => return Err(system_relation(view.name)),
                Some(other) => {
                    let message = format!("referenced relation \"{}\" is not a table", other.name());
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                None => return Err(undefined_relation(&parent_name)),
            }
        };
        if !own {
            self.require_same_persistence(table, &parent)?;
        }
        let columns = positions(table, &new.columns)?;
        if columns.iter().any(|at| table.columns[*at].generated.is_some()) {
            let sets = |action| matches!(action, ForeignKeyAction::SetNull | ForeignKeyAction::SetDefault);
            let on_update = (sets(new.on_update) || new.on_update == ForeignKeyAction::Cascade).then_some("UPDATE");
            if let Some(event) = on_update.or(sets(new.on_delete).then_some("DELETE")) {
                let message =
                    format!("invalid ON {event} action for foreign key constraint containing generated column");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
        crate::tables::generated::refuse_virtual(table, "foreign key constraints", &|at| columns.contains(&at))?;
        let (has_period, mut is_parent_temporal) = new.periods;
        let parent_columns = if new.parent_columns.is_empty() {
            let deferrable = parent.indexes.iter().find(|index| index.primary);
            is_parent_temporal = deferrable.is_some_and(|key| key.without_overlaps);
            let deferrable = deferrable.map(|key| key.columns.iter().map(|column| column.column).collect());
            parent.primary_key.as_ref().map(|key| key.columns.clone()).or(deferrable).ok_or_else(|| {
                let message = format!("there is no primary key for referenced table \"{}\"", parent.name);
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })?
        } else {
            positions(&parent, &new.parent_columns)?
        };
        if has_period != is_parent_temporal {
            let (with, without) =
                if has_period { ("referencing", "referenced") } else { ("referenced", "referencing") };
            return Err(invalid(format!("foreign key uses PERIOD on the {with} table but not the {without} table")));
        }
        let may_refer = |column: &usize| {
            self.catalog.has_column_privilege(self.context.role, parent.oid, *column, Privilege::References)
        };
        if !own && !parent_columns.iter().all(may_refer) {
            return Err(denied("table", &parent.name));
        }
        if columns.len() != parent_columns.len() {
            return Err(invalid("number of referencing and referenced columns for foreign key disagree"));
        }
        let mut set_columns = Vec::new();
        for (at, name) in positions(table, &new.set_columns)?.into_iter().zip(&new.set_columns) {
            if !columns.contains(&at) {
                let message =
                    format!("column \"{name}\" referenced in ON DELETE SET action must be part of foreign key");
                return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
            }
            if !set_columns.contains(&at) {
                set_columns.push(at);
            }
        }
        let parent_index =
            if has_period { temporal_index(&parent, &parent_columns)? } else { key_index(&parent, &parent_columns)? };
        if parent.is_partitioned() {
            self.lock_descendants(parent.oid, TableLockMode::ShareRowExclusive)?;
            if !self.catalog.is_index_complete(&parent, parent_index) {
                return Err(no_key(&parent));
            }
        }
        let taken: Vec<String> = table.foreign_keys.iter().map(|key| key.name.clone()).collect();
        let name = match name {
            Some(name) => {
                self.require_free_constraint(table, &name)?;
                name
            }
            None => self.free_name(table.schema, &table.name, &new.columns.join("_"), "fkey", &taken),
        };
        require_comparable(&name, table, &columns, &parent, &parent_columns, self)?;
        table.foreign_keys.push(ForeignKey {
            oid: self.allocate_oid_in(table.oid)?,
            name,
            columns,
            parent: parent.oid,
            parent_columns,
            parent_index,
            has_period,
            match_full: new.match_full,
            on_delete: new.on_delete,
            set_columns,
            on_update: new.on_update,
            deferral: new.deferral,
            not_valid: false,
            not_enforced: false,
        });
        Ok(())
    }

    /// Makes the statement fail with 23503 if a row of a table or of its partitions references a missing key.
    pub fn validate_foreign_key(&self, table: &Arc<Table>, constraint: &ForeignKey) -> Result<()> {
        if constraint.not_enforced {
            return Ok(());
        }
        for partition in self.catalog.children(table.oid) {
            let part = partition.foreign_keys.iter().find(|key| partition.attached_to(key.oid) == Some(constraint.oid));
            part.map_or(Ok(()), |part| self.validate_foreign_key(partition, part))?;
        }
        self.submit_foreign_key(table, constraint)
    }

    /// Prepares the lookups of a foreign key. `table` may be newer than the catalog.
    pub fn foreign_key_access(&self, table: &Arc<Table>, constraint: &ForeignKey) -> Result<ForeignKeyAccess> {
        let parent = if constraint.parent == table.oid { Some(table) } else { self.catalog.table(constraint.parent) };
        let parent = parent.ok_or_else(|| SqlError::internal("a locked table no longer exists"))?;
        ForeignKeyAccess::new(constraint, table, parent, self.context.eval)
    }

    /// Fails with 23503 if one of the table's own rows references a missing key.
    pub fn scan_foreign_key(&self, table: &Arc<Table>, constraint: &ForeignKey) -> Result<()> {
        // Both tables are read at one snapshot, which shows the keys that this statement has built.
        self.next_step_at_newest()?;
        self.report_scan(table)?;
        let mut done = 0;
        self.check_references(&self.foreign_key_access(table, constraint)?, |check| {
            self.for_each_row(table, &constraint.columns, |_, row| {
                self.report_row(&mut done);
                check(row)
            })
        })
    }

    /// Fails with 23503 if one of the rows that `source` supplies references a key that is missing at the current step.
    pub fn check_references(
        &self,
        access: &ForeignKeyAccess,
        source: impl FnOnce(&mut dyn FnMut(&Row) -> Result<()>) -> Result<()>,
    ) -> Result<()> {
        let statement = self.statement();
        let context = self.run_context(&statement, access.parent());
        access.validate(&context, &**self.context.manager.store(), &self.catalog, source)
    }

    /// The foreign keys that depend on an index.
    fn references_by_index(&self, index: Oid) -> Vec<(Oid, Oid)> {
        let tables = self.catalog.tables();
        let keys = tables.flat_map(|table| table.foreign_keys.iter().map(move |key| (table.oid, key)));
        let is_part =
            |table: Oid, key: Oid| self.catalog.table(table).is_some_and(|table| table.attached_to(key).is_some());
        keys.filter(|(table, key)| key.parent_index == index && !is_part(*table, key.oid))
            .map(|(table, key)| (table, key.oid))
            .collect()
    }

    /// Whether a foreign key depends on an index.
    pub fn is_referenced_index(&self, index: Oid) -> bool {
        !self.references_by_index(index).is_empty()
    }

    /// Prepares to drop the index of a key. Fails with 2BP01 if foreign keys or definitions depend on the index. With
    /// CASCADE, drops them instead.
    pub fn release_index(&mut self, index: Oid, what: &str, cascade: bool) -> Result<()> {
        let found = self.references_by_index(index);
        let name = self.catalog.relation_by_oid(index).map_or(String::new(), |index| index.name().to_owned());
        self.release(&found, what, &format!("index {name}"), cascade)?;
        self.release_index_users(index, what, cascade)
    }

    /// Foreign keys of other tables that refer to a column, by table and constraint.
    pub fn references_to_column(&self, table: &Table, column: usize) -> Vec<(Oid, Oid)> {
        let keys = self.catalog.references_to(table.oid).into_iter();
        let goes_with_column = |child: Oid, own: &[usize]| child == table.oid && own.contains(&column);
        keys.filter(|(child, key)| key.parent_columns.contains(&column) && !goes_with_column(child.oid, &key.columns))
            .map(|(child, key)| (child.oid, key.oid))
            .collect()
    }

    fn release(&mut self, found: &[(Oid, Oid)], what: &str, needed: &str, cascade: bool) -> Result<()> {
        if found.is_empty() {
            return Ok(());
        }
        if !cascade {
            let lines = found.iter().map(|key| format!("{} depends on {needed}", self.describe_foreign_key(*key)));
            let detail = lines.collect::<Vec<_>>().join("\n");
            let message = format!("cannot drop {what} because other objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(detail)
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let lines = found.iter().map(|key| format!("drop cascades to {}", self.describe_foreign_key(*key)));
        self.cascade_notice(&lines.collect::<Vec<_>>());
        found.iter().try_for_each(|key| self.drop_foreign_key(key.0, key.1))
    }

    /// Describes a foreign key for messages, as in `constraint c_a_fkey on table c`.
    pub fn describe_foreign_key(&self, foreign_key: (Oid, Oid)) -> String {
        let (table, key) = foreign_key;
        let found =
            self.catalog.table(table).and_then(|table| table.foreign_keys.iter().find(|known| known.oid == key));
        let name = found.map_or("", |key| &key.name);
        format!("constraint {name} on table {}", self.shown_name(table))
    }

    /// Takes a foreign key out of its table.
    pub fn drop_foreign_key(&mut self, table: Oid, key: Oid) -> Result<()> {
        self.lock(table, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        self.lock_parts(table, key)?
            .into_iter()
            .try_for_each(|(partition, part)| self.drop_foreign_key(partition, part))?;
        let Some(found) = self.catalog.table(table) else { return Ok(()) };
        let mut table = Table::clone(found);
        table.foreign_keys.retain(|known| known.oid != key);
        self.delete_comments(class::CONSTRAINT, key)?;
        self.put_table(table)
    }
}
