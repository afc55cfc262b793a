//! Copying a template database. Objects keep their OIDs, as in PostgreSQL; tables get new trees, and sequences a new state.
//!
//! Catalog rows and trees are read at one snapshot, so the template's sessions may go on writing.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange};
use alluvium_catalog::persistence::object::{Object, ObjectKey, decode_row};
use alluvium_catalog::{Database, DefaultPrivileges, FIRST_USER_OID, Oid, Role, Sequence, Table};
use alluvium_storage::{PageNo, TreeId};

use crate::transaction::DdlTransaction;

/// The number of catalog rows that are decoded at a time. The trees of these objects are copied together.
const GROUP_ROWS: usize = 64;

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
    let is_committed = work.context.manager.committed(work.context.database)?.database(template.oid).is_some();
    for group in rows.chunks(GROUP_ROWS) {
        let mut objects = group.iter().map(|(key, value)| decode_row(*key, value)).collect::<Result<Vec<_>>>()?;
        copy_trees(work, &mut objects)?;
        for mut object in objects {
            match &mut object {
                Object::Sequence(sequence) => copy_position(work, sequence, is_committed)?,
                // Subscriptions are not copied.
                Object::Comment { class: alluvium_catalog::class::SUBSCRIPTION, .. } => continue,
                _ => {}
            }
            work.put_in(database, object)?;
        }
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

/// Replaces the trees of some objects by copies.
fn copy_trees(work: &DdlTransaction<'_>, objects: &mut [Object]) -> Result<()> {
    let roots: Vec<&mut u64> = objects.iter_mut().flat_map(roots_of).collect();
    let originals: Vec<TreeId> = roots.iter().map(|root| TreeId(PageNo(**root))).collect();
    for (root, copy) in roots.into_iter().zip(work.statement().copy_trees(&originals)?) {
        *root = copy.0.0;
    }
    Ok(())
}

/// Returns the fields in which an object names the root pages of its trees.
fn roots_of(object: &mut Object) -> Vec<&mut u64> {
    match object {
        Object::Table(table) => {
            let Table { tree, out_of_line, ledger, indexes, .. } = table;
            let own = std::iter::once(tree).chain(out_of_line).chain(ledger).map(|tree| &mut tree.0.0);
            own.chain(indexes.iter_mut().map(|index| &mut Arc::make_mut(index).tree)).collect()
        }
        Object::LargeObjects(tree) => vec![&mut tree.0.0],
        _ => Vec::new(),
    }
}

/// Gives a sequence a new state at its present position. `is_committed` is false if this transaction has created the template.
fn copy_position(work: &DdlTransaction<'_>, sequence: &mut Sequence, is_committed: bool) -> Result<()> {
    let store = &**work.context.manager.store();
    let sequences = work.context.manager.sequences();
    let counters = work.catalog.counters();
    let position = if is_committed {
        sequences.position(store, counters, sequence)?
    } else {
        // The position is among the transaction's own writes, which the shared state of sequences cannot see.
        sequence.logged_position(store, &work.statement(), counters)?
    };
    sequence.state = work.context.manager.allocate_sequence_state()?;
    sequence.put_position(&work.statement(), counters, position)
}
