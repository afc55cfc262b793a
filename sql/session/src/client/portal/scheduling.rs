//! [`SchedulingClass`]: the kind of thread on which a portal runs.

use std::sync::Arc;

use alluvium_syntax::ast::{Statement, TransactionControl};
use alluvium_types::Datum;

use crate::client::Session;
use crate::features::portal::{Portal, State};
use crate::plans::decision::Decision;
use crate::plans::kinds::is_plannable;
use crate::plans::prepared::CachedPlan;

/// The maximum size of the text and values of a statement that may run on a thread shared with other sessions.
const MAX_QUICK_BYTES: usize = 8 << 10;

/// The kind of thread on which a statement should run, according to its amount of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchedulingClass {
    /// Work that takes microseconds and may run on any thread: point work with small values and a cached plan, or a
    /// statement that touches no rows.
    Point,
    /// Work that may block, so nothing else may wait for its thread.
    Normal,
    /// Read-only work on a large amount of data. It runs on a low-priority thread, so that transactions take
    /// precedence.
    Bulk,
}

impl SchedulingClass {
    /// Returns the class for work that takes only microseconds if `is_quick`, or for longer work otherwise.
    pub fn of(is_quick: bool) -> SchedulingClass {
        if is_quick { SchedulingClass::Point } else { SchedulingClass::Normal }
    }
}

impl Session {
    /// Returns whether the parameter values are small enough to be decoded in microseconds.
    pub fn is_quick_to_bind(parameters: &[Option<&[u8]>]) -> bool {
        parameters.iter().flatten().map(|value| value.len()).sum::<usize>() <= MAX_QUICK_BYTES
    }

    /// Returns the kind of thread on which the portal's next rows should be produced. The amount that its plan will
    /// read is known once the portal has started.
    pub fn scheduling_class(&self, name: &str) -> SchedulingClass {
        let class = |portal: &Portal| {
            if portal.is_bulk { self.bulk_scheduling_class() } else { SchedulingClass::of(self.is_quick(portal)) }
        };
        self.peek_portal(name, class).unwrap_or(SchedulingClass::Point)
    }

    /// Returns the scheduling class for large reads. They get low priority, unless this transaction holds locks that
    /// others may wait for.
    pub fn bulk_scheduling_class(&self) -> SchedulingClass {
        if self.context.holds_locks() { SchedulingClass::Normal } else { SchedulingClass::Bulk }
    }

    fn is_quick(&self, portal: &Portal) -> bool {
        let Some(parsed) = &portal.statement.prepared.parsed else { return true };
        match (&portal.state, &parsed.ast) {
            (State::Running(_) | State::Cursor(_) | State::Fetch(_) | State::Export(_), _) => false,
            (State::Rows { .. } | State::Done | State::Failed, _) => true,
            (State::Ready, ast) if is_plannable(ast) => {
                let bytes =
                    parsed.text.len() + portal.statement.parameters.iter().map(Datum::heap_bytes).sum::<usize>();
                bytes <= MAX_QUICK_BYTES && self.has_point_plan(portal)
            }
            (
                State::Ready,
                Statement::Transaction(
                    TransactionControl::Commit { .. }
                    | TransactionControl::Rollback { .. }
                    | TransactionControl::RollbackTo(_),
                ),
            ) => !self.context.is_heavy(),
            (State::Ready, ast) => matches!(ast, Statement::Transaction(_) | Statement::Set(_) | Statement::Show(_)),
        }
    }

    fn has_point_plan(&self, portal: &Portal) -> bool {
        let is_point = |plan: &Arc<CachedPlan>| plan.point || portal.statement.prepared.expects_short_ranges(plan);
        if let Some(plan) = &portal.statement.plan {
            return is_point(plan);
        }
        if let Some(instance) = &portal.statement.instance {
            return instance.plan.as_ref().is_some_and(is_point);
        }
        let prepared = &portal.statement.prepared;
        let basis = self.context.decision_basis(prepared);
        let decided = |decision: &Decision| (Some(decision.basis) == basis).then(|| is_point(&decision.plan));
        if let Some(is_point) = prepared.named().and_then(|named| named.decision.peek(decided)) {
            return is_point;
        }
        let Some(catalog) = self.context.catalog_at_hand() else { return false };
        let Some(plan) = self.context.generic_plan(prepared, &catalog) else { return false };
        plan.likely_variant(&self.context).is_some_and(|plan| is_point(&plan))
    }

    /// Returns whether the commit or the rollback of the transaction takes only microseconds.
    pub fn commit_is_quick(&self) -> bool {
        !self.context.is_heavy()
    }
}
