//! Client encodings. The server uses UTF-8 only, and converts text on input and output. A character without an equivalent is an error.
//! `single_byte.txt` lists the characters in the upper half of each single-byte encoding that differ from Latin 1.

mod multibyte;

use std::borrow::Cow;
use std::sync::LazyLock;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision;
use hashbrown::HashMap;

use self::multibyte::Multibyte;

/// A client encoding. The default is UTF-8.
#[derive(Clone, Copy, Debug, Default)]
pub struct Encoding(Option<&'static Table>);

#[derive(Debug)]
struct Table {
    name: &'static str,
    mapping: Mapping,
}

#[derive(Debug)]
enum Mapping {
    /// The characters of the bytes from 128 on, and the reverse.
    SingleByte(Vec<Option<char>>, HashMap<char, u8>),
    Multibyte(&'static Multibyte),
    /// An encoding without a conversion table. Non-ASCII characters are rejected with 0A000.
    Ascii,
}

static TABLES: LazyLock<Vec<Table>> = LazyLock::new(|| {
    let mut listed: Vec<(&str, Vec<Option<char>>)> = Vec::new();
    for line in include_str!("single_byte.txt").lines() {
        let mut words = line.split_ascii_whitespace();
        if !line.starts_with(' ') {
            listed.push((words.next().expect("a line begins with a name"), (128..256).map(char::from_u32).collect()));
        }
        let (_, characters) = listed.last_mut().expect("the first line begins with a name");
        for (byte, character) in words.filter_map(|word| word.split_once('=')) {
            let byte = usize::from_str_radix(byte, 16).expect("a byte is hexadecimal");
            characters[byte - 128] = u32::from_str_radix(character, 16).ok().and_then(char::from_u32);
        }
    }
    let single_byte = listed.into_iter().map(|(name, characters)| {
        let bytes = (128..=255).zip(&characters).filter_map(|(byte, character)| Some(((*character)?, byte))).collect();
        Table { name, mapping: Mapping::SingleByte(characters, bytes) }
    });
    let others = multibyte::ALL.iter().map(|of| Table { name: of.name, mapping: Mapping::Multibyte(of) });
    let unmapped = ["EUC_TW", "EUC_JIS_2004", "SHIFT_JIS_2004", "JOHAB"];
    single_byte.chain(others).chain(unmapped.map(|name| Table { name, mapping: Mapping::Ascii })).collect()
});

/// The bytes between two checks for an interrupt.
const POLL_BYTES: usize = 1 << 16;

impl Table {
    /// Decodes the first character of `bytes`, which must not be empty, and returns it with its length. Returns `None`
    /// if the character is incomplete.
    fn first_character(&self, bytes: &[u8]) -> Result<Option<(char, usize)>> {
        let (character, length) = match (bytes[0], &self.mapping) {
            (0, _) => return Err(invalid_bytes(&[0], self.name)),
            (byte @ ..128, _) => (Some(char::from(byte)), 1),
            (_, Mapping::Ascii) => return Err(beyond_ascii(self.name)),
            (byte, Mapping::SingleByte(characters, _)) => (characters[usize::from(byte - 128)], 1),
            (_, Mapping::Multibyte(of)) => match bytes.get(..of.length(bytes)) {
                None => return Ok(None),
                Some(own) if of.is_well_formed(own) => (of.character(own), own.len()),
                Some(own) => return Err(invalid_bytes(own, self.name)),
            },
        };
        Ok(Some((character.ok_or_else(|| no_equivalent(&bytes[..length], self.name, "UTF8"))?, length)))
    }

    /// Appends the bytes of a character. Returns false if it has none.
    fn put(&self, character: char, out: &mut Vec<u8>) -> bool {
        let byte = match &self.mapping {
            _ if character.is_ascii() => Some(character as u8),
            Mapping::SingleByte(_, bytes) => bytes.get(&character).copied(),
            Mapping::Multibyte(of) => return of.put(character, out),
            Mapping::Ascii => None,
        };
        out.extend(byte);
        byte.is_some()
    }
}

/// Normalizes an encoding name. Names are compared by their letters and digits only.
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
    /// Looks up an encoding by a name that PostgreSQL accepts. Returns the encoding and its canonical name.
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
            "shiftjis" | "mskanji" | "win932" | "windows932" => "sjis",
            "win936" | "windows936" => "gbk",
            "win949" | "windows949" => "uhc",
            "win950" | "windows950" => "big5",
            other => other,
        };
        let known = known.replace("windows", "win");
        TABLES.iter().find(|table| plain(table.name) == known).map(|table| (Self(Some(table)), table.name))
    }

    /// The error for a name that [`Encoding::find`] does not know: 0A000 if PostgreSQL has it, and otherwise `unknown`.
    pub fn refusal(name: &str, unknown: SqlError) -> SqlError {
        number_of(name).and_then(name_of).map_or(unknown, |name| SqlError::unsupported(format!("the encoding {name}")))
    }

    pub fn name(self) -> &'static str {
        self.0.map_or("UTF8", |table| table.name)
    }

    /// Whether text has to be converted.
    pub fn is_foreign(self) -> bool {
        self.0.is_some()
    }

    /// Converts client input to UTF-8. Returns `None` if it is UTF-8 already. Fails with 22021 for malformed bytes,
    /// 22P05 for those without an equivalent.
    pub fn decode(self, bytes: &[u8]) -> Result<Option<String>> {
        let Some(table) = self.0 else { return Ok(None) };
        let mut text = String::with_capacity(bytes.len());
        match &bytes[self.decode_part(bytes, &mut text)?..] {
            [] => Ok(Some(text)),
            rest => Err(invalid_bytes(rest, table.name)),
        }
    }

    /// Decodes the complete characters at the start of `bytes` into `text`, and returns the number of bytes consumed.
    /// After an error, `text` has the characters before the error. Panics unless the encoding [is
    /// foreign](Encoding::is_foreign).
    pub fn decode_part(self, bytes: &[u8], text: &mut String) -> Result<usize> {
        let table = self.0.expect("UTF-8 is not converted");
        let mut at = 0;
        while at < bytes.len()
            && let Some((character, length)) = table.first_character(&bytes[at..])?
        {
            text.push(character);
            at += length;
            if at % POLL_BYTES < length {
                supervision::poll()?;
            }
        }
        Ok(at)
    }

    /// Converts text for a client. Fails with 22P05 for a character without an equivalent.
    #[inline]
    pub fn encode(self, text: &str) -> Result<Cow<'_, [u8]>> {
        match self.0.filter(|_| !text.is_ascii()) {
            None => Ok(Cow::Borrowed(text.as_bytes())),
            Some(table) => encode_in(table, text).map(Cow::Owned),
        }
    }

    /// Converts text for a client, in messages that must not fail, such as errors. A question mark stands for a
    /// character without an equivalent.
    pub fn encode_lossy(self, text: &str) -> Cow<'_, [u8]> {
        let Some(table) = self.0.filter(|_| !text.is_ascii()) else { return Cow::Borrowed(text.as_bytes()) };
        let mut out = Vec::with_capacity(text.len());
        for character in text.chars() {
            if !table.put(character, &mut out) {
                out.push(b'?');
            }
        }
        Cow::Owned(out)
    }
}

fn encode_in(table: &Table, text: &str) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    for (number, character) in (1usize..).zip(text.chars()) {
        if !table.put(character, &mut out) {
            return Err(match table.mapping {
                Mapping::Ascii => beyond_ascii(table.name),
                _ => no_equivalent(character.encode_utf8(&mut [0; 4]).as_bytes(), "UTF8", table.name),
            });
        }
        if number % POLL_BYTES == 0 {
            supervision::poll()?;
        }
    }
    Ok(out)
}

fn shown(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(" ")
}

#[cold]
fn beyond_ascii(encoding: &str) -> SqlError {
    SqlError::unsupported(format!("a character beyond ASCII in the encoding {encoding}"))
}

#[cold]
fn invalid_bytes(bytes: &[u8], encoding: &str) -> SqlError {
    let message = format!("invalid byte sequence for encoding \"{encoding}\": {}", shown(bytes));
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
}

#[cold]
fn no_equivalent(bytes: &[u8], from: &str, to: &str) -> SqlError {
    let shown = shown(bytes);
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
            ("Shift_JIS", "表ｱa", b"\x95\x5C\xB1a"),
            ("GB18030", "中\u{80}\u{10FFFF}", b"\xD6\xD0\x81\x30\x81\x30\xE3\x32\x9A\x35"),
        ] {
            assert_eq!(find(name).encode(text).as_deref(), Ok(bytes), "{name}");
            assert_eq!(find(name).decode(bytes).expect("it is text").as_deref(), Some(text), "{name}");
        }
        assert_eq!(find("latin1").encode("€").expect_err("not there").code(), "22P05");
        assert_eq!(find("win1252").decode(b"\x81").expect_err("not there").code(), "22P05");
        assert_eq!(&*find("latin1").encode_lossy("€ é"), b"? \xE9");
        assert!(Encoding::find("MULE_INTERNAL").is_none());
    }
}
