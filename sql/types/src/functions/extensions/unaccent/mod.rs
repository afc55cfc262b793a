//! The extension `unaccent`: removal of diacritics, and replacement of ligatures and typographic signs by ASCII.
//!
//! Unicode's decompositions decide most characters. `unaccent.txt` lists the others, each followed by its replacement.

use std::sync::LazyLock;

use alluvium_base::error::Result;
use hashbrown::HashMap;
use icu_normalizer::DecomposingNormalizerBorrowed as Normalizer;

use super::{AvailableExtension, Oids, Script};
use crate::functions::framework::define::{oid, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::text_search::functions::filtered;
use crate::{BaseType, DataType as T, Datum};

/// The extension `unaccent`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[FUNCTIONS],
    script: Some(Script::UnaccentDictionary),
    oids: Oids {
        functions: "
            unaccent 9603(text) 9604(regdictionary,text)
            unaccent_init 9601(internal)
            unaccent_lexize 9602(internal)",
        ..Oids::NONE
    },
    ..AvailableExtension::new("unaccent", "1.1", "text search dictionary that removes accents")
};

/// The signatures of `unaccent`.
static FUNCTIONS: &[ScalarFunction] = &[
    scalar("unaccent", &[T::TEXT], T::TEXT, |_, args| Ok(Datum::text(unaccent(string(&args[0])?)))).stable(),
    scalar("unaccent", &[T::new(BaseType::Regdictionary), T::TEXT], T::TEXT, by_dictionary).stable(),
];

fn by_dictionary(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(filtered(oid(&args[0])?, string(&args[1])?, context)?.map_or_else(|| args[1].clone(), Datum::text))
}

static LISTED: LazyLock<HashMap<char, &str>> = LazyLock::new(|| {
    let rule = |rule: &'static str| rule.chars().next().map(|first| (first, &rule[first.len_utf8()..]));
    include_str!("unaccent.txt").split_ascii_whitespace().filter_map(rule).collect()
});

fn is_mark(character: char) -> bool {
    matches!(character, '\u{300}'..='\u{362}' | '\u{20dd}'..='\u{20e0}' | '\u{20e2}'..='\u{20e4}')
}

/// The Latin or Greek letter under diacritics, or the ASCII text that a compatibility character stands for.
fn decomposed(character: char) -> Option<String> {
    let mut canonical = Normalizer::new_nfd().normalize_iter(std::iter::once(character));
    if let (Some(base), Some(_)) = (canonical.next(), canonical.next()) {
        return (base.is_ascii_alphabetic() || matches!(base, 'Α'..='ω')).then(|| base.to_string());
    }
    // Letterlike symbols, numerals, units and forms of full width; not superscripts or circled letters.
    let is_replaced = matches!(
        u32::from(character),
        0x2100..=0x211f | 0x2123..=0x2189 | 0x2474..=0x24b5 | 0x3371..=0x33df | 0xfb00..=0xfb06 | 0xfe10..=0xffef
    );
    let compatible = Normalizer::new_nfkd().normalize_iter(std::iter::once(character));
    let text: String = compatible.map(|next| if next == '⁄' { '/' } else { next }).collect();
    (is_replaced && text.is_ascii()).then_some(text)
}

/// A text without diacritics.
pub(crate) fn unaccent(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars().filter(|character| !is_mark(*character)) {
        if character.is_ascii() {
            out.push(character);
        } else if let Some(listed) = LISTED.get(&character) {
            out.push_str(listed);
        } else {
            out.push_str(&decomposed(character).unwrap_or_else(|| character.to_string()));
        }
    }
    out
}
