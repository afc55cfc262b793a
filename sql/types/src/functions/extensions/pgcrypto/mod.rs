//! The extension `pgcrypto`: digests, random bytes, password hashes, ciphers and PGP messages.

mod cipher;
mod crypt;
mod pgp;
mod sha_crypt;

use alluvium_base::error::{Result, SqlError, SqlState};
use hmac::{EagerHash, Hmac, KeyInit, Mac};
use rand::Rng;
use sha2::Digest;

use super::{AvailableExtension, Oids};
use crate::functions::ScalarFunction;
use crate::functions::framework::define::{bytea, int4, scalar, string};
use crate::{DataType as T, Datum};

/// The extension `pgcrypto`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[FUNCTIONS, crypt::FUNCTIONS, cipher::FUNCTIONS, pgp::FUNCTIONS, pgp::ARMOR],
    table_functions: pgp::TABLE_FUNCTIONS,
    aliases: &["gen_random_uuid"],
    oids: Oids {
        functions: "
            armor 15600(bytea) 15601(bytea,_text,_text)
            crypt 9611(text,text)
            dearmor 15602(text)
            decrypt 15603(bytea,bytea,text)
            decrypt_iv 15604(bytea,bytea,bytea,text)
            digest 9010(text,text) 9011(bytea,text)
            encrypt 15605(bytea,bytea,text)
            encrypt_iv 15606(bytea,bytea,bytea,text)
            fips_mode 15627()
            gen_random_bytes 9014(int4)
            gen_salt 9612(text) 9613(text,int4)
            hmac 9012(text,text,text) 9013(bytea,bytea,text)
            pgp_armor_headers 15607(text)
            pgp_key_id 15608(bytea)
            pgp_pub_decrypt 15609(bytea,bytea) 15610(bytea,bytea,text) 15611(bytea,bytea,text,text)
            pgp_pub_decrypt_bytea 15612(bytea,bytea) 15613(bytea,bytea,text) 15614(bytea,bytea,text,text)
            pgp_pub_encrypt 15615(text,bytea) 15616(text,bytea,text)
            pgp_pub_encrypt_bytea 15617(bytea,bytea) 15618(bytea,bytea,text)
            pgp_sym_decrypt 15619(bytea,text) 15620(bytea,text,text)
            pgp_sym_decrypt_bytea 15621(bytea,text) 15622(bytea,text,text)
            pgp_sym_encrypt 15623(text,text) 15624(text,text,text)
            pgp_sym_encrypt_bytea 15625(bytea,text) 15626(bytea,text,text)",
        ..Oids::NONE
    },
    ..AvailableExtension::new("pgcrypto", "1.4", "cryptographic functions")
};

static FUNCTIONS: &[ScalarFunction] = &[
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
    // The algorithms do not come from OpenSSL, so its FIPS mode never restricts them.
    scalar("fips_mode", &[], T::BOOL, |_, _| Ok(Datum::Bool(false))).volatile(),
    scalar("gen_random_bytes", &[T::INT4], T::BYTEA, |_, args| {
        let length = usize::try_from(int4(&args[0])?).ok().filter(|length| (1..=1024).contains(length));
        let length = length.ok_or_else(|| failure("Length not in range"))?;
        let mut bytes = vec![0; length];
        fill_randomly(&mut bytes);
        Ok(Datum::Bytea(bytes.into()))
    })
    .volatile(),
];

/// An error of the extension: 39000.
fn failure(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, message)
}

#[expect(clippy::disallowed_methods, reason = "these functions are random by definition")]
fn fill_randomly(bytes: &mut [u8]) {
    rand::rng().fill_bytes(bytes);
}

pub(crate) fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    fill_randomly(&mut bytes);
    bytes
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
        "ripemd160" => of::<ripemd::Ripemd160>(key, data),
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
