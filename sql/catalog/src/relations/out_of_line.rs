//! The size threshold for out-of-line storage of values, and the types that can reach it.

use alluvium_types::{BaseType, DataType};

/// The size above which a value is *long*, which means that it is compressed or stored outside its row.
pub const LONG_BYTES: usize = 2000;
/// Bytes of a character, at most.
const CHARACTER_BYTES: i32 = 4;

/// Returns whether values of a type can be so long that they are compressed or stored outside their row.
pub fn may_be_long(data_type: DataType) -> bool {
    use BaseType::*;
    match data_type.base {
        _ if data_type.array => true,
        Text | Bytea | Json | Jsonb | Record => true,
        // The modifier is the length in characters and four.
        Varchar | Bpchar => data_type.modifier < 0 || (data_type.modifier - 4) > LONG_BYTES as i32 / CHARACTER_BYTES,
        base => base.extension().is_some_and(|of| of.info.length < 0),
    }
}
