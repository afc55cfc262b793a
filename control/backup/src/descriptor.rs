//! A backup's descriptor: its image, and every object that belongs to it with size and checksum.
//!
//! ```text
//! magic "ALBK" · version u8 = 4 · part* · crc32 of the object's key and everything before
//! part: length u32 · bytes
//! ```
//!
//! Little-endian. A descriptor's parts are its entry in the catalog and the list of objects as JSON, the recovery object, and the
//! manifests. The catalog has the same frame, with one part.

use alluvium_layers::manifest::Manifest;
use alluvium_logstore::archive::{RecoveryObject, Stage};
use alluvium_objects::duplicated;
use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use crate::copy::Expected;
use crate::error::BackupError;
use crate::image::Image;
use crate::record::BackupRecord;

const MAGIC: [u8; 4] = *b"ALBK";
const VERSION: u8 = 6;

/// A layer, or a piece of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredObject {
    pub(crate) key: String,
    pub(crate) size_bytes: u64,
    /// CRC-32 of the whole object.
    pub(crate) crc: u32,
    /// The stream, start position and end position, if the object is a piece of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) piece: Option<(u64, u64, u64)>,
    /// Whether the object is a layer that was damaged when it was copied. A later backup replaces the copy, so its
    /// checksum may change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_damaged: bool,
    /// The number of the first backup that had this copy. It is zero until that backup is made, and in backups of version 0.4.0.
    #[serde(default)]
    pub(crate) first_backup: u64,
}

impl StoredObject {
    pub(crate) fn expected(&self) -> Expected<'_> {
        Expected { key: &self.key, size_bytes: self.size_bytes, crc: (!self.is_damaged).then_some(self.crc) }
    }
}

/// The description of a backup: its image, and every object that belongs to it, with size and checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Descriptor {
    /// The backup's entry in the catalog, from which a lost catalog is rebuilt.
    pub(crate) record: BackupRecord,
    pub(crate) image: Image,
    pub(crate) objects: Vec<StoredObject>,
}

/// The prefix of all descriptors and their chunks.
pub(crate) const DESCRIPTORS: &str = "backup/descriptors";

pub(crate) fn descriptor_key(id: u64) -> String {
    format!("{DESCRIPTORS}/{id}")
}

impl Descriptor {
    pub(crate) fn encode(&self, key: &str) -> Bytes {
        let record = serde_json::to_vec(&self.record).expect("texts and numbers are JSON");
        let objects = serde_json::to_vec(&self.objects).expect("texts and numbers are JSON");
        let point = RecoveryObject { stage: Stage::Backup, fence: 0, point: self.image.point.clone() };
        let manifests = self.image.manifests.iter().map(Manifest::encode);
        frame(key, [record.into(), objects.into(), point.encode()].into_iter().chain(manifests))
    }

    pub(crate) fn decode(key: &str, bytes: Bytes) -> Result<Descriptor, BackupError> {
        let parts = unframe(key, bytes)?;
        let [record, objects, point, manifests @ ..] = &parts[..] else {
            return Err(BackupError::damaged(key, "it is not a backup description file"));
        };
        let record = serde_json::from_slice(record).map_err(|error| BackupError::damaged(key, error))?;
        let objects = serde_json::from_slice(objects).map_err(|error| BackupError::damaged(key, error))?;
        let point = RecoveryObject::decode(point.clone()).map_err(|error| BackupError::damaged(key, error))?.point;
        let manifests = manifests.iter().map(|bytes| Manifest::decode(bytes)).collect::<Result<_, _>>();
        let manifests = manifests.map_err(|error| BackupError::damaged(key, error))?;
        Ok(Descriptor { record, image: Image { point, manifests }, objects })
    }
}

fn checksum(key: &str, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key.as_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

pub(crate) fn frame(key: &str, parts: impl IntoIterator<Item = Bytes>) -> Bytes {
    let mut buffer = MAGIC.to_vec();
    buffer.push(VERSION);
    for part in parts {
        let length = u32::try_from(part.len()).expect("manifests and the metadata map are far below 4 GiB");
        buffer.extend_from_slice(&length.to_le_bytes());
        buffer.extend_from_slice(&part);
    }
    let crc = checksum(key, &buffer);
    buffer.extend_from_slice(&crc.to_le_bytes());
    buffer.into()
}

/// Returns a copy of a frame that passes its checksum, from an object that holds the frame twice.
pub(crate) fn sound_copy(key: &str, object: &Bytes) -> Result<Bytes, BackupError> {
    let is_sound =
        |copy: &[u8]| copy.split_last_chunk().is_some_and(|(rest, crc)| checksum(key, rest).to_le_bytes() == *crc);
    duplicated::sound_copy(object, is_sound).ok_or_else(|| BackupError::damaged(key, "it fails its checksum"))
}

pub(crate) fn unframe(key: &str, mut bytes: Bytes) -> Result<Vec<Bytes>, BackupError> {
    if bytes.len() < MAGIC.len() + 5 || bytes[..MAGIC.len()] != MAGIC {
        return Err(BackupError::damaged(key, "it has no header"));
    }
    if bytes.split_off(bytes.len() - 4).get_u32_le() != checksum(key, &bytes) {
        return Err(BackupError::damaged(key, "it fails its checksum"));
    }
    bytes.advance(MAGIC.len());
    let version = bytes.get_u8();
    if version != VERSION {
        let mut reason = format!("object {key:?} has format version {version}; this program reads {VERSION}");
        if version < VERSION {
            reason.push_str(": restore the backup with the release that wrote it, and move the data with pg_dump");
        }
        return Err(BackupError::Refused(reason));
    }
    let mut parts = Vec::new();
    while !bytes.is_empty() {
        let length = bytes.try_get_u32_le().ok().map(|length| length as usize).filter(|length| *length <= bytes.len());
        parts.push(bytes.split_to(length.ok_or_else(|| BackupError::damaged(key, "a section is truncated"))?));
    }
    Ok(parts)
}
