//! Internal functions that `sql/tests/planner` tests directly.

pub use crate::logical::check::{TreeFault, check};
use crate::paths::cost::Estimate;
use crate::paths::path::{Path, Step, prune};
pub use crate::statistics::histogram::part_of_bucket;

/// The total costs of the paths that pruning keeps. Each path is given by its number of sorted keys, its start-up cost and its total
/// cost, and returns 1,000 rows.
pub fn costs_after_pruning(paths: &[(usize, f64, f64)], limit: Option<f64>) -> Vec<f64> {
    let paths = paths.iter().map(|&(keys, startup, total)| {
        Path::new(Step::Empty { columns: Vec::new() }, Estimate::new(1000.0, startup, total), []).sorted_by(keys)
    });
    prune(paths, limit).iter().map(|path| path.estimate.total).collect()
}
