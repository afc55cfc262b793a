//! The stored form of a shape, and the order of shapes.
//!
//! ```text
//!   a point or an empty shape   EWKB
//!   any other shape             2 · xmin, ymin, xmax, ymax as f32 · EWKB
//! ```
//!
//! All numbers are little-endian, so the EWKB begins with the byte 1. The box is rounded outwards, and is NaN if an X or a Y is NaN.
//! The stored form is a function of the EWKB, so two shapes are equal exactly if their bytes are.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::boxes::{Box3d, FloatBox};
use crate::formats::wkb::{ByteOrder, Checks, Flavor, Reader, write};
use crate::shape::Shape;
use crate::{Header, Kind, Vertex};

/// The first byte of a shape that has a box.
const BOXED: u8 = 2;

/// The length of that byte and the box.
const BOX_BYTES: usize = 17;

/// Returns the kind, the dimensions and the SRID of a shape, in constant time.
pub fn header(shape: &[u8]) -> Result<Header> {
    Reader::new(ewkb(shape), Checks::None).header().map_err(|_| damaged())
}

/// Returns a number by which shapes that are near each other sort near each other: the place of the centre on a Z-order curve.
/// The big-endian bytes of this number, followed by the shape, are a key in the order of [`compare`].
pub fn sort_prefix(shape: &[u8]) -> u64 {
    let Ok(Some(bounds)) = float_box(shape) else { return 0 };
    let [x, y] = [0, 1].map(|axis| {
        let centre = bounds.low[axis] / 2.0 + bounds.high[axis] / 2.0;
        // The sign of a computed NaN depends on the processor, and this number is stored in indexes.
        let bits = if centre.is_nan() { 0 } else { centre.to_bits() };
        spread(if bits >> 31 == 0 { bits | 1 << 31 } else { !bits })
    });
    x << 1 | y
}

/// Compares two shapes. Empty shapes come first. PostGIS has another order, along a Hilbert curve.
pub fn compare(a: &[u8], b: &[u8]) -> Ordering {
    sort_prefix(a).cmp(&sort_prefix(b)).then_with(|| a.cmp(b))
}

/// Moves bit `i` to bit `2 * i`.
fn spread(bits: u32) -> u64 {
    let masks =
        [0x0000_ffff_0000_ffff, 0x00ff_00ff_00ff_00ff, 0x0f0f_0f0f_0f0f_0f0f, 0x3333_3333_3333_3333, u64::MAX / 3];
    masks.into_iter().zip([16, 8, 4, 2, 1]).fold(u64::from(bits), |bits, (mask, shift)| (bits | bits << shift) & mask)
}

/// Returns the little-endian EWKB of a shape, without a copy. It is the binary output of both types.
pub fn ewkb(shape: &[u8]) -> &[u8] {
    if shape.first() == Some(&BOXED) { shape.get(BOX_BYTES..).unwrap_or_default() } else { shape }
}

/// Returns the vertex of a shape that is a point and not empty. It allocates nothing.
pub(crate) fn point(shape: &[u8]) -> Option<Vertex> {
    let mut reader = Reader::new(ewkb(shape), Checks::None);
    let header = reader.header().ok().filter(|header| header.kind == Kind::Point)?;
    reader.point(header.dimensions).ok()?
}

/// Returns the box of a shape in single precision, or `None` if the shape is empty.
pub(crate) fn float_box(shape: &[u8]) -> Result<Option<FloatBox>> {
    if shape.first() != Some(&BOXED) {
        return Ok(point(shape).map(|vertex| FloatBox::around(vertex.xy(), vertex.xy())));
    }
    let (numbers, _) = shape.get(1..BOX_BYTES).ok_or_else(damaged)?.as_chunks();
    let [xmin, ymin, xmax, ymax] = [0, 1, 2, 3].map(|index| f32::from_le_bytes(numbers[index]));
    Ok(Some(FloatBox { low: [xmin, ymin], high: [xmax, ymax] }))
}

impl Shape {
    pub fn load(shape: &[u8]) -> Result<Self> {
        let result = Reader::new(ewkb(shape), Checks::None).shape();
        result.map_err(|error| if error.state() == SqlState::INVALID_TEXT_REPRESENTATION { damaged() } else { error })
    }

    pub fn store(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(48);
        if self.part.kind != Kind::Point
            && let Some(exact) = Box3d::around(&self.part)
        {
            let bounds = FloatBox::around([exact.low[0], exact.low[1]], [exact.high[0], exact.high[1]]);
            bytes.push(BOXED);
            bytes.extend(bounds.low.into_iter().chain(bounds.high).flat_map(f32::to_le_bytes));
        }
        write(self, Flavor::Extended, ByteOrder::Little, &mut bytes)?;
        Ok(bytes)
    }
}

#[cold]
fn damaged() -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, "a stored geometry is malformed")
}
