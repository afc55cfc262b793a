//! Codes of one bit for each dimension, and distances estimated from them (RaBitQ: Gao and Long, SIGMOD 2024).
//!
//! A point is its cell's centre `c` plus a residual `r` with signs `s`. For any `w`, `scale × ⟨s, w⟩` estimates `⟨r, w⟩` without
//! bias, with a standard deviation of `deviation × |w|`. So `w` is the shortest vector that serves:
//!
//! | score of a target `q` | `w` | computed as |
//! |---|---|---|
//! | squared distance | `q − c` | `‖w‖² + ‖r‖² − 2⟨r, w⟩` |
//! | negated product | `q − αc`, at a right angle to `c` | `−⟨q, c⟩ − α⟨c, r⟩ − ⟨r, w⟩` |

use std::ops::Range;

use fearless_simd::{Level, Simd, dispatch};

use super::{WORD_BITS, kernels};
use crate::format::posting;

/// The relative error that rounding may cause in the terms of a distance score. Allowing for it keeps equal vectors
/// together, whose estimated deviation is zero.
const ROUNDING: f32 = 1e-5;

/// The correction factors that a RaBitQ code stores in addition to its sign bits. They are the same for all metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Factors {
    /// The factor `‖r‖² / ⟨s, r⟩`, where `r` is the point's residual from the centre and `s` is the residual's signs.
    pub scale: f32,
    /// The standard deviation of the estimated inner product of the residual with a unit vector.
    pub deviation: f32,
    /// The inner product `⟨c, r⟩` of the cell's centre and the point's residual.
    pub product: f32,
}

impl Factors {
    /// Appends the sign bits of `point − centre`, and returns the RaBitQ correction factors.
    pub(crate) fn encode(point: &[f32], centre: &[f32], signs: &mut Vec<u8>) -> Self {
        let residual = kernels::minus(point, 1.0, centre);
        let width = point.len() as f32;
        let square = kernels::dot(&residual, &residual);
        let magnitudes = kernels::put_signs(&residual, signs);
        let scale = if magnitudes > 0.0 { square / magnitudes } else { 0.0 };
        let deviation = ((width * scale * scale - square).max(0.0) / (width - 1.0)).sqrt();
        Self { scale, deviation, product: kernels::dot(centre, &residual) }
    }

    /// Returns the residual's squared length `‖r‖²`, which follows from `scale` and `deviation`.
    #[inline(always)]
    fn square(self, width: f32) -> f32 {
        width * self.scale * self.scale - (width - 1.0) * self.deviation * self.deviation
    }
}

/// The point whose neighbours are wanted.
#[derive(Clone, Copy)]
pub(crate) struct Target<'a> {
    pub point: &'a [f32],
    /// Whether scores are negated products, and not squared distances.
    pub is_product: bool,
}

impl<'a> Target<'a> {
    /// Creates a target that is scored by distance. Such a target is used to place rows and cells under every metric.
    pub(crate) fn near(point: &'a [f32]) -> Self {
        Self { point, is_product: false }
    }

    /// Returns the exact distance score between the target and `other`. A lower score is nearer.
    pub(crate) fn score(self, other: &[f32]) -> f32 {
        if self.is_product { -kernels::dot(self.point, other) } else { kernels::distance(self.point, other) }
    }
}

/// The estimated distance score of one quantized index entry.
#[derive(Clone, Debug)]
pub(crate) struct Estimate {
    pub score: f32,
    /// The standard deviation of the estimate.
    pub error: f32,
    /// The byte range of the entry's key within its block.
    pub key: Range<usize>,
}

/// A query vector, prepared for estimating its distances to the quantized vectors around one cluster centre.
pub(crate) struct Estimator {
    /// The distance score between the query vector and the cluster centre.
    base: f32,
    /// The weights of `‖r‖²`, `⟨c, r⟩` and `⟨r, w⟩` in a distance score. `c` is the centre, `r` is an entry's residual,
    /// and `w` is the query's residual. The last weight is multiplied by half of the quantization step of `planes`.
    weights: [f32; 3],
    /// The error of a score for each unit of `deviation`.
    spread: f32,
    /// The query's residual `w`, quantized into bit planes by [`kernels::planes`].
    planes: Vec<[u64; 4]>,
    /// The sum of `2m + 1` over all dimensions, where `m` is the quantized magnitude of the query's residual in a
    /// dimension.
    total: i32,
}

impl Estimator {
    pub(crate) fn new(target: Target<'_>, centre: &[f32]) -> Self {
        let base = target.score(centre);
        let (along, [of_square, of_product, of_rest]) = if target.is_product {
            let square = kernels::dot(centre, centre);
            let along = if square > 1e-20 { -base / square } else { 0.0 };
            (along, [0.0, -along, -1.0])
        } else {
            (1.0, [1.0, 0.0, -2.0])
        };
        let rest = kernels::minus(target.point, along, centre);
        let (step, planes) = kernels::planes(&rest);
        let total = planes.iter().map(|word| weigh(u64::MAX, word)).sum();
        let spread = -of_rest * kernels::dot(&rest, &rest).sqrt();
        Self { base, weights: [of_square, of_product, of_rest * step / 2.0], spread, planes, total }
    }

    /// Calls `each` with the estimate for each posting of a block. Returns `None` if the block is corrupt or `each`
    /// returns `None`.
    pub(crate) fn estimate(&self, block: &[u8], mut each: impl FnMut(Estimate) -> Option<()>) -> Option<()> {
        dispatch!(Level::new(), simd => self.estimate_with(simd, block, &mut each))
    }

    /// Implements `estimate` for one SIMD level, which determines the instruction that counts bits.
    #[inline(always)]
    fn estimate_with<S: Simd>(&self, _: S, block: &[u8], each: &mut impl FnMut(Estimate) -> Option<()>) -> Option<()> {
        let width = self.planes.len() * WORD_BITS;
        let mut at = 0;
        while at < block.len() {
            let posting = posting::at(block, at, width)?;
            let mut differing = 0;
            for (signs, word) in posting.signs.as_chunks().0.iter().zip(&self.planes) {
                differing += weigh(u64::from_le_bytes(*signs) ^ word[0], word);
            }
            let factors = posting.factors;
            let [of_square, of_product, of_rest] = self.weights;
            let own = of_square * factors.square(width as f32) + of_product * factors.product;
            let score = self.base + own + of_rest * factors.scale * (self.total - 2 * differing) as f32;
            let error = self.spread * factors.deviation + ROUNDING * (self.base.abs() + own.abs());
            if !(score + error).is_finite() {
                return None;
            }
            at = posting.end;
            each(Estimate { score, error, key: posting.key })?;
        }
        Some(())
    }
}

/// Returns the sum of `2m + 1` over the dimensions of a word that are set in `chosen`, where `m` is the quantized
/// magnitude of the query's residual in a dimension.
#[inline(always)]
fn weigh(chosen: u64, word: &[u64; 4]) -> i32 {
    let [one, two, four] =
        [(chosen & word[1]).count_ones(), (chosen & word[2]).count_ones(), (chosen & word[3]).count_ones()];
    (chosen.count_ones() + 2 * one + 4 * two + 8 * four) as i32
}
