//! The contents of a large object, as pages. Offsets and sizes are in bytes, and at most [`MAX_BYTES`].

use std::ops::Bound;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Cursor, Direction, KeyRange};
use alluvium_base::{memory, supervision};
use bytes::Bytes;

use super::{LargeObjects, Part, damaged, key, number_at};
use crate::Oid;

/// The size of a large object page. It equals PostgreSQL's, and is also the longest value that a leaf stores inline.
pub const PAGE_BYTES: u64 = 2048;
/// The maximum size of a large object, as in PostgreSQL: `pg_largeobject.pageno` is an `integer`.
pub const MAX_BYTES: u64 = i32::MAX as u64 * PAGE_BYTES;

fn page_key(oid: Oid, page: u64) -> Bytes {
    let page = u32::try_from(page).expect("callers keep offsets within the largest object");
    [&key(Part::Page, oid)[..], &page.to_be_bytes()].concat().into()
}

/// The offset and the bytes of the page at a cursor.
fn page_at(cursor: &dyn Cursor) -> Result<(u64, &[u8])> {
    match cursor.value() {
        bytes if bytes.len() as u64 > PAGE_BYTES => Err(damaged(format_args!("a page has {} bytes", bytes.len()))),
        bytes => Ok((u64::from(number_at(cursor.key(), 5)?) * PAGE_BYTES, bytes)),
    }
}

impl LargeObjects<'_> {
    /// Scans the pages of a large object from `first` up to, but not including, `end`.
    fn scan_pages(self, oid: Oid, first: u64, end: u64, direction: Direction) -> Result<Box<dyn Cursor>> {
        let lower = Bound::Included(page_key(oid, first));
        let upper = Bound::Excluded(page_key(oid, end));
        self.reader()?.scan(self.tree, KeyRange { lower, upper }, direction)
    }

    /// Returns the size of a large object.
    pub fn size(self, oid: Oid) -> Result<u64> {
        let mut last = self.scan_pages(oid, 0, u32::MAX.into(), Direction::Backward)?;
        if last.advance()? { page_at(&*last).map(|(start, bytes)| start + bytes.len() as u64) } else { Ok(0) }
    }

    /// Reads up to `most` bytes of a large object from an offset on. Fails with 54000 if they exceed the size of a
    /// value.
    pub fn read(self, oid: Oid, offset: u64, most: u64) -> Result<Bytes> {
        let length = self.size(oid)?.saturating_sub(offset).min(most);
        if length == 0 {
            return Ok(Bytes::new());
        }
        if length > memory::max_value_bytes() as u64 {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "large object read request is too large"));
        }
        let _reserved = memory::reserve_value(length as usize)?;
        let mut out = vec![0; length as usize];
        let end = offset + length;
        let mut pages = self.scan_pages(oid, offset / PAGE_BYTES, end.div_ceil(PAGE_BYTES), Direction::Forward)?;
        while pages.advance()? {
            supervision::poll()?;
            let (start, bytes) = page_at(&*pages)?;
            let from = start.max(offset);
            let to = end.min(start + bytes.len() as u64);
            if from < to {
                let source = &bytes[(from - start) as usize..(to - start) as usize];
                out[(from - offset) as usize..(to - offset) as usize].copy_from_slice(source);
            }
        }
        Ok(out.into())
    }

    /// Writes bytes to a large object at an offset. Fails with 22023 if they end beyond [`MAX_BYTES`].
    pub fn write(self, oid: Oid, mut offset: u64, mut bytes: &[u8]) -> Result<()> {
        if offset + bytes.len() as u64 > MAX_BYTES {
            let message = format!("invalid large object write request size: {}", bytes.len());
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        while !bytes.is_empty() {
            supervision::poll()?;
            let key = page_key(oid, offset / PAGE_BYTES);
            let from = (offset % PAGE_BYTES) as usize;
            let (own, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES as usize - from));
            let mut page = if own.len() as u64 == PAGE_BYTES { Vec::new() } else { self.page(&key)? };
            page.resize(page.len().max(from + own.len()), 0);
            page[from..from + own.len()].copy_from_slice(own);
            self.statement.put(self.tree, &key, page.into())?;
            offset += own.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    /// Cuts a large object to a size, or extends it with zeros.
    pub fn truncate(self, oid: Oid, size: u64) -> Result<()> {
        let key = page_key(oid, size / PAGE_BYTES);
        let mut page = self.page(&key)?;
        page.resize((size % PAGE_BYTES) as usize, 0);
        self.statement.put(self.tree, &key, page.into())?;
        self.delete_pages_from(oid, size / PAGE_BYTES + 1)
    }

    fn page(self, key: &[u8]) -> Result<Vec<u8>> {
        Ok(self.reader()?.get(self.tree, key)?.map_or_else(Vec::new, |bytes| bytes.to_vec()))
    }

    pub(super) fn delete_pages_from(self, oid: Oid, first: u64) -> Result<()> {
        let mut pages = self.scan_pages(oid, first, u32::MAX.into(), Direction::Forward)?;
        while pages.advance()? {
            supervision::poll()?;
            self.statement.delete(self.tree, pages.key())?;
        }
        Ok(())
    }
}
