//! Reading a layer from front to back, as rewrites do: past the memory cache, with several requests in flight.
//!
//! Ranges that the local disk has are read from there. Others are not put there.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use alluvium_storage::{Lsn, PageNo};
use bytes::{Bytes, BytesMut};

use super::block_stream::{BlockStream, Stretch};
use super::format::{Entries, EntrySpan, LayerIndex};
use super::reader::{LayerReader, block_range};
use super::{Hole, LayerDescriptor, LayerEntry, LayerError, PageEntries};

/// A sequential scan of a layer. It holds some MiB of compressed data and one decoded block at a time. The current
/// entry is borrowed from its block, so that a rewrite copies each of its millions of entries only once.
#[derive(Debug)]
pub struct LayerScan {
    reader: LayerReader,
    layer: LayerDescriptor,
    index: Arc<LayerIndex>,
    pages: RangeInclusive<PageNo>,
    /// The blocks that may hold the scanned pages, and have not been fetched yet.
    blocks: BlockStream,
    /// The number and stored bytes of each block that has been fetched but not yet decoded.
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
    /// Starts an ordered scan of all visible entries of a layer's `pages`, bypassing the cache. If recovery is enabled,
    /// a missing object is a hole.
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
        let blocks = BlockStream::new(&reader, &layer, index.clone(), next_block..end_block);
        let fetched = VecDeque::new();
        let holes = index.holes.iter().filter_map(|hole| hole.within(&pages)?.seen_through(&layer)).collect();
        let entries = None;
        let head = None;
        let damaged = None;
        LayerScan { reader, layer, index, pages, blocks, fetched, is_local: false, entries, head, damaged, holes }
    }

    /// Returns the holes found since the last call. They include all holes that begin below the current entry's page,
    /// and all that precede that entry. Without recovery, the scan fails at a hole instead.
    pub fn take_holes(&mut self) -> Vec<Hole> {
        std::mem::take(&mut self.holes)
    }

    /// Returns the current entry. Returns `None` before the first [`LayerScan::advance`] and at the end of the scan.
    pub fn head(&self) -> Option<(PageNo, Lsn, &[u8])> {
        let (page, lsn, span) = self.head.as_ref()?;
        let entries = self.entries.as_ref()?;
        Some((*page, *lsn, &entries.raw()[span.clone()]))
    }

    /// Consumes and returns the current entry, together with some following entries of the same page up to `up_to`.
    pub fn piece(&mut self, up_to: Lsn) -> Option<PageEntries<'_>> {
        self.head.take()?;
        Some(self.entries.as_mut()?.piece(up_to.min(self.layer.visible_lsn)))
    }

    /// Goes on to the next visible entry.
    pub async fn advance(&mut self) -> Result<(), LayerError> {
        while !self.step()? {
            match self.damaged.take() {
                Some((number, error)) => Box::pin(self.recover(number, error)).await?,
                None => match self.blocks.next().await {
                    Some(stretch) => self.take(stretch).await?,
                    None => return Ok(()),
                },
            }
        }
        Ok(())
    }

    /// Advances using only the blocks already fetched. Returns false if there is no current entry afterwards.
    pub fn step(&mut self) -> Result<bool, LayerError> {
        let damaged = |error| self.reader.damaged(&self.layer, error);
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

    /// Continues the scan with another copy of a corrupt block, or else skips the block.
    async fn recover(&mut self, number: usize, error: LayerError) -> Result<(), LayerError> {
        let block = self.index.blocks[number];
        if let Some(disk) = self.reader.disk.as_ref().filter(|_| self.is_local) {
            disk.forget(&self.layer.key(), block.range());
            disk.count_repair();
            self.fetched.clear();
            self.blocks.repeat_from_store(number);
            return Ok(());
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

    /// Returns an owned copy of the next entry, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<LayerEntry>, LayerError> {
        self.advance().await?;
        let entry = |(page, lsn, bytes)| LayerEntry { page, lsn, bytes: Bytes::copy_from_slice(bytes) };
        Ok(self.head().map(entry))
    }

    /// Queues the blocks of a request for decoding. If the object is gone, they come from another copy or are skipped.
    async fn take(&mut self, stretch: Stretch) -> Result<(), LayerError> {
        let Stretch { numbers, range, stored, is_local } = stretch;
        let index = self.index.clone();
        self.is_local = is_local;
        let read = self.reader.or_spare(&self.layer, range.clone(), stored).await;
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
