//! The kernels against their definition, and the binary formats, stored forms and keys of the three types.

use alluvium_storage::key::KeyReader;
use fearless_simd::Level;
use half::f16;
use proptest::prelude::*;

use super::dense::Precision;
use super::kernels::{self, AbsoluteDifferences, Products, ProductsAndSquares, SquaredDifferences, Terms};
use super::*;
use crate::functions::EvalContext;
use crate::{binary, text};

/// The sums in the order that `kernels.rs` documents, without SIMD.
fn reference<F: Terms<N>, const N: usize>(a: &[f32], b: &[f32]) -> [f32; N] {
    let whole = a.len() / 32 * 32;
    std::array::from_fn(|sum| {
        let term = |at: usize| F::of(a[at], b[at])[sum];
        let mut lanes = [0.0; 32];
        (0..whole).for_each(|at| lanes[at % 32] += term(at));
        for width in [16, 8, 4, 2, 1] {
            (0..width).for_each(|at| lanes[at] += lanes[at + width]);
        }
        (whole..a.len()).fold(lanes[0], |total, at| total + term(at))
    })
}

fn check_sums<F: Terms<N>, const N: usize>(a: Dense<'_>, b: Dense<'_>) {
    let expected = reference::<F, N>(&a.to_vec(), &b.to_vec()).map(f32::to_bits);
    for level in [Level::baseline(), Level::new()] {
        assert_eq!(kernels::sums::<F, N>(level, a, b).map(f32::to_bits), expected, "{level:?}");
    }
}

fn key(value: &Datum) -> Vec<u8> {
    let Datum::Extension(value) = value else { panic!("{value:?} is no vector") };
    let mut key = Vec::new();
    (value.of.order.put_key)(&value.bytes, &mut key);
    let mut reader = KeyReader::new(&key);
    let read = (value.of.order.take_key)(&mut reader).unwrap();
    assert!(reader.rest().is_empty() && (value.of.order.compare)(&read, &value.bytes).is_eq(), "{value:?}");
    key
}

fn few_elements() -> impl Strategy<Value = Vec<f32>> {
    prop::collection::vec(prop::sample::select(vec![-65504.0, -1.0, -0.0, 0.0, 0.0, 0.5, 1.0, 65504.0]), 1..5)
}

proptest! {
    #[test]
    fn sums_have_the_same_bits_at_every_level(pairs in prop::collection::vec((-9f32..9.0, -9f32..9.0), 1..200)) {
        let (a, b): (Vec<f32>, Vec<f32>) = pairs.into_iter().unzip();
        for precision in [Precision::Single, Precision::Half] {
            let a = precision.datum(&a).unwrap();
            let b = precision.datum(&b).unwrap();
            let a = Dense::of(&a).unwrap();
            let b = Dense::of(&b).unwrap();
            check_sums::<SquaredDifferences, 1>(a, b);
            check_sums::<AbsoluteDifferences, 1>(a, b);
            check_sums::<Products, 1>(a, b);
            check_sums::<ProductsAndSquares, 3>(a, b);
        }
    }

    #[test]
    fn values_and_keys_sort_as_their_elements(a in few_elements(), b in few_elements()) {
        let expected = a.partial_cmp(&b).unwrap();
        for convert in [casts::to_vector, casts::to_halfvec, casts::to_sparsevec] {
            let [a, b] = [&a, &b].map(|elements| convert(&Precision::Single.datum(elements).unwrap()).unwrap());
            prop_assert_eq!((a.compare(&b), key(&a).cmp(&key(&b))), (expected, expected));
            prop_assert!(expected.is_eq() || !key(&a).starts_with(&key(&b)));
        }
    }
}

#[test]
fn the_kernel_reads_every_finite_half() {
    let mut unit = [0.0; 32];
    unit[21] = 1.0;
    let unit = Precision::Half.datum(&unit).unwrap();
    for element in (0..=u16::MAX).map(f16::from_bits).filter(|element| element.is_finite()) {
        let bytes = element.to_le_bytes().repeat(32);
        let product =
            kernels::sums::<Products, 1>(Level::new(), Precision::Half.view(&bytes), Dense::of(&unit).unwrap());
        assert_eq!(product, [element.to_f32()]);
    }
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits = hex.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn stored_forms_and_binary_formats_are_fixed() {
    let context = EvalContext::detached();
    for (of, written, stored, message) in [
        (SINGLE, "[1,-2]", "0000803f 000000c0", "0002 0000 3f800000 c0000000"),
        (HALF, "[1,-2]", "003c 00c0", "0002 0000 3c00 c000"),
        (SPARSE, "{2:-2}/5", "05000000 01000000 000000c0", "00000005 00000001 00000000 00000001 c0000000"),
    ] {
        let Datum::Extension(value) = binary::decode(&bytes(message), of, &context).unwrap() else { panic!("{of:?}") };
        let mut sent = Vec::new();
        (value.of.send)(&value.bytes, &mut sent);
        assert_eq!((value.bytes.to_vec(), sent), (bytes(stored), bytes(message)));
        assert_eq!(text::to_string(&Datum::Extension(value), of, &context).unwrap(), written);
    }
}

#[test]
fn damaged_messages_are_refused() {
    for (of, message, expected) in [
        (SINGLE, "0001 00", "incorrect binary data format"),
        (SINGLE, "0002 0000 3f800000", "incorrect binary data format"),
        (SINGLE, "0000 0000", "at least 1 dimension"),
        (SINGLE, "3e81 0000", "more than 16000 dimensions"),
        (SINGLE, "0001 0007 3f800000", "unused to be 0, not 7"),
        (SINGLE, "0001 0000 7fc00000", "NaN not allowed in vector"),
        (SINGLE.with_modifier(2), "0001 0000 3f800000", "expected 2 dimensions, not 1"),
        (HALF, "0001 0000 7c00", "infinite value not allowed in halfvec"),
        (SPARSE, "00000005 00000001 00000000 00000001", "incorrect binary data format"),
        (SPARSE, "00000005 ffffffff 00000000", "negative number of elements"),
        (SPARSE, "00000001 00000002 00000000", "more elements than dimensions"),
        (SPARSE, "00100000 00003e81 00000000", "more than 16000 non-zero"),
        (SPARSE, "00000005 00000001 00000000 00000005 3f800000", "out of bounds"),
        (SPARSE, "00000005 00000001 00000000 00000001 00000000", "zero values"),
        (SPARSE, "00000005 00000002 00000000 00000001 00000000 3f800000 3f800000", "ascending order"),
    ] {
        let error = binary::decode(&bytes(message), of, &EvalContext::detached()).unwrap_err();
        assert!(error.to_string().contains(expected), "{message}: {error}");
    }
}

#[test]
fn bits_count_as_signs() {
    let bits = Datum::Bits(crate::BitString::parse("101").unwrap().into());
    let mut elements = vec![7.0];
    floats(&bits, &mut elements).unwrap();
    assert_eq!((elements, dimensions(&bits).unwrap()), (vec![1.0, -1.0, 1.0], 3));
}
