//! The plans of a statement with parameters besides its generic one.
//!
//! A *custom plan* has the values of one execution as literals. A *class plan* keeps the parameters, and serves all values with
//! similar estimates ([`ValueClassifier`](alluvium_planner::ValueClassifier)). When a class first occurs both are made, and the class plan is kept unless the custom one
//! saves more than planning costs. Point work that is the same for all values has no variants, and is not classified.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::{PlanContext, PlannedStatement, ValueClass, plan_for_class, plan_for_values};
use alluvium_settings::PlanCacheMode;
use alluvium_types::Datum;

use super::Runner;
use crate::context::SessionContext;
use crate::plans::prepared::{CachedPlan, Prepared};
use crate::plans::variants::{Choice, MAX_CLASSES, Variants};

/// The cost of replanning per table, in the planner's units: a custom plan must save this much.
const PLANNING_COST: f64 = 2.5;
/// The ratio of execution cost to planning cost from which a statement always gets custom plans.
const LONG_RATIO: f64 = 400.0;
/// Costs within this factor count as equal.
const COST_TOLERANCE: f64 = 1.1;

fn planning_cost(plan: &CachedPlan) -> f64 {
    PLANNING_COST * (plan.planned.tables.len() + 1) as f64
}

/// Returns the cost up to which a kept plan is as good as making and running a custom plan.
pub(super) fn highest_sufficient_cost(custom: &CachedPlan) -> f64 {
    custom.cost() * COST_TOLERANCE + planning_cost(custom)
}

enum Lookup<'v> {
    Known(&'v Choice),
    New(ValueClass),
}

impl Variants {
    /// Returns the choice of plan, if it does not depend on the parameter values.
    fn forced(&self, context: &SessionContext) -> Option<&Choice> {
        let mode = context.settings().typed().plan_cache_mode;
        match mode {
            _ if self.bound.needs_values => Some(&Choice::Custom),
            PlanCacheMode::ForceCustom => Some(&Choice::Custom),
            PlanCacheMode::ForceGeneric => Some(&Choice::Generic),
            PlanCacheMode::Auto => None,
        }
    }

    fn look_up(&self, values: &[Datum], context: &Arc<SessionContext>) -> Lookup<'_> {
        if let Some(choice) = self.forced(context) {
            return Lookup::Known(choice);
        }
        let class = self.classifier.classify(values, &context.eval_context());
        match self.classes().find(|(known, _)| *known == class) {
            Some((_, choice)) => Lookup::Known(choice),
            None if self.classes().count() == MAX_CLASSES => Lookup::Known(&Choice::Custom),
            None => Lookup::New(class),
        }
    }
}

impl CachedPlan {
    /// Returns the plan that the next execution of this generic plan will probably run, or `None` if that execution
    /// will probably need planning.
    pub(crate) fn likely_variant(self: Arc<Self>, context: &SessionContext) -> Option<Arc<Self>> {
        let Some(variants) = &self.variants else { return Some(self) };
        let choice = variants.forced(context).cloned().or_else(|| variants.last())?;
        match choice {
            Choice::Generic => Some(self),
            Choice::Class(plan) => Some(plan),
            Choice::Custom => None,
        }
    }
}

impl Runner {
    /// Chooses the plan to run with these parameter values.
    pub(crate) fn choose_variant(
        &self,
        prepared: &Prepared,
        generic: Arc<CachedPlan>,
        values: &[Datum],
    ) -> Result<Arc<CachedPlan>> {
        let Some(variants) = generic.variants.as_ref().filter(|_| !values.is_empty()) else { return Ok(generic) };
        let planning = Planning { runner: self, prepared, generic: &generic, variants, values };
        let (choice, plan) = match variants.look_up(values, &self.context) {
            Lookup::Known(Choice::Generic) => (Choice::Generic, generic.clone()),
            Lookup::Known(Choice::Class(plan)) => (Choice::Class(plan.clone()), plan.clone()),
            Lookup::New(class) if variants.last().is_some() => planning.add_class(class)?,
            // The first execution may be the only one.
            Lookup::New(_) | Lookup::Known(Choice::Custom) => (Choice::Custom, planning.custom_plan()?),
        };
        variants.set_last(&choice);
        Ok(plan)
    }

    /// Returns whether [`Runner::choose_variant`] would return `plan` without planning. If so, this call counts as that choice.
    #[inline]
    pub(super) fn is_variant_for(&self, values: &[Datum], generic: &Arc<CachedPlan>, plan: &Arc<CachedPlan>) -> bool {
        let Some(variants) = generic.variants.as_ref().filter(|_| !values.is_empty()) else {
            return Arc::ptr_eq(generic, plan);
        };
        let Lookup::Known(choice) = variants.look_up(values, &self.context) else { return false };
        let is_chosen = match choice {
            Choice::Generic => Arc::ptr_eq(generic, plan),
            Choice::Class(chosen) => Arc::ptr_eq(chosen, plan),
            Choice::Custom => false,
        };
        if is_chosen {
            variants.set_last(choice);
        }
        is_chosen
    }
}

/// The state for planning alternatives to the generic plan, for the parameter values of one execution.
struct Planning<'a> {
    runner: &'a Runner,
    prepared: &'a Prepared,
    generic: &'a CachedPlan,
    variants: &'a Variants,
    values: &'a [Datum],
}

impl Planning<'_> {
    fn custom_plan(&self) -> Result<Arc<CachedPlan>> {
        // The statement may have been taken for point work, because the plan of its last values was.
        self.runner.context.interrupt.announce_long_work();
        self.plan(|context| plan_for_values(&self.variants.bound, self.values, context))
    }

    /// Decides which plan a class of parameter values uses from now on. Also returns the custom plan that was made for
    /// the decision.
    fn add_class(&self, class: ValueClass) -> Result<(Choice, Arc<CachedPlan>)> {
        let Variants { bound, classifier, .. } = self.variants;
        let custom = self.custom_plan()?;
        let suffices = |plan: &CachedPlan| plan.cost() <= highest_sufficient_cost(&custom);
        let choice = if classifier.is_trivial() {
            if suffices(self.generic) { Choice::Generic } else { Choice::Custom }
        } else if custom.cost() > LONG_RATIO * planning_cost(&custom) {
            Choice::Custom
        } else {
            let plan = self.plan(|context| plan_for_class(bound, classifier, &class, self.values, context))?;
            self.runner.context.server.plans.note_plan(plan.bytes);
            if suffices(&plan) { Choice::Class(plan) } else { Choice::Custom }
        };
        self.variants.add(&class, &choice);
        Ok((choice, custom))
    }

    fn plan(&self, plan: impl FnOnce(&PlanContext<'_>) -> Result<PlannedStatement>) -> Result<Arc<CachedPlan>> {
        self.runner.make_variant(self.prepared, self.generic, plan).map(Arc::new)
    }
}
