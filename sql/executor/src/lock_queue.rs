//! Waits for a row lock that need no thread.
//!
//! An operator that cannot get its lock leaves the request in the lock's queue, keeps its row here, and unwinds with an error that only
//! [`Source::next_or_queue`](crate::Source::next_or_queue) understands. The next call goes down the same operators, and continues with
//! that row. Nothing is evaluated twice, and the statement keeps its snapshot.
//!
//! That needs operators which lose no state when an error passes. [`can_queue`] knows them, and any other plan blocks its thread.

use std::cell::Cell;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{LockWait, LockedRow, QueuePlace, RowLockMode, WaitPolicy};
use alluvium_planner::plan::{Node, Plan};
use alluvium_storage::TreeId;
use alluvium_types::Row;
use bytes::Bytes;

use crate::context::{Context, Shape};

/// The state of an execution that may stop for a lock.
#[derive(Default)]
pub(crate) struct LockQueue {
    /// Whether the present caller of the execution can await a lock.
    is_open: Cell<bool>,
    place: QueuePlace,
    /// Whether the error that is unwinding stands for a queued request.
    has_stopped: Cell<bool>,
    row: Cell<Option<Box<QueuedRow>>>,
}

/// The row at which an operator has stopped.
#[derive(Default)]
pub(crate) struct QueuedRow {
    pub(crate) input: Row,
    /// The new values of an update.
    pub(crate) new: Row,
}

impl LockQueue {
    /// Lets requests queue until [`LockQueue::close`].
    #[inline]
    pub(crate) fn open(&self) {
        self.is_open.set(true);
    }

    /// Returns the wait if the execution has stopped for a lock.
    #[inline]
    pub(crate) fn close(&self) -> Option<LockWait> {
        self.is_open.set(false);
        self.has_stopped.take().then(|| self.place.changed().expect("the request is queued"))
    }

    /// Returns whether the next request is one that has been waiting.
    #[inline]
    pub(crate) fn is_resuming(&self) -> bool {
        self.place.is_taken()
    }

    /// Returns the row with which the operator must continue, if it has stopped at one.
    #[inline]
    pub(crate) fn take_row(&self) -> Option<QueuedRow> {
        self.row.take().map(|row| *row)
    }

    /// Passes on the error of a lock request, and keeps the row if the request has only been queued.
    #[cold]
    pub(crate) fn keep_row(&self, error: SqlError, input: Row, new: Row) -> SqlError {
        if self.has_stopped.get() {
            self.row.set(Some(Box::new(QueuedRow { input, new })));
        }
        error
    }
}

impl Context {
    /// Does the work of [`Statement::follow_row`](alluvium_base::store::Statement::follow_row) for the operator that locks the
    /// statement's rows. An error must go to [`LockQueue::keep_row`].
    #[inline]
    pub(crate) fn follow_row(
        &self,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        let queue = &self.lock_queue;
        // The unwinding would discard the writes that a statement holds back until its last row.
        if !queue.is_open.get() || wait != WaitPolicy::Block || self.rows_affected.get() > 0 {
            assert!(!queue.is_resuming(), "a statement would wait behind its own request");
            return self.statement().follow_row(tree, key, origin, mode, wait);
        }
        self.statement().follow_row_or_queue(tree, key, origin, mode, &queue.place)?.ok_or_else(|| {
            queue.has_stopped.set(true);
            SqlError::internal("a statement has stopped for a lock, and was not continued")
        })
    }
}

/// Returns whether the executions of a plan can stop for a row lock. Longer work than that of a point plan needs a thread anyway.
pub(crate) fn can_queue(plan: &Plan, shape: &Shape) -> bool {
    let runs_other_code = shape.routines.is_some() || shape.has_hidden_routines || shape.may_change_settings;
    if runs_other_code || shape.reads_written_rows_ahead || !can_resume(plan) {
        return false;
    }
    let mut lockers = 0;
    plan.for_each_node(&mut |plan| {
        lockers += usize::from(plan.result_relation().is_some() || matches!(plan.node, Node::LockRows { .. }));
    });
    lockers == 1 && plan.is_point()
}

/// Returns whether the operators from the root down to the one that locks rows can continue after an error.
fn can_resume(plan: &Plan) -> bool {
    match &plan.node {
        Node::Update(_) | Node::Delete(_) => plan
            .result_relation()
            .is_some_and(|target| target.members.is_none() && target.triggers.is_empty() && !target.table.is_view()),
        Node::LockRows { targets, .. } => matches!(&targets[..], [target] if target.members.is_none()),
        Node::Project { input, .. } => can_resume(input),
        Node::Limit { input, offset: None, ties, .. } => ties.is_empty() && can_resume(input),
        _ => false,
    }
}
