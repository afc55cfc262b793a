//! The [`Dispatcher`] of a session. It gives the body of each function the context that its tag names, and no wider one.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::{
    CatalogFunction, Dispatcher, EvalContext, FunctionRows, Lookups, Reach, Routine, RoutineSite, SessionFunction,
    SessionTable, SnapshotFunction, SnapshotTable,
};

use super::{CatalogContext, SessionAccess, SnapshotContext};
use crate::functions::{queries, role_functions};

struct Dispatch(Arc<dyn SessionAccess>);

/// Returns the dispatcher for the evaluation contexts of a session.
#[inline]
pub fn dispatcher_for(session: Arc<dyn SessionAccess>) -> Arc<dyn Dispatcher> {
    Arc::new(Dispatch(session))
}

/// Returns the session of a context. Fails with 0A000 if the context lacks `reach`. The caller must expose no more than that.
#[inline]
pub(super) fn session_of(eval: &EvalContext, reach: Reach) -> Result<&Arc<dyn SessionAccess>> {
    let dispatcher: &dyn Any = eval.dispatcher(reach)?;
    Ok(&dispatcher.downcast_ref::<Dispatch>().expect("`Dispatcher` has one implementation").0)
}

impl Dispatcher for Dispatch {
    fn lookups(&self) -> &dyn Lookups {
        &*self.0
    }

    fn call_with_catalog(&self, function: CatalogFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum> {
        role_functions::call(function, args, &CatalogContext { values: eval, caller: &*self.0 })
    }

    fn call_with_snapshot(&self, function: SnapshotFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum> {
        queries::call(function, args, &SnapshotContext { eval, session: &self.0 })
    }

    fn open_with_snapshot(&self, function: SnapshotTable, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows> {
        queries::open(function, args, &SnapshotContext { eval, session: &self.0 })
    }

    fn call_with_session(&self, function: SessionFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum> {
        self.0.call(function, args, eval)
    }

    fn open_with_session(&self, function: SessionTable, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows> {
        self.0.clone().open(function, args, eval)
    }

    fn call_routine(
        &self,
        routine: &Routine,
        args: &[Datum],
        eval: &EvalContext,
        site: Option<&mut RoutineSite>,
    ) -> Result<Datum> {
        self.0.clone().call_routine(routine, args, eval, site)
    }

    fn open_routine(&self, routine: &Routine, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows> {
        self.0.clone().open_routine(routine, args, eval)
    }

    fn check_domain(&self, value: &Datum, domain: u32, elements: Elements, eval: &EvalContext) -> Result<()> {
        self.0.check_domain(value, domain, elements, eval)
    }
}
