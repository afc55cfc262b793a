//! Streamed writing of one object with bounded memory: small ones are put whole, larger ones go in parts.

use alluvium_storage::object::ObjectError;
use bytes::{Bytes, BytesMut};
use object_store::{MultipartUpload, PutMultipartOptions, PutPayloadMut};

use super::encrypted::frames::{FRAME_BYTES, Sealer};
use super::{ObjectStore, Transfers};
use crate::error::write_error;

/// The size of one part of an upload. S3 requires at least 5 MiB. jemalloc would return a freed buffer of 8 MiB to the
/// kernel immediately.
pub(super) const PART_BYTES: usize = 6 << 20;

/// An object being written. It exists only once [`Upload::finish`] has returned; dropping it gives up.
#[derive(Debug)]
pub struct Upload {
    store: ObjectStore,
    key: String,
    pending: BytesMut,
    parts: Option<Parts>,
    /// The encryption state, if the store is encrypted. It is set together with `parts`.
    sealer: Option<Box<Sealer>>,
    written_bytes: u64,
}

impl ObjectStore {
    /// Begins writing an object under a key with a single writer.
    pub fn upload(&self, key: &str) -> Upload {
        let pending = BytesMut::new();
        Upload { store: self.clone(), key: key.to_owned(), pending, parts: None, sealer: None, written_bytes: 0 }
    }
}

impl Upload {
    /// Bytes taken so far.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Takes the next bytes; waits while too many parts are under way.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), ObjectError> {
        self.reserve(bytes.len());
        self.pending.extend_from_slice(bytes);
        self.written_bytes += bytes.len() as u64;
        self.send_part().await
    }

    /// Appends bytes that `fill` writes in place. `fill` writes at most `longest` bytes and returns their number. Waits
    /// while too many parts are in flight.
    pub async fn write_with(
        &mut self,
        longest: usize,
        fill: impl FnOnce(&mut [u8]) -> usize,
    ) -> Result<(), ObjectError> {
        self.reserve(longest);
        let before = self.pending.len();
        self.pending.resize(before + longest, 0);
        let length = fill(&mut self.pending[before..]);
        self.pending.truncate(before + length);
        self.written_bytes += length as u64;
        self.send_part().await
    }

    /// Grows the buffer. A large one grows to a full part at once, to avoid further copies.
    fn reserve(&mut self, more_bytes: usize) {
        let part_bytes = self.store.part_bytes;
        if self.pending.len() >= part_bytes / 16 && self.pending.capacity() < part_bytes {
            self.pending.reserve((part_bytes + more_bytes).saturating_sub(self.pending.len()));
        }
    }

    async fn send_part(&mut self) -> Result<(), ObjectError> {
        if self.pending.len() < self.store.part_bytes {
            return Ok(());
        }
        if self.parts.is_none() {
            let path = self.store.path(&self.key)?;
            self.sealer = self.store.keys_to_write().await?.map(|keys| Box::new(Sealer::new(keys, &self.key)));
            let options = PutMultipartOptions { attributes: self.store.attributes(), ..Default::default() };
            let upload = self.store.inner.put_multipart_opts(&path, options).await;
            let upload = upload.map_err(|e| write_error(&self.key, e))?;
            self.parts = Some(Parts {
                key: self.key.clone(),
                upload,
                part_bytes: self.store.part_bytes,
                unsent: PutPayloadMut::new(),
                sending: self.store.uploads(),
            });
        }
        let parts = self.parts.as_mut().expect("set just above");
        let stored = match &mut self.sealer {
            None => self.pending.split().freeze(),
            Some(sealer) => {
                // At least a byte stays for the last frame, which has the object's length.
                let sent_bytes = (self.pending.len() - 1) / FRAME_BYTES * FRAME_BYTES;
                let part = sealer.part(&self.pending[..sent_bytes]);
                self.pending.copy_within(sent_bytes.., 0);
                self.pending.truncate(self.pending.len() - sent_bytes);
                part
            }
        };
        parts.put(stored).await
    }

    /// Completes the upload durably. A failure is not retried: the caller starts again under another key.
    pub async fn finish(self) -> Result<(), ObjectError> {
        let Upload { store, key, pending, parts, sealer, .. } = self;
        let rest: Bytes = pending.freeze();
        match parts {
            None if store.signature.is_some() => store.put_signed(&key, rest).await,
            None => store.put(&key, rest).await,
            Some(mut parts) => {
                let stored = match sealer {
                    Some(sealer) => sealer.last_part(&rest),
                    None => rest,
                };
                let finished = parts.finish(stored).await;
                if finished.is_err() {
                    parts.abort().await;
                }
                finished
            }
        }
    }

    /// Gives up and removes what was already sent, as far as possible.
    pub async fn abort(self) {
        if let Some(parts) = self.parts {
            parts.abort().await;
        }
    }
}

/// A multipart upload. All its parts but the last have the same size, which some stores require.
#[derive(Debug)]
struct Parts {
    key: String,
    upload: Box<dyn MultipartUpload>,
    part_bytes: usize,
    /// The stored bytes that do not fill a part yet.
    unsent: PutPayloadMut,
    sending: Transfers<()>,
}

impl Parts {
    /// Appends stored bytes, and sends each part that they complete.
    async fn put(&mut self, mut stored: Bytes) -> Result<(), ObjectError> {
        while !stored.is_empty() {
            let missing_bytes = self.part_bytes - self.unsent.content_length();
            self.unsent.push(stored.split_to(missing_bytes.min(stored.len())));
            if self.unsent.content_length() == self.part_bytes {
                self.send().await?;
            }
        }
        Ok(())
    }

    /// Sends the unsent bytes as one part, as soon as the store's budget has room for it.
    async fn send(&mut self) -> Result<(), ObjectError> {
        let bytes = self.unsent.content_length() as u64;
        while self.sending.has_result() || !self.sending.has_room(bytes) {
            self.sending.next().await.transpose()?;
        }
        let sent = self.upload.put_part(std::mem::take(&mut self.unsent).freeze());
        let key = self.key.clone();
        self.sending.start(bytes, async move { sent.await.map_err(|e| write_error(&key, e)) });
        Ok(())
    }

    /// Sends the last bytes, waits for all parts, and creates the object.
    async fn finish(&mut self, stored: Bytes) -> Result<(), ObjectError> {
        self.put(stored).await?;
        if !self.unsent.is_empty() {
            self.send().await?;
        }
        while self.sending.next().await.transpose()?.is_some() {}
        self.upload.complete().await.map(drop).map_err(|e| write_error(&self.key, e))
    }

    async fn abort(mut self) {
        self.sending.clear();
        // What stays behind is not an object and costs space only.
        let _ = self.upload.abort().await;
    }
}
