//! Tests of the stored form of sort keys. Their order is tested against PostgreSQL by `sql/tests/sessions/text/collation_*.slt`.

use icu_collator::CollatorBorrowed;

use super::ascii::LANGUAGES;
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

#[test]
fn the_keys_of_ascii_are_those_of_the_library() {
    let mut texts: Vec<String> = (' '..='~').flat_map(|a| (' '..='~').map(move |b| format!("{a}{b}"))).collect();
    texts.extend((0..300).flat_map(|run| ["x".repeat(run), format!("{0}X{0}", "x".repeat(run))]));
    for locale in LANGUAGES.into_iter().chain(["en-US", "de-AT", "pt-BR", "fr-CA", "en-US-posix", "cs", "da"]) {
        let collator = Collator::new(locale, false).unwrap();
        let parsed: icu_locale_core::Locale = locale.parse().unwrap();
        let icu = CollatorBorrowed::try_new((&parsed).into(), Default::default()).unwrap();
        for text in &texts {
            let mut expected = Vec::new();
            let Ok(()) = icu.write_sort_key_to(text, &mut expected);
            assert_eq!(collator.key(&Datum::text(text.as_str())).unwrap().unwrap(), expected, "{text} in {locale}");
        }
    }
}

#[test]
fn a_locale_of_the_c_library_sorts_as_glibc_does() {
    // The order of glibc 2.36 under en_US.UTF-8.
    let sorted = [
        "",
        " ",
        "-",
        "--",
        "$",
        "$1",
        "1",
        "a",
        "a ",
        "a$b",
        "a£b",
        "a€b",
        "a 1",
        "a1",
        " ab",
        "a  b",
        "a b",
        "a b-",
        "a b.",
        "a'b",
        "a+b",
        "a-b",
        "a-b.",
        "a.b",
        "a_b",
        "a©b",
        "a°b",
        "a’b",
        "ab",
        "ab ",
        "ab-",
        "ab.",
        "a B",
        "aB",
        "A b",
        "Ab",
        "á b",
        "áb",
        "Dean",
        "de la Cruz",
        "Delgado",
        "De Witt",
    ]
    .map(Datum::text);
    // The second locale has no table for ASCII.
    for locale in ["en_US.UTF-8", "sw_KE.UTF-8"] {
        let opened = Collator::of_libc(locale).unwrap();
        let collator: Collator = serde_json::from_str(&serde_json::to_string(&opened).unwrap()).unwrap();
        assert_ne!(collator, Collator::new(locale, true).unwrap());
        for (at, left) in sorted.iter().enumerate() {
            let key = collator.key(left).unwrap().unwrap();
            assert_eq!(Collator::text_of_key(&key), left.as_str());
            for right in &sorted[at + 1..] {
                assert!(collator.compare(left, right).unwrap().is_lt(), "{left:?} and {right:?} in {locale}");
                assert!(key < collator.key(right).unwrap().unwrap(), "the keys of {left:?} and {right:?} in {locale}");
            }
        }
    }
}

#[test]
fn texts_compare_as_their_keys_do() {
    let parts = ["", "n", "N", "o", "c", "h", "-", "0", "10", "é", "\u{303}", "\u{1}", "ก", "เ"];
    let pairs = parts.iter().flat_map(|a| parts.iter().map(move |b| Datum::text(format!("{a}{b}"))));
    let texts: Vec<Datum> = pairs.collect();
    for locale in ["en-US", "es", "cs", "fr-CA", "th", "en-u-kn", "en-u-ka-shifted", "und-u-ks-level1-kc-true"] {
        for deterministic in [false, true] {
            let collator = Collator::new(locale, deterministic).unwrap();
            let keyed: Vec<_> = texts.iter().map(|text| (text, collator.key(text).unwrap())).collect();
            for (left, left_key) in &keyed {
                for (right, right_key) in &keyed {
                    let order = collator.compare(left, right).unwrap();
                    assert_eq!(order, left_key.cmp(right_key), "{left:?} and {right:?} in {collator:?}");
                }
            }
        }
    }
}

#[test]
fn long_texts_compare_by_their_keys() {
    let collator = Collator::new("en", true).unwrap();
    let [left, right] = ["a", "B"].map(|end| Datum::text("é".repeat(40_000) + end));
    assert_eq!(collator.compare_short(&left, &right), None);
    assert!(collator.compare(&left, &right).unwrap().is_lt());
}
