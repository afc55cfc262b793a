//! The calls of `alluvium_check` and of the extension `amcheck`: their privileges and their snapshot. [`ConsistencyCheck`] does the work.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{IndexMethod, Relation};
use alluvium_executor::ConsistencyCheck;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;

use super::direct_read::{begin_read, lock_for_read, relation_of};
use crate::context::SessionContext;
use crate::context::checked_trees::CheckedTrees;
use crate::format::Severity;

/// A call of a function of `amcheck`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verification {
    /// The name of the function.
    pub function: &'static str,
    /// The number of arguments. It selects the signature that the role must be allowed to execute.
    pub argument_count: usize,
    /// The OID of the table or index.
    pub relation: u32,
    /// The access method that the index must have, or `None` if the function checks a table.
    pub index_method: Option<&'static str>,
}

/// Checks one relation, or everything that the store holds, in a statement of its own: the
/// rows that `alluvium_check` answers.
pub(crate) fn check_consistency(
    context: &SessionContext,
    relation: Option<u32>,
    caller: &EvalContext,
) -> Result<Vec<Row>> {
    context.catalog()?.require_built_in_call(context.role(), "alluvium_check", usize::from(relation.is_some()))?;
    if let Some(oid) = relation {
        return with_check(context, caller, &|check| check.check_relation(oid));
    }
    if context.has_changed_catalog() {
        let text = "alluvium_check() cannot run in a transaction that has changed the catalog";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, text)
            .with_hint("Name a relation, or call it in a transaction of its own."));
    }
    let is_chosen = match context.verified_trees.get() {
        Some(CheckedTrees::Chosen(is_chosen)) => Some(&**is_chosen as &dyn Fn(_) -> bool),
        Some(CheckedTrees::All) | None => None,
    };
    with_check(context, caller, &|check| check.check_all(is_chosen))
}

/// Runs a function of `amcheck`, and returns a message for each problem.
pub(super) fn verify(context: &SessionContext, call: Verification, caller: &EvalContext) -> Result<Vec<String>> {
    let catalog = context.catalog()?;
    catalog.require_built_in_call(context.role(), call.function, call.argument_count)?;
    let relation = relation_of(&catalog, call.relation)?;
    let table = match call.index_method {
        Some(method) => Some(table_of_index(&relation, method)?),
        None => stored_table(&relation)?,
    };
    let Some(table) = table else { return Ok(Vec::new()) };
    lock_for_read(context, table)?;
    with_check(context, caller, &|check| check.check_alone(call.relation))
}

/// Returns the OID of an index's table. Fails unless the relation is a valid index with the given access method.
fn table_of_index(relation: &Relation, expected_method: &str) -> Result<u32> {
    let name = relation.name();
    let Relation::Index(found) = relation else {
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not an index")));
    };
    let method = found.index.as_ref().map_or(IndexMethod::BTree, |index| index.method).name();
    if method != expected_method || found.table.is_partitioned() {
        let message = format!("expected \"{expected_method}\" index as targets for verification");
        let kind = if method == expected_method { "partitioned" } else { method };
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("Relation \"{name}\" is a {kind} index.")));
    }
    if found.index.as_ref().is_some_and(|index| !index.is_complete()) {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot check index \"{name}\""))
            .with_detail("Index is not valid."));
    }
    Ok(found.table.oid)
}

/// Returns the OID of the table that `verify_heapam` checks. Returns `None` for sequences and system catalogs, which
/// `pg_amcheck` asks for, but which have no pages of their own.
fn stored_table(relation: &Relation) -> Result<Option<u32>> {
    let kinds = match relation {
        Relation::Table(table) if table.is_partitioned() => "partitioned tables",
        Relation::Table(table) => return Ok(Some(table.oid)),
        Relation::Sequence(_) | Relation::System(_) => return Ok(None),
        Relation::Index(_) => "indexes",
        Relation::View(_) => "views",
    };
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot check relation \"{}\"", relation.name()))
        .with_detail(format!("This operation is not supported for {kinds}.")))
}

fn with_check<T>(
    context: &SessionContext,
    caller: &EvalContext,
    run: &dyn Fn(&ConsistencyCheck<'_>) -> Result<T>,
) -> Result<T> {
    let (statement, catalog) = begin_read(context)?;
    let (work_mem_bytes, spill_space) = context.work_space();
    let has_deferred_checks = !context.deferred().is_empty();
    run(&ConsistencyCheck {
        statement: &statement,
        store: &*context.server.store,
        catalog,
        session_catalog: &|| context.catalog(),
        database: &context.activity.database,
        eval: caller,
        as_owner: &|owner, run| {
            let savepoint = context.savepoint();
            let outcome = context.maintain_as(owner, run).inspect_err(|_| context.rollback_to(&savepoint));
            context.release(&savepoint);
            outcome
        },
        runs_routines: context.verified_trees.get().is_none(),
        has_deferred_checks,
        notify: &|notice| context.notify(Severity::Notice, notice),
        work_mem_bytes,
        spill_space,
    })
}
