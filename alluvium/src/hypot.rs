//! The function `hypot`, which replaces that of the C library so that all processors compute the same bits.
//!
//! glibc has one algorithm for x86-64 and another for ARM, and their last bits differ for one argument in eight. `asinh`, distances
//! on the spheroid and map projections call the function from other authors' crates. An index on such an expression would be
//! wrong for a compute with another processor.
//!
//! The algorithm is the corrected one without fused multiplication from C. F. Borges, "An Improved Algorithm for hypot(a,b)",
//! arXiv:1904.09481. glibc gives the same results on x86-64, so the indexes that earlier versions have built stay right.

/// The factor that brings very small numbers into the range in which their squares are exact enough. It is a power of two, so it
/// changes no digit.
const SCALE: f64 = f64::from_bits((1023 + 600) << 52);

/// Returns the square root of `x² + y²`, without an overflow or underflow on the way.
// SAFETY: the function has the signature and the meaning of the C function that it replaces. No caller reads `errno`.
#[unsafe(no_mangle)]
extern "C" fn hypot(x: f64, y: f64) -> f64 {
    if x.is_infinite() || y.is_infinite() {
        return f64::INFINITY;
    }
    if x.is_nan() || y.is_nan() {
        return f64::NAN;
    }
    let long = x.abs().max(y.abs());
    let short = x.abs().min(y.abs());
    if short <= long * (f64::EPSILON / 4.0) {
        // The short side cannot change the result.
        long
    } else if long > 1e150 {
        corrected(long / SCALE, short / SCALE) * SCALE
    } else if short < 1e-135 {
        corrected(long * SCALE, short * SCALE) / SCALE
    } else {
        corrected(long, short)
    }
}

/// Improves the plain formula by one step of Newton's method. The error of the square is arranged so that its terms do not cancel.
fn corrected(long: f64, short: f64) -> f64 {
    let estimate = (long * long + short * short).sqrt();
    let error = if estimate <= 2.0 * short {
        let excess = estimate - short;
        long * (2.0 * excess - long) + (excess - 2.0 * (long - short)) * excess
    } else {
        let excess = estimate - long;
        2.0 * excess * (long - 2.0 * short) + ((4.0 * excess - short) * short + excess * excess)
    };
    estimate - error / (2.0 * estimate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_magnitude_overflows_or_underflows() {
        for unit in [f64::from_bits(1), f64::MIN_POSITIVE, 1.0 / SCALE, 1.0, SCALE, 2f64.powi(1021)] {
            assert_eq!(hypot(-3.0 * unit, 4.0 * unit), 5.0 * unit);
            assert_eq!(hypot(unit, 0.0), unit);
        }
        assert_eq!(hypot(f64::MAX, f64::MAX), f64::INFINITY);
        assert_eq!(hypot(f64::NAN, f64::NEG_INFINITY), f64::INFINITY);
        assert!(hypot(f64::NAN, 1.0).is_nan());
    }
}
