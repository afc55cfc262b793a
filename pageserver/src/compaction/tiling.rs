//! The mapping of page ranges to image layers. Pure.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerKind};
use alluvium_layers::manifest::LayerSet;
use alluvium_storage::{Lsn, PageNo};

/// Neighbouring pages with the same newest image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tile {
    pub first_page: PageNo,
    /// Last of the pages, inclusive.
    pub last_page: PageNo,
    /// The tile's image layer. `None` if the pages exist only as delta records.
    pub image: Option<LayerDescriptor>,
}

impl Tile {
    /// LSN of the image.
    pub fn lsn(&self) -> Option<Lsn> {
        self.image.as_ref().map(|image| image.end_lsn)
    }

    /// Returns the size of the tile's image layer, which may also cover other tiles.
    pub fn image_bytes(&self) -> u64 {
        self.image.as_ref().map_or(0, |image| image.size_bytes)
    }

    /// Returns whether a delta layer is needed to read the newest state of any page of the tile.
    pub fn needs(&self, records: &LayerDescriptor) -> bool {
        records.overlaps(self.first_page, self.last_page) && self.lsn().is_none_or(|lsn| lsn < records.visible_lsn)
    }
}

/// A partition of all page numbers into tiles, which are ranges of pages with the same newest image layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tiling {
    /// The tiles in page order, without gaps.
    tiles: Vec<Tile>,
}

impl Tiling {
    /// Divides the page space by the newest images at or below `up_to`.
    pub fn new(layers: &LayerSet, up_to: Lsn) -> Tiling {
        let mut images: Vec<_> =
            layers.iter().filter(|layer| layer.kind == LayerKind::Image && layer.end_lsn <= up_to).collect();
        images.sort_by_key(|image| (image.end_lsn, image.name));
        // Newer images are painted over older ones. A part begins at its key and ends where the next one begins.
        let mut parts: BTreeMap<PageNo, Option<usize>> = BTreeMap::from([(PageNo(0), None)]);
        for (number, image) in images.iter().enumerate() {
            if let Some(after) = image.last_page.0.checked_add(1).map(PageNo) {
                let continued = *parts.range(..=after).next_back().expect("the first part begins at zero").1;
                parts.entry(after).or_insert(continued);
            }
            let covered: Vec<_> = parts.range(image.first_page..=image.last_page).map(|(first, _)| *first).collect();
            for first in covered {
                parts.remove(&first);
            }
            parts.insert(image.first_page, Some(number));
        }
        let ends = parts.keys().skip(1).map(|next| PageNo(next.0 - 1)).chain([PageNo(u64::MAX)]);
        let tile = |((first, image), last_page): ((&PageNo, &Option<usize>), PageNo)| Tile {
            first_page: *first,
            last_page,
            image: image.map(|number| images[number].clone()),
        };
        Tiling { tiles: parts.iter().zip(ends).map(tile).collect() }
    }

    /// Makes a tile begin at the first page of a delta layer, unless an image has replaced the layer there.
    pub(super) fn split_before(&mut self, records: &LayerDescriptor) {
        let position = self.position(records.first_page);
        let tile = &mut self.tiles[position];
        if tile.first_page < records.first_page && tile.needs(records) {
            let upper = Tile { first_page: records.first_page, ..tile.clone() };
            tile.last_page = PageNo(records.first_page.0 - 1);
            self.tiles.insert(position + 1, upper);
        }
    }

    /// All tiles, in page order.
    pub fn tiles(&self) -> &[Tile] {
        &self.tiles
    }

    /// The position in [`Tiling::tiles`] of a page's tile.
    pub fn position(&self, page: PageNo) -> usize {
        self.tiles.partition_point(|tile| tile.last_page < page)
    }

    /// The tiles with pages of a range.
    pub fn overlapping(&self, first_page: PageNo, last_page: PageNo) -> &[Tile] {
        let from = self.position(first_page);
        let to = self.tiles.partition_point(|tile| tile.first_page <= last_page);
        &self.tiles[from..to]
    }

    /// Returns whether a delta layer is needed to read the newest state of any page.
    pub fn needs(&self, records: &LayerDescriptor) -> bool {
        self.overlapping(records.first_page, records.last_page).iter().any(|tile| tile.needs(records))
    }

    /// Returns whether newer images cover all pages of an image layer.
    pub fn supersedes(&self, image: &LayerDescriptor) -> bool {
        let newer = |tile: &Tile| tile.lsn().is_some_and(|lsn| lsn > image.end_lsn);
        self.overlapping(image.first_page, image.last_page).iter().all(newer)
    }

    /// Returns the maximum number of delta layers needed to read the newest state of any page. The layers of one run
    /// have no page in common, and neither have the layers of appended pages.
    pub fn depth(&self, layers: &LayerSet) -> usize {
        let mut runs: Vec<BTreeSet<(Lsn, Lsn)>> = vec![BTreeSet::new(); self.tiles.len()];
        let mut appended = runs.clone();
        for layer in layers.iter().filter(|layer| layer.kind == LayerKind::Delta) {
            let runs = if layer.level == APPENDED_LEVEL { &mut appended } else { &mut runs };
            let from = self.position(layer.first_page);
            for (number, tile) in self.overlapping(layer.first_page, layer.last_page).iter().enumerate() {
                if tile.needs(layer) {
                    runs[from + number].insert((layer.start_lsn, layer.visible_lsn));
                }
            }
        }
        // Appended pages add nothing while the other layer of their flush is counted.
        let depths =
            runs.iter().zip(&appended).map(|(runs, appended)| runs.len() + usize::from(!appended.is_subset(runs)));
        depths.max().unwrap_or(0)
    }
}
