//! [`Cube`]: a point or a box in up to 100 dimensions. On an axis that it lacks, its coordinates count as 0.
//!
//! ```text
//!   stored and binary   dimensions u32, with the high bit set for a point · first corner · second corner, unless it is a point
//! ```
//!
//! Numbers are big-endian, and coordinates are doubles. The corners are kept as they were given.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::key::{KeyReader, MalformedKey};

use super::CUBE;
use crate::geometry::Extent;
use crate::geometry::signature::{Argument, Output};
use crate::{BaseType, DataType, Datum, compare_floats};

pub(super) const MAX_DIMENSIONS: usize = 100;

const POINT_FLAG: u32 = 1 << 31;

/// One of the markers that precede each coordinate in a key. A marker gives the sign of the next nonzero coordinate, or
/// says that there is none.
const NEGATIVE_AHEAD: u8 = 0;
const ZEROS_AHEAD: u8 = 1;
const POSITIVE_AHEAD: u8 = 2;

#[derive(Clone)]
pub(crate) struct Cube {
    /// For each axis, the coordinates of the first and the second corner.
    pub(super) axes: Vec<[f64; 2]>,
    pub(super) is_point: bool,
}

impl Cube {
    pub(super) fn point(coordinates: impl IntoIterator<Item = f64>) -> Self {
        Self { axes: coordinates.into_iter().map(|own| [own; 2]).collect(), is_point: true }
    }

    /// The cube between two corners, which is a point if they are equal.
    pub(super) fn between(axes: impl IntoIterator<Item = [f64; 2]>) -> Self {
        let axes: Vec<_> = axes.into_iter().collect();
        let is_point = axes.iter().all(|[first, second]| first == second);
        if is_point { Self::point(axes.iter().map(|axis| axis[0])) } else { Self { axes, is_point } }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let header = self.axes.len() as u32 | if self.is_point { POINT_FLAG } else { 0 };
        let corners =
            (0..2 - usize::from(self.is_point)).flat_map(|corner| self.axes.iter().map(move |axis| axis[corner]));
        header.to_be_bytes().into_iter().chain(corners.flat_map(f64::to_be_bytes)).collect()
    }

    /// Decodes a stored cube. Returns `None` if the bytes are malformed.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (header, rest) = bytes.split_first_chunk()?;
        let header = u32::from_be_bytes(*header);
        let count = (header & !POINT_FLAG) as usize;
        let is_point = header & POINT_FLAG != 0;
        let (numbers, []) = rest.as_chunks() else { return None };
        let second = if is_point { 0 } else { count };
        let axis = |at: usize| [numbers[at], numbers[second + at]].map(f64::from_be_bytes);
        (count <= MAX_DIMENSIONS && numbers.len() == count + second)
            .then(|| Self { axes: (0..count).map(axis).collect(), is_point })
    }

    /// The coordinates of the first and the second corner on an axis.
    pub(super) fn corners(&self, axis: usize) -> [f64; 2] {
        self.axes.get(axis).copied().unwrap_or_default()
    }

    /// The least and the greatest coordinate on an axis.
    pub(super) fn bounds(&self, axis: usize) -> [f64; 2] {
        let [first, second] = self.corners(axis);
        [least(first, second), greatest(first, second)]
    }

    /// The bounds of two cubes on each axis that either has.
    pub(super) fn paired<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = [[f64; 2]; 2]> + 'a {
        (0..self.axes.len().max(other.axes.len())).map(|axis| [self.bounds(axis), other.bounds(axis)])
    }

    /// Returns the cube's bounds on its first axes, for an index.
    pub(crate) fn extent(&self) -> Option<Extent> {
        let ordered = |[first, second]: &[f64; 2]| if first < second { (*first, *second) } else { (*second, *first) };
        Extent::new(self.axes.iter().map(ordered), 0.0)
    }

    /// Compares cubes by their low corners, then by their high corners, then by their numbers of dimensions. NaN is the
    /// greatest number.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }

    /// Bytes that sort as [`Cube::compare`] says. A corner is written up to its last coordinate that is not zero.
    pub(super) fn key(&self) -> Vec<u8> {
        let mut key = Vec::with_capacity(self.axes.len() * 18 + 3);
        for end in [false, true] {
            let pick = |[a, b]: &[f64; 2]| if compare_floats(*a, *b).is_gt() == end { *a } else { *b };
            let mut rest = &self.axes[..];
            while let Some(ahead) = rest.iter().map(pick).find(|own| *own != 0.0) {
                key.push(if ahead < 0.0 { NEGATIVE_AHEAD } else { POSITIVE_AHEAD });
                key.extend(ordinal(pick(&rest[0])).to_be_bytes());
                rest = &rest[1..];
            }
            key.push(ZEROS_AHEAD);
        }
        key.push(self.axes.len() as u8);
        key
    }

    /// Reads a key, and returns a cube equal to the cube that the key was made from.
    pub(super) fn of_key(reader: &mut KeyReader<'_>) -> Result<Self, MalformedKey> {
        let mut corners = [Vec::new(), Vec::new()];
        for corner in &mut corners {
            while reader.take_array()? != [ZEROS_AHEAD] {
                let ordinal = u64::from_be_bytes(reader.take_array()?);
                corner.push(f64::from_bits(if ordinal >> 63 == 1 { ordinal ^ 1 << 63 } else { !ordinal }));
            }
        }
        let [count] = reader.take_array()?;
        let axis = |at: usize| corners.each_ref().map(|corner| corner.get(at).copied().unwrap_or(0.0));
        Ok(Self::between((0..count.into()).map(axis)))
    }
}

/// An integer that sorts as a number does. It is the same for both zeros, and for all NaNs.
fn ordinal(number: f64) -> u64 {
    match number {
        _ if number.is_nan() => u64::MAX,
        _ if number < 0.0 => !number.to_bits(),
        _ => number.to_bits() | 1 << 63,
    }
}

/// The lesser number; the second if either is NaN.
pub(super) fn least(a: f64, b: f64) -> f64 {
    if a < b { a } else { b }
}

/// Returns the greater number, or the second if either is NaN.
pub(super) fn greatest(a: f64, b: f64) -> f64 {
    if a > b { a } else { b }
}

impl Output for Cube {
    const TYPE: DataType = DataType::new(BaseType::Cube);

    fn into_datum(self) -> Datum {
        CUBE.datum(self.encode())
    }
}

impl Argument for Cube {
    fn from_datum(value: &Datum) -> Result<Self> {
        Self::decode(CUBE.bytes(value)?)
            .ok_or_else(|| SqlError::new(SqlState::DATA_CORRUPTED, "a stored cube is malformed"))
    }
}
