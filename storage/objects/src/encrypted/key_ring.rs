//! [`KeyRing`]: the data keys of one store, in two objects of that store.
//!
//! The ring exists before the first encrypted object, and changes by compare-and-swap of the first of [`RING_OBJECTS`]. The second
//! is a copy, because the loss of the ring is the loss of the store. Readers take the newer one, and writers repair the other.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_blocking::blocking;
use alluvium_storage::encryption::ring::{MAX_DATA_KEYS, SealedRing};
use alluvium_storage::encryption::{DataKeys, Fingerprint, Key, MasterKeyError, MasterKeys};
use alluvium_storage::object::ObjectError;
use bytes::Bytes;
use futures::future::{BoxFuture, try_join};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{ObjectStore, SwapError, Versioned};

/// The objects that hold a store's key ring.
pub const RING_OBJECTS: [&str; 2] = ["keys/ring", "keys/ring-copy"];
/// The prefixes of a database, an archive and backups. A store that has objects there cannot begin to be encrypted.
const DATA_PREFIXES: [&str; 3] = ["identity", "branches", "log"];
/// The maximum number of attempts to change a key ring that other writers change concurrently.
const ATTEMPTS: usize = 8;

/// The non-secret state of an encryption key ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RingStatus {
    /// The fingerprint of the master key that wraps the key ring.
    pub master: Fingerprint,
    /// The number of the data key that encrypts.
    pub data_key: u32,
}

/// The data keys of one object store, kept in two objects of that store. Its methods fail with [`ObjectError::Url`] if
/// a key is wrong or the store is not encrypted.
#[derive(Debug)]
pub struct KeyRing {
    /// The underlying object store, without encryption.
    store: ObjectStore,
    url: String,
    masters: MasterKeys,
    keys: DataKeys,
    /// The newest state of the ring that has been decrypted. Its master key is no longer needed.
    opened: Mutex<Option<SealedRing>>,
    /// The stored form of the newest state of the ring that has been decrypted.
    sealed: watch::Sender<Option<Bytes>>,
    is_writer: AtomicBool,
    /// Whether the next write must read the ring first, to use the newest data key.
    is_refresh_due: AtomicBool,
}

/// The two stored copies of the key ring, as they were read.
pub(super) type Found = [Option<Versioned>; 2];

pub(super) async fn read(store: &ObjectStore) -> Result<Found, ObjectError> {
    Ok(try_join(store.read_versioned(RING_OBJECTS[0]), store.read_versioned(RING_OBJECTS[1])).await?.into())
}

impl KeyRing {
    /// Creates a handle for the key ring of `store`, without sending a request. `url` is used in error messages.
    pub fn new(store: &ObjectStore, url: &str, masters: MasterKeys) -> KeyRing {
        let store = store.unprotected();
        let keys = DataKeys::new(Vec::new(), masters.random());
        KeyRing {
            store,
            url: url.to_owned(),
            masters,
            keys,
            opened: Mutex::default(),
            sealed: watch::Sender::new(None),
            is_writer: false.into(),
            is_refresh_due: false.into(),
        }
    }

    /// Returns the ring's data keys. There are none until the ring has been read.
    pub fn keys(&self) -> &DataKeys {
        &self.keys
    }

    /// The newest state that has been read.
    pub fn status(&self) -> Option<RingStatus> {
        self.opened.lock().as_ref().map(|ring| RingStatus { master: ring.master, data_key: ring.count })
    }

    /// Follows the stored form of the newest state that has been read. A master key seals it, so a copy may be kept on any disk.
    pub fn watch_sealed(&self) -> watch::Receiver<Option<Bytes>> {
        self.sealed.subscribe()
    }

    /// Loads the keys from a local copy of the ring, so that local files can be read while the store is unavailable. No
    /// request is sent. [`KeyRing::check`] must pass before the store is written, because it rejects a store with a
    /// different ring or none.
    pub async fn open_copy(&self, sealed: &Bytes) -> Result<(), ObjectError> {
        let ring = SealedRing::decode(sealed).map_err(|reason| self.refusal(reason))?;
        self.open(&ring.ok_or_else(|| self.refusal("the local copy of its key ring is damaged"))?).await.map(drop)
    }

    fn refusal(&self, reason: impl std::fmt::Display) -> ObjectError {
        ObjectError::Url { url: self.url.clone(), reason: reason.to_string() }
    }

    pub(super) fn not_encrypted(&self) -> ObjectError {
        self.refusal(format!(
            "an encryption key was given, but the store is not encrypted: it has no object {}; to encrypt a database, restore \
             it into an empty store",
            RING_OBJECTS[0]
        ))
    }

    fn newest(&self, found: &Found) -> Result<Option<SealedRing>, ObjectError> {
        let decoded = found.iter().rev().flatten().map(|object| SealedRing::decode(&object.bytes));
        let decoded: Vec<_> = decoded.collect::<Result<_, _>>().map_err(|reason| self.refusal(reason))?;
        let is_there = !decoded.is_empty();
        match decoded.into_iter().flatten().max_by_key(|ring| ring.count) {
            None if is_there || self.keys.count() > 0 => {
                Err(self.refusal(format!("its key ring is damaged or missing in both {}", RING_OBJECTS.join(" and "))))
            }
            newest => Ok(newest),
        }
    }

    /// Decrypts a stored version of the key ring and loads its data keys.
    async fn open(&self, ring: &SealedRing) -> Result<Vec<Key>, ObjectError> {
        if !self.masters.fingerprints().contains(&ring.master) {
            reload_master_keys(&self.masters).await.map_err(|reason| self.refusal(reason))?;
        }
        let keys = ring.open(&self.masters).map_err(|reason| self.refusal(reason))?;
        if !self.keys.extend(keys.clone()) {
            return Err(self.refusal("its key ring was replaced by another while this process ran"));
        }
        let mut opened = self.opened.lock();
        if opened.as_ref().is_none_or(|known| known.count < ring.count) {
            *opened = Some(ring.clone());
            self.sealed.send_replace(Some(ring.bytes.clone()));
        }
        Ok(keys)
    }

    /// Reads the ring again; false if the store has none. A writer also repairs a copy that is damaged, missing or outdated.
    pub fn refresh(&self) -> BoxFuture<'_, Result<bool, ObjectError>> {
        Box::pin(async {
            let found = read(&self.store).await?;
            let Some(ring) = self.newest(&found)? else { return Ok(false) };
            if self.opened.lock().as_ref().is_none_or(|known| known.bytes != ring.bytes) {
                self.open(&ring).await?;
            }
            if self.is_writer.load(Ordering::Relaxed) {
                // The next refresh tries again, and this process may lack the permission.
                let _ = self.repair(&found).await;
            }
            Ok(true)
        })
    }

    /// Writes the newest known state to the objects that do not have it.
    async fn repair(&self, found: &Found) -> Result<(), SwapError> {
        let ring = self.opened.lock().clone().expect("it has been opened");
        for (key, found) in RING_OBJECTS.into_iter().zip(found) {
            if found.as_ref().is_none_or(|found| found.bytes != ring.bytes) {
                self.store.swap(key, found.as_ref(), ring.bytes.clone()).await?;
            }
        }
        Ok(())
    }

    /// Refuses a wrong key, and a store with unencrypted data. True if the ring exists, false if the store is empty.
    pub async fn check(&self) -> Result<bool, ObjectError> {
        if self.refresh().await? {
            return Ok(true);
        }
        for prefix in DATA_PREFIXES {
            if !self.store.find_all(prefix, &|_| true, 1).await?.is_empty() {
                // Another process may have made the ring meanwhile, and then this object.
                return if self.refresh().await? { Ok(true) } else { Err(self.not_encrypted()) };
            }
        }
        Ok(false)
    }

    /// Makes the next write read the ring first, so that it uses the newest data key. A process that writes nothing then sends no request.
    pub fn refresh_before_next_write(&self) {
        self.is_refresh_due.store(true, Ordering::Relaxed);
    }

    /// The keys for a write. The first call makes the ring of an empty store.
    pub fn prepare(&self) -> BoxFuture<'_, Result<&DataKeys, ObjectError>> {
        Box::pin(async {
            self.is_writer.store(true, Ordering::Relaxed);
            if self.is_refresh_due.swap(false, Ordering::Relaxed) && self.keys.count() > 0 {
                // The known keys stay valid, so the write does not depend on this. The caller's own refreshes report a refusal.
                let _ = self.refresh().await;
            }
            if self.keys.count() == 0 && !self.check().await? {
                let ring = SealedRing::seal(&[Key::generate(self.masters.random())], &self.masters);
                match self.store.swap(RING_OBJECTS[0], None, ring.bytes).await {
                    Ok(_) | Err(SwapError::Conflict { .. }) => {}
                    Err(error) => return Err(failed(error)),
                }
                if !self.refresh().await? {
                    return Err(self.refusal("its key ring disappeared right after it was made"));
                }
            }
            Ok(&self.keys)
        })
    }

    /// Adds a data key, and wraps the ring under the first master key that the source has now. The older data keys stay. After an
    /// error it may be repeated.
    pub async fn rotate(&self) -> Result<RingStatus, ObjectError> {
        reload_master_keys(&self.masters).await.map_err(|reason| self.refusal(reason))?;
        let mut is_added = false;
        for _ in 0..ATTEMPTS {
            let found = read(&self.store).await?;
            let ring = self.newest(&found)?.ok_or_else(|| self.not_encrypted())?;
            let mut keys = self.open(&ring).await?;
            // A store that has lost a key gets it back first: its number must not be given out again.
            let adds = !is_added && ring.count >= self.keys.count();
            let outcome = if !adds {
                self.repair(&found).await
            } else if keys.len() >= MAX_DATA_KEYS {
                return Err(self.refusal(format!("its key ring is full, with {MAX_DATA_KEYS} data keys")));
            } else {
                keys.push(Key::generate(self.masters.random()));
                let rotated = SealedRing::seal(&keys, &self.masters).bytes;
                self.store.swap(RING_OBJECTS[0], found[0].as_ref(), rotated).await.map(drop)
            };
            match outcome {
                Ok(()) if is_added => return Ok(RingStatus { master: ring.master, data_key: ring.count }),
                Ok(()) => is_added = adds,
                Err(SwapError::Conflict { .. }) => {}
                Err(error) => return Err(failed(error)),
            }
        }
        let reason = "other writers keep changing it".to_owned();
        Err(ObjectError::Transient { key: RING_OBJECTS[0].to_owned(), reason })
    }
}

fn failed(error: SwapError) -> ObjectError {
    match error {
        SwapError::Object(error) => error,
        other => ObjectError::Transient { key: RING_OBJECTS[0].to_owned(), reason: other.to_string() },
    }
}

/// Reads the source of the master keys again, off the async runtime. After an error the keys stay as they were.
pub async fn reload_master_keys(masters: &MasterKeys) -> Result<(), MasterKeyError> {
    let masters = masters.clone();
    blocking(move || masters.reload()).await.ok_or(MasterKeyError::ShuttingDown)?
}
