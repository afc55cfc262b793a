//! [`Centre`]: the centre of a cell, in its stored form.

use bytes::Bytes;

use super::kernels;

/// The least ratio of a cell's squared radius to the squared error of rounding its centre.
const PRECISION: f32 = 64.0;
/// The size of the two floats before the bytes of a rounded centre.
const RANGE_BYTES: usize = 8;

/// The stored centre of a cell. It consists of `low`, `step` and one byte per dimension or, if bytes are too coarse, of
/// one float per dimension. The length distinguishes the two forms.
#[derive(Clone, Debug)]
pub(crate) struct Centre {
    stored: Bytes,
    width: usize,
}

impl Centre {
    /// The centre of points whose mean squared distance from it is `radius`.
    pub(crate) fn new(point: &[f32], radius: f32) -> Self {
        let rounded = Self::rounded(point);
        if kernels::distance(&rounded.to_vec(), point) * PRECISION <= radius {
            return rounded;
        }
        Self { stored: point.iter().flat_map(|number| number.to_le_bytes()).collect(), width: point.len() }
    }

    /// Creates a centre by quantizing each coordinate of a point to 256 levels.
    pub(crate) fn rounded(point: &[f32]) -> Self {
        let mut low = point[0];
        let mut high = point[0];
        for number in point {
            low = if *number < low { *number } else { low };
            high = if *number > high { *number } else { high };
        }
        let step = (high - low) / 255.0;
        let mut stored = Vec::with_capacity(RANGE_BYTES + point.len());
        stored.extend(low.to_le_bytes().into_iter().chain(step.to_le_bytes()));
        // The cast saturates, and takes the NaN of a zero step to 0.
        stored.extend(point.iter().map(|number| ((number - low) / step + 0.5) as u8));
        Self { stored: stored.into(), width: point.len() }
    }

    pub(crate) fn decode(stored: Bytes, width: usize) -> Option<Self> {
        let floats = match stored.len() {
            length if length == RANGE_BYTES + width => &stored[..RANGE_BYTES],
            length if length == size_of::<f32>() * width => &stored[..],
            _ => return None,
        };
        let is_finite = floats.as_chunks().0.iter().all(|bytes| f32::from_le_bytes(*bytes).is_finite());
        is_finite.then_some(Self { stored, width })
    }

    pub(crate) fn stored(&self) -> &Bytes {
        &self.stored
    }

    /// Writes the centre's coordinates to `out`, which must have the same width.
    pub(crate) fn expand(&self, out: &mut [f32]) {
        let floats = self.stored.as_chunks().0;
        if floats.len() == self.width {
            out.iter_mut().zip(floats).for_each(|(number, bytes)| *number = f32::from_le_bytes(*bytes));
        } else {
            let low = f32::from_le_bytes(floats[0]);
            let step = f32::from_le_bytes(floats[1]);
            kernels::expand(low, step, &self.stored[RANGE_BYTES..], out);
        }
    }

    pub(crate) fn to_vec(&self) -> Vec<f32> {
        let mut point = vec![0.0; self.width];
        self.expand(&mut point);
        point
    }
}
