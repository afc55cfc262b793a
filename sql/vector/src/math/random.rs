//! [`Random`]: a seeded generator.

/// SplitMix64 (Steele, Lea and Flood, 2014). The rotation is drawn from it, so its sequence is part of the stored format.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ mixed >> 31
    }

    /// A number in `0..end`.
    pub fn below(&mut self, end: usize) -> usize {
        ((u128::from(self.bits()) * end as u128) >> 64) as usize
    }

    /// A number in `0.0..1.0`.
    pub fn fraction(&mut self) -> f64 {
        (self.bits() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// One step of selection sampling: whether to take the next of `left` items, of which `wanted` are still to be taken.
    pub(crate) fn takes(&mut self, wanted: usize, left: usize) -> bool {
        self.below(left) < wanted
    }

    /// At most `count` of the items, in their order.
    pub(crate) fn sample<T: Copy>(&mut self, items: &[T], count: usize) -> Vec<T> {
        let mut taken = Vec::with_capacity(count.min(items.len()));
        for (at, item) in items.iter().enumerate() {
            if self.takes(count - taken.len(), items.len() - at) {
                taken.push(*item);
            }
        }
        taken
    }
}
