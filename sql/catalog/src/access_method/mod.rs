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
    /// The entries of a row, in ascending order. For each, appends the beginning of its key to the original contents of `out` and
    /// calls `each`, which may append more. `values` has one value for each of `keys`.
    fn put_entries(
        &self,
        keys: &[KeyColumn],
        values: &mut dyn Iterator<Item = &Datum>,
        out: &mut Vec<u8>,
        each: &mut dyn FnMut(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()>;

    /// The rest of an entry's key after that beginning. XX001 if it is malformed.
    fn row_key<'e>(&self, keys: &[KeyColumn], entry: &'e [u8]) -> Result<&'e [u8]>;

    /// The comparisons that select a range of entries.
    fn ranges(&self) -> Ranges;

    /// Whether [`AccessMethod::search`] takes the condition `key operator value`.
    fn answers(&self, _key: &KeyColumn, _operator: Intrinsic, _value: DataType) -> bool {
        false
    }

    /// Whether [`AccessMethod::nearest`] takes the distance `key operator value`, which must be a floating-point number.
    fn orders_by(&self, _key: &KeyColumn, _operator: Intrinsic, _value: DataType) -> bool {
        false
    }

    /// Whether the index estimates the distance `key operator value`, for a vector scan.
    fn approximates(&self, _key: &KeyColumn, _operator: Intrinsic, _value: DataType) -> bool {
        false
    }

    /// The estimated work of a search that finds so many rows.
    fn search_work(&self, found: f64) -> SearchWork {
        SearchWork { descents: 1.0, entries: found }
    }

    /// The estimated work before the first neighbour by a key, in an index of so many rows.
    fn nearest_work(&self, _key: &KeyColumn, rows: f64) -> SearchWork {
        self.search_work(rows)
    }

    /// At least the rows that meet all conditions. `None` if the index does not narrow them down: the caller then reads the table.
    fn search(&self, _index: IndexReader<'_>, _conditions: &[IndexCondition<Datum>]) -> Result<Option<RowKeys>> {
        Ok(None)
    }

    /// The entries that a search by a condition will read, as far as they are known. For `&&` they must all be known:
    /// writers of an EXCLUDE constraint find each other by them. Otherwise they are used only for read-ahead.
    fn entry_ranges(&self, _index: IndexReader<'_>, _condition: &IndexCondition<Datum>) -> Result<Vec<KeyRange>> {
        Ok(Vec::new())
    }

    /// The rows that may be nearest by a distance. `None` if the index does not tell: the caller then sorts the table.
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
    /// All: entries begin with the [encoded](KeyColumn::encode) values, so they also hold these and have their order.
    Ordered,
    /// Equality on the index's only column.
    Equality,
    /// None.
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

/// A condition or a distance: `column operator value`.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct IndexCondition<V> {
    /// Position in the index.
    pub column: usize,
    pub operator: Intrinsic,
    pub value: V,
    pub value_type: DataType,
}

impl<V> IndexCondition<V> {
    /// The same with its value in another form.
    pub fn try_map<W>(&self, map: impl FnOnce(&V) -> Result<W>) -> Result<IndexCondition<W>> {
        let Self { column, operator, value_type, .. } = *self;
        Ok(IndexCondition { column, operator, value: map(&self.value)?, value_type })
    }
}

/// An index as a statement reads it.
#[derive(Clone, Copy)]
#[allow(missing_docs)]
pub struct IndexReader<'a> {
    pub statement: &'a Statement,
    pub tree: TreeId,
    /// See [`Index::has_posting_lists`].
    pub has_lists: bool,
    pub keys: &'a [KeyColumn],
    pub eval: &'a EvalContext,
    /// The memory that one search may hold.
    pub memory_bytes: usize,
    /// Called for each entry that a search of a spatial column reads. Its error ends the search.
    pub on_entry: &'a dyn Fn() -> Result<()>,
}

/// Candidates of a search for nearest neighbours. They may end before the table does.
pub trait Neighbours: Send {
    /// The key of a row that has not been returned yet.
    fn next(&mut self, statement: &Statement) -> Result<Option<Vec<u8>>>;

    /// A lower bound of the distances of all rows that have not been returned. It never falls.
    fn least_distance(&self) -> f64;
}

/// The method of an index, or without one that of the primary key.
pub fn of(index: Option<&Index>) -> &'static dyn AccessMethod {
    match index.map_or(IndexMethod::BTree, |index| index.method) {
        IndexMethod::BTree | IndexMethod::Brin => &btree::BTree,
        IndexMethod::Hash => &hash::Hash,
        IndexMethod::Gin | IndexMethod::Gist | IndexMethod::SpGist | IndexMethod::Bloom => &inverted::Inverted,
        IndexMethod::Hnsw | IndexMethod::Ivfflat => &vector::Vector,
    }
}

impl Index {
    /// Whether its build writes [`posting_lists`]. Most terms of GiST have one row, and EXCLUDE checks read its entries directly.
    pub fn has_posting_lists(&self) -> bool {
        self.method == IndexMethod::Gin
    }

    /// Whether its expressions or its condition call a user-defined function. They can then give another result for the same row.
    pub fn calls_routines(&self) -> bool {
        self.definitions().any(Definition::calls_routines)
    }

    /// The INCLUDE columns that its entries hold: all, if its method has index-only scans.
    pub fn stored_columns(&self) -> &[usize] {
        if of(Some(self)).ranges() == Ranges::Ordered { &self.include } else { &[] }
    }
}
