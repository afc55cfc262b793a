//! The small values of an index: its header, the states of cells, the places of rows, and pending entries.

use super::keys::{self, FIRST_BLOCK, Prefix, ROOT};
use super::posting::{self, BLOCK_BYTES};
use super::reader::{Reader, put_number};
use crate::VectorIndex;

/// The format version of the vector index. It covers all keys and values, the rotation and the quantization.
const VECTOR_INDEX_VERSION: u8 = 1;

/// The state of the whole index. Its stored form also has the version, the metric and the dimensions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Header {
    /// The highest number of a pending entry that has been processed. Its key stays, with an empty value, so that a new
    /// counter begins above it. A number that was used again would hide an entry from an older snapshot.
    pub mark: u64,
    /// The number of the newest anchor, the centre against which pending entries are quantized. It is 0 if there is
    /// none.
    pub anchor: u32,
    /// The number of leaves that the newest anchor's prefix had when the anchor was created.
    pub anchor_leaves: u32,
}

impl Header {
    pub(crate) fn encode(self, index: &VectorIndex) -> Vec<u8> {
        let mut out = vec![VECTOR_INDEX_VERSION, index.metric as u8];
        for number in [index.dimensions as u64, self.mark, self.anchor.into(), self.anchor_leaves.into()] {
            put_number(&mut out, number);
        }
        out
    }

    pub(crate) fn decode(stored: &[u8], index: &VectorIndex) -> Option<Self> {
        let mut reader = Reader(stored.strip_prefix(&[VECTOR_INDEX_VERSION, index.metric as u8])?);
        reader.number().filter(|dimensions: &usize| *dimensions == index.dimensions)?;
        let header = Self { mark: reader.number()?, anchor: reader.number()?, anchor_leaves: reader.number()? };
        reader.end(header)
    }
}

/// The counters for one prefix (a value of the index's leading columns). They are not stored while the prefix has only
/// its root cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Totals {
    /// The highest cell number that has been assigned.
    pub last_cell: u32,
    /// The number of leaves below the root.
    pub leaves: u32,
}

impl Default for Totals {
    fn default() -> Self {
        Self { last_cell: ROOT, leaves: 0 }
    }
}

impl Totals {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        put_number(&mut out, self.last_cell);
        put_number(&mut out, self.leaves);
        out
    }

    pub(crate) fn decode(stored: &[u8]) -> Option<Self> {
        let mut reader = Reader(stored);
        let totals = Self { last_cell: reader.number()?, leaves: reader.number()? };
        reader.end(totals).filter(|totals| totals.leaves < totals.last_cell)
    }
}

/// The address of the block that holds a posting (a key and its quantized vector).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slot {
    pub cell: u32,
    pub part: u32,
}

impl Slot {
    fn put(self, out: &mut Vec<u8>) {
        put_number(out, self.cell);
        put_number(out, self.part);
    }

    fn take(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { cell: reader.number()?, part: reader.number()? })
    }
}

/// The mutable metadata of a cell (a cluster of vectors), excluding its blocks of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    /// The cell's level in the tree, which is 0 for a leaf.
    pub level: u8,
    /// The location of this cluster's entry in its parent. It is all zeros for a root.
    pub parent: Slot,
    pub postings: usize,
    /// The number of postings above which the cell is due to split.
    pub limit: usize,
    /// The number of bytes in each block. An empty block is not stored.
    pub fills: Vec<u32>,
}

impl State {
    /// The maximum number of levels below a root.
    const MAX_LEVEL: u8 = 64;

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.level];
        self.parent.put(&mut out);
        for number in [self.postings, self.limit, self.fills.len()] {
            put_number(&mut out, number);
        }
        self.fills.iter().for_each(|fill| put_number(&mut out, *fill));
        out
    }

    pub(crate) fn decode(stored: &[u8]) -> Option<Self> {
        let mut reader = Reader(stored);
        let level = reader.byte().filter(|level| *level <= Self::MAX_LEVEL)?;
        let parent = Slot::take(&mut reader)?;
        let postings = reader.number::<u32>()? as usize;
        let limit = reader.number()?;
        let fills = (0..reader.number::<u32>()?).map(|_| reader.number()).collect::<Option<_>>()?;
        reader.end(Self { level, parent, postings, limit, fills })
    }

    /// Returns the part numbers of the cluster's blocks that hold entries.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = u32> {
        self.fills.iter().zip(FIRST_BLOCK..).filter(|(fill, _)| **fill > 0).map(|(_, part)| part)
    }

    /// Accounts for a new entry of `bytes` bytes, and returns the first block that has room for it.
    pub(crate) fn add(&mut self, bytes: usize) -> u32 {
        let has_room = |fill: &u32| *fill == 0 || *fill as usize + bytes <= BLOCK_BYTES;
        let at = self.fills.iter().position(has_room).unwrap_or_else(|| {
            self.fills.push(0);
            self.fills.len() - 1
        });
        self.fills[at] += bytes as u32;
        self.postings += 1;
        FIRST_BLOCK + at as u32
    }

    /// Accounts for the removal of an entry from the block `part`. Returns `None` if the block cannot have held it.
    pub(crate) fn remove(&mut self, part: u32, bytes: usize) -> Option<()> {
        let fill = self.fills.get_mut(part.checked_sub(FIRST_BLOCK)? as usize)?;
        *fill = fill.checked_sub(bytes as u32)?;
        self.postings = self.postings.checked_sub(1)?;
        while self.fills.pop_if(|fill| *fill == 0).is_some() {}
        Some(())
    }

    /// Lets a full cell grow by half before it is due to split. A cell of equal vectors would otherwise be split
    /// endlessly.
    pub(crate) fn make_room(&mut self) {
        self.limit = self.limit.max(self.postings + self.postings / 2);
    }
}

/// The kinds of row whose vector cannot be quantized, named by whether a search returns them first or last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loose {
    /// A vector whose norm is so large that its quantization would overflow. It may be the nearest, so it is returned
    /// first.
    First = 1,
    /// A NULL, or a zero vector under the cosine metric. It has no distance, so it is returned last.
    Last = 2,
}

impl Loose {
    fn decode(tag: u8) -> Option<Self> {
        [Self::First, Self::Last].into_iter().find(|loose| *loose as u8 == tag)
    }
}

/// The tag for a row that has left the index. Row locations and pending entries share their tags with [`Loose`].
const GONE: u8 = 0;
const CODED: u8 = 3;

/// The location of a row's index entries among those with the same leading columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Spot {
    Loose(Loose),
    /// The locations of the row's entries: one in the nearest leaf cluster, and one in a second leaf if there is
    /// another.
    Cells(Vec<Slot>),
}

/// The location of a row's entries in the index. A maintenance step finds the entries through this record, because the
/// row's old value is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub prefix: Prefix,
    pub spot: Spot,
}

impl Place {
    /// Encodes the record. The row's key is appended if the record's own key contains only a hash of it.
    pub(crate) fn encode(&self, row: &[u8]) -> Vec<u8> {
        let mut out = self.prefix.as_bytes().to_vec();
        match &self.spot {
            Spot::Loose(loose) => out.push(*loose as u8),
            Spot::Cells(slots) => {
                out.push(CODED + slots.len() as u8 - 1);
                slots.iter().for_each(|slot| slot.put(&mut out));
            }
        }
        if keys::is_hashed(row) {
            out.extend_from_slice(row);
        }
        out
    }

    /// Decodes an index entry that records a row's location. Returns the location and the row's key.
    pub(crate) fn decode<'a>(key: &'a [u8], stored: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let mut reader = Reader(stored);
        let prefix = Prefix::from_stored(reader.prefix()?);
        let spot = match reader.byte()? {
            CODED => Spot::Cells(vec![Slot::take(&mut reader)?]),
            tag if tag == CODED + 1 => Spot::Cells(vec![Slot::take(&mut reader)?, Slot::take(&mut reader)?]),
            tag => Spot::Loose(Loose::decode(tag)?),
        };
        let row = match keys::split_place(key) {
            Some(row) => reader.end(row)?,
            None => Some(reader.0).filter(|row| keys::place(row) == key)?,
        };
        Some((Self { prefix, spot }, row))
    }
}

/// An index entry in which a writer records a changed row, until maintenance moves the row into a cluster. Prefixes are
/// in their stored form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pending<'a> {
    /// The row has left the index.
    Gone {
        key: &'a [u8],
    },
    Loose {
        prefix: &'a [u8],
        loose: Loose,
        key: &'a [u8],
    },
    /// The row has a vector, which is quantized relative to the anchor (a shared reference centre).
    Coded {
        prefix: &'a [u8],
        anchor: u32,
        key: &'a [u8],
        posting: &'a [u8],
    },
}

impl<'a> Pending<'a> {
    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Gone { key } => [&[GONE], key].concat(),
            Self::Loose { prefix, loose, key } => [&[loose as u8], prefix, key].concat(),
            Self::Coded { prefix, anchor, posting, .. } => [&[CODED], prefix, &anchor.to_be_bytes(), posting].concat(),
        }
    }

    pub(crate) fn decode(stored: &'a [u8], width: usize) -> Option<Self> {
        let mut reader = Reader(stored);
        Some(match reader.byte()? {
            GONE => Self::Gone { key: reader.0 },
            CODED => {
                let prefix = reader.prefix()?;
                let anchor = reader.ordered()?;
                let posting = reader.0;
                let key = posting::at(posting, 0, width).filter(|only| only.end == posting.len())?.key;
                Self::Coded { prefix, anchor, key: &posting[key], posting }
            }
            tag => Self::Loose { loose: Loose::decode(tag)?, prefix: reader.prefix()?, key: reader.0 },
        })
    }

    /// The key of the row.
    pub(crate) fn key(self) -> &'a [u8] {
        let (Self::Gone { key } | Self::Loose { key, .. } | Self::Coded { key, .. }) = self;
        key
    }
}
