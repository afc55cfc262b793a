//! [`Metric`]: the distances between two vectors or bit strings. Sums are in single precision, as in pgvector.

use alluvium_base::error::Result;
use fearless_simd::Level;

use super::dense::Dense;
use super::errors::{check_same_dimensions, invalid_data};
use super::kernels::{self, AbsoluteDifferences, Products, ProductsAndSquares, SquaredDifferences, Terms};
use super::sparse::{self, Sparse};
use crate::functions::framework::define::unexpected;
use crate::{BaseType, DataType, Datum};

/// The meaning of a distance operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Metric {
    /// `<->`: the Euclidean distance.
    L2,
    /// `<#>`: the negative inner product.
    InnerProduct,
    /// `<=>`: 1 less the cosine of the angle; NaN if either vector is zero.
    Cosine,
    /// `<+>`: the taxicab distance.
    L1,
    /// `<~>`: the number of bits that differ.
    Hamming,
    /// `<%>`: the share of differing bits among those set in either string; 1 if none is set in both.
    Jaccard,
}

impl Metric {
    /// The symbol of its operator.
    pub const fn symbol(self) -> &'static str {
        match self {
            Self::L2 => "<->",
            Self::InnerProduct => "<#>",
            Self::Cosine => "<=>",
            Self::L1 => "<+>",
            Self::Hamming => "<~>",
            Self::Jaccard => "<%>",
        }
    }

    /// The metric of a built-in operator, by its symbol and its left operand.
    pub(crate) fn of_operator(symbol: &str, operand: DataType) -> Option<Self> {
        let metrics: &[Self] = match operand.base {
            BaseType::Vector | BaseType::Halfvec | BaseType::Sparsevec => {
                &[Self::L2, Self::InnerProduct, Self::Cosine, Self::L1]
            }
            BaseType::Bit => &[Self::Hamming, Self::Jaccard],
            _ => &[],
        };
        metrics.iter().copied().find(|metric| metric.symbol() == symbol)
    }

    /// The result of its operator for two values of one type. 22000 if their dimensions differ, and an internal error if the
    /// operator does not take the type.
    pub fn distance(self, a: &Datum, b: &Datum) -> Result<f64> {
        Ok(match self {
            Self::L2 => squared_distance(a, b)?.sqrt(),
            Self::InnerProduct => -inner_product(a, b)?,
            Self::Cosine => {
                let [product, left, right] = sums::<ProductsAndSquares, 3>(a, b)?;
                1.0 - (product / (left * right).sqrt()).clamp(-1.0, 1.0)
            }
            Self::L1 => sums::<AbsoluteDifferences, 1>(a, b)?[0],
            Self::Hamming => count_bits(a, b, |a, b| a ^ b)?,
            Self::Jaccard => match count_bits(a, b, |a, b| a & b)? {
                0.0 => 1.0,
                both => 1.0 - both / count_bits(a, b, |a, b| a | b)?,
            },
        })
    }
}

pub(super) fn squared_distance(a: &Datum, b: &Datum) -> Result<f64> {
    Ok(sums::<SquaredDifferences, 1>(a, b)?[0])
}

pub(super) fn inner_product(a: &Datum, b: &Datum) -> Result<f64> {
    Ok(sums::<Products, 1>(a, b)?[0])
}

fn sums<F: Terms<N>, const N: usize>(a: &Datum, b: &Datum) -> Result<[f64; N]> {
    if let Some((a, b)) = Sparse::of(a).zip(Sparse::of(b)) {
        check_same_dimensions(sparse::NAME, a.dimensions(), b.dimensions())?;
        return Ok(kernels::add_each::<F, N>([0.0; N], a.zip(b)).map(f64::from));
    }
    let (left, right) = (Dense::of(a)?, Dense::of(b)?);
    if left.precision != right.precision {
        return Err(unexpected(b));
    }
    check_same_dimensions(left.precision.name(), left.dimensions(), right.dimensions())?;
    Ok(kernels::sums::<F, N>(Level::new(), left, right).map(f64::from))
}

/// The number of bits that are set in a combination of two strings.
fn count_bits(a: &Datum, b: &Datum, combine: impl Fn(u64, u64) -> u64) -> Result<f64> {
    let (Datum::Bits(a), Datum::Bits(b)) = (a, b) else { return Err(unexpected(a)) };
    if a.len() != b.len() {
        return Err(invalid_data(format!("different bit lengths {} and {}", a.len(), b.len())));
    }
    let ((left, left_rest), (right, right_rest)) = (a.bytes().as_chunks(), b.bytes().as_chunks());
    let words = left.iter().zip(right).map(|(a, b)| combine(u64::from_ne_bytes(*a), u64::from_ne_bytes(*b)));
    let rest = left_rest.iter().zip(right_rest).map(|(a, b)| combine((*a).into(), (*b).into()));
    Ok(words.chain(rest).map(u64::count_ones).sum::<u32>().into())
}
