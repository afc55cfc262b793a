//! Reading layers through the caches: one page, or many at a time.

use std::ops::Range;
use std::sync::Arc;

use alluvium_objects::ObjectStore;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{Lsn, PageNo};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt};

use super::block::Block;
use super::format::{self, Entries, LayerIdentity, LayerIndex, Tail};
use super::{
    DiskCache, FormatError, Hole, LayerCache, LayerDescriptor, LayerEntry, LayerError, Recovery,
    has_block_for_each_page,
};

/// Neighbouring blocks are fetched with one request, up to this many bytes.
const FETCH_BYTES: u64 = 1 << 20;
/// The least that is read from the end of a layer to find its index.
const TAIL_BYTES: u64 = 64 << 10;
/// The bytes at the end of a layer that hold both copies of its footer.
const FOOTERS_BYTES: u64 = 2 * format::FOOTER_BYTES as u64;
/// The largest gap between two blocks that is read along with them to save a request.
const GAP_BYTES: u64 = 64 << 10;
/// The maximum number of concurrent requests for one read of a layer.
const FETCHES_AT_ONCE: usize = 64;
/// The number of a page's blocks that the first round of requests reads. Blocks are read newest first, because the
/// older blocks may not be needed.
const FIRST_BLOCKS: usize = 3;
/// The factor by which the number of blocks grows with each further round of requests.
const ROUND_GROWTH: usize = 8;

/// Reads layers, of any branch and shard.
#[derive(Clone, Debug)]
pub struct LayerReader {
    pub(super) store: ObjectStore,
    pub(super) cache: LayerCache,
    pub(super) disk: Option<DiskCache>,
    pub(super) recovery: Option<Arc<dyn Recovery>>,
    /// Whether a missing object is treated as lost history (a hole) instead of as an error.
    pub(super) missing_is_lost: bool,
    /// Whether long runs of blocks are read past the caches: see [`LayerReader::for_long_scan`].
    pub(super) is_long_scan: bool,
}

fn identity_of(layer: &LayerDescriptor) -> LayerIdentity {
    LayerIdentity { branch: layer.branch, kind: layer.kind, start_lsn: layer.start_lsn, end_lsn: layer.end_lsn }
}

/// A request for the entries of a page with `LSN ≤ up_to`.
pub type Wanted = (PageNo, Lsn);

impl LayerReader {
    /// Creates a reader. The store and the cache may be shared with other shards.
    pub fn new(store: ObjectStore, cache: LayerCache) -> LayerReader {
        LayerReader { store, cache, disk: None, recovery: None, missing_is_lost: false, is_long_scan: false }
    }

    /// Makes the reader cache pieces of layers on local disk. This pays off if the object store is remote.
    #[must_use]
    pub fn with_disk_cache(self, disk: DiskCache) -> LayerReader {
        LayerReader { disk: Some(disk), ..self }
    }

    /// Makes the reader tolerate corruption. It reads from other copies if possible, and otherwise reports holes.
    #[must_use]
    pub fn with_recovery(self, recovery: Arc<dyn Recovery>) -> LayerReader {
        LayerReader { recovery: Some(recovery), ..self }
    }

    /// Returns a reader that also treats a missing object as a hole. By default a missing object is an error, because
    /// the layer may have been replaced.
    #[must_use]
    pub fn with_missing_as_lost(&self) -> LayerReader {
        LayerReader { missing_is_lost: true, ..self.clone() }
    }

    async fn fetch(&self, layer: &LayerDescriptor, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let key = layer.key();
        match &self.disk {
            Some(disk) => disk.get_range(&self.store, &key, layer.size_bytes, range).await,
            None => self.store.get_range(&key, range).await,
        }
    }

    /// Caches a layer on local disk, so that it can be read while the object store is unavailable. Returns false if
    /// there is no room. Without a disk cache, the store itself is assumed to be local.
    pub async fn keep(&self, layer: &LayerDescriptor) -> Result<bool, LayerError> {
        self.keep_prefix(layer, layer.size_bytes).await
    }

    /// Caches the first `prefix_bytes` of a layer on local disk. Returns false if there is no room.
    pub async fn keep_prefix(&self, layer: &LayerDescriptor, prefix_bytes: u64) -> Result<bool, LayerError> {
        let Some(disk) = &self.disk else { return Ok(true) };
        match disk.keep(&self.store, &layer.key(), layer.size_bytes, prefix_bytes).await {
            Ok(is_kept) => Ok(is_kept),
            Err(error) => Err(self.classified(layer, error).await),
        }
    }

    /// Returns a reader without caches and recovery. It always reads from the object store, and any corruption is an
    /// error.
    #[must_use]
    pub fn uncached(&self) -> LayerReader {
        LayerReader::new(self.store.clone(), LayerCache::new(0, 0))
    }

    /// Returns the error for a corrupt layer object.
    pub(super) fn damaged(&self, layer: &LayerDescriptor, reason: impl std::fmt::Display) -> LayerError {
        LayerError::Damaged { name: layer.name, reason: format!("{reason}; it is object {}", layer.key()) }
    }

    /// Fetches a range of a layer, and applies `decode` to it. Bytes that are damaged on local disk are fetched from
    /// the object store, and those that are damaged there from another copy.
    pub(super) async fn fetch_decoded<T>(
        &self,
        layer: &LayerDescriptor,
        range: Range<u64>,
        decode: impl Fn(&Bytes) -> Result<T, LayerError>,
    ) -> Result<T, LayerError> {
        let mut decoded = match self.fetch(layer, range.clone()).await {
            Ok(bytes) => decode(&bytes),
            Err(error) => Err(self.classified(layer, error).await),
        };
        if let Some(disk) = &self.disk
            && matches!(decoded, Err(LayerError::Damaged { .. } | LayerError::Version { .. }))
        {
            let stored = self.stored(layer, range.clone()).await;
            decoded = stored.and_then(|bytes| decode(&bytes));
            if decoded.is_ok() {
                disk.forget(&layer.key(), range.clone());
                disk.count_repair();
            }
        }
        match decoded {
            Err(error) if error.is_damage() => self.spare(layer, range, decode).await.ok_or(error),
            decoded => decoded,
        }
    }

    /// Returns a layer's index, which gives the position and page range of each block. If recovery is enabled, a layer
    /// without an intact index is treated as a single hole.
    pub async fn index(&self, layer: &LayerDescriptor) -> Result<Arc<LayerIndex>, LayerError> {
        let index = match self.stored_index(layer).await {
            Err(error) if self.makes_hole(layer, &error) => {
                let holes = vec![Hole::of(layer, layer.first_page..=layer.last_page)];
                Arc::new(LayerIndex { blocks: Vec::new(), holes })
            }
            index => index?,
        };
        match (index.holes.first(), &self.recovery) {
            (None, _) => {}
            (Some(_), Some(recovery)) => recovery.suspect(layer),
            (Some(hole), None) => return Err(self.lacks(layer, hole)),
        }
        Ok(index)
    }

    fn lacks(&self, layer: &LayerDescriptor, hole: &Hole) -> LayerError {
        let first = hole.first_page;
        let last = hole.last_page;
        self.damaged(layer, format!("pages {first} to {last} were lost with object {}", hole.source.key()))
    }

    /// Reads a layer's index ahead of its first use, unless its outline is in memory. The whole index would only displace another.
    pub async fn preload_index(&self, layer: &LayerDescriptor) -> Result<(), LayerError> {
        if self.cache.outline(layer.id()).is_some() { Ok(()) } else { self.index(layer).await.map(drop) }
    }

    pub(super) async fn stored_index(&self, layer: &LayerDescriptor) -> Result<Arc<LayerIndex>, LayerError> {
        match self.cache.index(layer.id()) {
            Some(index) => Ok(index),
            None => self.cache.index_reads.run(layer.id(), self.load_index(layer)).await,
        }
    }

    /// Brings an index into memory, from local disk or else from the object store.
    async fn load_index(&self, layer: &LayerDescriptor) -> Result<Arc<LayerIndex>, LayerError> {
        // One request suffices for most: the index lies before the footer.
        let guess_bytes = (layer.size_bytes / 64).clamp(TAIL_BYTES, 4 << 20);
        let local = self.disk.as_ref().map(|disk| disk.cached_end_bytes(&layer.key(), layer.size_bytes, guess_bytes));
        // The disk may have the index without the blocks before it.
        let guess_bytes = local.filter(|bytes| *bytes >= FOOTERS_BYTES).unwrap_or(guess_bytes);
        let index = Arc::new(self.fetch_index(layer, guess_bytes).await?);
        self.cache.keep_index(layer.id(), index.clone());
        Ok(index)
    }

    /// Copies a layer's index to local disk, without decoding it. Returns false if there is no room.
    pub async fn keep_index(&self, layer: &LayerDescriptor) -> Result<bool, LayerError> {
        let key = layer.key();
        let size_bytes = layer.size_bytes;
        let Some(disk) = self.disk.as_ref().filter(|disk| !disk.has_index(&key, size_bytes)) else { return Ok(true) };
        if !disk.has_room_for_index(&key) {
            return Ok(false);
        }
        let footers = size_bytes.saturating_sub(FOOTERS_BYTES)..size_bytes;
        let from = match self.fetch_decoded(layer, footers.clone(), |bytes| format::decode_tail(layer, bytes)).await? {
            Tail::BeginsAt(from) => from,
            // The layer has no blocks.
            Tail::Index(..) => footers.start,
        };
        Ok(disk.keep_index(&self.store, &key, from..size_bytes).await?)
    }

    /// Reads the last `guess_bytes` of a layer, and more if its index is longer.
    async fn fetch_index(&self, layer: &LayerDescriptor, guess_bytes: u64) -> Result<LayerIndex, LayerError> {
        let least = (format::HEAD_BYTES + format::FOOTER_BYTES) as u64;
        if layer.size_bytes < least {
            return Err(self.damaged(layer, format!("invalid data file size: {} bytes", layer.size_bytes)));
        }
        let decode = |bytes: &Bytes| match (format::decode_tail(layer, bytes), &self.recovery) {
            (Err(LayerError::Damaged { reason, .. }), _) => Err(self.damaged(layer, reason)),
            (Ok(Tail::Index(_, true)), None) => Err(self.damaged(layer, "its index or footer fails its checksum")),
            (tail, _) => tail,
        };
        let mut from = layer.size_bytes.saturating_sub(guess_bytes);
        loop {
            match self.fetch_decoded(layer, from..layer.size_bytes, decode).await? {
                Tail::BeginsAt(earlier) => from = earlier,
                Tail::Index(index, has_damaged_copy) => {
                    self.recovery.iter().filter(|_| has_damaged_copy).for_each(|recovery| recovery.suspect(layer));
                    return Ok(index);
                }
            }
        }
    }

    /// Checks and decompresses a stored block into `memory`.
    pub(super) fn decode_block(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        number: usize,
        stored: &[u8],
        memory: BytesMut,
    ) -> Result<Bytes, LayerError> {
        let identity = identity_of(layer);
        let block = &index.blocks[number];
        let raw = format::decode_block(&identity, block.number, block.first_page, stored, memory);
        raw.map_err(|reason| self.damaged(layer, reason))
    }

    /// Returns the decoded blocks with the given ascending numbers, with `None` for a block lost to corruption.
    /// Uncached blocks are fetched concurrently.
    pub(super) async fn blocks(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        numbers: &[usize],
    ) -> Result<Vec<Option<Arc<Block>>>, LayerError> {
        let cached: Vec<_> =
            numbers.iter().map(|number| self.cache.block(layer.id(), index.blocks[*number].number)).collect();
        let missing = numbers.iter().zip(&cached).filter(|(_, cached)| cached.is_none());
        let missing: Vec<usize> = missing.map(|(number, _)| *number).collect();
        let fetches: Vec<_> = coalesce(index, &missing).map(|run| self.fetch_run(layer, index, run)).collect();
        let fetched: Vec<Vec<_>> = futures::stream::iter(fetches).buffered(FETCHES_AT_ONCE).try_collect().await?;
        let mut fetched = fetched.into_iter().flatten();
        Ok(cached.into_iter().map(|block| block.or_else(|| fetched.next().expect("fetched above"))).collect())
    }

    /// Fetches blocks together or, if one of them is damaged, each by itself.
    async fn fetch_run(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        numbers: &[usize],
    ) -> Result<Vec<Option<Arc<Block>>>, LayerError> {
        match self.fetch_blocks(layer, index, numbers).await {
            Err(error) if self.makes_hole(layer, &error) && numbers.len() == 1 => return Ok(vec![None]),
            Err(error) if self.makes_hole(layer, &error) => {}
            blocks => return Ok(blocks?.into_iter().map(Some).collect()),
        }
        let mut blocks = Vec::with_capacity(numbers.len());
        for number in numbers.chunks(1) {
            blocks.push(match Box::pin(self.fetch_blocks(layer, index, number)).await {
                Err(error) if self.makes_hole(layer, &error) => None,
                block => block?.pop(),
            });
        }
        Ok(blocks)
    }

    /// Fetches blocks (ascending, at least one) with one request, and puts them into the cache.
    async fn fetch_blocks(
        &self,
        layer: &LayerDescriptor,
        index: &LayerIndex,
        numbers: &[usize],
    ) -> Result<Vec<Arc<Block>>, LayerError> {
        let begin = index.blocks[numbers[0]].offset;
        let end = end_of(index, numbers[numbers.len() - 1]);
        let decode = |stored: &Bytes| {
            let block = |number: &usize| {
                let stored = &stored[block_range(index, *number, begin)];
                let spares = &self.cache.spares;
                let raw =
                    self.decode_block(layer, index, *number, stored, spares.take(format::decoding_bytes(stored)))?;
                Ok(Arc::new(Block::new(raw, layer.start_lsn, &index.blocks[*number], spares.clone())))
            };
            numbers.iter().map(block).collect::<Result<Vec<_>, LayerError>>()
        };
        if let Some(decoded) = self.read_past_caches(layer, begin..end, &decode).await? {
            return Ok(decoded);
        }
        let decoded = self.fetch_decoded(layer, begin..end, decode).await?;
        // The local disk gives a whole page back for less than caching and evicting it would cost.
        if has_block_for_each_page(layer.kind, layer.level)
            && self.disk.as_ref().is_some_and(|disk| disk.has_range(&layer.key(), &(begin..end)))
        {
            return Ok(decoded);
        }
        for (number, block) in numbers.iter().zip(&decoded) {
            self.cache.keep_block(layer.id(), index.blocks[*number].number, block.clone());
        }
        Ok(decoded)
    }

    /// Returns the visible entries of one page with `LSN ≤ up_to`, in order. Entries before the last entry that
    /// satisfies `enough` are omitted where that saves reading whole blocks.
    pub async fn page(
        &self,
        layer: &LayerDescriptor,
        wanted: Wanted,
        enough: impl Fn(&LayerEntry) -> bool,
    ) -> Result<Vec<LayerEntry>, LayerError> {
        Ok(self.pages(layer, &[wanted], enough).await?.pop().expect("one answer for one page"))
    }

    /// Returns the entries of many pages, as `page` does for one. The pages must ascend. Each round of requests serves
    /// all pages. A hole in any of the pages is an error.
    pub async fn pages(
        &self,
        layer: &LayerDescriptor,
        wanted: &[Wanted],
        enough: impl Fn(&LayerEntry) -> bool,
    ) -> Result<Vec<Vec<LayerEntry>>, LayerError> {
        let (entries, holes) = self.pages_and_holes(layer, wanted, enough).await?;
        holes.first().map_or(Ok(entries), |hole| Err(self.lacks(layer, hole)))
    }

    /// Returns the entries of many pages, and the holes that contain any of these pages. The entries of a page in a
    /// hole may be incomplete.
    pub async fn pages_and_holes(
        &self,
        layer: &LayerDescriptor,
        wanted: &[Wanted],
        enough: impl Fn(&LayerEntry) -> bool,
    ) -> Result<(Vec<Vec<LayerEntry>>, Vec<Hole>), LayerError> {
        let index = self.index_of_pages(layer, wanted).await?;
        let is_wanted = |hole: &&Hole| wanted.iter().any(|(page, _)| hole.pages().contains(page));
        let mut holes: Vec<Hole> =
            index.holes.iter().filter(is_wanted).filter_map(|hole| hole.seen_through(layer)).collect();
        let blocks_of = |page: PageNo| {
            let first = index.blocks.partition_point(|block| block.last_page < page);
            if index.blocks.get(first).is_some_and(|block| self.cache.filters.excludes(layer, block, page)) {
                return first..first;
            }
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
                    let Some(block) = &blocks[numbers.binary_search(&number).expect("read above")] else {
                        holes.push(Hole::of(layer, *page..=*page));
                        unread.end = unread.start;
                        break;
                    };
                    let entries = block.entries_from(*page);
                    let entries = entries_of_page(entries, *page, (*up_to).min(layer.visible_lsn));
                    let entries = entries.map_err(|reason| self.damaged(layer, reason))?;
                    if entries.is_empty() {
                        self.cache.filters.learn(layer, &index.blocks[number], block, *page);
                    }
                    unread.end = if entries.iter().any(&enough) { unread.start } else { number };
                    newest_first.push(entries);
                    if unread.start == unread.end {
                        break;
                    }
                }
                // Most pages lie in one block, whose entries are then not moved.
                *answer = newest_first.pop().unwrap_or_default();
                newest_first.iter_mut().rev().for_each(|newer| answer.append(newer));
            }
            most = most.saturating_mul(ROUND_GROWTH);
        }
        Ok((answers, holes))
    }
}

/// Returns the leading blocks of `numbers` (at least one) that a sequential read fetches with one request, and their
/// byte range.
pub(super) fn request_of(index: &LayerIndex, numbers: Range<usize>) -> (Range<usize>, Range<u64>) {
    let begin = index.blocks[numbers.start].offset;
    let end = numbers.start + index.blocks[numbers.clone()].partition_point(|block| block.offset - begin < FETCH_BYTES);
    (numbers.start..end, begin..end_of(index, end - 1))
}

/// The place of a block within bytes that were read from the offset `begin` on.
pub(super) fn block_range(index: &LayerIndex, number: usize, begin: u64) -> Range<usize> {
    let from = usize::try_from(index.blocks[number].offset - begin).expect("within what was read");
    from..from + index.blocks[number].stored_bytes as usize
}

/// Returns the offset at which a block ends.
fn end_of(index: &LayerIndex, number: usize) -> u64 {
    index.blocks[number].range().end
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

fn entries_of_page(mut entries: Entries, page: PageNo, up_to: Lsn) -> Result<Vec<LayerEntry>, FormatError> {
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
