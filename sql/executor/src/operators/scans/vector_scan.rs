//! Scans of a vector index. Rows come in rounds and in no order, until the [bound](crate::operators::SortBound) of the sort above ends them.
//!
//! If other indexes answer the filter, their keys are read first, and their number decides:
//!
//! | keys | search |
//! |---|---|
//! | up to [`MAX_EXACT_KEYS`] | all their rows are read, so the result is exact |
//! | within `work_mem` | cells are probed, and postings of other rows are passed over |
//! | more | cells are probed, and the filter removes the other rows |

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::KeyBatch;
use alluvium_planner::plan::Probed;
use alluvium_types::Row;
use alluvium_vector::{KeySet, Query, Search, VectorIndex};

use super::index_scan::Searched;
use super::key_prefixes::KeyPrefixes;
use super::row_lookups::Finder;
use super::row_search::RowSearchCode;
use super::scan::{RowOutput, SeqScanCode};
use crate::operators::{Factory, Need, Operator};
use crate::read_ahead::Window;
use crate::table::elements_of;
use crate::{CompiledExpr, Context, Reservation};

/// The most keys of a filter whose rows cost no more than a search of the cells.
const MAX_EXACT_KEYS: usize = 2000;
/// The most values of the leading columns that are searched one by one. The table is read for more.
const MAX_PREFIXES: usize = 10_000;
/// The memory of a key in a [`KeySet`], as a guess.
const KEY_BYTES: usize = 32;
/// The least number of cells that a search of an `ivfflat` index probes.
const IVFFLAT_CELLS: usize = 40;

/// The compiled scan.
pub(crate) struct VectorScanCode {
    /// The scan of the whole table, which has the filter and the output.
    pub(crate) table: Arc<SeqScanCode>,
    pub(crate) cells: VectorIndex,
    /// The option of an `ivfflat` index; `None` for `hnsw`.
    pub(crate) lists: Option<u32>,
    pub(crate) query: CompiledExpr,
    /// The values of the leading columns.
    pub(crate) prefix: Searched,
    pub(crate) radius: Option<CompiledExpr>,
    pub(crate) keys: Option<RowSearchCode>,
}

/// The source of the rows after the present round.
enum Source {
    Unstarted,
    Cells(Box<Search>),
    Table(Box<dyn Operator>),
    Ended,
}

struct VectorScan {
    code: Arc<VectorScanCode>,
    source: Source,
    /// The keys of the present round that have not been read.
    round: VecDeque<Vec<u8>>,
    window: Window,
    rows: Finder,
    /// The memory of the filter's keys.
    memory: Reservation,
    probed: Probed,
}

impl Factory for VectorScanCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(VectorScan {
            code: self,
            source: Source::Unstarted,
            round: VecDeque::new(),
            window: Window::new(false),
            rows: Finder::default(),
            memory: cx.work_memory(),
            probed: Probed::default(),
        })
    }
}

impl VectorScan {
    /// Evaluates the values of the search, and chooses its way.
    fn start(&mut self, cx: &Context) -> Result<Source> {
        let code = Arc::clone(&self.code);
        let output = &code.table.output;
        let keys = self.filter_keys(&code, output, cx)?;
        if let Some(keys) = keys.as_ref().filter(|keys| keys.len() <= MAX_EXACT_KEYS) {
            self.round = keys.iter().map(<[u8]>::to_vec).collect();
            self.round.make_contiguous().sort_unstable();
            self.probed.exact_searches = 1;
            return Ok(Source::Ended);
        }
        let vector = elements_of(&code.query.eval(&[], cx)?)?;
        let prefixes = KeyPrefixes::all(&code.prefix, MAX_PREFIXES, &output.access, cx)?;
        let Some(prefixes) = prefixes.filter(|_| vector.is_some()) else {
            self.probed.exact_searches = 1;
            return Ok(Source::Table(Arc::clone(&code.table).open(cx)));
        };
        let radius = code.radius.as_ref().map(|radius| radius.eval(&[], cx)).transpose()?;
        let radius = radius.and_then(|radius| radius.as_f64()).unwrap_or(f64::INFINITY);
        let settings = cx.eval().session.vector_settings();
        let (least_cells, least_share) = match code.lists {
            Some(lists) => (IVFFLAT_CELLS, (f64::from(settings.probes) / f64::from(lists)).min(1.0)),
            None => (settings.ef_search as usize, 0.0),
        };
        let rows = usize::try_from(cx.sort_bound.get().rows).unwrap_or(usize::MAX);
        let memory_bytes = cx.exec().work_mem_bytes;
        let query = Query { vector, prefixes, rows, least_cells, least_share, keys, memory_bytes };
        Ok(Source::Cells(Box::new(Search::new(&code.cells, query).within(radius))))
    }

    /// At least the keys of the rows that pass the filter; `None` if no index gives them, or they exceed the memory.
    fn filter_keys(&mut self, code: &VectorScanCode, output: &RowOutput, cx: &Context) -> Result<Option<KeySet>> {
        let Some(search) = &code.keys else { return Ok(None) };
        let most = (cx.exec().work_mem_bytes / KEY_BYTES).max(MAX_EXACT_KEYS);
        let Some(mut found) = search.open(output, most, cx)? else { return Ok(None) };
        let mut keys = KeySet::default();
        while let Some(key) = found.next_key(cx.statement())? {
            cx.poll()?;
            if !self.memory.try_grow(key.len() + KEY_BYTES) && keys.len() > MAX_EXACT_KEYS {
                self.memory.release();
                return Ok(None);
            }
            keys.insert(key);
        }
        self.probed.filter_keys = keys.len() as u64;
        Ok(Some(keys))
    }

    /// Replaces `out` by the next row of the present round that passes the filter; false at its end.
    fn next_of_round(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let output = &self.code.table.output;
        let tree = output.access.tree();
        while !self.round.is_empty() {
            cx.poll()?;
            if let Some(rows) = self.window.advance(&*cx.exec().store) {
                let mut batch = KeyBatch::default();
                self.round.iter().take(rows).for_each(|key| batch.push(tree, key));
                self.window.cover(output.loader(cx).load_rows(&batch)?);
            }
            let key = self.round.pop_front().expect("the round is not empty");
            // The postings of a deleted row stay until a step has read its pending entry.
            if let Some(value) = self.rows.find(tree, &key, cx)?
                && output.put(&key, value, need, cx, out)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes the next round of the cells, or ends the search.
    fn next_round(&mut self, mut search: Box<Search>, cx: &Context) -> Result<Source> {
        let waits = cx.exec().store.page_reads().waits();
        let Some(keys) = search.next_round(cx.statement(), cx.sort_bound.get().distance)? else {
            let figures = search.figures();
            (self.probed.cells, self.probed.postings) = (figures.cells, figures.postings);
            (self.probed.pending, self.probed.exact_searches) = (figures.pending, figures.table_scans);
            return Ok(Source::Ended);
        };
        self.window.renew(waits);
        self.round = keys.into();
        Ok(Source::Cells(search))
    }
}

impl Operator for VectorScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        loop {
            let has_row = match &mut self.source {
                Source::Table(scan) => scan.next_for(need, cx, out)?,
                _ => self.next_of_round(need, cx, out)?,
            };
            if has_row {
                return Ok(true);
            }
            self.source = match std::mem::replace(&mut self.source, Source::Ended) {
                Source::Unstarted => self.start(cx)?,
                Source::Cells(search) => self.next_round(search, cx)?,
                Source::Table(_) | Source::Ended => break,
            };
        }
        self.memory.release();
        if cx.is_measured() {
            cx.counters.probed.set(Some(Box::new(std::mem::take(&mut self.probed))));
        }
        Ok(false)
    }
}
