//! [`AdaptedPlans`]: the plans of STABLE routines whose calling statement is older than the catalog.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use alluvium_base::store::StatementId;
use alluvium_catalog::{Catalog, Oid};
use alluvium_planner::dependencies::PlanDependencies;

use super::prepared::CachedPlan;

/// The number of plans that a transaction keeps. Beyond it, the oldest one is dropped.
const MAX_PLANS: usize = 32;

/// The latest adapted plans of a transaction. Without them, a routine would be planned again for each row of its caller.
#[derive(Default)]
pub(crate) struct AdaptedPlans(VecDeque<Entry>);

struct Entry {
    caller: StatementId,
    catalog: Weak<Catalog>,
    /// This identifies the query, because a generic plan shares it only with its own variants.
    dependencies: Arc<PlanDependencies>,
    /// The tables that have been compared with the snapshot. Variants may differ in them.
    tables: Vec<Oid>,
    adapted: Option<Arc<CachedPlan>>,
}

fn tables_of(plan: &CachedPlan) -> impl Iterator<Item = Oid> {
    plan.planned.tables.iter().map(|(oid, _)| *oid)
}

impl AdaptedPlans {
    /// Returns what [`AdaptedPlans::insert`] has recorded for these arguments.
    pub fn get(
        &self,
        caller: StatementId,
        catalog: &Arc<Catalog>,
        plan: &CachedPlan,
    ) -> Option<Option<Arc<CachedPlan>>> {
        let matches = |entry: &&Entry| {
            entry.caller == caller
                && std::ptr::eq(entry.catalog.as_ptr(), Arc::as_ptr(catalog))
                && Arc::ptr_eq(&entry.dependencies, &plan.dependencies)
                && tables_of(plan).eq(entry.tables.iter().copied())
        };
        self.0.iter().find(matches).map(|entry| entry.adapted.clone())
    }

    /// Records the replacement of a plan within a calling statement, or with `None` that the plan needs none.
    pub fn insert(
        &mut self,
        caller: StatementId,
        catalog: &Arc<Catalog>,
        plan: &CachedPlan,
        adapted: Option<Arc<CachedPlan>>,
    ) {
        self.0.truncate(MAX_PLANS - 1);
        self.0.push_front(Entry {
            caller,
            catalog: Arc::downgrade(catalog),
            dependencies: Arc::clone(&plan.dependencies),
            tables: tables_of(plan).collect(),
            adapted,
        });
    }
}
