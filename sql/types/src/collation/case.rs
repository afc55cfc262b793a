//! Case mapping by the rules of a collation. A set of rules is named by a language, or is [`ASCII`].

use icu_casemap::CaseMapper;
use icu_casemap::options::{LeadingAdjustment, TitlecaseOptions};
use icu_locale_core::LanguageIdentifier;

/// The case mapping rules of the locales `C` and `POSIX`, in which only ASCII letters have a case.
pub const ASCII: &str = "C";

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
    LanguageIdentifier::try_from_str(rules).unwrap_or(LanguageIdentifier::UNKNOWN)
}

fn is_ascii_enough(text: &str, rules: &str) -> bool {
    rules == ASCII || text.is_ascii() && !is_turkic(rules)
}

/// Implements `lower` under the given case mapping rules.
pub fn lower(text: &str, rules: &str) -> String {
    match is_ascii_enough(text, rules) {
        true => text.to_ascii_lowercase(),
        false => CaseMapper::new().lowercase_to_string(text, &language(rules)).into_owned(),
    }
}

/// Implements `casefold` under the given case mapping rules.
pub fn fold(text: &str, rules: &str) -> String {
    match is_ascii_enough(text, rules) {
        true => text.to_ascii_lowercase(),
        false if is_turkic(rules) => CaseMapper::new().fold_turkic_string(text).into_owned(),
        false => CaseMapper::new().fold_string(text).into_owned(),
    }
}

/// Implements `upper` under the given case mapping rules.
pub fn upper(text: &str, rules: &str) -> String {
    match is_ascii_enough(text, rules) {
        true => text.to_ascii_uppercase(),
        false => CaseMapper::new().uppercase_to_string(text, &language(rules)).into_owned(),
    }
}

/// Implements `initcap`. As in ICU, an underscore, and an apostrophe or a period between letters, do not end a word.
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
    while let Some(start) = rest.find(char::is_alphanumeric) {
        let (word, after) = rest[start..].split_at(word_length(&rest[start..]));
        out.push_str(&rest[..start]);
        out.push_str(&mapper.titlecase_segment_with_only_case_data_to_string(word, &language, options));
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
            !(before.ends_with(char::is_alphabetic) && after.starts_with(char::is_alphabetic))
        }
        '_' | '\u{300}'..='\u{36f}' => false,
        c => !c.is_alphanumeric(),
    };
    text.char_indices().find(ends).map_or(text.len(), |(at, _)| at)
}
