//! A frozen buffer's records, page by page, as layers take them.

use alluvium_layers::layer::{PageEntries, PageEntriesBuffer};
use alluvium_storage::{Lsn, PageNo};

use super::RecordBuffer;
use super::group::{GROUP_PAGES, Position};

/// A scan of a frozen buffer. It needs four bytes for each record of one page group, plus a portion of one page's
/// records.
#[derive(Debug)]
pub struct BufferScan<'a> {
    buffer: &'a RecordBuffer,
    /// The page groups after the current group.
    groups: std::vec::IntoIter<u64>,
    group: u64,
    /// The offsets of the current group's records, sorted by page and then by age.
    places: Vec<u32>,
    counts: [u32; GROUP_PAGES],
    /// The next page of the group.
    page: usize,
    /// The index in `places` of the current page's next record. The following field is the end of that page's records.
    next: usize,
    end: usize,
    position: Position,
    entries: PageEntriesBuffer,
}

impl<'a> BufferScan<'a> {
    /// Opens a scan, positioned before the first page.
    pub fn new(buffer: &'a RecordBuffer) -> BufferScan<'a> {
        let mut groups: Vec<u64> = buffer.contents.read().groups.keys().copied().collect();
        groups.sort_unstable();
        BufferScan {
            buffer,
            groups: groups.into_iter(),
            group: 0,
            places: Vec::new(),
            counts: [0; GROUP_PAGES],
            page: GROUP_PAGES,
            next: 0,
            end: 0,
            position: Position::default(),
            entries: PageEntriesBuffer::default(),
        }
    }

    /// Goes to the next page that has records, whether all of the last one's were read or not.
    pub fn next_page(&mut self) -> Option<PageNo> {
        loop {
            while self.page < GROUP_PAGES {
                let page = self.page;
                let count = self.counts[self.page] as usize;
                (self.page, self.next, self.end) = (page + 1, self.end, self.end + count);
                if count > 0 {
                    return Some(PageNo(self.group * GROUP_PAGES as u64 + page as u64));
                }
            }
            self.group = self.groups.next()?;
            self.counts = self.buffer.contents.read().groups[&self.group].sort(&mut self.places);
            self.page = 0;
            self.end = 0;
            self.position = Position::default();
        }
    }

    /// Records of the page that are still to be read.
    pub fn count(&self) -> usize {
        self.end - self.next
    }

    /// The next records of the page, some at a time, oldest first. `see` is called with each.
    pub fn next_piece(&mut self, mut see: impl FnMut(Lsn, &[u8])) -> Option<PageEntries<'_>> {
        let contents = self.buffer.contents.read();
        let group = &contents.groups[&self.group];
        self.entries.clear();
        while self.next < self.end {
            let (distance, bytes) = group.record(&self.places, self.next, &mut self.position);
            if !self.entries.has_room(bytes.len()) {
                break;
            }
            let lsn = self.buffer.start_lsn.advance(distance);
            see(lsn, bytes);
            self.entries.push(lsn, bytes);
            self.next += 1;
        }
        self.entries.entries()
    }

    /// Calls `at` with the page's next record, which must exist.
    pub fn look<T>(&self, at: impl FnOnce(&[u8]) -> T) -> T {
        let contents = self.buffer.contents.read();
        at(contents.groups[&self.group].record(&self.places, self.next, &mut Position::default()).1)
    }
}
