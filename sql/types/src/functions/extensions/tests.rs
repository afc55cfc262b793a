//! The definitions of extensions, and the functions that no script covers.

use super::*;
use crate::DataType as T;
use crate::Datum;
use crate::functions::EvalContext;

fn call(name: &str, args: &[Datum]) -> Datum {
    let function = registry::functions(name).iter().find(|function| function.args().len() == args.len()).unwrap();
    function.call(&EvalContext::detached(), args, function.args()).unwrap()
}

#[test]
fn names_have_the_uuids_that_postgres_gives_them() {
    let text = |value: Datum| crate::text::to_string(&value, T::UUID, &EvalContext::detached()).expect("text");
    let name = [call("uuid_ns_url", &[]), Datum::text("http://www.postgresql.org")];
    assert_eq!(text(call("uuid_generate_v3", &name)), "cf16fe52-3365-3a1f-8572-288d8d2aaa46");
    assert_eq!(text(call("uuid_generate_v5", &name)), "e1ee1ad4-cd4e-5889-962a-4f605a68d94e");
    for (function, version) in [("uuid_generate_v1", '1'), ("uuid_generate_v4", '4')] {
        assert_eq!(text(call(function, &[])).chars().nth(14), Some(version), "{function}");
    }
}

#[test]
fn digests_are_those_of_pgcrypto() {
    let hex = |value: Datum| crate::text::to_string(&value, T::BYTEA, &EvalContext::detached()).expect("text");
    let texts = ["Hi There", "sha1"].map(Datum::text);
    assert_eq!(hex(call("digest", &texts)), "\\x4b3aed5f9fe40159b499536fb8a10cdf3bc62b4c");
    let texts = ["what do ya want for nothing?", "Jefe", "sha256"].map(Datum::text);
    let expected = "\\x5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
    assert_eq!(hex(call("hmac", &texts)), expected);
}

#[test]
fn a_name_belongs_to_the_extension_that_has_all_its_functions() {
    for (name, owner, namesake) in [
        ("similarity", Some("pg_trgm"), None),
        ("similarity_op", Some("pg_trgm"), None),
        ("each", Some("hstore"), None),
        ("ltree_eq", Some("ltree"), None),
        ("max", None, Some("citext")),
        ("gen_random_uuid", None, Some("pgcrypto")),
        ("lower", None, None),
    ] {
        assert_eq!((extension_of_function(name), extension_with_namesake(name)), (owner, namesake), "{name}");
    }
}

/// A stored definition marks a namesake without the name of its extension.
#[test]
fn no_two_extensions_have_functions_of_one_name() {
    let mut owners = HashMap::new();
    for (name, extension) in registry::callable().filter_map(|(name, extension)| Some((name, extension?))) {
        assert_eq!(*owners.entry(name).or_insert(extension), extension, "{name}");
    }
}
