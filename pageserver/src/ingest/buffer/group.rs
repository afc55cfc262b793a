//! Records of neighbouring pages, in the order of the log.
//!
//! Each is written behind the last one of its group, and tells how far back the page's record before it is. Memory of its own for each
//! page would be in no cache of the processor when the page's next record comes; the ends of groups mostly are.
//!
//! ```text
//! word     page in its group (6 bits) · length (9) · bytes back to the page's record before, or 0 (22) · LSN (27)
//! if one does not fit, the length is 511, and there follow:   back (4 bytes) · LSN (8) · length (4)
//! the record's bytes
//! ```
//!
//! An LSN is told by its distance from that of the first record of the piece of memory.

use alluvium_storage::page::prefetch::prefetch;

/// The number of consecutive pages in a group. It matches the way in which shards hold adjacent pages.
pub(super) const GROUP_PAGES: usize = 64;

const WORD_BYTES: usize = 8;
const LONG_BYTES: usize = 16;
const LONG: u64 = 511;
/// The bit offset of the length field in a record's header word. The next constants are the offsets of the other
/// fields.
const LENGTH: u32 = 6;
const BACK: u32 = 15;
const DISTANCE: u32 = 37;
/// The minimum size of a memory chunk. Within the limits, each new chunk is as large as all earlier chunks together.
/// Existing chunks are never moved.
const LEAST_PIECE_BYTES: usize = 64;
const MAX_PIECE_BYTES: usize = 32 << 10;

#[derive(Debug, Default)]
struct Piece {
    /// The byte offset of this chunk's first record within the group.
    begin: u32,
    /// The LSN of this chunk's first record, relative to the buffer's start LSN.
    distance: u64,
    bytes: Vec<u8>,
}

impl Piece {
    fn end(&self) -> u32 {
        u32::try_from(self.bytes.len())
            .ok()
            .and_then(|length| self.begin.checked_add(length))
            .expect("buffers are frozen long before they have 4 GiB")
    }
}

/// A record with its decoded header.
#[derive(Clone, Copy, Debug)]
struct Entry<'a> {
    page: usize,
    /// The distance in bytes back to the page's previous record, or 0 if there is none.
    back: u32,
    distance: u64,
    bytes: &'a [u8],
    /// The offset at which the record ends.
    end: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct PageState {
    records: u32,
    /// The offset of the page's last record.
    last: u32,
}

/// The records of up to [`GROUP_PAGES`] pages. Their LSNs are relative to the buffer's start LSN.
#[derive(Debug, Default)]
pub(super) struct PageGroup {
    pages: Pages,
    open: Piece,
    full: Vec<Piece>,
}

#[derive(Debug)]
struct Pages([PageState; GROUP_PAGES]);

impl Default for Pages {
    fn default() -> Pages {
        Pages([PageState::default(); GROUP_PAGES])
    }
}

impl PageGroup {
    /// Returns the size of the group's records, including their headers.
    pub(super) fn bytes(&self) -> usize {
        self.open.end() as usize
    }

    /// Appends a record of a page. Returns the number of bytes by which the group's memory has grown.
    #[inline]
    pub(super) fn push(&mut self, page: usize, distance: u64, bytes: &[u8]) -> usize {
        let state = &mut self.pages.0[page];
        let place = self.open.end();
        let since = distance - self.open.distance;
        let back = if state.records > 0 { place - state.last } else { 0 };
        let is_short = bytes.len() < LONG as usize && back < 1 << (DISTANCE - BACK) && since < 1 << (64 - DISTANCE);
        let needed = if is_short { WORD_BYTES } else { WORD_BYTES + LONG_BYTES } + bytes.len();
        let memory = &mut self.open.bytes;
        if memory.capacity() - memory.len() < needed {
            return self.begin_piece(distance, needed) + self.push(page, distance, bytes);
        }
        let length = if is_short { bytes.len() as u64 } else { LONG };
        let mut word = page as u64 | length << LENGTH;
        if is_short {
            word |= u64::from(back) << BACK | since << DISTANCE;
        }
        memory.extend_from_slice(&word.to_le_bytes());
        if !is_short {
            memory.extend_from_slice(&back.to_le_bytes());
            memory.extend_from_slice(&since.to_le_bytes());
            memory.extend_from_slice(&u32::try_from(bytes.len()).expect("shorter than a batch").to_le_bytes());
        }
        memory.extend_from_slice(bytes);
        *state = PageState { records: state.records + 1, last: place };
        0
    }

    #[cold]
    fn begin_piece(&mut self, distance: u64, needed: usize) -> usize {
        let begin = self.open.end();
        let bytes = Vec::with_capacity((begin as usize).clamp(LEAST_PIECE_BYTES, MAX_PIECE_BYTES).max(needed));
        let grown = bytes.capacity();
        let before = std::mem::replace(&mut self.open, Piece { begin, distance, bytes });
        if !before.bytes.is_empty() {
            self.full.push(before);
        }
        grown
    }

    fn piece(&self, number: usize) -> &Piece {
        self.full.get(number).unwrap_or(&self.open)
    }

    /// Returns the memory chunk that holds the offset `place`, and its bytes from there on. `piece` is a hint with the
    /// index of the last chunk used, because most reads hit that chunk or the next.
    #[inline]
    fn memory(&self, place: u32, piece: &mut usize) -> (&Piece, &[u8]) {
        while place < self.piece(*piece).begin {
            *piece -= 1;
        }
        while *piece < self.full.len() && place >= self.piece(*piece + 1).begin {
            *piece += 1;
        }
        let found = self.piece(*piece);
        (found, &found.bytes[(place - found.begin) as usize..])
    }

    #[inline]
    fn entry(&self, place: u32, piece: &mut usize) -> Entry<'_> {
        let (&Piece { distance: first, .. }, memory) = self.memory(place, piece);
        let (word, mut rest) = memory.split_first_chunk().expect("entries are whole");
        let word = u64::from_le_bytes(*word);
        let mut length = word >> LENGTH & LONG;
        let mut back = (word >> BACK) as u32 & ((1 << (DISTANCE - BACK)) - 1);
        let mut since = word >> DISTANCE;
        let mut head = WORD_BYTES;
        if length == LONG {
            let (long, after) = rest.split_first_chunk::<LONG_BYTES>().expect("entries are whole");
            let long = u128::from_le_bytes(*long);
            back = long as u32;
            since = (long >> 32) as u64;
            length = (long >> 96) as u64;
            rest = after;
            head += LONG_BYTES;
        }
        let bytes = &rest[..length as usize];
        let end = place + (head + bytes.len()) as u32;
        Entry { page: (word % GROUP_PAGES as u64) as usize, back, distance: first + since, bytes, end }
    }

    /// Returns the offsets of a page's records within a range of relative LSNs, oldest first.
    pub(super) fn trace(&self, page: usize, above: Option<u64>, up_to: u64) -> Vec<u32> {
        let PageState { records, last: mut place } = self.pages.0[page];
        let mut places = Vec::new();
        let mut piece = self.full.len();
        for _ in 0..records {
            let Entry { back, distance, .. } = self.entry(place, &mut piece);
            if above.is_some_and(|above| distance <= above) {
                break;
            }
            if distance <= up_to {
                places.push(place);
            }
            place -= back;
        }
        places.reverse();
        places
    }

    /// Replaces the contents of `places` with the offsets of all records, sorted by page and then by age. Returns the
    /// number of records of each page.
    pub(super) fn sort(&self, places: &mut Vec<u32>) -> [u32; GROUP_PAGES] {
        let counts = self.pages.0.map(|state| state.records);
        let mut next = [0; GROUP_PAGES];
        let mut all = 0;
        for (next, count) in next.iter_mut().zip(counts) {
            *next = all;
            all += count as usize;
        }
        places.clear();
        places.resize(all, 0);
        let mut place = 0;
        let mut piece = 0;
        for _ in 0..all {
            let Entry { page, end, .. } = self.entry(place, &mut piece);
            places[next[page]] = place;
            next[page] += 1;
            place = end;
        }
        counts
    }

    /// Returns the relative LSN and the bytes of record `number` of `places`, which are read in order. It prefetches
    /// later records, because in a large group they are scattered and not in the CPU cache.
    #[inline]
    pub(super) fn record(&self, places: &[u32], number: usize, position: &mut Position) -> (u64, &[u8]) {
        const AHEAD: usize = 12;
        if let Some(ahead) = places.get(number + AHEAD) {
            prefetch(&self.memory(*ahead, &mut position.ahead).1[0]);
        }
        let Entry { distance, bytes, .. } = self.entry(places[number], &mut position.piece);
        (distance, bytes)
    }
}

/// Position of a reader in the pieces of memory.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    piece: usize,
    ahead: usize,
}
