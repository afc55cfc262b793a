//! The use of templates for a client's statements with literals: simple queries, and the unnamed prepared statement.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};

use super::Session;
use crate::features::portal::BoundStatement;
use crate::plans::cache::KeyRef;
use crate::plans::prepared::{HeldStatement, Prepared};
use crate::plans::templates::Instance;
use crate::runner::planning::{have_same_description, keep_known};
use crate::runner::templates::Written;

impl Session {
    /// Finds a template for a query string. Nothing is parsed or planned. The instance has a plan unless the statement has
    /// parameters. `hints` are the types that the client has given for them.
    pub(super) fn find_instance(&mut self, source: &str, hints: &[u32]) -> Result<Option<Arc<Instance>>> {
        let Some(shape) = self.context.shape_of(source) else { return Ok(None) };
        let environment = self.context.environment();
        let Some(known) = self.context.server.plans.templates(KeyRef::of_shape(&shape, hints, &environment)) else {
            return Ok(None);
        };
        for template in known.matching(&shape) {
            self.check_not_failed()?;
            // As in planning, the catalog and the literals are read in a transaction.
            self.transaction()?;
            let eval = self.spare_eval.renew(&self.context);
            if let Some(instance) = self.context.instance_of(template, &shape, source, &environment, eval)? {
                return Ok(Some(Arc::new(instance)));
            }
        }
        Ok(None)
    }

    /// Offers a statement without parameters, which has just been prepared, as the example for a template.
    pub(super) fn keep_template(&mut self, prepared: &Prepared) -> Result<()> {
        let Some(plan) = prepared.plans.lock().first().cloned() else { return Ok(()) };
        let Some(shape) = self.context.shape_of(prepared.text()) else { return Ok(()) };
        self.runner()?.keep_template(&Written { prepared, shape: &shape, plan: &plan, hints: &[], values: &[] })
    }

    /// Chooses the plan of a new portal with parameters, locks its tables, and offers it as the example for a template.
    pub(super) fn lock_example(&mut self, statement: &mut BoundStatement, hints: &[u32]) -> Result<()> {
        let (prepared, values) = statement.planned();
        let plan = self.runner()?.locked_plan(prepared, values)?;
        self.runner()?.offer_example(prepared, &plan, hints, values)?;
        statement.plan = Some(plan);
        Ok(())
    }

    /// Locks the tables of a new portal that a template serves. If the template has no plan for the portal's values, or has
    /// become invalid since the Parse message, the portal gets a statement of its own.
    pub(super) fn lock_template_of(&mut self, statement: &mut BoundStatement) -> Result<()> {
        let Some(instance) = statement.instance.clone() else { return Ok(()) };
        if !self.runner()?.lock_instance(&instance)? {
            return self.leave_template(statement);
        }
        statement.plan = instance.plan.clone();
        Ok(())
    }

    /// Prepares the statement of a new portal as it is written, if a template has served it so far.
    fn leave_template(&mut self, statement: &mut BoundStatement) -> Result<()> {
        let Some(instance) = statement.instance.clone() else { return Ok(()) };
        self.context.interrupt.announce_long_work();
        let template = &instance.template;
        let parsed = self.parse_script(&instance.source)?.pop().expect("a shape is one statement");
        self.transaction()?;
        let is_valid = template.generic.holds(&self.context.environment(), &self.context.catalog()?);
        let fresh = is_valid.then(|| self.prepare_parsed(Some(parsed.clone()), &template.hints)).transpose()?;
        let mut example_hints = None;
        let prepared = match fresh.filter(|fresh| fresh.parameters == template.prepared.parameters) {
            // The statement means what it meant at the Parse message, so it enters the plan cache as it would have then.
            Some(fresh) => {
                let fresh = Arc::new(fresh);
                if !keep_known(&self.context, &instance.source, &template.hints, false, &fresh) {
                    example_hints = Some(template.hints.clone());
                }
                fresh
            }
            // The catalog or the settings have changed, but the values have been decoded by the described types.
            None => {
                let types: Vec<_> = template.prepared.parameters.iter().copied().map(Some).collect();
                Arc::new(self.runner()?.prepare(parsed, &types)?)
            }
        };
        if !have_same_description(prepared.columns.as_deref(), statement.prepared.columns.as_deref()) {
            return Err(SqlError::result_type_changed());
        }
        // Further Bind messages for the same statement must not parse it again.
        if let Some(named) = self.unnamed_statement.as_mut()
            && named.instance.as_ref().is_some_and(|own| Arc::ptr_eq(&own.source, &instance.source))
        {
            let named = Arc::make_mut(named);
            named.instance = None;
            named.prepared = prepared.clone();
        }
        statement.prepared = HeldStatement::shared(prepared);
        statement.parameters = instance.client_values();
        statement.instance = None;
        statement.example_hints = example_hints;
        Ok(())
    }
}
