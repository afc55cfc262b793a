//! The extensions that can be created, and the functions of `uuid-ossp` and the digests of `pgcrypto`.

pub mod citext;
pub mod cron;
pub(crate) mod crypt;
pub(crate) mod distance;
pub(crate) mod hstore;
pub mod trigram;
pub(crate) mod unaccent;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use hmac::{EagerHash, Hmac, KeyInit, Mac};
use rand::RngCore;
use sha2::Digest;

use super::framework::define::{bytea, int4, scalar, string};
use super::{EvalContext, ScalarFunction};
use crate::{BaseType, DataType as T, Datum};

/// An extension that CREATE EXTENSION accepts.
#[derive(Debug)]
#[allow(missing_docs)]
pub struct AvailableExtension {
    pub name: &'static str,
    pub version: &'static str,
    pub comment: &'static str,
    /// The names of its functions, unless `pg_catalog` has functions of the same name.
    pub functions: &'static [&'static str],
}

impl AvailableExtension {
    /// Whether a role with CREATE on the database may create it. The others need a superuser.
    pub fn is_trusted(&self) -> bool {
        !matches!(self.name, "moddatetime" | cron::PG_CRON | "pg_stat_statements")
    }
}

/// The name of the extension that has a type of this name.
pub fn extension_of_type(name: &str) -> Option<&'static str> {
    match name {
        "citext" => Some("citext"),
        "hstore" => Some("hstore"),
        "ltree" | "lquery" | "ltxtquery" => Some("ltree"),
        _ => None,
    }
}

/// The name of the extension that has all built-in functions of this name.
pub fn extension_of_function(name: &str) -> Option<&'static str> {
    EXTENSIONS.iter().find(|extension| extension.functions.contains(&name)).map(|extension| extension.name)
}

/// The name of the extension that has a built-in function or operator, by its name and the types that it takes and returns.
pub fn extension_of_routine(name: &str, types: impl IntoIterator<Item = T>) -> Option<&'static str> {
    let mut first = None;
    for data_type in types {
        if let Some(extension) = data_type.extension() {
            return Some(extension);
        }
        first.get_or_insert(data_type.base);
    }
    match (name, first) {
        ("%" | "<%" | "%>" | "<<%" | "%>>" | "<->" | "<<->" | "<->>" | "<<<->" | "<->>>", Some(BaseType::Text)) => {
            Some("pg_trgm")
        }
        ("<->", Some(base)) if base != BaseType::Tsquery => Some("btree_gist"),
        // The functions behind the operators of trigrams.
        _ if name.contains("similarity") => Some("pg_trgm"),
        _ => extension_of_function(name),
    }
}

/// All of them.
pub static EXTENSIONS: &[AvailableExtension] = &[
    AvailableExtension {
        name: "btree_gin",
        version: "1.3",
        comment: "support for indexing common datatypes in GIN",
        functions: &[],
    },
    AvailableExtension {
        name: "btree_gist",
        version: "1.7",
        comment: "support for indexing common datatypes in GiST",
        functions: &[],
    },
    AvailableExtension {
        name: "citext",
        version: "1.6",
        comment: "data type for case-insensitive character strings",
        functions: &["citext_cmp", "citext_larger", "citext_smaller"],
    },
    AvailableExtension {
        name: "hstore",
        version: "1.8",
        comment: "data type for storing sets of (key, value) pairs",
        functions: &[
            "akeys",
            "avals",
            "defined",
            "delete",
            "each",
            "exist",
            "hstore",
            "populate_record",
            "skeys",
            "slice",
            "svals",
        ],
    },
    AvailableExtension {
        name: "ltree",
        version: "1.2",
        comment: "data type for hierarchical tree-like structures",
        functions: &["index", "lca", "ltree2text", "nlevel", "subltree", "subpath", "text2ltree"],
    },
    AvailableExtension {
        name: "moddatetime",
        version: "1.0",
        comment: "functions for tracking last modification time",
        functions: &["moddatetime"],
    },
    AvailableExtension {
        name: "pgcrypto",
        version: "1.3",
        comment: "cryptographic functions",
        functions: &["crypt", "digest", "gen_random_bytes", "gen_salt", "hmac"],
    },
    AvailableExtension { name: cron::PG_CRON, version: "1.6", comment: "Job scheduler for PostgreSQL", functions: &[] },
    AvailableExtension {
        name: "pg_trgm",
        version: "1.6",
        comment: "text similarity measurement and index searching based on trigrams",
        functions: &["set_limit", "show_limit", "show_trgm", "similarity", "strict_word_similarity", "word_similarity"],
    },
    AvailableExtension {
        name: "pg_stat_statements",
        version: "1.10",
        comment: "track planning and execution statistics of all SQL statements executed",
        functions: &["pg_stat_statements_reset"],
    },
    AvailableExtension { name: "plpgsql", version: "1.0", comment: "PL/pgSQL procedural language", functions: &[] },
    AvailableExtension {
        name: "unaccent",
        version: "1.1",
        comment: "text search dictionary that removes accents",
        functions: &["unaccent", "unaccent_init", "unaccent_lexize"],
    },
    AvailableExtension {
        name: "uuid-ossp",
        version: "1.1",
        comment: "generate universally unique identifiers (UUIDs)",
        functions: &[
            "uuid_generate_v1",
            "uuid_generate_v1mc",
            "uuid_generate_v3",
            "uuid_generate_v4",
            "uuid_generate_v5",
            "uuid_nil",
            "uuid_ns_dns",
            "uuid_ns_oid",
            "uuid_ns_url",
            "uuid_ns_x500",
        ],
    },
];

/// The signatures.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("uuid_generate_v1", &[], T::UUID, |context, _| Ok(time_based(context))).volatile(),
    scalar("uuid_generate_v1mc", &[], T::UUID, |context, _| Ok(time_based(context))).volatile(),
    scalar("uuid_generate_v3", &[T::UUID, T::TEXT], T::UUID, |_, args| {
        let hash: [u8; 16] = md5::Md5::digest(named(args)?).into();
        Ok(datum(uuid::Builder::from_md5_bytes(hash)))
    }),
    scalar("uuid_generate_v4", &[], T::UUID, |_, _| Ok(datum(uuid::Builder::from_random_bytes(random_bytes()))))
        .volatile(),
    scalar("uuid_generate_v5", &[T::UUID, T::TEXT], T::UUID, |_, args| {
        let hash: [u8; 20] = sha1::Sha1::digest(named(args)?).into();
        let first: [u8; 16] = std::array::from_fn(|at| hash[at]);
        Ok(datum(uuid::Builder::from_sha1_bytes(first)))
    }),
    scalar("uuid_nil", &[], T::UUID, |_, _| Ok(known(uuid::Uuid::nil()))),
    scalar("uuid_ns_dns", &[], T::UUID, |_, _| Ok(known(uuid::Uuid::NAMESPACE_DNS))),
    scalar("uuid_ns_oid", &[], T::UUID, |_, _| Ok(known(uuid::Uuid::NAMESPACE_OID))),
    scalar("uuid_ns_url", &[], T::UUID, |_, _| Ok(known(uuid::Uuid::NAMESPACE_URL))),
    scalar("uuid_ns_x500", &[], T::UUID, |_, _| Ok(known(uuid::Uuid::NAMESPACE_X500))),
    scalar("digest", &[T::TEXT, T::TEXT], T::BYTEA, |_, args| {
        hash(string(&args[1])?, None, string(&args[0])?.as_bytes())
    }),
    scalar("digest", &[T::BYTEA, T::TEXT], T::BYTEA, |_, args| hash(string(&args[1])?, None, bytea(&args[0])?)),
    scalar("hmac", &[T::TEXT, T::TEXT, T::TEXT], T::BYTEA, |_, args| {
        hash(string(&args[2])?, Some(string(&args[1])?.as_bytes()), string(&args[0])?.as_bytes())
    }),
    scalar("hmac", &[T::BYTEA, T::BYTEA, T::TEXT], T::BYTEA, |_, args| {
        hash(string(&args[2])?, Some(bytea(&args[1])?), bytea(&args[0])?)
    }),
    scalar("gen_random_bytes", &[T::INT4], T::BYTEA, |_, args| {
        let length = usize::try_from(int4(&args[0])?).ok().filter(|length| (1..=1024).contains(length));
        let length = length
            .ok_or_else(|| SqlError::new(SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "Length not in range"))?;
        let mut bytes = vec![0; length];
        fill_randomly(&mut bytes);
        Ok(Datum::Bytea(bytes.into()))
    })
    .volatile(),
];

#[expect(clippy::disallowed_methods, reason = "these functions are random by definition")]
fn fill_randomly(bytes: &mut [u8]) {
    rand::rng().fill_bytes(bytes);
}

pub(super) fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    fill_randomly(&mut bytes);
    bytes
}

fn datum(builder: uuid::Builder) -> Datum {
    known(builder.into_uuid())
}

fn known(uuid: uuid::Uuid) -> Datum {
    Datum::Uuid(Arc::new(uuid.into_bytes()))
}

/// Version 1: the time, and a random node instead of a network card's address.
fn time_based(context: &EvalContext) -> Datum {
    /// From 1582-10-15, where these count from, to 2000-01-01, in units of 100 ns.
    const TO_2000: u64 = 0x01B2_1DD2_1381_4000 + 946_684_800 * 10_000_000;
    let random = random_bytes();
    // Those of one microsecond differ in the random bits.
    let ticks = TO_2000.wrapping_add_signed((context.clock)() * 10) + u64::from(random[8] % 10);
    let mut node: [u8; 6] = std::array::from_fn(|at| random[at]);
    // A multicast address belongs to no card.
    node[0] |= 1;
    let sequence = [0x80 | random[6] & 0x3F, random[7]];
    let rest: [u8; 8] = std::array::from_fn(|at| if at < 2 { sequence[at] } else { node[at - 2] });
    let (low, middle, high) = (ticks as u32, (ticks >> 32) as u16, (ticks >> 48) as u16 & 0x0FFF | 0x1000);
    known(uuid::Uuid::from_fields(low, middle, high, &rest))
}

/// The hash input of versions 3 and 5: the namespace and the name.
fn named(args: &[Datum]) -> Result<Vec<u8>> {
    let Datum::Uuid(space) = &args[0] else { return Err(super::framework::define::unexpected(&args[0])) };
    Ok([&space[..], string(&args[1])?.as_bytes()].concat())
}

/// The digest of data by the name of its algorithm; with a key, its HMAC.
fn hash(algorithm: &str, key: Option<&[u8]>, data: &[u8]) -> Result<Datum> {
    fn of<D: EagerHash + Digest>(key: Option<&[u8]>, data: &[u8]) -> Datum {
        let Some(key) = key else { return Datum::Bytea(D::digest(data).to_vec().into()) };
        let keyed = Hmac::<D>::new_from_slice(key).expect("HMAC takes a key of any length");
        Datum::Bytea(keyed.chain_update(data).finalize().into_bytes().to_vec().into())
    }
    Ok(match algorithm.to_ascii_lowercase().as_str() {
        "md5" => of::<md5::Md5>(key, data),
        "sha1" => of::<sha1::Sha1>(key, data),
        "sha224" => of::<sha2::Sha224>(key, data),
        "sha256" => of::<sha2::Sha256>(key, data),
        "sha384" => of::<sha2::Sha384>(key, data),
        "sha512" => of::<sha2::Sha512>(key, data),
        _ => {
            let message = format!("Cannot use \"{algorithm}\": No such hash algorithm");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(name: &str, args: &[Datum]) -> Datum {
        let fits = |function: &&ScalarFunction| function.name == name && function.args.len() == args.len();
        let function = FUNCTIONS.iter().find(fits).expect("the function is there");
        crate::functions::FunctionRef::builtin(function)
            .call(&EvalContext::detached(), args, function.args)
            .expect("it answers")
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
}
