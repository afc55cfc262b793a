//! The collations that every database has in `pg_catalog`.

use std::sync::LazyLock;

use alluvium_types::collation::{case, locale};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use super::{C, Collation, DEFAULT, Provider};
use crate::{Oid, PG_CATALOG_OID};

/// The built-in collations with fixed OIDs, as OID, name, provider and locale.
const FIXED: &[(Oid, &str, Provider, &str)] = &[
    (DEFAULT, "default", Provider::Default, ""),
    (811, "pg_c_utf8", Provider::Builtin, case::SIMPLE),
    (C, "C", Provider::Libc, "C"),
    (951, "POSIX", Provider::Libc, "POSIX"),
    (962, "ucs_basic", Provider::Builtin, case::ASCII),
    (963, "unicode", Provider::Icu, "und"),
    (6411, "pg_unicode_fast", Provider::Builtin, case::FULL),
    (12_341, "C.utf8", Provider::Libc, "C.utf8"),
    (12_342, "C.UTF-8", Provider::Libc, "C.UTF-8"),
];

/// The locales of CLDR. New ones go to the end: their positions are their OIDs.
const LOCALES: &str = include_str!("locales.txt");

/// The OID of the first `<locale>-x-icu`.
const FIRST_ICU: Oid = 14_000;
/// The OID of the first locale under its names in the C library. Each has two: `de_DE.utf8` and `de_DE`.
const FIRST_LIBC: Oid = 15_000;

/// Returns all built-in collations, ordered by OID.
pub(super) fn all() -> &'static [Collation] {
    static ALL: LazyLock<Vec<Collation>> = LazyLock::new(|| {
        let fixed = FIXED.iter().map(|(oid, name, provider, locale)| new(*oid, (*name).to_owned(), *provider, locale));
        let icu = (FIRST_ICU..).zip(LOCALES.split_whitespace());
        let icu = icu.map(|(oid, locale)| new(oid, format!("{locale}-x-icu"), Provider::Icu, locale));
        let regional = LOCALES.split_whitespace().map(|locale| locale.replace('-', "_"));
        let mut libc: Vec<Collation> = Vec::new();
        for (oid, name) in (FIRST_LIBC..).step_by(2).zip(regional.filter(|name| locale::is_libc_name(name))) {
            let full = format!("{name}.utf8");
            libc.extend([new(oid, full.clone(), Provider::Libc, &full), new(oid + 1, name, Provider::Libc, &full)]);
        }
        fixed.chain(icu).chain(libc).collect()
    });
    &ALL
}

fn new(oid: Oid, name: String, provider: Provider, locale: &str) -> Collation {
    let collation = Collation {
        oid,
        schema: PG_CATALOG_OID,
        name,
        owner: BOOTSTRAP_ROLE_OID,
        provider,
        locale: locale.to_owned(),
        ctype: locale.to_owned(),
        deterministic: true,
        version: None,
    };
    Collation { version: collation.actual_version().map(str::to_owned), ..collation }
}
