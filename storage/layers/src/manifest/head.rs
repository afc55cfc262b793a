//! The stored form of a manifest with many layers: a head that changes, and parts that do not.
//!
//! ```text
//! head:  magic "ALMH" (4) · crc32 of the rest (4) · parts (4) · reference* · manifest with the inline layers
//! reference:  generation (8) · sequence (8) · removed layers (2) · position (2)*
//! part:  crc32 of the object's key and the list (4) · list of layers
//! ```
//!
//! The head of a manifest without parts is that manifest's own encoding. A part is written once and has no earlier versions, so
//! it is stored in two objects.

use std::sync::Arc;

use alluvium_objects::stored_columns::crc_of;
use alluvium_storage::LayerName;
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::layer_set::{LayerSet, PART_LAYERS, Part, object_names};
use super::{Manifest, ManifestError, NAME_BYTES, decode_layers, encode_layers, get_name, put_name};
use crate::layer::{LayerDescriptor, layer_key, shard_prefix};

const MAGIC: [u8; 4] = *b"ALMH";

/// A decoded manifest head: the mutable object that refers to the immutable parts of the layer list.
#[derive(Clone, Debug)]
pub struct Head {
    /// The manifest without the layers of its parts.
    pub manifest: Manifest,
    references: Vec<(LayerName, Vec<u16>)>,
}

impl Head {
    /// Checks and reads what [`Manifest::encode_head`] or [`Manifest::encode`] gave.
    pub fn decode(bytes: &[u8]) -> Result<Head, ManifestError> {
        let Some(mut rest) = bytes.strip_prefix(&MAGIC) else {
            return Ok(Head { manifest: Manifest::decode(bytes)?, references: Vec::new() });
        };
        if rest.try_get_u32_le() != Ok(crc32fast::hash(rest)) {
            return Err(ManifestError::Damaged("it fails its checksum".to_owned()));
        }
        let references = get_references(&mut rest);
        let references = references.ok_or_else(|| ManifestError::Damaged("its list of parts ends early".to_owned()))?;
        Ok(Head { manifest: Manifest::decode(rest)?, references })
    }

    /// The keys of both objects of each part that `known`, an earlier version of the same manifest, does not have.
    pub fn missing_parts(&self, known: Option<&Manifest>) -> Vec<[String; 2]> {
        let is_missing = |name: &LayerName| known.is_none_or(|known| known.layers.part(*name).is_none());
        let names = self.references.iter().map(|(name, _)| *name);
        names.filter(is_missing).map(|name| self.manifest.part_keys(name)).collect()
    }

    /// Assembles the whole manifest. `objects` must hold one of the two copies of each part in [`Head::missing_parts`],
    /// in the same order.
    pub fn complete(self, known: Option<&Manifest>, objects: &[Bytes]) -> Result<Manifest, ManifestError> {
        let mut manifest = self.manifest;
        let mut objects = objects.iter();
        for (name, removed) in self.references {
            let [key, second] = manifest.part_keys(name);
            let layers = match known.and_then(|known| known.layers.part(name)) {
                Some(part) => Some(part.layers.clone()),
                None => {
                    objects.next().and_then(|object| decode_part(&key, object).or_else(|| decode_part(&second, object)))
                }
            };
            let fits = |layers: &Arc<[LayerDescriptor]>| {
                layers.len() <= PART_LAYERS && removed.last().is_none_or(|last| usize::from(*last) < layers.len())
            };
            let unreadable = || ManifestError::Damaged(format!("its part {key} is unreadable"));
            manifest.layers.parts.push(Part { name, layers: layers.filter(fits).ok_or_else(unreadable)?, removed });
        }
        Ok(manifest)
    }
}

fn get_references(rest: &mut &[u8]) -> Option<Vec<(LayerName, Vec<u16>)>> {
    let parts = rest.try_get_u32_le().ok()?;
    let reference = |_| {
        let name = (rest.len() >= NAME_BYTES).then(|| get_name(rest))?;
        let removed = (0..rest.try_get_u16_le().ok()?).map(|_| rest.try_get_u16_le().ok());
        Some((name, removed.collect::<Option<_>>()?))
    };
    (0..parts).map(reference).collect()
}

fn encode_part(key: &str, layers: &[LayerDescriptor]) -> Bytes {
    let list = encode_layers(layers);
    [&crc_of(key, &list).to_le_bytes()[..], &list].concat().into()
}

/// Returns the encoded layer list in the object of a manifest part, or `None` if its checksum fails.
pub(super) fn checked_part<'a>(key: &str, mut object: &'a [u8]) -> Option<&'a [u8]> {
    (object.try_get_u32_le().ok()? == crc_of(key, object)).then_some(object)
}

fn decode_part(key: &str, object: &[u8]) -> Option<Arc<[LayerDescriptor]>> {
    decode_layers(checked_part(key, object)?).ok().map(Arc::from)
}

impl Manifest {
    fn part_keys(&self, name: LayerName) -> [String; 2] {
        object_names(name).map(|name| layer_key(&shard_prefix(self.branch, self.shard), name))
    }

    /// Prepares the successor of `before` for [`Manifest::encode_head`]. Returns the keys and bytes of new parts, which must be
    /// stored first. Parts that are no longer used become garbage. `next_name` gives ascending names that no object has had.
    pub fn repack(&mut self, before: &Manifest, next_name: impl FnMut() -> LayerName) -> Vec<(String, Bytes)> {
        self.layers.repack(next_name);
        let unused = before.layers.parts.iter().filter(|part| self.layers.part(part.name).is_none());
        self.garbage.extend(unused.flat_map(|part| object_names(part.name)));
        self.encode_parts(|name| before.layers.part(name).is_none()).collect()
    }

    /// Returns the object keys and bytes of the manifest parts that `is_wanted` selects.
    pub fn encode_parts(&self, is_wanted: impl Fn(LayerName) -> bool) -> impl Iterator<Item = (String, Bytes)> {
        self.layers.parts.iter().filter(move |part| is_wanted(part.name)).flat_map(|part| {
            self.part_keys(part.name).map(|key| {
                let bytes = encode_part(&key, &part.layers);
                (key, bytes)
            })
        })
    }

    /// Encodes the head, which is the whole manifest except for the layers that are listed in parts.
    pub fn encode_head(&self) -> Bytes {
        if self.layers.parts.is_empty() {
            return self.encode();
        }
        let mut rest = BytesMut::new();
        rest.put_u32_le(u32::try_from(self.layers.parts.len()).expect("each has many layers"));
        for part in &self.layers.parts {
            put_name(&mut rest, part.name);
            rest.put_u16_le(u16::try_from(part.removed.len()).expect("no more than a part holds"));
            part.removed.iter().for_each(|position| rest.put_u16_le(*position));
        }
        let layers = LayerSet { parts: Vec::new(), inline: self.layers.inline.clone() };
        rest.put_slice(&Manifest { layers, ..self.clone() }.encode());
        [&MAGIC[..], &crc32fast::hash(&rest).to_le_bytes(), &rest].concat().into()
    }
}
