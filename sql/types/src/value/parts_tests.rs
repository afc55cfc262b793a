//! The builder of arrays and rows, and the polls of steps that expand a short input.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::{memory, supervision};

use crate::cast::cast;
use crate::collation::Collator;
use crate::functions::EvalContext;
use crate::{BaseType, BitString, DataType, Datum, Parts, RowType, binary, text};

/// The SQLSTATE of work whose statement has been cancelled, or nothing if it does not poll.
fn cancelled<T>(work: impl FnOnce() -> Result<T>) -> String {
    let interrupt = Interrupt::default();
    interrupt.raise(InterruptReason::UserCancel);
    supervision::supervise(&interrupt, work).err().map(|error| error.code().to_owned()).unwrap_or_default()
}

#[test]
fn no_part_is_made_after_the_one_that_exceeds_the_limit() {
    let part = Datum::text("x".repeat(1 << 20));
    let mut made = 0;
    let parts = std::iter::repeat_n(part, 100_000).inspect(|_| made += 1).map(Ok);
    assert_eq!(Parts::collect(parts).unwrap_err().code(), "54000");
    assert_eq!(made, memory::max_value_bytes().div_ceil(1 << 20));
}

#[test]
fn runs_are_measured_before_they_are_copied() {
    let run = [Datum::text("x".repeat(1 << 20)), Datum::Null];
    assert_eq!(Parts::concat(std::iter::repeat_n(&run[..], usize::MAX)).unwrap_err().code(), "54000");
    assert_eq!(Parts::concat([&run[1..], &run[..]]).unwrap().into_values(), [&run[1..], &run[..]].concat());
    assert_eq!(cancelled(|| Parts::concat([&run[..]])), "57014");
    assert_eq!(cancelled(|| Parts::of(run.to_vec())), "57014");
}

#[test]
fn the_builder_polls_and_a_row_keeps_its_fields() {
    assert_eq!(cancelled(|| Parts::collect([Ok(Datum::Null)])), "57014");
    let row_type = Arc::new(RowType::anonymous([DataType::INT4]));
    let row = Parts::collect([Ok(Datum::Int4(7))]).unwrap().into_record(&row_type).unwrap();
    assert!(matches!(row, Datum::Record(row) if row.values == [Datum::Int4(7)]));
}

#[test]
fn a_short_input_that_becomes_a_large_value_polls() {
    let context = EvalContext::detached();
    let padded = DataType::new(BaseType::Bpchar).with_modifier(100_000);
    let bits = DataType::new(BaseType::Bit).with_modifier(100_000);
    let collator = Collator::new("und", true).unwrap();
    let found = [
        cancelled(|| text::parse("a", padded, &context)),
        cancelled(|| text::parse("1e10000", DataType::NUMERIC, &context)),
        cancelled(|| binary::decode(b"a", padded, &context)),
        cancelled(|| cast(&Datum::text("a"), DataType::TEXT, padded, true, &context)),
        cancelled(|| cast(&Datum::Int4(1), DataType::INT4, bits, true, &context)),
        cancelled(|| collator.key(&Datum::text("\u{fdfa}".repeat(100_000)))),
    ];
    assert_eq!(found, ["57014"; 6]);
    assert_eq!(cancelled(|| text::parse("a", padded.with_modifier(10), &context)), "");
}

#[test]
fn the_sign_of_an_integer_fills_a_long_bit_string() {
    for (value, length) in [i64::MIN, -5, 5].into_iter().flat_map(|value| (60..90).map(move |length| (value, length))) {
        let bit_by_bit = BitString::from_bits((0..length).rev().map(|at: u32| value >> at.min(63) & 1 == 1));
        assert_eq!(BitString::from_integer(value, length), bit_by_bit, "{value} in {length} bits");
    }
}
