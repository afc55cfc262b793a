//! [`Variants`]: the plans that a generic plan keeps for classes of values. `sql/session/src/runner/variants.rs` chooses among them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use alluvium_planner::binder::Bound;
use alluvium_planner::{ValueClass, ValueClassifier};

use super::prepared::CachedPlan;

/// The maximum number of classes of parameter values that are cached for one statement. Values of further classes get
/// custom plans.
pub(crate) const MAX_CLASSES: usize = 32;

/// The alternatives to one generic plan, for classes of parameter values. They are valid as long as the generic plan
/// is.
pub(crate) struct Variants {
    pub(crate) bound: Bound,
    pub(crate) classifier: Arc<ValueClassifier>,
    /// The plan choice for each class of parameter values. The slots are filled in order and never changed, so that
    /// executions take no lock.
    pub(crate) classes: Box<[OnceLock<Box<(ValueClass, Choice)>>; MAX_CLASSES]>,
    /// The plan choice of the previous execution: the index of a class of parameter values, or one of the constants
    /// below.
    pub(crate) last: AtomicUsize,
}

const LAST_GENERIC: usize = MAX_CLASSES;

const LAST_CUSTOM: usize = MAX_CLASSES + 1;

const NEVER_RUN: usize = MAX_CLASSES + 2;

/// The choice of plan for a set of parameter values.
#[derive(Clone)]
pub(crate) enum Choice {
    Generic,
    Class(Arc<CachedPlan>),
    Custom,
}

impl Variants {
    /// Creates an empty set of variants, or returns `None` if the generic plan suits all values.
    pub fn of(generic: &CachedPlan, bound: Bound) -> Option<Self> {
        let classifier = generic.planned.classifier.clone()?;
        let is_small = generic.small && (generic.planned.plan.has_point_shape() || !classifier.has_large_classes());
        (bound.needs_values || !is_small).then(|| Self {
            bound,
            classifier,
            classes: Box::default(),
            last: AtomicUsize::new(NEVER_RUN),
        })
    }

    pub fn classes(&self) -> impl Iterator<Item = &(ValueClass, Choice)> {
        self.classes.iter().map_while(|slot| slot.get().map(|class| &**class))
    }

    /// Records the choice for a class, unless another session has added the class or filled the last slot meanwhile.
    pub fn add(&self, class: &ValueClass, choice: &Choice) {
        for slot in self.classes.iter() {
            if slot.get_or_init(|| Box::new((class.clone(), choice.clone()))).0 == *class {
                break;
            }
        }
    }

    pub fn last(&self) -> Option<Choice> {
        match self.last.load(Ordering::Acquire) {
            NEVER_RUN => None,
            LAST_GENERIC => Some(Choice::Generic),
            LAST_CUSTOM => Some(Choice::Custom),
            position => self.classes[position].get().map(|class| class.1.clone()),
        }
    }

    pub fn set_last(&self, choice: &Choice) {
        let last = match choice {
            Choice::Generic => LAST_GENERIC,
            Choice::Custom => LAST_CUSTOM,
            Choice::Class(plan) => self
                .classes()
                .position(|(_, kept)| matches!(kept, Choice::Class(kept) if Arc::ptr_eq(kept, plan)))
                .unwrap_or(LAST_CUSTOM),
        };
        // A store would take the cache line from the other sessions.
        if self.last.load(Ordering::Relaxed) != last {
            self.last.store(last, Ordering::Release);
        }
    }

    /// Returns the estimated memory of the plans that are kept for classes of parameter values.
    pub fn bytes(&self) -> usize {
        self.classes().map(|(_, choice)| if let Choice::Class(plan) = choice { plan.bytes } else { 0 }).sum()
    }
}
