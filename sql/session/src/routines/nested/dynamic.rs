//! Dynamic SQL. To the plan cache, it is a client's unnamed statement whose parameters are the values of USING.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Datum;

use super::{Nested, NestedRows, Snapshot};
use crate::plans::cache::KeyRef;
use crate::plans::kinds::is_plannable;
use crate::plans::nested_statement::NestedStatement;
use crate::plans::templates::Instance;

impl Nested<'_> {
    /// Starts a statement that runs only once, by the plan of a template if there is one.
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
            if let Some(Instance { template, plan: Some(plan), values, .. }) =
                nested.locked_instance(statement, &hints, &values)?
            {
                return Ok(NestedRows::new(template.prepared.columns.clone(), nested.start(&plan, values)?));
            }
            let (prepared, plan) = nested.locked_plan(statement, &mut values)?;
            nested.runner.offer_example(&prepared, &plan, &hints, &values)?;
            Ok(NestedRows::new(prepared.columns.clone(), nested.start(&plan, values)?))
        })
    }

    /// Finds a template with a plan for a statement and its values, and locks its tables.
    fn locked_instance(
        &mut self,
        statement: &NestedStatement,
        hints: &[u32],
        values: &[Datum],
    ) -> Result<Option<Instance>> {
        let (context, text) = (self.runner.context.clone(), &statement.parsed.text);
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
