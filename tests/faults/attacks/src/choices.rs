//! The random choices that both generators make.

use alluvium_storage::testing::Random;

/// One of several things.
pub(crate) fn pick<'a, T>(random: &mut Random, things: &'a [T]) -> &'a T {
    &things[random.below(things.len() as u64) as usize]
}

/// A number of one to so many digits. Long numbers are the more likely ones.
pub(crate) fn magnitude(random: &mut Random, digits: u64) -> u64 {
    10_u64.pow((digits - 1 - random.below(digits).min(random.below(digits))) as u32) * (1 + random.below(9))
}

/// A number from 1 to `limit`, distributed like [`magnitude`].
pub(crate) fn up_to(random: &mut Random, limit: u64) -> u64 {
    let limit = limit.max(1);
    magnitude(random, u64::from(limit.ilog10()) + 1).min(limit)
}

/// True in one of so many calls.
pub(crate) fn one_in(random: &mut Random, calls: u64) -> bool {
    random.below(calls) == 0
}

/// The size of one dimension of an input. It is mostly 1, because an input that is extreme in every dimension meets only the first check.
pub(crate) fn dimension(random: &mut Random, limit: u64) -> u64 {
    if one_in(random, 3) { up_to(random, limit) } else { 1 }
}
