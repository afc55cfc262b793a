//! TRUNCATE: new empty trees in place of the old.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, Column, Index, Oid, Privilege, Relation, Sequence, Table, TriggerTiming};
use alluvium_syntax::ast::Truncate;
use alluvium_types::functions::system::information::SequencePosition;

use crate::transaction::{DdlTransaction, qualified, system_relation, undefined_relation};
use crate::{DdlContext, in_statement};

/// TRUNCATE.
pub(crate) fn truncate(work: &mut DdlTransaction<'_>, statement: &Truncate) -> Result<()> {
    let mut tables = Vec::new();
    for target in &statement.tables {
        let name = qualified(&target.name, work)?;
        let may_truncate = |work: &DdlTransaction<'_>, found: &Relation| match found {
            Relation::Table(table) => work.catalog.require_privilege(work.context.role, table.oid, Privilege::Truncate),
            _ => Ok(()),
        };
        let table = match work.lock_relation_if(&name, TableLockMode::AccessExclusive, may_truncate)? {
            Some(Relation::Table(table)) if table.materialized.is_none() => table,
            Some(Relation::System(view)) => return Err(system_relation(view.name)),
            Some(other) => {
                let message = format!("\"{}\" is not a table", other.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            None => return Err(undefined_relation(&name)),
        };
        if target.only && table.is_partitioned() {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table")
                .with_hint("Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly."));
        }
        let descendants = match target.only {
            true => Vec::new(),
            false => work.lock_descendants(table.oid, TableLockMode::AccessExclusive)?,
        };
        for oid in std::iter::once(table.oid).chain(descendants) {
            if !tables.contains(&oid) {
                tables.push(oid);
            }
        }
    }
    // A subscription checks no foreign keys, and leaves out a table whose initial copy is newer than the TRUNCATE.
    if !work.context.eval.caller()?.is_applying_change() {
        add_referencing(work, &mut tables, statement.cascade)?;
    }
    let before_triggers = Arc::clone(&work.catalog);
    work.fire_truncate_triggers(&tables, TriggerTiming::Before)?;
    require_same_tables(&tables, &before_triggers, &work.catalog)?;
    work.capture_truncate(&tables, statement)?;
    for &oid in &tables {
        let table =
            work.catalog.table(oid).cloned().ok_or_else(|| SqlError::internal("a locked table no longer exists"))?;
        work.require_unused(&table, "TRUNCATE")?;
        let mut emptied = work.with_new_trees(&table)?;
        emptied.truncations += 1;
        emptied.has_opaque_keys = false;
        if let Some(ledger) = emptied.ledger {
            work.context.transaction.drop_tree(ledger)?;
            emptied.ledger = Some(work.context.transaction.create_tree()?);
        }
        work.put_table(emptied)?;
        if !table.is_partitioned() {
            crate::maintenance::analyze::note_truncation(work, oid)?;
        }
        if statement.restart_identity {
            let owned = work.lock_owned_sequences(table.oid)?;
            owned.iter().try_for_each(|sequence| work.restart_sequence(sequence, sequence.start))?;
        }
    }
    work.fire_truncate_triggers(&tables, TriggerTiming::After)
}

/// Fails with 55006 if a trigger has dropped one of the tables, or has changed its descendants. The statement would empty the wrong tables.
fn require_same_tables(tables: &[Oid], before: &Catalog, after: &Catalog) -> Result<()> {
    for table in tables.iter().filter_map(|oid| before.table(*oid)) {
        let descendants =
            |catalog: &Catalog| Vec::from_iter(catalog.descendants(table.oid).into_iter().map(|below| below.oid));
        if after.table(table.oid).is_none() || descendants(before) != descendants(after) {
            let message = format!("cannot change \"{}\" because it is being truncated", table.name);
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
    }
    Ok(())
}

/// Gives new trees to an empty table, so that it can be loaded in bulk. The caller has locked out its writers, and must lock out its
/// readers before it commits.
pub fn refill(table: Oid, context: &DdlContext<'_>) -> Result<()> {
    in_statement(context, |work| {
        let old = super::alter_table::table_of(work, table)?;
        let renewed = work.with_new_trees(&old)?;
        work.put_table(renewed)
    })
}

/// Handles the tables that reference the truncated tables, and that must therefore be truncated with them.
fn add_referencing(work: &mut DdlTransaction<'_>, tables: &mut Vec<Oid>, cascade: bool) -> Result<()> {
    let mut at = 0;
    while let Some(table) = tables.get(at).copied() {
        at += 1;
        let keys = work.catalog.table(table).into_iter().flat_map(|table| work.catalog.references_into(table));
        // A key that is not enforced does not prevent the statement. As in PostgreSQL, CASCADE still follows it.
        let keys = keys.filter(|(_, key)| cascade || !key.not_enforced);
        let children: Vec<Oid> = keys
            .flat_map(|(child, key)| {
                std::iter::once(child.oid)
                    .chain(work.catalog.parts_of(child.oid, key.oid).into_iter().map(|(partition, _)| partition))
            })
            .collect();
        for child in children {
            if tables.contains(&child) {
                continue;
            }
            let name = work.catalog.table(child).map_or(String::new(), |child| child.name.clone());
            if !cascade {
                let parent = work.catalog.table(table).map_or(String::new(), |table| table.name.clone());
                let message = "cannot truncate a table referenced in a foreign key constraint";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_detail(format!("Table \"{name}\" references \"{parent}\"."))
                    .with_hint(format!("Truncate table \"{name}\" at the same time, or use TRUNCATE ... CASCADE.")));
            }
            work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("truncate cascades to table \"{name}\""));
            work.catalog.require_privilege(work.context.role, child, Privilege::Truncate)?;
            work.lock(child, TableLockMode::AccessExclusive)?;
            work.refresh()?;
            tables.push(child);
        }
    }
    Ok(())
}

impl DdlTransaction<'_> {
    /// Returns a copy of the table's descriptor with new, empty B+trees. The old trees are dropped when the transaction
    /// commits.
    pub fn with_new_trees(&self, table: &Table) -> Result<Table> {
        let mut table = self.with_new_row_trees(table)?;
        if let Some(tree) = table.out_of_line.take() {
            self.context.transaction.drop_tree(tree)?;
        }
        self.prepare_storage(&mut table)?;
        Ok(table)
    }

    /// Resolves the storage layouts of a table's column types. It also creates the B+tree for out-of-line values, if a
    /// column may need it and none exists.
    pub fn prepare_storage(&self, table: &mut Table) -> Result<()> {
        self.resolve_shapes(table)?;
        if table.out_of_line.is_none() && table.columns.iter().any(Column::may_be_long) {
            table.out_of_line = Some(self.create_tree_in(table.oid)?);
        }
        Ok(())
    }

    /// Gives a table new empty trees like [`DdlTransaction::with_new_trees`], but keeps the tree of long values,
    /// because the rows will be the same.
    pub fn with_new_row_trees(&self, table: &Table) -> Result<Table> {
        let transaction = self.context.transaction;
        let mut table = table.clone();
        transaction.drop_tree(table.tree)?;
        table.tree = self.create_tree_in(table.oid)?;
        for index in &mut table.indexes {
            transaction.drop_tree(index.tree())?;
            *index = Arc::new(Index { tree: self.create_tree_in(table.oid)?.0.0, ..Index::clone(index) });
        }
        self.provide_order_index(&mut table)?;
        Ok(table)
    }

    /// Lets a sequence begin anew at `value`, if the transaction commits.
    pub fn restart_sequence(&mut self, sequence: &Sequence, value: i64) -> Result<()> {
        self.lock(sequence.oid, TableLockMode::AccessExclusive)?;
        self.move_sequence(sequence, SequencePosition { last_value: value, is_called: false })
    }

    /// Makes a sequence continue from `position` if the transaction commits. The position is stored in a different row
    /// for that purpose.
    pub fn move_sequence(&mut self, sequence: &Sequence, position: SequencePosition) -> Result<()> {
        let state = match self.is_temporary(sequence.schema) {
            true => u64::from(self.allocate_oid_in(sequence.oid)?),
            false => self.require_primary().and_then(|()| self.new_sequence_state(None))?,
        };
        let moved = Sequence { state, ..sequence.clone() };
        if self.is_temporary(sequence.schema) {
            self.context.changes.lock().temporary().sequences.prepare(&moved, position);
            return self.put(Object::Sequence(moved));
        }
        let store = self.context.manager.store();
        self.context.manager.sequences().prepare(&**store, self.catalog.counters(), &moved, position)?;
        let key = alluvium_catalog::relations::sequence::key(sequence);
        self.statement().delete(self.catalog.counters(), &key)?;
        self.put(Object::Sequence(moved))
    }
}
