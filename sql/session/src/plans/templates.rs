//! [`Template`]: the plans that statements of one shape share, although their literals differ.
//!
//! A template has parameters in place of some literals. The others are *fixed*: the binder or the planner has used their
//! values, so the template serves only statements that repeat them. A shape can therefore have several templates.
//!
//! The client's own parameters come before those for literals. Their values arrive with the Bind message, so the Parse message
//! of such a statement finds only the template, and each Bind message chooses one of its plans.
//!
//! A template is never planned again. If it has no valid plan for a statement, the statement is planned as it is written.
//! `sql/session/src/runner/templates.rs` makes templates from such statements.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use alluvium_catalog::Catalog;
use alluvium_monitoring::statement_statistics::Shaped;
use alluvium_planner::ValueClass;
use alluvium_planner::dependencies::PlanEnvironment;
use alluvium_planner::literals::LiteralParameters;
use alluvium_syntax::Shape;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use super::prepared::{CachedPlan, Prepared};
use super::variants::{Choice, MAX_CLASSES};

/// The maximum number of templates of one shape.
pub(crate) const MAX_TEMPLATES: usize = 8;
/// The maximum length of a statement that a template serves, and of its shape. A statement with many rows of VALUES is too long
/// to be cached as it is written, but takes longer to plan than to run.
pub(crate) const MAX_SHAPED_BYTES: usize = 64 << 10;
/// The maximum length of a template's example with its padding.
pub(crate) const MAX_PADDED_BYTES: usize = MAX_SHAPED_BYTES * 3 / 2;
/// The maximum length of the texts in the entry of a shape: its key, the earlier examples, and the newest example.
pub(super) const MAX_ENTRY_BYTES: usize = 2 * MAX_SHAPED_BYTES + MAX_PADDED_BYTES;

/// Returns whether a shape with these templates may get another one.
pub(crate) fn has_room(list: &[Arc<Template>]) -> bool {
    list.len() < MAX_TEMPLATES && list.iter().map(|template| template.text_bytes).sum::<usize>() <= MAX_SHAPED_BYTES
}

/// The entry of a shape in the plan cache.
#[derive(Default)]
pub(crate) struct Templates {
    /// The templates, oldest first.
    pub list: Vec<Arc<Template>>,
    /// The outcome of the last attempt to add a template.
    pub last_attempt: Attempt,
    /// The number of statements that no template has served since that attempt.
    pub misses: AtomicU32,
}

impl Templates {
    /// Returns the templates whose fixed literals a statement has. The newest comes first, because it may have been made for
    /// values that an older one does not suit, and a Parse message must choose without knowing all values.
    pub fn matching<'a>(&'a self, shape: &'a Shape<'_>) -> impl Iterator<Item = &'a Arc<Template>> {
        self.list.iter().rev().filter(|template| template.matches(shape))
    }
}

/// The outcome of an attempt to make a template.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Attempt {
    #[default]
    Succeeded,
    /// The statement was interrupted, which says nothing about its shape. The next statement repeats the attempt.
    Interrupted,
    /// No template was found, or an attempt was interrupted again. The attempts themselves may exceed a timeout or the memory
    /// limit, and must not make every statement fail.
    Failed,
}

/// The plans for the statements of a shape that agree in its fixed literals.
pub(crate) struct Template {
    /// The statement as portals see it. It declares only the client's parameters, and its text has no literals. It must not
    /// be planned, because its syntax tree has the literals of the statement from which the template was made.
    pub prepared: Arc<Prepared>,
    /// The plan for all values, unless it has variants.
    pub generic: Arc<CachedPlan>,
    /// The parameter types of the Parse message, which are a part of the key in the plan cache.
    pub hints: Arc<[u32]>,
    pub parameters: LiteralParameters,
    /// The number and the spelling of each fixed literal.
    pub fixed: Vec<(usize, Box<str>)>,
    /// The length of the statement from which the template was made.
    pub text_bytes: usize,
    /// Whether the sizes of the tables have changed too much for the plans.
    pub is_outgrown: AtomicBool,
}

/// The result of looking for the plan for some values.
pub(crate) enum PlanForValues {
    Ready(Arc<CachedPlan>),
    /// The values are the first of their class.
    NewClass(ValueClass),
    /// The values need a plan of their own.
    Unsuited,
}

impl PlanForValues {
    /// Returns the plan, if it exists already.
    pub fn ready(self) -> Option<Arc<CachedPlan>> {
        if let Self::Ready(plan) = self { Some(plan) } else { None }
    }
}

impl Template {
    /// Returns whether the template may be used in this environment and this catalog.
    pub fn holds(&self, environment: &Arc<PlanEnvironment>, catalog: &Arc<Catalog>) -> bool {
        !self.is_outgrown.load(Ordering::Relaxed) && self.generic.holds(environment, catalog)
    }

    /// Returns whether a statement of the template's shape has its fixed literals.
    fn matches(&self, shape: &Shape<'_>) -> bool {
        self.fixed.iter().all(|(literal, spelling)| shape.spelling(*literal) == &**spelling)
    }

    /// Looks for the plan for these values of the parameters.
    pub fn plan_for(&self, values: &[Datum], eval: &EvalContext) -> PlanForValues {
        let Some(variants) = &self.generic.variants else { return PlanForValues::Ready(self.generic.clone()) };
        let class = variants.classifier.classify(values, eval);
        match variants.classes().find(|(known, _)| *known == class) {
            Some((_, Choice::Generic)) => PlanForValues::Ready(self.generic.clone()),
            Some((_, Choice::Class(plan))) => PlanForValues::Ready(plan.clone()),
            None if variants.classes().count() < MAX_CLASSES => PlanForValues::NewClass(class),
            Some((_, Choice::Custom)) | None => PlanForValues::Unsuited,
        }
    }
}

/// A client's statement that a template serves.
#[derive(Clone)]
pub(crate) struct Instance {
    pub template: Arc<Template>,
    /// The plan for the values. A statement with parameters of the client has none before it is bound, or if the template has
    /// no plan for the client's values.
    pub plan: Option<Arc<CachedPlan>>,
    /// The values of the plan's parameters. Those of the client are NULL before the statement is bound.
    pub values: Arc<[Datum]>,
    /// The query string as the client has sent it.
    pub source: Arc<str>,
    /// The place of the statement in `source`.
    pub range: std::ops::Range<usize>,
    /// The statement's identity in the statistics, if the lengths of its lists may differ from the template's.
    pub own_shaped: Option<Shaped>,
}

impl Instance {
    /// Returns the statement with the values of the client's parameters, and with the plan for their class.
    pub fn bind(&self, client_values: &[Datum], eval: &EvalContext) -> Self {
        assert_eq!(client_values.len(), self.template.prepared.parameters.len());
        let values: Arc<[Datum]> = client_values.iter().chain(&self.values[client_values.len()..]).cloned().collect();
        Self { plan: self.template.plan_for(&values, eval).ready(), values, ..self.clone() }
    }

    /// Returns the values of the client's parameters.
    pub fn client_values(&self) -> Arc<[Datum]> {
        self.values[..self.template.prepared.parameters.len()].into()
    }

    /// Returns the statement as the client has written it.
    pub fn text(&self) -> &str {
        &self.source[self.range.clone()]
    }
}
