//! Collations. Text compares by bytes here, as in PostgreSQL's collation "C"; the database's default is the same.
//!
//! A column may also be declared with a language's collation, under the names that PostgreSQL gives to those of ICU. All of
//! these are deterministic: two texts are equal when their bytes are, so keys, joins, grouping and LIKE need not know of
//! them. What they order differently is refused (`binder/collation.rs`), because a wrong order would go unnoticed.

use super::Oid;
use crate::error::{Result, SqlError, SqlState};
use crate::types::{BaseType, DataType};

/// The database's own: `pg_collation.oid`.
pub const DEFAULT: Oid = 100;

/// Those that order by bytes: OID, name, provider and locale.
const BY_BYTES: &[(Oid, &str, &str, Option<&str>)] = &[
    (DEFAULT, "default", "d", None),
    (950, "C", "c", Some("C")),
    (951, "POSIX", "c", Some("POSIX")),
    (12_340, "ucs_basic", "c", Some("C")),
    (12_341, "C.utf8", "c", Some("C.utf8")),
];

/// Locales whose collation is called `<locale>-x-icu`. New ones go to the end: their places are their OIDs.
const LOCALES: &[&str] = &[
    "und", "af", "am", "ar", "as", "be", "bg", "bn", "bs", "ca", "cs", "cy", "da", "de", "de-AT", "de-CH", "de-DE",
    "en", "en-AU", "en-CA", "en-GB", "en-IE", "en-IN", "en-NZ", "en-US", "eo", "es", "es-419", "es-ES", "es-MX", "et",
    "eu", "fa", "fi", "fi-FI", "fil", "fo", "fr", "fr-BE", "fr-CA", "fr-CH", "fr-FR", "fy", "ga", "gl", "gu", "he",
    "hi", "hr", "hu", "id", "is", "it", "it-IT", "ja", "ja-JP", "ka", "kk", "km", "kn", "ko", "ko-KR", "ky", "lb",
    "lo", "lv", "mk", "ml", "mn", "mr", "ms", "mt", "my", "nb", "nb-NO", "ne", "nl", "nl-BE", "nl-NL", "nn", "no",
    "pa", "pl", "pl-PL", "ps", "pt", "pt-BR", "pt-PT", "rm", "ro", "ru", "ru-RU", "si", "sk", "sl", "sq", "sr",
    "sr-Cyrl", "sr-Latn", "sv", "sv-FI", "sv-SE", "sw", "ta", "te", "th", "uk", "uk-UA", "ur", "uz", "vi", "yue", "zh",
    "zh-Hans", "zh-Hant", "zu",
];

/// Languages in which `upper` and `lower` differ from those of all others.
const OWN_CASE: &[&str] = &["az", "el", "lt", "tr"];

const FIRST_LOCALE: Oid = 14_000;

/// A row of `pg_collation`.
pub struct Collation {
    /// `oid`
    pub oid: Oid,
    /// `collname`
    pub name: String,
    /// `collprovider`
    pub provider: &'static str,
    /// `collcollate`, or `colliculocale` of ICU's.
    pub locale: Option<&'static str>,
}

/// All collations.
pub fn all() -> impl Iterator<Item = Collation> {
    let by_bytes = BY_BYTES.iter().map(|(oid, name, provider, locale)| Collation {
        oid: *oid,
        name: (*name).to_owned(),
        provider,
        locale: *locale,
    });
    by_bytes.chain((FIRST_LOCALE..).zip(LOCALES).map(|(oid, locale)| Collation {
        oid,
        name: format!("{locale}-x-icu"),
        provider: "i",
        locale: Some(locale),
    }))
}

/// The collation of a name.
pub fn find(name: &str) -> Result<Oid> {
    if let Some(found) = all().find(|collation| collation.name == name) {
        return Ok(found.oid);
    }
    let language = name.strip_suffix("-x-icu").and_then(|locale| locale.split('-').next());
    if language.is_some_and(|language| OWN_CASE.contains(&language)) {
        return Err(SqlError::unsupported(format!("collation \"{name}\"")));
    }
    let message = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
}

/// Its name.
pub fn name(oid: Oid) -> Option<String> {
    all().find(|collation| collation.oid == oid).map(|collation| collation.name)
}

/// Whether it orders text by its bytes.
pub fn is_by_bytes(oid: Oid) -> bool {
    oid < FIRST_LOCALE
}

/// Whether PostgreSQL converts case and classifies characters only within ASCII under it.
pub fn has_ascii_classes(oid: Oid) -> bool {
    BY_BYTES.iter().any(|(own, .., locale)| *own == oid && matches!(locale, Some("C" | "POSIX")))
}

/// Whether values of a type are text, or arrays of it, and so have a collation.
pub fn is_collatable(data_type: DataType) -> bool {
    matches!(data_type.base, BaseType::Text | BaseType::Varchar | BaseType::Bpchar | BaseType::Citext | BaseType::Name)
}
