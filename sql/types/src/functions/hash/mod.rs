//! PostgreSQL's hash functions, with its results: clients make advisory lock keys and shard numbers with them. The hash
//! is Bob Jenkins' lookup3 (<https://burtleburtle.net/bob/c/lookup3.c>) with PostgreSQL's start value.

mod partition;

pub use partition::{has_partition_hash, partition_hash};

use super::ScalarFunction;
use super::framework::define::{int8, scalar};
use crate::{BaseType, DataType as T, Datum};

type State = [u32; 3];

fn mix([mut a, mut b, mut c]: State) -> State {
    for (first, second, third) in [(4, 6, 8), (16, 19, 4)] {
        a = a.wrapping_sub(c) ^ c.rotate_left(first);
        c = c.wrapping_add(b);
        b = b.wrapping_sub(a) ^ a.rotate_left(second);
        a = a.wrapping_add(c);
        c = c.wrapping_sub(b) ^ b.rotate_left(third);
        b = b.wrapping_add(a);
    }
    [a, b, c]
}

fn finish([mut a, mut b, mut c]: State) -> State {
    let step = |changed: &mut u32, by: u32, bits: u32| *changed = (*changed ^ by).wrapping_sub(by.rotate_left(bits));
    step(&mut c, b, 14);
    step(&mut a, c, 11);
    step(&mut b, a, 25);
    step(&mut c, b, 16);
    step(&mut a, c, 4);
    step(&mut b, a, 14);
    step(&mut c, b, 24);
    [a, b, c]
}

/// The 64-bit hash; its low half with seed 0 is the 32-bit one.
pub(crate) fn hash(bytes: &[u8], seed: u64) -> u64 {
    let start = 0x9e37_79b9u32.wrapping_add(bytes.len() as u32).wrapping_add(3_923_095);
    let mut state = [start; 3];
    if seed != 0 {
        state = mix([start.wrapping_add((seed >> 32) as u32), start.wrapping_add(seed as u32), start]);
    }
    let (blocks, rest) = bytes.as_chunks::<12>();
    for block in blocks {
        for (word, bytes) in state.iter_mut().zip(block.as_chunks::<4>().0) {
            *word = word.wrapping_add(u32::from_le_bytes(*bytes));
        }
        state = mix(state);
    }
    for (at, byte) in rest.iter().enumerate() {
        // The lowest byte of the last word is left to the length.
        let at = if at < 8 { at } else { at + 1 };
        state[at / 4] = state[at / 4].wrapping_add(u32::from(*byte) << (at % 4 * 8));
    }
    let [_, b, c] = finish(state);
    u64::from(b) << 32 | u64::from(c)
}

/// Defines two hash functions for each type: the 32-bit one, and the 64-bit one that takes a seed.
macro_rules! functions {
    ($($short:literal $extended:literal $of:ident;)*) => {
        &[$(
            scalar($short, &[T::new(BaseType::$of)], T::INT4, |_, args| {
                Ok(Datum::Int4(partition::of_value(&args[0], BaseType::$of, 0)? as i32))
            }),
            scalar($extended, &[T::new(BaseType::$of), T::INT8], T::INT8, |_, args| {
                Ok(Datum::Int8(partition::of_value(&args[0], BaseType::$of, int8(&args[1])? as u64)? as i64))
            }),
        )*]
    };
}

/// The signatures of the hash functions.
pub static FUNCTIONS: &[ScalarFunction] = functions! {
    "hashtext" "hashtextextended" Text;
    "hashint2" "hashint2extended" Int2;
    "hashint4" "hashint4extended" Int4;
    "hashint8" "hashint8extended" Int8;
    "hashfloat4" "hashfloat4extended" Float4;
    "hashfloat8" "hashfloat8extended" Float8;
    "hashoid" "hashoidextended" Oid;
    "hashname" "hashnameextended" Name;
    "hashbpchar" "hashbpcharextended" Bpchar;
    "hashinet" "hashinetextended" Inet;
    "hash_numeric" "hash_numeric_extended" Numeric;
    "time_hash" "time_hash_extended" Time;
    "timetz_hash" "timetz_hash_extended" Timetz;
    "timestamp_hash" "timestamp_hash_extended" Timestamp;
    "interval_hash" "interval_hash_extended" Interval;
    "uuid_hash" "uuid_hash_extended" Uuid;
    "pg_lsn_hash" "pg_lsn_hash_extended" PgLsn;
    "hashbool" "hashboolextended" Bool;
    "hashbytea" "hashbyteaextended" Bytea;
    "hashdate" "hashdateextended" Date;
    "hashxid" "hashxidextended" Xid;
    "hashxid8" "hashxid8extended" Xid8;
    "hashcid" "hashcidextended" Cid;
    "hashmacaddr" "hashmacaddrextended" Macaddr;
    "hashmacaddr8" "hashmacaddr8extended" Macaddr8;
    "hashchar" "hashcharextended" InternalChar;
    "timestamptz_hash" "timestamptz_hash_extended" Timestamptz;
};
