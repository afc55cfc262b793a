//! The stored forms and the binary formats of vectors and queries.

use proptest::prelude::*;

use super::matching::matches;
use super::{Query, Vector, query, query_parser, vector};
use crate::functions::EvalContext;

/// The stored bytes are those of `docs/internals/formats.md`, and the messages those that PostgreSQL sends.
#[test]
fn values_keep_their_formats() {
    let stored = vector::parse("b ab:2A").unwrap();
    assert_eq!(stored, b"\x02\0\0\0\x06\0\0\0\x09\0\0\0\x02\0ab\x02\xc0\x01\0b");
    let mut message = Vec::new();
    vector::send(&stored, &mut message);
    assert_eq!(message, b"\0\0\0\x02ab\0\0\x01\xc0\x02b\0\0\0");
    assert_eq!(vector::receive(&message), Some(stored));
    assert_eq!(vector::receive(&message[..message.len() - 1]), None);

    let stored = query_parser::parse("a:*B <3> !b", &EvalContext::detached()).unwrap();
    assert_eq!(stored, b"a\x04\x01\0b\0\0\0\x01\x05\0\0\0\x03\0\x04");
    let mut message = Vec::new();
    query::send(&stored, &mut message);
    assert_eq!(message, b"\0\0\0\x04\x02\x04\0\x03\x02\x01\x01\0\0b\0\x01\x04\x01a\0");
    assert_eq!(query::receive(&message), Some(stored));
    assert_eq!(query::receive(&message[..message.len() - 1]), None);
}

proptest! {
    #[test]
    fn damaged_values_cause_no_panic(a in prop::collection::vec(0u8..6, 0..40), b in prop::collection::vec(0u8..6, 0..40)) {
        vector::format(&a, &mut String::new());
        query::format(&b, &mut String::new());
        let _ = (vector::sort_key(&a), query::sort_key(&b), matches(Query(&b), &Vector::new(&a)));
    }

    #[test]
    fn the_parser_takes_any_text(text in "[a1é./@:<>&;!#'\"~_ \\\\-]{0,30}") {
        prop_assert!(super::parser::Tokens::new(&text, crate::collation::TextSemantics::DEFAULT).all(|(_, token)| !token.is_empty()));
    }
}
