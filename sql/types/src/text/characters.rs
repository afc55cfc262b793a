//! The classes and case mappings of characters, fixed at Unicode 17.
//!
//! Stored data depends on them: the keys and hash partitions of `citext`, trigrams, lexemes, and indexes on `lower` and
//! `upper`. The tables of the standard library follow the compiler, so a newer compiler would make a server miss entries
//! that an older server has stored. These functions therefore treat later characters as unassigned.

/// Returns whether a character was unassigned in Unicode 17, and now has a property that this module reads.
fn is_later(character: char) -> bool {
    character >= '\u{558}'
        && matches!(
            u32::from(character),
            0x558 | 0x58B..=0x58C | 0x5C8..=0x5C9 | 0xB53..=0xB54 | 0x1ADE..=0x1ADF
                | 0x1AEC..=0x1AF0 | 0x208F | 0x209D..=0x209F | 0xA7DD | 0xA7E2
                | 0xAB6C..=0xAB6D | 0x107BB..=0x107BF | 0x10EC9..=0x10ECF | 0x10ED9..=0x10EEE | 0x10EF0..=0x10EF9
                | 0x11B0A | 0x11DF0..=0x11DF1 | 0x1246F | 0x12475..=0x1247F | 0x12550..=0x12686
                | 0x18CD6..=0x18CDA | 0x18D1F..=0x18D20 | 0x18E00..=0x19191 | 0x191A0..=0x191D2 | 0x1B123..=0x1B128
                | 0x1B168 | 0x1D127..=0x1D128 | 0x1D25B..=0x1D25C | 0x1D6A6 | 0x1DF1F..=0x1DF24
                | 0x1DF2B..=0x1DF81 | 0x1DF90..=0x1DF96 | 0x1DFCD..=0x1DFFF | 0x2B81E | 0x3D000..=0x3FC3F
        )
}

/// Returns whether a character has the property Alphabetic.
pub(crate) fn is_alphabetic(character: char) -> bool {
    character.is_alphabetic() && !is_later(character)
}

/// Returns whether a character has the property Alphabetic, or is a number.
pub(crate) fn is_alphanumeric(character: char) -> bool {
    character.is_alphanumeric() && (character.is_ascii() || !is_later(character))
}

/// Returns the full lower-case mapping of a character, without regard to its neighbours.
pub(crate) fn lowercase(character: char) -> impl Iterator<Item = char> {
    let is_kept = is_later(character);
    character.to_lowercase().map(move |mapped| if is_kept { character } else { mapped })
}

/// Returns the full upper-case mapping of a character.
pub(crate) fn uppercase(character: char) -> impl Iterator<Item = char> {
    // An old letter may have got a later character as its capital.
    let is_kept = is_later(character) || character.to_uppercase().any(is_later);
    let length = if is_kept { 1 } else { usize::MAX };
    character.to_uppercase().take(length).map(move |mapped| if is_kept { character } else { mapped })
}

/// Returns the full lower-case mapping of a text, in which a sigma at the end of a word gets its final form.
pub(crate) fn lowercase_text(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    // An unassigned character ends a word, so the pieces between such characters do not depend on each other.
    let mut lower = String::with_capacity(text.len());
    let mut start = 0;
    for (at, later) in text.match_indices(is_later) {
        lower.push_str(&text[start..at].to_lowercase());
        lower.push_str(later);
        start = at + later.len();
    }
    lower + &text[start..].to_lowercase()
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    /// The digest is that of the standard library of Rust 1.95, with which version 0.4.0 was built. If a new compiler
    /// fails this test, compare the tables of the two compilers, and add the new characters to `is_later`.
    #[test]
    fn every_character_has_its_properties_of_unicode_17() {
        let mut digest = Sha256::new();
        for character in '\0'..=char::MAX {
            digest.update([u8::from(is_alphabetic(character)), u8::from(is_alphanumeric(character))]);
            digest.update(lowercase(character).chain(uppercase(character)).collect::<String>());
            digest.update(lowercase_text(&format!("aΣ{character} aΣ{character}a")));
        }
        let digest: String = digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(digest, "22f31fc4faa638b5ce6c16f55610356198a5b3c06d70f283564e1bbef905a353");
    }
}
