//! The order of a recheck's steps. As in a plan, a condition comes as early as its columns and barriers allow, and cheap ones come
//! first: it may guard an expression that fails on the row's new version.

use std::mem::take;

use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;
use crate::plan::RecheckStep;
use crate::rewrite::condition_order::order;

type Steps = Vec<RecheckStep<Scalar>>;

#[derive(Default)]
pub(super) struct Schedule {
    /// The steps whose order is final.
    steps: Steps,
    /// The conditions that follow `steps` and read no column that `changes` sets.
    conditions: Vec<Scalar>,
    changes: Vec<Change>,
}

/// A group of recheck steps that assign columns, with the conditions that must be tested after them.
struct Change {
    steps: Steps,
    columns: ColumnSet,
    conditions: Vec<Scalar>,
}

impl Schedule {
    /// Adds a condition after the last change whose columns it reads. A volatile condition is never moved ahead of a
    /// change.
    pub fn filter(&mut self, condition: Scalar) {
        let awaits = |change: &Change| condition.is_volatile() || ColumnSet::of(&condition).intersects(&change.columns);
        match self.changes.iter().rposition(awaits) {
            Some(at) => self.changes[at].conditions.push(condition),
            None => self.conditions.push(condition),
        }
    }

    /// Schedules a condition immediately, ahead of all recheck steps that have not been ordered yet.
    pub fn filter_now(&mut self, condition: Scalar) {
        self.steps.push(RecheckStep::Filter(condition));
    }

    /// Adds steps that set columns. They stay together.
    pub fn change(&mut self, steps: Steps) {
        let mut set = ColumnSet::default();
        for step in &steps {
            match step {
                RecheckStep::Compute(id, _) => set.insert(*id),
                RecheckStep::EndNullable { columns, matched } => {
                    columns.iter().chain([matched]).for_each(|id| set.insert(*id));
                }
                RecheckStep::Filter(_) | RecheckStep::UnionFilter(_) | RecheckStep::BeginNullable => {}
            }
        }
        self.changes.push(Change { steps, columns: set, conditions: Vec::new() });
    }

    /// Fixes the order of the steps added so far. Later conditions must not be evaluated on a row that a security
    /// barrier now hides.
    pub fn fence(&mut self) {
        self.steps.extend(filters(take(&mut self.conditions)));
        for change in take(&mut self.changes) {
            self.steps.extend(change.steps);
            self.steps.extend(filters(change.conditions));
        }
    }

    pub fn finish(mut self) -> Steps {
        self.fence();
        self.steps
    }
}

fn filters(mut conditions: Vec<Scalar>) -> impl Iterator<Item = RecheckStep<Scalar>> {
    order(&mut conditions);
    conditions.into_iter().map(RecheckStep::Filter)
}
