//! `ADD CONSTRAINT … USING INDEX`: turns an index into a constraint.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Index, Oid, Relation, Table};
use alluvium_syntax::ast::Constraint;

use super::constraint::{ConstraintKind, NewConstraint, NewKey, deferral, refuse_second_primary_key};
use crate::tables::alter_table::table_of;
use crate::transaction::{DdlTransaction, QualifiedName};

/// `ADD [ CONSTRAINT name ] { UNIQUE | PRIMARY KEY } USING INDEX index`, on a locked table.
pub(crate) fn add(
    work: &mut DdlTransaction<'_>,
    old: Arc<Table>,
    written: &Constraint,
    primary: bool,
    index_name: &str,
) -> Result<()> {
    let schema = work.catalog.schema_name(old.schema).map(str::to_owned);
    let found = work.find(&QualifiedName { schema, name: index_name.to_owned() })?;
    let index = match found {
        Some(Relation::Index(found)) if found.table.oid == old.oid => found.index,
        Some(Relation::Index(found)) => {
            let message = format!("index \"{}\" does not belong to table \"{}\"", found.name(), old.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        _ => None,
    };
    let Some(index) = index else {
        let message = format!("index \"{index_name}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    if !index.valid {
        let message = format!("index \"{}\" is not valid", index.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let refused = match () {
        () if index.constraint => Some("is already associated with a constraint"),
        () if !index.unique => Some("is not a unique index"),
        () if !index.expressions.is_empty() => Some("contains expressions"),
        () if index.predicate.is_some() => Some("is a partial index"),
        () => None,
    };
    if let Some(reason) = refused {
        let message = format!("index \"{}\" {reason}", index.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    require_default_keys(&index, primary)?;
    let constraint = written.name.as_ref().map_or(&index.name, |name| &name.name).clone();
    if constraint != index.name {
        let message = format!(
            "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{}\" to \"{constraint}\"",
            index.name
        );
        work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
    }
    let mut table = Table::clone(&old);
    let deferral = deferral(&written.attributes);
    if deferral.is_deferrable() && (old.attached_to(index.oid).is_some() || work.is_referenced_index(index.oid)) {
        // Both rely on a key that holds at all times.
        return Err(SqlError::unsupported(
            "a deferrable constraint USING an index that a foreign key or a partitioned index needs",
        ));
    }
    if primary {
        refuse_second_primary_key(&old)?;
    }
    if deferral.is_deferrable() || primary && work.is_new_or_empty(&old)? {
        // The index is replaced: the entries of a deferrable key have another form, and a new table is stored by its key.
        let name = |at: &usize| old.columns[*at].name.clone();
        let columns = index.columns.iter().map(|column| name(&column.column)).collect();
        let key = NewKey {
            without_overlaps: false,
            columns,
            include: index.include.iter().map(name).collect(),
            deferral,
            nulls_not_distinct: index.nulls_not_distinct && !primary,
            options: index.options.clone(),
        };
        work.context.transaction.drop_tree(index.tree())?;
        table.indexes.retain(|other| other.oid != index.oid);
        work.put_table(table.clone())?;
        let kind = if primary { ConstraintKind::PrimaryKey(key) } else { ConstraintKind::Unique(key) };
        let constraint = NewConstraint { name: Some(constraint), kind };
        work.add_constraint(&Arc::new(table), constraint, false)?;
        let mut table = Table::clone(&*table_of(work, old.oid)?);
        take_place(&mut table, &old, index.oid);
        return work.put_table(table);
    }
    if constraint != index.name {
        work.index_name(&old, Some(constraint.clone()), &[], "")?;
    }
    let constraint_oid = work.allocate_oid_in(old.oid)?;
    for found in table.indexes.iter_mut().filter(|found| found.oid == index.oid) {
        *found = Arc::new(Index {
            name: constraint.clone(),
            constraint: true,
            constraint_oid,
            primary,
            ..Index::clone(found)
        });
    }
    if primary {
        work.add_key_not_nulls(&old, &mut table)?;
    }
    work.put_table(table)
}

/// Refuses an index that compares values in another way than a constraint on its columns would. The constraint could accept rows that
/// the index has refused, at once or after a dump and a restore.
fn require_default_keys(index: &Index, primary: bool) -> Result<()> {
    for (position, column) in index.columns.iter().enumerate() {
        let has_class = index.classes.iter().any(|(at, _)| *at == position);
        let has_collation = index.collations.iter().any(|(at, _)| *at == position);
        if column.descending || column.nulls_first || has_class || has_collation {
            let number = position + 1;
            let message =
                format!("index \"{}\" column number {number} does not have default sorting behavior", index.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_detail("Cannot create a primary key or unique constraint using such an index."));
        }
    }
    if primary && index.nulls_not_distinct {
        let message = "primary keys cannot use NULLS NOT DISTINCT indexes";
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}

/// Makes the newly added key of `table` take over the OID and position of the index of `old` that it replaces. Foreign
/// keys, comments and the replica identity refer to that OID. The position determines the order in which a row's keys
/// are locked.
fn take_place(table: &mut Table, old: &Table, index: Oid) {
    if let Some(key) = table.primary_key.as_mut().filter(|_| old.primary_key.is_none()) {
        key.oid = index;
        return;
    }
    let added = table.indexes.pop().expect("any other key has an index");
    let position = old.indexes.iter().position(|own| own.oid == index).expect("the index is one of the table's");
    table.indexes.insert(position, Arc::new(Index { oid: index, ..Index::clone(&added) }));
}
