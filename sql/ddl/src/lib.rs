//! DDL: statements that change the catalog, inside the caller's transaction.
//!
//! [`execute`] begins the store's statements itself, since some commands need several. An error leaves
//! the transaction and [`CatalogChanges`] as they were before. Locks come first: names and tables are locked,
//! then the catalog is read again, then things are decided.
//!
//! # Invariants
//!
//! - A column of a row type holds a copy of that type's attributes, so that rows are decoded without the catalog. Every
//!   write of a descriptor brings these copies up to date, under exclusive locks on their tables
//!   (`sql/ddl/src/types/row_type.rs`).
//! - A materialized view is a table with a stored query. REFRESH replaces its trees; CONCURRENTLY changes only the rows
//!   that differ.
//! - A copy of a template database has the template's OIDs, and new trees and sequence states
//!   (`sql/ddl/src/databases/template.rs`). An OID therefore identifies an object only within its database, and table locks take
//!   their key from `Catalog::lock_key`.
//! - An action of a schema change submits its work on existing rows, and may be run more than once (`sql/ddl/src/online/mod.rs`).
//! - Online work fills provisional trees. The tree of pending frees lists them until the catalog does, so a failure leaves nothing.
//!   Only CREATE INDEX CONCURRENTLY can leave an invalid index, if overlapping writers had to take it over
//!   (`sql/ddl/src/indexes/handover.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

use alluvium_planner::{binder, plan};

mod catalog_update;
mod comment;
mod constraints;
mod databases;
mod drop;
mod indexes;
mod online;
mod replication;
mod routines;
mod security;
mod tables;
pub mod testing;
mod types;
mod views;

mod expression;
mod maintenance;
mod nesting;
mod own_options;
mod sequence;
mod standalone;
#[cfg(test)]
mod tests;
mod text_search;
mod trigger;

mod transaction;

use std::cell::RefCell;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Transaction;
use alluvium_catalog::{
    CatalogChanges, CatalogManager, EventTrigger, Oid, Publication, Subscription, TemporaryObjects,
};
use alluvium_executor::table::RowIds;
use alluvium_executor::{OperatorMemory, StatementRunner};
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::ast::{self, AlterObject, Ddl, ObjectAddress, ObjectKind};
use alluvium_types::functions::EvalContext;
use parking_lot::Mutex;

pub use self::catalog_update::{WritableColumn, update_catalog};
pub use self::databases::extension_members::mark_extension_configuration;
pub use self::databases::stored_extension::files::{remove_extension_file, store_extension_file};
pub use self::drop::temporary::repair_temporary_objects;
pub use self::indexes::hypothetical::define_hypothetical_index;
pub use self::indexes::key_order::{OrderRepair, repair_order_index};
pub use self::indexes::purge::{Purged, purge_index};
pub use self::indexes::vector_steps::{count_pending, run_vector_step, settle_temporary_index};
pub use self::maintenance::automatic::{Gathered, gather_statistics, lacks_statistics, store_statistics};
pub use self::maintenance::fingerprint::{estimate_changed_share, estimate_rows};
pub use self::maintenance::forbidden_in_block;
pub use self::maintenance::restore::change_statistics;
pub use self::nesting::Nesting;
pub use self::online::describe::{PassSummary, SchemaChange, describe_change};
pub use self::replication::statements::is_replicable;
pub use self::replication::subscription::{SubscriptionSteps, update_subscription};
pub use self::security::large_object::provide_large_objects;
pub use self::tables::ledger::create_ledger;
pub use self::tables::temporary::{drop_temporary_schema, run_on_commit};
pub use self::tables::truncate::refill;
use self::transaction::DdlTransaction;
use self::trigger::event::commands::dispatch_and_collect;
pub use self::trigger::event::journal::DdlEffects;
use self::trigger::event::journal::Journal;
pub use self::trigger::event::tags::fires_event_triggers;

/// The number of times that a statement is run, if the functions or types that it may use keep changing beside it.
const MAX_RUNS: u32 = 3;

/// A command tag, such as `CREATE TABLE` or `SELECT 3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandTag(pub String);

pub struct DdlContext<'a> {
    pub transaction: &'a Arc<dyn Transaction>,
    /// Tables that open statements of the session read.
    pub tables_in_use: &'a [Oid],
    /// The limits for the statements that the functions of this DDL run.
    pub nesting: &'a Nesting,
    /// Runs nested statements; `None` without a session.
    pub runner: Option<&'a Arc<dyn StatementRunner>>,
    /// The store's catalog.
    pub manager: &'a CatalogManager,
    pub changes: &'a Mutex<CatalogChanges>,
    /// The session's database.
    pub database: Oid,
    /// The role against which privileges are checked.
    pub role: Oid,
    /// The role that owns new objects, and that the session runs functions as (`current_user`). It differs from `role` only while a
    /// superuser restores the definitions of another role.
    pub creator: Oid,
    /// The role that the session belongs to (`session_user`).
    pub session_role: Oid,
    /// Effective search path, `$user` resolved. New objects go to its first existing schema.
    pub search_path: &'a [String],
    /// Whether `search_path` names `pg_temp`. Otherwise the temporary schema is in the path only for lookups.
    pub path_names_temporary: bool,
    /// The session's temporary objects.
    pub temporary: &'a TemporaryObjects,
    /// The context for evaluating expressions.
    pub eval: &'a Arc<EvalContext>,
    /// Memory for sorts before they go to disk.
    pub work_mem_bytes: usize,
    pub operator_memory: &'a Arc<OperatorMemory>,
    /// The temporary files of the session, and their bound.
    pub spill_space: Arc<SpillSpace>,
    /// The allocator of row ids for tables without a primary key.
    pub row_ids: &'a Arc<RowIds>,
    /// The collected notices, which are sent before the command tag.
    pub notices: &'a Mutex<Vec<Notice>>,
    /// Fills bytes at random: salts of password verifiers, and secrets of tables.
    pub random: &'a (dyn Fn(&mut [u8]) + Send + Sync),
}

/// A NOTICE or WARNING.
#[derive(Clone, Debug)]
pub struct Notice {
    /// WARNING rather than NOTICE.
    pub warning: bool,
    /// The fields of the notice. The SQLSTATE is 00000 if no better code applies.
    pub error: SqlError,
}

/// Runs a DDL statement.
pub fn execute(statement: &Ddl, context: &DdlContext<'_>) -> Result<CommandTag> {
    execute_with(statement, "", None, context)
}

/// Runs a DDL statement like [`execute`], with the source text for error positions and the variables of a routine. Only
/// the query of CREATE TABLE AS sees the variables.
pub fn execute_with(
    statement: &Ddl,
    source: &str,
    variables: Option<binder::VariableValues<'_>>,
    context: &DdlContext<'_>,
) -> Result<CommandTag> {
    run(statement, source, variables, None, context)
}

/// Runs a DDL statement like [`execute_with`], and returns the effects that event triggers can read.
pub fn execute_journaled(
    statement: &Ddl,
    source: &str,
    variables: Option<binder::VariableValues<'_>>,
    context: &DdlContext<'_>,
) -> Result<(CommandTag, DdlEffects)> {
    let journal = RefCell::new(Journal::new(statement));
    let tag = run(statement, source, variables, Some(&journal), context)?;
    Ok((tag, journal.into_inner().finish(statement)))
}

fn run(
    statement: &Ddl,
    source: &str,
    variables: Option<binder::VariableValues<'_>>,
    journal: Option<&RefCell<Journal>>,
    context: &DdlContext<'_>,
) -> Result<CommandTag> {
    let read_only = || read_only_error(statement);
    let runs_read_only = match context.manager.store().is_standby() {
        true => tables::temporary::may_be_temporary(statement),
        false => maintenance::is_plain_vacuum(statement),
    };
    if context.transaction.options().read_only && (context.transaction.reads_history() || !runs_read_only) {
        return Err(read_only());
    }
    // PostgreSQL gives no positions in ALTER DOMAIN.
    let source = if matches!(statement, Ddl::AlterDomain(_)) { "" } else { source };
    let variables = variables.filter(|_| matches!(statement, Ddl::CreateTableAs(create) if !create.materialized));
    let attempt = |work: &mut DdlTransaction<'_>| {
        let context = work.context;
        let catalog = work.catalog.clone();
        let step = work.step;
        let mut inner = DdlTransaction {
            context,
            initial_catalog: catalog.clone(),
            catalog,
            step,
            variables,
            source,
            journal,
            reach: Default::default(),
            outcome: Default::default(),
            owner_search_path: None,
            deferred_rechecks: None,
            tables_with_virtual_columns: Vec::new(),
            requests: Default::default(),
            has_fixed_snapshot: false,
        };
        let tag = inner.run_statement(statement)?;
        inner.lock_published_tables(statement, &work.catalog)?;
        inner.capture_statement(statement, &work.catalog)?;
        inner.protect_other_sessions(statement, &work.catalog).map(|()| tag)
    };
    // A statement that commits parts of its work cannot be undone. But REINDEX may repeat those parts, and CREATE INDEX commits none
    // if it blocks.
    let may_repeat =
        forbidden_in_block(statement).is_none() || matches!(statement, Ddl::Reindex(_) | Ddl::CreateIndex(_));
    let mut runs_left = if may_repeat { MAX_RUNS } else { 1 };
    let notices = context.notices.lock().len();
    loop {
        runs_left -= 1;
        match in_statement(context, attempt) {
            Err(error) if runs_left > 0 && online::premises::have_changed(&error) => {
                context.notices.lock().truncate(notices);
                journal.into_iter().for_each(|journal| journal.borrow_mut().clear());
            }
            Err(error) if error.fields().message == tables::temporary::NEEDS_PRIMARY => return Err(read_only()),
            outcome => return outcome,
        }
    }
}

fn read_only_error(statement: &Ddl) -> SqlError {
    let message = format!("cannot execute {} in a read-only transaction", statement.tag());
    SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message)
}

/// The WHERE clause of COPY FROM, over a row of the table. Generated columns have no value yet.
pub fn bind_copy_filter(
    filter: &ast::Expr,
    table: &alluvium_catalog::Table,
    context: &DdlContext<'_>,
) -> Result<plan::Expr> {
    in_statement(context, |work| {
        let definition = work.redefine_condition(filter, table, "WHERE")?;
        if definition.columns().any(|at| table.columns[at].generated.is_some()) {
            let message = "generated columns are not supported in COPY FROM WHERE conditions";
            return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        work.bind_condition(&definition, table, "WHERE")
    })
}

/// Runs DDL as one statement: on an error, transaction and changes are as they were before.
fn in_statement<T>(context: &DdlContext<'_>, run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>) -> Result<T> {
    let transaction = context.transaction;
    let mark = context.changes.lock().mark();
    let savepoint = transaction.savepoint();
    let result = transaction.begin_statement().and_then(|statement| {
        let step = transaction::Step::new(Some(statement));
        let result = run(&mut DdlTransaction::new(context, &step)?)?;
        step.into_inner().expect("every step has begun").finish();
        Ok(result)
    });
    if result.is_err() {
        transaction.rollback_to(savepoint);
        context.changes.lock().rollback_to(mark);
    }
    transaction.release(savepoint);
    result
}

fn dispatch(statement: &Ddl, work: &mut DdlTransaction<'_>) -> Result<CommandTag> {
    match statement {
        Ddl::CreateTableAs(create) => {
            let run =
                if create.materialized { views::materialized_view::create } else { tables::create_table_as::create };
            return Ok(CommandTag(run(work, create)?.map_or_else(|| statement.tag(), |rows| format!("SELECT {rows}"))));
        }
        Ddl::CreateTable(create) => tables::create_table::create(work, create),
        Ddl::CreateView(create) => views::view::create(work, create),
        Ddl::CreateIndex(create) => indexes::index::create(work, create),
        Ddl::CreateSequence(create) => sequence::create(work, create),
        Ddl::CreateSchema(create) => databases::schema::create(work, create),
        Ddl::CreateDatabase(create) => databases::database::create(work, create),
        Ddl::CreateRole(create) => security::role::create(work, create),
        Ddl::CreateType(create) => types::custom_type::create(work, create),
        Ddl::CreateDomain(create) => types::domain::create(work, create),
        Ddl::CreateAggregate(create) => routines::aggregate::create(work, create),
        Ddl::CreateOperator(create) => routines::operator::create(work, create),
        Ddl::AlterOperator(alter) => routines::operator::set_estimators(work, alter),
        Ddl::CreateCast(create) => routines::cast::create(work, create),
        Ddl::CreateRoutine(create) => routines::function::create(work, create),
        Ddl::AlterRoutine(alter) => routines::function::alter(work, alter),
        Ddl::CreateExtension(create) => databases::extension::create(work, create),
        Ddl::AlterExtension(alter) => databases::extension::alter(work, alter),
        Ddl::CreateTextSearch(create) => text_search::create(work, create),
        Ddl::AlterTextSearch(alter) => text_search::alter(work, alter),
        Ddl::AlterTable(alter) => tables::alter_table::alter(work, alter),
        Ddl::AlterType(alter) => types::custom_type::alter_definition(work, alter),
        Ddl::AlterDomain(alter) => types::domain::alter(work, alter),
        Ddl::AlterDatabase(alter) => databases::database::alter(work, alter),
        Ddl::AlterSystem(clause) => databases::system::alter(work, clause),
        Ddl::AlterRole(alter) => security::role::alter(work, alter),
        Ddl::AlterObject(alter) if alter.kind == ObjectKind::Policy => security::policy::rename(work, alter),
        Ddl::AlterObject(alter) if alter.kind == ObjectKind::Trigger => trigger::rename(work, alter),
        Ddl::AlterObject(alter) if alter.kind == ObjectKind::Statistics => maintenance::statistics::alter(work, alter),
        Ddl::AlterObject(alter) => alter_object(work, alter),
        Ddl::AlterDefaultPrivileges(alter) => security::default_privileges::alter(work, alter),
        Ddl::Drop(objects) => drop::drop(work, objects),
        Ddl::DropRole(roles) => security::role::drop(work, roles),
        Ddl::DropDatabase(named) => databases::database::drop(work, named),
        Ddl::DropOwned(owners) => security::owned::drop(work, owners),
        Ddl::ReassignOwned(owners) => security::owned::reassign(work, owners),
        Ddl::Grant(grant) => security::privilege::execute(work, grant),
        Ddl::GrantRole(grant) => security::membership::execute(work, grant),
        Ddl::Comment(text) => comment::comment(work, text),
        Ddl::Truncate(tables) => tables::truncate::truncate(work, tables),
        Ddl::Refresh(refresh) => views::materialized_view::refresh(work, refresh),
        Ddl::Vacuum(vacuum) => maintenance::vacuum(work, vacuum),
        Ddl::Reindex(reindex) => maintenance::reindex(work, reindex),
        Ddl::CreatePolicy(create) => security::policy::create(work, create),
        Ddl::AlterPolicy(alter) => security::policy::alter(work, alter),
        Ddl::CreateTrigger(create) => trigger::create(work, create),
        Ddl::CreateEventTrigger(create) => trigger::event::create(work, create),
        Ddl::AlterEventTrigger(alter) => trigger::event::alter(work, alter),
        Ddl::CreatePublication(create) => replication::publication::create(work, create),
        Ddl::AlterPublication(alter) => replication::publication::alter(work, alter),
        Ddl::CreateSubscription(create) => replication::subscription::create(work, create),
        Ddl::AlterSubscription(alter) => replication::subscription::alter(work, alter),
        Ddl::MoveAll(_) => Err(SqlError::unsupported("moving relations to another tablespace")),
        Ddl::Cluster(cluster) => tables::tuning::cluster(work, cluster),
        Ddl::CreateStatistics(create) => maintenance::statistics::create(work, create),
        Ddl::CreateCollation(create) => types::collation::create(work, create),
    }?;
    work.require_same_virtual_columns()?;
    Ok(CommandTag(statement.tag()))
}

/// RENAME TO, OWNER TO and SET SCHEMA of anything but a relation.
fn alter_object(work: &mut DdlTransaction<'_>, AlterObject { kind, object, action, .. }: &AlterObject) -> Result<()> {
    match (kind, action) {
        (ObjectKind::TextSearchConfiguration | ObjectKind::TextSearchDictionary, _) => {
            text_search::alter_object(work, *kind, name_of(object)?, action)
        }
        (ObjectKind::Extension, ast::ObjectAction::SetSchema(to)) => {
            databases::extension::set_schema(work, &name_of(object)?.name, &to.name)
        }
        (ObjectKind::Schema, _) => databases::schema::alter(work, &name_of(object)?.name, action),
        (ObjectKind::Database, _) => databases::database::alter_object(work, &name_of(object)?.name, action),
        (ObjectKind::Type | ObjectKind::Domain, _) => types::custom_type::alter(work, *kind, name_of(object)?, action),
        (ObjectKind::Function | ObjectKind::Procedure | ObjectKind::Routine | ObjectKind::Aggregate, _) => {
            routines::routine::alter(work, *kind, object, action)
        }
        (ObjectKind::Collation, _) => types::collation::alter(work, name_of(object)?, action),
        (ObjectKind::EventTrigger, _) => work.alter_standalone::<EventTrigger>(&name_of(object)?.name, action),
        (ObjectKind::Publication, _) => work.alter_standalone::<Publication>(&name_of(object)?.name, action),
        (ObjectKind::Subscription, _) => work.alter_standalone::<Subscription>(&name_of(object)?.name, action),
        (ObjectKind::LargeObject, ast::ObjectAction::Owner(to)) => {
            security::large_object::change_owner(work, object, to)
        }
        (ObjectKind::Operator, _) => routines::operator::alter(work, object, action),
        (ObjectKind::Role, ast::ObjectAction::Rename(to)) => {
            security::role::rename(work, &name_of(object)?.name, &to.name)
        }
        _ => Err(SqlError::unsupported(format!("ALTER {}", kind.sql()))),
    }
}

/// The parts of `name ON relation`.
fn name_on_relation<'a>(
    object: &'a ObjectAddress,
    work: &DdlTransaction<'_>,
) -> Result<(&'a str, transaction::QualifiedName)> {
    match object {
        ObjectAddress::OnRelation { name, relation } => Ok((&name.name, transaction::qualified(relation, work)?)),
        other => Err(SqlError::internal(format!("a part of a relation is expected, not {other:?}"))),
    }
}

/// The name of an object of a kind that the grammar addresses by name alone.
fn name_of(object: &ObjectAddress) -> Result<&ast::QualifiedName> {
    match object {
        ObjectAddress::Name(name) => Ok(name),
        ObjectAddress::Type(name) if name.array_bounds.is_empty() => Ok(&name.name),
        ObjectAddress::Type(_) => Err(SqlError::unsupported("dropping or describing an array type")),
        other => Err(SqlError::internal(format!("a name is expected, not {other:?}"))),
    }
}
