//! The extension `uuid-ossp`: UUIDs of versions 1, 3, 4 and 5.

use alluvium_base::error::Result;
use sha2::Digest;

use super::pgcrypto::random_bytes;
use super::{AvailableExtension, Oids};
use crate::functions::framework::define::{scalar, string, unexpected};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

/// The extension `uuid-ossp`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[FUNCTIONS],
    oids: Oids {
        functions: "
            uuid_generate_v1 9020()
            uuid_generate_v1mc 9021()
            uuid_generate_v3 9022(uuid,text)
            uuid_generate_v4 9023()
            uuid_generate_v5 9024(uuid,text)
            uuid_nil 9025()
            uuid_ns_dns 9026()
            uuid_ns_oid 9027()
            uuid_ns_url 9028()
            uuid_ns_x500 9029()",
        ..Oids::NONE
    },
    ..AvailableExtension::new("uuid-ossp", "1.1", "generate universally unique identifiers (UUIDs)")
};

static FUNCTIONS: &[ScalarFunction] = &[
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
];

fn datum(builder: uuid::Builder) -> Datum {
    known(builder.into_uuid())
}

fn known(uuid: uuid::Uuid) -> Datum {
    Datum::Uuid(uuid.into_bytes())
}

/// Generates a version 1 UUID from the time, with a random node instead of a network card's address.
fn time_based(context: &ValueContext) -> Datum {
    /// The time from the UUID epoch, 1582-10-15, to 2000-01-01, in units of 100 ns.
    const TO_2000: u64 = 0x01B2_1DD2_1381_4000 + 946_684_800 * 10_000_000;
    let random = random_bytes();
    // Those of one microsecond differ in the random bits.
    let ticks = TO_2000.wrapping_add_signed((context.clock)() * 10) + u64::from(random[8] % 10);
    let mut node: [u8; 6] = std::array::from_fn(|at| random[at]);
    // A multicast address belongs to no card.
    node[0] |= 1;
    let sequence = [0x80 | random[6] & 0x3F, random[7]];
    let rest: [u8; 8] = std::array::from_fn(|at| if at < 2 { sequence[at] } else { node[at - 2] });
    let low = ticks as u32;
    let middle = (ticks >> 32) as u16;
    let high = (ticks >> 48) as u16 & 0x0FFF | 0x1000;
    known(uuid::Uuid::from_fields(low, middle, high, &rest))
}

/// Returns the hash input for UUIDs of versions 3 and 5: the namespace and the name.
fn named(args: &[Datum]) -> Result<Vec<u8>> {
    let Datum::Uuid(space) = &args[0] else { return Err(unexpected(&args[0])) };
    Ok([&space[..], string(&args[1])?.as_bytes()].concat())
}
