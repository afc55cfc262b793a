//! The stored forms and the bounds of sizes. `sql/tests/sessions/types/geometry.slt` has the answers of functions and operators.

use alluvium_base::error::SqlState;

use super::circle::Circle;
use super::point::Point;
use crate::codec::{decode_value, encode_value};
use crate::functions::EvalContext;
use crate::{DataType, binary, text};

fn doubles(head: &[u8], numbers: &[f64]) -> Vec<u8> {
    head.iter().copied().chain(numbers.iter().flat_map(|number| number.to_be_bytes())).collect()
}

/// The expected bytes are those of `docs/internals/formats.md`, and what PostgreSQL sends.
#[test]
fn shapes_keep_their_formats() {
    let context = EvalContext::detached();
    let cases = [
        ("point", "(1,-2.5)", doubles(&[], &[1.0, -2.5])),
        ("lseg", "[(1,2),(3,4)]", doubles(&[], &[1.0, 2.0, 3.0, 4.0])),
        ("line", "{1,2,3}", doubles(&[], &[1.0, 2.0, 3.0])),
        ("box", "(3,4),(1,2)", doubles(&[], &[3.0, 4.0, 1.0, 2.0])),
        ("path", "[(1,2),(3,4)]", doubles(&[0, 0, 0, 0, 2], &[1.0, 2.0, 3.0, 4.0])),
        ("path", "((1,2))", doubles(&[1, 0, 0, 0, 1], &[1.0, 2.0])),
        ("polygon", "((1,2),(3,4))", doubles(&[0, 0, 0, 2], &[1.0, 2.0, 3.0, 4.0])),
        ("circle", "<(1,2),3>", doubles(&[], &[1.0, 2.0, 3.0])),
    ];
    for (name, literal, bytes) in cases {
        let data_type = DataType::from_name(name).unwrap();
        let value = text::parse(literal, data_type, &context).unwrap();
        assert_eq!(text::to_string(&value, data_type, &context).unwrap(), literal);
        let mut row = Vec::new();
        let mut message = Vec::new();
        encode_value(&value, &mut row);
        binary::encode(&value, data_type, &context, &mut message).unwrap();
        assert_eq!((&row, &message), (&bytes, &bytes), "{literal}");
        assert_eq!(decode_value(data_type, &row).unwrap(), value);
        assert_eq!(binary::decode(&message, data_type, &context).unwrap(), value);
        for length in 0..bytes.len() {
            assert!(binary::decode(&bytes[..length], data_type, &context).is_err(), "{literal} cut to {length}");
        }
    }
}

#[test]
fn binary_input_is_validated() {
    let context = EvalContext::detached();
    let received = |name: &str, message: Vec<u8>| {
        let data_type = DataType::from_name(name).unwrap();
        text::to_string(&binary::decode(&message, data_type, &context).ok()?, data_type, &context).ok()
    };
    assert_eq!(received("box", doubles(&[], &[1.0, 4.0, 3.0, 2.0])).unwrap(), "(3,4),(1,2)");
    assert_eq!(received("line", doubles(&[], &[0.0, 0.0, 1.0])), None);
    assert_eq!(received("circle", doubles(&[], &[0.0, 0.0, -1.0])), None);
    assert_eq!(received("polygon", vec![0; 4]), None);
    assert_eq!(received("polygon", doubles(&[255; 4], &[1.0, 2.0])), None);
}

#[test]
fn a_polygon_is_no_larger_than_a_value_may_be() {
    let circle = Circle { center: Point { x: 0.0, y: 0.0 }, radius: 1.0 };
    for vertices in [100_000_000, i32::MAX] {
        assert_eq!(circle.polygon(vertices).err().unwrap().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
    }
}
