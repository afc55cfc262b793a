//! Input and output compared with PostgreSQL's, and round trips.

use super::*;
use crate::{Record, RowType, golden};

#[test]
fn text_is_read_and_printed_as_postgres_does() {
    let context = golden::context();
    golden::check(include_str!("../golden/text.tsv"), |fields| {
        let data_type = DataType::from_name(fields[0])?;
        // A literal is read without modifier, then cast.
        let value = parse(fields[1], data_type.bare(), &context)?;
        let value = super::super::cast::apply_modifier(value, data_type, true)?;
        let text = to_string(&value, data_type, &context)?;
        let mut message = vec![0xFF];
        encode(&value, data_type, context.encoding, &context, &mut message)?;
        assert_eq!(&message[1..], text.as_bytes());
        Ok(Some(text))
    });
}

#[test]
fn modifiers_refuse_long_text_on_input() {
    let context = golden::context();
    let check = |name: &str, text: &str, expected: Result<&str, &str>| {
        let data_type = DataType::from_name(name).expect("a type");
        let found = parse(text, data_type, &context).and_then(|value| to_string(&value, data_type, &context));
        assert_eq!(found.as_deref().map_err(|error| error.message()), expected, "{name} {text}");
    };
    check("varchar(3)", "abcd", Err("value too long for type character varying(3)"));
    check("varchar(3)", "abc  ", Ok("abc"));
    check("char(3)", "abcd", Err("value too long for type character(3)"));
    check("char(3)", "a", Ok("a  "));
    check("text", "a\0", Err("invalid byte sequence for encoding \"UTF8\": 0x00"));
}

/// Quotes double with each level, so that a statement of 2 kB could ask for more text than there are atoms.
#[test]
fn text_of_nested_rows_has_a_limit() {
    let row_type = Arc::new(RowType::anonymous([DataType::RECORD]));
    let nested = |levels: usize| {
        let value = (0..levels).fold(Datum::Null, |inner, _| Record::unchecked(&row_type, vec![inner]));
        to_string(&value, DataType::RECORD, &golden::context())
    };
    assert_eq!(nested(3).as_deref(), Ok(r#"("(""()"")")"#));
    assert_eq!(nested(300).map_err(|error| error.state()), Err(SqlState::PROGRAM_LIMIT_EXCEEDED));
}

#[test]
fn digits_agree_with_the_standard_library() {
    let powers = (0..39).map(|exponent| 10u128.pow(exponent)).chain((0..128).map(|bits| 1 << bits));
    for value in powers.flat_map(|power| [power - 1, power, power + 1]).chain([u128::MAX]) {
        for width in [1, 6] {
            assert_eq!(digits::Digits::of(value).padded(width), format!("{value:0width$}").as_bytes());
        }
    }
}

#[test]
fn decimals_agree_with_their_digits() {
    let check = |value: u128, scale: u16| {
        let mut found = Vec::new();
        let mut expected = Vec::new();
        digits::put_decimal(value, scale, &mut found);
        digits::put_scaled(value.to_string().as_bytes(), scale.into(), &mut expected);
        assert_eq!(found, expected, "{value} with scale {scale}");
    };
    (0..10_000).for_each(|half| check(half * 10_001, 0));
    for power in (0..22).map(|exponent| 10u128.pow(exponent)).chain([1 << 64]) {
        (0..=9).for_each(|scale| (power - 1..=power + 1).for_each(|value| check(value, scale)));
    }
}

#[test]
fn floats_read_back_exactly() {
    for bits in (0..5000u64).map(|number| number.wrapping_mul(0x9E37_79B9_7F4A_7C15)) {
        let mut text = String::new();
        format_float8(f64::from_bits(bits), 1, &mut text);
        assert_eq!(Datum::Float8(parse_float8(&text).unwrap()), Datum::Float8(f64::from_bits(bits)));
        text.clear();
        format_float4(f32::from_bits(bits as u32), 1, &mut text);
        assert_eq!(Datum::Float4(parse_float4(&text).unwrap()), Datum::Float4(f32::from_bits(bits as u32)));
    }
}

#[test]
fn only_a_small_scratch_string_is_kept() {
    let scratch = Scratch::default();
    for (bytes, is_kept) in [(100, true), (sink::MAX_SCRATCH_BYTES + 1, false)] {
        scratch.lend(|text| text.push_str(&"x".repeat(bytes)));
        scratch.lend(|text| assert_eq!((text.len(), text.capacity() > 0), (0, is_kept)));
    }
}

#[test]
fn lists_of_names_are_split() {
    assert_eq!(super::split_identifiers(" A-b , \"C,\"\"d\"", ',').unwrap(), ["a-b", "C,\"d"]);
    assert_eq!(super::split_identifiers(&"É".repeat(40), ',').unwrap(), ["É".repeat(31)]);
    for malformed in ["a,", "a b", "\"a", ",a"] {
        assert_eq!(super::split_identifiers(malformed, ','), None, "{malformed}");
    }
}
