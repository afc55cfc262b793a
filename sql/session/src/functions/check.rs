//! The call of `alluvium_check`: its privilege and its snapshot. [`ConsistencyCheck`] does the work.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Catalog;
use alluvium_executor::ConsistencyCheck;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;

use crate::context::SessionContext;

/// Checks one relation, or everything that the store holds, in a statement of its own: the
/// rows that `alluvium_check` answers.
pub(crate) fn check_consistency(
    context: &SessionContext,
    relation: Option<u32>,
    caller: &EvalContext,
) -> Result<Vec<Row>> {
    let transaction =
        context.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))?;
    let statement = transaction.begin_query()?;
    // The catalog as of the snapshot: the newest one may name trees that the snapshot lacks.
    let catalog = Catalog::load(&statement, &*context.server.store, context.database)?;
    context.catalog()?.require_built_in_call(context.role(), "alluvium_check", usize::from(relation.is_some()))?;
    let check = ConsistencyCheck {
        statement: &statement,
        store: &*context.server.store,
        catalog,
        session_catalog: &|| context.catalog(),
        database: &context.activity.database,
        eval: caller,
        as_owner: &|owner, run| context.restricted(owner, run),
    };
    if let Some(oid) = relation {
        return check.check_relation(oid);
    }
    if context.has_changed_catalog() {
        let text = "alluvium_check() cannot run in a transaction that has changed the catalog";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, text)
            .with_hint("Name a relation, or call it in a transaction of its own."));
    }
    check.check_all()
}
