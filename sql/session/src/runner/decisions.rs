//! The start of a prepared statement that the session has run before. It follows the last [`Decision`] if that still holds, and
//! otherwise starts like any other statement and keeps the outcome.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Datum;

use super::Runner;
use super::planning::table_locks;
use crate::plans::decision::{Basis, Decision, HeldPlan};
use crate::plans::prepared::{CachedPlan, HeldStatement, NamedStatement};

impl Runner {
    /// Does the work of [`Runner::locked_plan`] for a client's statement.
    #[inline]
    pub(crate) fn locked_plan_of(&self, statement: &HeldStatement, values: &[Datum]) -> Result<HeldPlan> {
        // Most unnamed statements run only once.
        let Some(named) = statement.named().filter(|named| named.runs.has_run()) else {
            return self.locked_plan(statement, values).map(HeldPlan::Shared);
        };
        self.context.pin_catalog(&self.transaction)?;
        let version = self.context.server.store.catalog_version();
        let basis = self.context.decision_basis(statement);
        let mut earlier = named.decision.take();
        if let Some(decision) = earlier.as_mut().filter(|decision| Some(decision.basis) == basis)
            && self.follow(decision, values, version)?
        {
            return Ok(HeldPlan::decided(earlier.expect("it has been followed"), named));
        }
        self.decide(named, values, basis, earlier)
    }

    /// Locks the tables of a decision whose basis is current. Returns false if the statement must start in the usual way, which keeps
    /// those locks. `version` is that of the catalog before the basis was read.
    #[inline]
    fn follow(&self, decision: &mut Decision, values: &[Datum], version: u64) -> Result<bool> {
        let store = &self.context.server.store;
        let transaction = &*self.transaction;
        decision.uses = decision.uses.wrapping_add(1);
        let Decision { generic, plan, locks, uses, .. } = &*decision;
        if !generic.fits_sizes_at(*uses, transaction) {
            generic.check_sizes_next();
            return Ok(false);
        }
        if plan.planned.writes && transaction.options().read_only || !self.is_variant_for(values, generic, plan) {
            return Ok(false);
        }
        self.take_plan_locks(plan, locks.iter().copied(), values)?;
        // An older snapshot may need a plan with the definitions of its own time.
        let has_older_snapshot = transaction.transaction_snapshot()?.is_some_and(|at| store.schema_version() > at.0);
        Ok(!has_older_snapshot && store.catalog_version() == version)
    }

    /// Starts a statement in the usual way, and makes a decision of the outcome if that has depended on nothing but its basis.
    #[inline(never)]
    fn decide(
        &self,
        named: &Arc<NamedStatement>,
        values: &[Datum],
        before: Option<Basis>,
        earlier: Option<Box<Decision>>,
    ) -> Result<HeldPlan> {
        let context = &self.context;
        let prepared = &*named.prepared;
        let plan = self.locked_plan(prepared, values)?;
        // Values of row types must be compared with the catalog after each wait for a lock.
        let Some(before) = before.filter(|_| !prepared.has_custom_parameters()) else {
            return Ok(HeldPlan::Shared(plan));
        };
        let catalog = context.held_catalog()?;
        // A catalog may lack statistics that are not durable yet, and would get them without a new epoch.
        let is_complete = catalog.version() >= context.server.store.catalog_version();
        let basis = context.decision_basis(prepared).filter(|basis| is_complete && basis.epoch == before.epoch);
        let is_origin = |generic: &Arc<CachedPlan>| self.is_variant_for(values, generic, &plan);
        let Some((basis, generic)) = basis.zip(context.generic_plan(prepared, &catalog).filter(is_origin)) else {
            return Ok(HeldPlan::Shared(plan));
        };
        let (uses, operators) = match earlier {
            Some(earlier) if Arc::ptr_eq(&earlier.plan, &plan) => (earlier.uses, earlier.operators),
            _ => (0, None),
        };
        let locks = table_locks(&plan.planned, &catalog).collect();
        Ok(HeldPlan::decided(Box::new(Decision { basis, generic, plan, locks, uses, operators }), named))
    }
}
