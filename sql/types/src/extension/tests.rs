//! Extension types through the interfaces that all types share.

use std::hash::{BuildHasher, RandomState};

use alluvium_base::error::SqlState;
use alluvium_storage::key::KeyOrder;

use super::macaddr::MACADDR;
use super::*;
use crate::cast::{apply_modifier, cast};
use crate::codec::{column_width, decode_key, decode_value, encode_key, encode_value};
use crate::{DataType, binary, text};

fn parse(name: &str, literal: &str) -> (Datum, DataType) {
    let data_type = DataType::from_name(name).unwrap();
    (text::parse(literal, data_type, &ValueContext::detached()).unwrap(), data_type)
}

/// The expected bytes are those of the formats in `docs/internals/formats.md`.
#[test]
fn addresses_keep_their_formats() {
    let context = ValueContext::detached();
    let cases: [(&str, &str, &[u8]); 2] = [
        ("macaddr", "08:00:2b:01:02:03", &[8, 0, 0x2b, 1, 2, 3]),
        ("macaddr8", "08:00:2b:01:02:03:04:ff", &[8, 0, 0x2b, 1, 2, 3, 4, 0xff]),
    ];
    for (name, literal, bytes) in cases {
        let (value, data_type) = parse(name, literal);
        assert_eq!(text::to_string(&value, data_type, &context).unwrap(), literal);
        let mut row = Vec::new();
        let mut key = Vec::new();
        let mut message = Vec::new();
        encode_value(&value, &mut row);
        encode_key(&value, data_type, KeyOrder::ASCENDING, &mut key).unwrap();
        binary::encode(&value, data_type, &context, &mut message).unwrap();
        assert_eq!((&row[..], &key[1..], &message[..]), (bytes, bytes, bytes));
        assert_eq!(column_width(data_type), ColumnWidth::Fixed(bytes.len() as _));
        assert_eq!(decode_value(data_type, &row).unwrap(), value);
        assert_eq!(decode_key(&mut KeyReader::new(&key), data_type, KeyOrder::ASCENDING).unwrap(), value);
        assert_eq!(binary::decode(&message, data_type, &context).unwrap(), value);
        assert!(decode_value(data_type, &row[1..]).is_err());
        assert!(binary::decode(&message[1..], data_type, &context).is_err());
    }
}

#[test]
fn casts_reach_the_elements_of_arrays() {
    let context = ValueContext::detached();
    let (narrow, from) = parse("macaddr[]", "{08:00:2b:01:02:03,NULL}");
    let (wide, to) = parse("macaddr8[]", "{08:00:2b:ff:fe:01:02:03,NULL}");
    assert_eq!(cast(&narrow, from, to, false, &context).unwrap(), wide);
    assert_eq!(cast(&wide, to, from, false, &context).unwrap(), narrow);
    let (other, _) = parse("macaddr8[]", "{08:00:2b:01:02:03:04:05}");
    assert_eq!(cast(&other, to, from, false, &context).unwrap_err().state(), SqlState::NUMERIC_VALUE_OUT_OF_RANGE);
}

/// Text of any length that ignores case; its modifier is a maximum length. It borrows the identity of `macaddr`.
static WORD: ExtensionType = ExtensionType {
    info: TypeInfo { length: -1, ..MACADDR.info },
    order: Order {
        compare: |a, b| a.to_ascii_lowercase().cmp(&b.to_ascii_lowercase()),
        hash: |value, state| state.write(&value.to_ascii_lowercase()),
        put_key: |value, out| alluvium_storage::key::put_bytes(out, &value.to_ascii_lowercase()),
        key_is_exact: false,
        ..Order::BYTEWISE
    },
    modifier: Some(Modifier {
        input: super::ModifierInput::Numbers(|numbers| Ok(numbers[0])),
        output: |length| format!("({length})"),
        apply: |value, length, explicit| match value.split_at_checked(length as usize) {
            Some((_, [_, ..])) if !explicit => Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, "too long")),
            parts => Ok(parts.map_or(value, |(head, _)| head).to_vec()),
        },
    }),
    input: MACADDR.input,
    output: MACADDR.output,
    receive: MACADDR.receive,
    send: MACADDR.send,
    casts: &[],
    functions: &[],
};

#[test]
fn values_follow_the_order_and_the_modifier_of_their_type() {
    let word = |text: &str| WORD.datum(text.as_bytes());
    let hasher = RandomState::new();
    assert!(word("a") < word("B") && word("ab") == word("AB") && !word("ab").is_identical(&word("AB")));
    assert_eq!(hasher.hash_one(word("ab")), hasher.hash_one(word("AB")));
    assert_eq!(WORD.column_width(), ColumnWidth::Variable);
    let short = DataType::new(WORD.info.base).with_modifier(2);
    assert_eq!(apply_modifier(word("abc"), short, true).unwrap(), word("ab"));
    assert_eq!(apply_modifier(word("abc"), short, false).unwrap_err().state(), SqlState::STRING_DATA_RIGHT_TRUNCATION);
}
