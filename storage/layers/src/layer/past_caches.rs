//! The reads of long scans, which bypass the caches.
//!
//! A long scan needs each block once. Caching its blocks would cost more CPU time than reading them, and would evict the blocks
//! that point reads need again. A long run of blocks is therefore read with one request, from the local disk if that has all of
//! it and otherwise from the object store. Short runs and damaged bytes take the ordinary path.

use std::ops::Range;

use bytes::Bytes;

use super::{LayerDescriptor, LayerError, LayerReader};

/// The length from which a run of stored blocks bypasses the caches. The neighbours of a shorter run belong to pages that the scan
/// reaches at another time, so it is worth caching.
const MIN_RUN_BYTES: u64 = 64 << 10;

impl LayerReader {
    /// Returns a reader for the pages of a long scan. It uses what the caches have, and adds no long run of blocks to them.
    #[must_use]
    pub fn for_long_scan(&self) -> LayerReader {
        let mut reader = self.clone();
        reader.is_long_scan = true;
        reader
    }

    /// Reads and decodes a run of blocks without caching it. Returns `None` if the caller must use the ordinary path, which also
    /// repairs and reports damage. An error means that the object store has failed.
    pub(super) async fn read_past_caches<T>(
        &self,
        layer: &LayerDescriptor,
        range: Range<u64>,
        decode: impl Fn(&Bytes) -> Result<T, LayerError>,
    ) -> Result<Option<T>, LayerError> {
        if !self.is_long_scan || range.end - range.start < MIN_RUN_BYTES {
            return Ok(None);
        }
        if let Some(disk) = &self.disk
            && let Some(local) = disk.peek(&layer.key(), layer.size_bytes, range.clone()).await
        {
            return Ok(decode(&local).ok());
        }
        match self.stored(layer, range).await {
            Ok(stored) => Ok(decode(&stored).ok()),
            Err(error) if error.is_damage() => Ok(None),
            Err(error) => Err(error),
        }
    }
}
