//! FOR UPDATE and FOR SHARE through views and subqueries: the rows of the tables below them are locked.

use alluvium_base::error::{Result, SqlError};

use crate::binder::names::Namespace;
use crate::logical::rel::{LockItem, Rel, Scan};
use crate::plan::JoinKind;

/// The tables that a FROM item reads. As in PostgreSQL, those of WITH queries and of subqueries in expressions do not count.
pub(crate) fn tables_below(rel: &Rel) -> Vec<Scan> {
    let mut tables = Vec::new();
    let mut open = vec![rel];
    while let Some(rel) = open.pop() {
        match rel {
            Rel::Scan(scan) => tables.push(scan.clone()),
            Rel::With { input, .. } => open.push(input),
            other => other.for_each_input(&mut |input| open.push(input)),
        }
    }
    tables
}

/// Records the tables that a view, a subquery or an aliased join reads, so that FOR UPDATE and FOR SHARE can lock their
/// rows.
pub(crate) fn derived(rel: Rel, mut names: Namespace) -> (Rel, Namespace) {
    names.items[0].tables_below = tables_below(&rel);
    (rel, names)
}

/// Fails with 0A000 unless each output row of `rel` comes from a single row of each table to be locked.
pub(super) fn check_lockable(rel: &Rel, targets: &[LockItem]) -> Result<()> {
    let mut reached = Vec::new();
    let mut open = vec![rel];
    while let Some(rel) = open.pop() {
        match rel {
            Rel::Scan(scan) => reached.push(scan.first),
            Rel::Join { kind: JoinKind::Inner, left, right, .. } => open.extend([&**left, &**right]),
            Rel::Join { kind: JoinKind::Left, left: input, .. }
            | Rel::Join { kind: JoinKind::Right, right: input, .. }
            | Rel::Filter { input, .. }
            | Rel::Barrier { input, .. }
            | Rel::Map { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Lock { input, .. } => open.push(input),
            Rel::Window { input, .. } if super::sample_rows::ranks_sample(input) => open.push(input),
            _ => {}
        }
    }
    if targets.iter().all(|target| reached.contains(&target.scan.first)) {
        return Ok(());
    }
    let detail = "It has WITH, grouping, DISTINCT, a set operation, a window or set-returning function, \
                  or the nullable side of an outer join.";
    Err(SqlError::unsupported("locking rows through this view or subquery").with_detail(detail))
}
