//! The multibyte client encodings. `encoding_rs` has the tables of the WHATWG Encoding Standard, and `multibyte.txt` lists where
//! PostgreSQL's differ. A *code* is the bytes of a character, read as a big-endian number. The words of that file are hexadecimal:
//!
//! | word | meaning |
//! |---|---|
//! | `-CODES` | these codes have no character |
//! | `CODES=CHARACTER` | these codes have consecutive characters |
//! | `<CODES` | these codes are read, but their characters are written with other codes |
//! | `CODE>CHARACTER` | this character is written with a code that is read as another |
//!
//! PostgreSQL also maps a few characters to ASCII, to a byte that it cannot read again, or to U+FFFD. Those are refused here.

use std::ops::RangeInclusive;
use std::sync::OnceLock;

use hashbrown::HashMap;

/// The rules for the length and the bytes of a character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Euc,
    EucJp,
    ShiftJis,
    /// Two bytes, of which the second may be ASCII.
    Double,
    Gb18030,
}

/// A multibyte encoding. Its maps are built on first use.
#[derive(Debug)]
pub(super) struct Multibyte {
    pub name: &'static str,
    form: Form,
    base: &'static encoding_rs::Encoding,
    maps: OnceLock<Maps>,
}

#[derive(Debug)]
struct Maps {
    characters: HashMap<u32, char>,
    codes: HashMap<char, u32>,
}

pub(super) static ALL: [Multibyte; 8] = [
    Multibyte::new("EUC_JP", Form::EucJp, &encoding_rs::EUC_JP_INIT),
    Multibyte::new("EUC_CN", Form::Euc, &encoding_rs::GBK_INIT),
    Multibyte::new("EUC_KR", Form::Euc, &encoding_rs::EUC_KR_INIT),
    Multibyte::new("SJIS", Form::ShiftJis, &encoding_rs::SHIFT_JIS_INIT),
    Multibyte::new("BIG5", Form::Double, &encoding_rs::BIG5_INIT),
    Multibyte::new("GBK", Form::Double, &encoding_rs::GBK_INIT),
    Multibyte::new("UHC", Form::Double, &encoding_rs::EUC_KR_INIT),
    Multibyte::new("GB18030", Form::Gb18030, &encoding_rs::GB18030_INIT),
];

/// The first character beyond the Basic Multilingual Plane. From here on GB18030 numbers the characters in order.
const FIRST_SUPPLEMENTARY: u32 = 0x1_0000;
/// The position of the first supplementary character among the four-byte codes of GB18030.
const FIRST_SUPPLEMENTARY_POSITION: u32 = 189_000;
/// The number of four-byte GB18030 codes that hold the rest of the Basic Multilingual Plane. They have the lowest
/// positions.
const BASIC_POSITIONS: u32 = 39_420;

/// Returns the four-byte GB18030 code at a position.
fn four_byte_code(position: u32) -> u32 {
    let digits = [position / 12_600, position / 1260 % 10, position / 10 % 126, position % 10];
    0x8130_8130 + digits.into_iter().fold(0, |code, digit| code << 8 | digit)
}

fn with_bytes<T>(code: u32, read: impl FnOnce(&[u8]) -> T) -> T {
    read(&code.to_be_bytes()[code.leading_zeros() as usize / 8..])
}

impl Multibyte {
    const fn new(name: &'static str, form: Form, base: &'static encoding_rs::Encoding) -> Self {
        Self { name, form, base, maps: OnceLock::new() }
    }

    /// Returns the length of the first character of `bytes`, which must not be ASCII. The result may exceed the length
    /// of `bytes`.
    pub fn length(&self, bytes: &[u8]) -> usize {
        match (self.form, bytes) {
            (Form::EucJp, [0x8F, ..]) => 3,
            (Form::ShiftJis, [0xA1..=0xDF, ..]) => 1,
            (Form::Gb18030, [_, b'0'..=b'9', ..]) => 4,
            _ => 2,
        }
    }

    /// Whether the bytes have the form of one character.
    pub fn is_well_formed(&self, bytes: &[u8]) -> bool {
        matches!(
            (self.form, bytes),
            (Form::Euc | Form::EucJp, [0xA1..=0xFE, 0xA1..=0xFE])
                | (Form::EucJp, [0x8E, 0xA1..=0xDF] | [0x8F, 0xA1..=0xFE, 0xA1..=0xFE])
                | (Form::ShiftJis, [0xA1..=0xDF] | [0x81..=0x9F | 0xE0..=0xFC, 0x40..=0x7E | 0x80..=0xFC])
                | (Form::Double, [0x80..=0xFF, 1..=0xFF])
                | (Form::Gb18030, [0x81..=0xFE, 0x40..=0x7E | 0x80..=0xFE])
                | (Form::Gb18030, [0x81..=0xFE, b'0'..=b'9', 0x81..=0xFE, b'0'..=b'9'])
        )
    }

    /// The character of well-formed bytes.
    pub fn character(&self, bytes: &[u8]) -> Option<char> {
        if let [0x90..=0xFF, _, _, _] = bytes {
            return self.base_character(bytes);
        }
        self.maps().characters.get(&bytes.iter().fold(0u32, |code, byte| code << 8 | u32::from(*byte))).copied()
    }

    /// Appends the bytes of a character that is not ASCII. Returns false if it has none.
    pub fn put(&self, character: char, out: &mut Vec<u8>) -> bool {
        let code = match u32::from(character).checked_sub(FIRST_SUPPLEMENTARY) {
            Some(beyond) if self.form == Form::Gb18030 => Some(four_byte_code(FIRST_SUPPLEMENTARY_POSITION + beyond)),
            _ => self.maps().codes.get(&character).copied(),
        };
        code.map(|code| with_bytes(code, |bytes| out.extend_from_slice(bytes))).is_some()
    }

    fn base_character(&self, bytes: &[u8]) -> Option<char> {
        self.base.decode_without_bom_handling_and_without_replacement(bytes)?.parse().ok()
    }

    fn maps(&self) -> &Maps {
        self.maps.get_or_init(|| self.build_maps())
    }

    fn build_maps(&self) -> Maps {
        let three_bytes = (0x8F_A1A1..=0x8F_FEFE).take_while(|_| self.form == Form::EucJp);
        let four_bytes = (0..BASIC_POSITIONS).take_while(|_| self.form == Form::Gb18030).map(four_byte_code);
        let known = |code: u32| {
            let read = |bytes: &[u8]| self.is_well_formed(bytes).then(|| self.base_character(bytes)).flatten();
            Some((code, with_bytes(code, read)?))
        };
        let all = (0x80..=0xFF).chain(0x8000..=0xFFFF).chain(three_bytes).chain(four_bytes);
        let mut characters: HashMap<u32, char> = all.filter_map(known).collect();
        let mut codes = HashMap::new();
        let mut only_read = Vec::new();
        for word in self.differences() {
            if let Some(range) = word.strip_prefix('-') {
                let refused = range_of(range);
                characters.retain(|code, _| !refused.contains(code));
            } else if let Some(range) = word.strip_prefix('<') {
                only_read.push(range_of(range));
            } else if let Some((code, character)) = word.split_once('>') {
                codes.insert(character_of(number_of(character)), number_of(code));
            } else {
                let (range, first) = word.split_once('=').expect("a word has one of four forms");
                characters.extend(range_of(range).zip((number_of(first)..).map(character_of)));
            }
        }
        let written = characters.iter().filter(|(code, _)| !only_read.iter().any(|range| range.contains(*code)));
        codes.extend(written.map(|(code, character)| (*character, *code)));
        Maps { characters, codes }
    }

    /// Returns the entries for this encoding in `multibyte.txt`.
    fn differences(&self) -> impl Iterator<Item = &'static str> {
        let words = include_str!("multibyte.txt").split_ascii_whitespace().skip_while(|word| *word != self.name);
        words.skip(1).take_while(|word| !word.starts_with(|first: char| first.is_ascii_uppercase()))
    }
}

fn number_of(digits: &str) -> u32 {
    u32::from_str_radix(digits, 16).expect("a number is hexadecimal")
}

fn character_of(number: u32) -> char {
    char::from_u32(number).expect("the file has only characters")
}

fn range_of(text: &str) -> RangeInclusive<u32> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    number_of(first)..=number_of(last)
}

#[cfg(test)]
mod tests {
    use super::ALL;

    fn digest(pairs: impl Iterator<Item = (u32, u32)>) -> (usize, u32) {
        let mut pairs: Vec<_> = pairs.collect();
        pairs.sort_unstable();
        let bytes: Vec<u8> = pairs.iter().flat_map(|(from, to)| [*from, *to]).flat_map(u32::to_be_bytes).collect();
        (pairs.len(), crc32fast::hash(&bytes))
    }

    /// The digests are those of PostgreSQL 15's `convert_from` for every code and `convert_to` for every character of the Basic
    /// Multilingual Plane, without the mappings that the module refuses.
    #[test]
    fn the_maps_are_those_of_postgresql() {
        let expected = [
            ("EUC_JP", (13_197, 0xb066_da6a), (13_175, 0xd559_0645)),
            ("EUC_CN", (7_445, 0xf68d_ad2a), (7_445, 0xfa17_08ba)),
            ("EUC_KR", (8_227, 0x6cf5_4e5f), (8_227, 0x449f_96e1)),
            ("SJIS", (7_787, 0x4621_f15c), (7_395, 0x3fe2_bd0d)),
            ("BIG5", (13_710, 0xc005_c25a), (13_710, 0xd5ae_dd39)),
            ("GBK", (21_791, 0x58dd_5639), (21_791, 0x3eef_98cd)),
            ("UHC", (17_237, 0xf56d_1a43), (17_237, 0x39a8_302a)),
            ("GB18030", (63_360, 0xb63c_a5fa), (63_360, 0x4c2e_7a58)),
        ];
        for (encoding, expected) in ALL.iter().zip(expected) {
            let read = digest(encoding.maps().characters.iter().map(|(code, to)| (*code, u32::from(*to))));
            let written = digest(encoding.maps().codes.iter().map(|(from, code)| (u32::from(*from), *code)));
            assert_eq!((encoding.name, read, written), expected);
        }
    }
}
