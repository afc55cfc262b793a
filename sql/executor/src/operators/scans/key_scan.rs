//! Scans of the rows whose keys a [search](super::row_search) gives, in the order of the stored keys.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyBatch, KeyRange};
use alluvium_base::usage::Counter;
use alluvium_catalog::access_method::RowKeys;
use alluvium_types::{Row, tid_of_row};
use bytes::Bytes;

use super::leaf_scan::{Counting, LeafScan};
use super::row_lookups::{BatchPace, Finder};
use super::row_search::{RowSearchCode, keys_of_tids, sorted_tids};
use super::scan::RowOutput;
use crate::Context;
use crate::operators::{Factory, Need, Operator};
use crate::read_ahead::Window;
use crate::table::version_of;

/// The compiled scan.
pub(crate) struct KeyScanCode {
    pub(crate) output: RowOutput,
    /// The output without the recheck of a text search, for the queries that the index decides.
    pub(crate) exact_output: Option<Box<RowOutput>>,
    pub(crate) search: RowSearchCode,
    /// The consumer may stop early.
    pub(crate) is_limited: bool,
}

enum Search {
    /// The search gives no keys, but ranges of the table. Each is removed when its scan begins.
    Table(VecDeque<KeyRange>, Option<LeafScan>),
    /// The row keys that the search returns. A search by `ctid` alone also has its values in ascending order, because
    /// no filter checks the row versions.
    Index {
        keys: RowKeys,
        tids: Option<Vec<Bytes>>,
        is_exact: bool,
    },
    Ended,
}

impl Search {
    fn start(code: &KeyScanCode, cx: &Context) -> Result<Self> {
        if let RowSearchCode::Tids(tids) = &code.search {
            let tids = sorted_tids(tids, cx)?;
            let keys = keys_of_tids(&tids, code.output.access.table(), cx)?;
            return Ok(Self::Index { keys, tids: Some(tids), is_exact: false });
        }
        if let Some((keys, is_exact)) = code.search.open_whole(&code.output, cx)? {
            return Ok(Self::Index { keys, tids: None, is_exact });
        }
        let ranges = code.output.begin_scan(cx, || code.search.table_ranges(code.output.access.table(), cx))?;
        Ok(Self::Table(ranges.into(), None))
    }
}

/// Begins the scan of the next range. After a miss, the first leaves of the coming ranges are loaded together.
fn scan_next_range(
    code: &KeyScanCode,
    ranges: &mut VecDeque<KeyRange>,
    window: &mut Window,
    cx: &Context,
) -> Result<Option<LeafScan>> {
    let tree = code.output.access.tree();
    if let Some(count) = window.advance(&*cx.exec().store) {
        let mut leaves = KeyBatch::default();
        for range in ranges.iter().take(count) {
            if let Bound::Included(first) = &range.lower {
                leaves.push(tree, first);
            }
        }
        cx.statement().load(&leaves)?;
        window.cover(count);
    }
    let Some(range) = ranges.pop_front() else { return Ok(None) };
    Ok(Some(LeafScan::new(cx.statement().scan(tree, range, Direction::Forward)?, code.is_limited)))
}

struct KeyScan {
    code: Arc<KeyScanCode>,
    search: Option<Search>,
    window: Window,
    rows: Finder,
    pace: BatchPace,
    /// Keys that have been taken from the search, and whose rows have been loaded.
    ahead: VecDeque<Vec<u8>>,
}

impl Factory for KeyScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(KeyScan {
            window: Window::new(self.is_limited),
            code: self,
            search: None,
            rows: Finder::default(),
            pace: BatchPace::default(),
            ahead: VecDeque::new(),
        })
    }
}

impl Operator for KeyScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let output = &self.code.output;
        let search = match &mut self.search {
            Some(search) => search,
            empty => empty.insert(Search::start(&self.code, cx)?),
        };
        match search {
            Search::Table(ranges, current) => loop {
                out.clear();
                if let Some(rows) = current
                    && rows.append_next(output, Counting { path: output.path(), is_search: true }, need, cx, out)?
                {
                    return Ok(true);
                }
                *current =
                    cx.tally.in_table(output.path(), || scan_next_range(&self.code, ranges, &mut self.window, cx))?;
                if current.is_none() {
                    break;
                }
            },
            Search::Index { keys, tids, is_exact } => loop {
                let output = self.code.exact_output.as_deref().filter(|_| *is_exact).unwrap_or(output);
                if *is_exact && output.ignores_row(need) && self.ahead.is_empty() {
                    cx.poll()?;
                    let Some(key) = keys.next_key(cx.statement())? else { break };
                    return output.put(key, &[], need, cx, out);
                }
                let loaded = self.window.advance(&*cx.exec().store);
                let sought = self.pace.advance(!self.ahead.is_empty(), self.code.is_limited, cx);
                if let Some(rows) = loaded.or(sought.map(|rows| rows.min(cx.exec().store.batch_pages()))) {
                    while self.ahead.len() < rows
                        && let Some(key) = keys.next_key(cx.statement())?
                    {
                        self.ahead.push_back(key.to_vec());
                    }
                }
                if loaded.is_some() {
                    let mut batch = KeyBatch::default();
                    self.ahead.iter().for_each(|key| batch.push(output.access.tree(), key));
                    self.window.cover(output.load_rows(&batch, cx)?);
                } else if sought.is_some() {
                    cx.tally.in_table(output.path(), || {
                        self.rows.seek_ahead(output.access.tree(), self.ahead.iter(), cx).map(drop)
                    })?;
                }
                let taken = self.ahead.pop_front();
                let key = if taken.is_some() { taken.as_deref() } else { keys.next_key(cx.statement())? };
                let Some(key) = key else { break };
                cx.poll()?;
                let Some(value) = cx.tally.in_table(output.path(), || self.rows.find(output.access.tree(), key, cx))?
                else {
                    self.code.search.missing_row(output.access.table()).map_or(Ok(()), Err)?;
                    continue;
                };
                if let Some(tids) = tids {
                    let tid = tid_of_row(key, output.access.table().tid_scheme(), version_of(value)?.revision);
                    if tids.binary_search(&tid).is_err() {
                        continue;
                    }
                } else {
                    cx.tally.count(output.path(), Counter::Fetched);
                }
                if output.put(key, value, need, cx, out)? {
                    return Ok(true);
                }
            },
            Search::Ended => {}
        }
        *search = Search::Ended;
        Ok(false)
    }

    fn rewind(&mut self) -> bool {
        self.search = None;
        self.window = Window::new(self.code.is_limited);
        self.rows.forget_expected();
        self.pace = BatchPace::default();
        self.ahead = VecDeque::new();
        true
    }
}
