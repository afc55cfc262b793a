//! [`VectorIndex`]: the description of one index, and the mapping of values to points.

use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Statement;
use alluvium_storage::TreeId;

use crate::Value;
use crate::format::{Header, Loose, Place, Prefix, keys, posting};
use crate::math::{Centre, Rotation, WORD_BITS};

/// The maximum number of dimensions of an index.
pub const MAX_DIMENSIONS: usize = 64_000;

/// The greatest norm of a vector that is quantized. Sums of squares of longer ones could overflow.
const MAX_NORM: f64 = 1e14;

/// The distance that an index orders by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The Euclidean distance.
    L2 = 0,
    /// The negated inner product.
    InnerProduct = 1,
    /// One minus the cosine of the angle.
    Cosine = 2,
    /// The number of differing bits, of vectors made by [`signs`](crate::signs).
    Hamming = 3,
}

/// The size limits of cells (clusters of vectors). They are no part of the format: an index stays valid when they
/// change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The number of rows for each new leaf. A row has two postings, so a leaf begins with about twice as many
    /// postings.
    pub(crate) leaf_rows: usize,
    /// The number of postings above which a leaf splits.
    pub(crate) most_postings: usize,
    /// The number of postings below which a removal dissolves a leaf.
    pub(crate) least_postings: usize,
    /// The number of children of a new inner cell. The cell splits when it has more than twice as many.
    pub(crate) inner_children: usize,
    /// The number of children above which the root splits.
    pub(crate) root_children: usize,
}

impl Sizes {
    /// Cells so small that a few hundred rows make several levels, for tests.
    pub const SMALL: Self =
        Self { leaf_rows: 4, most_postings: 14, least_postings: 3, inner_children: 3, root_children: 8 };

    /// Returns the cell sizes for a number of dimensions. A flat root routes best in many dimensions, and a deep tree
    /// in few. A root takes at most about 1 MB.
    fn of(dimensions: usize) -> Self {
        let by_bytes = (1 << 20) / posting::bytes(size_of::<u32>(), dimensions);
        let root_children = (32 * dimensions).min(by_bytes).clamp(256, 4096);
        let inner_children = (root_children / 8).min(128);
        Self { leaf_rows: 48, most_postings: 160, least_postings: 20, inner_children, root_children }
    }
}

/// The description of one vector index. It holds no state of the tree, so all sessions may share it.
#[derive(Clone, Debug)]
pub struct VectorIndex {
    name: Arc<str>,
    pub(crate) tree: TreeId,
    pub(crate) table: TreeId,
    pub(crate) metric: Metric,
    pub(crate) dimensions: usize,
    pub(crate) sizes: Sizes,
    rotation: Arc<OnceLock<Rotation>>,
}

/// A row's vector as the index uses it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Point {
    /// The rotated vector, with [`VectorIndex::width`] elements.
    Coded(Vec<f32>),
    /// A vector that gets no code.
    Loose(Loose),
}

impl VectorIndex {
    /// The index in `tree` of the rows in `table`. `name` is for messages. Panics unless there are 1 to [`MAX_DIMENSIONS`] dimensions.
    pub fn new(name: &str, tree: TreeId, table: TreeId, metric: Metric, dimensions: usize) -> Self {
        assert!((1..=MAX_DIMENSIONS).contains(&dimensions), "an index of {dimensions} dimensions");
        let sizes = Sizes::of(dimensions);
        Self { name: name.into(), tree, table, metric, dimensions, sizes, rotation: Arc::default() }
    }

    /// Returns the index with different cell sizes.
    #[must_use]
    pub fn with_sizes(self, sizes: Sizes) -> Self {
        Self { sizes, ..self }
    }

    /// The dimensions after the rotation, which pads them to whole words of bits.
    pub(crate) fn width(&self) -> usize {
        self.dimensions.next_multiple_of(WORD_BITS)
    }

    /// The rotation of `vector × factor`.
    pub(crate) fn rotate(&self, vector: &[f32], factor: f64) -> Vec<f32> {
        let mut point = Vec::with_capacity(self.width());
        point.extend(vector.iter().map(|number| (f64::from(*number) * factor) as f32));
        point.resize(self.width(), 0.0);
        self.rotation.get_or_init(|| Rotation::new(self.width())).apply(&mut point);
        point
    }

    /// Converts a vector to the form that the index uses. The vector must have the index's dimensions.
    pub(crate) fn point(&self, vector: &[f32]) -> Point {
        let norm = crate::math::norm(vector);
        match self.metric {
            Metric::Cosine if norm > 0.0 && norm.is_finite() => Point::Coded(self.rotate(vector, 1.0 / norm)),
            Metric::Cosine => Point::Loose(Loose::Last),
            _ if norm <= MAX_NORM => Point::Coded(self.rotate(vector, 1.0)),
            _ => Point::Loose(Loose::First),
        }
    }

    /// Returns a row's encoded leading columns and its vector, in the form that the index uses. Fails with 22000 if its
    /// vector has other dimensions.
    pub(crate) fn locate(&self, value: &Value) -> Result<(Prefix, Point)> {
        let point = match &value.vector {
            None => Point::Loose(Loose::Last),
            Some(vector) if vector.len() == self.dimensions => self.point(vector),
            Some(vector) => {
                let message = format!("expected {} dimensions, not {}", self.dimensions, vector.len());
                return Err(SqlError::new(SqlState::new("22000"), message));
            }
        };
        Ok((Prefix::of(&value.prefix), point))
    }

    /// Reads the header. Returns the header of an empty index until a build or a maintenance step has written one.
    pub(crate) fn header(&self, statement: &Statement) -> Result<Header> {
        match statement.get(self.tree, keys::HEADER)? {
            Some(stored) => Header::decode(&stored, self).ok_or_else(|| self.damaged("header")),
            None => Ok(Header::default()),
        }
    }

    /// Reads the recorded location of a row's index entries. Returns `None` if the row has not been placed yet.
    pub(crate) fn place(&self, statement: &Statement, row: &[u8]) -> Result<Option<Place>> {
        let key = keys::place(row);
        let Some(stored) = statement.get(self.tree, &key)? else { return Ok(None) };
        Ok(Some(Place::decode(&key, &stored).ok_or_else(|| self.damaged("place of a row"))?.0))
    }

    /// Returns the centre that the vectors of pending entries are quantized against. Number 0 is the origin.
    pub(crate) fn anchor(&self, statement: &Statement, number: u32) -> Result<Vec<f32>> {
        if number == 0 {
            return Ok(vec![0.0; self.width()]);
        }
        let stored = statement.get(self.tree, &keys::anchor(number))?;
        let centre = stored.and_then(|stored| Centre::decode(stored, self.width()));
        Ok(centre.ok_or_else(|| self.damaged("anchor"))?.to_vec())
    }

    /// Creates error XX001 for a part that is missing or malformed.
    #[cold]
    pub(crate) fn damaged(&self, part: &str) -> SqlError {
        SqlError::new(SqlState::DATA_CORRUPTED, format!("index \"{}\" has a missing or invalid {part}", self.name))
            .with_hint("Rebuild it with REINDEX.")
    }

    /// Creates error 54000 for an index that has run out of cell numbers.
    #[cold]
    pub(crate) fn out_of_numbers(&self) -> SqlError {
        SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("index \"{}\" has no cell numbers left", self.name))
            .with_hint("Rebuild it with REINDEX.")
    }
}
