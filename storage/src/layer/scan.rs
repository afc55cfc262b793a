//! Reading a layer from front to back, as rewrites do: past the memory cache, about 1 MiB at a time.
//!
//! Ranges that the local disk has are read from there. Others are not put there.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::format::{Entries, EntrySpan, LayerIndex};
use super::reader::{LayerReader, block_range, request_of};
use super::{Hole, LayerDescriptor, LayerEntry, LayerError, PageEntries};
use crate::{Lsn, PageNo};

/// A layer being read; holds about 1 MiB of it, compressed, and one block, at a time.
///
/// The entry at hand is borrowed from its block: a rewrite looks at millions of them, and copies each once.
#[derive(Debug)]
pub struct LayerScan {
    reader: LayerReader,
    layer: LayerDescriptor,
    index: Arc<LayerIndex>,
    pages: RangeInclusive<PageNo>,
    /// The next block to be fetched, and the one after the last that may hold such pages.
    next_block: usize,
    end_block: usize,
    /// Fetched and not yet decoded: block and its stored bytes.
    fetched: VecDeque<(usize, Bytes)>,
    /// The fetched blocks are from the local disk.
    is_local: bool,
    entries: Option<Entries>,
    head: Option<EntrySpan>,
    /// The block that is next and has failed its checksum.
    damaged: Option<(usize, LayerError)>,
    holes: Vec<Hole>,
}

impl LayerReader {
    /// All visible entries of a layer's `pages` in order, past the cache. With a recovery, a missing object is a hole.
    pub async fn scan(&self, layer: &LayerDescriptor, pages: RangeInclusive<PageNo>) -> Result<LayerScan, LayerError> {
        let reader = self.with_missing_as_lost();
        let index = reader.index(layer).await?;
        Ok(LayerScan::new(reader, layer.clone(), index, pages))
    }
}

impl LayerScan {
    fn new(
        reader: LayerReader,
        layer: LayerDescriptor,
        index: Arc<LayerIndex>,
        pages: RangeInclusive<PageNo>,
    ) -> LayerScan {
        let next_block = index.blocks.partition_point(|block| block.last_page < *pages.start());
        let end_block = index.blocks.partition_point(|block| block.first_page <= *pages.end()).max(next_block);
        let fetched = VecDeque::new();
        let holes = index.holes.iter().filter_map(|hole| hole.within(&pages)?.seen_through(&layer)).collect();
        let entries = None;
        let head = None;
        let damaged = None;
        LayerScan {
            reader,
            layer,
            index,
            pages,
            next_block,
            end_block,
            fetched,
            is_local: false,
            entries,
            head,
            damaged,
            holes,
        }
    }

    /// The holes that were met since the last call. These include all that begin below the page of the entry at hand, and all that
    /// precede that entry. A reader without a recovery fails instead.
    pub fn take_holes(&mut self) -> Vec<Hole> {
        std::mem::take(&mut self.holes)
    }

    /// The entry at hand: none before the first [`LayerScan::advance`] and after the last.
    pub fn head(&self) -> Option<(PageNo, Lsn, &[u8])> {
        let (page, lsn, span) = self.head.as_ref()?;
        let entries = self.entries.as_ref()?;
        Some((*page, *lsn, &entries.raw()[span.clone()]))
    }

    /// The entry at hand and some of those that follow it, of the same page and up to an LSN. They count as passed then.
    pub fn piece(&mut self, up_to: Lsn) -> Option<PageEntries<'_>> {
        self.head.take()?;
        Some(self.entries.as_mut()?.piece(up_to.min(self.layer.visible_lsn)))
    }

    /// Goes on to the next visible entry.
    pub async fn advance(&mut self) -> Result<(), LayerError> {
        while !self.step()? {
            match self.damaged.take() {
                Some((number, error)) => Box::pin(self.recover(number, error)).await?,
                None if self.next_block == self.end_block => return Ok(()),
                None => self.fetch(true).await?,
            }
        }
        Ok(())
    }

    /// Goes on as far as what was fetched allows; false if there is no entry at hand then.
    pub fn step(&mut self) -> Result<bool, LayerError> {
        let damaged = |reason: String| self.reader.damaged(&self.layer, &reason);
        loop {
            if let Some(entries) = &mut self.entries {
                while let Some(next) = entries.next_span() {
                    let (page, lsn, span) = next.map_err(damaged)?;
                    if lsn <= self.layer.visible_lsn && self.pages.contains(&page) {
                        self.head = Some((page, lsn, span));
                        return Ok(true);
                    }
                }
            }
            self.head = None;
            if self.damaged.is_some() {
                return Ok(false);
            }
            let Some((number, stored)) = self.fetched.pop_front() else { return Ok(false) };
            let memory = self.entries.take().map(Entries::into_memory).unwrap_or_default();
            match self.reader.decode_block(&self.layer, &self.index, number, &stored, memory) {
                Ok(raw) => {
                    self.entries = Some(Entries::new(raw, self.layer.start_lsn, self.index.blocks[number].first_page))
                }
                Err(error) => self.damaged = Some((number, error)),
            }
        }
    }

    /// Goes on with another copy of a damaged block, or past it.
    async fn recover(&mut self, number: usize, error: LayerError) -> Result<(), LayerError> {
        let block = self.index.blocks[number];
        if let Some(disk) = self.reader.disk.as_ref().filter(|_| self.is_local) {
            disk.forget(&self.layer.key(), block.range());
            disk.count_repair();
            self.fetched.clear();
            self.next_block = number;
            return self.fetch(false).await;
        }
        let decode =
            |stored: &Bytes| self.reader.decode_block(&self.layer, &self.index, number, stored, BytesMut::new());
        let Some(raw) = self.reader.spare(&self.layer, block.range(), decode).await else {
            return self.skip(block.first_page..=block.last_page, error);
        };
        self.entries = Some(Entries::new(raw, self.layer.start_lsn, block.first_page));
        Ok(())
    }

    fn skip(&mut self, pages: RangeInclusive<PageNo>, error: LayerError) -> Result<(), LayerError> {
        if !self.reader.makes_hole(&self.layer, &error) {
            return Err(error);
        }
        self.holes.extend(Hole::of(&self.layer, pages).within(&self.pages));
        Ok(())
    }

    /// The next entry as one of its own; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<LayerEntry>, LayerError> {
        self.advance().await?;
        let entry = |(page, lsn, bytes)| LayerEntry { page, lsn, bytes: Bytes::copy_from_slice(bytes) };
        Ok(self.head().map(entry))
    }

    async fn fetch(&mut self, tries_disk: bool) -> Result<(), LayerError> {
        let index = self.index.clone();
        let (numbers, range) = request_of(&index, self.next_block..self.end_block);
        self.next_block = numbers.end;
        let local = match self.reader.disk.as_ref().filter(|_| tries_disk) {
            Some(disk) => disk.peek(&self.layer.key(), self.layer.size_bytes, range.clone()).await,
            None => None,
        };
        self.is_local = local.is_some();
        let read = match local {
            Some(bytes) => Ok(bytes),
            None => self.reader.stored_or_spare(&self.layer, range.clone()).await,
        };
        match read {
            Ok(stored) => {
                self.fetched
                    .extend(numbers.map(|number| (number, stored.slice(block_range(&index, number, range.start)))));
                Ok(())
            }
            Err(error) => {
                self.skip(index.blocks[numbers.start].first_page..=index.blocks[numbers.end - 1].last_page, error)
            }
        }
    }
}
