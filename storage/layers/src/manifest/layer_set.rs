//! The layers of a manifest, as a persistent set: copying, changing and storing it cost what has changed, not what it holds.
//!
//! Most layers of a large set lie in immutable *parts*, which versions of the set share and which are stored once. Removing a layer
//! marks its position in the part. The newest layers are *inline*: the manifest's own object lists them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use alluvium_storage::LayerName;

use crate::layer::{LayerDescriptor, LayerId};

/// The maximum number of layers listed in one part of a manifest.
pub(super) const PART_LAYERS: usize = 1024;
/// The maximum number of inline layers after [`LayerSet::repack`]. If there are more, the older half moves to a part.
const MAX_INLINE: usize = 128;
/// The number of removed layers above which a part is rewritten. This bounds the removal marks in the manifest's
/// object.
const MAX_REMOVED: usize = 32;

/// The layers of a manifest, as a persistent set whose versions share immutable parts. The iteration order is
/// unspecified.
#[derive(Clone, Default)]
pub struct LayerSet {
    /// The immutable parts of the set, sorted by name.
    pub(super) parts: Vec<Part>,
    pub(super) inline: Vec<LayerDescriptor>,
}

#[derive(Clone)]
pub(super) struct Part {
    pub name: LayerName,
    pub layers: Arc<[LayerDescriptor]>,
    /// The positions of the removed layers in `layers`, in ascending order.
    pub removed: Vec<u16>,
}

/// Returns the names of the two objects that store a manifest part. The second name is never that of a layer or another
/// part.
pub(super) fn object_names(name: LayerName) -> [LayerName; 2] {
    [name, LayerName { sequence: name.sequence | 1 << 62, ..name }]
}

impl Part {
    fn is_removed(&self, position: usize) -> bool {
        self.removed.binary_search(&(position as u16)).is_ok()
    }

    fn iter(&self) -> impl DoubleEndedIterator<Item = &LayerDescriptor> + Clone {
        self.layers.iter().enumerate().filter(|(position, _)| !self.is_removed(*position)).map(|(_, layer)| layer)
    }

    fn len(&self) -> usize {
        self.layers.len() - self.removed.len()
    }

    fn retain(&mut self, keep: &mut impl FnMut(&LayerDescriptor) -> bool) {
        let positions = 0..self.layers.len();
        let gone: Vec<_> = positions.filter(|at| !self.is_removed(*at) && !keep(&self.layers[*at])).collect();
        self.removed.extend(gone.into_iter().map(|position| position as u16));
        self.removed.sort_unstable();
    }
}

impl LayerSet {
    /// All layers.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &LayerDescriptor> + Clone {
        self.parts.iter().flat_map(Part::iter).chain(&self.inline)
    }

    /// The number of layers.
    pub fn len(&self) -> usize {
        self.parts.iter().map(Part::len).sum::<usize>() + self.inline.len()
    }

    /// Whether there is no layer.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether all these layers are in the set. The search begins with the newest layers, and ends once all are found.
    pub fn contains_all(&self, ids: &HashSet<LayerId>) -> bool {
        self.iter().rev().filter(|layer| ids.contains(&layer.id())).take(ids.len()).count() == ids.len()
    }

    /// Removes layers. The search is that of [`LayerSet::contains_all`].
    pub fn remove(&mut self, ids: &HashSet<LayerId>) {
        let before = self.inline.len();
        self.inline.retain(|layer| !ids.contains(&layer.id()));
        let mut found = before - self.inline.len();
        for part in self.parts.iter_mut().rev() {
            if found >= ids.len() {
                break;
            }
            let before = part.len();
            part.retain(&mut |layer| !ids.contains(&layer.id()));
            found += before - part.len();
        }
    }

    /// Removes the layers for which `keep` is false.
    pub fn retain(&mut self, mut keep: impl FnMut(&LayerDescriptor) -> bool) {
        self.parts.iter_mut().for_each(|part| part.retain(&mut keep));
        self.inline.retain(keep);
    }

    /// The layers that were added since an earlier version of the same shard's set, and those that were removed.
    pub fn changes_since<'a>(&'a self, earlier: &'a LayerSet) -> (Vec<&'a LayerDescriptor>, Vec<&'a LayerDescriptor>) {
        let mut added = self.unshared_with(earlier);
        let mut removed: HashMap<_, _> = earlier.unshared_with(self).into_iter().map(|old| (old.id(), old)).collect();
        added.retain(|layer| removed.get(&layer.id()) != Some(layer) || removed.remove(&layer.id()).is_none());
        (added, removed.into_values().collect())
    }

    /// The layers that `other` does not have at the same position of the same part.
    fn unshared_with(&self, other: &LayerSet) -> Vec<&LayerDescriptor> {
        let mut layers: Vec<_> = self.inline.iter().collect();
        for part in &self.parts {
            match other.part(part.name) {
                Some(same) if same.removed == part.removed => {}
                Some(same) => {
                    let positions = same.removed.iter().map(|position| usize::from(*position));
                    layers.extend(positions.filter(|at| !part.is_removed(*at)).map(|at| &part.layers[at]));
                }
                None => layers.extend(part.iter()),
            }
        }
        layers
    }

    pub(super) fn part(&self, name: LayerName) -> Option<&Part> {
        self.parts.binary_search_by_key(&name, |part| part.name).ok().map(|at| &self.parts[at])
    }

    /// Names of the parts' objects, two for each. They lie beside the shard's layers, and are deleted in the same way.
    pub fn part_names(&self) -> impl Iterator<Item = LayerName> {
        self.parts.iter().flat_map(|part| object_names(part.name))
    }

    /// Creates new parts, to limit the number of inline layers and removal marks. `next_name` must return names above
    /// those of all existing parts.
    pub(super) fn repack(&mut self, mut next_name: impl FnMut() -> LayerName) {
        let is_worn = |part: &Part| part.removed.len() > MAX_REMOVED || part.len() == 0;
        let overflow = if self.inline.len() > MAX_INLINE { self.inline.len() - MAX_INLINE / 2 } else { 0 };
        if overflow == 0 && !self.parts.iter().any(is_worn) {
            return;
        }
        // Small parts are rewritten along, so there is at most one.
        let dissolved = self.parts.extract_if(.., |part| is_worn(part) || part.len() < PART_LAYERS / 4);
        let mut loose: Vec<_> = dissolved.flat_map(|part| part.iter().cloned().collect::<Vec<_>>()).collect();
        loose.extend(self.inline.drain(..overflow));
        let parts = loose.chunks(PART_LAYERS);
        self.parts.extend(parts.map(|layers| Part { name: next_name(), layers: layers.into(), removed: Vec::new() }));
    }
}

impl std::fmt::Debug for LayerSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl PartialEq for LayerSet {
    fn eq(&self, other: &LayerSet) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for LayerSet {}

impl Extend<LayerDescriptor> for LayerSet {
    fn extend<I: IntoIterator<Item = LayerDescriptor>>(&mut self, layers: I) {
        self.inline.extend(layers);
    }
}

impl FromIterator<LayerDescriptor> for LayerSet {
    fn from_iter<I: IntoIterator<Item = LayerDescriptor>>(layers: I) -> LayerSet {
        LayerSet { parts: Vec::new(), inline: layers.into_iter().collect() }
    }
}

impl<'a> IntoIterator for &'a LayerSet {
    type Item = &'a LayerDescriptor;
    type IntoIter = Box<dyn Iterator<Item = &'a LayerDescriptor> + Send + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

impl IntoIterator for LayerSet {
    type Item = LayerDescriptor;
    type IntoIter = std::vec::IntoIter<LayerDescriptor>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter().cloned().collect::<Vec<_>>().into_iter()
    }
}
