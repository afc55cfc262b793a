//! Late projection: a select list is computed after ORDER BY and LIMIT, only for the rows that are returned.
//!
//! As in PostgreSQL, it is also computed for the rows that OFFSET skips. Volatile expressions stay where the binder has put them,
//! between the sort and the limit. Set-returning functions stay there too, because the limit counts their rows. No expression passes a
//! row lock, which replaces the columns of a row that has changed.

use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};

/// Moves computed columns that are needed only above a LIMIT to after its sort. Other operators are unchanged.
pub(super) fn postpone(rel: &mut Rel) {
    let Rel::Limit { input, limit: Some(_), offset, ties } = rel else { return };
    let mut read = ColumnSet::default();
    let mut postponed = Vec::new();
    ties.iter().for_each(|key| read.add(&key.expr));
    extract(input, false, &mut read, &mut postponed);
    let below = if offset.is_some() { input.as_mut() } else { rel };
    *below = postponed.into_iter().rfold(below.take(), Rel::mapped);
}

/// Takes the computed columns that are not in `read` out of a tree, the uppermost first. `has_surplus`: the tree produces rows
/// that the limit does not return.
fn extract(rel: &mut Rel, has_surplus: bool, read: &mut ColumnSet, postponed: &mut Vec<Vec<(ColumnId, Scalar)>>) {
    let has_surplus = match rel {
        Rel::Map { exprs, .. } if has_surplus => {
            let may_wait = |(id, expr): &mut (ColumnId, Scalar)| {
                !read.contains(*id) && !expr.is_volatile() && !expr.is_group_value()
            };
            postponed.push(exprs.extract_if(.., may_wait).collect());
            true
        }
        Rel::Map { .. } | Rel::ProjectSet { .. } => has_surplus,
        Rel::Sort { .. } | Rel::Window { .. } | Rel::Distinct { on: Some(_), .. } => true,
        _ => return,
    };
    rel.for_each_scalar(&mut |scalar| read.add(scalar));
    rel.for_each_input_mut(&mut |input| extract(input, has_surplus, read, postponed));
    rel.skip_if_empty();
}
