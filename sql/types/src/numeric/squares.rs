//! The exact sums from which a variance is computed. A square can exceed the limits of `numeric` although the variance does not.

use alluvium_base::error::Result;
use num_bigint::BigInt;

use super::{MAX_SCALE, Numeric, big_power_of_ten};

/// The largest mantissa that is summed as a `numeric`. It has less than a third of the digits that the type allows.
const ORDINARY_BYTES: usize = 16 << 10;

/// The sum of some values, and the sum of their squares.
pub(crate) struct SquareSums {
    sum: Numeric,
    squares: Numeric,
    /// The same two sums for the values whose squares may not fit a `numeric`. These values are not in the other sums.
    extreme: Option<Box<(Unbounded, Unbounded)>>,
}

impl SquareSums {
    pub(crate) fn new(sum: Numeric, squares: Numeric) -> Self {
        Self { sum, squares, extreme: None }
    }

    pub(crate) fn add(&mut self, value: &Numeric) -> Result<()> {
        if value.scale() > Some(MAX_SCALE / 2) || value.heap_bytes() > ORDINARY_BYTES {
            let value = Unbounded::of(value);
            let (sum, squares) = &mut **self.extreme.get_or_insert_default();
            *sum = sum.plus(&value);
            *squares = squares.plus(&value.squared());
            return Ok(());
        }
        self.sum.increase(value)?;
        self.squares.increase(&value.mul(value)?)
    }

    /// Adds the sums of other values.
    pub(crate) fn merge(&mut self, other: &Self) -> Result<()> {
        if let Some((other_sum, other_squares)) = other.extreme.as_deref() {
            let (sum, squares) = &mut **self.extreme.get_or_insert_default();
            *sum = sum.plus(other_sum);
            *squares = squares.plus(other_squares);
        }
        self.sum.increase(&other.sum)?;
        self.squares.increase(&other.squares)
    }

    /// Returns `count × squares − sum²`. Digits beyond [`MAX_SCALE`] are cut off and not rounded, so that the quotient by an integer
    /// rounds as that of the exact value does.
    pub(crate) fn spread(&self, count: i64) -> Result<Numeric> {
        let Some((sum, squares)) = self.extreme.as_deref().filter(|_| self.sum.is_finite()) else {
            return Numeric::from(count).mul(&self.squares)?.sub(&self.sum.mul(&self.sum)?);
        };
        let sum = sum.plus(&Unbounded::of(&self.sum));
        let squares = squares.plus(&Unbounded::of(&self.squares));
        let exact = squares.times(count).plus(&sum.squared().times(-1));
        let scale = exact.scale.min(MAX_SCALE);
        Numeric::from_big(exact.mantissa / big_power_of_ten((exact.scale - scale).into()), scale)
    }
}

/// The number `mantissa × 10^-scale`, with any number of digits and a scale of up to twice [`MAX_SCALE`].
#[derive(Default)]
struct Unbounded {
    mantissa: BigInt,
    scale: u16,
}

impl Unbounded {
    fn of(finite: &Numeric) -> Self {
        let (mantissa, scale) = finite.finite_parts();
        Self { mantissa, scale }
    }

    fn plus(&self, other: &Self) -> Self {
        let scale = self.scale.max(other.scale);
        let aligned = |number: &Self| &number.mantissa * big_power_of_ten((scale - number.scale).into());
        Self { mantissa: aligned(self) + aligned(other), scale }
    }

    fn times(&self, factor: i64) -> Self {
        Self { mantissa: &self.mantissa * factor, scale: self.scale }
    }

    fn squared(&self) -> Self {
        Self { mantissa: &self.mantissa * &self.mantissa, scale: 2 * self.scale }
    }
}
