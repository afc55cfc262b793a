//! Reading past damage, and rewriting a damaged object from other copies.
//!
//! A reader without a [`Recovery`] fails at any damage. One with it takes the bytes from another copy, and reports a [`Hole`] where
//! no copy is sound. Every copy must pass the layer's own checksums.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use alluvium_objects::Upload;
use alluvium_storage::PageNo;
use alluvium_storage::object::ObjectError;
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};

use super::block_stream::{BlockStream, Stretch};
use super::format::{self, LayerIndex};
use super::reader::block_range;
use super::{Hole, LayerDescriptor, LayerError, LayerKind, LayerReader};

/// The callbacks that a layer reader needs to continue after it finds corruption.
#[async_trait]
pub trait Recovery: std::fmt::Debug + Send + Sync {
    /// Notes that a layer seems to be damaged or missing, or has holes. Called at every read that meets it.
    fn suspect(&self, layer: &LayerDescriptor);

    /// Returns a byte range of a layer from every source that has it, except the object store and the reader's own
    /// disk. The bytes are not verified.
    async fn copies(&self, layer: &LayerDescriptor, range: Range<u64>) -> Vec<Bytes>;
}

/// The state of a layer's object in the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The first fault of the object; none if it is as it was written.
    pub fault: Option<String>,
    /// The ranges of pages that can no longer be read from the object alone, in order.
    pub damaged: Vec<RangeInclusive<PageNo>>,
    /// The holes that the layer already had when it was written.
    pub holes: Vec<Hole>,
}

impl LayerReader {
    /// Returns whether this reader treats an error as a hole and continues. It never does so in a time layer, where a
    /// time would then resolve to the wrong commit.
    pub(super) fn makes_hole(&self, layer: &LayerDescriptor, error: &LayerError) -> bool {
        self.recovery.is_some()
            && layer.kind != LayerKind::Times
            && (matches!(error, LayerError::Damaged { .. }) || (self.missing_is_lost && error.is_damage()))
    }

    /// Classifies a failed request as corruption or as an outage. Requests for a truncated object fail as they do in an
    /// outage, so the object's length is checked.
    pub(super) async fn classified(&self, layer: &LayerDescriptor, error: ObjectError) -> LayerError {
        let may_be_short = self.recovery.is_some() && !matches!(error, ObjectError::NotFound { .. });
        if may_be_short && self.store.is_shorter_than(&layer.key(), layer.size_bytes).await {
            return self.damaged(layer, "it is truncated");
        }
        error.into()
    }

    /// Reads a range from the object store, bypassing the disk cache.
    pub(super) async fn stored(&self, layer: &LayerDescriptor, range: Range<u64>) -> Result<Bytes, LayerError> {
        match self.store.get_range(&layer.key(), range).await {
            Ok(bytes) => Ok(bytes),
            Err(error) => Err(self.classified(layer, error).await),
        }
    }

    /// Reports a layer as suspect, and decodes a range of it from the first other copy that is intact.
    pub(super) async fn spare<T>(
        &self,
        layer: &LayerDescriptor,
        range: Range<u64>,
        decode: impl Fn(&Bytes) -> Result<T, LayerError>,
    ) -> Option<T> {
        let recovery = self.recovery.as_ref()?;
        recovery.suspect(layer);
        if let Some(disk) = &self.disk
            && let Some(bytes) = disk.peek(&layer.key(), layer.size_bytes, range.clone()).await
            && let Ok(decoded) = decode(&bytes)
        {
            return Some(decoded);
        }
        let length = range.end - range.start;
        let copies = recovery.copies(layer, range).await;
        copies.iter().filter(|bytes| bytes.len() as u64 == length).find_map(|bytes| decode(bytes).ok())
    }

    /// The result of a read of blocks or, if that has found the object gone, the same range from another copy. Unchecked.
    pub(super) async fn or_spare(
        &self,
        layer: &LayerDescriptor,
        range: Range<u64>,
        read: Result<Bytes, LayerError>,
    ) -> Result<Bytes, LayerError> {
        match read {
            Err(error) if error.is_damage() => self.spare(layer, range, |bytes| Ok(bytes.clone())).await.ok_or(error),
            outcome => outcome,
        }
    }

    /// Compares a layer's whole object with its checksums. An error means that this could not be done.
    pub async fn inspect(&self, layer: &LayerDescriptor) -> Result<Inspection, LayerError> {
        let mut found = Inspection::default();
        let reason = |error: LayerError| match error {
            LayerError::Damaged { reason, .. } => reason.split("; it is object").next().unwrap_or_default().to_owned(),
            _ => "it is missing".to_owned(),
        };
        let index = match self.stored_index(layer).await {
            Err(error) if error.is_damage() => {
                let damaged = vec![layer.first_page..=layer.last_page];
                return Ok(Inspection { fault: Some(reason(error)), damaged, holes: Vec::new() });
            }
            index => index?,
        };
        found.holes = index.holes.iter().filter_map(|hole| hole.seen_through(layer)).collect();
        let mut blocks = BlockStream::of_object(self, layer, index.clone());
        while let Some(Stretch { numbers, range, stored, .. }) = blocks.next().await {
            let stored = match stored {
                Err(error) if !error.is_damage() => return Err(error),
                stored => stored,
            };
            for number in numbers {
                let checked = stored.clone().and_then(|stored| {
                    let stored = stored.slice(block_range(&index, number, range.start));
                    self.decode_block(layer, &index, number, &stored, BytesMut::new())
                });
                if let Err(error) = checked {
                    found.fault.get_or_insert_with(|| reason(error));
                    found.damaged.push(index.blocks[number].first_page..=index.blocks[number].last_page);
                }
            }
        }
        let tail = format::encode_tail(layer, &index);
        let fault = match self.stored(layer, layer.size_bytes - tail.len() as u64..layer.size_bytes).await {
            Ok(stored) => (stored != tail).then(|| "its index or footer fails its checksum".to_owned()),
            Err(error) if error.is_damage() => Some(reason(error)),
            Err(error) => return Err(error),
        };
        let of_head = match self.check_head(layer).await {
            Err(error) if !error.is_damage() => return Err(error),
            compared => compared.err().map(reason),
        };
        found.fault = found.fault.or(fault).or(of_head);
        Ok(found)
    }

    /// Checks a layer's header against its descriptor. No read depends on the header, so no read notices its damage.
    pub async fn check_head(&self, layer: &LayerDescriptor) -> Result<(), LayerError> {
        let stored = self.stored(layer, 0..format::HEAD_BYTES as u64).await?;
        if stored[..] != format::head(layer.kind) {
            return Err(self.damaged(layer, "its header differs from its footer"));
        }
        Ok(())
    }

    /// Rewrites a layer's object with its original contents, taking each block from a copy in which it is intact.
    /// Returns false and writes nothing if some part has no intact copy. Several servers may do this concurrently,
    /// because they write the same bytes.
    pub async fn mend(&self, layer: &LayerDescriptor) -> Result<bool, LayerError> {
        let mut upload = self.store.upload(&layer.key());
        match self.copy_sound_parts(layer, &mut upload).await {
            Ok(()) => Ok(upload.finish().await.map(|()| true)?),
            Err(error) => {
                upload.abort().await;
                if error.is_damage() { Ok(false) } else { Err(error) }
            }
        }
    }

    async fn copy_sound_parts(&self, layer: &LayerDescriptor, upload: &mut Upload) -> Result<(), LayerError> {
        let index: Arc<LayerIndex> = self.stored_index(layer).await?;
        upload.write(&format::head(layer.kind)).await?;
        let mut blocks = BlockStream::of_object(self, layer, index.clone());
        while let Some(Stretch { numbers, range, stored, .. }) = blocks.next().await {
            let stored = self.or_spare(layer, range.clone(), stored).await?;
            for number in numbers {
                let sound = |bytes: &Bytes| {
                    self.decode_block(layer, &index, number, bytes, BytesMut::new()).map(|_| bytes.clone())
                };
                let block = match sound(&stored.slice(block_range(&index, number, range.start))) {
                    Ok(block) => block,
                    Err(error) => self.spare(layer, index.blocks[number].range(), sound).await.ok_or(error)?,
                };
                upload.write(&block).await?;
            }
        }
        Ok(upload.write(&format::encode_tail(layer, &index)).await?)
    }
}
