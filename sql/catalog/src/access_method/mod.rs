//! Index access methods. The planner and the executor know an index only as a list of [`KeyColumn`]s and an [`AccessMethod`].
//!
//! Every index is one tree. Its method decides what the key of an entry begins with, and offers some of four searches:
//!
//! | search | declared by | gives |
//! |---|---|---|
//! | ranges of entries | [`AccessMethod::ranges`] | exactly the matching rows, in the order of the index |
//! | conditions | [`AccessMethod::answers`] | [`RowKeys`] of at least the matching rows, which are rechecked |
//! | nearest neighbours | [`AccessMethod::orders_by`] | [`Neighbours`], which are sorted by their true distances |
//! | approximate neighbours | [`AccessMethod::approximates`] | rows that are likely to be near, from the cells of a vector index |
//!
//! Expressions, partial indexes, uniqueness, lists of keys and combinations of indexes are the same for all methods, and are not here.

mod btree;
mod hash;
mod inverted;
mod key_column;
pub mod posting_lists;
mod row_keys;
mod scalar_neighbours;
pub(crate) mod spatial;
mod vector;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyRange, Statement};
use alluvium_storage::TreeId;
use alluvium_types::functions::{EvalContext, Intrinsic};
use alluvium_types::{DataType, Datum};

pub use self::key_column::KeyColumn;
pub use self::row_keys::RowKeys;
use crate::stored::Definition;
use crate::{Index, IndexMethod};

/// The beginning of the keys that follow all entries of an index, and lead from a row to its entries.
///
/// No entry begins like this. A B-tree's begins with a marker below 3, an inverted index uses first bytes up to `C0`, and no value with this
/// hash is known.
pub const BACK_REFERENCES: &[u8] = &[0xFF; 32];

/// A kind of index. The defaults are those of a method that is searched only by ranges.
pub trait AccessMethod: std::fmt::Debug + Send + Sync {
    /// Produces the index entries of a row, in ascending order. For each entry, appends its key prefix to the original
    /// contents of `out` and calls `each`, which may append more. `values` has one value for each of `keys`.
    fn put_entries(
        &self,
        keys: &[KeyColumn],
        values: &mut dyn Iterator<Item = &Datum>,
        out: &mut Vec<u8>,
        each: &mut dyn FnMut(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()>;

    /// Returns the part of an entry's key that follows the prefix written by `put_entries`. Fails with XX001 if the key
    /// is malformed.
    fn row_key<'e>(&self, keys: &[KeyColumn], entry: &'e [u8]) -> Result<&'e [u8]>;

    /// Returns the kinds of comparison that this method can answer by scanning a range of index entries.
    fn ranges(&self) -> Ranges;

    /// Whether [`AccessMethod::search`] takes the condition `key operator value`.
    fn answers(&self, _key: &KeyColumn, _operator: Intrinsic, _value: DataType) -> bool {
        false
    }

    /// Whether [`AccessMethod::nearest`] takes the distance `key operator value`, which must be a [`Distance`].
    fn orders_by(&self, _key: &KeyColumn, _operator: Intrinsic, _value: DataType) -> bool {
        false
    }

    /// Whether the index estimates the distance `key operator value`, for a vector scan.
    fn approximates(&self, _key: &KeyColumn, _operator: Intrinsic, _value: DataType) -> bool {
        false
    }

    /// Estimates the work of a search that finds `found` rows.
    fn search_work(&self, found: f64) -> SearchWork {
        SearchWork { descents: 1.0, entries: found }
    }

    /// Estimates the work needed to find the first nearest neighbour by a key, in an index of `rows` rows.
    fn nearest_work(&self, _key: &KeyColumn, rows: f64) -> SearchWork {
        self.search_work(rows)
    }

    /// Returns a superset of the rows that meet all conditions. Returns `None` if the index does not narrow down the
    /// rows, in which case the caller scans the table.
    fn search(&self, _index: IndexReader<'_>, _conditions: &[IndexCondition<Datum>]) -> Result<Option<RowKeys>> {
        Ok(None)
    }

    /// Returns the ranges of entries that a search by a condition will read, as far as they are known. For `&&` the
    /// ranges must be complete, because writers under an EXCLUDE constraint use them to detect each other. Otherwise
    /// they serve only for read-ahead.
    fn entry_ranges(&self, _index: IndexReader<'_>, _condition: &IndexCondition<Datum>) -> Result<Vec<KeyRange>> {
        Ok(Vec::new())
    }

    /// Returns the candidates for the nearest rows by a distance. Returns `None` if the index cannot provide them, in
    /// which case the caller sorts the table.
    fn nearest(
        &self,
        _index: IndexReader<'_>,
        _distance: &IndexCondition<Datum>,
    ) -> Result<Option<Box<dyn Neighbours>>> {
        Ok(None)
    }
}

/// The comparisons that select a range of an index's entries. A method that has any gives a row exactly one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ranges {
    /// All comparisons select a range. Entries begin with the [encoded](KeyColumn::encode) values, so they contain the
    /// values and are sorted by them.
    Ordered,
    /// Equality on the index's only column.
    Equality,
    /// No comparison selects a range.
    Unsupported,
}

/// The work of a search in the index itself, from which the planner computes its cost.
#[derive(Clone, Copy, Debug)]
pub struct SearchWork {
    /// Descents from the root of the tree.
    pub descents: f64,
    /// Entries that are read.
    pub entries: f64,
}

/// An index search condition or a distance to order by: `column operator value`.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct IndexCondition<V> {
    /// The position of the column in the index.
    pub column: usize,
    pub operator: Intrinsic,
    pub value: V,
    pub value_type: DataType,
}

impl<V> IndexCondition<V> {
    /// Returns the condition with its value converted by `map`.
    pub fn try_map<W>(&self, map: impl FnOnce(&V) -> Result<W>) -> Result<IndexCondition<W>> {
        let Self { column, operator, value_type, .. } = *self;
        Ok(IndexCondition { column, operator, value: map(&self.value)?, value_type })
    }
}

/// The context in which a statement reads an index.
#[derive(Clone, Copy)]
#[allow(missing_docs)]
pub struct IndexReader<'a> {
    pub statement: &'a Statement,
    pub tree: TreeId,
    /// Whether the index stores compressed posting lists, as reported by [`Index::has_posting_lists`].
    pub has_lists: bool,
    pub keys: &'a [KeyColumn],
    pub eval: &'a EvalContext,
    /// The memory that one search may hold.
    pub memory_bytes: usize,
    /// Called for each entry that a search of a spatial column reads. Its error ends the search.
    pub on_entry: &'a dyn Fn() -> Result<()>,
}

/// A stream of candidate rows for a nearest-neighbour search. It may end before it has returned all rows of the table.
pub trait Neighbours: Send {
    /// The key of a row that has not been returned yet.
    fn next(&mut self, statement: &Statement) -> Result<Option<Vec<u8>>>;

    /// A lower bound of the distances of all rows that have not been returned. It never falls.
    fn least_distance(&self) -> Distance;
}

/// The result of a distance operator. All distances of one search are of the same kind.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Distance {
    /// A floating-point number.
    Float(f64),
    /// An integer, or a number of days, cents or microseconds. A floating-point number would not keep their order.
    Whole(i128),
}

impl Distance {
    /// Returns a number, a time or an interval as its signed distance from zero. Returns `None` for NULL and for other types.
    pub fn of(value: &Datum) -> Option<Self> {
        Some(match value {
            Datum::Float4(_) | Datum::Float8(_) => Self::Float(value.as_f64()?),
            Datum::Interval(interval) => Self::Whole(interval.span_us()),
            Datum::Date(days) => Self::Whole((*days).into()),
            Datum::Money(units) | Datum::Time(units) | Datum::Timestamp(units) | Datum::Timestamptz(units) => {
                Self::Whole((*units).into())
            }
            _ => Self::Whole(value.as_i64()?.into()),
        })
    }
}

/// Returns the access method of an index, or of the primary key if `index` is `None`.
pub fn of(index: Option<&Index>) -> &'static dyn AccessMethod {
    match index.map_or(IndexMethod::BTree, |index| index.method) {
        IndexMethod::BTree | IndexMethod::Brin => &btree::BTree,
        IndexMethod::Hash => &hash::Hash,
        IndexMethod::Gin | IndexMethod::Gist | IndexMethod::SpGist | IndexMethod::Bloom => &inverted::Inverted,
        IndexMethod::Hnsw | IndexMethod::Ivfflat => &vector::Vector,
    }
}

impl Index {
    /// Returns whether building the index writes [`posting_lists`]. GiST has none, because most of its terms have one
    /// row, and EXCLUDE checks read its entries directly.
    pub fn has_posting_lists(&self) -> bool {
        self.method == IndexMethod::Gin
    }

    /// Chooses the entries that this version writes. The index must get a new tree afterwards.
    pub fn use_current_entries(&mut self, table: &crate::Table) {
        let mut classes = (0..self.columns.len()).filter_map(|at| crate::OperatorClass::of_column(self, table, at));
        self.lists_empty_values = classes.any(|class| class.terms.searches_empty_values());
    }

    /// Returns whether the index's expressions or predicate call a user-defined function. They may then give different
    /// results for the same row.
    pub fn calls_routines(&self) -> bool {
        self.definitions().any(Definition::calls_routines)
    }

    /// Returns the INCLUDE columns that the index entries store. All of them are stored if the access method supports
    /// index-only scans.
    pub fn stored_columns(&self) -> &[usize] {
        if of(Some(self)).ranges() == Ranges::Ordered { &self.include } else { &[] }
    }
}
