//! [`Metric`]: the distances between two vectors or bit strings. Sums are in single precision, as in pgvector.

use alluvium_base::error::Result;
use fearless_simd::Level;

use super::dense::{Dense, Precision};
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
    /// Returns the symbol of the metric's operator.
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

    /// Returns the distance between two values of one type. Fails with 22000 if their dimensions differ, and with an
    /// internal error if the metric does not support the type.
    pub fn distance(self, a: &Datum, b: &Datum) -> Result<f64> {
        match self {
            Self::Hamming => count_bits(a, b, |a, b| a ^ b),
            Self::Jaccard => Ok(match count_bits(a, b, |a, b| a & b)? {
                0.0 => 1.0,
                both => 1.0 - both / count_bits(a, b, |a, b| a | b)?,
            }),
            _ => self.of_pair(Pair::of(a, b)?).ok_or_else(|| unexpected(a)),
        }
    }

    /// Returns the distance between `value` and a stored value of type `of`. The result is bit-identical to
    /// [`Metric::distance`] with the operands in either order. Returns `None` unless both are `vector` or both are
    /// `halfvec`, with the same dimensions.
    #[inline]
    pub fn distance_to_stored(self, value: &Datum, of: DataType, stored: &[u8]) -> Option<f64> {
        let Datum::Extension(own) = value else { return None };
        let precision = match of.base {
            _ if of.array || of.base != own.of.info.base || stored.len() != own.bytes.len() => return None,
            BaseType::Vector => Precision::Single,
            BaseType::Halfvec => Precision::Half,
            _ => return None,
        };
        self.of_pair(Pair::Dense(precision.view(stored), precision.view(&own.bytes)))
    }

    /// Returns the distance between two vectors, or `None` if this is a metric for bit strings.
    fn of_pair(self, pair: Pair<'_>) -> Option<f64> {
        Some(match self {
            Self::L2 => pair.sums::<SquaredDifferences, 1>()[0].sqrt(),
            Self::InnerProduct => -pair.sums::<Products, 1>()[0],
            Self::Cosine => {
                let [product, left, right] = pair.sums::<ProductsAndSquares, 3>();
                1.0 - (product / (left * right).sqrt()).clamp(-1.0, 1.0)
            }
            Self::L1 => pair.sums::<AbsoluteDifferences, 1>()[0],
            Self::Hamming | Self::Jaccard => return None,
        })
    }
}

pub(super) fn squared_distance(a: &Datum, b: &Datum) -> Result<f64> {
    Ok(Pair::of(a, b)?.sums::<SquaredDifferences, 1>()[0])
}

pub(super) fn inner_product(a: &Datum, b: &Datum) -> Result<f64> {
    Ok(Pair::of(a, b)?.sums::<Products, 1>()[0])
}

/// Two vectors of the same type and dimensions.
enum Pair<'a> {
    Dense(Dense<'a>, Dense<'a>),
    Sparse(Sparse<'a>, Sparse<'a>),
}

impl<'a> Pair<'a> {
    fn of(a: &'a Datum, b: &'a Datum) -> Result<Self> {
        if let Some((a, b)) = Sparse::of(a).zip(Sparse::of(b)) {
            check_same_dimensions(sparse::NAME, a.dimensions(), b.dimensions())?;
            return Ok(Self::Sparse(a, b));
        }
        let left = Dense::of(a)?;
        let right = Dense::of(b)?;
        if left.precision != right.precision {
            return Err(unexpected(b));
        }
        check_same_dimensions(left.precision.name(), left.dimensions(), right.dimensions())?;
        Ok(Self::Dense(left, right))
    }

    #[inline]
    fn sums<F: Terms<N>, const N: usize>(self) -> [f64; N] {
        let sums = match self {
            Self::Dense(a, b) => kernels::sums::<F, N>(Level::new(), a, b),
            Self::Sparse(a, b) => kernels::add_each::<F, N>([0.0; N], a.zip(b)),
        };
        sums.map(f64::from)
    }
}

/// The number of bits that are set in a combination of two strings.
fn count_bits(a: &Datum, b: &Datum, combine: impl Fn(u64, u64) -> u64) -> Result<f64> {
    let (Datum::Bits(a), Datum::Bits(b)) = (a, b) else { return Err(unexpected(a)) };
    if a.len() != b.len() {
        return Err(invalid_data(format!("different bit lengths {} and {}", a.len(), b.len())));
    }
    let (left, left_rest) = a.bytes().as_chunks();
    let (right, right_rest) = b.bytes().as_chunks();
    let words = left.iter().zip(right).map(|(a, b)| combine(u64::from_ne_bytes(*a), u64::from_ne_bytes(*b)));
    let rest = left_rest.iter().zip(right_rest).map(|(a, b)| combine((*a).into(), (*b).into()));
    Ok(words.chain(rest).map(u64::count_ones).sum::<u32>().into())
}
