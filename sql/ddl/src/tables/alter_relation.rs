//! The forms of ALTER common to all relations: RENAME TO, OWNER TO, SET SCHEMA.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Index, IndexMethod, Oid, Privilege, Relation, Sequence, Table, View};
use alluvium_syntax::ast::Definition;

use super::options::{self, OptionTarget};
use crate::drop::Target;
use crate::transaction::{DdlTransaction, QualifiedName, duplicate_relation, system_relation, undefined_relation};

fn locked(work: &mut DdlTransaction<'_>, name: &QualifiedName) -> Result<Relation> {
    locked_in(work, name, TableLockMode::AccessExclusive)
}

fn locked_in(work: &mut DdlTransaction<'_>, name: &QualifiedName, mode: TableLockMode) -> Result<Relation> {
    match work.lock_own_relation(name, mode)? {
        Some(Relation::System(view)) => Err(system_relation(view.name)),
        Some(found) => Ok(found),
        None => Err(undefined_relation(name)),
    }
}

/// RENAME TO.
pub(crate) fn rename(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    to: String,
    mode: TableLockMode,
) -> Result<()> {
    let found = locked_in(work, name, mode)?;
    let schema = found.schema();
    work.catalog.require_schema_privilege(work.context.role, schema, Privilege::Create)?;
    work.lock_name(schema, &to)?;
    let is_composite = work.catalog.custom_type_in(schema, &to).is_some_and(|found| found.composite().is_some());
    if is_composite || work.catalog.relation_in(schema, &to).is_some() {
        return Err(duplicate_relation(&to));
    }
    if let Relation::Index(index) = &found {
        let mut table = Table::clone(&index.table);
        rename_index(&mut table, index.name(), &to);
        return work.put_table(table);
    }
    if has_row_type(&found) {
        work.require_new_type_name(schema, &to)?;
    }

    put_relation(work, found, |_, _, name| name.clone_from(&to))
}

fn has_row_type(relation: &Relation) -> bool {
    matches!(relation, Relation::Table(_) | Relation::View(_))
}

/// OWNER TO. Owned sequences go along.
pub(crate) fn set_owner(work: &mut DdlTransaction<'_>, name: &QualifiedName, owner: Oid) -> Result<()> {
    let found = locked(work, name)?;
    if matches!(found, Relation::Index(_)) {
        let message = format!("cannot change owner of index \"{}\"", found.name());
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("Change the ownership of the index's table instead."));
    }
    if found.owner() != owner {
        work.require_new_owner(owner, found.schema())?;
    }
    let owned = work.lock_owned_sequences(found.oid())?;
    work.give_relation(found, owner)?;
    owned.into_iter().try_for_each(|sequence| work.give_relation(Relation::Sequence(sequence), owner))
}

impl DdlTransaction<'_> {
    /// Locks the sequences that a locked table owns, and returns them as they are after the wait.
    pub(crate) fn lock_owned_sequences(&mut self, table: Oid) -> Result<Vec<Arc<Sequence>>> {
        let locked = self.lock_targets(|work| {
            work.catalog.owned_sequences(table).map(|sequence| Target::Sequence(sequence.oid)).collect()
        })?;
        Ok(locked.iter().filter_map(|target| self.catalog.sequence(target.oid()).cloned()).collect())
    }
}

/// SET SCHEMA. Indexes and owned sequences go along.
pub(crate) fn set_schema(work: &mut DdlTransaction<'_>, name: &QualifiedName, schema: &str) -> Result<()> {
    let found = locked(work, name)?;
    if let Relation::Index(index) = &found {
        let message = format!("\"{}\" is not a table, view, or sequence", index.name());
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let target = QualifiedName { schema: Some(schema.to_owned()), name: found.name().to_owned() };
    if work.catalog.schema_oid(schema) == Some(found.schema()) {
        return Ok(());
    }
    if work.is_temporary(found.schema()) {
        return Err(super::temporary::cannot_move());
    }
    let to = work.creation_schema(&target)?;
    let mut names = vec![found.name().to_owned()];
    if let Relation::Table(table) = &found {
        names.extend(table.declared_indexes().map(|index| index.name.clone()));
        names.extend(table.primary_key.iter().map(|key| key.name.clone()));
    }
    let owned = work.lock_owned_sequences(found.oid())?;
    names.extend(owned.iter().map(|sequence| sequence.name.clone()));
    for name in names {
        work.lock_name(to, &name)?;
        if work.catalog.relation_in(to, &name).is_some() {
            let message = format!("relation \"{name}\" already exists in schema \"{schema}\"");
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
        }
    }
    if has_row_type(&found) && work.require_new_type_name(to, found.name()).is_err() {
        let message = format!("type \"{}\" already exists in schema \"{schema}\"", found.name());
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    for relation in owned.into_iter().map(Relation::Sequence).chain([found]) {
        put_relation(work, relation, |current, _, _| *current = to)?;
    }
    Ok(())
}

/// ALTER [ MATERIALIZED ] VIEW … RENAME COLUMN.
pub(crate) fn rename_view_column(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    from: &str,
    to: String,
) -> Result<()> {
    let view = match locked(work, name)? {
        Relation::View(view) => view,
        Relation::Table(old) if old.materialized.is_some() => return work.rename_column(&old, from, to),
        _ => return Err(undefined_relation(name)),
    };
    if view.columns.iter().any(|(column, _)| *column == to) {
        let message = format!("column \"{to}\" of relation \"{}\" already exists", view.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    let at = view
        .columns
        .iter()
        .position(|(column, _)| column == from)
        .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{from}\" does not exist")))?;
    let mut view = View::clone(&view);
    view.columns[at].0 = to;

    work.put(Object::View(view))
}

/// Renames an index of a table.
pub(crate) fn rename_index(table: &mut Table, from: &str, to: &str) {
    if let Some(key) = table.primary_key.as_mut().filter(|key| key.name == from) {
        key.name = to.to_owned();
    }
    for index in &mut table.indexes {
        if index.name == from {
            *index = Arc::new(Index { name: to.to_owned(), ..Index::clone(index) });
        }
    }
}

/// Writes a relation under another schema, owner or name.
fn put_relation(
    work: &mut DdlTransaction<'_>,
    relation: Relation,
    change: impl Fn(&mut Oid, &mut Oid, &mut String),
) -> Result<()> {
    match relation {
        Relation::Table(table) => {
            let mut table = Table::clone(&table);
            change(&mut table.schema, &mut table.owner, &mut table.name);
            work.put_table(table)
        }
        Relation::View(view) => {
            let mut view = View::clone(&view);
            change(&mut view.schema, &mut view.owner, &mut view.name);
            work.put(Object::View(view))
        }
        Relation::Sequence(sequence) => {
            let mut sequence = Sequence::clone(&sequence);
            change(&mut sequence.schema, &mut sequence.owner, &mut sequence.name);
            work.put(Object::Sequence(sequence))
        }
        Relation::Index(_) | Relation::System(_) => Err(SqlError::internal("not a standalone relation")),
    }
}

/// 42809 unless a relation is of the kind that the statement names.
pub(crate) fn require_kind(found: &Relation, kind: &str) -> Result<()> {
    if found.kind_name() == kind {
        return Ok(());
    }
    let message = format!("\"{}\" is not a {kind}", found.name()).replace("a index", "an index");
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// SET and RESET of a view's options or of storage parameters.
pub(crate) fn set_options(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    given: &[Definition],
    reset: bool,
    mode: TableLockMode,
) -> Result<()> {
    match locked_in(work, name, mode)? {
        Relation::View(view) => {
            let mut view = View::clone(&view);
            options::change(OptionTarget::View, &mut view.options, given, reset)?;
            work.put_view(view)
        }
        Relation::Table(table) => {
            let mut table = Table::clone(&table);
            options::change(OptionTarget::Table, &mut table.options, given, reset)?;
            work.put_table(table)
        }
        Relation::Index(found) => {
            let mut table = Table::clone(&found.table);
            let (method, stored) = match table.indexes.iter_mut().find(|index| index.oid == found.oid()) {
                Some(index) => (index.method, &mut Arc::make_mut(index).options),
                None => {
                    (IndexMethod::BTree, &mut table.primary_key.as_mut().expect("any other is in the list").options)
                }
            };
            options::change(OptionTarget::Index(method), stored, given, reset)?;
            work.put_table(table)
        }
        other => require_kind(&other, "table"),
    }
}

/// SET LOGGED and SET UNLOGGED. Every relation stays logged, but an unlogged table is not replicated.
pub(crate) fn set_persistence(work: &mut DdlTransaction<'_>, name: &QualifiedName, unlogged: bool) -> Result<()> {
    let found = locked(work, name)?;
    if !matches!(found, Relation::Sequence(_)) {
        require_kind(&found, "table")?;
    }
    let kind = found.kind_name();
    let name = found.name();
    if matches!(&found, Relation::Table(table) if table.is_partitioned()) {
        let action = if unlogged { "SET UNLOGGED" } else { "SET LOGGED" };
        let message = format!("ALTER action {action} cannot be performed on relation \"{name}\"");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_detail("This operation is not supported for partitioned tables."));
    }
    if work.is_temporary(found.schema()) {
        let message = format!("cannot change logged status of table \"{name}\" because it is temporary");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if unlogged && work.catalog.publication_members_of(found.oid()).next().is_some() {
        let message = format!("cannot change table \"{name}\" to unlogged because it is part of a publication");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("Unlogged relations cannot be replicated."));
    }
    if let Relation::Table(old) = &found
        && old.marks.is_unlogged != unlogged
    {
        let mut table = Table::clone(old);
        table.marks.is_unlogged = unlogged;
        require_logged_parents(work, &table)?;
        work.outcome.note_uncaptured(table.oid);
        work.put_table(table)?;
        for sequence in Vec::from_iter(work.catalog.owned_sequences(old.oid).map(|sequence| sequence.oid)) {
            set_sequence_persistence(work, sequence, unlogged)?;
        }
    }
    if let Relation::Sequence(sequence) = &found {
        set_sequence_persistence(work, sequence.oid, unlogged)?;
    }
    if unlogged {
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("{kind} \"{name}\" stays logged"));
    }
    Ok(())
}

fn set_sequence_persistence(work: &mut DdlTransaction<'_>, oid: Oid, is_unlogged: bool) -> Result<()> {
    work.lock(oid, TableLockMode::AccessExclusive)?;
    // The sequence may have been changed or dropped during the wait.
    work.refresh()?;
    let changed = work.catalog.sequence(oid).map(|found| Sequence { is_unlogged, ..Sequence::clone(found) });
    changed.map_or(Ok(()), |changed| work.put(Object::Sequence(changed)))
}

/// Fails with 42P16 if SET LOGGED or SET UNLOGGED on `table` would leave a foreign key from a logged table to an
/// unlogged one.
fn require_logged_parents(work: &DdlTransaction<'_>, table: &Table) -> Result<()> {
    let (others, own, opposite): (Vec<&Arc<Table>>, _, _) = if table.marks.is_unlogged {
        (work.catalog.references_to(table.oid).into_iter().map(|(child, _)| child).collect(), "unlogged", "logged")
    } else {
        (table.foreign_keys.iter().filter_map(|key| work.catalog.table(key.parent)).collect(), "logged", "unlogged")
    };
    let conflict =
        others.iter().find(|other| other.oid != table.oid && other.marks.is_unlogged != table.marks.is_unlogged);
    let Some(other) = conflict else { return Ok(()) };
    let name = &table.name;
    let other = &other.name;
    let message =
        format!("could not change table \"{name}\" to {own} because it references {opposite} table \"{other}\"");
    Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
}
