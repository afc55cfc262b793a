//! hstore: keys with texts or NULL, as text (`"a"=>"1", "b"=>NULL`) and in the binary wire format. In memory and on disk it is a
//! jsonb object of strings and nulls, whose keys have the same order.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::json::{Draft, JsonObject, JsonRef, Jsonb};

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

/// Reads a value.
pub fn parse(text: &str) -> Result<Jsonb> {
    let mut reader = Reader { text, rest: text.trim_start() };
    let mut pairs = Vec::new();
    while !reader.rest.is_empty() {
        alluvium_base::supervision::poll()?;
        let (key, _) = reader.word()?;
        reader.take("=>")?;
        let value = match reader.word()? {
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
        self.rest = self.rest.strip_prefix(token).ok_or_else(|| self.invalid())?.trim_start();
        Ok(())
    }

    /// A key or value, and whether it is quoted.
    fn word(&mut self) -> Result<(String, bool)> {
        let quoted = self.rest.starts_with('"');
        let (mut word, mut characters) = (String::new(), self.rest.char_indices());
        if quoted {
            characters.next();
        }
        let end = loop {
            match characters.next() {
                Some((_, '\\')) => word.push(characters.next().ok_or_else(|| self.invalid())?.1),
                Some((at, '"')) if quoted => break at + 1,
                Some((at, character))
                    if !quoted && (character.is_ascii_whitespace() || matches!(character, ',' | '=')) =>
                {
                    break at;
                }
                Some((_, character)) => word.push(character),
                None if quoted => {
                    self.rest = "";
                    return Err(self.invalid());
                }
                None => break self.rest.len(),
            }
        };
        if !quoted && end == 0 {
            return Err(self.invalid());
        }
        self.rest = self.rest[end..].trim_start();
        Ok((word, quoted))
    }
}

/// The pairs of a value.
pub fn pairs(value: JsonRef<'_>) -> impl Iterator<Item = (&str, Option<&str>)> {
    value.as_object().unwrap_or_default().iter().map(|(key, value)| (key, value.as_str()))
}

/// Appends a value as text.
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

/// Appends a value in binary: the number of pairs, then each text with its length, -1 for NULL.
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
    let (count, mut rest) = bytes.split_first_chunk::<4>()?;
    let mut text = || {
        let (length, behind) = rest.split_first_chunk::<4>()?;
        let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
            rest = behind;
            return Some(Draft::Null);
        };
        let (text, behind) = behind.split_at_checked(length)?;
        rest = behind;
        Some(Draft::String(std::str::from_utf8(text).ok().filter(|text| !text.contains('\0'))?.into()))
    };
    let mut pairs = Vec::new();
    for _ in 0..i32::from_be_bytes(*count) {
        let Draft::String(key) = text()? else { return None };
        pairs.push((key, text()?));
    }
    Some(Draft::Object(pairs))
}
