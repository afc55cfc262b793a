//! Pages of a vector search: `ORDER BY distance LIMIT n OFFSET m`.
//!
//! A search for more rows probes more cells, and may find a near row that a search for fewer has missed. If each page searched for
//! `m + n` rows, that row would shift the others: one would appear on two pages, and the row itself on none.
//!
//! So all pages of one size are cut from one *sequence*, which does not depend on the offset. Its first stage is the result of the
//! query without OFFSET. Each further stage searches [`GROWTH`] times as deep, and adds the nearest rows that the sequence lacks.
//! A row that was found late thus appears on a later page. The rows within a page are sorted.

use std::hash::BuildHasher;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Row;
use foldhash::quality::FixedState;
use hashbrown::HashMap;

use super::sort::{HEAP_ROWS, SortCode, row_count, sort_rows};
use super::{Factory, Operator};
use crate::spill::SortedRows;
use crate::{CompiledExpr, Context};

/// The factor by which each stage of a paginated vector search increases the number of rows searched for.
const GROWTH: u64 = 4;

/// A top-N sort over vector scans, below a LIMIT with an OFFSET. It searches in stages of growing size and reruns its
/// input for each stage. The input has no side effects.
pub(crate) struct NearestPageCode {
    /// The top-N sort, whose limit includes the offset.
    pub(crate) sort: SortCode,
    pub(crate) offset: CompiledExpr,
}

/// The running operator of a paginated vector search. It returns the rows that OFFSET skips, followed by the requested
/// rows.
struct NearestPage {
    code: Arc<NearestPageCode>,
    state: State,
}

enum State {
    Unstarted,
    Skipping { sequence: Box<Sequence>, offset: u64 },
    Page { rows: Box<SortedRows>, rows_left: u64 },
}

/// A multiset of rows, by the hash of their columns and sort keys. The rows of a join have no other identity.
type RowCounts = HashMap<u64, u32>;

#[derive(Default)]
struct Sequence {
    page_rows: u64,
    /// The number of rows that have been returned.
    position: u64,
    /// The output position at which the current search stage ends.
    depth: u64,
    /// The remaining results of the present stage's search.
    found: Option<SortedRows>,
    /// The rows that have been returned, at most [`HEAP_ROWS`].
    returned: RowCounts,
    /// The rows that earlier search stages have returned, and that must be skipped when the current search finds them
    /// again.
    to_omit: RowCounts,
}

impl Sequence {
    /// Replaces `out` by the next row, with its computed sort keys; false at the end.
    fn next(&mut self, sort: &SortCode, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.position == self.depth {
            self.begin_stage(sort, cx)?;
        }
        let found = self.found.as_mut().expect("a stage has begun");
        while found.next(out)? {
            cx.poll()?;
            sort.order.extend(out, cx)?;
            let hash = FixedState::default().hash_one(&*out);
            if let Some(count) = self.to_omit.get_mut(&hash).filter(|count| **count > 0) {
                *count -= 1;
                continue;
            }
            if self.depth <= HEAP_ROWS {
                *self.returned.entry(hash).or_default() += 1;
            }
            self.position += 1;
            return Ok(true);
        }
        Ok(false)
    }

    fn begin_stage(&mut self, sort: &SortCode, cx: &Context) -> Result<()> {
        let depth = (self.depth * GROWTH).max(self.page_rows);
        // A sort of more rows gives the scans no bound, so it finds all rows and is the last stage.
        self.depth = if depth <= HEAP_ROWS { depth } else { u64::MAX };
        self.to_omit.clone_from(&self.returned);
        // The search needs the memory of the earlier results.
        self.found = None;
        self.found = Some(sort.run(&mut *sort.input.open(cx), self.depth, cx)?);
        Ok(())
    }
}

impl Factory for NearestPageCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(NearestPage { code: self, state: State::Unstarted })
    }
}

impl NearestPageCode {
    fn start(&self, cx: &Context) -> Result<State> {
        let wanted = self.sort.wanted_rows(cx)?;
        let offset = row_count(&self.offset, cx, true)?.unwrap_or(0);
        if (1..wanted).contains(&offset) {
            let sequence = Box::new(Sequence { page_rows: wanted - offset, ..Sequence::default() });
            return Ok(State::Skipping { sequence, offset });
        }
        let rows = self.sort.run(&mut *self.sort.input.open(cx), wanted, cx)?;
        Ok(State::Page { rows: Box::new(rows), rows_left: wanted })
    }
}

impl Operator for NearestPage {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let sort = &self.code.sort;
        loop {
            cx.poll()?;
            self.state = match &mut self.state {
                State::Unstarted => self.code.start(cx)?,
                State::Skipping { sequence, offset } if sequence.position < *offset => {
                    let has_row = sequence.next(sort, cx, out)?;
                    sort.order.strip(out);
                    return Ok(has_row);
                }
                // The page lies in two stages if the offset is not a multiple of its size.
                State::Skipping { sequence, offset } => {
                    let rows_left = sequence.page_rows;
                    let end = *offset + rows_left;
                    let read =
                        |row: &mut Row, _: Option<&Row>| Ok(sequence.position < end && sequence.next(sort, cx, row)?);
                    State::Page { rows: Box::new(sort_rows(&sort.order, rows_left, read, cx)?), rows_left }
                }
                State::Page { rows, rows_left } => {
                    let has_row = *rows_left > 0 && rows.next(out)?;
                    *rows_left -= u64::from(has_row);
                    return Ok(has_row);
                }
            };
        }
    }
}
