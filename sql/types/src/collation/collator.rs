//! [`Collator`]: the sort keys of a locale, computed by ICU4X.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};
use bytes::Bytes;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{CollatorBorrowed, CollatorPreferences};
use serde::{Deserialize, Serialize};

use super::locale;
use crate::Datum;

/// The version of the sort keys. Any release of ICU4X may change them, so an index records the version that built it.
pub const VERSION: &str = "2.4.1";
/// The version of Unicode in the data of that release.
pub const UNICODE_VERSION: &str = "18.0";

/// The maximum length of a text whose sort key is computed without reserving memory first.
const PIECE_BYTES: usize = 64 << 10;

/// A collator, which compares text by the rules of a locale. Clones share its state.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "Settings", into = "Settings")]
pub struct Collator(Arc<(Settings, CollatorBorrowed<'static>)>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Settings {
    /// A BCP 47 language tag.
    locale: String,
    deterministic: bool,
}

impl Collator {
    /// Creates the collator for a locale, written in any notation that [`locale::language_tag`] accepts. With
    /// `deterministic`, texts are equal only if their bytes are equal. Fails with 22023 for an invalid locale, and with
    /// 0A000 for a keyword that ICU4X does not support.
    pub fn new(written: &str, deterministic: bool) -> Result<Self> {
        let tag = locale::language_tag(written);
        let invalid = || {
            let message = format!("could not open collator for locale \"{written}\"");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        };
        let parsed = icu_locale_core::Locale::try_from_str(&tag).map_err(|_| invalid())?;
        let mut options = CollatorOptions::default();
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
        Ok(Self(Arc::new((Settings { locale: tag, deterministic }, icu))))
    }

    /// Whether texts are equal only if their bytes are.
    pub fn is_deterministic(&self) -> bool {
        self.0.0.deterministic
    }

    /// Whether ICU takes two texts for equal.
    pub fn is_equal(&self, left: &str, right: &str) -> bool {
        self.0.1.compare(left, right).is_eq()
    }

    /// Returns the sort key of a text, or `None` for any other value. This is ICU's sort key, which contains no zero
    /// byte. A deterministic collator appends a zero byte and the text. Only a supervised statement can get an error:
    /// 53200, or its pending interrupt.
    pub fn key(&self, value: &Datum) -> Result<Option<Bytes>> {
        let text: Cow<'_, str> = match value {
            Datum::Text(text) => Cow::Borrowed(text),
            Datum::Bpchar(text) => Cow::Borrowed(text.trim_end_matches(' ')),
            Datum::Citext(text) => Cow::Owned(text.to_lowercase()),
            Datum::Collated(collated) => return Ok(Some(collated.key.clone())),
            _ => return Ok(None),
        };
        let key_bytes = if text.len() <= PIECE_BYTES { text.len() * 5 / 2 + 8 } else { self.measure_key(&text)? };
        // The library collects the later levels of a key in buffers of its own.
        let _reserved = memory::reserve(2 * key_bytes)?;
        let mut key = Vec::with_capacity(key_bytes);
        let Ok(()) = self.0.1.write_sort_key_to(&text, &mut key);
        if self.is_deterministic() {
            key.push(0);
            key.extend_from_slice(text.as_bytes());
        }
        Ok(Some(key.into()))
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
            let Ok(()) = self.0.1.write_sort_key_to(piece, &mut key);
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

impl PartialEq for Collator {
    fn eq(&self, other: &Self) -> bool {
        self.0.0 == other.0.0
    }
}

impl Eq for Collator {}

impl std::fmt::Debug for Collator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.0.0.locale, if self.is_deterministic() { "" } else { " (nondeterministic)" })
    }
}

impl From<Collator> for Settings {
    fn from(collator: Collator) -> Self {
        collator.0.0.clone()
    }
}

impl TryFrom<Settings> for Collator {
    type Error = String;

    fn try_from(settings: Settings) -> std::result::Result<Self, String> {
        Self::new(&settings.locale, settings.deterministic).map_err(|error| error.message().to_owned())
    }
}
