//! [`AsciiWeights`]: comparisons and sort keys of printable ASCII in the root order of Unicode, from one small table.
//!
//! In that order, each such character has one collation element, whatever ASCII characters surround it. All of them have the common
//! secondary weight, and only capital letters have a tertiary weight of their own. The weights are taken from ICU.
//!
//! **The keys must equal those of ICU byte for byte**, because one index holds both kinds. The tests compare them.

use std::cmp::Ordering;
use std::sync::LazyLock;

use icu_collator::CollatorBorrowed;

use super::libc;

/// The languages whose rules change neither the weights of ASCII characters nor those of their sequences.
pub(super) const LANGUAGES: [&str; 10] = ["de", "en", "es", "fr", "id", "it", "nl", "pl", "pt", "und"];

/// The byte between two levels of a key.
pub(super) const LEVEL_SEPARATOR: u8 = 1;
/// The secondary and tertiary weight of a small letter without an accent.
const COMMON: u8 = 5;
/// The longest run of common weights that one byte of the secondary level stands for.
const SECONDARY_RUN: u8 = 33;
/// The longest run of common weights that one byte of the tertiary level stands for.
const TERTIARY_RUN: u8 = 97;

/// The weights of one character.
#[derive(Clone, Copy)]
struct Weights {
    /// The bytes of the primary weight, most significant first and padded with zeros.
    primary: u32,
    tertiary: u8,
}

/// The weights of the characters from the space to the tilde.
pub(super) struct AsciiWeights([Weights; 95]);

impl AsciiWeights {
    /// Returns the table if it applies to a language tag in lower case. Any variant or keyword may change the weights.
    pub(super) fn of_locale(tag: &str) -> Option<&'static Self> {
        static ROOT: LazyLock<AsciiWeights> = LazyLock::new(AsciiWeights::of_root);
        let (language, region) = tag.split_once('-').unwrap_or((tag, ""));
        // Canadian French writes the secondary level backward.
        (LANGUAGES.contains(&language) && region.len() <= 2 && tag != "fr-ca").then(|| &*ROOT)
    }

    fn of_root() -> Self {
        let icu =
            CollatorBorrowed::try_new(Default::default(), Default::default()).expect("the root order is compiled in");
        Self(std::array::from_fn(|at| {
            let mut key = Vec::new();
            let Ok(()) = icu.write_sort_key_to(&char::from(b' ' + at as u8).to_string(), &mut key);
            let [bytes @ .., LEVEL_SEPARATOR, COMMON, LEVEL_SEPARATOR, tertiary] = key.as_slice() else {
                unreachable!("a printable character has one collation element, but the key {key:?}")
            };
            let mut primary = [0; 4];
            primary[..bytes.len()].copy_from_slice(bytes);
            Weights { primary: u32::from_be_bytes(primary), tertiary: *tertiary }
        }))
    }

    #[inline]
    fn of(&self, byte: u8) -> Option<Weights> {
        self.0.get(usize::from(byte.wrapping_sub(b' '))).copied()
    }

    /// Compares two texts in UTF-8. Returns `None` if the result may depend on a character that the table lacks.
    #[inline]
    pub(super) fn compare(&self, left: &[u8], right: &[u8]) -> Option<Ordering> {
        let mut by_case = Ordering::Equal;
        for (at, (own, other)) in left.iter().zip(right).enumerate() {
            let own = self.of(*own)?;
            let other = self.of(*other)?;
            if own.primary != other.primary {
                // A combining mark can turn the character before it into another letter.
                let is_whole = |text: &[u8]| text.get(at + 1).is_none_or(u8::is_ascii);
                return (is_whole(left) && is_whole(right)).then(|| own.primary.cmp(&other.primary));
            }
            by_case = by_case.then(own.tertiary.cmp(&other.tertiary));
        }
        match left.get(right.len()).or(right.get(left.len())) {
            Some(further) => self.of(*further).map(|_| left.len().cmp(&right.len())),
            None => Some(by_case),
        }
    }

    /// Compares two texts without the characters that glibc [ignores](libc::is_ignored). Returns `None` unless both are ASCII.
    #[inline]
    pub(super) fn compare_words(&self, left: &[u8], right: &[u8]) -> Option<Ordering> {
        if !left.is_ascii() || !right.is_ascii() {
            return None;
        }
        let by = |weight: fn(Weights) -> u32| self.of_words(left).map(weight).cmp(self.of_words(right).map(weight));
        Some(by(|weights| weights.primary).then_with(|| by(|weights| weights.tertiary.into())))
    }

    #[inline]
    fn of_words(&self, text: &[u8]) -> impl Iterator<Item = Weights> + Clone {
        text.iter().filter(|byte| !libc::is_ignored(**byte)).filter_map(|byte| self.of(*byte))
    }

    /// Appends the sort key by which [`AsciiWeights::compare_words`] orders. Returns false, and appends nothing, unless the text is ASCII.
    pub(super) fn write_key_of_words(&self, text: &str, key: &mut Vec<u8>) -> bool {
        if text.is_ascii() {
            write_levels(self.of_words(text.as_bytes()), key);
        }
        text.is_ascii()
    }

    /// Appends the sort key of a text. Returns false, and appends nothing, if the table lacks one of its characters.
    pub(super) fn write_key(&self, text: &str, key: &mut Vec<u8>) -> bool {
        if !text.bytes().all(|byte| self.of(byte).is_some()) {
            return false;
        }
        write_levels(text.bytes().filter_map(|byte| self.of(byte)), key);
        true
    }
}

/// Appends the three levels of the sort key of some characters.
#[inline]
fn write_levels(weights: impl Iterator<Item = Weights> + Clone, key: &mut Vec<u8>) {
    let mut count = 0;
    for Weights { mut primary, .. } in weights.clone() {
        count += 1;
        while primary != 0 {
            key.push(primary.to_be_bytes()[0]);
            primary <<= 8;
        }
    }
    key.push(LEVEL_SEPARATOR);
    write_run(count, SECONDARY_RUN, true, key);
    key.push(LEVEL_SEPARATOR);
    let mut run = 0;
    for Weights { tertiary, .. } in weights {
        if tertiary == COMMON {
            run += 1;
        } else {
            write_run(std::mem::take(&mut run), TERTIARY_RUN, false, key);
            key.push(tertiary);
        }
    }
    write_run(run, TERTIARY_RUN, true, key);
}

/// Appends a run of `count` common weights, compressed as in Unicode Technical Standard #10. At the end of a level, a longer
/// run sorts later. Before a greater weight, it sorts earlier.
fn write_run(count: usize, longest: u8, ends_level: bool, key: &mut Vec<u8>) {
    let Some(further) = count.checked_sub(1) else { return };
    let middle = COMMON + longest - 1;
    let top = middle + longest - 1;
    key.extend(std::iter::repeat_n(middle, further / usize::from(longest)));
    let rest = (further % usize::from(longest)) as u8;
    key.push(if ends_level { COMMON + rest } else { top - rest });
}
