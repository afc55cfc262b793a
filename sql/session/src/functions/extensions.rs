//! The functions that manage the files of stored extensions, and `pg_extension_config_dump`.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_ddl::DdlContext;
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction;
use alluvium_types::text::quote_identifier;

use crate::context::SessionContext;
use crate::runner::Runner;

fn runner(context: &SessionContext) -> Result<Runner> {
    Runner::for_routine(context.own.upgrade().expect("the session is running"))
}

/// Changes a file, and records that in the audit log like DDL. The record has the name of the file but not its text.
fn change_file(
    context: &SessionContext,
    function: SessionFunction,
    name: &str,
    change: &dyn Fn(&DdlContext<'_>) -> Result<Datum>,
) -> Result<Datum> {
    let runner = runner(context)?;
    context.require_writable(&format!("{function}()"))?;
    // The name is written as an identifier, because the audit log may hide literals.
    let describe = || ("SELECT".to_owned(), format!("SELECT {function}({})", quote_identifier(name)));
    context.audit_statement(describe, || runner.with_unrepaired_ddl(change))
}

/// Implements `alluvium_store_extension_file`.
pub(crate) fn store_file(context: &SessionContext, name: &str, text: &str) -> Result<Datum> {
    change_file(context, SessionFunction::AlluviumStoreExtensionFile, name, &|ddl| {
        alluvium_ddl::store_extension_file(name, text, ddl).map(|()| Datum::text(""))
    })
}

/// Implements `alluvium_remove_extension_file`.
pub(crate) fn remove_file(context: &SessionContext, name: &str) -> Result<Datum> {
    change_file(context, SessionFunction::AlluviumRemoveExtensionFile, name, &|ddl| {
        alluvium_ddl::remove_extension_file(name, ddl).map(Datum::Bool)
    })
}

/// Implements `alluvium_read_extension_file`.
pub(crate) fn read_file(context: &SessionContext, name: &str) -> Result<Datum> {
    let catalog = context.catalog()?;
    if !catalog.is_superuser(context.role()) {
        let message = "must be superuser to read the files of extensions";
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    let statement = runner(context)?.transaction.begin_query()?;
    catalog.read_extension_file(name, &statement).map(Datum::text)
}

/// Implements `pg_extension_config_dump`.
pub(crate) fn mark_configuration(context: &SessionContext, relation: Oid, condition: &str) -> Result<Datum> {
    runner(context)?.with_unrepaired_ddl(|ddl| alluvium_ddl::mark_extension_configuration(relation, condition, ddl))?;
    Ok(Datum::text(""))
}
