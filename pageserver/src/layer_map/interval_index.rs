//! Layers by page and LSN: a segment tree over page ranges (Bentley, 1977) whose nodes list their layers in the order of LSNs.

use std::sync::Arc;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_storage::{Lsn, PageNo};

/// An immutable segment tree of layers by page range. Each layer is listed in O(log n) nodes, and a lookup visits O(log
/// n) nodes.
#[derive(Debug)]
pub(super) struct IntervalIndex {
    /// First pages of the elementary intervals, ascending from zero. The leaf of interval `i` is node `starts.len() + i`, and the
    /// parent of node `n` is `n / 2`.
    starts: Vec<PageNo>,
    /// The entries of node `n` are `entries[offsets[n]..offsets[n + 1]]`.
    offsets: Vec<usize>,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    layer: Arc<LayerDescriptor>,
    /// The lowest start LSN of this layer and those after it in the node.
    least_start: Lsn,
}

impl IntervalIndex {
    pub fn new<'a>(layers: impl Iterator<Item = &'a LayerDescriptor>) -> IntervalIndex {
        let mut layers: Vec<_> = layers.cloned().map(Arc::new).collect();
        layers.sort_by_key(|layer| layer.visible_lsn);
        let bounds = layers.iter().flat_map(|layer| [Some(layer.first_page.0), layer.last_page.0.checked_add(1)]);
        let mut starts: Vec<_> = bounds.flatten().chain([0]).map(PageNo).collect();
        starts.sort_unstable();
        starts.dedup();
        let mut listed = Vec::new();
        for (number, layer) in layers.iter().enumerate() {
            let mut from = starts.len() + starts.partition_point(|start| *start < layer.first_page);
            let mut to = starts.len() + starts.partition_point(|start| *start <= layer.last_page);
            while from < to {
                listed.extend((from % 2 == 1).then_some((from, number)));
                listed.extend((to % 2 == 1).then_some((to - 1, number)));
                from = from.div_ceil(2);
                to /= 2;
            }
        }
        listed.sort_unstable();
        let offsets: Vec<_> = (0..=2 * starts.len()).map(|node| listed.partition_point(|(of, _)| *of < node)).collect();
        let entry = |(_, number): &(usize, usize)| Entry { layer: layers[*number].clone(), least_start: Lsn::MAX };
        let mut entries: Vec<_> = listed.iter().map(entry).collect();
        for node in offsets.windows(2) {
            let mut least = Lsn::MAX;
            for entry in entries[node[0]..node[1]].iter_mut().rev() {
                least = least.min(entry.layer.start_lsn);
                entry.least_start = least;
            }
        }
        IntervalIndex { starts, offsets, entries }
    }

    /// The lists of the nodes whose layers cover a page.
    fn covering(&self, page: PageNo) -> impl Iterator<Item = &[Entry]> {
        let leaf = self.starts.len() + self.starts.partition_point(|start| *start <= page) - 1;
        let nodes = std::iter::successors(Some(leaf), |node| (*node > 1).then_some(node / 2));
        nodes.map(|node| &self.entries[self.offsets[node]..self.offsets[node + 1]])
    }

    /// The newest layer of a page that ends at or below `at`.
    pub fn newest(&self, page: PageNo, at: Lsn) -> Option<&Arc<LayerDescriptor>> {
        let lasts = self.covering(page).filter_map(|entries| {
            entries[..entries.partition_point(|entry| entry.layer.visible_lsn <= at)].last().map(|entry| &entry.layer)
        });
        lasts.max_by_key(|layer| layer.visible_lsn)
    }

    /// Appends the layers of a page that may have records with `above < LSN ≤ at`.
    pub fn between(&self, page: PageNo, above: Option<Lsn>, at: Lsn, found: &mut Vec<Arc<LayerDescriptor>>) {
        for entries in self.covering(page) {
            let later = &entries[entries.partition_point(|entry| Some(entry.layer.visible_lsn) <= above)..];
            let candidates = later.iter().take_while(|entry| entry.least_start < at);
            found.extend(candidates.filter(|entry| entry.layer.start_lsn < at).map(|entry| entry.layer.clone()));
        }
    }
}
