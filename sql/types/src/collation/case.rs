//! Case mapping by the rules of a collation. A set of rules is named by a language, or by a locale of the
//! provider `builtin`.

use icu_casemap::CaseMapper;
use icu_casemap::options::{LeadingAdjustment, TitlecaseOptions};
use icu_locale_core::LanguageIdentifier;

use crate::functions::strings::pattern::Classes;
use crate::text::characters;

/// The case mapping rules of the locales `C` and `POSIX`, in which only ASCII letters have a case.
pub const ASCII: &str = "C";
/// The case mapping rules of `pg_c_utf8`, which map each character to one character.
pub const SIMPLE: &str = "C.UTF-8";
/// The case mapping rules of `pg_unicode_fast`. They differ from [`ROOT`] only in where a word ends.
pub const FULL: &str = "PG_UNICODE_FAST";

/// The case mapping rules of Unicode without those of a language.
pub const ROOT: &str = "und";

/// The languages that have case mapping rules of their own.
const LANGUAGES: [&str; 6] = ["az", "el", "hy", "lt", "nl", "tr"];

/// Returns the case mapping rules of a locale.
pub fn rules_of(locale: &str) -> &'static str {
    let tag = super::locale::language_tag(locale);
    LANGUAGES.into_iter().find(|language| tag.split('-').next() == Some(*language)).unwrap_or(ROOT)
}

/// Returns whether `i` and `I` are different letters under the case mapping rules.
pub fn is_turkic(rules: &str) -> bool {
    matches!(rules, "az" | "tr")
}

fn language(rules: &str) -> LanguageIdentifier {
    if !LANGUAGES.contains(&rules) {
        return LanguageIdentifier::UNKNOWN;
    }
    LanguageIdentifier::try_from_str(rules).unwrap_or(LanguageIdentifier::UNKNOWN)
}

fn is_ascii_enough(text: &str, rules: &str) -> bool {
    rules == ASCII || text.is_ascii() && !is_turkic(rules)
}

/// Implements `lower` under the given case mapping rules.
pub fn lower(text: &str, rules: &str) -> String {
    match is_ascii_enough(text, rules) {
        true => text.to_ascii_lowercase(),
        false if rules == SIMPLE => text.chars().map(|c| CaseMapper::new().simple_lowercase(c)).collect(),
        false => CaseMapper::new().lowercase_to_string(text, &language(rules)).into_owned(),
    }
}

/// Implements `casefold` under the given case mapping rules.
pub fn fold(text: &str, rules: &str) -> String {
    match is_ascii_enough(text, rules) {
        true => text.to_ascii_lowercase(),
        false if rules == SIMPLE => text.chars().map(|c| CaseMapper::new().simple_fold(c)).collect(),
        false if is_turkic(rules) => CaseMapper::new().fold_turkic_string(text).into_owned(),
        false => CaseMapper::new().fold_string(text).into_owned(),
    }
}

/// Implements `upper` under the given case mapping rules.
pub fn upper(text: &str, rules: &str) -> String {
    match is_ascii_enough(text, rules) {
        true => text.to_ascii_uppercase(),
        false if rules == SIMPLE => text.chars().map(|c| CaseMapper::new().simple_uppercase(c)).collect(),
        false => CaseMapper::new().uppercase_to_string(text, &language(rules)).into_owned(),
    }
}

/// Implements `initcap`. Under ICU, an underscore, and an apostrophe or a period between letters, do not end a word.
pub fn initcap(text: &str, rules: &str) -> String {
    if rules == ASCII {
        let mut inside = false;
        let change = |c: char| {
            let changed = if inside { c.to_ascii_lowercase() } else { c.to_ascii_uppercase() };
            inside = c.is_ascii_alphanumeric();
            changed
        };
        return text.chars().map(change).collect();
    }
    let mapper = CaseMapper::new();
    let language = language(rules);
    let mut options = TitlecaseOptions::default();
    options.leading_adjustment = Some(LeadingAdjustment::None);
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let classes = Classes::of_case_rules(rules);
    let in_word =
        |c: char| if classes == Classes::Libc { characters::is_alphanumeric(c) } else { classes.is_alphanumeric(c) };
    while let Some(start) = rest.find(in_word) {
        let (before, from) = rest.split_at(start);
        let length =
            if classes == Classes::Libc { word_length(from) } else { from.find(|c| !in_word(c)).unwrap_or(from.len()) };
        let (word, after) = from.split_at(length);
        out.push_str(before);
        if rules == SIMPLE {
            out.extend(
                word.char_indices()
                    .map(|(at, c)| if at == 0 { mapper.simple_uppercase(c) } else { mapper.simple_lowercase(c) }),
            );
        } else {
            out.push_str(&mapper.titlecase_segment_with_only_case_data_to_string(word, &language, options));
        }
        rest = after;
    }
    out + rest
}

/// Returns the length in bytes of the word that a text begins with.
fn word_length(text: &str) -> usize {
    let ends = |(at, c): &(usize, char)| match *c {
        '\'' | '’' | '.' | '·' => {
            let before = &text[..*at];
            let after = &text[at + c.len_utf8()..];
            !(before.ends_with(characters::is_alphabetic) && after.starts_with(characters::is_alphabetic))
        }
        '_' | '\u{300}'..='\u{36f}' => false,
        c => !characters::is_alphanumeric(c),
    };
    text.char_indices().find(ends).map_or(text.len(), |(at, _)| at)
}
