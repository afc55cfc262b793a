//! Client encodings. The server uses UTF-8 only, and converts single-byte encodings on input and output.
//! `encodings.txt` lists the characters in the upper half of each encoding that differ from Latin 1.

use std::borrow::Cow;
use std::sync::LazyLock;

use alluvium_base::error::{Result, SqlError, SqlState};
use hashbrown::HashMap;

use crate::Datum;

#[derive(Clone, Copy, Debug, Default)]
pub struct Encoding(Option<&'static Table>);

/// The characters of the bytes from 128 on.
#[derive(Debug)]
struct Table {
    name: &'static str,
    characters: [Option<char>; 128],
    bytes: HashMap<char, u8>,
}

static TABLES: LazyLock<Vec<Table>> = LazyLock::new(|| {
    let mut tables: Vec<Table> = Vec::new();
    for line in include_str!("encodings.txt").lines() {
        let mut words = line.split_ascii_whitespace();
        if !line.starts_with(' ') {
            let name = words.next().expect("a line begins with a name");
            let characters = std::array::from_fn(|at| char::from_u32(at as u32 + 128));
            tables.push(Table { name, characters, bytes: HashMap::new() });
        }
        let table = tables.last_mut().expect("the first line begins with a name");
        for (byte, character) in words.filter_map(|word| word.split_once('=')) {
            let byte = usize::from_str_radix(byte, 16).expect("a byte is hexadecimal");
            table.characters[byte - 128] = u32::from_str_radix(character, 16).ok().and_then(char::from_u32);
        }
    }
    for table in &mut tables {
        let pairs = (128..=255).zip(&table.characters).filter_map(|(byte, character)| Some(((*character)?, byte)));
        table.bytes = pairs.collect();
    }
    tables
});

/// Names are compared by their letters and digits only.
fn plain(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase()
}

/// PostgreSQL's encodings in the order of their numbers, including those that are not supported.
const NUMBERED: &str = "\
    SQL_ASCII EUC_JP EUC_CN EUC_KR EUC_TW EUC_JIS_2004 UTF8 MULE_INTERNAL LATIN1 LATIN2 LATIN3 LATIN4 LATIN5 \
    LATIN6 LATIN7 LATIN8 LATIN9 LATIN10 WIN1256 WIN1258 WIN866 WIN874 KOI8R WIN1251 WIN1252 ISO_8859_5 ISO_8859_6 \
    ISO_8859_7 ISO_8859_8 WIN1250 WIN1253 WIN1254 WIN1255 WIN1257 KOI8U SJIS BIG5 GBK UHC GB18030 JOHAB \
    SHIFT_JIS_2004";

/// The name of the encoding with PostgreSQL's number.
pub fn name_of(number: i32) -> Option<&'static str> {
    NUMBERED.split(' ').nth(usize::try_from(number).ok()?)
}

/// PostgreSQL's number of an encoding.
pub fn number_of(name: &str) -> Option<i32> {
    let name = plain(Encoding::find(name).map_or(name, |(_, proper)| proper));
    NUMBERED.split(' ').zip(0..).find(|(known, _)| plain(known) == name).map(|(_, number)| number)
}

impl Encoding {
    /// The encoding of a name as PostgreSQL knows it, and its proper name.
    pub fn find(name: &str) -> Option<(Self, &'static str)> {
        let plain_name = plain(name);
        let known = match plain_name.as_str() {
            "utf8" | "unicode" => return Some((Self(None), "UTF8")),
            // Bytes are taken as they come: those of the database.
            "sqlascii" => return Some((Self(None), "SQL_ASCII")),
            "iso88591" => "latin1",
            "iso88592" => "latin2",
            "iso88593" => "latin3",
            "iso88594" => "latin4",
            "iso88599" => "latin5",
            "iso885910" => "latin6",
            "iso885913" => "latin7",
            "iso885914" => "latin8",
            "iso885915" => "latin9",
            "iso885916" => "latin10",
            "koi8" => "koi8r",
            other => other,
        };
        let known = known.replace("windows", "win");
        TABLES.iter().find(|table| plain(table.name) == known).map(|table| (Self(Some(table)), table.name))
    }

    pub fn name(self) -> &'static str {
        self.0.map_or("UTF8", |table| table.name)
    }

    /// Whether text has to be converted.
    pub fn is_foreign(self) -> bool {
        self.0.is_some()
    }

    /// Converts client input to UTF-8; `None` if it is UTF-8 already.
    pub fn decode(self, bytes: &[u8]) -> Result<Option<String>> {
        let Some(table) = self.0 else { return Ok(None) };
        let mut text = String::with_capacity(bytes.len());
        for byte in bytes {
            let character = match byte.checked_sub(128) {
                None => Some(char::from(*byte)),
                Some(upper) => table.characters[usize::from(upper)],
            };
            text.push(character.ok_or_else(|| no_equivalent(&[*byte], table.name, "UTF8"))?);
        }
        Ok(Some(text))
    }

    /// Text as a client wants it.
    pub fn encode(self, text: &str) -> Result<Cow<'_, [u8]>> {
        let Some(table) = self.0.filter(|_| !text.is_ascii()) else { return Ok(Cow::Borrowed(text.as_bytes())) };
        let byte = |character: char| {
            let byte =
                u8::try_from(character).ok().filter(u8::is_ascii).or_else(|| table.bytes.get(&character).copied());
            byte.ok_or_else(|| no_equivalent(character.encode_utf8(&mut [0; 4]).as_bytes(), "UTF8", table.name))
        };
        text.chars().map(byte).collect::<Result<Vec<u8>>>().map(Cow::Owned)
    }

    /// Fails where [`Encoding::encode`] would for a text within the value.
    pub fn require(self, value: &Datum) -> Result<()> {
        match value {
            _ if !self.is_foreign() => Ok(()),
            Datum::Array(array) => array.elements.iter().try_for_each(|element| self.require(element)),
            Datum::Record(record) => record.values.iter().try_for_each(|field| self.require(field)),
            Datum::Jsonb(document) => {
                let mut text = String::new();
                crate::json::format(document.root(), &mut text)?;
                self.encode(&text).map(drop)
            }
            value => value.as_str().map_or(Ok(()), |text| self.encode(text).map(drop)),
        }
    }

    /// The same for messages, in which a question mark stands for what the client cannot read.
    pub fn encode_lossy(self, text: &str) -> Cow<'_, [u8]> {
        let Some(table) = self.0.filter(|_| !text.is_ascii()) else { return Cow::Borrowed(text.as_bytes()) };
        let byte = |character: char| match u8::try_from(character) {
            Ok(byte) if byte.is_ascii() => byte,
            _ => table.bytes.get(&character).copied().unwrap_or(b'?'),
        };
        Cow::Owned(text.chars().map(byte).collect())
    }
}

#[cold]
fn no_equivalent(bytes: &[u8], from: &str, to: &str) -> SqlError {
    let shown: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
    let shown = shown.join(" ");
    let message =
        format!("character with byte sequence {shown} in encoding \"{from}\" has no equivalent in encoding \"{to}\"");
    SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
}

#[cfg(test)]
mod tests {
    use super::Encoding;

    #[test]
    fn text_comes_back_as_it_went() {
        let find = |name| Encoding::find(name).map(|(encoding, _)| encoding).expect("it is known");
        for (name, text, bytes) in [
            ("windows-1252", "5 € naïve", b"5 \x80 na\xEFve".as_slice()),
            ("LATIN9", "5 €", b"5 \xA4"),
            ("iso-8859-1", "é\u{85}", b"\xE9\x85"),
            ("KOI8-R", "да", b"\xC4\xC1"),
        ] {
            assert_eq!(find(name).encode(text).as_deref(), Ok(bytes), "{name}");
            assert_eq!(find(name).decode(bytes).expect("it is text").as_deref(), Some(text), "{name}");
        }
        assert_eq!(find("latin1").encode("€").expect_err("not there").code(), "22P05");
        assert_eq!(find("win1252").decode(b"\x81").expect_err("not there").code(), "22P05");
        assert_eq!(&*find("latin1").encode_lossy("€ é"), b"? \xE9");
        assert!(Encoding::find("EUC_JP").is_none());
    }
}
