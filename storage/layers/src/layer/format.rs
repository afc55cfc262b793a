//! The layer file, version 4. All numbers little-endian.
//!
//! ```text
//! head      magic "ALLY" (4) · version (1) · kind (1) · zero (2)
//! block*    crc32 (4) · raw length (31 bits) · form (1 bit) · lz4 block, or short entries as `xor` has them
//!             raw: entry*   page (varint) · LSN (varint) · length (varint) · bytes
//! index     entry for each block:   first page (8) · last page (8) · stored length (4), then the holes (120 each)
//! index     a second time
//! footer    magic (4) · version (1) · kind (1) · zero (2) · branch (8) · first page (8) · last page (8) ·
//!           start LSN (8) · end LSN (8) · entries (8) · index offset (8) · blocks (4) · index crc32 (4) · crc32 (4)
//! footer    a second time
//! ```
//!
//! An entry's page is told by its distance from the one before, in the first entry of a block from the block's first page.
//! Its LSN is told by its distance, positive or negative (zigzag), from the entry before if that has the same page, else from
//! the layer's start LSN.
//!
//! A block's CRC covers its identity (branch, kind, LSN range, number, first page) besides its bytes, and the index's
//! CRC covers the footer's identity, so that a block or file that turns up in the wrong place is found out.

use std::ops::Range;

use alluvium_storage::varint::put_varint;
use alluvium_storage::{BranchId, LayerName, Lsn, PageNo};
use bytes::{Buf, Bytes, BytesMut};

use super::compressor::Compressor;
use super::hole::HOLE_BYTES;
use super::{FormatError, Hole, LayerDescriptor, LayerEntry, LayerError, LayerKind, PIECE_BYTES, PageEntries, xor};

/// Version of the format.
pub const VERSION: u8 = 4;
/// Copies of index and footer: without them, all pages of a layer's range are lost.
const COPIES: usize = 2;
/// Bytes before the first block.
pub const HEAD_BYTES: usize = 8;
pub const FOOTER_BYTES: usize = 76;
/// Bytes of one index entry.
pub const INDEX_ENTRY_BYTES: usize = 20;
/// Bytes before a block's compressed part.
pub const BLOCK_HEAD_BYTES: usize = 8;
/// The maximum size of an entry's header, which consists of three varints.
pub const ENTRY_HEAD_BYTES: usize = 25;
/// A block is closed once it holds this much.
pub const BLOCK_TARGET_BYTES: usize = 32 << 10;
/// In a layer of whole pages, a block that holds this much is closed before the next page. A read then decodes only its own page.
pub const PAGE_BLOCK_BYTES: usize = 4 << 10;
/// Longest record or page.
pub const MAX_ENTRY_BYTES: usize = 1 << 20;
/// The maximum size of an uncompressed block: a block just below the target size, plus one entry of the maximum size.
pub const MAX_BLOCK_BYTES: usize = BLOCK_TARGET_BYTES + ENTRY_HEAD_BYTES + MAX_ENTRY_BYTES;
/// The average entry size, including headers, below which a block's entries count as short.
const SHORT_ENTRY_BYTES: usize = 64;
/// The flag in a block's raw length that marks a block of short entries, encoded by [`mod@xor`].
const SHORT_ENTRIES: u32 = 1 << 31;
/// Most blocks in a layer: its index stays below 20 MiB.
pub const MAX_BLOCKS: usize = 1 << 20;

const MAGIC: [u8; 4] = *b"ALLY";

/// The identity that a layer's blocks are bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerIdentity {
    /// The branch whose pages these are.
    pub branch: BranchId,
    /// Delta or image.
    pub kind: LayerKind,
    /// The exclusive lower bound of the layer's LSN range. For an image layer it equals `end_lsn`.
    pub start_lsn: Lsn,
    /// The inclusive upper bound of the layer's LSN range. An image layer holds its pages as of this LSN.
    pub end_lsn: Lsn,
}

/// Where a block lies and which pages it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHandle {
    /// The first page that has an entry in the block.
    pub first_page: PageNo,
    /// The last page that has an entry in the block.
    pub last_page: PageNo,
    /// The block's offset in the file.
    pub offset: u64,
    /// Length in the file.
    pub stored_bytes: u32,
    /// The block's position among all blocks of the file, from zero.
    pub number: u32,
}

impl BlockHandle {
    /// Returns the block's byte range in the file.
    pub fn range(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.stored_bytes)
    }
}

/// The block index of a layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayerIndex {
    /// The blocks in file order, which is also page order.
    pub blocks: Vec<BlockHandle>,
    /// The page history that was missing from the layers from which this layer was built.
    pub holes: Vec<Hole>,
}

/// The footer's own content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footer {
    /// The blocks' identity.
    pub identity: LayerIdentity,
    /// First page of the layer's range.
    pub first_page: PageNo,
    /// Last page of the layer's range.
    pub last_page: PageNo,
    /// Entries in all blocks.
    pub entries: u64,
    /// Where the index begins.
    pub index_offset: u64,
    /// Blocks, and entries of the index.
    pub blocks: u32,
    /// CRC of the index.
    pub index_crc: u32,
}

fn kind_byte(kind: LayerKind) -> u8 {
    match kind {
        LayerKind::Delta => 1,
        LayerKind::Image => 2,
        LayerKind::Times => 3,
    }
}

/// Returns the file header, which precedes the first block.
pub fn head(kind: LayerKind) -> [u8; HEAD_BYTES] {
    let [a, b, c, d] = MAGIC;
    [a, b, c, d, VERSION, kind_byte(kind), 0, 0]
}

/// Zigzag-encodes a distance, so that small positive and negative values both become small numbers.
fn zigzag(distance: i64) -> u64 {
    ((distance << 1) ^ (distance >> 63)) as u64
}

pub(super) fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

fn block_crc(identity: &LayerIdentity, number: u32, first_page: PageNo, form: u32, stored: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&identity.branch.0.to_le_bytes());
    crc.update(&[kind_byte(identity.kind)]);
    crc.update(&identity.start_lsn.0.to_le_bytes());
    crc.update(&identity.end_lsn.0.to_le_bytes());
    crc.update(&number.to_le_bytes());
    crc.update(&first_page.0.to_le_bytes());
    crc.update(&form.to_le_bytes());
    crc.update(stored);
    crc.finalize()
}

fn put_lsn(out: &mut Vec<u8>, from: Lsn, lsn: Lsn) {
    put_varint(out, zigzag(lsn.0.wrapping_sub(from.0) as i64));
}

/// Appends the header of an entry that follows an entry of the same page. The common case, a short entry with a nearby
/// LSN, takes a single write.
#[inline]
pub(super) fn put_next_head(out: &mut Vec<u8>, last: Lsn, lsn: Lsn, length: usize) {
    let distance = zigzag(lsn.0.wrapping_sub(last.0) as i64);
    if distance >= 1 << 28 || length >= 0x80 {
        put_varint(out, 0);
        put_varint(out, distance);
        return put_varint(out, length as u64);
    }
    let bits = |from: u32| distance >> (7 * from) & 0x7F;
    let more = (distance.max(1).ilog2() / 7) as usize;
    let continued = 0x80_8080 & ((1 << (8 * more)) - 1);
    let word = bits(0) | bits(1) << 8 | bits(2) << 16 | bits(3) << 24 | continued;
    let head = word << 8 | (length as u64) << (8 * (more + 2));
    out.extend_from_slice(&head.to_le_bytes());
    out.truncate(out.len() - 8 + more + 3);
}

/// A raw block being filled.
#[derive(Debug)]
pub struct BlockBuilder {
    start_lsn: Lsn,
    raw: Vec<u8>,
    entries: usize,
    first_page: PageNo,
    last: (PageNo, Lsn),
}

impl BlockBuilder {
    /// Creates a block builder for a layer that begins at `start_lsn`.
    pub fn new(start_lsn: Lsn) -> BlockBuilder {
        let raw = Vec::with_capacity(BLOCK_TARGET_BYTES * 2);
        BlockBuilder { start_lsn, raw, entries: 0, first_page: PageNo(0), last: (PageNo(0), start_lsn) }
    }

    /// The bytes appended so far.
    pub fn raw(&self) -> &[u8] {
        &self.raw
    }

    /// Page of the first entry.
    pub fn first_page(&self) -> PageNo {
        self.first_page
    }

    /// Resets the builder for a new block.
    pub fn clear(&mut self) {
        self.raw.clear();
        self.entries = 0;
    }

    fn put_head(&mut self, page: PageNo, lsn: Lsn) {
        if self.raw.is_empty() {
            self.first_page = page;
            self.last = (page, self.start_lsn);
        }
        let (last_page, last_lsn) = self.last;
        put_varint(&mut self.raw, page.0 - last_page.0);
        put_lsn(&mut self.raw, if page == last_page { last_lsn } else { self.start_lsn }, lsn);
    }

    /// Appends an entry. `page` must not be below the page of the previous entry.
    pub fn push(&mut self, page: PageNo, lsn: Lsn, bytes: &[u8]) {
        assert!(bytes.len() <= MAX_ENTRY_BYTES, "entry of {} bytes on page {page} at {lsn}", bytes.len());
        self.put_head(page, lsn);
        put_varint(&mut self.raw, bytes.len() as u64);
        self.raw.extend_from_slice(bytes);
        self.entries += 1;
        self.last = (page, lsn);
    }

    /// Appends several entries of one page. `page` must not be below the page of the previous entry.
    pub fn push_entries(&mut self, page: PageNo, entries: &PageEntries<'_>) {
        self.put_head(page, entries.first_lsn);
        self.raw.extend_from_slice(entries.encoded);
        self.entries += entries.count as usize;
        self.last = (page, entries.last_lsn);
    }
}

/// Returns the maximum stored size of a block with `raw_bytes` of uncompressed data.
pub fn longest_block(raw_bytes: usize) -> usize {
    BLOCK_HEAD_BYTES + lz4_flex::block::get_maximum_output_size(raw_bytes)
}

/// Writes the stored form of a block to `place`, and returns its length. `place` must have [`longest_block`] bytes.
pub fn encode_block(
    identity: &LayerIdentity,
    number: u32,
    block: &BlockBuilder,
    compressor: &mut Compressor,
    place: &mut [u8],
) -> usize {
    let raw = &block.raw;
    let mut form = u32::try_from(raw.len()).expect("blocks are limited in length");
    let (head, stored) = place.split_at_mut(BLOCK_HEAD_BYTES);
    let are_short = raw.len() < block.entries * SHORT_ENTRY_BYTES;
    let length = match if are_short { xor::encode(raw, stored) } else { None } {
        Some(length) => {
            form |= SHORT_ENTRIES;
            length
        }
        None => compressor.compress(raw, stored),
    };
    let crc = block_crc(identity, number, block.first_page, form, &stored[..length]);
    head[..4].copy_from_slice(&crc.to_le_bytes());
    head[4..].copy_from_slice(&form.to_le_bytes());
    BLOCK_HEAD_BYTES + length
}

/// Returns the memory that [`decode_block`] needs for a stored block. The block is not verified, so the number is only a hint.
pub(super) fn decoding_bytes(stored: &[u8]) -> usize {
    let form = stored.get(4..BLOCK_HEAD_BYTES).map_or(0, |mut form| form.get_u32_le());
    (form & !SHORT_ENTRIES) as usize + xor::SPARE_BYTES
}

/// Verifies a stored block and decompresses it into `memory`, whose previous contents do not matter.
pub fn decode_block(
    identity: &LayerIdentity,
    number: u32,
    first_page: PageNo,
    mut stored: &[u8],
    mut memory: BytesMut,
) -> Result<Bytes, FormatError> {
    if stored.len() < BLOCK_HEAD_BYTES {
        return Err(FormatError::TruncatedBlock { number, length: stored.len() });
    }
    let crc = stored.get_u32_le();
    let form = stored.get_u32_le();
    if block_crc(identity, number, first_page, form, stored) != crc {
        return Err(FormatError::BlockChecksum { number });
    }
    let raw_bytes = (form & !SHORT_ENTRIES) as usize;
    if raw_bytes > MAX_BLOCK_BYTES {
        return Err(FormatError::OversizedBlock { number, raw_bytes });
    }
    // Filled here, and not by the allocator: jemalloc gives pages of such a length back to the kernel to have them zeroed.
    memory.resize(raw_bytes + xor::SPARE_BYTES, 0);
    if form & SHORT_ENTRIES > 0 {
        xor::decode(stored, &mut memory).ok_or(FormatError::ShortEntries { number })?;
        memory.truncate(raw_bytes);
        return Ok(memory.freeze());
    }
    memory.truncate(raw_bytes);
    let length = lz4_flex::block::decompress_into(stored, &mut memory)
        .map_err(|cause| FormatError::Decompression { number, cause })?;
    if length != raw_bytes {
        return Err(FormatError::BlockLength { number, length, raw_bytes });
    }
    Ok(memory.freeze())
}

/// Reads the entries of a raw block in order. Damage ends it with an error.
#[derive(Clone, Debug)]
pub struct Entries {
    raw: Bytes,
    /// The offset of the next entry.
    at: usize,
    start_lsn: Lsn,
    /// The page of the previous entry.
    page: PageNo,
    lsn: Lsn,
    /// The offset of the previous entry's length field.
    length_at: usize,
}

/// A place in a raw block between the entries of two pages.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageBoundary {
    pub previous_page: PageNo,
    pub offset: usize,
}

/// Where an entry's bytes lie in its block.
pub type EntrySpan = (PageNo, Lsn, Range<usize>);

impl Entries {
    /// Creates a reader over a block that [`decode_block`] returned. `start_lsn` is the start LSN of the block's layer.
    pub fn new(raw: Bytes, start_lsn: Lsn, first_page: PageNo) -> Entries {
        Entries { raw, at: 0, start_lsn, page: first_page, lsn: start_lsn, length_at: 0 }
    }

    /// Continues at a boundary. The LSN of a page's first entry does not depend on earlier entries.
    pub(super) fn skip_to(&mut self, boundary: PageBoundary) {
        self.page = boundary.previous_page;
        self.at = boundary.offset;
    }

    /// The block.
    pub fn raw(&self) -> &Bytes {
        &self.raw
    }

    /// The block's memory, for reuse, if this is the last reference.
    pub fn into_memory(self) -> BytesMut {
        self.raw.try_into_mut().unwrap_or_default()
    }

    #[inline]
    fn varint(&mut self) -> Option<u64> {
        let first = *self.raw.get(self.at)?;
        if first < 0x80 {
            self.at += 1;
            return Some(first.into());
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Option<u64> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = *self.raw.get(self.at)?;
            self.at += 1;
            value |= u64::from(byte & 0x7F).checked_shl(shift)?;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn head(&mut self) -> Option<u64> {
        let distance = self.varint()?;
        if distance > 0 {
            self.page = PageNo(self.page.0.checked_add(distance)?);
            self.lsn = self.start_lsn;
        }
        self.lsn = Lsn(self.lsn.0.wrapping_add_signed(unzigzag(self.varint()?)));
        self.length_at = self.at;
        self.varint()
    }

    /// The next entry; its bytes are `raw()[span]`.
    pub fn next_span(&mut self) -> Option<Result<EntrySpan, FormatError>> {
        if self.at >= self.raw.len() {
            return None;
        }
        let length = self.head();
        let end = length.and_then(|length| self.at.checked_add(usize::try_from(length).ok()?));
        match end.filter(|end| *end <= self.raw.len()) {
            Some(end) => {
                let span = self.at..end;
                self.at = end;
                Some(Ok((self.page, self.lsn, span)))
            }
            None => {
                self.at = self.raw.len();
                Some(Err(FormatError::TruncatedEntry { page: self.page, lsn: self.lsn }))
            }
        }
    }
}

impl Entries {
    /// Returns the entry that [`Entries::next_span`] returned last, together with the following entries of the same
    /// page up to `up_to`. The result is limited to about [`PIECE_BYTES`].
    pub fn piece(&mut self, up_to: Lsn) -> PageEntries<'_> {
        let begin = self.length_at;
        let first_lsn = self.lsn;
        let mut count = 1;
        while self.at - begin < PIECE_BYTES && self.raw.get(self.at) == Some(&0) {
            let at = self.at;
            let last_lsn = self.lsn;
            if !matches!(self.next_span(), Some(Ok((_, lsn, _))) if lsn <= up_to) {
                self.at = at;
                self.lsn = last_lsn;
                break;
            }
            count += 1;
        }
        PageEntries { first_lsn, last_lsn: self.lsn, count, encoded: &self.raw[begin..self.at] }
    }
}

impl Iterator for Entries {
    type Item = Result<LayerEntry, FormatError>;

    fn next(&mut self) -> Option<Self::Item> {
        let span = self.next_span()?;
        Some(span.map(|(page, lsn, span)| LayerEntry { page, lsn, bytes: self.raw.slice(span) }))
    }
}

/// Returns the entries of the index for consecutive blocks.
pub(super) fn encode_handles(blocks: &[BlockHandle]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(blocks.len() * INDEX_ENTRY_BYTES);
    for block in blocks {
        bytes.extend_from_slice(&block.first_page.0.to_le_bytes());
        bytes.extend_from_slice(&block.last_page.0.to_le_bytes());
        bytes.extend_from_slice(&block.stored_bytes.to_le_bytes());
    }
    bytes
}

/// Reads consecutive entries of an index. The first of their blocks has the number `first`, and lies at `offset`.
pub(super) fn decode_handles(bytes: &[u8], first: u32, mut offset: u64) -> Vec<BlockHandle> {
    let handle = |(number, mut entry): (u32, &[u8])| {
        let first_page = PageNo(entry.get_u64_le());
        let last_page = PageNo(entry.get_u64_le());
        let block = BlockHandle { first_page, last_page, offset, stored_bytes: entry.get_u32_le(), number };
        offset = block.range().end;
        block
    };
    (first..u32::MAX)
        .zip(bytes.as_chunks::<INDEX_ENTRY_BYTES>().0.iter().map(|entry| entry.as_slice()))
        .map(handle)
        .collect()
}

/// The bytes that follow the blocks of a layer: index and footer. The descriptor's size is not used.
pub fn encode_tail(layer: &LayerDescriptor, index: &LayerIndex) -> Vec<u8> {
    let mut bytes = encode_handles(&index.blocks);
    index.holes.iter().for_each(|hole| hole.encode(&mut bytes));
    let LayerDescriptor { branch, kind, start_lsn, end_lsn, first_page, last_page, entries, .. } = *layer;
    let footer = encode_footer(&Footer {
        identity: LayerIdentity { branch, kind, start_lsn, end_lsn },
        first_page,
        last_page,
        entries,
        index_offset: index.blocks.last().map_or(HEAD_BYTES as u64, |block| block.range().end),
        blocks: u32::try_from(index.blocks.len()).expect("an index is limited in length"),
        index_crc: crc32fast::hash(&bytes),
    });
    [bytes.repeat(COPIES), footer.repeat(COPIES)].concat()
}

/// The result of [`decode_tail`].
#[derive(Debug)]
pub enum Tail {
    /// The index, and whether one of the two copies of index or footer is damaged.
    Index(LayerIndex, bool),
    /// The index begins at this offset, before the bytes that were given.
    BeginsAt(u64),
}

/// Reads the index from the last bytes of a layer, which include its footers.
pub fn decode_tail(layer: &LayerDescriptor, bytes: &[u8]) -> Result<Tail, LayerError> {
    let mut footers = bytes.rchunks(FOOTER_BYTES);
    let last = footers.next().unwrap_or_default();
    let before = footers.next().unwrap_or_default();
    let footer = match decode_footer(layer, layer.branch, last) {
        Err(error @ LayerError::Damaged { .. }) => decode_footer(layer, layer.branch, before).map_err(|_| error)?,
        footer => footer?,
    };
    let Some(from) = footer.index_offset.checked_sub(layer.size_bytes - bytes.len() as u64) else {
        return Ok(Tail::BeginsAt(footer.index_offset));
    };
    let indexes = &bytes[usize::try_from(from).expect("within what was read")..bytes.len() - COPIES * FOOTER_BYTES];
    let (first, second) = indexes.split_at(indexes.len() / COPIES);
    let index = decode_index(&footer, first).or_else(|reason| decode_index(&footer, second).map_err(|_| reason));
    let index = index.map_err(|error| LayerError::Damaged { name: layer.name, reason: error.to_string() })?;
    Ok(Tail::Index(index, first != second || last != before))
}

/// Checks an index, of the length that [`decode_footer`] has checked, against its footer.
fn decode_index(footer: &Footer, bytes: &[u8]) -> Result<LayerIndex, FormatError> {
    if crc32fast::hash(bytes) != footer.index_crc {
        return Err(FormatError::IndexChecksum);
    }
    let (entries, holes) = bytes.split_at(footer.blocks as usize * INDEX_ENTRY_BYTES);
    let blocks = decode_handles(entries, 0, HEAD_BYTES as u64);
    let mut previous = footer.first_page;
    for &BlockHandle { first_page, last_page, number, .. } in &blocks {
        if first_page < previous || last_page < first_page || last_page > footer.last_page {
            return Err(FormatError::BlockOrder { number, first_page, last_page });
        }
        previous = last_page;
    }
    let offset = blocks.last().map_or(HEAD_BYTES as u64, |block| block.range().end);
    if offset != footer.index_offset {
        return Err(FormatError::IndexOffset { offset, index_offset: footer.index_offset });
    }
    let holes = holes.as_chunks::<HOLE_BYTES>().0.iter().map(Hole::decode).collect();
    Ok(LayerIndex { blocks, holes })
}

/// The footer as it is stored.
fn encode_footer(footer: &Footer) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(FOOTER_BYTES);
    bytes.extend_from_slice(&head(footer.identity.kind));
    bytes.extend_from_slice(&footer.identity.branch.0.to_le_bytes());
    bytes.extend_from_slice(&footer.first_page.0.to_le_bytes());
    bytes.extend_from_slice(&footer.last_page.0.to_le_bytes());
    bytes.extend_from_slice(&footer.identity.start_lsn.0.to_le_bytes());
    bytes.extend_from_slice(&footer.identity.end_lsn.0.to_le_bytes());
    bytes.extend_from_slice(&footer.entries.to_le_bytes());
    bytes.extend_from_slice(&footer.index_offset.to_le_bytes());
    bytes.extend_from_slice(&footer.blocks.to_le_bytes());
    bytes.extend_from_slice(&footer.index_crc.to_le_bytes());
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    assert_eq!(bytes.len(), FOOTER_BYTES, "invalid footer length");
    bytes
}

/// Checks a footer against what the manifest says of the layer.
fn decode_footer(layer: &LayerDescriptor, branch: BranchId, bytes: &[u8]) -> Result<Footer, LayerError> {
    let name: LayerName = layer.name;
    let damaged = |reason: String| LayerError::Damaged { name, reason };
    if bytes.len() != FOOTER_BYTES || bytes[..4] != MAGIC {
        return Err(damaged("invalid data file footer".to_owned()));
    }
    // The same in all versions: a flipped bit must not pass for a newer program's file.
    let (content, mut crc) = bytes.split_at(FOOTER_BYTES - 4);
    if crc32fast::hash(content) != crc.get_u32_le() {
        return Err(damaged("the footer fails its checksum".to_owned()));
    }
    if bytes[4] != VERSION {
        return Err(LayerError::Version { name, version: bytes[4], known: VERSION });
    }
    let kind = match content[5] {
        1 => LayerKind::Delta,
        2 => LayerKind::Image,
        3 => LayerKind::Times,
        other => return Err(damaged(format!("unknown file kind {other}"))),
    };
    let mut rest = &content[HEAD_BYTES..];
    let branch_found = BranchId(rest.get_u64_le());
    let first_page = PageNo(rest.get_u64_le());
    let last_page = PageNo(rest.get_u64_le());
    let start_lsn = Lsn(rest.get_u64_le());
    let end_lsn = Lsn(rest.get_u64_le());
    let identity = LayerIdentity { branch: branch_found, kind, start_lsn, end_lsn };
    let entries = rest.get_u64_le();
    let index_offset = rest.get_u64_le();
    let blocks = rest.get_u32_le();
    let index_crc = rest.get_u32_le();
    let footer = Footer { identity, first_page, last_page, entries, index_offset, blocks, index_crc };
    let expected = LayerIdentity { branch, kind: layer.kind, start_lsn: layer.start_lsn, end_lsn: layer.end_lsn };
    if identity != expected || (first_page, last_page, entries) != (layer.first_page, layer.last_page, layer.entries) {
        return Err(damaged(format!("footer {footer:?} does not match file list entry {layer:?} of branch {branch}")));
    }
    let without_holes = COPIES as u64 * (u64::from(blocks) * INDEX_ENTRY_BYTES as u64 + FOOTER_BYTES as u64);
    let rest = layer.size_bytes.checked_sub(index_offset).and_then(|tail| tail.checked_sub(without_holes));
    if blocks as usize > MAX_BLOCKS || !rest.is_some_and(|rest| rest.is_multiple_of((COPIES * HOLE_BYTES) as u64)) {
        return Err(damaged(format!(
            "inconsistent footer: {blocks} blocks, index at {index_offset}, {} bytes in all",
            layer.size_bytes
        )));
    }
    Ok(footer)
}
