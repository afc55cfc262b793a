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
        to_string(&value, data_type, &context).map(Some)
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
