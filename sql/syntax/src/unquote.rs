//! The values of tokens: names, strings and numbers with their quotes, escapes and prefixes undone.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::ast::{Literal, Pos};
use crate::lexer::{Lexer, Quoting};
use crate::token::{Tk, Token};

/// Longest name, in bytes. Longer identifiers are cut.
pub(crate) const MAX_NAME_BYTES: usize = 63;

/// Longest hexadecimal, octal or binary integer. Converting one takes quadratic time.
const MAX_NON_DECIMAL_DIGITS: usize = 4096;

/// The name that a word or a quoted identifier stands for.
pub(crate) fn name(token: Token, source: &str) -> Result<String> {
    let mut name = whole_name(token, source)?;
    name.truncate(name.floor_char_boundary(MAX_NAME_BYTES));
    Ok(name)
}

/// The name that a word or a quoted identifier spells, before it is cut.
pub(crate) fn whole_name(token: Token, source: &str) -> Result<String> {
    match token.kind {
        Tk::QuotedName => string(token, source),
        _ => Ok(token.text(source).to_ascii_lowercase()),
    }
}

/// The value of a string or a quoted identifier.
pub(crate) fn string(token: Token, source: &str) -> Result<String> {
    let text = token.text(source);
    let value = match text.as_bytes()[0].to_ascii_lowercase() {
        b'$' => {
            let delimiter = text[1..].find('$').map_or(0, |tag| tag + 2);
            Ok(text[delimiter..text.len() - delimiter].to_owned())
        }
        b'e' => {
            let mut lexer = Lexer::new(text, 1);
            let mut bytes = Vec::with_capacity(text.len());
            parts(&mut lexer, Quoting::Backslash)
                .try_for_each(|part| backslash_escapes(part, &mut bytes))
                .and_then(|()| utf8(bytes))
        }
        b'u' => {
            let mut lexer = Lexer::new(text, 2);
            let value = standard(&mut lexer, text.as_bytes()[2]);
            unicode_escapes(&value, lexer.unicode_escape().unwrap_or('\\'))
        }
        quote => Ok(standard(&mut Lexer::new(text, 0), quote)),
    };
    value.map_err(|error| match error.state() {
        SqlState::CHARACTER_NOT_IN_REPERTOIRE => error,
        _ => Pos::new(token.start).mark(error, source),
    })
}

/// Converts a bit string token to input for the type `bit`: `B'01'` becomes `b01`, and `X'1F'` becomes `x1F`.
pub(crate) fn bits(text: &str) -> String {
    let mut value = text[..1].to_ascii_lowercase();
    value.extend(parts(&mut Lexer::new(text, 1), Quoting::Bits));
    value
}

/// The value of an integer or decimal token.
pub(crate) fn number(text: &str) -> Result<Literal> {
    if let Ok(integer) = text.parse() {
        return Ok(Literal::Integer(integer));
    }
    let digits = text.replace('_', "");
    let decimal = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => to_decimal(&digits[2..], 16)?,
        [b'0', b'o' | b'O', ..] => to_decimal(&digits[2..], 8)?,
        [b'0', b'b' | b'B', ..] => to_decimal(&digits[2..], 2)?,
        _ => digits,
    };
    Ok(decimal.parse().map_or(Literal::Numeric(decimal), Literal::Integer))
}

fn to_decimal(digits: &str, radix: u32) -> Result<String> {
    if digits.len() > MAX_NON_DECIMAL_DIGITS {
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format"));
    }
    // Least significant first.
    let mut decimal = vec![0u8];
    for mut carry in digits.chars().filter_map(|digit| digit.to_digit(radix)) {
        for digit in &mut decimal {
            carry += u32::from(*digit) * radix;
            *digit = (carry % 10) as u8;
            carry /= 10;
        }
        while carry > 0 {
            decimal.push((carry % 10) as u8);
            carry /= 10;
        }
    }
    Ok(decimal.iter().rev().map(|digit| char::from(b'0' + digit)).collect())
}

/// The text between each pair of quotes of a string that may continue on further lines.
fn parts<'s>(lexer: &mut Lexer<'s>, quoting: Quoting) -> impl Iterator<Item = &'s str> {
    let mut is_first = true;
    std::iter::from_fn(move || {
        (std::mem::take(&mut is_first) || lexer.continue_string()).then(|| lexer.quoted(quoting))?
    })
}

fn standard(lexer: &mut Lexer<'_>, quote: u8) -> String {
    let (double, single) = if quote == b'"' { ("\"\"", "\"") } else { ("''", "'") };
    let value: String = parts(lexer, Quoting::Standard).collect();
    if value.contains(char::from(quote)) { value.replace(double, single) } else { value }
}

fn backslash_escapes(mut rest: &str, bytes: &mut Vec<u8>) -> Result<()> {
    while let Some(at) = rest.find(['\\', '\'']) {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        // The lexer has seen to it that a character follows a backslash, and a quote follows a quote.
        rest = &rest[at + 1..];
        let character = match rest.as_bytes() {
            [b'0'..=b'7', ..] => {
                bytes.push(take_digits(&mut rest, 8, 3).0 as u8);
                continue;
            }
            [b'x', digit, ..] if digit.is_ascii_hexdigit() => {
                rest = &rest[1..];
                bytes.push(take_digits(&mut rest, 16, 2).0 as u8);
                continue;
            }
            [b'u' | b'U', ..] => code_point(&mut rest, '\\', backslash_code)?,
            _ => {
                let mut characters = rest.chars();
                let escaped = characters.next().unwrap_or('\\');
                rest = characters.as_str();
                match escaped {
                    'b' => '\x08',
                    'f' => '\x0c',
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                }
            }
        };
        bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    bytes.extend_from_slice(rest.as_bytes());
    Ok(())
}

fn unicode_escapes(mut rest: &str, escape: char) -> Result<String> {
    let mut value = String::with_capacity(rest.len());
    while let Some((before, after)) = rest.split_once(escape) {
        value.push_str(before);
        rest = after;
        if let Some(after) = rest.strip_prefix(escape) {
            value.push(escape);
            rest = after;
        } else {
            value.push(code_point(&mut rest, escape, unicode_code)?);
        }
    }
    Ok(value + rest)
}

/// Consumes up to `most` digits, and returns their value and their number.
fn take_digits(rest: &mut &str, radix: u32, most: usize) -> (u32, usize) {
    let digits = rest.chars().take(most).map_while(|digit| digit.to_digit(radix));
    let (value, count) = digits.fold((0, 0), |(value, count), digit| (value * radix + digit, count + 1));
    *rest = &rest[count..];
    (value, count)
}

fn take_hexadecimal(rest: &mut &str, length: usize) -> Option<u32> {
    let (value, count) = take_digits(rest, 16, length);
    (count == length).then_some(value)
}

/// Parses the Unicode escape `uXXXX` or `UXXXXXXXX`.
fn backslash_code(rest: &mut &str) -> Result<u32> {
    let length = if rest.starts_with('u') { 4 } else { 8 };
    *rest = rest.strip_prefix(['u', 'U']).ok_or_else(broken_pair)?;
    take_hexadecimal(rest, length).ok_or_else(|| {
        SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape")
            .with_hint("Unicode escapes must be \\uXXXX or \\UXXXXXXXX.")
    })
}

/// Parses the Unicode escape `XXXX` or `+XXXXXX`.
fn unicode_code(rest: &mut &str) -> Result<u32> {
    let length = if rest.starts_with('+') { 6 } else { 4 };
    *rest = rest.strip_prefix('+').unwrap_or(rest);
    take_hexadecimal(rest, length).ok_or_else(|| {
        SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape")
            .with_hint("Unicode escapes must be \\XXXX or \\+XXXXXX.")
    })
}

/// The character of one escape, or of two that are a surrogate pair.
fn code_point(rest: &mut &str, escape: char, take_code: fn(&mut &str) -> Result<u32>) -> Result<char> {
    let code = match take_code(rest)? {
        high @ 0xD800..=0xDBFF => {
            *rest = rest.strip_prefix(escape).ok_or_else(broken_pair)?;
            let low @ 0xDC00..=0xDFFF = take_code(rest)? else { return Err(broken_pair()) };
            0x10000 + ((high & 0x3FF) << 10 | low & 0x3FF)
        }
        0xDC00..=0xDFFF => return Err(broken_pair()),
        code => code,
    };
    char::from_u32(code)
        .filter(|&character| character != '\0')
        .ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape value"))
}

fn broken_pair() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode surrogate pair")
}

/// Converts the bytes to a string. Fails if octal or hexadecimal escapes have made them invalid.
fn utf8(bytes: Vec<u8>) -> Result<String> {
    let invalid = |rest: &[u8]| {
        let length = match rest[0].leading_ones() {
            length @ 2..=4 => length as usize,
            _ => 1,
        };
        let shown: Vec<_> = rest.iter().take(length).map(|byte| format!("{byte:#04x}")).collect();
        let message = format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" "));
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    };
    if bytes.contains(&0) {
        return Err(invalid(&[0]));
    }
    String::from_utf8(bytes).map_err(|error| invalid(&error.as_bytes()[error.utf8_error().valid_up_to()..]))
}
