//! A table of vectors without SQL, for the tests of this crate and for the simulator.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, KeyRange, Statement};
use alluvium_storage::TreeId;

pub use crate::math::Random;
use crate::{Figures, Metric, Query, Row, Rows, Search, Value, VectorIndex};

/// The first byte of a stored row.
const OUTSIDE: u8 = 0;
const NULL: u8 = 1;
const VECTOR: u8 = 2;

/// An indexed table. Each row is an optional [`Value`], where `None` stands for a row outside the index's predicate.
#[derive(Clone, Debug)]
pub struct Table {
    /// Its index.
    pub index: VectorIndex,
    /// The keys of the rows that steps and checks cannot evaluate.
    pub failing: Vec<Vec<u8>>,
}

/// The results of a search: distances and keys, the nearest first. A row without a distance has NaN.
pub type Nearest = Vec<(f64, Vec<u8>)>;

impl Table {
    /// The table of an index.
    pub fn new(index: VectorIndex) -> Self {
        Self { index, failing: Vec::new() }
    }

    /// The tree of the rows.
    pub fn row_tree(&self) -> TreeId {
        self.index.table
    }

    /// Writes a row, and nothing to the index.
    pub fn put_row(&self, statement: &Statement, key: &[u8], value: Option<&Value>) -> Result<()> {
        let mut stored = vec![value.map_or(OUTSIDE, |value| if value.vector.is_some() { VECTOR } else { NULL })];
        if let Some(Value { prefix, vector }) = value {
            stored.extend(vector.iter().flatten().flat_map(|number| number.to_le_bytes()));
            stored.extend_from_slice(prefix);
        }
        statement.put(self.row_tree(), key, stored.into())
    }

    fn decode(&self, stored: &[u8]) -> Option<Value> {
        let (tag, rest) = stored.split_first().filter(|(tag, _)| **tag != OUTSIDE)?;
        let (numbers, prefix) = rest.split_at(if *tag == VECTOR { 4 * self.index.dimensions } else { 0 });
        let vector = (*tag == VECTOR).then(|| numbers.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect());
        Some(Value { prefix: prefix.to_vec(), vector })
    }

    /// The problems that [`VectorIndex::check`] finds.
    pub fn problems(&self, statement: &Statement) -> Result<Vec<String>> {
        let mut problems = Vec::new();
        self.index.check(statement, &mut self.clone(), &mut |problem| {
            problems.push(problem);
            Ok(())
        })?;
        Ok(problems)
    }

    /// The distance of two vectors, in double precision.
    pub fn distance(&self, a: Option<&[f32]>, b: Option<&[f32]>) -> f64 {
        let Some((a, b)) = a.zip(b) else { return f64::NAN };
        let sum = |term: fn(f64, f64) -> f64| a.iter().zip(b).map(|(a, b)| term((*a).into(), (*b).into())).sum::<f64>();
        match self.index.metric {
            Metric::L2 => sum(|a, b| (a - b) * (a - b)).sqrt(),
            Metric::InnerProduct => -sum(|a, b| a * b),
            Metric::Cosine => 1.0 - sum(|a, b| a * b) / (crate::math::norm(a) * crate::math::norm(b)),
            Metric::Hamming => sum(|a, b| (a - b).abs() / 2.0),
        }
    }

    /// The nearest rows among those that pass `filter`, found as a query's scan and sort find them. Fails if a key comes twice.
    pub fn search(
        &self,
        statement: &Statement,
        query: Query,
        filter: &dyn Fn(&[u8]) -> bool,
    ) -> Result<(Nearest, Figures)> {
        let wanted = Query { vector: query.vector.clone(), prefixes: query.prefixes.clone(), keys: None, ..query };
        let mut search = Search::new(&self.index, query);
        let mut seen = crate::KeySet::default();
        let mut nearest = Nearest::new();
        while let Some(keys) =
            search.next_round(statement, nearest.get(wanted.rows - 1).map_or(f64::INFINITY, |row| row.0))?
        {
            for key in keys {
                if !seen.insert(&key) {
                    return Err(SqlError::internal(format!("the search returned {key:?} twice")));
                }
                if let Some(stored) = statement.get(self.row_tree(), &key)?.filter(|_| filter(&key)) {
                    nearest.extend(self.distance_of(&wanted, &stored).map(|distance| (distance, key)));
                }
            }
            keep_nearest(&mut nearest, wanted.rows);
        }
        Ok((nearest, search.figures()))
    }

    /// The true answer of [`Table::search`], without the index.
    pub fn exact(&self, statement: &Statement, query: &Query, filter: &dyn Fn(&[u8]) -> bool) -> Result<Nearest> {
        let mut rows = statement.scan(self.row_tree(), KeyRange::ALL, Direction::Forward)?;
        let mut nearest = Nearest::new();
        while rows.advance()? {
            if filter(rows.key()) && query.keys.as_ref().is_none_or(|keys| keys.contains(rows.key())) {
                nearest.extend(self.distance_of(query, rows.value()).map(|distance| (distance, rows.key().to_vec())));
            }
        }
        keep_nearest(&mut nearest, query.rows);
        Ok(nearest)
    }

    /// The distance of a stored row, if the query is about it.
    fn distance_of(&self, query: &Query, stored: &[u8]) -> Option<f64> {
        let value = self.decode(stored).filter(|value| query.prefixes.contains(&value.prefix))?;
        let distance = self.distance(value.vector.as_deref(), query.vector.as_deref());
        Some(if distance.is_nan() { f64::NAN } else { distance })
    }
}

fn keep_nearest(nearest: &mut Nearest, rows: usize) {
    nearest.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
    nearest.truncate(rows);
}

impl Rows for Table {
    fn read(&mut self, statement: &Statement, key: &[u8]) -> Result<Row> {
        Ok(match statement.get(self.row_tree(), key)?.and_then(|stored| self.decode(&stored)) {
            None => Row::Absent,
            Some(_) if self.failing.iter().any(|failing| failing == key) => {
                Row::Failed(SqlError::internal("the row fails"))
            }
            Some(value) => Row::Present(value),
        })
    }
}

/// A query for `rows` rows of an index without leading columns, with the default effort.
pub fn query(vector: &[f32], rows: usize) -> Query {
    let vector = Some(vector.to_vec());
    let prefixes = vec![Vec::new()];
    Query { vector, prefixes, rows, least_cells: 40, least_share: 0.0, keys: None, memory_bytes: 0 }
}

/// A vector of numbers that are about normally distributed, with a deviation of 1.
pub fn normal(random: &mut Random, dimensions: usize) -> Vec<f32> {
    let mut draw = || random.bits().to_le_bytes().into_iter().map(f32::from).sum::<f32>();
    (0..dimensions).map(|_| (draw() - 1020.0) / 209.0).collect()
}
