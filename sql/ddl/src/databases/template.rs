//! Copying a template database. Objects keep their OIDs, as in PostgreSQL; tables get new trees, and sequences a new state.
//!
//! Catalog rows and trees are read at one snapshot, so the template's sessions may go on writing.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{BulkPush, Direction, KeyRange};
use alluvium_catalog::persistence::object::{Object, ObjectKey, decode_row};
use alluvium_catalog::{Database, DefaultPrivileges, FIRST_USER_OID, Oid, Role, Sequence, Table};
use alluvium_storage::TreeId;

use crate::transaction::DdlTransaction;

/// Returns the catalog rows of a database at the DDL statement's current snapshot.
pub(crate) fn catalog_rows(work: &DdlTransaction<'_>, database: Oid) -> Result<Vec<(ObjectKey, Vec<u8>)>> {
    let statement = work.statement();
    let mut rows = Vec::new();
    // A key begins with the kind of its row, and then the database.
    for kind in 0..=u8::MAX {
        let range = KeyRange::prefix([&[kind][..], &database.to_be_bytes()].concat().into());
        let mut cursor = statement.scan(work.context.manager.store().catalog_tree(), range, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            rows.push((ObjectKey::decode(cursor.key())?, cursor.value().to_vec()));
        }
    }
    Ok(rows)
}

/// Copies all objects of a template into a new database. Returns whether any has an OID of the user's range.
pub(crate) fn copy(work: &mut DdlTransaction<'_>, template: &Database, database: Oid) -> Result<bool> {
    work.next_step_at_newest()?;
    let rows = catalog_rows(work, template.oid)?;
    for (key, value) in &rows {
        let mut object = decode_row(*key, value)?;
        match &mut object {
            Object::Table(table) => copy_trees(work, table)?,
            Object::LargeObjects(tree) => *tree = copy_tree(work, *tree, false)?,
            Object::Sequence(sequence) => copy_position(work, sequence)?,
            // Subscriptions are not copied.
            Object::Comment { class: alluvium_catalog::class::SUBSCRIPTION, .. } => continue,
            _ => {}
        }
        work.put_in(database, object)?;
    }
    let is_of_template = |defaults: &&DefaultPrivileges| defaults.database == template.oid;
    let roles =
        work.catalog.roles().filter(|role| role.default_privileges.iter().any(|defaults| is_of_template(&defaults)));
    for oid in roles.map(|role| role.oid).collect::<Vec<_>>() {
        work.lock(oid, alluvium_base::store::TableLockMode::AccessExclusive)?;
        work.refresh()?;
        let Some(role) = work.catalog.role(oid).cloned() else { continue };
        let mut changed = Role::clone(&role);
        let copies = role.default_privileges.iter().filter(is_of_template);
        changed.default_privileges.extend(copies.map(|defaults| DefaultPrivileges { database, ..defaults.clone() }));
        work.put(Object::Role(changed))?;
    }
    Ok(rows.iter().any(|(key, _)| key.oid >= FIRST_USER_OID))
}

fn copy_trees(work: &DdlTransaction<'_>, table: &mut Table) -> Result<()> {
    table.tree = copy_tree(work, table.tree, table.primary_key.is_none())?;
    table.out_of_line = table.out_of_line.map(|tree| copy_tree(work, tree, true)).transpose()?;
    table.ledger = table.ledger.map(|tree| copy_tree(work, tree, false)).transpose()?;
    for index in &mut table.indexes {
        Arc::make_mut(index).tree = copy_tree(work, index.tree(), false)?.0.0;
    }
    Ok(())
}

/// Copies a B+tree. `is_numbered` means that the keys are row ids, whose numbering continues after the last copied key.
fn copy_tree(work: &DdlTransaction<'_>, from: TreeId, is_numbered: bool) -> Result<TreeId> {
    let statement = work.statement();
    let tree = work.context.transaction.create_tree()?;
    let mut cursor = statement.scan(from, KeyRange::ALL, Direction::Forward)?;
    if !cursor.advance()? {
        return Ok(tree);
    }
    let mut loader = work.context.transaction.bulk_load(tree)?;
    let last_id = loop {
        statement.interrupt().check()?;
        if loader.push(cursor.key(), cursor.value())? == BulkPush::OutOfOrder {
            return Err(SqlError::internal("the keys of a B-tree of the template database are out of order"));
        }
        let id = cursor.key().try_into().map(u64::from_be_bytes).ok();
        if !cursor.advance()? {
            break id;
        }
    };
    loader.finish()?;
    if let Some(last_id) = last_id.filter(|_| is_numbered) {
        work.context.row_ids.raise(&**work.context.manager.store(), tree, last_id + 1);
    }
    Ok(tree)
}

fn copy_position(work: &DdlTransaction<'_>, sequence: &mut Sequence) -> Result<()> {
    let store = &**work.context.manager.store();
    let sequences = work.context.manager.sequences();
    let counters = work.catalog.counters();
    let position = sequences.position(store, counters, sequence)?;
    sequence.state = work.new_sequence_state(None)?;
    sequences.prepare(store, counters, sequence, position)
}
