//! Tests of the stored form of sort keys. Their order is tested against PostgreSQL by `sql/tests/sessions/text/collation_*.slt`.

use super::{Collator, VERSION};
use crate::Datum;

/// Indexes hold sort keys. After an update of either crate, `VERSION` must change, so that they are rebuilt.
#[test]
fn the_version_is_that_of_the_library() {
    let lock = include_str!("../../../../Cargo.lock");
    assert!(lock.contains(&format!("name = \"icu_collator\"\nversion = \"{VERSION}\"")));
    assert!(lock.contains("name = \"icu_collator_data\"\nversion = \"2.4.0\""));
}

#[test]
fn a_deterministic_key_holds_its_text() {
    for locale in ["und", "de@collation=phonebook", "en-u-kn-ks-identic", "th_TH.UTF-8"] {
        let collator = Collator::new(locale, true).unwrap();
        let stored: Collator = serde_json::from_str(&serde_json::to_string(&collator).unwrap()).unwrap();
        for text in ["", "Müller 100", "\u{1}\u{ffff}", "ก 日本 000"] {
            let key = collator.key(&Datum::text(text)).unwrap().unwrap();
            assert_eq!(Collator::text_of_key(&key), Some(text), "{locale}");
            assert_eq!(stored.key(&Datum::text(text)).unwrap(), Some(key), "{locale}");
        }
    }
    assert!(serde_json::from_str::<Collator>(r#"{"locale":"no such locale","deterministic":true}"#).is_err());
}
