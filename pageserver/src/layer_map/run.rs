//! [`Run`]: the live delta layers that one flush or one merge has written.

use std::sync::Arc;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_storage::{Lsn, PageNo};

/// Delta layers of one LSN range and one level without a page in common.
#[derive(Clone, Debug)]
pub struct Run {
    /// The run's layers in page order. There is at least one.
    pub layers: Vec<Arc<LayerDescriptor>>,
    /// The total size of the run's layers.
    pub bytes: u64,
    /// The level of the run's layers.
    pub level: u8,
}

impl Run {
    pub(super) fn new(layers: Vec<LayerDescriptor>) -> Arc<Run> {
        let bytes = layers.iter().map(|layer| layer.size_bytes).sum();
        let level = layers[0].level;
        Arc::new(Run { layers: layers.into_iter().map(Arc::new).collect(), bytes, level })
    }

    /// Returns the exclusive lower bound and the inclusive upper bound of the run's LSNs.
    pub fn lsns(&self) -> (Lsn, Lsn) {
        (self.layers[0].start_lsn, self.layers[0].visible_lsn)
    }

    /// Returns the layers with pages of an inclusive range.
    pub(crate) fn overlapping(&self, first_page: PageNo, last_page: PageNo) -> &[Arc<LayerDescriptor>] {
        let later = &self.layers[self.position(first_page)..];
        &later[..later.partition_point(|layer| layer.first_page <= last_page)]
    }

    pub(super) fn covering(&self, page: PageNo) -> Option<&Arc<LayerDescriptor>> {
        self.layers.get(self.position(page)).filter(|layer| layer.covers(page))
    }

    /// Returns the position of the first layer that ends at or above a page.
    fn position(&self, page: PageNo) -> usize {
        self.layers.partition_point(|layer| layer.last_page < page)
    }

    fn has_lsns_and_level_of(&self, layer: &LayerDescriptor) -> bool {
        self.level == layer.level && self.lsns() == (layer.start_lsn, layer.visible_lsn)
    }
}

/// Removes layers from runs that are ordered by LSN, and adds others. Each removed layer must be in one of the runs.
pub(crate) fn replace_layers(runs: &mut Vec<Arc<Run>>, removed: &[&LayerDescriptor], added: &[&LayerDescriptor]) {
    for layer in removed {
        let holds = |run: &Arc<Run>| {
            run.has_lsns_and_level_of(layer) && run.covering(layer.first_page).is_some_and(|own| own.id() == layer.id())
        };
        let number = runs.iter().rposition(holds).expect("a live layer is in a run");
        let run = Arc::make_mut(&mut runs[number]);
        run.layers.remove(run.position(layer.first_page));
        run.bytes -= layer.size_bytes;
        if run.layers.is_empty() {
            runs.remove(number);
        }
    }
    for layer in added {
        let has_room = |run: &&mut Arc<Run>| {
            run.has_lsns_and_level_of(layer) && run.overlapping(layer.first_page, layer.last_page).is_empty()
        };
        if let Some(run) = runs.iter_mut().find(has_room).map(Arc::make_mut) {
            run.layers.insert(run.position(layer.first_page), Arc::new((*layer).clone()));
            run.bytes += layer.size_bytes;
        } else {
            let number = runs.partition_point(|run| run.lsns() <= (layer.start_lsn, layer.visible_lsn));
            runs.insert(number, Run::new(vec![(*layer).clone()]));
        }
    }
}
