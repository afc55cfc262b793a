//! `ADD CONSTRAINT … USING INDEX`: turns an index into a constraint.

use std::sync::Arc;

use super::constraint::{ConstraintKind, NewConstraint};
use super::syntax::Words;
use super::work::{QualifiedName, Work, qualified};
use crate::catalog::{Deferral, Index, Relation, Table, class};
use crate::error::{Result, SqlError, SqlState};
use crate::store::TableLockMode;

/// `ADD [ CONSTRAINT name ] { UNIQUE | PRIMARY KEY } USING INDEX index`, behind ADD.
pub(super) fn add(work: &mut Work<'_>, name: &QualifiedName, words: &mut Words) -> Result<()> {
    let given = if words.take(&["constraint"]) { Some(words.name()?) } else { None };
    let primary = !words.take(&["unique"]);
    if primary {
        words.expect(&["primary", "key"])?;
    }
    words.expect(&["using", "index"])?;
    let index_name = qualified(&words.qualified()?, work)?;
    if words.peek("deferrable") || words.peek("initially") {
        return Err(SqlError::unsupported("a deferrable constraint USING INDEX"));
    }
    words.take(&["not", "deferrable"]);
    words.expect_end()?;
    let old = work.lock_table(name, TableLockMode::AccessExclusive)?;
    let schema = work.catalog.schema_name(old.schema).map(str::to_owned);
    let found = work.find(&QualifiedName { schema: index_name.schema.clone().or(schema), ..index_name.clone() })?;
    let index = match found {
        Some(Relation::Index(found)) if found.table.oid == old.oid => found.index,
        Some(Relation::Index(found)) => {
            let message = format!("index \"{}\" does not belong to table \"{}\"", found.name(), old.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        _ => None,
    };
    let Some(index) = index else {
        let message = format!("index \"{}\" does not exist", index_name.name);
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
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
    let constraint = given.unwrap_or_else(|| index.name.clone());
    if constraint != index.name {
        let message = format!(
            "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{}\" to \"{constraint}\"",
            index.name
        );
        work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
    }
    let mut table = Table::clone(&old);
    if primary {
        // The rows are stored by a primary key: the index has nothing to add.
        let columns = index.columns.iter().map(|column| old.columns[column.column].name.clone()).collect();
        work.context.transaction.drop_tree(index.tree())?;
        work.delete_comments(class::RELATION, index.oid)?;
        table.indexes.retain(|other| other.oid != index.oid);
        work.put_table(table.clone())?;
        let kind = ConstraintKind::PrimaryKey(columns, Deferral::Never);
        work.add_constraint(&Arc::new(table), NewConstraint { name: Some(constraint), kind }, false)?;
        let mut table = Table::clone(&*super::alter_table::table_of(work, old.oid)?);
        table.primary_key.iter_mut().for_each(|key| key.include.clone_from(&index.include));
        return work.put_table(table);
    }
    if constraint != index.name {
        work.index_name(&old, Some(constraint.clone()), &[], "")?;
    }
    let constraint_oid = work.allocate_oid()?;
    for found in table.indexes.iter_mut().filter(|found| found.oid == index.oid) {
        *found = Arc::new(Index { name: constraint.clone(), constraint: true, constraint_oid, ..Index::clone(found) });
    }
    work.put_table(table)
}
