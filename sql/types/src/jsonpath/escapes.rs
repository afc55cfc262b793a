//! Backslash escapes in the strings and keys of a path.

use alluvium_base::error::{Result, SqlError, SqlState};

/// Reads escapes and the characters that `belongs` accepts. Returns their text and the rest of the input.
pub(super) fn unescaped(mut rest: &str, belongs: fn(char) -> bool) -> Result<(String, &str)> {
    let mut out = String::new();
    while let Some(next) = rest.chars().next().filter(|next| *next == '\\' || belongs(*next)) {
        rest = &rest[next.len_utf8()..];
        out.push(if next == '\\' { character(&mut rest)? } else { next });
    }
    Ok((out, rest))
}

/// Consumes the escape after a backslash, and a second one if the two are a surrogate pair.
fn character(rest: &mut &str) -> Result<char> {
    let unpaired = |detail: &str| {
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type jsonpath")
            .with_detail(detail)
    };
    let mut code = code_point(rest)?;
    if (0xD800..0xDC00).contains(&code) && rest.starts_with("\\u") {
        *rest = &rest[1..];
        match code_point(rest)? {
            0xD800..0xDC00 => return Err(unpaired("Unicode high surrogate must not follow a high surrogate.")),
            low @ 0xDC00..0xE000 => code = 0x1_0000 + ((code - 0xD800) << 10) + (low - 0xDC00),
            _ => {}
        }
    }
    match code {
        0 => Err(SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
            .with_detail("\\u0000 cannot be converted to text.")),
        0xD800..0xE000 => Err(unpaired("Unicode low surrogate must follow a high surrogate.")),
        _ => char::from_u32(code).ok_or_else(invalid),
    }
}

fn invalid() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape sequence of jsonpath input")
}

/// Consumes the escape after a backslash, and returns its number.
fn code_point(rest: &mut &str) -> Result<u32> {
    let unfinished = || SqlError::new(SqlState::SYNTAX_ERROR, "unexpected end after backslash of jsonpath input");
    let letter = rest.chars().next().ok_or_else(unfinished)?;
    *rest = &rest[letter.len_utf8()..];
    let split = match letter {
        'b' => return Ok(0x08),
        'f' => return Ok(0x0C),
        'n' => return Ok(0x0A),
        'r' => return Ok(0x0D),
        't' => return Ok(0x09),
        'v' => return Ok(0x0B),
        'x' => rest.split_at_checked(2),
        'u' if rest.starts_with('{') => rest[1..].split_once('}'),
        'u' => rest.split_at_checked(4),
        other => return Ok(other.into()),
    };
    let (digits, after) =
        split.filter(|(digits, _)| digits.len() <= 6 && !digits.starts_with('+')).ok_or_else(invalid)?;
    *rest = after;
    u32::from_str_radix(digits, 16).map_err(|_| invalid())
}
