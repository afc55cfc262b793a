//! Random numbers. After `setseed` a session draws from a generator of its own, which gives the numbers that PostgreSQL gives.

use alluvium_base::error::{Result, SqlError, SqlState};
use num_bigint::BigUint;

use crate::functions::framework::define::{float8, int8, numeric, scalar, session};
use crate::functions::{ScalarFunction, SessionFunction, ValueContext};
use crate::{DataType as T, Datum, Numeric};

/// The signatures of the random number functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("random", &[], T::FLOAT8, |context, _| Ok(Datum::Float8(fraction(context)))).volatile(),
    scalar("random", &[T::INT4, T::INT4], T::INT4, |context, args| Ok(Datum::Int4(between(context, args)? as i32)))
        .volatile(),
    scalar("random", &[T::INT8, T::INT8], T::INT8, |context, args| between(context, args).map(Datum::Int8)).volatile(),
    scalar("random", &[T::NUMERIC, T::NUMERIC], T::NUMERIC, between_numerics).volatile(),
    scalar("random_normal", &[], T::FLOAT8, normal).volatile(),
    scalar("random_normal", &[T::FLOAT8], T::FLOAT8, normal).volatile(),
    scalar("random_normal", &[T::FLOAT8, T::FLOAT8], T::FLOAT8, normal).volatile(),
    session(SessionFunction::Setseed, &[T::FLOAT8], T::VOID).volatile(),
];

/// The generator of a session: xoroshiro128**, seeded by SplitMix64. It is unused until it has a seed.
#[derive(Debug, Default)]
pub struct Generator(std::sync::OnceLock<parking_lot::Mutex<[u64; 2]>>);

impl Generator {
    /// Whether the session has called `setseed`.
    pub fn is_seeded(&self) -> bool {
        self.0.get().is_some()
    }

    /// Implements `setseed`. Fails with 22023 unless the seed is between -1 and 1.
    pub fn seed(&self, seed: f64) -> Result<()> {
        if !(-1.0..=1.0).contains(&seed) {
            return Err(invalid(format!("setseed parameter {seed} is out of allowed range [-1,1]")));
        }
        let mut seed = (seed * ((1u64 << 52) - 1) as f64) as i64 as u64;
        *self.0.get_or_init(Default::default).lock() = [(); 2].map(|()| {
            seed = seed.wrapping_add(0x9E37_79B9_7F4A_7C15);
            let mixed = (seed ^ seed >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
            mixed ^ mixed >> 31
        });
        Ok(())
    }

    pub(crate) fn draw(&self) -> Option<u64> {
        let mut state = self.0.get()?.lock();
        let first = state[0];
        let both = state[0] ^ state[1];
        *state = [first.rotate_left(24) ^ both ^ both << 16, both.rotate_left(37)];
        Some(first.wrapping_mul(5).rotate_left(7).wrapping_mul(9))
    }
}

#[expect(clippy::disallowed_methods, reason = "random() is random by definition")]
fn bits(context: &ValueContext) -> u64 {
    context.seeded_bits().unwrap_or_else(rand::random)
}

/// Returns a random number from 0 up to, but not including, 1.
fn fraction(context: &ValueContext) -> f64 {
    (bits(context) >> 12) as f64 / (1u64 << 52) as f64
}

/// Returns a random integer from 0 to `most`, inclusive, by rejection sampling. At least half of the draws are
/// accepted.
pub(crate) fn up_to(context: &ValueContext, most: u64) -> u64 {
    if most == 0 {
        return 0;
    }
    loop {
        let drawn = bits(context) >> most.leading_zeros();
        if drawn <= most {
            return drawn;
        }
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

const WRONG_ORDER: &str = "lower bound must be less than or equal to upper bound";

fn between(context: &ValueContext, args: &[Datum]) -> Result<i64> {
    let low = int8(&args[0])?;
    let high = int8(&args[1])?;
    if low > high {
        return Err(invalid(WRONG_ORDER));
    }
    Ok(low.wrapping_add_unsigned(up_to(context, high.abs_diff(low))))
}

fn between_numerics(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let low = numeric(&args[0])?;
    let high = numeric(&args[1])?;
    if let Some((side, bound)) = [("lower", low), ("upper", high)].into_iter().find(|(_, bound)| !bound.is_finite()) {
        return Err(invalid(format!("{side} bound cannot be {}", if bound.is_nan() { "NaN" } else { "infinity" })));
    }
    let width = high.sub(low)?.finite().and_then(|(width, scale)| Some((width.to_biguint()?, scale)));
    let (width, scale) = width.ok_or_else(|| invalid(WRONG_ORDER))?;
    low.add(&Numeric::from_big(big_up_to(context, &width, scale)?.into(), scale)?).map(Datum::Numeric)
}

/// Returns a random integer from 0 to `most`, which is the mantissa of a number with `scale` fractional digits.
///
/// Digits are drawn in runs of sixteen or four that are aligned with the decimal point, so that a seed gives the same
/// numbers as in PostgreSQL.
fn big_up_to(context: &ValueContext, most: &BigUint, scale: u16) -> Result<BigUint> {
    let digits = most.to_string();
    let leading = 13 + (digits.len() as i64 - i64::from(scale) - 1).rem_euclid(4) as usize;
    let (head, tail) = digits.split_at(leading.min(digits.len()));
    let head: u64 = head.parse().expect("sixteen digits fit in 64 bits");
    loop {
        let mut drawn = BigUint::from(up_to(context, head));
        let mut missing = tail.len() as u32;
        while missing > 0 {
            alluvium_base::supervision::poll()?;
            let run = if missing >= 16 { 16 } else { missing.min(4) };
            let mut part = up_to(context, 10u64.pow(run) - 1);
            if run == 16 {
                // The four groups of a long run are used in reverse order.
                part = (0..4).fold(0, |reversed, group| reversed * 10_000 + part / 10_000u64.pow(group) % 10_000);
            }
            drawn = drawn * 10u64.pow(run) + part;
            missing -= run;
        }
        if drawn <= *most {
            return Ok(drawn);
        }
    }
}

/// Draws a normally distributed random number with the Box-Muller transform.
pub(crate) fn normal(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let mean = args.first().map_or(Ok(0.0), float8)?;
    let deviation = args.get(1).map_or(Ok(1.0), float8)?;
    let radius = 1.0 - fraction(context);
    let turn = 1.0 - fraction(context);
    Ok(Datum::Float8(deviation * ((-2.0 * radius.ln()).sqrt() * (std::f64::consts::TAU * turn).sin()) + mean))
}
