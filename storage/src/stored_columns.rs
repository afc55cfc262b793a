//! The part of the format of stored columnar copies that page servers know too. A copy proves how far its branch's log has reached,
//! and it expires with the history that it shows.
//!
//! The `columnar` crate writes these objects and describes them.

use std::collections::{BTreeMap, HashSet};

use bytes::Buf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::object::{ObjectError, ObjectStore, SwapError};
use crate::{BranchId, Lsn};

/// The format version of all objects. Objects of other versions are ignored.
pub const VERSION: u8 = 1;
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
    let mut manifest: Manifest = header(&key, &found.bytes).unwrap_or_default();
    let tables = manifest.tables.len();
    manifest.tables.retain(|_, entry| entry["since"].as_u64().is_some_and(|since| since >= cutoff.0));
    if manifest.tables.len() < tables {
        manifest.changes += 1;
        let json = serde_json::to_vec(&manifest).expect("it was JSON before");
        let rest = [&[VERSION][..], &(json.len() as u32).to_le_bytes(), &json].concat();
        let bytes = [&crc_of(&key, &rest).to_le_bytes()[..], &rest].concat();
        store.swap(&key, Some(&found), bytes.into()).await.map_err(|error| match error {
            SwapError::Object(error) => error,
            error => ObjectError::Transient { key: key.clone(), reason: error.to_string() },
        })?;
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
