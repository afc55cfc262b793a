//! Metaphone (Lawrence Philips, "Hanging on the Metaphone", 1990), in the variant whose codes PostgreSQL gives.

use super::word::Word;

const VOWELS: &str = "AEIOU";
/// The letters that make a preceding C or G soft.
const FRONT_VOWELS: &str = "EIY";

/// Returns the Metaphone code of a word. It ends with the sound that reaches `length` characters.
pub(super) fn metaphone(text: &str, length: usize) -> String {
    let mut word = Word::new(text);
    word.at = text.bytes().take_while(|byte| !byte.is_ascii_alphabetic()).count();
    let (first, read) = first_sound(&word);
    let mut code = String::from_iter(first.map(char::from));
    word.at += read;
    while word.at < text.len() && code.len() < length {
        let is_repeated = word.get(0) == word.get(-1) && word.get(0) != b'C';
        let (sound, read) = if is_repeated { ("", 1) } else { sound(&word) };
        code.push_str(sound);
        word.at += read;
    }
    code.truncate(length);
    code
}

/// Returns the special sound that the first letters have at the beginning of a word, and the number of those letters.
fn first_sound(word: &Word) -> (Option<u8>, usize) {
    match word.get(0) {
        _ if word.has(0, "AE|GN|KN|PN|WH|WR") => (Some(word.get(1)), 2),
        b'W' if word.is(1, VOWELS) => (Some(b'W'), 2),
        b'X' => (Some(b'S'), 1),
        vowel if word.is(0, VOWELS) => (Some(vowel), 1),
        _ => (None, 0),
    }
}

/// The sound at the position, and the number of letters that make it.
fn sound(word: &Word) -> (&'static str, usize) {
    let ends_after = |offset: isize| !word.get(offset + 1).is_ascii_alphabetic();
    let sound = match word.get(0) {
        b'B' if word.get(-1) == b'M' => "",
        b'B' => "B",
        b'C' if word.has(1, "IA") => return ("X", 2),
        b'C' if word.is(1, FRONT_VOWELS) && word.get(-1) == b'S' => "",
        b'C' if word.is(1, FRONT_VOWELS) => "S",
        b'C' if word.get(1) == b'H' => return (if word.get(2) == b'R' || word.get(-1) == b'S' { "K" } else { "X" }, 2),
        b'D' if word.get(1) == b'G' && word.is(2, FRONT_VOWELS) => return ("J", 2),
        b'G' if word.get(1) == b'H' && (word.is(-3, "BDH") || word.get(-4) == b'H') => "",
        b'G' if word.get(1) == b'H' => return ("F", 2),
        b'G' if word.get(1) == b'N' && (ends_after(1) || word.has(2, "ED")) => "",
        b'G' if word.is(1, FRONT_VOWELS) && word.get(-1) != b'G' => "J",
        b'H' if word.is(1, VOWELS) && !word.is(-1, "CGPST") => "H",
        b'K' if word.get(-1) == b'C' => "",
        b'C' | b'G' | b'K' | b'Q' => "K",
        b'P' if word.get(1) == b'H' => "F",
        b'P' => "P",
        b'S' | b'T' if word.has(1, "IO|IA") => "X",
        b'S' if word.get(1) == b'H' => return ("X", 2),
        b'S' if word.has(1, "CHW") => return ("X", 3),
        b'S' | b'Z' => "S",
        b'T' if word.get(1) == b'H' => return ("0", 2),
        b'D' | b'T' => "T",
        b'F' | b'V' => "F",
        b'W' if word.is(1, VOWELS) => "W",
        b'Y' if word.is(1, VOWELS) => "Y",
        b'X' => "KS",
        b'J' => "J",
        b'L' => "L",
        b'M' => "M",
        b'N' => "N",
        b'R' => "R",
        _ => "",
    };
    (sound, 1)
}
