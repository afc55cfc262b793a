//! The arithmetic of the index. It gives the same bits on every CPU: sums have fixed lanes, and nothing is fused.

mod centre;
mod estimator;
pub(crate) mod kernels;
mod kmeans;
mod random;
mod rotation;

pub(crate) use self::centre::Centre;
pub(crate) use self::estimator::{Estimate, Estimator, Factors, Target};
pub(crate) use self::kmeans::{Means, Points, cluster};
pub use self::random::Random;
pub(crate) use self::rotation::Rotation;

/// The number of dimensions in one word of a 1-bit quantized vector. The width of every point is a multiple of it.
pub(crate) const WORD_BITS: usize = 64;

/// The length of a vector of any dimensions. It neither overflows nor underflows.
pub(crate) fn norm(vector: &[f32]) -> f64 {
    let mut lanes = [0.0; 8];
    for chunk in vector.chunks(lanes.len()) {
        for (lane, number) in lanes.iter_mut().zip(chunk) {
            *lane += f64::from(*number) * f64::from(*number);
        }
    }
    lanes.iter().sum::<f64>().sqrt()
}

#[cfg(test)]
mod tests;
