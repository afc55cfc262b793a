//! The plans of a statement with parameters besides its generic one.
//!
//! A *custom plan* has the values of one execution as literals. A *class plan* keeps the parameters, and serves all values with
//! similar estimates ([`ValueClassifier`]). When a class first occurs both are made, and the class plan is kept unless the custom one
//! saves more than planning costs. Point work that is the same for all values has no variants, and is not classified.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::binder::Bound;
use alluvium_planner::{PlanContext, PlannedStatement, ValueClass, ValueClassifier, plan_for_class, plan_for_values};
use alluvium_settings::PlanCacheMode;
use alluvium_types::Datum;
use parking_lot::Mutex;

use super::{CachedPlan, Prepared};
use crate::SessionContext;
use crate::runner::Runner;

/// Classes kept of one statement. Values of further ones get custom plans.
const MAX_CLASSES: usize = 32;
/// The cost of replanning per table, in the planner's units: a custom plan must save this much.
const PLANNING_COST: f64 = 2.5;
/// A statement that costs so many times its planning always gets custom plans.
const LONG_RATIO: f64 = 400.0;
/// Costs within this factor count as equal.
const COST_TOLERANCE: f64 = 1.1;

/// The variants of one generic plan. They are valid for as long as it is.
pub(super) struct Variants {
    bound: Bound,
    classifier: Arc<ValueClassifier>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    classes: Vec<(ValueClass, Choice)>,
    /// The choice for the previous execution.
    last: Option<Choice>,
}

/// The plan for some values.
#[derive(Clone)]
enum Choice {
    Generic,
    Class(Arc<CachedPlan>),
    Custom,
}

enum Lookup {
    Known(Choice),
    New(ValueClass),
}

impl Variants {
    /// `None` if the generic plan suits all values.
    pub fn of(generic: &CachedPlan, bound: Bound) -> Option<Self> {
        let classifier = generic.planned.classifier.clone()?;
        let is_small = generic.small && (generic.planned.plan.has_point_shape() || !classifier.has_large_classes());
        (bound.needs_values || !is_small).then(|| Self { bound, classifier, state: Mutex::default() })
    }

    /// The estimated memory of the class plans.
    pub fn bytes(&self) -> usize {
        let state = self.state.lock();
        state.classes.iter().map(|(_, choice)| if let Choice::Class(plan) = choice { plan.bytes } else { 0 }).sum()
    }

    /// The choice, if it does not depend on the values.
    fn forced(&self, context: &SessionContext) -> Option<Choice> {
        let mode = context.settings.lock().typed().plan_cache_mode;
        match mode {
            _ if self.bound.needs_values => Some(Choice::Custom),
            PlanCacheMode::ForceCustom => Some(Choice::Custom),
            PlanCacheMode::ForceGeneric => Some(Choice::Generic),
            PlanCacheMode::Auto => None,
        }
    }

    fn look_up(&self, values: &[Datum], context: &Arc<SessionContext>) -> Lookup {
        if let Some(choice) = self.forced(context) {
            return Lookup::Known(choice);
        }
        let class = self.classifier.classify(values, &context.eval_context());
        let state = self.state.lock();
        match state.classes.iter().find(|(known, _)| *known == class) {
            Some((_, choice)) => Lookup::Known(choice.clone()),
            None if state.classes.len() >= MAX_CLASSES => Lookup::Known(Choice::Custom),
            None => Lookup::New(class),
        }
    }
}

impl CachedPlan {
    /// The plan that the next execution of this generic plan will probably run; `None` if it will probably be planned.
    pub fn likely_variant(self: Arc<Self>, context: &SessionContext) -> Option<Arc<Self>> {
        let Some(variants) = &self.variants else { return Some(self) };
        let choice = variants.forced(context).or_else(|| variants.state.lock().last.clone())?;
        match choice {
            Choice::Generic => Some(self),
            Choice::Class(plan) => Some(plan),
            Choice::Custom => None,
        }
    }

    /// Whether this generic plan, or a variant of it, can run with these values without planning.
    pub fn is_ready_for(&self, values: &[Datum], context: &Arc<SessionContext>) -> bool {
        self.variants.as_ref().is_none_or(|variants| {
            matches!(variants.look_up(values, context), Lookup::Known(Choice::Generic | Choice::Class(_)))
        })
    }
}

impl Runner {
    /// The plan to run with these values.
    pub(super) fn choose_variant(
        &self,
        prepared: &Prepared,
        generic: Arc<CachedPlan>,
        values: &[Datum],
    ) -> Result<Arc<CachedPlan>> {
        let Some(variants) = generic.variants.as_ref().filter(|_| !values.is_empty()) else { return Ok(generic) };
        let planning = Planning { runner: self, prepared, generic: &generic, variants, values };
        let (choice, plan) = match variants.look_up(values, &self.context) {
            Lookup::Known(Choice::Generic) => (Choice::Generic, generic.clone()),
            Lookup::Known(Choice::Class(plan)) => (Choice::Class(plan.clone()), plan),
            // A socket thread does not plan: the statement starts again elsewhere.
            _ if self.context.is_quick.load(Ordering::Relaxed) => return Err(SqlError::beyond_allowance()),
            Lookup::New(class) if variants.state.lock().last.is_some() => planning.add_class(class)?,
            // The first execution may be the only one.
            Lookup::New(_) | Lookup::Known(Choice::Custom) => (Choice::Custom, planning.custom_plan()?),
        };
        variants.state.lock().last = Some(choice);
        Ok(plan)
    }

    /// Plans for the class of these values if it is new, without running the statement.
    pub fn prepare_class(&self, prepared: &Prepared, generic: &CachedPlan, values: &[Datum]) -> Result<()> {
        if let Some(variants) = &generic.variants
            && let Lookup::New(class) = variants.look_up(values, &self.context)
        {
            let planning = Planning { runner: self, prepared, generic, variants, values };
            self.context.without_notices(|| planning.add_class(class))?;
        }
        Ok(())
    }
}

/// The planning of variants for the values of one execution.
struct Planning<'a> {
    runner: &'a Runner,
    prepared: &'a Prepared,
    generic: &'a CachedPlan,
    variants: &'a Variants,
    values: &'a [Datum],
}

impl Planning<'_> {
    fn custom_plan(&self) -> Result<Arc<CachedPlan>> {
        self.plan(|context| plan_for_values(&self.variants.bound, self.values, context))
    }

    /// Decides how a class runs from now on. Also returns the custom plan that the decision needed.
    fn add_class(&self, class: ValueClass) -> Result<(Choice, Arc<CachedPlan>)> {
        let (Variants { bound, classifier, state }, custom) = (self.variants, self.custom_plan()?);
        let planning_cost = PLANNING_COST * (custom.planned.tables.len() + 1) as f64;
        let suffices = |plan: &CachedPlan| plan.cost() <= custom.cost() * COST_TOLERANCE + planning_cost;
        let choice = if classifier.is_trivial() {
            if suffices(self.generic) { Choice::Generic } else { Choice::Custom }
        } else if custom.cost() > LONG_RATIO * planning_cost {
            Choice::Custom
        } else {
            let plan = self.plan(|context| plan_for_class(bound, classifier, &class, self.values, context))?;
            self.runner.context.server.plans.note_plan(plan.bytes);
            if suffices(&plan) { Choice::Class(plan) } else { Choice::Custom }
        };
        // Other sessions may have added classes meanwhile.
        let mut state = state.lock();
        if state.classes.len() < MAX_CLASSES && state.classes.iter().all(|(known, _)| *known != class) {
            state.classes.push((class, choice.clone()));
        }
        Ok((choice, custom))
    }

    fn plan(&self, plan: impl FnOnce(&PlanContext<'_>) -> Result<PlannedStatement>) -> Result<Arc<CachedPlan>> {
        self.runner.make_variant(self.prepared, self.generic, plan).map(Arc::new)
    }
}
