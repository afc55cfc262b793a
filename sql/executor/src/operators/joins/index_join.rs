//! Index nested-loop joins: an index lookup for each left row.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::JoinKind;
use alluvium_types::{Datum, Row};

use crate::Context;
use crate::operators::scans::index_only_scan::EntryOutput;
use crate::operators::scans::index_scan::{Search, Searched};
use crate::operators::scans::row_lookups::BatchPace;
use crate::operators::scans::scan::RowOutput;
use crate::operators::{Factory, Need, Node, Operator};
use crate::read_ahead::{FIRST_ROWS_IF_LIMITED, LookAheadBuffer};

/// The maximum number of left rows whose keys are looked up together.
const MAX_SOUGHT_ROWS: usize = 64;

/// The compiled join. The filter of `output` reads the left row followed by the table's columns.
pub(crate) struct IndexJoinCode {
    pub(crate) kind: JoinKind,
    pub(crate) left: Node,
    pub(crate) output: RowOutput,
    pub(crate) searched: Searched,
    /// The decoder of index entries, if the search returns entries instead of table rows.
    pub(crate) entries: Option<EntryOutput>,
    /// The left side and the search keys have no side effects, so they may be evaluated early.
    pub(crate) may_read_ahead: bool,
    /// The consumer may stop early.
    pub(crate) is_limited: bool,
}

struct IndexJoin {
    code: Arc<IndexJoinCode>,
    left: Box<dyn Operator>,
    ahead: LookAheadBuffer,
    pace: BatchPace,
    /// The keys of the first rows in `ahead`, which have been looked up. A key is `None` if no row can have it.
    keys: VecDeque<Option<Vec<u8>>>,
    row: Row,
    /// The left row has a search under way.
    searching: bool,
    matched: bool,
    search: Search,
}

impl Factory for IndexJoinCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let left = self.left.open(cx);
        Box::new(IndexJoin {
            ahead: LookAheadBuffer::new(self.is_limited),
            code: self,
            left,
            pace: BatchPace::default(),
            keys: VecDeque::new(),
            row: Row::new(),
            searching: false,
            matched: false,
            search: Search::default(),
        })
    }
}

impl Operator for IndexJoin {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let IndexJoinCode { kind, output, searched, entries, may_read_ahead, is_limited, .. } = &*self.code;
        loop {
            if !self.searching {
                let mut left = |row: &mut Row| self.left.next(cx, row);
                let load = |rows: &[Row]| {
                    let stops = matches!(kind, JoinKind::Semi | JoinKind::Anti);
                    searched.load(output, rows, if stops { FIRST_ROWS_IF_LIMITED as usize } else { usize::MAX }, cx)
                };
                let reads_ahead = *may_read_ahead && cx.allows_read_ahead;
                // Below a LIMIT, a further left row may cost more than all lookups. A left row must also be computed with
                // the settings that hold when it is used, because a policy may read them.
                if reads_ahead
                    && !is_limited
                    && !cx.may_change_settings
                    && searched.point
                    && searched.range.is_single()
                    && let Some(count) = self.pace.advance(self.ahead.has_rows(), false, cx)
                {
                    assert!(self.keys.is_empty(), "{} keys have no left row", self.keys.len());
                    let rows = self.ahead.peek(count.min(MAX_SOUGHT_ROWS), cx, &mut left);
                    // The error of a key is raised when its row is reached.
                    self.keys.extend(rows.iter().map_while(|row| searched.prefix(row, cx).ok()));
                    searched.seek_points(&output.access, &mut self.search, &mut self.keys.iter().flatten(), cx)?;
                }
                let has_row = match reads_ahead {
                    true => self.ahead.next(cx, &mut self.row, left, load)?,
                    false => left(&mut self.row)?,
                };
                if !has_row {
                    return Ok(false);
                }
                match self.keys.pop_front() {
                    Some(key) => searched.restart_at(&mut self.search, key, cx),
                    None => searched.restart(&mut self.search, &output.access, &self.row, cx)?,
                }
                self.searching = true;
                self.matched = false;
                cx.counters.lookups.update(|count| count + 1);
            }
            let left = &self.row;
            let found = if searched.scans_leaves() {
                out.clone_from(left);
                searched.append_next(output, &mut self.search, need, cx, out)?
            } else {
                searched.next(output, cx, &mut self.search, |key, value| {
                    out.clear();
                    out.extend_from_slice(left);
                    let Some(entries) = entries else { return output.append(key, value, need, cx, out) };
                    entries.append(searched, key, value, cx, out)?;
                    output.passes(out, cx)
                })?
            };
            if found {
                self.matched = true;
                cx.counters.found.update(|count| count + 1);
                match kind {
                    JoinKind::Inner | JoinKind::Left => return Ok(true),
                    JoinKind::Semi => {
                        self.searching = false;
                        out.truncate(self.row.len());
                        return Ok(true);
                    }
                    JoinKind::Anti => self.searching = false,
                    JoinKind::Right | JoinKind::Full => {
                        return Err(SqlError::internal(format!("unexpected index join type {kind:?}")));
                    }
                }
                continue;
            }
            self.searching = false;
            if !self.matched && matches!(kind, JoinKind::Left | JoinKind::Anti) {
                out.clear();
                out.extend_from_slice(&self.row);
                if *kind == JoinKind::Left {
                    out.resize(self.row.len() + output.width(), Datum::Null);
                }
                return Ok(true);
            }
        }
    }

    fn rewind(&mut self) -> bool {
        self.code.left.rewind(&mut self.left);
        self.code.searched.end(&mut self.search);
        self.ahead = LookAheadBuffer::new(self.code.is_limited);
        self.pace = BatchPace::default();
        self.keys.clear();
        self.row.clear();
        self.searching = false;
        true
    }
}
