//! [`BlockStream`]: the stored blocks of a layer in their order, with several requests in flight.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use alluvium_objects::Transfers;
use bytes::Bytes;

use super::format::LayerIndex;
use super::reader::request_of;
use super::{DiskCache, LayerDescriptor, LayerError, LayerReader};

/// The consecutive blocks that one request has read.
pub(super) struct Stretch {
    /// The numbers of the blocks.
    pub numbers: Range<usize>,
    /// The place of the blocks in the object.
    pub range: Range<u64>,
    /// The bytes of that range, which are not verified.
    pub stored: Result<Bytes, LayerError>,
    /// Whether the bytes are from the local disk.
    pub is_local: bool,
}

/// A sequential reader of stored blocks, which puts nothing into a cache.
///
/// The number of requests in flight begins at one and doubles with each answer from the object store, within the store's budget.
/// So a reader that stops early wastes little, and a layer on the local disk takes little memory.
#[derive(Debug)]
pub(super) struct BlockStream {
    reader: LayerReader,
    layer: LayerDescriptor,
    index: Arc<LayerIndex>,
    /// The cache that is asked before the object store.
    disk: Option<DiskCache>,
    /// Whether the next request must go to the object store, because the disk has damaged bytes.
    avoids_disk: bool,
    /// The blocks that have not been requested yet.
    unrequested: Range<usize>,
    /// The blocks and the byte range of each request in `requests`.
    requested: VecDeque<(Range<usize>, Range<u64>)>,
    /// The bytes of each request, and whether they are from the local disk.
    requests: Transfers<(Bytes, bool)>,
    /// The number of requests to keep in flight.
    depth: usize,
}

impl BlockStream {
    /// Creates a stream of some blocks. Those that the reader's disk has are read from there.
    pub fn new(
        reader: &LayerReader,
        layer: &LayerDescriptor,
        index: Arc<LayerIndex>,
        numbers: Range<usize>,
    ) -> BlockStream {
        BlockStream {
            reader: reader.clone(),
            layer: layer.clone(),
            index,
            disk: reader.disk.clone(),
            avoids_disk: false,
            unrequested: numbers,
            requested: VecDeque::new(),
            requests: reader.store.downloads(),
            depth: 1,
        }
    }

    /// Creates a stream of all blocks as the object store has them.
    pub fn of_object(reader: &LayerReader, layer: &LayerDescriptor, index: Arc<LayerIndex>) -> BlockStream {
        let numbers = 0..index.blocks.len();
        BlockStream { disk: None, ..BlockStream::new(reader, layer, index, numbers) }
    }

    /// Goes back to a block whose local copy is damaged. The next stretch begins with it, and comes from the object store.
    pub fn repeat_from_store(&mut self, number: usize) {
        self.requests.clear();
        self.requested.clear();
        self.unrequested.start = number;
        self.avoids_disk = true;
    }

    /// Returns the next blocks, or `None` at the end.
    pub async fn next(&mut self) -> Option<Stretch> {
        self.request_more();
        let read = self.requests.next().await?;
        let (numbers, range) = self.requested.pop_front().expect("each request has an entry");
        let is_local = matches!(read, Ok((_, true)));
        let stored = match read {
            Ok((bytes, _)) => Ok(bytes),
            Err(error) => Err(self.reader.classified(&self.layer, error).await),
        };
        if stored.is_ok() {
            self.depth = if is_local { 1 } else { self.depth.saturating_mul(2) };
            // These requests proceed while the caller works on the stretch.
            self.request_more();
        }
        Some(Stretch { numbers, range, stored, is_local })
    }

    fn request_more(&mut self) {
        while !self.unrequested.is_empty() && self.requested.len() < self.depth {
            let (numbers, range) = request_of(&self.index, self.unrequested.clone());
            let bytes = range.end - range.start;
            if !self.requests.has_room(bytes) {
                return;
            }
            self.unrequested.start = numbers.end;
            self.requested.push_back((numbers, range.clone()));
            let avoids_disk = std::mem::take(&mut self.avoids_disk);
            let disk = self.disk.clone().filter(|_| !avoids_disk);
            let store = self.reader.store.clone();
            let key = self.layer.key();
            let size_bytes = self.layer.size_bytes;
            self.requests.start(bytes, async move {
                if let Some(disk) = disk
                    && let Some(local) = disk.peek(&key, size_bytes, range.clone()).await
                {
                    return Ok((local, true));
                }
                Ok((store.get_range(&key, range).await?, false))
            });
        }
    }
}
