//! The part of the format of stored columnar copies that page servers read too: a copy proves how far its branch's log has reached.
//!
//! The `columnar` crate writes these objects and describes them.

use std::collections::BTreeMap;

use bytes::Buf;
use serde::Deserialize;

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

/// The LSN of the newest copy in a manifest. `None` if it is empty or unreadable: then no copy is loaded.
pub fn newest_lsn(key: &str, mut bytes: &[u8]) -> Option<Lsn> {
    #[derive(Deserialize)]
    struct Manifest {
        tables: BTreeMap<u64, Entry>,
    }
    #[derive(Deserialize)]
    struct Entry {
        at: u64,
    }
    if bytes.try_get_u32_le().ok()? != crc_of(key, bytes) || bytes.try_get_u8().ok()? != VERSION {
        return None;
    }
    let length = bytes.try_get_u32_le().ok()? as usize;
    let manifest: Manifest = serde_json::from_slice(bytes.get(..length)?).ok()?;
    manifest.tables.values().map(|entry| Lsn(entry.at)).max()
}
