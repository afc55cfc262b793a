//! A piece of the archive: consecutive groups of one branch, as they were committed.
//!
//! ```text
//!  0 magic "ALAP"   4 version u8 = 1 · zero (3)
//!  8 branch u64    16 start LSN u64    24 end LSN u64
//! 32 groups u32    36 crc u32, over the archive's id u64, bytes 0..36 and everything after the crc
//! 40 group*        epoch u64 · length u32
//!    bytes         of all groups, one after another
//! ```
//!
//! Little-endian. The checksum covers which archive, branch and position the bytes belong to, so that an object in
//! another's place is noticed.

use alluvium_logstore_api::archive::ArchiveId;
use alluvium_logstore_api::client::LogChunk;
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::{Buf, Bytes};

const MAGIC: [u8; 4] = *b"ALAP";
const VERSION: u8 = 1;
const HEADER_BYTES: usize = 40;
const GROUP_BYTES: usize = 12;
/// The maximum size of an archive piece, including its header. A piece is closed at a few MiB, but its last group may
/// have the maximum append size.
pub const MAX_PIECE_BYTES: usize = 128 << 20;

/// One object of the archive. It holds one or more contiguous groups of a branch's log, as they were committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The stream's branch.
    pub branch: BranchId,
    /// The groups in order.
    pub chunks: Vec<LogChunk>,
}

/// The reason why an object is not the requested archive piece.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PieceError {
    /// The object does not begin like a piece, or is truncated.
    #[error("invalid WAL archive file: {0}")]
    Malformed(&'static str),
    /// Written by a newer version of this program.
    #[error("unknown WAL archive file version {0}")]
    Version(u8),
    /// The checksum does not match. The object is corrupt, is not the expected part of the log, or belongs to another
    /// archive.
    #[error("checksum mismatch in a WAL archive file")]
    Checksum,
}

impl Piece {
    /// Returns the LSN at which the piece starts.
    pub fn start_lsn(&self) -> Lsn {
        self.chunks.first().expect("a piece holds a group").start_lsn
    }

    /// Returns the LSN at which the piece ends and the next piece starts.
    pub fn end_lsn(&self) -> Lsn {
        let last = self.chunks.last().expect("a piece holds a group");
        last.start_lsn.advance(last.bytes.len() as u64)
    }

    /// The object's bytes.
    pub fn encode(&self, archive: ArchiveId) -> Bytes {
        let stream_bytes = self.end_lsn().since(self.start_lsn()) as usize;
        let mut buffer = Vec::with_capacity(HEADER_BYTES + GROUP_BYTES * self.chunks.len() + stream_bytes);
        buffer.extend_from_slice(&MAGIC);
        buffer.extend_from_slice(&[VERSION, 0, 0, 0]);
        buffer.extend_from_slice(&self.branch.0.to_le_bytes());
        buffer.extend_from_slice(&self.start_lsn().0.to_le_bytes());
        buffer.extend_from_slice(&self.end_lsn().0.to_le_bytes());
        let groups = u32::try_from(self.chunks.len()).expect("a piece is closed after some MiB");
        buffer.extend_from_slice(&groups.to_le_bytes());
        buffer.extend_from_slice(&[0; 4]);
        let mut position = self.start_lsn();
        for chunk in &self.chunks {
            assert_eq!(chunk.start_lsn, position, "the commit groups of an archive file must be contiguous");
            position = position.advance(chunk.bytes.len() as u64);
            buffer.extend_from_slice(&chunk.epoch.0.to_le_bytes());
            let length = u32::try_from(chunk.bytes.len()).expect("an append has at most 64 MiB");
            buffer.extend_from_slice(&length.to_le_bytes());
        }
        for chunk in &self.chunks {
            buffer.extend_from_slice(&chunk.bytes);
        }
        assert!(buffer.len() <= MAX_PIECE_BYTES, "invalid archive file size: {} bytes", buffer.len());
        let crc = checksum(archive, &buffer);
        buffer[36..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        buffer.into()
    }

    /// Reads the piece of `branch` that starts at `start_lsn`.
    pub fn decode(archive: ArchiveId, branch: BranchId, start_lsn: Lsn, bytes: Bytes) -> Result<Piece, PieceError> {
        let malformed = PieceError::Malformed;
        if bytes.len() < HEADER_BYTES || bytes[..4] != MAGIC {
            return Err(malformed("no header"));
        }
        if bytes[4] != VERSION {
            return Err(PieceError::Version(bytes[4]));
        }
        if bytes.len() > MAX_PIECE_BYTES {
            return Err(malformed("maximum size exceeded"));
        }
        let mut header = bytes.slice(8..HEADER_BYTES);
        let found_branch = header.get_u64_le();
        let found_start = header.get_u64_le();
        let end = header.get_u64_le();
        let groups = header.get_u32_le() as usize;
        let crc = header.get_u32_le();
        if checksum(archive, &bytes) != crc || (found_branch, found_start) != (branch.0, start_lsn.0) {
            return Err(PieceError::Checksum);
        }
        let table_bytes = groups.checked_mul(GROUP_BYTES).filter(|table| *table <= bytes.len() - HEADER_BYTES);
        let mut stream = bytes.slice(HEADER_BYTES..);
        let mut table = stream.split_to(table_bytes.ok_or(malformed("commit group count exceeds the file size"))?);
        let mut position = start_lsn;
        let mut chunks = Vec::with_capacity(groups);
        for _ in 0..groups {
            let epoch = Epoch(table.get_u64_le());
            let length = table.get_u32_le() as usize;
            if length == 0 || length > stream.len() {
                return Err(malformed("invalid commit group length"));
            }
            chunks.push(LogChunk { start_lsn: position, epoch, bytes: stream.split_to(length) });
            position = position.advance(length as u64);
        }
        if chunks.is_empty() || !stream.is_empty() || position.0 != end {
            return Err(malformed("the commit groups do not end at the file's end LSN"));
        }
        Ok(Piece { branch, chunks })
    }
}

fn checksum(archive: ArchiveId, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&archive.0.to_le_bytes());
    hasher.update(&bytes[..36]);
    hasher.update(&bytes[HEADER_BYTES..]);
    hasher.finalize()
}
