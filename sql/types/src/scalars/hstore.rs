//! hstore: keys with texts or NULL, as text (`"a"=>"1", "b"=>NULL`) and in the binary wire format. In memory and on disk it is a
//! jsonb object of strings and nulls, whose keys have the same order.

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Buf;

use crate::json::{Draft, JsonObject, JsonRef, Jsonb};

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

/// Parses an `hstore` from text.
pub fn parse(text: &str) -> Result<Jsonb> {
    let mut reader = Reader { text, rest: text.trim_start_matches(is_space) };
    let mut pairs = Vec::new();
    while !reader.rest.is_empty() {
        alluvium_base::supervision::poll()?;
        // An unquoted value may begin with its delimiter, but an unquoted key may not.
        if reader.rest.starts_with('=') {
            return Err(reader.invalid());
        }
        let (key, _) = reader.word('=')?;
        reader.take("=>")?;
        let value = match reader.word(',')? {
            (value, false) if value.eq_ignore_ascii_case("null") => Draft::Null,
            (value, _) => Draft::String(value.into()),
        };
        pairs.push((key.into(), value));
        if !reader.rest.is_empty() {
            reader.take(",")?;
        }
    }
    Draft::Object(pairs).build()
}

impl Reader<'_> {
    #[cold]
    fn invalid(&self) -> SqlError {
        let message = match self.rest.chars().next() {
            Some(next) => {
                let position = self.text.len() - self.rest.len();
                format!("syntax error in hstore, near \"{next}\" at position {position}")
            }
            None => "syntax error in hstore: unexpected end of string".to_owned(),
        };
        SqlError::new(SqlState::SYNTAX_ERROR, message)
    }

    fn take(&mut self, token: &str) -> Result<()> {
        for expected in token.chars() {
            self.rest = self.rest.strip_prefix(expected).ok_or_else(|| self.invalid())?;
        }
        self.rest = self.rest.trim_start_matches(is_space);
        Ok(())
    }

    /// A key or value, and whether it is quoted. Without quotes it ends before white space or the `delimiter`.
    fn word(&mut self, delimiter: char) -> Result<(String, bool)> {
        let quoted = self.rest.starts_with('"');
        let mut word = String::new();
        let mut characters = self.rest.char_indices().skip(usize::from(quoted));
        let end = loop {
            match characters.next() {
                Some((_, '\\')) => match characters.next() {
                    Some((_, escaped)) => word.push(escaped),
                    None => break None,
                },
                Some((at, '"')) if quoted => break Some(at + 1),
                Some((at, next)) if !quoted && at > 0 && (is_space(next) || next == delimiter) => break Some(at),
                Some((_, next)) => word.push(next),
                None if quoted || word.is_empty() => break None,
                None => break Some(self.rest.len()),
            }
        };
        let Some(end) = end else {
            self.rest = "";
            return Err(self.invalid());
        };
        self.rest = self.rest[end..].trim_start_matches(is_space);
        Ok((word, quoted))
    }
}

/// Whether a character is white space. Spaces outside ASCII are parts of keys and values.
fn is_space(character: char) -> bool {
    character.is_ascii_whitespace() || character == '\x0b'
}

/// Returns the key-value pairs of an `hstore`.
pub fn pairs(value: JsonRef<'_>) -> impl Iterator<Item = (&str, Option<&str>)> {
    value.as_object().unwrap_or_default().iter().map(|(key, value)| (key, value.as_str()))
}

/// Appends an `hstore` as text.
pub fn format(value: JsonRef<'_>, out: &mut String) -> Result<()> {
    let put = |text: &str, out: &mut String| -> Result<()> {
        let _reserved = alluvium_base::memory::grow_escaped(out, text.as_bytes(), |byte| {
            1 + usize::from(matches!(byte, b'"' | b'\\'))
        })?;
        out.push('"');
        for character in text.chars() {
            if matches!(character, '"' | '\\') {
                out.push('\\');
            }
            out.push(character);
        }
        out.push('"');
        Ok(())
    };
    for (at, (key, value)) in pairs(value).enumerate() {
        if at > 0 {
            out.push_str(", ");
        }
        put(key, out)?;
        out.push_str("=>");
        match value {
            Some(value) => put(value, out)?,
            None => out.push_str("NULL"),
        }
    }
    Ok(())
}

/// Appends an `hstore` in binary: the number of pairs, then each text with its length, -1 for NULL.
pub fn encode(value: JsonRef<'_>, out: &mut Vec<u8>) {
    let count = value.as_object().map_or(0, JsonObject::len) as i32;
    out.extend_from_slice(&count.to_be_bytes());
    for text in pairs(value).flat_map(|(key, value)| [Some(key), value]) {
        let length = text.map_or(-1, |text| text.len() as i32);
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(text.unwrap_or_default().as_bytes());
    }
}

/// Reads what [`encode`] writes; `None` if it is malformed.
pub fn decode(bytes: &[u8]) -> Option<Draft<'_>> {
    let mut rest = bytes;
    let count = rest.try_get_i32().ok()?;
    let mut text = || {
        let Ok(length) = usize::try_from(rest.try_get_i32().ok()?) else { return Some(Draft::Null) };
        let text = rest.split_off(..length)?;
        Some(Draft::String(std::str::from_utf8(text).ok().filter(|text| !text.contains('\0'))?.into()))
    };
    let mut pairs = Vec::new();
    for _ in 0..count {
        let Draft::String(key) = text()? else { return None };
        pairs.push((key, text()?));
    }
    Some(Draft::Object(pairs))
}
