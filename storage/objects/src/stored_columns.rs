//! The part of the format of stored columnar copies that page servers know too. A copy proves how far its branch's log has reached,
//! and it expires with the history that it shows.
//!
//! The `columnar` crate writes these objects and describes them.

use std::collections::{BTreeMap, HashSet};

use alluvium_storage::object::finding::ALTERED;
use alluvium_storage::object::{Finding, ObjectError};
use alluvium_storage::{BranchId, Lsn};
use bytes::Buf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{ObjectStore, SwapError, Versioned};

/// The format version of all objects. Objects of other versions are ignored.
pub const VERSION: u8 = 2;
/// The name of the manifest below [`prefix`].
pub const MANIFEST: &str = "manifest";

/// The prefix of a branch's objects. Each timeline has its own: copies from before a restore may show commits that were lost.
pub fn prefix(branch: BranchId, timeline: u32) -> String {
    match timeline {
        0 => format!("branches/{branch}/columns"),
        _ => format!("branches/{branch}/columns-{timeline}"),
    }
}

/// The checksum with which an object begins: of its key and of the bytes that follow.
pub fn crc_of(key: &str, bytes: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(key.as_bytes());
    crc.update(bytes);
    crc.finalize()
}

/// Whether an object fails its checksum.
pub fn is_damaged(key: &str, mut bytes: &[u8]) -> bool {
    bytes.try_get_u32_le().ok().is_none_or(|crc| crc != crc_of(key, bytes))
}

/// Returns the damage report for an object that fails its checksum, once its columnar copy is no longer used.
pub fn discarded(key: &str) -> Finding {
    Finding::repaired(key, ALTERED, "the columnar copy is discarded, and computes build it again from the rows")
}

/// The JSON header of an object; `None` if it is unreadable.
fn header<T: DeserializeOwned>(key: &str, mut bytes: &[u8]) -> Option<T> {
    if bytes.try_get_u32_le().ok()? != crc_of(key, bytes) || bytes.try_get_u8().ok()? != VERSION {
        return None;
    }
    let length = bytes.try_get_u32_le().ok()? as usize;
    serde_json::from_slice(bytes.get(..length)?).ok()
}

/// The part of the manifest that page servers know. Other fields are kept as they are.
#[derive(Default, Serialize, Deserialize)]
struct Manifest {
    changes: u64,
    writer: u64,
    tables: BTreeMap<u64, serde_json::Value>,
}

impl Manifest {
    async fn replace(&mut self, store: &ObjectStore, key: &str, found: &Versioned) -> Result<(), ObjectError> {
        self.changes += 1;
        let json = serde_json::to_vec(self).expect("it was JSON before");
        let rest = [&[VERSION][..], &(json.len() as u32).to_le_bytes(), &json].concat();
        let bytes = [&crc_of(key, &rest).to_le_bytes()[..], &rest].concat();
        store.swap(key, Some(found), bytes.into()).await.map(drop).map_err(|error| match error {
            SwapError::Object(error) => error,
            error => ObjectError::Transient { key: key.to_owned(), reason: error.to_string() },
        })
    }
}

#[derive(Deserialize)]
struct State {
    segments: Vec<String>,
}

/// The LSN of the newest copy in a manifest. `None` if it is empty or unreadable: then no copy is loaded.
pub fn newest_lsn(key: &str, bytes: &[u8]) -> Option<Lsn> {
    header::<Manifest>(key, bytes)?.tables.values().filter_map(|entry| entry["at"].as_u64()).max().map(Lsn)
}

/// Deletes the copies below `prefix` that may hold rows from before `cutoff`, and all objects that no copy uses. Computes store
/// the tables that are still queried again.
///
/// A copy that is being written at this moment loses objects, too. Its first reader notices that, and stores it anew.
pub async fn expire(store: &ObjectStore, prefix: &str, cutoff: Lsn) -> Result<(), ObjectError> {
    let key = format!("{prefix}/{MANIFEST}");
    let Some(found) = store.read_versioned(&key).await? else { return Ok(()) };
    let mut manifest = header::<Manifest>(&key, &found.bytes).unwrap_or_default();
    let tables = manifest.tables.len();
    manifest.tables.retain(|_, entry| entry["since"].as_u64().is_some_and(|since| since >= cutoff.0));
    if manifest.tables.len() < tables || is_damaged(&key, &found.bytes) {
        manifest.replace(store, &key, &found).await?;
    }
    let mut used = HashSet::from([key]);
    let names: Vec<_> = manifest.tables.values().filter_map(|entry| entry["name"].as_str()).collect();
    for name in names {
        let key = format!("{prefix}/{name}");
        let state = store.read_versioned(&key).await?.and_then(|found| header::<State>(&key, &found.bytes));
        used.extend(state.into_iter().flat_map(|state| state.segments).map(|name| format!("{prefix}/{name}")));
        used.insert(key);
    }
    for key in store.list(prefix).await? {
        if !used.contains(&key) {
            store.delete(&key).await?;
        }
    }
    Ok(())
}

/// Reads all copies below `prefix`, and takes those with a damaged or missing object off the manifest. [`expire`] deletes their objects.
/// `goes_on` is given the size of each object that was read, and ends the check by returning false.
///
/// A missing object is no finding: it is also the result of a replacement or an expiry.
pub async fn scrub<F: Future<Output = bool>>(
    store: &ObjectStore,
    prefix: &str,
    goes_on: impl Fn(u64) -> F,
) -> Result<Vec<Finding>, ObjectError> {
    let key = format!("{prefix}/{MANIFEST}");
    let Some(found) = store.read_versioned(&key).await? else { return Ok(Vec::new()) };
    let mut manifest = header::<Manifest>(&key, &found.bytes).unwrap_or_default();
    if is_damaged(&key, &found.bytes) {
        return manifest.replace(store, &key, &found).await.map(|()| vec![discarded(&key)]);
    }
    let mut findings = Vec::new();
    let mut unusable = HashSet::new();
    let states: Vec<_> =
        manifest.tables.values().filter_map(|entry| entry["name"].as_str().map(str::to_owned)).collect();
    'copies: for state in states {
        let mut names = vec![state.clone()];
        while let Some(name) = names.pop() {
            let key = format!("{prefix}/{name}");
            let object = store.read_versioned(&key).await?;
            let Some(Versioned { bytes, .. }) = object.as_ref().filter(|object| !is_damaged(&key, &object.bytes))
            else {
                findings.extend(object.map(|_| discarded(&key)));
                unusable.insert(state);
                break;
            };
            names.extend(header::<State>(&key, bytes).into_iter().flat_map(|state| state.segments));
            if !goes_on(bytes.len() as u64).await {
                break 'copies;
            }
        }
    }
    // Computes have changed the manifest meanwhile.
    if !unusable.is_empty()
        && let Some(found) = store.read_versioned(&key).await?
    {
        manifest = header::<Manifest>(&key, &found.bytes).unwrap_or_default();
        manifest.tables.retain(|_, entry| entry["name"].as_str().is_none_or(|name| !unusable.contains(name)));
        manifest.replace(store, &key, &found).await?;
    }
    Ok(findings)
}
