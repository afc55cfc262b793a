//! The use of templates for a client's statements with literals: simple queries, and the unnamed prepared statement.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_monitoring::statement_statistics::Shaped;
use alluvium_settings::PlanCacheMode;
use alluvium_syntax::Shape;

use super::Session;
use crate::plans::cache::{KeyRef, MAX_TEXT_BYTES};
use crate::plans::prepared::Prepared;
use crate::plans::templates::{Instance, MAX_SHAPED_BYTES, PlanForValues};
use crate::runner::planning::have_same_description;

impl Session {
    /// Returns the shape of a query string, if the session may use a template for it.
    fn shape_of<'t>(&self, source: &'t str) -> Option<Shape<'t>> {
        let is_forbidden = matches!(self.context.settings().typed().plan_cache_mode, PlanCacheMode::ForceCustom);
        if is_forbidden || source.len() > MAX_SHAPED_BYTES {
            return None;
        }
        if source.len() > MAX_TEXT_BYTES {
            // The search for a template begins as point work, but so many literals take longer to read.
            self.context.interrupt.announce_long_work();
        }
        alluvium_syntax::shape(source).filter(|shape| shape.key().len() <= MAX_SHAPED_BYTES)
    }

    /// Finds a template that has a plan for a query string. Nothing is parsed or planned.
    pub(super) fn find_instance(&mut self, source: &str) -> Result<Option<Arc<Instance>>> {
        let Some(shape) = self.shape_of(source) else { return Ok(None) };
        let environment = self.context.environment();
        let Some(known) = self.context.server.plans.templates(KeyRef::of_shape(&shape, &environment)) else {
            return Ok(None);
        };
        for template in known.list.iter().filter(|template| template.matches(&shape)) {
            self.check_not_failed()?;
            // As in planning, the catalog and the literals are read in a transaction.
            self.transaction()?;
            if !template.holds(&environment, &self.context.catalog()?) {
                continue;
            }
            let eval = self.context.eval_context();
            if let Some(values) = self.context.unless_notifying(|| template.parameters.values(&shape, &eval))
                && let PlanForValues::Ready(plan) = template.plan_for(&values, &eval)
            {
                return Ok(Some(Arc::new(Instance {
                    template: template.clone(),
                    plan,
                    values: values.into(),
                    source: source.into(),
                    range: shape.range(),
                    own_shaped: (!shape.long_lists().is_empty()).then(|| Shaped::new(&source[shape.range()])),
                })));
            }
        }
        Ok(None)
    }

    /// Offers a statement that has just been prepared as the example for a template.
    pub(super) fn keep_template(&mut self, prepared: &Prepared) -> Result<()> {
        match self.shape_of(prepared.text()).filter(|_| prepared.has_plan()) {
            Some(shape) => self.runner()?.keep_template(prepared, &shape),
            None => Ok(()),
        }
    }

    /// Locks the tables of a new portal that a template serves. If the template has become invalid since the Parse
    /// message, the portal gets a statement of its own.
    pub(super) fn lock_template_of(&mut self, name: &str) -> Result<()> {
        let Some(instance) = self.portals.get(name).and_then(|portal| portal.instance.clone()) else { return Ok(()) };
        if !self.runner()?.lock_instance(&instance)? {
            return self.leave_template(name);
        }
        self.portals.get_mut(name).expect("still there").plan = Some(instance.plan.clone());
        Ok(())
    }

    /// Prepares the statement of a new portal as it is written, if a template has served it so far.
    pub(super) fn leave_template(&mut self, name: &str) -> Result<()> {
        let Some(instance) = self.portals.get(name).and_then(|portal| portal.instance.clone()) else { return Ok(()) };
        self.context.interrupt.announce_long_work();
        let parsed = self.parse_script(&instance.source)?.pop();
        let prepared = self.prepare_parsed(parsed, &[])?;
        let portal = self.portals.get_mut(name).expect("still there");
        if !have_same_description(prepared.columns.as_deref(), portal.columns.as_deref()) {
            return Err(SqlError::result_type_changed());
        }
        portal.prepared = Arc::new(prepared);
        portal.parameters = Arc::from([]);
        portal.instance = None;
        Ok(())
    }
}
