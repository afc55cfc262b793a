//! Loops over points, dispatched to the CPU's widest instructions. Points have a multiple of [`WORD_BITS`] numbers.
//!
//! Every sum has 32 lanes whatever the instructions, so its rounding is the same everywhere.

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, f32x8};

use super::WORD_BITS;

/// The sum of a term over the pairs of numbers of two points. A macro, since a closure would not inherit the target's features.
macro_rules! sum {
    ($simd:ident, |$a:ident, $b:ident| $term:expr) => {{
        let mut lanes = [f32x8::splat($simd, 0.0); 4];
        for (left, right) in $a.as_chunks::<32>().0.iter().zip($b.as_chunks::<32>().0) {
            for (at, lane) in lanes.iter_mut().enumerate() {
                let $a = f32x8::from_slice($simd, &left[8 * at..8 * at + 8]);
                let $b = f32x8::from_slice($simd, &right[8 * at..8 * at + 8]);
                *lane += $term;
            }
        }
        ((lanes[0] + lanes[1]) + (lanes[2] + lanes[3])).reduce_sum()
    }};
}

#[inline(always)]
pub(super) fn dot_with<S: Simd>(simd: S, a: &[f32], b: &[f32]) -> f32 {
    sum!(simd, |a, b| a * b)
}

#[inline(always)]
pub(super) fn distance_with<S: Simd>(simd: S, a: &[f32], b: &[f32]) -> f32 {
    sum!(simd, |a, b| (a - b) * (a - b))
}

/// The inner product.
pub(crate) fn dot(a: &[f32], b: &[f32]) -> f32 {
    dispatch!(Level::new(), simd => dot_with(simd, a, b))
}

/// The squared Euclidean distance.
pub(crate) fn distance(a: &[f32], b: &[f32]) -> f32 {
    dispatch!(Level::new(), simd => distance_with(simd, a, b))
}

/// Returns the index and the squared distance of the point in `others` that is nearest to `point`. `others` holds
/// consecutive points. The first point wins a tie.
pub(crate) fn nearest(point: &[f32], others: &[f32]) -> (usize, f32) {
    #[inline(always)]
    fn with<S: Simd>(simd: S, point: &[f32], others: &[f32]) -> (usize, f32) {
        let mut best = (0, f32::INFINITY);
        for (at, other) in others.chunks_exact(point.len()).enumerate() {
            let distance = distance_with(simd, point, other);
            if distance < best.1 {
                best = (at, distance);
            }
        }
        best
    }
    dispatch!(Level::new(), simd => with(simd, point, others))
}

/// `a − factor × b`.
pub(crate) fn minus(a: &[f32], factor: f32, b: &[f32]) -> Vec<f32> {
    a.iter().zip(b).map(|(a, b)| a - factor * b).collect()
}

/// Sets `out` to `low + step × byte`.
pub(super) fn expand(low: f32, step: f32, bytes: &[u8], out: &mut [f32]) {
    #[inline(always)]
    fn with<S: Simd>(_: S, low: f32, step: f32, bytes: &[u8], out: &mut [f32]) {
        for (number, byte) in out.iter_mut().zip(bytes) {
            *number = low + step * f32::from(*byte);
        }
    }
    dispatch!(Level::new(), simd => with(simd, low, step, bytes, out))
}

/// Appends a bit for each number, set if it is negative, and returns the sum of the magnitudes.
pub(super) fn put_signs(point: &[f32], out: &mut Vec<u8>) -> f32 {
    #[inline(always)]
    fn with<S: Simd>(simd: S, point: &[f32], out: &mut Vec<u8>) -> f32 {
        let mut magnitudes = f32x8::splat(simd, 0.0);
        for eight in point.as_chunks::<8>().0 {
            let numbers = f32x8::from_slice(simd, eight);
            magnitudes += numbers.abs();
            out.push(numbers.simd_lt(0.0).to_bitmask() as u8);
        }
        magnitudes.reduce_sum()
    }
    dispatch!(Level::new(), simd => with(simd, point, out))
}

/// Quantizes a point to the 16 levels `±step × (m + ½)`. Returns the step, and for each word its signs and the three
/// bits of `m`, lowest first.
pub(super) fn planes(point: &[f32]) -> (f32, Vec<[u64; 4]>) {
    #[inline(always)]
    fn with<S: Simd>(simd: S, point: &[f32]) -> (f32, Vec<[u64; 4]>) {
        let mut greatest = f32x8::splat(simd, 0.0);
        for eight in point.as_chunks::<8>().0 {
            greatest = greatest.max(f32x8::from_slice(simd, eight).abs());
        }
        let step = greatest.reduce_max() / 8.0;
        let mut words = vec![[0; 4]; point.len() / WORD_BITS];
        for (word, numbers) in words.iter_mut().zip(point.as_chunks::<WORD_BITS>().0) {
            for (at, eight) in numbers.as_chunks::<8>().0.iter().enumerate() {
                let numbers = f32x8::from_slice(simd, eight);
                word[0] |= numbers.simd_lt(0.0).to_bitmask() << (8 * at);
                let mut rest = numbers.abs();
                for (plane, weight) in [(3, 4.0 * step), (2, 2.0 * step), (1, step)] {
                    let is_set = rest.simd_ge(weight);
                    word[plane] |= is_set.to_bitmask() << (8 * at);
                    rest = is_set.select(rest - weight, rest);
                }
            }
        }
        (step, words)
    }
    dispatch!(Level::new(), simd => with(simd, point))
}
