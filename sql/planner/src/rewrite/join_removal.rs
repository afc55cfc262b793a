//! Join removal. A left join that finds at most one match, and whose right columns are not read, returns its left side.
//!
//! The locks and privileges of the removed tables stay, because the binder has recorded them. So does the plan's dependency on
//! their unique keys.

use super::locking::is_grouped_by_join_keys;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::JoinKind;

impl Planner<'_> {
    /// Removes from the top of a tree the left joins that find at most one match and whose right columns are not read.
    /// `read` holds all columns that are read outside the tree.
    pub(super) fn remove_joins(&self, rel: &mut Rel, read: &ColumnSet) {
        while let Rel::Join { kind: JoinKind::Left, left, right, on } = rel {
            let columns = ColumnSet::output(right);
            let is_removable = !columns.intersects(read)
                && self.has_single_match(right, on)
                && !on.iter().any(Scalar::is_volatile)
                && !right.is_volatile()
                && (!right.locks_rows() || is_grouped_by_join_keys(right, on));
            if !is_removable {
                return;
            }
            *rel = left.take();
        }
    }
}
