//! Writing a run of layers in one pass, with memory bounded by a block, the index and two parts of an upload.

use std::ops::RangeInclusive;

use alluvium_objects::{ObjectStore, Upload};
use alluvium_storage::{LayerName, Lsn, PageNo, ShardId};

use super::compressor::Compressor;
use super::disk_cache::{DiskCache, WriteThrough};
use super::format::{self, BlockBuilder, BlockHandle, LayerIdentity, LayerIndex};
use super::{
    Hole, LayerDescriptor, LayerError, LayerKind, PageEntries, has_block_for_each_page, layer_key, shard_prefix,
};

/// Settings common to all layers of a run.
#[derive(Clone, Debug)]
pub struct RunSettings {
    /// The shard that writes.
    pub shard: ShardId,
    /// Branch, kind and LSN range.
    pub identity: LayerIdentity,
    /// The compaction level of the layers, as in [`LayerDescriptor::level`].
    pub level: u8,
    /// The pages that a run of image layers covers. A covered page without an image does not exist. A run of delta
    /// layers ends where its records end.
    pub pages: RangeInclusive<PageNo>,
    /// A layer is closed at the first page boundary after this many bytes.
    pub layer_target_bytes: u64,
}

struct OpenLayer {
    name: LayerName,
    upload: Upload,
    local: Option<WriteThrough>,
    blocks: Vec<BlockHandle>,
    entries: u64,
}

impl OpenLayer {
    async fn write(&mut self, bytes: &[u8]) -> Result<(), LayerError> {
        self.local.iter_mut().for_each(|local| local.pending.extend_from_slice(bytes));
        Ok(self.upload.write(bytes).await?)
    }
}

/// A writer that turns sorted entries into a sequence of layers.
pub struct RunWriter<N> {
    store: ObjectStore,
    disk: Option<DiskCache>,
    settings: RunSettings,
    next_name: N,
    open: Option<OpenLayer>,
    block: BlockBuilder,
    compressor: Compressor,
    last: Option<(PageNo, Lsn)>,
    /// First page that no finished image layer covers.
    uncovered: PageNo,
    layer_first: PageNo,
    /// The holes that have not yet been stored in a finished layer.
    holes: Vec<Hole>,
    finished: Vec<LayerDescriptor>,
}

impl<N: FnMut() -> LayerName> RunWriter<N> {
    /// Begins a run; `next_name` gives a name never used before.
    pub fn new(store: &ObjectStore, settings: RunSettings, next_name: N) -> RunWriter<N> {
        RunWriter {
            store: store.clone(),
            disk: None,
            uncovered: *settings.pages.start(),
            block: BlockBuilder::new(settings.identity.start_lsn),
            compressor: Compressor::default(),
            settings,
            next_name,
            open: None,
            last: None,
            layer_first: PageNo(0),
            holes: Vec::new(),
            finished: Vec::new(),
        }
    }

    /// Makes the writer also copy its layers into a cache on local disk. A full cache evicts history for them first.
    #[must_use]
    pub fn with_disk_cache(self, disk: Option<DiskCache>) -> RunWriter<N> {
        RunWriter { disk, ..self }
    }

    fn check_order(&self, page: PageNo, lsn: Lsn) {
        assert!(self.settings.pages.contains(&page), "page {page} is outside {:?}", self.settings.pages);
        if let Some((last_page, last_lsn)) = self.last {
            assert!((last_page, last_lsn) <= (page, lsn), "{page}@{lsn} after {last_page}@{last_lsn}");
            let image = self.settings.identity.kind == LayerKind::Image;
            assert!(!image || last_page < page, "page {page} twice in an image layer");
        }
    }

    /// Adds holes, in any order. A hole must be added before any entry whose page is above the hole's first page.
    pub fn add_holes(&mut self, holes: impl IntoIterator<Item = Hole>) {
        let identity = self.settings.identity;
        for hole in holes {
            let first_page = hole.first_page;
            let last_page = hole.last_page;
            let is_in_range = self.uncovered <= first_page && last_page <= *self.settings.pages.end();
            assert!(is_in_range, "a hole of pages {first_page}..={last_page} after page {}", self.uncovered);
            self.holes.push(match identity.kind {
                LayerKind::Delta => hole,
                LayerKind::Times => unreachable!("readers make no holes of time layers"),
                LayerKind::Image => Hole { start_lsn: Lsn::ZERO, end_lsn: identity.end_lsn, ..hole },
            });
        }
    }

    /// Takes the next entry. Order: by page, then LSN; entries of equal page and LSN stay in the order given.
    pub async fn push(&mut self, page: PageNo, lsn: Lsn, bytes: &[u8]) -> Result<(), LayerError> {
        self.check_order(page, lsn);
        self.make_room(page).await?;
        self.block.push(page, lsn, bytes);
        self.pushed(page, lsn, 1).await
    }

    /// Adds several entries of one page. Entries must be added in order of page, then LSN.
    pub async fn push_entries(&mut self, page: PageNo, entries: PageEntries<'_>) -> Result<(), LayerError> {
        self.check_order(page, entries.first_lsn);
        self.make_room(page).await?;
        self.block.push_entries(page, &entries);
        self.pushed(page, entries.last_lsn, entries.count).await
    }

    async fn make_room(&mut self, page: PageNo) -> Result<(), LayerError> {
        if let Some((last_page, _)) = self.last.filter(|(last_page, _)| *last_page != page) {
            let has_whole_pages = has_block_for_each_page(self.settings.identity.kind, self.settings.level);
            if self.layer_is_full() {
                self.finish_layer(last_page, last_page).await?;
            } else if has_whole_pages && self.block.raw().len() >= format::PAGE_BLOCK_BYTES {
                self.finish_block(last_page).await?;
            }
        }
        if self.open.is_none() { self.begin_layer(page).await } else { Ok(()) }
    }

    async fn pushed(&mut self, page: PageNo, lsn: Lsn, entries: u32) -> Result<(), LayerError> {
        self.open.as_mut().expect("there is room in it").entries += u64::from(entries);
        self.last = Some((page, lsn));
        if self.block.raw().len() >= format::BLOCK_TARGET_BYTES { self.finish_block(page).await } else { Ok(()) }
    }

    fn layer_is_full(&self) -> bool {
        self.open.as_ref().is_some_and(|open| {
            let bytes = open.upload.written_bytes() + self.block.raw().len() as u64;
            bytes >= self.settings.layer_target_bytes || open.blocks.len() + 2 >= format::MAX_BLOCKS
        })
    }

    async fn begin_layer(&mut self, page: PageNo) -> Result<(), LayerError> {
        let name = (self.next_name)();
        let key = layer_key(&shard_prefix(self.settings.identity.branch, self.settings.shard), name);
        let upload = self.store.upload(&key);
        let local = self.disk.as_ref().map(|disk| WriteThrough::new(disk, &key));
        let mut open = OpenLayer { name, upload, local, blocks: Vec::new(), entries: 0 };
        open.write(&format::head(self.settings.identity.kind)).await?;
        self.layer_first = match self.settings.identity.kind {
            LayerKind::Delta | LayerKind::Times => page,
            LayerKind::Image => self.uncovered,
        };
        self.open = Some(open);
        Ok(())
    }

    async fn finish_block(&mut self, last_page: PageNo) -> Result<(), LayerError> {
        if self.block.raw().is_empty() {
            return Ok(());
        }
        let open = self.open.as_mut().expect("a block belongs to a layer");
        let number = u32::try_from(open.blocks.len()).expect("limited by layer_is_full");
        let first_page = self.block.first_page();
        let offset = open.upload.written_bytes();
        let longest = format::longest_block(self.block.raw().len());
        let identity = &self.settings.identity;
        let block = &self.block;
        let compressor = &mut self.compressor;
        let encode = |place: &mut [u8]| {
            let length = format::encode_block(identity, number, block, compressor, place);
            open.local.iter_mut().for_each(|local| local.pending.extend_from_slice(&place[..length]));
            length
        };
        open.upload.write_with(longest, encode).await?;
        if let Some(local) = &mut open.local {
            local.write_pieces().await;
        }
        let stored_bytes = u32::try_from(open.upload.written_bytes() - offset).expect("blocks are limited in length");
        open.blocks.push(BlockHandle { first_page, last_page, offset, stored_bytes, number });
        self.block.clear();
        Ok(())
    }

    async fn finish_layer(&mut self, last_entry: PageNo, range_end: PageNo) -> Result<(), LayerError> {
        self.finish_block(last_entry).await?;
        let Some(mut open) = self.open.take() else { return Ok(()) };
        let holes: Vec<Hole> = self.holes.iter().filter_map(|hole| hole.within(&(PageNo(0)..=range_end))).collect();
        self.holes = self.holes.iter().filter_map(|hole| hole.after(range_end)).collect();
        let layer = LayerDescriptor {
            branch: self.settings.identity.branch,
            shard: self.settings.shard,
            name: open.name,
            kind: self.settings.identity.kind,
            level: self.settings.level,
            first_page: holes.iter().map(|hole| hole.first_page).fold(self.layer_first, PageNo::min),
            last_page: range_end,
            start_lsn: self.settings.identity.start_lsn,
            end_lsn: self.settings.identity.end_lsn,
            visible_lsn: self.settings.identity.end_lsn,
            size_bytes: 0,
            entries: open.entries,
        };
        let index = LayerIndex { blocks: std::mem::take(&mut open.blocks), holes };
        open.write(&format::encode_tail(&layer, &index)).await?;
        self.finished.push(LayerDescriptor { size_bytes: open.upload.written_bytes(), ..layer });
        self.uncovered = PageNo(range_end.0.saturating_add(1));
        open.upload.finish().await?;
        if let Some(local) = open.local {
            local.finish().await;
        }
        Ok(())
    }

    /// Ends the run. Its layers are durable and wait for a manifest to name them. An image run always covers all its pages,
    /// also when it holds none.
    pub async fn finish(mut self) -> Result<Vec<LayerDescriptor>, LayerError> {
        let first_page = match self.settings.identity.kind {
            LayerKind::Delta | LayerKind::Times => self.holes.first().map(|hole| hole.first_page),
            LayerKind::Image => Some(self.uncovered),
        };
        if let Some(first_page) = first_page.filter(|_| self.open.is_none()) {
            self.begin_layer(first_page).await?;
        }
        let last_page = self.last.map_or(PageNo(0), |(page, _)| page);
        let range_end = match self.settings.identity.kind {
            LayerKind::Delta | LayerKind::Times => {
                self.holes.iter().map(|hole| hole.last_page).fold(last_page, PageNo::max)
            }
            LayerKind::Image => *self.settings.pages.end(),
        };
        self.finish_layer(last_page, range_end).await?;
        Ok(self.finished)
    }
}
