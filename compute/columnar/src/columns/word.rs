//! [`Word`]: a `numeric` that fits into a machine word. Kernels try it first, and leave all else to [`alluvium_types::Numeric`].

use super::numeric_bytes::MAX_SHORT_SCALE;

/// `mantissa × 10^-scale`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Word {
    pub(crate) mantissa: i64,
    pub(crate) scale: u16,
}

impl Word {
    /// Reads a view of [`super::numeric_bytes`].
    #[inline(always)]
    pub(crate) fn of_view(view: u128) -> Option<Self> {
        let bytes = (view as u32).wrapping_sub(1);
        let scale = (view >> 32) as u8;
        (bytes <= 8 && scale <= MAX_SHORT_SCALE).then(|| {
            // The shifts extend the sign. Zero has no bytes.
            let spare_bits = 64 - 8 * bytes.max(1);
            Self { mantissa: ((view >> 40) as i64) << spare_bits >> spare_bits, scale: scale.into() }
        })
    }

    /// Returns the view of [`super::numeric_bytes`], unless the scale is too large.
    #[inline(always)]
    pub(crate) fn view(self) -> Option<u128> {
        let sign_bits = (self.mantissa ^ (self.mantissa >> 63)).leading_zeros();
        let spare_bytes = (sign_bits - 1) / 8;
        let length = if self.mantissa == 0 { 1 } else { 9 - spare_bytes };
        let bytes = self.mantissa as u64 & (u64::MAX >> (8 * spare_bytes));
        (self.scale <= MAX_SHORT_SCALE.into())
            .then(|| u128::from(length) | (u128::from(self.scale) << 32) | (u128::from(bytes) << 40))
    }

    #[inline(always)]
    fn mantissa_at(self, scale: u16) -> Option<i64> {
        self.mantissa.checked_mul(10i64.checked_pow((scale - self.scale).into())?)
    }

    #[inline(always)]
    pub(crate) fn plus(self, other: Self) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        Some(Self { mantissa: self.mantissa_at(scale)?.checked_add(other.mantissa_at(scale)?)?, scale })
    }

    #[inline(always)]
    pub(crate) fn minus(self, other: Self) -> Option<Self> {
        self.plus(Self { mantissa: other.mantissa.checked_neg()?, ..other })
    }

    #[inline(always)]
    pub(crate) fn times(self, other: Self) -> Option<Self> {
        Some(Self { mantissa: self.mantissa.checked_mul(other.mantissa)?, scale: self.scale + other.scale })
    }
}

#[cfg(test)]
mod tests {
    use alluvium_types::Numeric;
    use arrow::array::AsArray;

    use super::super::numeric_bytes::ViewBuilder;
    use super::Word;

    fn number(word: Word) -> Numeric {
        Numeric::new(word.mantissa.into(), word.scale)
    }

    fn view_of(number: &Numeric) -> u128 {
        let mut views = ViewBuilder::with_capacity(1);
        views.push_number(number);
        views.finish().as_binary_view().views()[0]
    }

    #[test]
    fn words_have_the_bytes_and_the_results_of_numerics() {
        let mantissas = [0, 1, -1, 127, 128, -128, -129, 65_536, 1 << 55, -(1 << 55) - 1, i64::MAX, i64::MIN];
        let words = mantissas.map(|mantissa| [0, 2, 19, 250].map(|scale| Word { mantissa, scale })).concat();
        for &a in &words {
            assert_eq!(Word::of_view(view_of(&number(a))).and_then(Word::view), Some(view_of(&number(a))), "{a:?}");
            for &b in &words {
                let x = number(a);
                let y = number(b);
                for (quick, exact) in [(a.plus(b), x.add(&y)), (a.minus(b), x.sub(&y)), (a.times(b), x.mul(&y))] {
                    let exact = view_of(&exact.unwrap());
                    assert!(quick.and_then(Word::view).is_none_or(|view| view == exact), "{a:?} {b:?}");
                }
            }
        }
        assert!(Word::of_view(view_of(&Numeric::NAN)).is_none());
        assert!(Word::of_view(view_of(&Numeric::new(1 << 63, 0))).is_none());
    }
}
