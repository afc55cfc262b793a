//! Archive metadata: its identity, and the archived range of each branch.
//!
//! ```text
//! log/archive              version u8 · archive u64
//! log/archive/<branch>     version u8 · archive u64 · begin LSN u64 · end LSN u64
//! ```
//!
//! `<branch>` has 16 hexadecimal digits. Little-endian. The map is part of the log's state machine, whose checkpoints have
//! checksums; so these have none.

use std::fmt;

use alluvium_storage::{BranchId, Lsn};
use bytes::Bytes;

use super::RANGE_PREFIX;
use crate::client::{LogError, MetadataValue};
use crate::wire::{Malformed, get_u8, get_u64, put_u64};

const VERSION: u8 = 1;

/// The id of an archive. No two logs have the same archive id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveId(pub u64);

impl fmt::Display for ArchiveId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl ArchiveId {
    /// The value of [`super::ARCHIVE_KEY`].
    pub fn encode(self) -> Bytes {
        let mut buffer = vec![VERSION];
        put_u64(&mut buffer, self.0);
        buffer.into()
    }

    /// Reads what [`ArchiveId::encode`] wrote.
    pub fn decode(mut bytes: Bytes) -> Result<ArchiveId, Malformed> {
        let id = begin(&mut bytes)?;
        if bytes.is_empty() { Ok(id) } else { Err(Malformed("archive's name")) }
    }
}

fn begin(bytes: &mut Bytes) -> Result<ArchiveId, Malformed> {
    if get_u8(bytes, "archive record")? != VERSION {
        return Err(Malformed("archive record's version"));
    }
    Ok(ArchiveId(get_u64(bytes, "archive record")?))
}

/// The archived part of a branch's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchivedRange {
    /// The archive that holds the range.
    pub archive: ArchiveId,
    /// The first archived LSN. An archive object starts here, unless the range is empty.
    pub begin: Lsn,
    /// The LSN at which the last archive object ends.
    pub end: Lsn,
}

impl ArchivedRange {
    /// The value of the branch's key.
    pub fn encode(&self) -> Bytes {
        let mut buffer = vec![VERSION];
        put_u64(&mut buffer, self.archive.0);
        put_u64(&mut buffer, self.begin.0);
        put_u64(&mut buffer, self.end.0);
        buffer.into()
    }

    /// Reads what [`ArchivedRange::encode`] wrote.
    pub fn decode(mut bytes: Bytes) -> Result<ArchivedRange, Malformed> {
        const WHAT: &str = "archived range";
        let archive = begin(&mut bytes)?;
        let begin = Lsn(get_u64(&mut bytes, WHAT)?);
        let end = Lsn(get_u64(&mut bytes, WHAT)?);
        if !bytes.is_empty() || begin > end {
            return Err(Malformed(WHAT));
        }
        Ok(ArchivedRange { archive, begin, end })
    }
}

/// The ranges among metadata entries, by branch, each with its version. Keys of another form are passed over.
pub fn archived_ranges(
    entries: &[(String, MetadataValue)],
) -> impl Iterator<Item = Result<(BranchId, ArchivedRange, u64), Malformed>> {
    entries.iter().filter_map(|(key, value)| {
        let digits = key.strip_prefix(RANGE_PREFIX).filter(|digits| digits.len() == 16)?;
        let branch = BranchId(u64::from_str_radix(digits, 16).ok()?);
        Some(ArchivedRange::decode(value.bytes.clone()).map(|range| (branch, range, value.version)))
    })
}

/// Returns the archived range in the metadata entries of a single branch.
pub fn archived_range(entries: &[(String, MetadataValue)]) -> Result<Option<ArchivedRange>, LogError> {
    let found = archived_ranges(entries).next().transpose();
    found.map(|found| found.map(|(_, range, _)| range)).map_err(|error| LogError::Corrupt { reason: error.to_string() })
}
