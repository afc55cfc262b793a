//! The search for the template of a statement, which clients and dynamic SQL share.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_monitoring::statement_statistics::Shaped;
use alluvium_planner::dependencies::PlanEnvironment;
use alluvium_settings::PlanCacheMode;
use alluvium_syntax::Shape;
use alluvium_types::functions::EvalContext;

use super::SessionContext;
use crate::plans::cache::MAX_TEXT_BYTES;
use crate::plans::templates::{Instance, MAX_SHAPED_BYTES, Template};

impl SessionContext {
    /// Returns the shape of a query string, if the session may use a template for it.
    pub(crate) fn shape_of<'t>(&self, source: &'t str) -> Option<Shape<'t>> {
        let is_forbidden = matches!(self.settings().typed().plan_cache_mode, PlanCacheMode::ForceCustom);
        if is_forbidden || source.len() > MAX_SHAPED_BYTES {
            return None;
        }
        if source.len() > MAX_TEXT_BYTES {
            // The search for a template begins as point work, but so many literals take longer to read.
            self.interrupt.announce_long_work();
        }
        alluvium_syntax::shape(source).filter(|shape| shape.key().len() <= MAX_SHAPED_BYTES)
    }

    /// Returns whether templates may serve statements with parameters. The plans of a template depend on their values.
    pub(crate) fn may_classify_parameters(&self) -> bool {
        matches!(self.settings().typed().plan_cache_mode, PlanCacheMode::Auto)
    }

    /// Returns a query string as an instance of a template that matches its shape, if the template serves it. The instance has a plan
    /// unless the statement has parameters.
    #[inline]
    pub(crate) fn instance_of(
        &self,
        template: &Arc<Template>,
        shape: &Shape<'_>,
        source: &str,
        environment: &Arc<PlanEnvironment>,
        eval: &EvalContext,
    ) -> Result<Option<Instance>> {
        if !template.holds(environment, &*self.held_catalog()?) {
            return Ok(None);
        }
        let Some(values) = self.unless_notifying(|| template.parameters.values(shape, eval)) else { return Ok(None) };
        let awaits_values = !template.prepared.parameters.is_empty();
        let plan = if awaits_values { None } else { template.plan_for(&values, eval).ready() };
        Ok((plan.is_some() || awaits_values && self.may_classify_parameters()).then(|| Instance {
            template: template.clone(),
            plan,
            values: values.into(),
            source: source.into(),
            range: shape.range(),
            own_shaped: (!shape.long_lists().is_empty()).then(|| Shaped::new(&source[shape.range()])),
        }))
    }
}
