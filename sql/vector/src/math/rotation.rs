//! [`Rotation`]: a fixed, random orthogonal map. It spreads a vector evenly over its dimensions, which codes of signs rely on.

use super::{Random, WORD_BITS};

const ROUNDS: usize = 3;

/// A fixed random rotation of vectors. It consists of three rounds of a permutation, changes of sign, and Hadamard
/// transforms of 64 numbers each. It depends only on the width, and is part of the stored format.
pub(crate) struct Rotation {
    /// For each round and position: the position that it takes its number from, and ±1/8, which keeps lengths.
    rounds: [Vec<(u16, f32)>; ROUNDS],
}

const _: () = assert!(crate::MAX_DIMENSIONS.next_multiple_of(WORD_BITS) <= 1 << u16::BITS);

impl Rotation {
    pub(crate) fn new(width: usize) -> Self {
        let mut random = Random::new(width as u64);
        let rounds = std::array::from_fn(|_| {
            let mut sign = || if random.bits() & 1 == 0 { 0.125 } else { -0.125 };
            let mut round: Vec<(u16, f32)> = (0..width).map(|from| (from as u16, sign())).collect();
            for last in (1..width).rev() {
                round.swap(last, random.below(last + 1));
            }
            round
        });
        Self { rounds }
    }

    pub(crate) fn apply(&self, point: &mut Vec<f32>) {
        let mut next = vec![0.0; point.len()];
        for round in &self.rounds {
            for (number, (from, factor)) in next.iter_mut().zip(round) {
                *number = point[usize::from(*from)] * factor;
            }
            next.as_chunks_mut().0.iter_mut().for_each(hadamard);
            std::mem::swap(point, &mut next);
        }
    }
}

impl std::fmt::Debug for Rotation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Rotation").finish_non_exhaustive()
    }
}

/// Applies the Hadamard transform to a block in place. It uses the constant-geometry form, whose six stages are
/// identical and vectorize.
fn hadamard(block: &mut [f32; WORD_BITS]) {
    const HALF: usize = WORD_BITS / 2;
    for _ in 0..WORD_BITS.ilog2() {
        let before = *block;
        for at in 0..HALF {
            block[2 * at] = before[at] + before[at + HALF];
            block[2 * at + 1] = before[at] - before[at + HALF];
        }
    }
}
