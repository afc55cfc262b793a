//! Trigrams of words, as the extension `pg_trgm` defines them: text similarity, and the index terms for `LIKE '%…%'`.
//!
//! A word is a run of letters and digits in lower case, with two blanks before it and one behind: "cat" has the trigrams
//! "  c", " ca", "cat" and "at ".

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ScalarFunction;
use super::define::{scalar, string};
use crate::types::{Array, BaseType, DataType as T, Datum};

/// Texts at least so similar match by `%`: `pg_trgm.similarity_threshold`, which cannot be changed here.
const THRESHOLD: f32 = 0.3;

/// Three characters.
pub type Trigram = [char; 3];

/// The signatures.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("similarity", &[T::TEXT, T::TEXT], T::FLOAT4, |_, args| {
        Ok(Datum::Float4(similarity(string(&args[0])?, string(&args[1])?)))
    }),
    scalar("show_trgm", &[T::TEXT], T::array_of(BaseType::Text), |_, args| {
        let found = trigrams(string(&args[0])?);
        let texts = found.iter().map(|trigram| Datum::text(trigram.iter().collect::<String>()));
        Ok(Datum::Array(Arc::new(Array::one_dimensional(T::TEXT, texts.collect()))))
    }),
    scalar("%", &[T::TEXT, T::TEXT], T::BOOL, |_, args| {
        Ok(Datum::Bool(similarity(string(&args[0])?, string(&args[1])?) >= THRESHOLD))
    })
    .infix(),
    scalar("<->", &[T::TEXT, T::TEXT], T::FLOAT4, |_, args| {
        Ok(Datum::Float4(1.0 - similarity(string(&args[0])?, string(&args[1])?)))
    })
    .infix(),
];

/// The trigrams of a text.
pub fn trigrams(text: &str) -> BTreeSet<Trigram> {
    let mut found = BTreeSet::new();
    for word in text.split(|char: char| !char.is_alphanumeric()).filter(|word| !word.is_empty()) {
        add(word, true, true, &mut found);
    }
    found
}

/// Adds the trigrams of a word. `starts`, `ends`: whether the word is known to start and to end here.
fn add(word: &str, starts: bool, ends: bool, found: &mut BTreeSet<Trigram>) {
    let blanks = |known: bool, count| std::iter::repeat_n(' ', if known { count } else { 0 });
    let padded: Vec<char> =
        blanks(starts, 2).chain(word.chars().flat_map(char::to_lowercase)).chain(blanks(ends, 1)).collect();
    found.extend(padded.windows(3).map(|window| [window[0], window[1], window[2]]));
}

/// The trigrams that every text has that matches a LIKE pattern.
pub fn of_pattern(pattern: &str) -> BTreeSet<Trigram> {
    /// A character of the pattern, or a wildcard.
    #[derive(Clone, Copy, PartialEq)]
    enum Part {
        Letter(char),
        Other,
        Wildcard,
    }
    let mut parts = Vec::new();
    let mut chars = pattern.chars();
    while let Some(char) = chars.next() {
        let char = match char {
            '%' | '_' => {
                parts.push(Part::Wildcard);
                continue;
            }
            '\\' => chars.next().unwrap_or('\\'),
            char => char,
        };
        parts.push(if char.is_alphanumeric() { Part::Letter(char) } else { Part::Other });
    }
    let mut found = BTreeSet::new();
    let mut at = 0;
    while at < parts.len() {
        let word: String =
            parts[at..].iter().map_while(|p| if let Part::Letter(c) = p { Some(*c) } else { None }).collect();
        if word.is_empty() {
            at += 1;
            continue;
        }
        let end = at + word.chars().count();
        let starts = at == 0 || parts[at - 1] == Part::Other;
        let ends = parts.get(end).is_none_or(|part| *part == Part::Other);
        add(&word, starts, ends, &mut found);
        at = end;
    }
    found
}

/// Shared trigrams among all of both texts, from 0 to 1.
fn similarity(a: &str, b: &str) -> f32 {
    let (a, b) = (trigrams(a), trigrams(b));
    let shared = a.intersection(&b).count();
    let all = a.len() + b.len() - shared;
    if all == 0 { 0.0 } else { shared as f32 / all as f32 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_as_similar_as_pg_trgm_says() {
        for (a, b, expected) in
            [("word", "two words", 0.363_636_37), ("cat", "Cat!", 1.0), ("", "x", 0.0), ("ab", "xy", 0.0)]
        {
            assert_eq!(similarity(a, b), expected, "{a} {b}");
        }
    }

    #[test]
    fn every_text_that_matches_a_pattern_has_the_trigrams_of_the_pattern() {
        let check = |pattern: &str, expected: &[&str]| {
            let found: Vec<String> = of_pattern(pattern).iter().map(|trigram| trigram.iter().collect()).collect();
            assert_eq!(found, expected, "{pattern}");
        };
        check("%foobar%", &["bar", "foo", "oba", "oob"]);
        check("foo%", &["  f", " fo", "foo"]);
        check("%a b%", &["  b"]);
        check("%foo bar", &["  b", " ba", "ar ", "bar", "foo", "oo "]);
        check("%ab%", &[]);
        check("a\\_b%", &["  a", "  b", " a "]);
    }
}
