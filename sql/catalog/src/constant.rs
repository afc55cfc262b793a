//! Constants as PostgreSQL shows them in definitions: a literal with its type, where it would be read as another one without.

use crate::types::{BaseType, DataType};

/// A default that is a constant, shown as a value of its column's type, or of the type that it is cast to. `None`: it is another
/// expression.
pub(super) fn definition(text: &str, column: DataType) -> Option<String> {
    let text = text.trim();
    if matches!(text.to_ascii_lowercase().as_str(), "true" | "false") && column.same_type(DataType::BOOL) {
        return Some(text.to_ascii_lowercase());
    }
    if let Some(digits) = text.strip_prefix('-')
        && let Some(data_type) = number_type(digits)
    {
        return Some(format!("'-{digits}'::{}", data_type.builtin_full_name()));
    }
    let end = literal_end(text)?;
    let (literal, cast) = text.split_at(end);
    let data_type = match cast.trim() {
        "" => column.bare(),
        cast => type_of_cast(cast.strip_prefix("::")?, column)?,
    };
    let value = &literal[1..literal.len() - 1];
    let bare = !data_type.array
        && match data_type.base {
            BaseType::Int4 => number_type(value).is_some(),
            BaseType::Numeric => value.contains('.') && number_type(value).is_some(),
            BaseType::Bool => matches!(value, "true" | "false"),
            _ => false,
        };
    Some(if bare { value.to_owned() } else { format!("{literal}::{}", data_type.builtin_full_name()) })
}

/// The type that a constant is cast to. One that users have made stands there by OID: it is shown only if it is the column's.
fn type_of_cast(name: &str, column: DataType) -> Option<DataType> {
    match super::type_references(name).next() {
        Some((reference, oid)) if oid == column.custom && (name.len() > reference.len()) == column.array => {
            Some(column)
        }
        Some(_) => None,
        None => DataType::from_name(name).ok().map(DataType::bare),
    }
}

/// Where the string literal that a text begins with ends.
fn literal_end(text: &str) -> Option<usize> {
    let mut quotes = text.strip_prefix('\'')?.match_indices('\'').map(|(at, _)| at + 1).peekable();
    while let Some(at) = quotes.next() {
        // Two quotes are one within the literal.
        if quotes.next_if_eq(&(at + 1)).is_none() {
            return Some(at + 1);
        }
    }
    None
}

/// The type of an unsigned number as it is written.
fn number_type(digits: &str) -> Option<DataType> {
    let plain = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match digits.split_once('.') {
        Some((whole, fraction)) => (plain(whole) && plain(fraction)).then_some(DataType::NUMERIC),
        None if !plain(digits) => None,
        None if digits.parse::<i32>().is_ok() => Some(DataType::INT4),
        None => Some(if digits.parse::<i64>().is_ok() { DataType::INT8 } else { DataType::NUMERIC }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each as PostgreSQL 15 shows it.
    #[test]
    fn constants_are_shown_as_postgres_shows_them() {
        let cases = [
            ("'nobody'", DataType::TEXT, Some("'nobody'::text")),
            ("'it''s'", DataType::VARCHAR.with_modifier(24), Some("'it''s'::character varying")),
            ("'n'", DataType::BPCHAR.with_modifier(5), Some("'n'::bpchar")),
            ("'{}'::JSONB", DataType::JSONB, Some("'{}'::jsonb")),
            ("'{}'", DataType::INT4.to_array(), Some("'{}'::integer[]")),
            ("'5'", DataType::INT4, Some("5")),
            ("'5'", DataType::INT8, Some("'5'::bigint")),
            ("'1.5'", DataType::NUMERIC, Some("1.5")),
            ("TRUE", DataType::BOOL, Some("true")),
            ("-1", DataType::INT4, Some("'-1'::integer")),
            ("-2.5", DataType::NUMERIC, Some("'-2.5'::numeric")),
            ("0", DataType::INT4, None),
            ("now()", DataType::TIMESTAMPTZ, None),
            ("'a' || 'b'", DataType::TEXT, None),
            ("nextval('16384'::regclass)", DataType::INT4, None),
        ];
        for (text, data_type, expected) in cases {
            assert_eq!(definition(text, data_type).as_deref(), expected, "{text}");
        }
    }
}
