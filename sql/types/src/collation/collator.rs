//! [`Collator`]: the sort keys of a locale, computed by ICU4X.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};
use bytes::Bytes;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{CollatorBorrowed, CollatorPreferences};
use serde::{Deserialize, Serialize};

use super::ascii::{AsciiWeights, LEVEL_SEPARATOR};
use super::{libc, locale};
use crate::Datum;
use crate::text::characters;

/// The version of the sort keys. Any release of ICU4X may change them, so an index records the version that built it.
pub const VERSION: &str = "2.4.1";
/// The version of Unicode in the data of that release.
pub const UNICODE_VERSION: &str = "18.0";

/// The maximum length of a text whose sort key is computed without reserving memory first.
const PIECE_BYTES: usize = 64 << 10;

/// A collator, which compares text by the rules of a locale. Clones share its state.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "Settings", into = "Settings")]
pub struct Collator(Arc<State>);

struct State {
    settings: Settings,
    icu: CollatorBorrowed<'static>,
    /// The table that stands in for ICU on printable ASCII, if the locale has one.
    ascii: Option<&'static AsciiWeights>,
}

/// The first collators that the process has opened, each with its locale as it was written. Every statement that is bound in a database
/// asks for the same collator, so reading them takes no lock. Any further collator is opened each time.
static OPENED: [OnceLock<(String, Collator)>; 16] = [const { OnceLock::new() }; 16];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Settings {
    /// A BCP 47 language tag.
    locale: String,
    deterministic: bool,
    #[serde(flatten)]
    variant: Variant,
}

/// The deviations of a collator from ICU's comparison of texts. The collators of 0.5.0 have none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Variant {
    /// Whether spaces, punctuation and symbols only break ties, as in [`libc`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    libc: bool,
    /// Whether a `jsonb` value has a sort key too. An `hstore` has the same representation, and must not get one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    documents: bool,
}

impl Collator {
    /// Creates the collator for a locale, written in any notation that [`locale::language_tag`] accepts. With
    /// `deterministic`, texts are equal only if their bytes are equal. Fails with 22023 for an invalid locale, and with
    /// 0A000 for a keyword that ICU4X does not support.
    pub fn new(written: &str, deterministic: bool) -> Result<Self> {
        Self::shared(written, deterministic, Variant::default())
    }

    /// Creates the collator that sorts as a locale of glibc does. Errors as for [`Collator::new`].
    pub fn of_libc(written: &str) -> Result<Self> {
        Self::shared(written, true, Variant { libc: true, documents: false })
    }

    /// Returns the collator that orders `jsonb` values, and compares their strings as this one does.
    pub fn of_documents(&self) -> Result<Self> {
        let Settings { locale, deterministic, variant } = &self.0.settings;
        Self::shared(locale, *deterministic, Variant { documents: true, ..*variant })
    }

    fn shared(written: &str, deterministic: bool, variant: Variant) -> Result<Self> {
        let is_alike = |known: &Self| known.is_deterministic() == deterministic && known.0.settings.variant == variant;
        for slot in &OPENED {
            match slot.get() {
                Some((locale, known)) if locale == written && is_alike(known) => {
                    return Ok(known.clone());
                }
                Some(_) => {}
                None => {
                    let new = Self::open(written, deterministic, variant)?;
                    // If another thread has taken the slot meanwhile, a later call takes the next one.
                    slot.get_or_init(|| (written.to_owned(), new.clone()));
                    return Ok(new);
                }
            }
        }
        Self::open(written, deterministic, variant)
    }

    fn open(written: &str, deterministic: bool, variant: Variant) -> Result<Self> {
        let tag = locale::language_tag(written);
        let invalid = || {
            let message = format!("could not open collator for locale \"{written}\"");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        };
        let parsed = icu_locale_core::Locale::try_from_str(&tag).map_err(|_| invalid())?;
        let mut options = CollatorOptions::default();
        if variant.libc {
            options.alternate_handling = Some(AlternateHandling::Shifted);
            options.max_variable = Some(MaxVariable::Symbol);
        }
        for (key, value) in locale::keywords(&tag) {
            match (key, value) {
                ("ks", "level1") => options.strength = Some(Strength::Primary),
                ("ks", "level2") => options.strength = Some(Strength::Secondary),
                ("ks", "level3") => options.strength = Some(Strength::Tertiary),
                ("ks", "level4") => options.strength = Some(Strength::Quaternary),
                ("ks", "identic") => options.strength = Some(Strength::Identical),
                ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
                ("ka", "noignore") => options.alternate_handling = Some(AlternateHandling::NonIgnorable),
                ("kc", "true") => options.case_level = Some(CaseLevel::On),
                ("kc", "false") => options.case_level = Some(CaseLevel::Off),
                ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
                ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
                ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
                ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
                // The preferences have the first two. Text is always normalized.
                ("kn" | "kk", "true" | "false") | ("kf", "upper" | "lower" | "false") => {}
                ("kb", _) if (value == "true") == tag.starts_with("fr-ca") => {}
                ("kb" | "kr" | "kh" | "vt", _) | ("co", "search" | "searchjl" | "big5han" | "gb2312") => {
                    return Err(SqlError::unsupported(format!("the collation setting \"{key}-{value}\"")));
                }
                ("ks" | "ka" | "kc" | "kv" | "kn" | "kk" | "kf", _) => return Err(invalid()),
                _ => {}
            }
        }
        let icu = CollatorBorrowed::try_new(CollatorPreferences::from(&parsed), options).map_err(|_| invalid())?;
        let ascii = AsciiWeights::of_locale(&tag);
        Ok(Self(Arc::new(State { settings: Settings { locale: tag, deterministic, variant }, icu, ascii })))
    }

    /// Whether texts are equal only if their bytes are.
    pub fn is_deterministic(&self) -> bool {
        self.0.settings.deterministic
    }

    /// Whether ICU takes two texts for equal.
    pub fn is_equal(&self, left: &str, right: &str) -> bool {
        self.0.icu.compare(left, right).is_eq()
    }

    /// Compares two texts as their sort keys would compare. Either may be a sort key already. Errors as for [`Collator::key`].
    #[inline]
    pub fn compare(&self, left: &Datum, right: &Datum) -> Result<Ordering> {
        match self.compare_short(left, right) {
            Some(order) => Ok(order),
            None => Ok(self.key(left)?.cmp(&self.key(right)?)),
        }
    }

    /// Compares two values like [`Collator::compare_utf8`]. Returns `None` also if one of them is no text.
    #[inline]
    pub fn compare_short(&self, left: &Datum, right: &Datum) -> Option<Ordering> {
        self.compare_utf8(compared_text(left)?.as_bytes(), compared_text(right)?.as_bytes())
    }

    /// Compares two texts in UTF-8 without making their keys. Returns `None` if one is so long that the memory for the
    /// comparison would have to be reserved.
    #[inline]
    pub fn compare_utf8(&self, left: &[u8], right: &[u8]) -> Option<Ordering> {
        if left.len().max(right.len()) > PIECE_BYTES {
            return None;
        }
        if self.0.settings.variant.libc {
            return self.compare_as_libc(left, right);
        }
        self.0.ascii.and_then(|ascii| ascii.compare(left, right)).or_else(|| self.compare_by_icu(left, right))
    }

    fn compare_as_libc(&self, left: &[u8], right: &[u8]) -> Option<Ordering> {
        let by_table = self.0.ascii.and_then(|ascii| ascii.compare_words(left, right));
        if by_table.is_some_and(Ordering::is_ne) {
            return by_table;
        }
        let left = str::from_utf8(left).ok()?;
        let right = str::from_utf8(right).ok()?;
        let order = by_table.unwrap_or_else(|| self.0.icu.compare(left, right));
        Some(order.then_with(|| libc::compare(left, right)).then_with(|| left.cmp(right)))
    }

    fn compare_by_icu(&self, left: &[u8], right: &[u8]) -> Option<Ordering> {
        let order = self.0.icu.compare(str::from_utf8(left).ok()?, str::from_utf8(right).ok()?);
        Some(if self.is_deterministic() { order.then_with(|| left.cmp(right)) } else { order })
    }

    /// Returns the sort key of a text, or `None` for any other value. This is ICU's sort key, which contains no zero
    /// byte. A deterministic collator appends a zero byte and the text. Only a supervised statement can get an error:
    /// 53200, or its pending interrupt. A collator [of documents](Collator::of_documents) also has a key for `jsonb`.
    pub fn key(&self, value: &Datum) -> Result<Option<Bytes>> {
        if let Datum::Collated(collated) = value {
            return Ok(Some(collated.key.clone()));
        }
        let key = match value {
            Datum::Jsonb(document) if self.0.settings.variant.documents => {
                Some(crate::codec::collated_json(document.root(), &|text| self.key_of_text(text))?)
            }
            _ => compared_text(value).map(|text| self.key_of_text(&text)).transpose()?,
        };
        Ok(key.map(Bytes::from))
    }

    fn key_of_text(&self, text: &str) -> Result<Vec<u8>> {
        let is_libc = self.0.settings.variant.libc;
        let key_bytes = if text.len() <= PIECE_BYTES { text.len() * 5 / 2 + 8 } else { self.measure_key(text)? };
        let key_bytes = key_bytes + if is_libc { text.len() + 1 } else { 0 };
        // The library collects the later levels of a key in buffers of its own.
        let _reserved = memory::reserve(2 * key_bytes)?;
        let mut key = Vec::with_capacity(key_bytes);
        let by_table = |ascii: &AsciiWeights| match is_libc {
            true => ascii.write_key_of_words(text, &mut key),
            false => ascii.write_key(text, &mut key),
        };
        if !self.0.ascii.is_some_and(by_table) {
            let Ok(()) = self.0.icu.write_sort_key_to(text, &mut key);
        }
        if is_libc {
            key.push(LEVEL_SEPARATOR);
            key.extend(libc::weights(text));
        }
        if self.is_deterministic() {
            key.push(0);
            key.extend_from_slice(text.as_bytes());
        }
        Ok(key)
    }

    /// Returns the approximate size of the sort key of a long text. One character can have dozens of bytes in a key,
    /// and the library writes a key in one step. So the keys of short pieces are made first, with an interrupt check
    /// for each.
    #[cold]
    fn measure_key(&self, mut text: &str) -> Result<usize> {
        let mut bytes = text.len();
        let mut key = Vec::new();
        while !text.is_empty() {
            supervision::poll()?;
            let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES));
            key.clear();
            let Ok(()) = self.0.icu.write_sort_key_to(piece, &mut key);
            bytes += key.len();
            text = rest;
        }
        Ok(bytes)
    }

    /// Extracts the original text from a sort key of a deterministic collator.
    pub fn text_of_key(key: &[u8]) -> Option<&str> {
        std::str::from_utf8(&key[key.iter().position(|byte| *byte == 0)? + 1..]).ok()
    }
}

/// Returns the characters by which a text, or the text of a sort key, is compared.
#[inline]
fn compared_text(value: &Datum) -> Option<Cow<'_, str>> {
    let value = if let Datum::Collated(collated) = value { &collated.value } else { value };
    match value {
        Datum::Text(text) => Some(Cow::Borrowed(text)),
        Datum::Bpchar(text) => Some(Cow::Borrowed(text.trim_end_matches(' '))),
        Datum::Citext(text) => Some(Cow::Owned(characters::lowercase_text(text))),
        _ => None,
    }
}

impl PartialEq for Collator {
    fn eq(&self, other: &Self) -> bool {
        self.0.settings == other.0.settings
    }
}

impl Eq for Collator {}

impl std::fmt::Debug for Collator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The text identifies a constant rule, so it must differ between collators.
        let Settings { locale, deterministic, variant } = &self.0.settings;
        let marks = [(!deterministic, "nondeterministic"), (variant.libc, "libc"), (variant.documents, "jsonb")];
        f.write_str(locale)?;
        marks.iter().filter(|(is_set, _)| *is_set).try_for_each(|(_, mark)| write!(f, " ({mark})"))
    }
}

impl From<Collator> for Settings {
    fn from(collator: Collator) -> Self {
        collator.0.settings.clone()
    }
}

impl TryFrom<Settings> for Collator {
    type Error = String;

    fn try_from(settings: Settings) -> std::result::Result<Self, String> {
        Self::shared(&settings.locale, settings.deterministic, settings.variant)
            .map_err(|error| error.message().to_owned())
    }
}
