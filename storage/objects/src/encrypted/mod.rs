//! Encrypted stores. Callers see content, with its own offsets and lengths; the store holds [`frames`].
//!
//! A store is encrypted from its first object on, or never. Its [`KeyRing`] is read when it is first needed, so that a process can
//! start while the store is away. A process without a key looks for a ring once, and refuses a store that has one.
//!
//! Objects are copied between stores by reading and writing them, so each store has keys of its own. Names are relative to the
//! store's prefix: a store may be moved as a whole by any tool.

pub(super) mod frames;
mod key_ring;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_storage::encryption::{DataKeys, MasterKeys};
use alluvium_storage::object::ObjectError;
use bytes::Bytes;
use futures::future::BoxFuture;
pub use key_ring::{KeyRing, RING_OBJECTS, RingStatus, reload_master_keys};

use super::ObjectStore;

/// The encryption mode of a store's objects.
#[derive(Clone, Debug)]
pub(super) enum Protection {
    None,
    /// The store is expected to be unencrypted, and this must be verified.
    Refused(Arc<Unencrypted>),
    /// Encrypted with keys that the store does not hold.
    Keys(DataKeys),
    Ring(Arc<KeyRing>),
}

#[derive(Debug)]
pub(super) struct Unencrypted {
    url: String,
    /// Whether the store is known to stay unencrypted. That is so once it has no key ring and has, or is about to get,
    /// an object.
    is_verified: AtomicBool,
}

impl ObjectStore {
    /// Makes the store encrypt its objects under `masters`. If `masters` is `None`, the store refuses to work if it
    /// turns out to be encrypted. `url` is used in error messages. No request is sent.
    pub fn with_master_keys(self, url: &str, masters: Option<MasterKeys>) -> ObjectStore {
        let protection = match masters {
            Some(masters) => Protection::Ring(Arc::new(KeyRing::new(&self, url, masters))),
            None => Protection::Refused(Arc::new(Unencrypted { url: url.to_owned(), is_verified: false.into() })),
        };
        ObjectStore { protection, ..self }
    }

    /// Makes the store encrypt its objects with `keys`, if given. The keys are not kept in the store.
    pub fn with_data_keys(self, keys: Option<DataKeys>) -> ObjectStore {
        ObjectStore { protection: keys.map_or(Protection::None, Protection::Keys), ..self }
    }

    /// Returns a view of the store that accesses the stored bytes, without encryption or decryption.
    pub(super) fn unprotected(&self) -> ObjectStore {
        ObjectStore { protection: Protection::None, ..self.clone() }
    }

    /// The ring of a store that has master keys.
    pub fn key_ring(&self) -> Option<&Arc<KeyRing>> {
        if let Protection::Ring(ring) = &self.protection { Some(ring) } else { None }
    }

    /// The keys of an encrypted store. There are none until its ring has been read.
    pub fn data_keys(&self) -> Option<&DataKeys> {
        match &self.protection {
            Protection::None | Protection::Refused(_) => None,
            Protection::Keys(keys) => Some(keys),
            Protection::Ring(ring) => Some(ring.keys()),
        }
    }

    /// Checks the encryption key. Fails with [`ObjectError::Url`] if the key is wrong or missing, or if a key is given
    /// for a store with unencrypted data.
    pub fn check_key(&self) -> BoxFuture<'_, Result<(), ObjectError>> {
        Box::pin(async {
            match &self.protection {
                Protection::None | Protection::Keys(_) => Ok(()),
                Protection::Ring(ring) => ring.check().await.map(drop),
                Protection::Refused(unencrypted) => {
                    if key_ring::read(&self.unprotected()).await?.iter().all(Option::is_none) {
                        return Ok(());
                    }
                    let reason = "it is encrypted: set --encryption-key-file or --encryption-key-command".to_owned();
                    Err(ObjectError::Url { url: unencrypted.url.clone(), reason })
                }
            }
        })
    }

    async fn verify_unencrypted(&self, unencrypted: &Unencrypted) -> Result<(), ObjectError> {
        if !unencrypted.is_verified.load(Ordering::Relaxed) {
            self.check_key().await?;
            unencrypted.is_verified.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the keys for a write, or `None` if the store is not encrypted. Must be called before every change.
    pub(super) async fn keys_to_write(&self) -> Result<Option<&DataKeys>, ObjectError> {
        match &self.protection {
            Protection::None => Ok(None),
            Protection::Refused(unencrypted) => self.verify_unencrypted(unencrypted).await.map(|()| None),
            Protection::Keys(keys) => Ok(Some(keys)),
            Protection::Ring(ring) => ring.prepare().await.map(Some),
        }
    }

    /// Returns the keys that decrypt `stored`, or `None` if the store is not encrypted. Must be called with the result
    /// of every read.
    async fn keys_to_read(&self, stored: &[u8]) -> Result<Option<&DataKeys>, ObjectError> {
        match &self.protection {
            Protection::Refused(unencrypted) => self.verify_unencrypted(unencrypted).await?,
            // A key is unknown after a rotation. It counts as damage only if the ring, read after the object, lacks it too.
            Protection::Ring(ring) if frames::newest_key(stored).max(1) > ring.keys().count() => {
                ring.refresh().await?.then_some(()).ok_or_else(|| ring.not_encrypted())?;
            }
            _ => {}
        }
        Ok(self.data_keys())
    }

    /// The stored form of an object's content.
    pub(super) async fn seal(&self, key: &str, content: Bytes) -> Result<Bytes, ObjectError> {
        Ok(match self.keys_to_write().await? {
            Some(keys) => frames::Sealer::new(keys, key).whole(&content),
            None => content,
        })
    }

    /// Returns the content of a whole object, decrypted if necessary.
    pub(super) async fn unseal(&self, key: &str, stored: Bytes) -> Result<Bytes, ObjectError> {
        Ok(match self.keys_to_read(&stored).await? {
            Some(keys) => frames::open_whole(keys, key, &stored),
            None => stored,
        })
    }

    /// The bytes of the stored object that hold a range of its content.
    pub(super) fn stored_range(&self, range: &Range<u64>) -> Range<u64> {
        if self.data_keys().is_some() { frames::stored_range(range) } else { range.clone() }
    }

    /// Returns a range of an object's content, decrypted if necessary. `stored` must hold the whole
    /// [`ObjectStore::stored_range`].
    pub(super) async fn unseal_range(
        &self,
        key: &str,
        range: &Range<u64>,
        stored: Bytes,
    ) -> Result<Bytes, ObjectError> {
        let Some(keys) = self.keys_to_read(&stored).await? else { return Ok(stored) };
        frames::open_range(keys, key, range, &stored).ok_or_else(|| ObjectError::Permanent {
            key: key.to_owned(),
            is_denied: false,
            reason: format!("it ends before byte {}", range.end),
        })
    }

    /// Confirms that the encryption setting matches the store. Must be called before a short object is treated as
    /// corrupt, because an unencrypted object is shorter than its encrypted form.
    pub(super) async fn confirm_key(&self) -> Result<(), ObjectError> {
        self.keys_to_read(&[]).await.map(drop)
    }
}
