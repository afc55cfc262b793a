//! Reading layers through the caches: one page, or many at a time.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt};

use super::format::{self, Entries, LayerIdentity, LayerIndex};
use super::scan::LayerScan;
use super::{DiskCache, LayerCache, LayerDescriptor, LayerEntry, LayerError};
use crate::object::{ObjectError, ObjectStore};
use crate::{Lsn, PageNo};

/// Neighbouring blocks are fetched with one request, up to this many bytes.
const FETCH_BYTES: u64 = 1 << 20;
/// Most bytes between two blocks that are read in vain to save a request.
const GAP_BYTES: u64 = 64 << 10;
/// Requests that one read of a layer has under way.
const FETCHES_AT_ONCE: usize = 64;
/// A page's blocks are read from the newest back, since the older ones may not be needed: this many in the first round.
const FIRST_BLOCKS: usize = 3;
/// Each further round takes this many times the blocks of the one before.
const ROUND_GROWTH: usize = 8;

/// Reads layers, of any branch and shard.
#[derive(Clone, Debug)]
pub struct LayerReader {
    store: ObjectStore,
    cache: LayerCache,
    disk: Option<DiskCache>,
}

pub(super) fn identity_of(layer: &LayerDescriptor) -> LayerIdentity {
    LayerIdentity { branch: layer.branch, kind: layer.kind, start_lsn: layer.start_lsn, end_lsn: layer.end_lsn }
}

/// What is asked of a layer: the entries of a page with `LSN ≤ up_to`.
pub type Wanted = (PageNo, Lsn);

impl LayerReader {
    /// Over a store and a cache that may be shared with other shards.
    pub fn new(store: ObjectStore, cache: LayerCache) -> LayerReader {
        LayerReader { store, cache, disk: None }
    }

    /// With pieces of layers kept on local disk. Worth it where the object store is distant.
    #[must_use]
    pub fn with_disk_cache(self, disk: DiskCache) -> LayerReader {
        LayerReader { disk: Some(disk), ..self }
    }

    async fn fetch(&self, layer: &LayerDescriptor, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let key = layer.key();
        match &self.disk {
            Some(disk) => disk.get_range(&self.store, &key, layer.size_bytes, range).await,
            None => self.store.get_range(&key, range).await,
        }
    }

    /// Sees to it that a layer can be read while the object store is away. False: there is no room on local disk. Without a cache
    /// there, the store is as near as that would be.
    pub async fn keep(&self, layer: &LayerDescriptor) -> Result<bool, ObjectError> {
        self.keep_prefix(layer, layer.size_bytes).await
    }

    /// The same for a layer's first bytes.
    pub async fn keep_prefix(&self, layer: &LayerDescriptor, prefix_bytes: u64) -> Result<bool, ObjectError> {
        match &self.disk {
            Some(disk) => disk.keep(&self.store, &layer.key(), layer.size_bytes, prefix_bytes).await,
            None => Ok(true),
        }
    }

    /// The same reader without caches: what is read comes from the object store.
    #[must_use]
    pub fn uncached(&self) -> LayerReader {
        LayerReader { cache: LayerCache::new(0, 0), disk: None, ..self.clone() }
    }

    /// That a layer's object is not what was written.
    pub(super) fn damaged(&self, layer: &LayerDescriptor, reason: &str) -> LayerError {
        LayerError::Damaged { name: layer.name, reason: format!("{reason}; it is object {}", layer.key()) }
    }

    /// What `decode` makes of a range of a layer. If the bytes come from local disk and are damaged, they are fetched from the
    /// object store, which has the last word.
    async fn fetch_decoded<T>(
        &self,
        layer: &LayerDescriptor,
        range: Range<u64>,
        decode: impl Fn(&Bytes) -> Result<T, String>,
    ) -> Result<T, LayerError> {
        let decoded = decode(&self.fetch(layer, range.clone()).await?);
        let (Err(_), Some(disk)) = (&decoded, &self.disk) else {
            return decoded.map_err(|reason| self.damaged(layer, &reason));
        };
        disk.forget(&layer.key(), range.clone());
        let decoded =
            decode(&self.fetch_uncached(layer, range).await?).map_err(|reason| self.damaged(layer, &reason))?;
        disk.count_repair();
        Ok(decoded)
    }

    /// Past the cache on disk, which a rewrite would only wear out.
    pub(super) async fn fetch_uncached(
        &self,
        layer: &LayerDescriptor,
        range: Range<u64>,
    ) -> Result<Bytes, ObjectError> {
        self.store.get_range(&layer.key(), range).await
    }

    /// Where a layer's blocks lie and which pages they hold.
    pub async fn index(&self, layer: &LayerDescriptor) -> Result<Arc<LayerIndex>, LayerError> {
        match self.cache.index(layer.id()) {
            Some(index) => Ok(index),
            None => self.cache.index_reads.run(layer.id(), self.fetch_index(layer)).await,
        }
    }

    async fn fetch_index(&self, layer: &LayerDescriptor) -> Result<Arc<LayerIndex>, LayerError> {
        let least = (format::HEAD_BYTES + format::FOOTER_BYTES) as u64;
        if layer.size_bytes < least {
            return Err(self.damaged(layer, &format!("a layer of {} bytes", layer.size_bytes)));
        }
        let footer_at = layer.size_bytes - format::FOOTER_BYTES as u64;
        // One request suffices for most: the index lies before the footer.
        let guess_at = footer_at.saturating_sub((layer.size_bytes / 256).clamp(64 << 10, 4 << 20));
        let unknown_version = parking_lot::Mutex::new(None);
        let decode_tail = |tail: &Bytes| {
            let footer_bytes = &tail[tail.len() - format::FOOTER_BYTES..];
            let footer = format::decode_footer(layer, layer.branch, footer_bytes).map_err(|error| {
                let reason = error.to_string();
                *unknown_version.lock() = matches!(error, LayerError::Version { .. }).then_some(error);
                reason
            })?;
            if footer.index_offset < guess_at {
                return Ok((footer, None));
            }
            let from = usize::try_from(footer.index_offset - guess_at).expect("within what was read");
            let index_bytes = tail.slice(from..tail.len() - format::FOOTER_BYTES);
            Ok((footer, Some(format::decode_index(&footer, &index_bytes)?)))
        };
        let decoded = self.fetch_decoded(layer, guess_at..layer.size_bytes, decode_tail).await;
        let (footer, index) = decoded.map_err(|error| unknown_version.lock().take().unwrap_or(error))?;
        let index = match index {
            Some(index) => index,
            None => {
                let range = footer.index_offset..footer_at;
                self.fetch_decoded(layer, range, |bytes| format::decode_index(&footer, bytes)).await?
            }
        };
        let index = Arc::new(index);
        self.cache.keep_index(layer.id(), index.clone());
        Ok(index)
    }

    /// The blocks of these numbers (ascending), decoded. Those that are not in the cache are fetched at the same time.
    pub(super) async fn blocks(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        numbers: &[usize],
    ) -> Result<Vec<Bytes>, LayerError> {
        let cached: Vec<_> = numbers.iter().map(|number| self.cache.block(layer.id(), block_number(*number))).collect();
        let missing = numbers.iter().zip(&cached).filter(|(_, cached)| cached.is_none());
        let missing: Vec<usize> = missing.map(|(number, _)| *number).collect();
        let fetches: Vec<_> = coalesce(index, &missing).map(|run| self.fetch_blocks(layer, index, run)).collect();
        let fetched: Vec<Vec<Bytes>> = futures::stream::iter(fetches).buffered(FETCHES_AT_ONCE).try_collect().await?;
        let mut fetched = fetched.into_iter().flatten();
        Ok(cached.into_iter().map(|block| block.or_else(|| fetched.next()).expect("fetched above")).collect())
    }

    /// Fetches blocks (ascending, at least one) with one request, and puts them into the cache.
    async fn fetch_blocks(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        numbers: &[usize],
    ) -> Result<Vec<Bytes>, LayerError> {
        let (begin, end) = (index.blocks[numbers[0]].offset, end_of(index, numbers[numbers.len() - 1]));
        let decode = |stored: &Bytes| {
            let block = |number: &usize| {
                let block = &index.blocks[*number];
                let from = usize::try_from(block.offset - begin).expect("within what was read");
                let stored = &stored[from..from + block.stored_bytes as usize];
                let (identity, number) = (identity_of(layer), block_number(*number));
                format::decode_block(index.version, &identity, number, block.first_page, stored, BytesMut::new())
            };
            numbers.iter().map(block).collect::<Result<Vec<_>, _>>()
        };
        let decoded = self.fetch_decoded(layer, begin..end, decode).await?;
        for (number, raw) in numbers.iter().zip(&decoded) {
            self.cache.keep_block(layer.id(), block_number(*number), raw.clone());
        }
        Ok(decoded)
    }

    /// Entries of one page with `LSN ≤ up_to` that are visible, in order, and no more than from the last that is `enough`
    /// on, as far as whole blocks can be spared.
    pub async fn page(
        &self,
        layer: &LayerDescriptor,
        wanted: Wanted,
        enough: impl Fn(&LayerEntry) -> bool,
    ) -> Result<Vec<LayerEntry>, LayerError> {
        Ok(self.pages(layer, &[wanted], enough).await?.pop().expect("one answer for one page"))
    }

    /// The same for many pages, in ascending order: each round of requests serves all of them.
    pub async fn pages(
        &self,
        layer: &LayerDescriptor,
        wanted: &[Wanted],
        enough: impl Fn(&LayerEntry) -> bool,
    ) -> Result<Vec<Vec<LayerEntry>>, LayerError> {
        let index = self.index(layer).await?;
        let blocks_of = |page: PageNo| {
            let first = index.blocks.partition_point(|block| block.last_page < page);
            first..index.blocks.partition_point(|block| block.first_page <= page).max(first)
        };
        let mut unread: Vec<Range<usize>> = wanted.iter().map(|(page, _)| blocks_of(*page)).collect();
        let mut answers = vec![Vec::new(); wanted.len()];
        let mut most = FIRST_BLOCKS;
        while unread.iter().any(|range| !range.is_empty()) {
            let newest = move |range: &Range<usize>| range.end.saturating_sub(most).max(range.start)..range.end;
            let mut numbers: Vec<usize> = unread.iter().flat_map(newest).collect();
            numbers.sort_unstable();
            numbers.dedup();
            let blocks = self.blocks(layer, &index, &numbers).await?;
            for (((page, up_to), unread), answer) in wanted.iter().zip(&mut unread).zip(&mut answers) {
                let mut newest_first = vec![std::mem::take(answer)];
                for number in newest(unread).rev() {
                    let raw = blocks[numbers.binary_search(&number).expect("read above")].clone();
                    let entries = Entries::new(raw, layer.start_lsn, index.blocks[number].first_page);
                    let entries = entries_of_page(entries, *page, (*up_to).min(layer.visible_lsn));
                    let entries = entries.map_err(|reason| self.damaged(layer, &reason))?;
                    unread.end = if entries.iter().any(&enough) { unread.start } else { number };
                    newest_first.push(entries);
                    if unread.start == unread.end {
                        break;
                    }
                }
                *answer = newest_first.into_iter().rev().flatten().collect();
            }
            most = most.saturating_mul(ROUND_GROWTH);
        }
        Ok(answers)
    }

    /// All visible entries of a layer's `pages` in order, past the cache.
    pub async fn scan(&self, layer: &LayerDescriptor, pages: RangeInclusive<PageNo>) -> Result<LayerScan, LayerError> {
        let index = self.index(layer).await?;
        Ok(LayerScan::new(self.clone(), layer.clone(), index, pages))
    }
}

fn block_number(number: usize) -> u32 {
    u32::try_from(number).expect("an index is limited in length")
}

/// The offset behind a block.
fn end_of(index: &LayerIndex, number: usize) -> u64 {
    index.blocks[number].offset + u64::from(index.blocks[number].stored_bytes)
}

/// Splits blocks (ascending) into the runs that one request each fetches.
fn coalesce<'a>(index: &'a LayerIndex, mut numbers: &'a [usize]) -> impl Iterator<Item = &'a [usize]> {
    std::iter::from_fn(move || {
        let begin = index.blocks[*numbers.first()?].offset;
        let joins = |pair: &&[usize]| {
            let end = end_of(index, pair[0]);
            end - begin < FETCH_BYTES && index.blocks[pair[1]].offset <= end + GAP_BYTES
        };
        let run;
        (run, numbers) = numbers.split_at(1 + numbers.windows(2).take_while(joins).count());
        Some(run)
    })
}

fn entries_of_page(mut entries: Entries, page: PageNo, up_to: Lsn) -> Result<Vec<LayerEntry>, String> {
    let mut found = Vec::new();
    while let Some(entry) = entries.next_span() {
        let (entry_page, lsn, span) = entry?;
        if entry_page > page || (entry_page == page && lsn > up_to) {
            break;
        }
        if entry_page == page {
            found.push(LayerEntry { page, lsn, bytes: entries.raw().slice(span) });
        }
    }
    Ok(found)
}
