//! Scans of a vector index. Rows come in rounds and in no order, until the [bound](crate::operators::SortBound) of the sort above ends them.
//!
//! If other indexes answer the filter, their keys are read first, and their number decides:
//!
//! | keys | search |
//! |---|---|
//! | up to [`MAX_EXACT_KEYS`] | all their rows are read, so the result is exact |
//! | within `work_mem` | cells are probed, and postings of other rows are passed over |
//! | more | cells are probed, and the filter removes the other rows |

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, KeyBatch, RangeBatch};
use alluvium_base::usage::Counter;
use alluvium_planner::plan::Probed;
use alluvium_types::Row;
use alluvium_vector::{KeySet, Query, Search, VectorIndex};

use super::index_scan::Searched;
use super::key_prefixes::KeyPrefixes;
use super::row_search::RowSearchCode;
use super::scan::{RowOutput, SeqScanCode};
use crate::operators::{Factory, Need, Operator};
use crate::read_ahead::Window;
use crate::table::elements_of;
use crate::{CompiledExpr, Context, Reservation};

/// The maximum number of filter keys for which reading their rows costs no more than searching the index's cells.
const MAX_EXACT_KEYS: usize = 2000;
/// The maximum number of values of the leading columns that are searched individually. With more values, the table is
/// scanned.
const MAX_PREFIXES: usize = 10_000;
/// The memory of a key in a [`KeySet`], as a guess.
const KEY_BYTES: usize = 32;
/// The minimum number of cells (clusters of nearby vectors) that a search of an `ivfflat` index probes.
const IVFFLAT_CELLS: usize = 40;

/// The compiled scan.
pub(crate) struct VectorScanCode {
    /// The scan of the whole table, which has the filter and the output.
    pub(crate) table: Arc<SeqScanCode>,
    pub(crate) cells: VectorIndex,
    /// The `lists` option of an `ivfflat` index, or `None` for `hnsw`.
    pub(crate) lists: Option<u32>,
    pub(crate) query: CompiledExpr,
    /// The values of the leading columns.
    pub(crate) prefix: Searched,
    pub(crate) radius: Option<CompiledExpr>,
    pub(crate) keys: Option<RowSearchCode>,
}

/// The source of a vector scan's rows after the current batch of candidates.
enum Source {
    Unstarted,
    Cells(Box<Search>),
    Table(Box<dyn Operator>),
    Ended,
}

/// The current batch of candidate rows of a vector scan, in key order.
struct Round {
    keys: Arc<RangeBatch>,
    /// The cursor over the rows. It skips the keys of deleted rows, whose postings remain until a maintenance step has
    /// read their pending entries.
    rows: Box<dyn Cursor>,
    /// The number of rows that have been read.
    read: usize,
}

/// A superset of the keys of the rows that pass the filter.
enum FilterKeys {
    /// At most [`MAX_EXACT_KEYS`] keys, in ascending order.
    Few(RangeBatch),
    Many(KeySet),
}

struct VectorScan {
    code: Arc<VectorScanCode>,
    source: Source,
    round: Option<Round>,
    window: Window,
    /// The memory of the filter's keys.
    memory: Reservation,
    probed: Probed,
}

impl Factory for VectorScanCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(VectorScan {
            code: self,
            source: Source::Unstarted,
            round: None,
            window: Window::new(false),
            memory: cx.work_memory(),
            probed: Probed::default(),
        })
    }
}

impl VectorScan {
    /// Evaluates the search values and chooses the search strategy.
    fn start(&mut self, cx: &Context) -> Result<Source> {
        let code = Arc::clone(&self.code);
        let output = &code.table.output;
        // Also where the search turns out not to need the cells: the plan does.
        cx.tally.count(code.prefix.path, Counter::Scans);
        let keys = match self.filter_keys(&code, output, cx)? {
            Some(FilterKeys::Few(keys)) => {
                self.begin_round(keys, cx)?;
                self.probed.exact_searches = 1;
                return Ok(Source::Ended);
            }
            Some(FilterKeys::Many(keys)) => Some(keys),
            None => None,
        };
        let vector = elements_of(&code.query.eval(&[], cx)?)?;
        let prefixes = KeyPrefixes::all(&code.prefix, MAX_PREFIXES, &output.access, cx)?;
        let Some(prefixes) = prefixes.filter(|_| vector.is_some()) else {
            self.probed.exact_searches = 1;
            return Ok(Source::Table(Arc::clone(&code.table).open(cx)));
        };
        let radius = code.radius.as_ref().map(|radius| radius.eval(&[], cx)).transpose()?;
        let radius = radius.and_then(|radius| radius.as_f64()).unwrap_or(f64::INFINITY);
        let settings = cx.eval().vector_settings();
        let (least_cells, least_share) = match code.lists {
            Some(lists) => (IVFFLAT_CELLS, (f64::from(settings.probes) / f64::from(lists)).min(1.0)),
            None => (settings.ef_search as usize, 0.0),
        };
        let rows = usize::try_from(cx.sort_bound.get().rows).unwrap_or(usize::MAX);
        let memory_bytes = cx.exec().work_mem_bytes;
        let query = Query { vector, prefixes, rows, least_cells, least_share, keys, memory_bytes };
        Ok(Source::Cells(Box::new(Search::new(&code.cells, query).within(radius))))
    }

    /// Reads the keys of the rows that may pass the filter. Returns `None` if no index provides them, or if they do not
    /// fit in memory.
    fn filter_keys(&mut self, code: &VectorScanCode, output: &RowOutput, cx: &Context) -> Result<Option<FilterKeys>> {
        let Some(search) = &code.keys else { return Ok(None) };
        let most = (cx.exec().work_mem_bytes / KEY_BYTES).max(MAX_EXACT_KEYS);
        let Some(mut found) = search.open(output, most, cx)? else { return Ok(None) };
        let mut few = RangeBatch::default();
        let mut many = KeySet::default();
        while let Some(key) = found.next_key(cx.statement())? {
            cx.poll()?;
            let fits = self.memory.try_grow(key.len() + KEY_BYTES);
            if many.is_empty() && few.len() < MAX_EXACT_KEYS {
                few.push_key(key);
                continue;
            }
            if !fits {
                self.memory.release();
                return Ok(None);
            }
            std::mem::take(&mut few).iter().for_each(|(key, _)| _ = many.insert(key));
            many.insert(key);
        }
        self.probed.filter_keys = (few.len() + many.len()) as u64;
        Ok(Some(if many.is_empty() { FilterKeys::Few(few) } else { FilterKeys::Many(many) }))
    }

    fn begin_round(&mut self, keys: RangeBatch, cx: &Context) -> Result<()> {
        let keys = Arc::new(keys);
        let rows = cx.statement().scan_ranges(self.code.table.output.access.tree(), &keys)?;
        self.round = Some(Round { keys, rows, read: 0 });
        Ok(())
    }

    /// Stores the next candidate of the current batch that passes the filter in `out`. Returns false at the end of the
    /// batch.
    fn next_of_round(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let (Some(Round { keys, rows, read }), output) = (&mut self.round, &self.code.table.output) else {
            return Ok(false);
        };
        let path = self.code.prefix.path;
        while cx.tally.in_table(path, || rows.advance())? {
            cx.poll()?;
            cx.tally.count_entry(path, true);
            // The cursor loads the rows themselves.
            if output.reads_long_values()
                && let Some(count) = self.window.advance(&*cx.exec().store)
            {
                let mut batch = KeyBatch::default();
                (*read..keys.len()).take(count).for_each(|at| batch.push(output.access.tree(), keys.get(at).0));
                self.window.cover(output.load_rows(&batch, cx)?);
            }
            *read += 1;
            if output.put(rows.key(), rows.value(), need, cx, out)? {
                return Ok(true);
            }
        }
        self.round = None;
        Ok(false)
    }

    /// Fetches the next batch of candidates from the vector index, or ends the search.
    fn next_round(&mut self, mut search: Box<Search>, cx: &Context) -> Result<Source> {
        let waits = cx.exec().store.page_reads().waits();
        let round = || search.next_round(cx.statement(), cx.sort_bound.get().distance);
        let Some(keys) = cx.tally.in_index(self.code.prefix.path, round)? else {
            let figures = search.figures();
            self.probed.cells = figures.cells;
            self.probed.postings = figures.postings;
            self.probed.pending = figures.pending;
            self.probed.exact_searches = figures.table_scans;
            return Ok(Source::Ended);
        };
        self.window.renew(waits);
        self.begin_round(ascending(&keys), cx)?;
        Ok(Source::Cells(search))
    }
}

/// Sorts keys in ascending order. Their leading bytes are compared as one integer, which settles most comparisons.
fn ascending(keys: &[Vec<u8>]) -> RangeBatch {
    let head = |key: &[u8]| (0..size_of::<u64>()).fold(0, |head, at| head << 8 | u64::from(*key.get(at).unwrap_or(&0)));
    let mut sorted: Vec<(u64, &[u8])> = keys.iter().map(|key| (head(key), &key[..])).collect();
    sorted.sort_unstable();
    sorted.into_iter().map(|(_, key)| key).collect()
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
