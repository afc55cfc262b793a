//! Large queries over several computes of a branch.
//!
//! ```text
//!   compute that was asked                                  others, at the same LSN
//!   groups of its rows ◄──┐                                  ┌──► groups of theirs
//!   joined into groups    │    request: aggregate, keys      │
//!   of all rows  ◄────────┴── batches of groups ◄────────────┘
//! ```
//!
//! The rows of one table, the one that the joins below an aggregate read row by row, are divided by their keys. All other tables are read by
//! every compute. Each compute makes groups of what it has, and the one that was asked joins them, as it does with those of its own threads.
//!
//! Sorts, windows, grouping sets and the results of aggregates are computed above the fragments, by the compute that was asked.
//!
//! A compute that cannot run its fragment says why at once, and that fragment stays here. One that fails later makes the query run again without
//! others.

mod divide;
mod format;
mod gather;
mod serve;

#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::sync::Arc;

use alluvium_catalog::Table;
use alluvium_planner::plan::{JoinKind, Node, Plan};
use alluvium_storage::Lsn;
use bytes::Bytes;
pub(crate) use format::{Request, decode_batch, encode_batch};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
pub(crate) use gather::GatherExec;
pub(crate) use serve::serve;

use crate::copies::segment::Range;

/// The stream of the groups that a fragment produces.
pub type Fragment = BoxStream<'static, Result<Bytes, FragmentError>>;

/// The reason why another compute did not start or finish a fragment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FragmentError {
    /// The request failed with this text, which comes from the other compute or from the connection to it.
    #[error("{0}")]
    Reported(String),
    /// The other compute did not start the fragment in time.
    #[error("no answer")]
    NoAnswer,
    /// The response ended without its end marker.
    #[error("the response of another compute node ended prematurely")]
    Truncated,
}

/// A compute that may run a fragment of a query.
pub trait Peer: Send + Sync {
    /// The display name.
    fn name(&self) -> &str;

    /// Asks the compute to run a fragment. Resolves once the fragment has started, or with the reason why it was
    /// refused.
    fn take(&self, request: Bytes) -> BoxFuture<'static, Result<Fragment, FragmentError>>;
}

/// The other computes of the branch.
pub trait Peers: Send + Sync {
    /// Returns the computes that are currently available.
    fn list(&self) -> BoxFuture<'_, Vec<Arc<dyn Peer>>>;
}

/// An aggregate whose rows are read by several computes.
pub(crate) struct Divided {
    /// The aggregate's plan node, identified by its address.
    pub(crate) aggregate: *const Plan,
    /// The scan whose rows are divided, by its address.
    pub(crate) scan: *const Plan,
    /// The key ranges that this compute reads.
    pub(crate) ranges: Vec<Range>,
    /// The fragments in which other computes read the remaining rows. `None` means that only the groups of `ranges` are
    /// requested.
    pub(crate) others: Option<Vec<Fragment>>,
}

impl Divided {
    /// Takes the fragments of the other computes. No plan node counts as divided afterwards, because its address may be
    /// reused.
    pub(crate) fn finish(&mut self) -> Option<Vec<Fragment>> {
        self.aggregate = std::ptr::null();
        self.scan = std::ptr::null();
        self.others.take()
    }
}

/// Returns the scan below an aggregate, if its rows can be divided so that the groups of the parts combine to the
/// groups of the whole. Each row must be processed independently all the way up to the aggregate.
pub(crate) fn divisible(aggregate: &Plan) -> Option<(&Plan, &Arc<Table>)> {
    match &aggregate.node {
        Node::Aggregate { input, .. } | Node::Distinct { input, on: None } => rows_of(input),
        _ => None,
    }
}

fn rows_of(plan: &Plan) -> Option<(&Plan, &Arc<Table>)> {
    match &plan.node {
        Node::SeqScan { table, .. } => Some((plan, table)),
        Node::Filter { input, .. } | Node::Project { input, .. } => rows_of(input),
        Node::HashJoin { kind, left, right, .. } | Node::NestedLoopJoin { kind, left, right, lateral: false, .. } => {
            match kind {
                JoinKind::Inner => {
                    let cost = |found: &Option<(&Plan, &Arc<Table>)>| found.map_or(0.0, |(scan, _)| scan.total_cost);
                    let left = rows_of(left);
                    let right = rows_of(right);
                    if cost(&right) > cost(&left) { right } else { left }
                }
                JoinKind::Left | JoinKind::Semi | JoinKind::Anti => rows_of(left),
                JoinKind::Right => rows_of(right),
                JoinKind::Full => None,
            }
        }
        _ => None,
    }
}

/// Returns the ranges into which these keys divide the key space.
fn ranges(between: &[Bytes]) -> Vec<Range> {
    let lower = std::iter::once(Bound::Unbounded).chain(between.iter().cloned().map(Bound::Included));
    let upper = between.iter().cloned().map(Bound::Excluded).chain(std::iter::once(Bound::Unbounded));
    lower.zip(upper).collect()
}

/// The snapshot of the requesting compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// OID of the database.
    pub(crate) database: u32,
    pub(crate) lsn: Lsn,
}
