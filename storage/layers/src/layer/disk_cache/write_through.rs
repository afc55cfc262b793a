//! [`WriteThrough`]: the copy of a layer that is made during its upload, so that the layer need not be read back.

use bytes::BytesMut;

use super::DiskCache;
use super::frames::Digest;
use super::slots::Eviction;

/// The least that one blocking call writes before the end of the object.
const WRITE_BYTES: usize = 256 << 10;

/// A copy in progress. A full cache makes room for it, and copying stops if the disk fails. The copy is removed if this value is
/// dropped before [`WriteThrough::finish`].
pub(in crate::layer) struct WriteThrough {
    disk: DiskCache,
    object: Digest,
    /// The bytes after the last piece.
    pub pending: BytesMut,
    /// The number of pieces to remove if the upload is given up.
    pieces: u32,
    has_ended: bool,
}

impl WriteThrough {
    pub fn new(disk: &DiskCache, key: &str) -> WriteThrough {
        let object = Digest::of(key);
        // Another database that has used the directory may have left an object of this name.
        disk.files.pieces.remove(object.id(), 0..u32::MAX);
        WriteThrough { disk: disk.clone(), object, pending: BytesMut::new(), pieces: 0, has_ended: false }
    }

    /// Writes the whole pieces among the pending bytes, if they are worth a blocking call.
    pub async fn write_pieces(&mut self) {
        let piece_bytes = self.disk.files.pieces.piece_bytes() as usize;
        let whole_bytes = self.pending.len() / piece_bytes * piece_bytes;
        if whole_bytes >= WRITE_BYTES {
            self.write(whole_bytes).await;
        }
    }

    async fn write(&mut self, bytes: usize) {
        let content = self.pending.split_to(bytes).freeze();
        let first = self.pieces;
        self.pieces += self.disk.files.pieces.numbers(&(0..bytes as u64)).end;
        self.has_ended =
            self.has_ended || !self.disk.write_pieces(self.object, first, content, Eviction::OfAny, true).await;
    }

    /// Completes the copy after the upload has succeeded. The pending bytes are the end of the object.
    pub async fn finish(mut self) {
        self.write(self.pending.len()).await;
        self.pieces = 0;
    }
}

impl Drop for WriteThrough {
    fn drop(&mut self) {
        self.disk.files.pieces.remove(self.object.id(), 0..self.pieces);
    }
}
