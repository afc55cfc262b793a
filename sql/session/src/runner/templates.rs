//! The making of templates, from statements that have just been planned as they are written.
//!
//! The planner checks that parameters preserve a statement's meaning ([`alluvium_planner::literals`]). This module checks that
//! they preserve its plan: a plan with parameters is kept only if it agrees with the plan of the written statement. That
//! check is repeated for each class of values. If either check fails, a bisection finds the literals that must stay fixed.
//!
//! If the client sends parameters too, the plan of the written statement is the one that was chosen for their values.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::snapshot::older_snapshot::Reader;
use alluvium_planner::literals::{Example, Parameterized};
use alluvium_planner::plan::{BULK_COST, Node};
use alluvium_planner::{CLASS_RATIO, ValueClass, fingerprint, plan_for_class};
use alluvium_syntax::Shape;
use alluvium_syntax::ast::ParsedStatement;
use alluvium_types::Datum;

use super::Runner;
use super::variants::highest_sufficient_cost;
use crate::plans::cache::KeyRef;
use crate::plans::kinds::dml_of;
use crate::plans::prepared::{CachedPlan, DescribedPlan, Prepared, hinted_types};
use crate::plans::templates::{Attempt, Instance, MAX_PADDED_BYTES, PlanForValues, Template, Templates, has_room};
use crate::plans::variants::Choice;

/// The maximum number of sets of literals that are tried as parameters for one template.
pub(crate) const MAX_TRIALS: usize = 24;
/// The number of misses after which a shape gets another attempt, because its earlier examples may have been untypical.
const MISSES_BETWEEN_ATTEMPTS: u32 = 1024;
/// The highest cost of a statement that gets a template. Other values of its class then stay below the cost from which
/// the columnar engine is considered.
pub(crate) const MAX_COST: f64 = BULK_COST / CLASS_RATIO;
/// The maximum memory of a plan whose statement gets a template.
pub(crate) const MAX_PLAN_BYTES: usize = 4 << 20;
/// The factor by which the padding of a list may raise the cost of a plan.
const PADDING_TOLERANCE: f64 = 1.25;

/// A statement and the plan that was made for its literals and for the values of its parameters.
pub(crate) struct Written<'a> {
    pub prepared: &'a Prepared,
    pub shape: &'a Shape<'a>,
    pub plan: &'a CachedPlan,
    /// The parameter types of the Parse message.
    pub hints: &'a [u32],
    /// The values of the client's parameters.
    pub values: &'a [Datum],
}

impl Written<'_> {
    /// Returns whether a plan with parameters has the same result columns and operators, no further locks, and about the
    /// same cost.
    fn agrees_with(&self, plan: &CachedPlan) -> bool {
        let own = &self.plan.planned;
        let other = &plan.planned;
        let tolerance = if self.shape.long_lists().is_empty() { 1.0 } else { PADDING_TOLERANCE };
        let highest_cost = (highest_sufficient_cost(self.plan) + subquery_cost(self.plan)) * tolerance;
        // Partitions may differ greatly in size, and a class does not tell which of them its values choose.
        let is_cheap = other.partitions.is_empty() && plan.cost() + subquery_cost(plan) <= highest_cost;
        (plan.small || is_cheap)
            && own.plan.columns == other.plan.columns
            && fingerprint(&own.plan, 0) == fingerprint(&other.plan, 0)
            && other.tables.iter().all(|lock| own.tables.contains(lock))
    }
}

/// Returns the cost of running each subquery once. The cost of a plan need not include its subqueries.
fn subquery_cost(plan: &CachedPlan) -> f64 {
    let mut cost = 0.0;
    plan.planned.plan.for_each_node(&mut |part| part.for_each_subplan(&mut |subplan| cost += subplan.total_cost));
    cost
}

/// Returns whether a plan is so short that sharing it saves a noticeable part of a statement's time.
fn is_worth_sharing(plan: &CachedPlan) -> bool {
    let mut is_columnar = false;
    plan.planned.plan.for_each_node(&mut |part| is_columnar |= matches!(part.node, Node::Columnar { .. }));
    !is_columnar && plan.cost() + subquery_cost(plan) <= MAX_COST && plan.bytes <= MAX_PLAN_BYTES
}

impl Runner {
    /// Offers a statement with the plan that has been chosen for its values as the example for a template.
    pub(crate) fn offer_example(
        &self,
        prepared: &Prepared,
        plan: &Arc<CachedPlan>,
        hints: &[u32],
        values: &[Datum],
    ) -> Result<()> {
        // A plan that is neither custom nor generic was made for an old snapshot, and says nothing about other statements.
        let is_usual = plan.custom || prepared.plans.lock().iter().any(|generic| Arc::ptr_eq(generic, plan));
        if is_usual
            && self.context.may_classify_parameters()
            && let Some(shape) = self.context.shape_of(prepared.text())
        {
            self.keep_template(&Written { prepared, shape: &shape, plan, hints, values })?;
        }
        Ok(())
    }

    /// Lets later statements share the plan of a statement that has just been prepared, if its shape has been seen before.
    pub(crate) fn keep_template(&self, written: &Written<'_>) -> Result<()> {
        let Written { prepared, shape, plan, hints, .. } = *written;
        if self.context.has_changed_catalog() || !prepared.may_be_shared() || !is_worth_sharing(plan) {
            return Ok(());
        }
        let catalog = self.context.catalog()?;
        let environment = self.context.environment_in(&catalog);
        // A plan for a past state of the database never holds, and neither would its template.
        if catalog.is_past() || !plan.holds(&environment, &catalog) || !prepared.still_means(&environment, &catalog) {
            return Ok(());
        }
        let key = KeyRef::of_shape(shape, hints, &environment);
        let cache = &self.context.server.plans;
        let known = cache.templates(key).filter(|known| known.list.iter().all(|own| own.holds(&environment, &catalog)));
        let is_due = match &known {
            Some(known) => !self.serves(known, written) && self.is_attempt_due(known, key, shape),
            None => cache.shape_comes_again(key, &[]),
        };
        if is_due {
            let template = self.context.unless_notifying(|| self.make_template(written));
            let previous_attempt = known.as_ref().map(|known| known.last_attempt).unwrap_or_default();
            // An interrupt makes trials fail, so a template that has been found may fix too many literals.
            let last_attempt = match self.context.interrupt.check() {
                Ok(()) if template.is_some() => Attempt::Succeeded,
                Err(_) if previous_attempt == Attempt::Succeeded => Attempt::Interrupted,
                _ => Attempt::Failed,
            };
            let mut list = known.map_or_else(Vec::new, |known| known.list.clone());
            if let Some(template) = template.filter(|_| last_attempt == Attempt::Succeeded) {
                while !has_room(&list) {
                    list.pop();
                }
                list.push(Arc::new(template));
            }
            cache.insert_templates(key, Templates { list, last_attempt, ..Templates::default() });
        }
        Ok(())
    }

    /// Returns whether a known template has a plan for the statement, after adding one if its values are of a new class.
    fn serves(&self, known: &Templates, written: &Written<'_>) -> bool {
        let eval = self.context.eval_context();
        let serves = |template: &Template| {
            let values = template.parameters.values(written.shape, &eval)?;
            self.provide_plan(template, values, written)
        };
        known.matching(written.shape).any(|template| self.context.unless_notifying(|| serves(template)).is_some())
    }

    /// Counts a miss, and returns whether a further template is worth an attempt. It is if the literals that will probably
    /// stay fixed have had the same values before.
    fn is_attempt_due(&self, known: &Templates, key: KeyRef<'_>, shape: &Shape<'_>) -> bool {
        if known.last_attempt == Attempt::Interrupted
            || known.misses.fetch_add(1, Ordering::Relaxed) == MISSES_BETWEEN_ATTEMPTS
        {
            return true;
        }
        let may_grow = known.last_attempt == Attempt::Succeeded && has_room(&known.list);
        known.list.last().filter(|_| may_grow).is_some_and(|newest| {
            let fixed: Vec<_> = newest.fixed.iter().map(|(literal, _)| shape.spelling(*literal)).collect();
            self.context.server.plans.shape_comes_again(key, &fixed)
        })
    }

    /// Makes a template with as many parameters as the trials find. An error only means that there is no template.
    fn make_template(&self, written: &Written<'_>) -> Option<Template> {
        self.context.interrupt.announce_long_work();
        let text = written.shape.padded_text();
        // Padding repeats the last item of a list, which may be much longer than the others.
        if text.len() > MAX_PADDED_BYTES {
            return None;
        }
        let shape = alluvium_syntax::shape(&text).filter(|padded| padded.key() == written.shape.key())?;
        let parsed = alluvium_syntax::parse(&text).ok()?.pop()?;
        let statement = dml_of(&parsed).ok()?;
        let hints = hinted_types(written.hints, &self.context.eval_context()).ok()?;
        let bound =
            self.in_context_of(written.plan, &text, |context| Ok(Example::bind(statement, &shape, &hints, &context)));
        let example = bound.ok()?.filter(|example| example.client_types() == written.prepared.parameters)?;
        let candidates = example.candidates();
        let mut pending = vec![candidates.as_slice()];
        let mut accepted = BTreeSet::new();
        let mut best = None;
        for _ in 0..MAX_TRIALS {
            let Some(group) = pending.pop().filter(|group| !group.is_empty()) else { break };
            alluvium_base::supervision::poll().ok()?;
            let tried = accepted.iter().chain(group).copied().collect();
            if let Some(template) = self.try_template(&parsed, &example, &tried, written) {
                accepted = tried;
                best = Some(template);
            } else if group.len() > 1 {
                // The second half is tried first, because literals vary more often in conditions than in a select list.
                let (first, second) = group.split_at(group.len() / 2);
                pending.extend([first, second]);
            }
        }
        best
    }

    /// Makes the template in which these literals are parameters, if that changes neither the meaning nor the plan.
    fn try_template(
        &self,
        parsed: &ParsedStatement,
        example: &Example<'_>,
        literals: &BTreeSet<usize>,
        written: &Written<'_>,
    ) -> Option<Template> {
        let mut found = None;
        let generic = self.make_generic_plan(&parsed.source, &[], None, &mut |context| {
            let Parameterized { bound, parameters, values, may_match_index } = example
                .with_parameters(literals, context)
                .ok_or_else(|| SqlError::unsupported("a parameter in place of this literal"))?;
            found = Some((parameters, values, may_match_index));
            Ok(bound)
        });
        let generic = Arc::new(generic.ok()?);
        let (parameters, values, may_match_index) = found?;
        if may_match_index && !generic.small || generic.variants.is_none() && !written.agrees_with(&generic) {
            return None;
        }
        let text_bytes = parsed.text.len();
        let shaped = written.prepared.shaped().clone();
        let text = shaped.text.to_string();
        let parsed = ParsedStatement { ast: parsed.ast.clone(), text, source: shaped.text.clone(), ..*parsed };
        let prepared = Prepared {
            parameters: written.prepared.parameters.clone(),
            columns: written.prepared.columns.clone(),
            dependencies: Some(generic.dependencies.clone()),
            described_plan: Some(DescribedPlan::from(&*generic)),
            shaped: shaped.into(),
            is_template: true,
            ..Prepared::new(Some(parsed))
        };
        prepared.keep_plan(generic.clone());
        let fixed = (0..written.shape.literal_count()).filter(|literal| !literals.contains(literal));
        let fixed = fixed.map(|literal| (literal, written.shape.spelling(literal).into())).collect();
        let is_outgrown = AtomicBool::new(false);
        let template = Template {
            prepared: Arc::new(prepared),
            generic,
            hints: written.hints.into(),
            parameters,
            fixed,
            text_bytes,
            is_outgrown,
        };
        self.provide_plan(&template, values, written).map(|_| template)
    }

    /// Returns the template's plan for the values of the written statement. The plan is made if their class is new.
    /// `values` has those of the literals, and room for those of the client.
    fn provide_plan(
        &self,
        template: &Template,
        mut values: Vec<Datum>,
        written: &Written<'_>,
    ) -> Option<Arc<CachedPlan>> {
        values[..template.prepared.parameters.len()].clone_from_slice(written.values);
        match template.plan_for(&values, &self.context.eval_context()) {
            PlanForValues::Ready(plan) => Some(plan),
            PlanForValues::NewClass(class) => self.add_template_class(template, &class, &values, written),
            PlanForValues::Unsuited => None,
        }
    }

    fn add_template_class(
        &self,
        template: &Template,
        class: &ValueClass,
        values: &[Datum],
        written: &Written<'_>,
    ) -> Option<Arc<CachedPlan>> {
        self.context.interrupt.announce_long_work();
        let variants = template.generic.variants.as_ref().expect("only a plan with variants has classes");
        let plan = self.make_variant(&template.prepared, &template.generic, |context| {
            plan_for_class(&variants.bound, &variants.classifier, class, values, context)
        });
        let plan = plan.ok()?;
        self.context.server.plans.note_plan(plan.bytes);
        let plan = written.agrees_with(&plan).then(|| Arc::new(plan));
        variants.add(class, &plan.clone().map_or(Choice::Custom, Choice::Class));
        plan
    }

    /// Checks the privileges of a statement that a template serves, and locks its tables. Returns false if the plan is
    /// missing, is no longer valid, or does not suit the transaction's snapshot.
    pub(crate) fn lock_instance(&self, instance: &Instance) -> Result<bool> {
        let Instance { template, plan: Some(plan), values, .. } = instance else { return Ok(false) };
        if !template.generic.still_fits_sizes(&*self.transaction) {
            template.is_outgrown.store(true, Ordering::Relaxed);
        }
        let locked = self.lock_chosen_plan(&template.prepared, values, |catalog| {
            Ok(template.holds(&self.context.environment_in(catalog), catalog).then(|| plan.clone()))
        })?;
        let Some((plan, catalog)) = locked else { return Ok(false) };
        let catalogs = &self.context.server.catalogs;
        let changes = &self.context.connection.changes;
        Ok(plan
            .planned
            .adapt_to_snapshot(catalogs, &catalog, Reader::NewStatement(&*self.transaction), changes)?
            .is_none())
    }
}
