//! The list of pages in use, from which a compute warms up. It holds page numbers only, so an old or foreign list costs
//! unnecessary reads and nothing else.
//!
//! ```text
//! version (1) · runs in memory · runs on disk · crc32 of everything before (4)
//! runs: (pages in the run, at least 1 · gap from the end of the run before)* · 0        all numbers are varints
//! ```

use alluvium_storage::PageNo;
use alluvium_storage::varint::{Input, put_varint};
use bytes::Bytes;

/// Version written.
pub const VERSION: u8 = 1;
/// The first byte of a list that is the beginning of a longer one, which is stored elsewhere. The format is that of [`VERSION`].
const CONTINUED: u8 = 2;
/// The maximum number of pages in either part of a list (256 GiB).
const MAX_LISTED_PAGES: usize = 1 << 25;
/// The number of pages of its disk cache that a compute lists (32 GiB). Listing more would block the cache's readers for long.
pub const MAX_LISTED_DISK_PAGES: usize = 1 << 22;
/// Longest encoding of a run, and the bytes that end a list.
const SLACK_BYTES: usize = 20 + 6;

/// The pages that a compute has cached. Both parts ascend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageList {
    /// The pages in the compute's memory.
    pub memory: Vec<PageNo>,
    /// The pages that are only in the compute's disk cache.
    pub disk: Vec<PageNo>,
}

impl PageList {
    /// Returns the stored form, of at most `limit_bytes`, and whether it is whole. Pages that do not fit are left out, those on disk first.
    pub fn encode(&self, limit_bytes: usize) -> (Bytes, bool) {
        self.encode_as(VERSION, limit_bytes)
    }

    /// Returns the stored form like [`PageList::encode`], with a mark that the whole list is stored elsewhere.
    pub fn encode_continued(&self, limit_bytes: usize) -> Bytes {
        self.encode_as(CONTINUED, limit_bytes).0
    }

    /// Returns whether a stored form has the mark of [`PageList::encode_continued`].
    pub fn is_continued(bytes: &[u8]) -> bool {
        bytes.first() == Some(&CONTINUED)
    }

    fn encode_as(&self, version: u8, limit_bytes: usize) -> (Bytes, bool) {
        let mut out = vec![version];
        let mut is_whole = true;
        for pages in [&self.memory, &self.disk] {
            let mut end = 0;
            for run in pages[..pages.len().min(MAX_LISTED_PAGES)].chunk_by(|a, b| a.0 + 1 == b.0) {
                if out.len() + SLACK_BYTES > limit_bytes {
                    is_whole = false;
                    break;
                }
                put_varint(&mut out, run.len() as u64);
                put_varint(&mut out, run[0].0 - end);
                end = run[0].0 + run.len() as u64;
            }
            out.push(0);
        }
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        (out.into(), is_whole)
    }

    /// Reads the stored form; `None` if it is damaged or of another version.
    pub fn decode(bytes: &[u8]) -> Option<PageList> {
        let (body, crc) = bytes.split_last_chunk::<4>()?;
        let mut input = Input::new(body);
        if u32::from_le_bytes(*crc) != crc32fast::hash(body) || ![VERSION, CONTINUED].contains(&input.byte().ok()?) {
            return None;
        }
        let list = PageList { memory: decode_runs(&mut input)?, disk: decode_runs(&mut input)? };
        input.is_empty().then_some(list)
    }
}

fn decode_runs(input: &mut Input<'_>) -> Option<Vec<PageNo>> {
    let mut pages = Vec::new();
    let mut end = 0u64;
    loop {
        let length = input.varint().ok().filter(|length| *length <= (MAX_LISTED_PAGES - pages.len()) as u64)?;
        if length == 0 {
            return Some(pages);
        }
        let first = end.checked_add(input.varint().ok()?)?;
        end = first.checked_add(length)?;
        pages.extend((first..end).map(PageNo));
    }
}
