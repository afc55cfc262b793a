//! [`KeptCall`]: the state of a PL/pgSQL function that one place in a statement calls for many rows.
//!
//! A call finds the function, checks the privilege, finds the instance and validates each plan that it uses. All of that depends only on
//! the catalog and the settings. A running routine already notices when these change, by [`Host::refresh`], and the same test decides
//! here whether the next call may skip those steps.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Function, Language};
use alluvium_plpgsql::{Call, Host, Instance, Validated, may_hold_rows};
use alluvium_types::Datum;
use alluvium_types::functions::Routine;

use super::Invocation;
use super::frame::in_routine;
use super::nested::Nested;
use crate::context::SessionContext;
use crate::runner::Runner;

pub(super) struct KeptCall {
    function: Arc<Function>,
    host: Nested<'static>,
    instance: Arc<Instance>,
    validated: Validated,
}

impl KeptCall {
    /// Returns whether the calls of a function can be kept. One with a role or settings of its own changes the settings in each call, and
    /// rows may have to follow a change of their type.
    pub(super) fn suits(function: &Function, call: &Routine) -> bool {
        function.language == Language::Plpgsql
            && !function.security_definer
            && function.settings.is_empty()
            && !may_hold_rows(call.result)
            && !call.args.iter().copied().any(may_hold_rows)
    }

    /// Makes the first call from a place.
    pub(super) fn begin(runner: &Runner, invocation: &Invocation<'_>) -> Result<(Self, Datum)> {
        in_routine(&runner.context, invocation.function, || {
            let host = Nested::new(runner.clone(), invocation.eval, invocation.snapshot());
            let instance = host.instance_for(invocation)?;
            let validated = instance.nothing_validated(&host);
            let mut kept = Self { function: Arc::clone(invocation.function), host, instance, validated };
            let result = kept.instance.call_with(
                &mut kept.validated,
                &mut kept.host,
                arguments(invocation.call, invocation.args),
                &mut no_set,
            )?;
            Ok((kept, result))
        })
    }

    /// Returns whether the catalog and the settings are as they were before the first call.
    pub(super) fn is_current(&mut self) -> bool {
        Host::refresh(&mut self.host) == 0
    }

    /// Returns whether the state is worth keeping after a call. Stale state would hold on to the history of row types.
    pub(super) fn has_seen_no_change(&self) -> bool {
        self.host.generation == 0
    }

    /// Makes a further call, for which the state [is current](Self::is_current).
    pub(super) fn repeat(&mut self, context: &SessionContext, call: &Routine, args: &[Datum]) -> Result<Datum> {
        // A cursor's next fetch is new work.
        context.interrupt.announce_long_work();
        let run = || self.instance.call_with(&mut self.validated, &mut self.host, arguments(call, args), &mut no_set);
        in_routine(context, &self.function, run)
    }
}

fn arguments<'a>(call: &'a Routine, arguments: &'a [Datum]) -> Call<'a> {
    Call { arguments, row_type: call.row_type.as_ref(), ..Call::default() }
}

/// The consumer of the set of a function that returns one value.
pub(super) fn no_set(_: Datum) -> Result<()> {
    Err(SqlError::internal("a function without SETOF returns a set"))
}
