//! Dynamic SQL. To the plan cache, it is a client's unnamed statement whose parameters are the values of USING.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Datum;

use super::{Nested, NestedRows, Snapshot};
use crate::plans::cache::{KeyRef, MAX_TEXT_BYTES};
use crate::plans::kinds::is_plannable;
use crate::plans::nested_statement::NestedStatement;
use crate::plans::prepared::Prepared;
use crate::plans::templates::Instance;
use crate::runner::planning::keep_known;

/// Returns the text under which the plan cache keeps a statement, unless it is one of several. No client can send this text, and
/// so get a statement that was bound with variables.
fn text_key(statement: &NestedStatement) -> Option<String> {
    let source = &statement.parsed.source;
    let is_alone = alluvium_syntax::without_semicolon(source).trim() == statement.parsed.text;
    (is_alone && source.len() < MAX_TEXT_BYTES / 2).then(|| format!("\0EXECUTE {source}"))
}

impl Nested<'_> {
    /// Starts a statement that runs only once, by a plan from the cache if there is one.
    pub(super) fn run_once(&mut self, statement: &NestedStatement, mut values: Arc<[Datum]>) -> Result<NestedRows> {
        // A template knows neither the fields of a row nor the snapshot of a caller.
        if !is_plannable(&statement.parsed.ast)
            || statement.takes_rows()
            || matches!(self.snapshot, Snapshot::Caller(_))
        {
            return self.run(statement, values);
        }
        self.timed(statement, |nested| {
            alluvium_base::stack::check()?;
            nested.note_started()?;
            let hints: Vec<u32> = statement.types.iter().map(|data_type| data_type.oid()).collect();
            let key = text_key(statement);
            if let Some(known) = key.as_ref().map(|key| nested.known(key, &hints, statement)).transpose()?.flatten() {
                *statement.prepared.lock() = Some(known);
                let (prepared, plan) = nested.locked_plan(statement, &mut values)?;
                return Ok(NestedRows::new(prepared.columns.clone(), nested.start(&plan, values)?));
            }
            if let Some(Instance { template, plan: Some(plan), values, .. }) =
                nested.locked_instance(statement, &hints, &values)?
            {
                return Ok(NestedRows::new(template.prepared.columns.clone(), nested.start(&plan, values)?));
            }
            let (prepared, plan) = nested.locked_plan(statement, &mut values)?;
            if !key.is_some_and(|key| keep_known(&nested.runner.context, &key, &hints, false, &prepared)) {
                nested.runner.offer_example(&prepared, &plan, &hints, &values)?;
            }
            Ok(NestedRows::new(prepared.columns.clone(), nested.start(&plan, values)?))
        })
    }

    /// Returns a statement from the plan cache, if preparing it again would give the same result.
    fn known(&self, text: &str, types: &[u32], statement: &NestedStatement) -> Result<Option<Arc<Prepared>>> {
        let context = &self.runner.context;
        let environment = context.environment();
        let key = KeyRef { text, types, internal: false, environment: &environment };
        let Some(prepared) = context.server.plans.get(key) else { return Ok(None) };
        let is_same =
            prepared.parameters == statement.types && prepared.still_means(&environment, &*context.held_catalog()?);
        Ok(is_same.then_some(prepared))
    }

    /// Finds a template with a plan for a statement and its values, and locks its tables.
    fn locked_instance(
        &mut self,
        statement: &NestedStatement,
        hints: &[u32],
        values: &[Datum],
    ) -> Result<Option<Instance>> {
        let context = self.runner.context.clone();
        let text = &statement.parsed.text;
        let Some(shape) = context.shape_of(text) else { return Ok(None) };
        let environment = context.environment();
        let Some(known) = context.server.plans.templates(KeyRef::of_shape(&shape, hints, &environment)) else {
            return Ok(None);
        };
        // A client's statement of the same shape may have further parameters, whose types the planner has inferred.
        for template in known.matching(&shape).filter(|template| template.prepared.parameters == statement.types) {
            let Some(instance) = context.instance_of(template, &shape, text, &environment, &self.eval)? else {
                continue;
            };
            let instance = if values.is_empty() { instance } else { instance.bind(values, &self.eval) };
            let generation = self.generation;
            let is_locked = self.runner.lock_instance(&instance)?;
            // The statement may have waited for the lock of a table that another transaction has changed.
            self.refresh();
            return Ok((is_locked && self.generation == generation).then_some(instance));
        }
        Ok(None)
    }
}
