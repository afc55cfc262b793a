//! Sets of characters. The members of a named class depend on the collation.

use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::Options;
use crate::collation::case;

/// A definition of the named character classes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Classes {
    /// The classes of glibc's UTF-8 locales.
    #[default]
    Libc,
    /// The classes of the collation "C". Only ASCII characters belong to classes and have a case.
    Ascii,
    /// The classes of `pg_c_utf8`: the POSIX-compatible ones of Unicode Technical Standard 18, annex C.
    Posix,
    /// The classes of `pg_unicode_fast`: the standard ones of that annex.
    Standard,
}

impl Classes {
    const ALL: [Self; 4] = [Self::Libc, Self::Ascii, Self::Posix, Self::Standard];

    /// Returns the classes of the collations with these [`case`] mapping rules.
    pub fn of_case_rules(rules: &str) -> Self {
        match rules {
            case::ASCII => Self::Ascii,
            case::SIMPLE => Self::Posix,
            case::FULL => Self::Standard,
            _ => Self::Libc,
        }
    }

    /// Returns the prefix by which the binder selects these classes for a pattern. It consists of zero bytes, which no text
    /// of a client contains.
    pub fn mark(self) -> &'static str {
        &"\0\0\0"[..self as usize]
    }

    /// Splits the [`Classes::mark`] off a pattern.
    pub fn split_mark(pattern: &str) -> (Self, &str) {
        let length = pattern.bytes().take(Self::ALL.len() - 1).take_while(|byte| *byte == 0).count();
        (Self::ALL[length], &pattern[length..])
    }

    /// Returns whether a character is a letter or a digit.
    pub(crate) fn is_alphanumeric(self, character: char) -> bool {
        Set::named("alnum", Options { classes: self, ..Options::default() }).is_some_and(|set| set.contains(character))
    }

    /// Returns the definition of a class where it differs from that in `CLASSES`.
    fn own_syntax(self, name: &str) -> Option<&'static str> {
        Some(match (self, name) {
            (Self::Libc | Self::Ascii, _) => return None,
            (Self::Posix, "alnum") => r"[\p{Alphabetic}0-9]",
            (Self::Posix, "word") => r"[\p{Alphabetic}0-9_]",
            (Self::Posix, "punct") => r"[\p{P}\p{S}--\p{Alphabetic}]",
            (Self::Standard, "punct") => r"\p{P}",
            (Self::Standard, "digit") => r"\p{Nd}",
            (_, "alpha") => r"\p{Alphabetic}",
            (_, "graph") => r"[^\s\p{Cc}\p{Cn}]",
            (_, "space") => r"\s",
            (_, "upper") => r"\p{Uppercase}",
            _ => return None,
        })
    }
}

/// The named character classes of glibc, in the syntax of the `regex-syntax` crate.
const CLASSES: [(&str, &str); 14] = [
    ("alnum", r"[\p{Alphabetic}\p{Nd}]"),
    ("alpha", r"[\p{Alphabetic}\p{Nd}--0-9]"),
    ("ascii", "[[:ascii:]]"),
    ("blank", r"[ \t]"),
    ("cntrl", r"\p{Cc}"),
    ("digit", "[0-9]"),
    ("graph", r"[[^\s\p{Cc}\p{Cn}]\xA0\x{2007}\x{202F}]"),
    ("lower", r"\p{Lowercase}"),
    ("print", r"[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]"),
    ("punct", r"[[^\s\p{Cc}\p{Cn}\p{Alphabetic}\p{Nd}]\xA0\x{2007}\x{202F}]"),
    ("space", r"[\s--[\x85\xA0\x{2007}\x{202F}]]"),
    ("upper", r"[\p{Uppercase}\p{Lt}]"),
    ("word", r"[\p{Alphabetic}\p{Nd}_]"),
    ("xdigit", "[[:xdigit:]]"),
];

/// A set of characters.
pub(super) struct Set {
    pub class: ClassUnicode,
    /// One bit for each ASCII character.
    ascii: u128,
}

impl Set {
    pub fn new(class: ClassUnicode) -> Arc<Self> {
        let members = class.iter().flat_map(|range| range.start()..=range.end()).take_while(char::is_ascii);
        let ascii = members.fold(0, |bits, member| bits | 1 << u32::from(member));
        Arc::new(Self { class, ascii })
    }

    #[inline]
    pub fn contains(&self, character: char) -> bool {
        if character.is_ascii() {
            return self.ascii >> u32::from(character) & 1 == 1;
        }
        let place = |range: &ClassUnicodeRange| match range.start() > character {
            true => Ordering::Greater,
            false => range.end().min(character).cmp(&character),
        };
        self.class.ranges().binary_search_by(place).is_ok()
    }

    /// Returns the character class with a name such as `alpha`.
    pub fn named(name: &str, options: Options) -> Option<&'static Arc<Self>> {
        static SETS: [OnceLock<[Arc<Set>; CLASSES.len()]>; Classes::ALL.len()] = [const { OnceLock::new() }; _];
        let sets = SETS[options.classes as usize].get_or_init(|| {
            CLASSES.map(|(name, syntax)| {
                let mut class = parse_class(options.classes.own_syntax(name).unwrap_or(syntax));
                if options.classes == Classes::Ascii {
                    class.intersect(&class_of([('\0', '\x7F')]));
                }
                Set::new(class)
            })
        });
        let name = if options.ignore_case && matches!(name, "lower" | "upper") { "alpha" } else { name };
        CLASSES.iter().position(|(known, _)| *known == name).map(|at| &sets[at])
    }
}

fn parse_class(syntax: &str) -> ClassUnicode {
    let parsed = regex_syntax::parse(syntax).map(|parsed| parsed.into_kind());
    let Ok(HirKind::Class(Class::Unicode(class))) = parsed else { unreachable!("{syntax} is a class") };
    class
}

/// The version of Unicode that defines the character classes.
pub(crate) const UNICODE_VERSION: &str = "16.0";

/// Returns whether a code point is assigned in [`UNICODE_VERSION`].
pub(crate) fn is_assigned(character: char) -> bool {
    static ASSIGNED: OnceLock<Arc<Set>> = OnceLock::new();
    ASSIGNED
        .get_or_init(|| Set::new(parse_class(&format!(r"[\p{{Age={UNICODE_VERSION}}}--\p{{Cn}}]"))))
        .contains(character)
}

/// The union of inclusive ranges.
pub(super) fn class_of(ranges: impl IntoIterator<Item = (char, char)>) -> ClassUnicode {
    ClassUnicode::new(ranges.into_iter().map(|(low, high)| ClassUnicodeRange::new(low, high)))
}

/// A character in lower case and in upper case, by the mappings that keep it one character.
pub(super) fn cases(character: char, options: Options) -> [char; 2] {
    if options.classes == Classes::Ascii || character.is_ascii() {
        return [character.to_ascii_lowercase(), character.to_ascii_uppercase()];
    }
    let mapper = icu_casemap::CaseMapper::new();
    [mapper.simple_lowercase(character), mapper.simple_uppercase(character)]
}
