//! The sums over the elements of two dense vectors, with the SIMD instructions that the CPU is found to have.
//!
//! A result has the same bits on every CPU, because an index may store it and a replica computes it again. So the order of the
//! operations is fixed: 32 lanes each sum every 32nd term, the lanes are folded in halves, and the remaining terms are added one by
//! one. Multiplications and additions are never fused.

use std::ops::{Add, Mul, Sub};

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, f32x16, u8x64, u16x32, u32x16};

use super::dense::{Dense, Precision};

const LANES: usize = 32;

/// A single element, or a SIMD vector of 16 elements.
pub(super) trait Number: Copy + Add<Output = Self> + Sub<Output = Self> + Mul<Output = Self> {
    fn magnitude(self) -> Self;
}

impl Number for f32 {
    #[inline(always)]
    fn magnitude(self) -> Self {
        self.abs()
    }
}

impl<S: Simd> Number for f32x16<S> {
    #[inline(always)]
    fn magnitude(self) -> Self {
        self.abs()
    }
}

/// The terms that a pair of elements adds to `N` sums.
pub(super) trait Terms<const N: usize> {
    fn of<T: Number>(a: T, b: T) -> [T; N];
}

macro_rules! terms {
    ($($(#[$doc:meta])* $name:ident<$count:literal> = |$a:ident, $b:ident| $terms:expr;)*) => {
        $($(#[$doc])*
        pub(super) struct $name;

        impl Terms<$count> for $name {
            #[inline(always)]
            fn of<T: Number>($a: T, $b: T) -> [T; $count] {
                $terms
            }
        })*
    };
}

terms! {
    /// The square of the Euclidean distance.
    SquaredDifferences<1> = |a, b| [(a - b) * (a - b)];
    /// The taxicab distance.
    AbsoluteDifferences<1> = |a, b| [(a - b).magnitude()];
    /// The inner product.
    Products<1> = |a, b| [a * b];
    /// The inner product, and the square of each norm.
    ProductsAndSquares<3> = |a, b| [a * b, a * a, b * b];
}

/// Adds the terms of pairs of elements to the sums, one by one.
#[inline(always)]
pub(super) fn add_each<F: Terms<N>, const N: usize>(
    mut sums: [f32; N],
    pairs: impl Iterator<Item = (f32, f32)>,
) -> [f32; N] {
    for (a, b) in pairs {
        sums.iter_mut().zip(F::of(a, b)).for_each(|(sum, term)| *sum += term);
    }
    sums
}

/// Computes the sums of the terms `F` over two vectors of the same precision and dimensions.
#[inline]
pub(super) fn sums<F: Terms<N>, const N: usize>(level: Level, a: Dense<'_>, b: Dense<'_>) -> [f32; N] {
    let whole_bytes = a.dimensions() / LANES * LANES * a.precision.element_bytes();
    let (left, left_rest) = a.bytes.split_at(whole_bytes);
    let (right, right_rest) = b.bytes.split_at(whole_bytes);
    let sums = match a.precision {
        _ if whole_bytes == 0 => [0.0; N],
        Precision::Single => dispatch!(level, simd => sum_blocks::<_, F, N, { 4 * LANES }>(simd, left, right)),
        Precision::Half => dispatch!(level, simd => sum_blocks::<_, F, N, { 2 * LANES }>(simd, left, right)),
    };
    add_each::<F, N>(sums, a.precision.view(left_rest).elements().zip(b.precision.view(right_rest).elements()))
}

/// The sums over blocks of [`LANES`] elements in `BLOCK_BYTES` bytes.
#[inline(always)]
fn sum_blocks<S: Simd, F: Terms<N>, const N: usize, const BLOCK_BYTES: usize>(simd: S, a: &[u8], b: &[u8]) -> [f32; N] {
    let mut lanes = [[f32x16::splat(simd, 0.0); N]; 2];
    for (a, b) in a.as_chunks::<BLOCK_BYTES>().0.iter().zip(b.as_chunks::<BLOCK_BYTES>().0) {
        let a = load(simd, a);
        let b = load(simd, b);
        for half in 0..2 {
            for (sum, term) in lanes[half].iter_mut().zip(F::of(a[half], b[half])) {
                *sum += term;
            }
        }
    }
    let mut sums = [0.0; N];
    for (at, sum) in sums.iter_mut().enumerate() {
        let (low, high) = (lanes[0][at] + lanes[1][at]).split();
        let (low, high) = (low + high).split();
        let four = low + high;
        *sum = (four[0] + four[2]) + (four[1] + four[3]);
    }
    sums
}

/// The elements of a block, whose length tells their precision.
#[inline(always)]
fn load<S: Simd, const BLOCK_BYTES: usize>(simd: S, block: &[u8; BLOCK_BYTES]) -> [f32x16<S>; 2] {
    const { assert!(cfg!(target_endian = "little"), "stored elements are loaded as they are") };
    let first = u8x64::from_slice(simd, &block[..64]);
    if BLOCK_BYTES == 4 * LANES {
        return [first.bitcast(), u8x64::from_slice(simd, &block[64..]).bitcast()];
    }
    let (low, high) = first.bitcast::<u16x32<S>>().widen();
    [from_halves(low), from_halves(high)]
}

/// The values of finite floats of 16 bits. The multiplication by 2¹¹² changes the bias of the exponent, also of subnormal numbers.
#[inline(always)]
fn from_halves<S: Simd>(bits: u32x16<S>) -> f32x16<S> {
    let moved = ((bits & 0x8000) << 16) | ((bits & 0x7FFF) << 13);
    moved.bitcast::<f32x16<S>>() * f32::from_bits((127 + 112) << 23)
}
