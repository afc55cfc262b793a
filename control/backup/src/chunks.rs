//! Large descriptors as chunks that backups share, so that a backup writes what has changed and not a list of everything.
//!
//! The chunks' bounds depend on their contents (FastCDC; Xia et al., USENIX ATC 2016), so a change of the descriptor changes only
//! the chunks around it. A chunk is named by its SHA-256. The descriptor's own object then is a frame of one part: these hashes.
//! Each of these objects holds its contents twice, because its loss would be that of a whole backup, or of many.

use std::collections::{HashMap, HashSet};

use alluvium_storage::object::{ObjectStore, duplicated};
use bytes::Bytes;
use fastcdc::v2020::FastCDC;
use sha2::{Digest, Sha256};

use crate::copy::{SMALL_REQUESTS, concurrently};
use crate::descriptor::{frame, sound_copy, unframe};
use crate::error::BackupError;

/// The least, the mean and the greatest size of a chunk. A descriptor up to the greatest is stored whole.
const CHUNK_BYTES: [usize; 3] = [16 << 10, 64 << 10, 256 << 10];
const HASH_BYTES: usize = 32;

/// The contents of chunks, by their keys.
pub(crate) type KnownChunks = HashMap<String, Bytes>;

fn chunk_key(hash: &[u8]) -> String {
    hash.iter().fold("backup/descriptors/chunks/".to_owned(), |key, byte| format!("{key}{byte:02x}"))
}

/// Stores a descriptor, which is a frame of several parts, under `key`. Chunks whose keys are in `stored` are not written again.
/// Returns the keys of its chunks.
pub(crate) async fn write(
    store: &ObjectStore,
    key: &str,
    descriptor: Bytes,
    stored: &HashSet<String>,
) -> Result<HashSet<String>, BackupError> {
    let [least, mean, greatest] = CHUNK_BYTES;
    if descriptor.len() <= greatest {
        store.put(key, descriptor.repeat(2).into()).await?;
        return Ok(HashSet::new());
    }
    let (mut hashes, mut keys, mut writes) = (Vec::new(), HashSet::new(), Vec::new());
    for chunk in FastCDC::new(&descriptor, least, mean, greatest) {
        let bytes = descriptor.slice(chunk.offset..chunk.offset + chunk.length);
        let hash = Sha256::digest(&bytes);
        hashes.extend_from_slice(&hash);
        let key = chunk_key(&hash);
        if keys.insert(key.clone()) && !stored.contains(&key) {
            writes.push(async move { Ok(store.put(&key, bytes.repeat(2).into()).await?) });
        }
    }
    concurrently(SMALL_REQUESTS, writes).await?;
    store.put(key, frame(key, [hashes.into()]).repeat(2).into()).await?;
    Ok(keys)
}

/// The descriptor that [`write()`] has stored, and its chunks. Those in `known` are not downloaded.
pub(crate) async fn read(
    store: &ObjectStore,
    key: &str,
    known: &KnownChunks,
) -> Result<(Bytes, KnownChunks), BackupError> {
    let object = sound_copy(key, &store.get(key).await?)?;
    let [hashes] = &unframe(key, object.clone())?[..] else { return Ok((object, KnownChunks::new())) };
    let keys: Vec<String> = hashes.chunks(HASH_BYTES).map(chunk_key).collect();
    let missing: Vec<&String> = keys.iter().filter(|key| !known.contains_key(*key)).collect();
    let fetched = concurrently(SMALL_REQUESTS, missing.iter().map(|key| read_chunk(store, key)).collect()).await?;
    let mut chunks: KnownChunks = missing.into_iter().cloned().zip(fetched).collect();
    chunks.extend(keys.iter().filter_map(|key| Some((key.clone(), known.get(key)?.clone()))));
    let parts: Vec<&[u8]> = keys.iter().map(|key| &chunks[key][..]).collect();
    Ok((parts.concat().into(), chunks))
}

async fn read_chunk(store: &ObjectStore, key: &str) -> Result<Bytes, BackupError> {
    sound_chunk(key, &store.get(key).await?).ok_or_else(|| BackupError::damaged(key, "it fails its checksum"))
}

/// The copy in a chunk's object that has the hash in its key.
pub(crate) fn sound_chunk(key: &str, object: &Bytes) -> Option<Bytes> {
    duplicated::sound_copy(object, |copy| chunk_key(&Sha256::digest(copy)) == key)
}

/// The keys of the chunks that the frame in a descriptor's own object names.
pub(crate) fn keys(key: &str, frame: Bytes) -> Result<Vec<String>, BackupError> {
    let [hashes] = &unframe(key, frame)?[..] else { return Ok(Vec::new()) };
    Ok(hashes.chunks(HASH_BYTES).map(chunk_key).collect())
}
