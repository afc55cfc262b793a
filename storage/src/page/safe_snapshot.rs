//! The row that tells replicas the newest snapshot at which a read-only transaction is serializable.
//!
//! It is in the tree of [pending frees](super::pending_frees), since a new primary must remove it, too. Its value is an LSN, u64 LE.
//! A state without the row is safe itself.

use crate::ids::Lsn;
use crate::varint::DecodeError;

/// The key of the row that publishes the safe snapshot to replicas. It sorts after the keys of all pending frees.
pub const KEY: &[u8] = &[3];

/// Encodes a safe snapshot's LSN as a row value.
pub fn encode(snapshot: Lsn) -> Vec<u8> {
    snapshot.0.to_le_bytes().to_vec()
}

/// Inverse of [`encode`].
pub fn decode(value: &[u8]) -> Result<Lsn, DecodeError> {
    let bytes = value.try_into().map_err(|_| DecodeError("a safe snapshot is not 8 bytes long"))?;
    Ok(Lsn(u64::from_le_bytes(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_values_are_decoded() {
        let value = encode(Lsn(0x0102_0304_0506));
        assert_eq!(decode(&value), Ok(Lsn(0x0102_0304_0506)));
        assert!(decode(&value[1..]).is_err() && decode(&[0; 9]).is_err());
    }
}
