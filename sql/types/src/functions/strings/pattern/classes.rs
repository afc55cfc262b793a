//! Sets of characters. Named classes are those of glibc's UTF-8 locales, or their ASCII part under the collation "C".

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::Options;

/// The named character classes, in the syntax of the `regex-syntax` crate.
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
        static SETS: LazyLock<[[Arc<Set>; 2]; CLASSES.len()]> = LazyLock::new(|| {
            CLASSES.map(|(name, syntax)| {
                let parsed = regex_syntax::parse(syntax).map(|parsed| parsed.into_kind());
                let Ok(HirKind::Class(Class::Unicode(class))) = parsed else { unreachable!("{name} is a class") };
                let mut ascii = class_of([('\0', '\x7F')]);
                ascii.intersect(&class);
                [Set::new(class), Set::new(ascii)]
            })
        });
        let name = if options.ignore_case && matches!(name, "lower" | "upper") { "alpha" } else { name };
        CLASSES.iter().position(|(known, _)| *known == name).map(|at| &SETS[at][usize::from(options.ascii)])
    }
}

/// The union of inclusive ranges.
pub(super) fn class_of(ranges: impl IntoIterator<Item = (char, char)>) -> ClassUnicode {
    ClassUnicode::new(ranges.into_iter().map(|(low, high)| ClassUnicodeRange::new(low, high)))
}

/// A character in lower case and in upper case, by the mappings that keep it one character.
pub(super) fn cases(character: char, options: Options) -> [char; 2] {
    if options.ascii || character.is_ascii() {
        return [character.to_ascii_lowercase(), character.to_ascii_uppercase()];
    }
    let mapper = icu_casemap::CaseMapper::new();
    [mapper.simple_lowercase(character), mapper.simple_uppercase(character)]
}
