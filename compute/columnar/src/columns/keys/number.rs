//! Keys of numerics with scales of their own. They are never stored.
//!
//! A key has three bytes for the class and the exponent, then the significant digits in groups of 19. Each group has eight bytes, and one
//! more that tells whether another follows. All bytes are complemented for a negative number. A key with one group lies within its view.

use alluvium_types::Numeric;
use arrow::array::{Array, ArrayRef};
use datafusion_common::Result;

use crate::columns::numeric_bytes::ViewBuilder;
use crate::expressions::function::number::Numbers;

const GROUP_DIGITS: u32 = 19;
const POWERS_OF_TEN: [u64; GROUP_DIGITS as usize + 1] = {
    let mut powers = [1; GROUP_DIGITS as usize + 1];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = 10 * powers[at - 1];
        at += 1;
    }
    powers
};

/// The first three bytes of the key for zero. Other finite numbers begin with `FINITE`, plus the number of digits
/// before the decimal point or minus the number of zeros after it. Both counts are below 2^20.
const ZERO: u32 = 0x80_0000;
const FINITE: u32 = 0xA0_0000;
const INFINITE: u32 = 0xE0_0000;
const NAN: u32 = 0xF0_0000;

/// Returns the comparison keys of numerics, whichever Arrow type holds them.
pub(crate) fn number_keys(array: &dyn Array) -> Result<ArrayRef> {
    let numbers = Numbers::of(array)?;
    let nulls = array.nulls();
    let mut keys = ViewBuilder::with_capacity(array.len());
    for row in 0..array.len() {
        match nulls.is_some_and(|nulls| nulls.is_null(row)) {
            true => keys.push_null(),
            false => push_key(&numbers.at(row), &mut keys),
        }
    }
    Ok(keys.finish())
}

#[inline]
fn push_key(number: &Numeric, keys: &mut ViewBuilder) {
    match number.small() {
        Some((0, _)) => keys.push_view(view(ZERO, 0, false)),
        Some((mantissa, scale)) if mantissa.unsigned_abs() < POWERS_OF_TEN[GROUP_DIGITS as usize].into() => {
            let magnitude = mantissa.unsigned_abs() as u64;
            let digits = magnitude.ilog10() + 1;
            let group = magnitude * POWERS_OF_TEN[(GROUP_DIGITS - digits) as usize];
            keys.push_view(view(FINITE + digits - u32::from(scale), group, mantissa < 0));
        }
        _ => push_other_key(number, keys),
    }
}

/// Returns the inline Arrow view of a key that has one group of digits.
#[inline]
fn view(head: u32, group: u64, is_negative: bool) -> u128 {
    let key = (u128::from(head) << 72) | (u128::from(group) << 8);
    (if is_negative { key ^ (u128::MAX >> 32) } else { key }).swap_bytes() | 12
}

#[cold]
fn push_other_key(number: &Numeric, keys: &mut ViewBuilder) {
    let is_negative = number.signum() < 0;
    let small = number.small().map(|(mantissa, scale)| (mantissa.to_string(), scale));
    let Some((text, scale)) = small.or_else(|| number.finite().map(|(mantissa, scale)| (mantissa.to_string(), scale)))
    else {
        return keys.push_view(view(if number.is_nan() { NAN } else { INFINITE }, 0, is_negative));
    };
    let digits = text.trim_start_matches('-');
    let sign = if is_negative { u8::MAX } else { 0 };
    let head = FINITE + digits.len() as u32 - u32::from(scale);
    keys.push_with(|key| {
        key.extend(head.to_be_bytes()[1..].iter().map(|byte| byte ^ sign));
        let mut groups = digits.trim_end_matches('0').as_bytes().chunks(GROUP_DIGITS as usize).peekable();
        while let Some(group) = groups.next() {
            let value = group.iter().fold(0, |value: u64, digit| 10 * value + u64::from(digit - b'0'));
            let value = value * POWERS_OF_TEN[GROUP_DIGITS as usize - group.len()];
            key.extend(value.to_be_bytes().map(|byte| byte ^ sign));
            key.push(u8::from(groups.peek().is_some()) ^ sign);
        }
    });
}

#[cfg(test)]
mod tests {
    use arrow::array::AsArray;

    use super::*;

    #[test]
    fn keys_have_the_order_and_the_equality_of_their_numbers() {
        let mut texts: Vec<String> =
            ["0", "0.000", "1e-300", "1e-16383", "1e131071", "Infinity"].map(Into::into).into();
        // On both sides of each length at which a key or a number changes its representation.
        for length in [0, 1, 17, 18, 19, 20, 25, 26, 36, 37, 38, 39, 57] {
            let zeros = "0".repeat(length);
            let nines = "9".repeat(length);
            texts.extend([format!("1.{zeros}0"), format!("1.{zeros}1"), format!("1{zeros}"), format!("9{nines}")]);
            texts.extend([format!("0.{nines}9"), format!("0.{zeros}1")]);
        }
        let signed = texts.iter().flat_map(|text| [text.clone(), format!("-{text}")]).chain(["NaN".to_owned()]);
        let numbers: Vec<Numeric> = signed.map(|text| Numeric::parse(&text).unwrap()).collect();
        let mut array = ViewBuilder::with_capacity(0);
        numbers.iter().for_each(|number| array.push_number(number));
        array.push_null();
        let keys = number_keys(&array.finish()).unwrap();
        assert!(keys.is_null(numbers.len()));
        let keyed = || numbers.iter().zip(keys.as_binary_view().iter());
        for (number, key) in keyed() {
            for (other, other_key) in keyed() {
                assert_eq!(key.cmp(&other_key), number.cmp(other), "{number:?} {other:?}");
            }
        }
    }
}
