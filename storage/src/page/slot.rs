//! Slots: the word that locates an entry of a page, and that usually decides its order.
//!
//! ```text
//!  bits  0..14   offset   the place in the heap where the entry's key ends and its value begins
//!  bit   14               set unless the value is empty
//!  bits 15..22   length   of head and tail together; 127 stands for 127 or more
//!  bits 22..54   head     four bytes of the key as a big-endian number, padded with zeros
//!  bits 54..64   rank     the key's place among the page's stems (module `stems`)
//!
//!  before the offset   tail · length less 127 u16, only if the slot has 127
//!  from the offset     value length u16 (high bit: out of line) · value; nothing if the value is empty
//! ```

pub(super) const SLOT_BYTES: usize = 8;
/// The number of key bytes that are stored in the slot itself.
pub(super) const HEAD_BYTES: usize = 4;
/// The size of a length in the heap.
pub(super) const LENGTH_BYTES: usize = 2;
/// Bit of the value length that marks an [`OverflowRef`](super::OverflowRef).
pub(super) const OUT_OF_LINE: usize = 0x8000;
/// The length of head and tail from which the heap holds the remainder of that length.
pub(super) const LONG_REST_BYTES: usize = 127;
/// The greatest rank that a slot can hold.
pub(super) const MAX_RANK: usize = (1 << (u64::BITS - RANK_SHIFT)) - 1;

const HAS_VALUE: u64 = 1 << 14;
const LENGTH_SHIFT: u32 = 15;
const HEAD_SHIFT: u32 = 22;
const RANK_SHIFT: u32 = 54;

/// A decoded slot. The *rest* of a key is its head and tail, which follow the page's prefix and the key's stem.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub offset: usize,
    pub has_value: bool,
    /// The length of the key's rest, but at most [`LONG_REST_BYTES`].
    pub short_len: usize,
    pub head: u32,
    pub rank: usize,
}

impl Slot {
    #[inline]
    pub(super) fn decode(bytes: [u8; SLOT_BYTES]) -> Self {
        let word = u64::from_le_bytes(bytes);
        Self {
            offset: (word & (HAS_VALUE - 1)) as usize,
            has_value: word & HAS_VALUE != 0,
            short_len: (word >> LENGTH_SHIFT) as usize & LONG_REST_BYTES,
            head: (word >> HEAD_SHIFT) as u32,
            rank: (word >> RANK_SHIFT) as usize,
        }
    }

    pub(super) fn encode(self) -> [u8; SLOT_BYTES] {
        let has_value = if self.has_value { HAS_VALUE } else { 0 };
        let length = (self.short_len as u64) << LENGTH_SHIFT;
        (self.offset as u64 | has_value | length | self.order() << HEAD_SHIFT).to_le_bytes()
    }

    /// The slot's [`order`].
    #[inline]
    pub(super) fn order(self) -> u64 {
        order(self.rank, self.head)
    }
}

/// Returns rank and head as one number. Where these numbers differ, they order the keys of a page.
#[inline]
pub(super) fn order(rank: usize, head: u32) -> u64 {
    (rank as u64) << u32::BITS | u64::from(head)
}

/// Returns the [`order`] of an encoded slot.
#[inline]
pub(super) fn order_of_slot(slot: &[u8; SLOT_BYTES]) -> u64 {
    u64::from_le_bytes(*slot) >> HEAD_SHIFT
}

/// Returns the first four bytes of a key's rest as an integer with the same sort order.
#[inline]
pub(super) fn head_of(rest: &[u8]) -> u32 {
    u32::from_be_bytes(match *rest {
        [a, b, c, d, ..] => [a, b, c, d],
        [a, b, c] => [a, b, c, 0],
        [a, b] => [a, b, 0, 0],
        [a] => [a, 0, 0, 0],
        [] => [0; HEAD_BYTES],
    })
}

#[inline]
pub(super) fn tail_of(rest: &[u8]) -> &[u8] {
    rest.get(HEAD_BYTES..).unwrap_or_default()
}

/// Returns the bytes that a key with a rest of this length takes in the heap.
#[inline]
pub(super) fn key_heap_bytes(rest_len: usize) -> usize {
    rest_len.saturating_sub(HEAD_BYTES) + if rest_len >= LONG_REST_BYTES { LENGTH_BYTES } else { 0 }
}

/// Returns the bytes that a value of this length takes in the heap.
#[inline]
pub(super) fn value_heap_bytes(value_len: usize) -> usize {
    if value_len == 0 { 0 } else { LENGTH_BYTES + value_len }
}

/// Returns the bytes that an entry takes in a page, including its slot.
#[inline]
pub(super) fn stored_bytes(rest_len: usize, value_len: usize) -> usize {
    SLOT_BYTES + key_heap_bytes(rest_len) + value_heap_bytes(value_len)
}
