//! The [`CommitProspect`] of a client's statement, which becomes more exact as the statement is parsed and planned.

use alluvium_syntax::ast::{CopyEndpoint, Statement, TransactionControl};

use super::Session;
use crate::context::prospect::CommitProspect;
use crate::format::TransactionStatus;
use crate::plans::kinds::is_plannable;
use crate::plans::prepared::CachedPlan;

impl Session {
    /// Notes the statement that is about to wait for its locks, or to run.
    #[inline]
    pub(super) fn foresee_statement(&self, statement: &Statement) {
        self.context.set_commit_prospect(match statement {
            Statement::Transaction(TransactionControl::Commit { .. }) => CommitProspect::AtAnyTime,
            _ if self.block.status() != TransactionStatus::Idle => CommitProspect::Later,
            Statement::Execute(_) | Statement::Explain(_) => CommitProspect::AtSync,
            Statement::Copy(copy) if !copy.from && copy.endpoint == CopyEndpoint::Client => CommitProspect::AtSync,
            _ if is_plannable(statement) => CommitProspect::AtSync,
            // Procedures and some DDL commit by themselves.
            _ => CommitProspect::AtAnyTime,
        });
    }

    /// Notes the plan with which that statement starts.
    #[inline]
    pub(super) fn foresee_plan(&self, plan: &CachedPlan) {
        let is_alone = self.fetches_in_group == 1 && self.context.commit_prospect() == CommitProspect::AtSync;
        if is_alone && !plan.planned.writes && !plan.forwardability().may_call_writer {
            self.context.set_commit_prospect(CommitProspect::Later);
        }
    }
}
