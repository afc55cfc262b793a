//! [`Premises`]: the things other than rows on which the results of a schema change depend.
//!
//! The locks of a statement do not keep a function, or an object that its body uses, from being changed. The statement
//! starts again after such a change, because its rows would have been computed under two definitions.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::ObjectKind;
use alluvium_catalog::{Catalog, Oid};
use alluvium_planner::binder::{ScalarColumns, bind_scalar};
use alluvium_planner::plan::Expr;
use alluvium_types::DataType;
use alluvium_types::functions::{Reach, Volatility};

use super::plan::{Pass, Plan, functions, parts_of};
use crate::expression::domain_scope;
use crate::transaction::DdlTransaction;

/// The detail of the error that ends a blocking statement whose premises have changed.
const CHANGED: &str = "A function or a type that the statement may use was changed while it read the rows.";

/// The objects and the state of the session that the expressions of a plan use.
pub(super) struct Premises {
    /// The committed catalog before the work.
    catalog: Arc<Catalog>,
    /// Whether a user's routine is called. Its body may use any other routine or type.
    calls_routines: bool,
    /// The user-defined types of the expressions. It is `None` if the plan has no expression.
    types: Option<Vec<Oid>>,
    /// The name of a function in a constraint that may give another result in a writer's session. No writer may then pass the
    /// statement, because its rows would be judged by the state of the wrong session.
    pub session_function: Option<String>,
}

impl Premises {
    /// Finds the premises of a plan that `work` has rehearsed.
    pub fn of(plan: &Plan, work: &DdlTransaction<'_>) -> Result<Self> {
        let mut exprs: Vec<Expr> = plan.passes.iter().flat_map(Pass::exprs).cloned().collect();
        let mut calls_routines = false;
        for pass in &plan.passes {
            for definition in pass.indexes.iter().flat_map(|index| index.definitions()) {
                // The bound form lacks the functions that have been inlined.
                calls_routines |= definition.calls_routines();
                exprs.push(alluvium_planner::stored::bind(definition, &pass.target, None, work.context.eval)?.1);
            }
        }
        let mut rules = domain_checks(&exprs, work)?;
        let conditions = plan.passes.iter().flat_map(|pass| &pass.conditions);
        rules.extend(conditions.flat_map(|rule| rule.test.exprs()).cloned());
        let session_function = functions(&rules)
            .filter(|function| function.volatility() != Volatility::Immutable && !function.is_domain_cast())
            .find(|function| function.reach() > Reach::Values)
            .map(|function| function.name().to_owned());
        exprs.extend(rules);
        calls_routines |= functions(&exprs).any(|function| !function.is_builtin());
        let types = (!exprs.is_empty()).then(|| work.catalog.objects_in(parts_of(&exprs).map(Expr::data_type)));
        Ok(Self { catalog: work.committed_catalog()?, calls_routines, types, session_function })
    }

    /// Fails with 40001 if the objects that a blocking plan uses have changed since the committed catalog `before`.
    pub fn require_kept(plan: &Plan, before: &Arc<Catalog>, work: &DdlTransaction<'_>) -> Result<()> {
        let now = work.committed_catalog()?;
        if now.version() == before.version()
            || (Self { catalog: Arc::clone(before), ..Self::of(plan, work)? }).hold_in(&now)
        {
            return Ok(());
        }
        let message = "could not serialize access due to concurrent schema change";
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message).with_detail(CHANGED))
    }

    /// Returns whether the committed catalog `now` still has all the objects unchanged.
    pub fn hold_in(&self, now: &Catalog) -> bool {
        let Some(types) = self.types.as_ref().filter(|_| now.version() != self.catalog.version()) else { return true };
        !self.catalog.rows_replaced_in(now).any(|key| match key.kind {
            ObjectKind::Function | ObjectKind::Operator | ObjectKind::Cast => self.calls_routines,
            ObjectKind::Type => self.calls_routines || types.contains(&key.oid),
            ObjectKind::TextSearch | ObjectKind::Collation => true,
            _ => false,
        })
    }
}

/// Returns whether an error is that of [`Premises::require_kept`], after which the statement can start again.
pub(crate) fn have_changed(error: &SqlError) -> bool {
    error.state() == SqlState::SERIALIZATION_FAILURE && error.fields().detail.as_deref() == Some(CHANGED)
}

/// Returns whether an outcome may be due to the premises. A definition that has been replaced can also cause an error in a row.
pub(super) fn may_decide<T>(outcome: &Result<T>) -> bool {
    let is_of_row =
        |error: &SqlError| ["22", "23", "42", "P0", "XX"].iter().any(|class| error.code().starts_with(class));
    outcome.as_ref().err().is_none_or(is_of_row)
}

/// Binds the checks of the domains to which some expressions may convert a value.
fn domain_checks(exprs: &[Expr], work: &DdlTransaction<'_>) -> Result<Vec<Expr>> {
    let results = parts_of(exprs).filter(|part| !matches!(part, Expr::Column { .. })).map(Expr::data_type);
    let mut checks = Vec::new();
    for oid in work.catalog.objects_in(results) {
        let Some(domain) = work.catalog.custom_type(oid).and_then(|found| found.domain()) else { continue };
        let columns = ScalarColumns { relation: "", columns: &domain_scope(domain.data_type) };
        for check in &domain.checks {
            let expr = check.expression.expression(None)?;
            checks.push(bind_scalar(&expr, columns, &[], Some(DataType::BOOL), &work.plan_context())?);
        }
    }
    Ok(checks)
}
