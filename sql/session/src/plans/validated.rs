//! [`ValidatedPlans`]: the generic plans that a session has found valid. It uses them again without the mutex of their
//! statement, which sessions share.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use alluvium_catalog::Catalog;
use alluvium_planner::dependencies::PlanEnvironment;
use hashbrown::HashMap;

use super::prepared::{CachedPlan, Prepared};

/// The maximum number of validated plans in one session. Beyond it, all plans are validated again.
const MAX_PLANS: usize = 1024;

/// The generic plans that a session has found valid, by `Prepared::plans_version`.
#[derive(Default)]
pub(crate) struct ValidatedPlans(HashMap<u64, Validated>);

/// A plan that has been found valid. The references are weak, so that an idle session keeps neither evicted plans nor
/// dropped definitions in memory.
struct Validated {
    plan: Weak<CachedPlan>,
    environment: Weak<PlanEnvironment>,
    catalog: Weak<Catalog>,
}

impl ValidatedPlans {
    fn get(&self, version: u64, environment: &PlanEnvironment, catalog: &Catalog) -> Option<Arc<CachedPlan>> {
        let known = self.0.get(&version)?;
        let holds =
            std::ptr::eq(known.environment.as_ptr(), environment) && std::ptr::eq(known.catalog.as_ptr(), catalog);
        if holds { known.plan.upgrade() } else { None }
    }

    fn insert(&mut self, version: u64, validated: Validated) {
        if self.0.len() == MAX_PLANS {
            self.0.clear();
        } else if self.0.len() == self.0.capacity() {
            self.0.retain(|_, known| known.plan.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.insert(version, validated);
    }

    /// The generic plan of a statement, if there is one that holds in this environment and this catalog.
    pub fn find(
        &mut self,
        prepared: &Prepared,
        environment: Arc<PlanEnvironment>,
        catalog: &Arc<Catalog>,
    ) -> Option<Arc<CachedPlan>> {
        let version = prepared.plans_version.load(Ordering::Relaxed);
        if let Some(plan) = self.get(version, &environment, catalog) {
            return Some(plan);
        }
        let plans = prepared.plans.lock();
        let plan = plans.iter().find(|plan| plan.holds(&environment, catalog))?.clone();
        let version = prepared.plans_version.load(Ordering::Relaxed);
        drop(plans);
        let environment = Arc::downgrade(&environment);
        let catalog = Arc::downgrade(catalog);
        self.insert(version, Validated { plan: Arc::downgrade(&plan), environment, catalog });
        Some(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{connect, server};

    #[test]
    fn dropped_plans_are_forgotten_and_others_are_bounded() {
        let mut session = connect(&server());
        for (is_named, most) in [(false, 16), (true, MAX_PLANS)] {
            for number in 0..=most {
                let name = if is_named { number.to_string() } else { String::new() };
                session.prepare(&name, &format!("SELECT {number}, {is_named}"), &[]).unwrap();
                let prepared = session.statement(&name).unwrap();
                let context = session.context();
                assert!(context.generic_plan(&prepared, &context.catalog().unwrap()).is_some());
                assert!((1..=most).contains(&context.caches.validated_plans.lock().0.len()));
            }
        }
    }
}
