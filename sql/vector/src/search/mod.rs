//! [`Search`]: the keys of the rows that may be nearest to a vector, in rounds.
//!
//! The caller reads the rows, filters and sorts them, and gives the next round its *bound*: the distance of its k-th row so far.
//! A search returns the rows whose estimates may be within the bound. While there is no bound it goes on through all cells and
//! then the rows without a distance, so no filter can leave the caller with too few rows.

mod key_set;
mod pool;
mod probe;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyRange, Statement};
use alluvium_base::supervision;

pub use self::key_set::KeySet;
use self::pool::Pool;
use self::probe::Prober;
use crate::format::{Loose, Prefix, keys};
use crate::index::Point;
use crate::{Metric, VectorIndex};

/// The maximum number of rows that one round of a search returns.
pub(crate) const MAX_ROUND_ROWS: usize = 4096;
/// The number of candidates in the first round for each requested row. The number doubles in later rounds.
const FIRST_ROUND: usize = 4;
/// The number of postings that a search without a distance bound examines for each row that it returns.
const POSTINGS_PER_ROW: usize = 8;
/// The number of cells to probe, as a multiple of the rank of the deepest cell with a result. `REACH_WITH_KEYS` applies
/// if the search is restricted to a set of keys.
const REACH: f64 = 2.0;
const REACH_WITH_KEYS: f64 = 2.5;
/// The least memory of a search.
const MIN_MEMORY_BYTES: usize = 32 << 20;

/// The parameters of a search.
#[derive(Debug)]
pub struct Query {
    /// The vector whose neighbours are sought. The search selects all rows of the table if the vector is NULL, is huge,
    /// has the wrong dimensions, or has no direction under the cosine or the inner product.
    pub vector: Option<Vec<f32>>,
    /// The [prefixes](crate::Value::prefix) to search: a single empty one if the index has no leading columns.
    pub prefixes: Vec<Vec<u8>>,
    /// The number of rows that the caller keeps.
    pub rows: usize,
    /// The minimum number of clusters to probe for each prefix (a value of the leading columns). It is scaled up for a
    /// prefix with more than 50,000 rows.
    pub least_cells: usize,
    /// The minimum fraction of the clusters to probe for each prefix (a value of the leading columns), from 0 to 1.
    pub least_share: f64,
    /// The only rows that may be returned.
    pub keys: Option<KeySet>,
    /// The memory for candidates; at least 32 MB are used. Beyond it the search returns all remaining rows of the table.
    pub memory_bytes: usize,
}

/// The counters of a vector search, for EXPLAIN.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The number of leaf clusters for whose entries distances were estimated.
    pub cells: u64,
    /// The number of postings in the probed leaves.
    pub postings: u64,
    /// The number of pending entries (changed rows that await placement) that were read.
    pub pending: u64,
    /// Keys that were returned.
    pub rows: u64,
    /// The number of search rounds that returned keys.
    pub rounds: u64,
    /// The number of searches that fell back to all rows of the table.
    pub table_scans: u64,
}

impl std::ops::AddAssign for Figures {
    fn add_assign(&mut self, other: Self) {
        self.cells += other.cells;
        self.postings += other.postings;
        self.pending += other.pending;
        self.rows += other.rows;
        self.rounds += other.rounds;
        self.table_scans += other.table_scans;
    }
}

enum Phase {
    New,
    Cells,
    /// The search returns the rows that have no distance. The fields are the remaining prefixes and a cursor over the
    /// entries of the current prefix.
    Loose(Vec<Prefix>, Option<Box<dyn Cursor>>),
    /// The search returns the remaining rows by scanning the table.
    Table(Box<dyn Cursor>),
    Ended,
}

/// A nearest-neighbour search, which returns candidate keys in rounds. All rounds must read through the same statement.
pub struct Search {
    prober: Prober,
    /// The length of the vector as it was given.
    norm: f64,
    rows: usize,
    round_rows: usize,
    /// Whether the caller has as many rows as it needs, and has therefore given a distance bound.
    is_full: bool,
    phase: Phase,
}

impl Search {
    /// A search that has read nothing yet.
    pub fn new(index: &VectorIndex, query: Query) -> Self {
        let vector = query.vector.as_deref().filter(|vector| vector.len() == index.dimensions);
        let norm = vector.map_or(0.0, crate::math::norm);
        // The order by product does not depend on the vector's length.
        let point = match (vector, index.metric) {
            (Some(vector), Metric::InnerProduct) => {
                (norm > 0.0 && norm.is_finite()).then(|| index.rotate(vector, 1.0 / norm))
            }
            (Some(vector), _) => match index.point(vector) {
                Point::Coded(point) => Some(point),
                Point::Loose(_) => None,
            },
            (None, _) => None,
        };
        let rows = query.rows.max(1);
        let memory_bytes = query.memory_bytes.max(MIN_MEMORY_BYTES);
        let round_rows = rows.saturating_mul(FIRST_ROUND).min(MAX_ROUND_ROWS);
        let prober = Prober::new(index, point.unwrap_or_default(), Query { memory_bytes, ..query });
        Self { prober, norm, rows, round_rows, is_full: false, phase: Phase::New }
    }

    /// Restricts the search to the rows within `radius`. Until the caller gives a bound, the search continues as long
    /// as cells have any row within the radius.
    #[must_use]
    pub fn within(mut self, radius: f64) -> Self {
        self.prober.radius = self.score_of(radius);
        self
    }

    /// The stored keys of the next rows, at most 4,096 and about the nearest first; `None` at the end. No key is returned twice.
    ///
    /// `bound` is the greatest distance that is still of use, in the units of the [`Metric`]; infinity or NaN if any row is. It
    /// must not rise. A key may be that of a row that is gone, or has left the index or the prefixes: the caller rechecks them.
    pub fn next_round(&mut self, statement: &Statement, bound: f64) -> Result<Option<Vec<Vec<u8>>>> {
        let bound = self.score_of(bound);
        (self.is_full, self.prober.pool.bound) = (bound < f32::INFINITY, bound.min(self.prober.radius));
        loop {
            supervision::poll()?;
            let keys = match self.phase {
                Phase::New => self.begin(statement)?,
                Phase::Cells => self.next_of_cells(statement)?,
                Phase::Loose(..) | Phase::Table(_) => self.next_of_cursor(statement)?,
                Phase::Ended => return Ok(None),
            };
            if !keys.is_empty() {
                self.prober.figures.rounds += 1;
                self.prober.figures.rows += keys.len() as u64;
                self.round_rows = (2 * self.round_rows).min(MAX_ROUND_ROWS);
                return Ok(Some(keys));
            }
        }
    }

    /// Returns the counters of the work that the search has done so far.
    pub fn figures(&self) -> Figures {
        self.prober.figures
    }

    /// Converts a distance to the index's internal score. It allows for rounding errors in the rotation and in the
    /// caller's sums.
    fn score_of(&self, distance: f64) -> f32 {
        let score = match self.prober.index.metric {
            Metric::L2 => (distance + 1e-6 * self.norm).max(0.0).powi(2),
            Metric::InnerProduct => distance / self.norm,
            Metric::Cosine => 2.0 * distance + 4e-6,
            Metric::Hamming => 4.0 * distance + 1.0,
        };
        if distance.is_nan() || score.is_nan() { f32::INFINITY } else { score as f32 }
    }

    fn begin(&mut self, statement: &Statement) -> Result<Vec<Vec<u8>>> {
        self.phase = Phase::Cells;
        if !self.prober.begin(statement)? {
            self.scan_table(statement)?;
        }
        Ok(Vec::new())
    }

    fn scan_table(&mut self, statement: &Statement) -> Result<()> {
        self.prober.clear();
        self.prober.figures.table_scans += 1;
        self.phase = Phase::Table(statement.scan(self.prober.index.table, KeyRange::ALL, Direction::Forward)?);
        Ok(())
    }

    /// Returns the next candidates from the cells. An empty result means that the call has probed more cells or changed
    /// the phase.
    fn next_of_cells(&mut self, statement: &Statement) -> Result<Vec<Vec<u8>>> {
        let Self { prober, rows, .. } = self;
        let Pool { bound, accepted, returned, filter, .. } = &prober.pool;
        let is_bounded = *bound < f32::INFINITY;
        let reach = if filter.is_some() { REACH_WITH_KEYS } else { REACH };
        let has_few = *accepted < (POSTINGS_PER_ROW * returned.len()).max(rows.saturating_mul(FIRST_ROUND));
        if is_bounded || !has_few || prober.is_exhausted() {
            let keys = prober.pool.take(self.round_rows);
            if !keys.is_empty() {
                return Ok(keys);
            }
        }
        let wanted = match is_bounded {
            true if self.is_full => prober.widened(*rows, reach),
            true => prober.doubled_within_radius(reach),
            false => prober.doubled(),
        };
        if wanted.is_empty() {
            self.phase = if is_bounded { Phase::Ended } else { Phase::Loose(prober.prefixes(), None) };
        } else if !prober.probe_all(statement, &wanted)? {
            self.scan_table(statement)?;
        }
        Ok(Vec::new())
    }

    /// Returns the next rows of the table, or the next rows without a code. Each row occurs only once there, so these
    /// rows are not remembered.
    fn next_of_cursor(&mut self, statement: &Statement) -> Result<Vec<Vec<u8>>> {
        let Prober { pool, index, .. } = &self.prober;
        let mut keys = Vec::new();
        while keys.len() < self.round_rows {
            supervision::poll()?;
            let key = match &mut self.phase {
                Phase::Table(rows) => rows.advance()?.then(|| rows.key()),
                Phase::Loose(prefixes, entries) if pool.bound == f32::INFINITY => {
                    if entries.as_mut().map_or(Ok(false), |entries| entries.advance())? {
                        entries.as_ref().map(|entries| entries.value())
                    } else if let Some(prefix) = prefixes.pop() {
                        let range = KeyRange::prefix(keys::loose_rows(&prefix, Loose::Last).into());
                        *entries = Some(statement.scan(index.tree, range, Direction::Forward)?);
                        continue;
                    } else {
                        None
                    }
                }
                _ => None,
            };
            let Some(key) = key else {
                self.phase = Phase::Ended;
                break;
            };
            if pool.wants(key) {
                keys.push(key.to_vec());
            }
        }
        Ok(keys)
    }
}
