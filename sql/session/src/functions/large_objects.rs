//! The part that a session has in the functions of large objects, which are in [`alluvium_executor::large_objects`].

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::persistence::large_object::LargeObjects;
use alluvium_catalog::{Catalog, Oid};
use alluvium_executor::large_objects::{Descriptors, LargeObjectCall, LargeObjectSession};
use alluvium_types::Datum;
use alluvium_types::functions::{EvalContext, SessionFunction};
use parking_lot::MappedMutexGuard;

use crate::context::SessionContext;
use crate::runner::Runner;

/// Runs a large object function, such as `lo_open`.
pub(crate) fn call_large_object_function(
    context: &SessionContext,
    function: SessionFunction,
    args: &[Datum],
    eval: &EvalContext,
) -> Result<Datum> {
    let runner = Runner::for_routine(context.own.upgrade().expect("the session is running"))?;
    let call = LargeObjectCall {
        transaction: runner.transaction.clone(),
        session: &Caller(runner),
        store: &*context.server.store,
        interrupt: &context.interrupt,
        function,
        eval,
    };
    call.run(args)
}

/// `obj_description` of a large object.
pub(crate) fn large_object_comment(context: &SessionContext, oid: Oid) -> Result<Datum> {
    let Some(tree) = context.catalog()?.large_objects() else { return Ok(Datum::Null) };
    let runner = Runner::for_routine(context.own.upgrade().expect("the session is running"))?;
    let statement = runner.transaction.begin_query()?;
    let found = LargeObjects { statement: &statement, tree }.comments(Some(oid))?.next().transpose()?;
    Ok(found.map_or(Datum::Null, |(_, text)| Datum::text(text)))
}

/// The session that calls a large object function. The type is private, so that other crates cannot reach the
/// session's descriptors through the trait.
struct Caller(Runner);

impl LargeObjectSession for Caller {
    fn catalog(&self) -> Result<Arc<Catalog>> {
        self.0.context.catalog()
    }

    fn role(&self) -> Oid {
        self.0.context.role()
    }

    fn is_unchecked(&self) -> bool {
        self.0.context.settings().raw("lo_compat_privileges") == "on"
    }

    fn require_writable(&self, command: &str) -> Result<()> {
        self.0.context.require_writable(command)
    }

    fn begin_write(&self, command: &str) -> Result<()> {
        self.0.context.require_writable(command)?;
        self.0.context.note_work(true, true);
        // A replication origin stores its position only with a transaction that has a number.
        self.0.context.assign_transaction_number().map(drop)
    }

    fn create_tree(&self) -> Result<()> {
        // No definition depends on this tree, so a rewrite of a table may create the first large object.
        self.0
            .context
            .statement
            .nesting
            .admitting_ddl(|| self.0.with_unrepaired_ddl(alluvium_ddl::provide_large_objects))
    }

    fn allocate_oid(&self, catalog: &Catalog) -> Result<Oid> {
        self.0.context.server.catalogs.allocate_large_object_oid(catalog)
    }

    fn note_descriptor(&self) {
        // Closing many descriptors is no point work.
        self.0.context.note_work(true, false);
    }

    fn descriptors(&self) -> MappedMutexGuard<'_, Descriptors> {
        self.0.context.descriptors()
    }
}
