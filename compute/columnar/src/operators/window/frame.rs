//! Window frames as ranges of rows.

use std::ops::Range;

use arrow::array::{RecordBatch, make_comparator};
use arrow::compute::SortOptions;
use datafusion_common::Result;

use super::{Layout, Place};
use crate::expressions::function::{Physical, arrays_of};

/// One end of a frame.
#[derive(Clone)]
pub(crate) enum Bound {
    Unbounded,
    /// This number of rows after the current row.
    Rows(i64),
    /// This number of peer groups after the current row's group.
    Groups(i64),
    /// RANGE with an offset: the sort key of each row, and the key at the edge of its frame.
    Key([Physical; 2], SortOptions),
}

/// A frame without EXCLUDE.
#[derive(Clone)]
pub(crate) struct Frame {
    pub(crate) start: Bound,
    pub(crate) end: Bound,
}

impl Frame {
    /// The frame of each row.
    pub(super) fn ranges(&self, batch: &RecordBatch, layout: &Layout) -> Result<Vec<Range<usize>>> {
        let starts = self.start.rows(batch, layout, false)?;
        let ends = self.end.rows(batch, layout, true)?;
        Ok(starts.into_iter().zip(ends).map(|(start, end)| start..end.max(start)).collect())
    }
}

impl Bound {
    /// Returns, for each row, the first row of its frame. With `is_end`, returns the row after the frame's last
    /// instead.
    fn rows(&self, batch: &RecordBatch, layout: &Layout, is_end: bool) -> Result<Vec<usize>> {
        let moved = |from: usize, by: i64, within: &Range<usize>| {
            (from + usize::from(is_end)).saturating_add_signed(by as isize).clamp(within.start, within.end)
        };
        Ok(match self {
            Bound::Unbounded => layout.map(|at| if is_end { at.partition.end } else { at.partition.start }),
            Bound::Rows(by) => layout.map(|at| moved(at.row, *by, &at.partition)),
            Bound::Groups(by) => layout.map(|at| layout.peers[moved(at.group, *by, &at.groups)]),
            Bound::Key(both, order) => {
                let both = arrays_of(both, batch)?;
                let compare = make_comparator(&both[0], &both[1], *order)?;
                let mut found = 0;
                // An end never moves back, as in PostgreSQL, although an edge can: a month before 31 March is also 29 February.
                layout.map(|Place { row, partition, .. }| {
                    let is_before =
                        |other| if is_end { compare(other, *row).is_le() } else { compare(other, *row).is_lt() };
                    found = partition.start.max(found);
                    while found < partition.end && is_before(found) {
                        found += 1;
                    }
                    found
                })
            }
        })
    }
}
