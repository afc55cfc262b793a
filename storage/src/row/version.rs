//! [`RowVersion`]: the last bytes of a table's row, which tell it from other rows and from its own earlier states.
//!
//! ```text
//! origin u32 · writer - origin u32 · revision u32        little endian; the difference wraps
//! ```
//!
//! The size is fixed, so that an update does not split a full page. The log has shorter forms for the last two numbers, the
//! *counters*: they are zero in most new rows, and an update adds little to them ([`crate::record`]).

use super::MalformedRow;

/// The version of a row. Transaction numbers are only compared for equality, so their low 32 bits suffice, and they may wrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowVersion {
    /// The transaction that inserted the row. Another origin under the same key is another row.
    pub origin: u32,
    /// The transaction that wrote this version: `xmin`.
    pub writer: u32,
    /// A number that grows with each update, also within a transaction. It is a part of `ctid`.
    pub revision: u32,
}

impl RowVersion {
    /// The stored size.
    pub const BYTES: usize = 12;
    /// The version of a row that no numbered transaction has written. The number is PostgreSQL's `FrozenTransactionId`.
    pub const FROZEN: Self = Self { origin: 2, writer: 2, revision: 0 };

    /// Appends the stored form.
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        let numbers = [self.origin, self.writer.wrapping_sub(self.origin), self.revision];
        out.extend_from_slice(numbers.map(u32::to_le_bytes).as_flattened());
    }

    /// The bytes before a version, and the version.
    #[inline]
    pub fn split(bytes: &[u8]) -> Result<(&[u8], Self), MalformedRow> {
        let short = MalformedRow("shorter than its version");
        let (rest, [distance, revision]) = split_counters(bytes).ok_or(short)?;
        let (rest, origin) = rest.split_last_chunk::<4>().ok_or(short)?;
        let origin = u32::from_le_bytes(*origin);
        Ok((rest, Self { origin, writer: origin.wrapping_add(distance), revision }))
    }
}

/// The size of the two 32-bit counters at the end of a row version.
pub(crate) const COUNTER_BYTES: usize = 8;

/// Splits a value into its leading bytes and the two 32-bit counters in its last eight bytes. Returns `None` if the
/// value is too short.
#[inline]
pub(crate) fn split_counters(value: &[u8]) -> Option<(&[u8], [u32; 2])> {
    let (rest, counters) = value.split_last_chunk::<COUNTER_BYTES>()?;
    let counters = u64::from_le_bytes(*counters);
    Some((rest, [counters as u32, (counters >> u32::BITS) as u32]))
}
