//! [`TidAliases`]: stand-ins of 6 bytes for the tids that are too wide for PostgreSQL's binary format.
//!
//! Clients such as DuckDB read `ctid` in binary and send it back, as text or in binary, to address the row. A session numbers the
//! wide tids that it sends, and remembers the latest ones. An alias that it does not know is an error, never another row: each
//! session counts from a random number of 43 bits.

use std::collections::VecDeque;
use std::ops::Range;

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::{NARROW_BYTES, OFFSET_BITS};

/// The offset numbers that are reserved for aliases, the 6-byte substitutes for wide tids. They are positive as 16-bit
/// integers, and 32767 remains an ordinary bound.
const OFFSETS: Range<u16> = 0x6000..0x7000;
const NUMBER_BITS_IN_OFFSET: u32 = OFFSET_BITS - 1;
/// The number of possible aliases for wide tids. Their block numbers are positive as 32-bit integers.
const NUMBERS: u64 = 1 << (31 + NUMBER_BITS_IN_OFFSET);
/// The memory limit for one session's aliases of wide tids. Beyond it the oldest are forgotten.
const MAX_BYTES: usize = 16 << 20;
/// The memory of an alias beside the bytes of its tid.
const ENTRY_BYTES: usize = 128;

/// A session's 6-byte aliases for tids that are too wide for PostgreSQL's binary format.
pub struct TidAliases(Mutex<State>);

#[derive(Default)]
struct State {
    /// The alias number of the first of `tids`.
    first: u64,
    tids: VecDeque<Bytes>,
    numbers: HashMap<Bytes, u64>,
    bytes: usize,
}

/// The number of an alias, from its stored form; `None` for any other tid.
pub(super) fn number_of(tid: &[u8]) -> Option<u64> {
    let [block @ .., high, low] = <[u8; NARROW_BYTES]>::try_from(tid).ok()?;
    let offset = Some(u16::from_be_bytes([high, low])).filter(|offset| OFFSETS.contains(offset))?;
    let number = u64::from(u32::from_be_bytes(block)) << NUMBER_BITS_IN_OFFSET | u64::from(offset - OFFSETS.start);
    (number < NUMBERS).then_some(number)
}

impl TidAliases {
    /// Creates an empty set of aliases. `random` selects the number of the first alias.
    pub fn new(random: u64) -> Self {
        Self(Mutex::new(State { first: random % NUMBERS, ..State::default() }))
    }

    /// Returns the 6-byte alias for a wide tid, in the binary format.
    pub(super) fn alias_of(&self, tid: &Bytes) -> [u8; NARROW_BYTES] {
        let State { first, tids, numbers, bytes } = &mut *self.0.lock();
        let number = numbers.get(tid).copied().unwrap_or_else(|| {
            let number = (*first + tids.len() as u64) % NUMBERS;
            let tid = Bytes::copy_from_slice(tid);
            *bytes += tid.len() + ENTRY_BYTES;
            numbers.insert(tid.clone(), number);
            tids.push_back(tid);
            number
        });
        while *bytes > MAX_BYTES
            && let Some(oldest) = tids.pop_front()
        {
            numbers.remove(&oldest);
            *first = (*first + 1) % NUMBERS;
            *bytes = *bytes - oldest.len() - ENTRY_BYTES;
        }
        let offset = u64::from(OFFSETS.start) + number % (1 << NUMBER_BITS_IN_OFFSET);
        let [_, _, alias @ ..] = ((number >> NUMBER_BITS_IN_OFFSET) << u16::BITS | offset).to_be_bytes();
        alias
    }

    /// Returns the tid that an alias stands for. Fails with 0A000 if the alias has been evicted or belongs to another
    /// session.
    pub(super) fn tid_of(&self, number: u64) -> Result<Bytes> {
        let state = self.0.lock();
        let known = state.tids.get(((number + NUMBERS - state.first) % NUMBERS) as usize);
        known.cloned().ok_or_else(|| {
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "a ctid in binary format is not known to this session")
                .with_detail("The ctid of a row with a long key is sent in binary format as an alias, which expires.")
                .with_hint("Address the rows by their primary key, or read ctid as text.")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_names_its_tid_or_fails() {
        let aliases = TidAliases::new(NUMBERS - 2);
        let tid = |number: usize| Bytes::from([number.to_be_bytes(); 256].concat());
        let count = MAX_BYTES / tid(0).len();
        let sent: Vec<_> = (0..count).map(|at| number_of(&aliases.alias_of(&tid(at))).expect("an alias")).collect();
        let kept = MAX_BYTES / (tid(0).len() + ENTRY_BYTES);
        for (at, number) in sent.iter().enumerate() {
            assert_eq!(aliases.tid_of(*number).ok(), (at >= count - kept).then(|| tid(at)), "alias {at}");
        }
        assert_eq!(number_of(&aliases.alias_of(&tid(count - 1))), sent.last().copied());
        assert!(TidAliases::new(1 << 40).tid_of(sent[count - 1]).is_err());
    }
}
