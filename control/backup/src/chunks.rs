//! Large descriptors as chunks that backups share, so that a backup writes what has changed and not a list of everything.
//!
//! The chunks' bounds depend on their contents (FastCDC; Xia et al., USENIX ATC 2016), so a change of the descriptor changes only
//! the chunks around it. A chunk is named by its SHA-256. The descriptor's own object then is a frame of two parts: these hashes, and a
//! frame of the *inline* chunks. A new chunk is inline until a second descriptor has it, because most new chunks change with every
//! backup. So a continuous backup writes one object, however large its descriptor is.
//! Each of these objects holds its contents twice, because its loss would be that of a whole backup, or of many.

use std::collections::{HashMap, HashSet};

use alluvium_objects::{ObjectStore, duplicated};
use bytes::Bytes;
use fastcdc::v2020::FastCDC;
use sha2::{Digest, Sha256};

use crate::copy::{SMALL_REQUESTS, concurrently};
use crate::descriptor::{frame, sound_copy, unframe};
use crate::error::BackupError;

/// The minimum, average and maximum size of a chunk. A descriptor up to the maximum size is stored whole.
const CHUNK_BYTES: [usize; 3] = [16 << 10, 64 << 10, 256 << 10];
const HASH_BYTES: usize = 32;
/// The maximum total size of the inline chunks of one descriptor.
const MAX_INLINE_BYTES: usize = 1 << 20;

/// The contents of chunks, by their keys.
pub(crate) type KnownChunks = HashMap<String, Bytes>;

fn chunk_key(hash: &[u8]) -> String {
    hash.iter().fold("backup/descriptors/chunks/".to_owned(), |key, byte| format!("{key}{byte:02x}"))
}

/// The keys of the chunks of a descriptor.
#[derive(Default)]
pub(crate) struct ChunkKeys {
    /// The keys of the chunks that are stored as separate objects.
    pub(crate) stored: HashSet<String>,
    /// The keys of the inline chunks. Such a chunk becomes a separate object if the next descriptor contains it too.
    pub(crate) inline: HashSet<String>,
}

/// Stores a descriptor, which is a frame of three or more parts, under `key`. `before` are the chunks of the descriptor before it.
pub(crate) async fn write(
    store: &ObjectStore,
    key: &str,
    descriptor: Bytes,
    before: &ChunkKeys,
) -> Result<ChunkKeys, BackupError> {
    let [least, mean, greatest] = CHUNK_BYTES;
    let mut keys = ChunkKeys::default();
    if descriptor.len() <= greatest {
        store.put(key, descriptor.repeat(2).into()).await?;
        return Ok(keys);
    }
    let mut hashes = Vec::new();
    let mut inline = Vec::new();
    let mut writes = Vec::new();
    // Without a descriptor before, it is unknown which chunks change, and most do not.
    let mut room_bytes = if before.stored.is_empty() { 0 } else { MAX_INLINE_BYTES };
    for chunk in FastCDC::new(&descriptor, least, mean, greatest) {
        let bytes = descriptor.slice(chunk.offset..chunk.offset + chunk.length);
        let hash = Sha256::digest(&bytes);
        hashes.extend_from_slice(&hash);
        let key = chunk_key(&hash);
        if before.stored.contains(&key) {
            keys.stored.insert(key);
        } else if keys.stored.contains(&key) || keys.inline.contains(&key) {
            // This descriptor has the same chunk twice.
        } else if !before.inline.contains(&key) && bytes.len() <= room_bytes {
            room_bytes -= bytes.len();
            keys.inline.insert(key);
            inline.push(bytes);
        } else {
            keys.stored.insert(key.clone());
            writes.push(async move { Ok(store.put(&key, bytes.repeat(2).into()).await?) });
        }
    }
    concurrently(SMALL_REQUESTS, writes).await?;
    store.put(key, frame(key, [hashes.into(), frame(key, inline)]).repeat(2).into()).await?;
    Ok(keys)
}

/// The keys of a descriptor's chunks in their order, and its inline chunks. `None` if the frame is the whole descriptor.
fn unpack(key: &str, frame: Bytes) -> Result<Option<(Vec<String>, KnownChunks)>, BackupError> {
    let [hashes, inline] = &unframe(key, frame)?[..] else { return Ok(None) };
    let inline = unframe(key, inline.clone())?.into_iter().map(|bytes| (chunk_key(&Sha256::digest(&bytes)), bytes));
    Ok(Some((hashes.chunks(HASH_BYTES).map(chunk_key).collect(), inline.collect())))
}

/// The descriptor that [`write()`] has stored, and its chunks that have objects of their own. Those in `known` are not downloaded.
pub(crate) async fn read(
    store: &ObjectStore,
    key: &str,
    known: &KnownChunks,
) -> Result<(Bytes, KnownChunks), BackupError> {
    let object = sound_copy(key, &store.get(key).await?)?;
    let Some((keys, inline)) = unpack(key, object.clone())? else { return Ok((object, KnownChunks::new())) };
    let stored = || keys.iter().filter(|key| !inline.contains_key(*key));
    let missing: Vec<&String> = stored().filter(|key| !known.contains_key(*key)).collect();
    let fetched = concurrently(SMALL_REQUESTS, missing.iter().map(|key| read_chunk(store, key)).collect()).await?;
    let mut chunks: KnownChunks = missing.into_iter().cloned().zip(fetched).collect();
    chunks.extend(stored().filter_map(|key| Some((key.clone(), known.get(key)?.clone()))));
    let parts: Vec<&[u8]> = keys.iter().map(|key| &inline.get(key).unwrap_or_else(|| &chunks[key])[..]).collect();
    Ok((parts.concat().into(), chunks))
}

async fn read_chunk(store: &ObjectStore, key: &str) -> Result<Bytes, BackupError> {
    sound_chunk(key, &store.get(key).await?).ok_or_else(|| BackupError::damaged(key, "it fails its checksum"))
}

/// Returns the copy within a chunk's object whose hash matches the key.
pub(crate) fn sound_chunk(key: &str, object: &Bytes) -> Option<Bytes> {
    duplicated::sound_copy(object, |copy| chunk_key(&Sha256::digest(copy)) == key)
}

/// Returns the object keys of the chunks that a descriptor refers to. `frame` comes from the descriptor's own object.
pub(crate) fn keys(key: &str, frame: Bytes) -> Result<Vec<String>, BackupError> {
    let (mut keys, inline) = unpack(key, frame)?.unwrap_or_default();
    keys.retain(|key| !inline.contains_key(key));
    Ok(keys)
}
