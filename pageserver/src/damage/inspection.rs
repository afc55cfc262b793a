//! The records of damage that follow from the inspection of a layer.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use alluvium_layers::layer::{Inspection, LayerDescriptor, LayerKind};
use alluvium_pageserver_api::damage::{Damage, joined};
use alluvium_storage::PageNo;

/// Converts the inspection of a layer to corruption reports: one for the object itself, and one for each damaged
/// object from which it inherited gaps.
pub(crate) fn damage_of(layer: &LayerDescriptor, inspection: &Inspection, found_us: u64) -> Vec<Damage> {
    let mut objects: BTreeMap<String, (&str, Vec<RangeInclusive<PageNo>>)> = BTreeMap::new();
    if let (Some(fault), LayerKind::Times) = (&inspection.fault, layer.kind) {
        let fault = format!("{fault}; point-in-time restore to the commit times in it is not possible");
        return vec![Damage { found_us, layer: layer.key(), object: layer.key(), fault, ..Damage::default() }];
    }
    if let Some(fault) = &inspection.fault {
        objects.insert(layer.key(), (fault, inspection.damaged.clone()));
    }
    for hole in &inspection.holes {
        let fault = "it could not be read when it was compacted";
        objects.entry(hole.source.key()).or_insert((fault, Vec::new())).1.push(hole.pages());
    }
    let damage = |(object, (fault, pages)): (String, (&str, _))| Damage {
        found_us,
        layer: layer.key(),
        object,
        pages: joined(pages),
        fault: fault.to_owned(),
        remedy: None,
    };
    objects.into_iter().map(damage).collect()
}
