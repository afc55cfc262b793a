//! Names of locales: BCP 47 tags (`de-u-co-phonebk`), ICU's older notation (`de@collation=phonebook`) and the C library's
//! (`de_DE.UTF-8`).

/// Keywords and values of the older notation, with their BCP 47 forms.
const ALIASES: &[(&str, &str)] = &[
    ("collation", "co"),
    ("colalternate", "ka"),
    ("colbackwards", "kb"),
    ("colcaselevel", "kc"),
    ("colcasefirst", "kf"),
    ("colhiraganaquaternary", "kh"),
    ("colnormalization", "kk"),
    ("colnumeric", "kn"),
    ("colreorder", "kr"),
    ("colstrength", "ks"),
    ("maxvariable", "kv"),
    ("yes", "true"),
    ("no", "false"),
    ("primary", "level1"),
    ("secondary", "level2"),
    ("tertiary", "level3"),
    ("quaternary", "level4"),
    ("identical", "identic"),
    ("non-ignorable", "noignore"),
    ("phonebook", "phonebk"),
    ("traditional", "trad"),
    ("dictionary", "dict"),
];

/// The BCP 47 tag of a locale in any of the notations, in lower case. It is not validated.
pub fn language_tag(written: &str) -> String {
    let written = written.to_ascii_lowercase();
    let (name, settings) = written.split_once('@').unwrap_or((&written, ""));
    let mut tag = match name.split('.').next().unwrap_or_default() {
        "" | "root" => "und".to_owned(),
        name => name.replace('_', "-"),
    };
    for (key, value) in settings.split(';').filter_map(|setting| setting.split_once('=')) {
        if !tag.contains("-u-") {
            tag.push_str("-u");
        }
        for word in [key.trim(), value.trim()] {
            tag.push('-');
            tag.push_str(ALIASES.iter().find(|(old, _)| *old == word).map_or(word, |(_, new)| *new));
        }
    }
    tag
}

/// Returns the canonical BCP 47 tag of a locale in any of the notations, or `None` if the locale is malformed.
pub fn standard_form(written: &str) -> Option<String> {
    icu_locale_core::Locale::try_from_str(&language_tag(written)).ok().map(|locale| locale.to_string())
}

/// Returns the Unicode keywords of a BCP 47 language tag, each with its first value.
pub(super) fn keywords(tag: &str) -> Vec<(&str, &str)> {
    let after = tag.split('-').skip_while(|part| *part != "u").skip(1);
    let parts: Vec<&str> = after.take_while(|part| part.len() > 1).collect();
    let value = |at: usize| parts.get(at + 1).copied().filter(|value| value.len() > 2).unwrap_or("true");
    parts.iter().enumerate().filter(|(_, key)| key.len() == 2).map(|(at, key)| (*key, value(at))).collect()
}

/// Whether a locale of the C library orders text by its bytes.
pub fn is_bytewise(name: &str) -> bool {
    matches!(name.to_ascii_lowercase().replace('-', "").as_str(), "c" | "posix" | "c.utf8")
}

/// Whether a name has the form of a language's locale in the C library: `de_DE`, with `.UTF-8` and `@modifier` or without.
pub fn is_libc_name(name: &str) -> bool {
    let name = name.split('@').next().unwrap_or_default();
    let (name, encoding) = name.split_once('.').unwrap_or((name, "utf8"));
    let is_word = |word: &str, longest: usize| {
        (2..=longest).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphabetic())
    };
    name.split_once(['_', '-']).is_some_and(|(language, region)| is_word(language, 3) && is_word(region, 2))
        && encoding.replace('-', "").eq_ignore_ascii_case("utf8")
}

/// Whether a locale of the C library knows only ASCII characters.
pub fn is_ascii(name: &str) -> bool {
    name.eq_ignore_ascii_case("C") || name.eq_ignore_ascii_case("POSIX")
}
