//! [`Decision`]: what a session has found out about one of its prepared statements, so that the next execution need not ask again.
//!
//! A start chooses a plan, checks privileges and lists the tables to lock. All of that follows from the catalog, the settings and the
//! role, which the [`Basis`] stands for. A decision with another basis is never followed, so SET, DDL and a change of role need not know
//! of decisions. `sql/session/src/runner/decisions.rs` makes and follows them.
//!
//! The statement lends its decision to the portal that runs it. The plan's shared reference count therefore does not change.

use std::ops::Deref;
use std::sync::Arc;

use alluvium_base::store::TableLockMode;
use alluvium_catalog::Oid;
use alluvium_executor::Operators;
use crossbeam_utils::atomic::AtomicCell;

use super::prepared::{CachedPlan, NamedStatement};

/// The state on which a decision rests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Basis {
    /// The value of `SessionContext::decision_epoch`.
    pub epoch: u64,
    /// The current role, which a routine changes without a new epoch.
    pub role: Oid,
    /// The value of `Prepared::plans_version`.
    pub plans_version: u64,
}

/// The outcome of a statement's last start. The role has had all privileges that `plan` needs.
pub(crate) struct Decision {
    pub basis: Basis,
    pub generic: Arc<CachedPlan>,
    /// The generic plan, or its variant for the class of the last values.
    pub plan: Arc<CachedPlan>,
    /// The locks that the plan needs whatever the values are, in the order in which to take them.
    pub locks: Vec<(Oid, TableLockMode)>,
    /// The number of executions that have followed the decision.
    pub uses: u32,
    /// The rewound operators of the plan's last execution.
    pub operators: Option<Operators>,
}

/// The place in which a statement keeps its decision between executions.
#[derive(Default)]
pub(crate) struct KeptDecision(AtomicCell<Option<Box<Decision>>>);

impl KeptDecision {
    #[inline]
    pub fn take(&self) -> Option<Box<Decision>> {
        self.0.take()
    }

    /// Calls `read` with the decision, unless there is none or a portal has it.
    #[inline]
    pub fn peek<T>(&self, read: impl FnOnce(&Decision) -> Option<T>) -> Option<T> {
        let decision = self.take()?;
        let answer = read(&decision);
        self.0.store(Some(decision));
        answer
    }
}

/// A statement is copied only in order to change it, so the copy has no decision.
impl Clone for KeptDecision {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// A reference that keeps a plan alive while it runs.
pub(crate) enum HeldPlan {
    Shared(Arc<CachedPlan>),
    Decided(LentDecision),
}

/// A decision that returns to its statement when it is dropped.
pub(crate) struct LentDecision {
    /// It is `None` only during the drop.
    decision: Option<Box<Decision>>,
    statement: Arc<NamedStatement>,
}

impl Drop for LentDecision {
    #[inline]
    fn drop(&mut self) {
        self.statement.decision.0.store(self.decision.take());
    }
}

impl HeldPlan {
    #[inline]
    pub fn decided(decision: Box<Decision>, statement: &Arc<NamedStatement>) -> Self {
        Self::Decided(LentDecision { decision: Some(decision), statement: Arc::clone(statement) })
    }

    /// Returns the place in which the plan's operators are kept between executions, if there is one.
    #[inline]
    pub fn operators(&mut self) -> Option<&mut Option<Operators>> {
        match self {
            Self::Shared(_) => None,
            Self::Decided(lent) => lent.decision.as_mut().map(|decision| &mut decision.operators),
        }
    }
}

impl Deref for HeldPlan {
    type Target = CachedPlan;

    #[inline]
    fn deref(&self) -> &CachedPlan {
        match self {
            Self::Shared(plan) => plan,
            Self::Decided(lent) => &lent.decision.as_ref().expect("the decision is lent").plan,
        }
    }
}
