//! Temporary objects: their schema, OIDs and trees, DDL on replicas, ON COMMIT actions, and their removal.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Oid, OnCommit, Privilege, Schema, TEMPORARY_SCHEMA_PREFIX, Table};
use alluvium_storage::TreeId;
use alluvium_syntax::ast::{Ddl, ObjectKind, OnCommit as Written, ReindexScope};

use crate::drop::Target;
use crate::transaction::{DdlTransaction, QualifiedName};
use crate::{DdlContext, in_statement};

/// The message of [`DdlTransaction::require_primary`]. Clients get one that names their statement.
pub(crate) const NEEDS_PRIMARY: &str = "cannot change a permanent object on a read replica";

/// Whether a DDL statement works only on temporary objects or on permanent ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    #[default]
    Unknown,
    /// The statement works only on temporary objects.
    Temporary,
    Permanent,
}

/// Returns whether a statement might affect only temporary objects, so that a replica may start it. The statement still
/// fails at its first change to a permanent object.
pub(crate) fn may_be_temporary(statement: &Ddl) -> bool {
    match statement {
        Ddl::CreateTable(_)
        | Ddl::CreateTableAs(_)
        | Ddl::CreateView(_)
        | Ddl::CreateIndex(_)
        | Ddl::CreateSequence(_) => true,
        Ddl::CreateType(_) | Ddl::CreateDomain(_) | Ddl::AlterType(_) | Ddl::AlterDomain(_) => true,
        Ddl::CreateRoutine(_) | Ddl::AlterRoutine(_) | Ddl::CreateAggregate(_) | Ddl::CreateCast(_) => true,
        Ddl::CreateOperator(_) | Ddl::AlterOperator(_) | Ddl::CreatePolicy(_) | Ddl::AlterPolicy(_) => true,
        Ddl::CreateTrigger(_) | Ddl::CreateStatistics(_) | Ddl::AlterTable(_) | Ddl::Truncate(_) => true,
        Ddl::Drop(_) | Ddl::Grant(_) | Ddl::Comment(_) | Ddl::Vacuum(_) => true,
        Ddl::AlterObject(alter) => !matches!(alter.kind, ObjectKind::Database | ObjectKind::Role),
        Ddl::Cluster(cluster) => cluster.table.is_some(),
        Ddl::Reindex(reindex) => matches!(reindex.scope, ReindexScope::Index | ReindexScope::Table),
        _ => false,
    }
}

/// Fails with 0A000 if a table that keeps its rows refers to a table that every commit empties.
fn require_no_lasting_references(work: &DdlTransaction<'_>, emptied: &Table) -> Result<()> {
    for (child, _) in work.catalog.references_into(emptied) {
        if !work.context.temporary.on_commit().iter().any(|(oid, _)| *oid == child.oid) {
            let detail = format!(
                "Table \"{}\" references \"{}\", but they do not have the same ON COMMIT setting.",
                child.name, emptied.name
            );
            let message = "unsupported ON COMMIT and foreign key combination";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
    }
    Ok(())
}

/// Before a commit: empties tables ON COMMIT DELETE ROWS and drops those ON COMMIT DROP.
pub fn run_on_commit(context: &DdlContext<'_>) -> Result<()> {
    in_statement(context, |work| {
        let mut dropped = Vec::new();
        let mut gone = Vec::new();
        for (oid, action) in context.temporary.on_commit() {
            let Some(table) = work.catalog.table(oid).cloned() else {
                gone.push(oid);
                continue;
            };
            if matches!(action, OnCommit::DeleteRows) {
                require_no_lasting_references(work, &table)?;
            }
            match action {
                OnCommit::Drop => dropped.push(Target::Table(oid)),
                OnCommit::DeleteRows if work.is_empty(&table)? => {}
                OnCommit::DeleteRows => {
                    let emptied = work.with_new_trees(&table)?;
                    work.put_table(emptied)?;
                }
            }
        }
        context.temporary.forget(|oid| gone.contains(&oid));
        if dropped.is_empty() { Ok(()) } else { work.drop_targets(dropped, true) }
    })
}

/// Drops a temporary schema with everything in it.
pub fn drop_temporary_schema(context: &DdlContext<'_>, schema: &str) -> Result<()> {
    let notices = context.notices.lock().len();
    let dropped = in_statement(context, |work| match work.catalog.schema_oid(schema) {
        Some(oid) => work.drop_targets(vec![Target::Schema(oid)], true),
        None => Ok(()),
    });
    // What goes with the schema was not asked for by name.
    context.notices.lock().truncate(notices);
    dropped
}

/// 0A000 for SET SCHEMA with a temporary schema.
pub(crate) fn cannot_move() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot move objects into or out of temporary schemas")
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

impl DdlTransaction<'_> {
    /// Whether a schema is a session's temporary one.
    pub fn is_temporary(&self, schema: Oid) -> bool {
        self.catalog.is_temporary(schema)
    }

    pub fn is_on_replica(&self) -> bool {
        self.context.manager.store().is_standby()
    }

    /// Fails with 25006 if the server is a read replica.
    pub fn require_primary(&self) -> Result<()> {
        if self.is_on_replica() {
            Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, NEEDS_PRIMARY))
        } else {
            Ok(())
        }
    }

    /// Records that the statement works on the object or schema `oid`, to track whether it affects only temporary
    /// objects.
    pub fn note_target(&self, oid: Oid) {
        let reach = if is_temporary_oid(oid) { Reach::Temporary } else { Reach::Permanent };
        self.reach.set(self.reach.get().max(reach));
    }

    /// An OID for an object in a schema, or for a part of an object. It is temporary if `container` is.
    pub fn allocate_oid_in(&self, container: Oid) -> Result<Oid> {
        if is_temporary_oid(container) { self.allocate_temporary_oid() } else { self.allocate_oid() }
    }

    fn allocate_temporary_oid(&self) -> Result<Oid> {
        self.context
            .changes
            .lock()
            .temporary()
            .allocate_oid(self.context.manager.temporary(), self.context.session_role)
    }

    /// A tree for a table, or for a new table in a schema. It is temporary if `container` is.
    pub fn create_tree_in(&self, container: Oid) -> Result<TreeId> {
        let transaction = self.context.transaction;
        if is_temporary_oid(container) { transaction.create_temporary_tree() } else { transaction.create_tree() }
    }

    /// Rejects an object that is not allowed in the session's catalog of temporary objects.
    pub fn check_temporary(&self, object: &Object) -> Result<()> {
        match object {
            Object::Schema(schema) if schema.name != self.context.temporary.schema() => {
                Err(SqlError::unsupported("renaming a temporary schema"))
            }
            // Its pages would never be freed.
            Object::Table(table) if !table.trees().all(TreeId::is_temporary) => {
                Err(SqlError::internal("a temporary table has a permanent tree"))
            }
            _ => Ok(()),
        }
    }

    /// OID of the session's temporary schema, which is created when it is first needed.
    pub fn temporary_schema(&mut self) -> Result<Oid> {
        self.context.eval.session()?.require_unrestricted("create temporary table")?;
        let temporary = self.context.temporary;
        let database = self.catalog.database(self.context.database).cloned();
        let database = database.ok_or_else(|| SqlError::internal("the current database no longer exists"))?;
        if !self.catalog.has_database_privilege(self.context.role, &database, Privilege::Temporary) {
            let message = format!("permission denied to create temporary tables in database \"{}\"", database.name);
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        temporary.set_used();
        if let Some(oid) = self.catalog.schema_oid(temporary.schema()) {
            return Ok(oid);
        }
        let oid = self.allocate_temporary_oid()?;
        self.put(Object::Schema(Schema::temporary(oid, temporary.schema())))?;
        Ok(oid)
    }

    /// The schema that a new relation goes to; `temporary`: it was written as CREATE TEMPORARY.
    pub fn relation_schema(&mut self, name: &QualifiedName, temporary: bool) -> Result<Oid> {
        let own = self.context.temporary.schema();
        let named = name.schema.as_deref().map(|schema| schema == "pg_temp" || schema == own);
        match (temporary, named) {
            (true, Some(false)) => Err(invalid("cannot create temporary relation in non-temporary schema")),
            (true, _) | (false, Some(true)) => self.temporary_schema(),
            (false, None) if self.creates_in_temporary_schema() => self.temporary_schema(),
            (false, _) => match name.schema.as_deref() {
                Some(schema) if schema.starts_with(TEMPORARY_SCHEMA_PREFIX) => {
                    Err(invalid("cannot create relations in temporary schemas of other sessions"))
                }
                _ => self.require_primary().and_then(|()| self.creation_schema(name)),
            },
        }
    }

    /// Whether the search path names `pg_temp` before any schema that exists.
    fn creates_in_temporary_schema(&self) -> bool {
        let own = self.context.temporary.schema();
        let mut path = self.context.search_path.iter().map(String::as_str);
        self.context.path_names_temporary
            && path.find(|name| *name == own || self.catalog.schema_oid(name).is_some()) == Some(own)
    }

    /// Keeps the ON COMMIT clause of a new table.
    pub fn keep_on_commit(&self, table: &Table, written: Option<Written>) -> Result<()> {
        let Some(written) = written else { return Ok(()) };
        if !self.is_temporary(table.schema) {
            return Err(invalid("ON COMMIT can only be used on temporary tables"));
        }
        match written {
            Written::DeleteRows => self.context.temporary.add_on_commit(table.oid, OnCommit::DeleteRows),
            Written::Drop => self.context.temporary.add_on_commit(table.oid, OnCommit::Drop),
            Written::PreserveRows => {}
        }
        Ok(())
    }

    /// Rejects a foreign key between a permanent and a temporary table, in either direction, or from a logged table to
    /// an unlogged one.
    pub fn require_same_persistence(&self, table: &Table, parent: &Arc<Table>) -> Result<()> {
        let is_less_durable = parent.marks.is_unlogged && !table.marks.is_unlogged;
        match (self.is_temporary(table.schema), self.is_temporary(parent.schema)) {
            (true, false) => Err(invalid("constraints on temporary tables may reference only temporary tables")),
            (false, is_temporary) if is_temporary || is_less_durable => {
                Err(invalid("constraints on permanent tables may reference only permanent tables"))
            }
            _ => Ok(()),
        }
    }
}
