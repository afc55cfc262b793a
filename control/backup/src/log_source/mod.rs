//! The log that a restore continues: an archive, the files of a surviving node, or both.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_directory::Snapshot;
use alluvium_directory::record::BranchRecord;
use alluvium_logstore::archive::{LogState, PIECE_BYTES, PieceReader, RecoveryPoint};
use alluvium_logstore::survivor::Survivor;
use alluvium_logstore_api::archive::{ArchivedRange, LINEAGE_KEY, Lineage, archived_ranges};
use alluvium_logstore_api::client::LogChunk;
use alluvium_objects::ObjectStore;
use alluvium_storage::batch::BatchDecoder;
use alluvium_storage::{BranchId, Lsn};

use crate::VOLATILE_PREFIXES;
use crate::error::BackupError;
use crate::image::begin_of;
use crate::memory_metadata::MemoryMetadata;

/// The log from which a restore continues: its state, and the location of its data.
pub(crate) struct LogSource {
    pub(crate) point: RecoveryPoint,
    /// For streams whose end may not have been committed: the position up to which layers are known to hold this log's records.
    pub(crate) trusted: BTreeMap<BranchId, Lsn>,
    archive: ObjectStore,
    survivor: Option<Arc<Survivor>>,
}

fn end_of(chunk: &LogChunk) -> Lsn {
    chunk.start_lsn.advance(chunk.bytes.len() as u64)
}

/// The range of the archive that holds `position` of a stream.
pub(crate) fn range_with(point: &RecoveryPoint, stream: BranchId, position: Lsn) -> Result<ArchivedRange, BackupError> {
    let range = point.ranges.get(&stream).filter(|range| range.begin <= position && position < range.end);
    range.copied().ok_or_else(|| {
        BackupError::Damaged(format!(
            "the WAL of branch {stream} is needed from position {position}, which is not archived: a file \
             list (manifest) below \"branches/{stream}/shards\" is missing, or older than the archive"
        ))
    })
}

impl LogSource {
    /// Creates a source from the recovery point of an archive.
    pub(crate) fn archived(archive: &ObjectStore, point: RecoveryPoint) -> LogSource {
        LogSource { point, trusted: BTreeMap::new(), archive: archive.clone(), survivor: None }
    }

    /// Creates a source from everything that a surviving log node holds, or from the archive's recovery point if that
    /// reaches further.
    pub(crate) async fn surviving(
        archive: &ObjectStore,
        archived: Option<RecoveryPoint>,
        survivor: &Arc<Survivor>,
    ) -> Result<LogSource, BackupError> {
        let committed_index = archived.as_ref().map_or(0, |point| point.state.index);
        let (committed, mut state) = surviving_states(survivor, committed_index).await?;
        let snapshot = MemoryMetadata::of(state.clone()).1.load().await?;
        if let Some(point) = &archived {
            if MemoryMetadata::of(point.state.clone()).1.load().await?.store != snapshot.store {
                let reason = "the surviving log is of another database, or from before an earlier restore of this one";
                return Err(BackupError::Refused(reason.to_owned()));
            }
            // An older copy of the log uses the same terms and indexes again, so only its history gives it away.
            let is_copy = point.state.history.newest().is_some_and(|command| state.history.excludes(command));
            if is_copy || !survivor.continues(&point.state) {
                return Ok(LogSource::archived(archive, point.clone()));
            }
        }
        let malformed = |error| BackupError::Damaged(format!("cannot read the WAL of the surviving log node: {error}"));
        let own = state.metadata.get(LINEAGE_KEY).map(|found| Lineage::decode(found.bytes.clone()));
        let lineage = own.transpose().map_err(malformed)?.or(archived.as_ref().map(|point| point.lineage));
        let entries: Vec<_> = state.metadata.clone().into_iter().collect();
        let ranges = archived_ranges(&entries).map(|found| found.map(|(branch, range, _)| (branch, range)));
        let ranges = ranges.collect::<Result<_, _>>().map_err(malformed)?;
        state.metadata.retain(|key, _| !VOLATILE_PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
        let mut trusted = BTreeMap::new();
        for (&stream, found) in state.streams.iter().filter(|(stream, found)| found.end_lsn > committed.end(**stream)) {
            let committed_lsn = committed.end(stream);
            trusted.insert(stream, last_batch_start(survivor, &snapshot, stream, committed_lsn, found.end_lsn)?);
        }
        let time = archived.map(|point| point.time).unwrap_or_default();
        let point = RecoveryPoint { lineage: lineage.unwrap_or_default(), time, state, ranges };
        Ok(LogSource { point, trusted, archive: archive.clone(), survivor: Some(survivor.clone()) })
    }

    /// Returns whether the recovery point comes from a surviving log node.
    pub(crate) fn is_survivor(&self) -> bool {
        self.survivor.is_some()
    }

    /// Reads a stream from the group that holds `from` up to `end`.
    pub(crate) fn read(&self, stream: BranchId, from: Lsn, end: Lsn) -> Reader<'_> {
        let pieces = PieceReader::new(&self.archive, stream);
        Reader { source: self, stream, position: from, end, next_piece: None, pieces }
    }
}

/// Two states of a surviving log: the one that is known to be committed, and the one that a restore continues.
pub(crate) async fn surviving_states(
    survivor: &Survivor,
    committed_index: u64,
) -> Result<(LogState, LogState), BackupError> {
    let (committed, all) = survivor.states(committed_index)?;
    let kept = resolve_doubts(&committed, all).await?;
    Ok((committed, kept))
}

/// Adjusts `all`, the state after every entry of a surviving log, so that it is safe to restore. The entries after the
/// state `committed` may or may not have been committed, and the result is safe in both cases.
async fn resolve_doubts(committed: &LogState, all: LogState) -> Result<LogState, BackupError> {
    let before = MemoryMetadata::of(committed.clone()).1.load().await?;
    let (metadata, directory) = MemoryMetadata::of(all.clone());
    alluvium_cluster::keep_data_in_doubt(&*metadata, &directory, &before).await.map_err(|error| {
        BackupError::Damaged(format!("cannot read the cluster metadata of the surviving log node: {error}"))
    })?;
    let branches = directory.load().await?.branches;
    for record in branches.values().filter(|record| !before.branches.contains_key(&record.branch) && !record.spliced) {
        // A deposed leader can get the record of a branch that begins in its successor's log. That entry was never committed.
        if let Some((parent, branch_lsn)) = record.parent
            && branches.get(&parent).is_some_and(|found| all.end(parent).advance(begin_of(found).0) < branch_lsn)
        {
            let withdrawn = BranchRecord { deleting: true, swept: true, ..record.clone() };
            directory.change_branch(record.branch, &|_| Ok(Some(withdrawn.clone()))).await?;
        }
    }
    Ok(metadata.state())
}

/// The last position up to `committed` at which a group begins with a new batch. A page server cannot begin to read within one.
fn last_batch_start(
    survivor: &Survivor,
    snapshot: &Snapshot,
    stream: BranchId,
    committed: Lsn,
    end: Lsn,
) -> Result<Lsn, BackupError> {
    let begin = snapshot.branches.get(&stream).map_or(Lsn::ZERO, begin_of);
    let starts_batch = |chunk: &LogChunk| {
        let lsn = chunk.start_lsn.advance(begin.0);
        BatchDecoder::new(lsn).feed(lsn, chunk.epoch, chunk.bytes.clone()).is_ok()
    };
    if survivor.read(stream, committed, end, 1)?.first().is_some_and(starts_batch) {
        return Ok(committed);
    }
    let mut position = survivor.first_lsn(stream);
    let mut found = None;
    while position < committed {
        for chunk in survivor.read(stream, position, committed, PIECE_BYTES)? {
            found = if starts_batch(&chunk) { Some(chunk.start_lsn) } else { found };
            position = end_of(&chunk);
        }
    }
    let reason = || format!("the surviving WAL of branch {stream} holds only a part of one transaction");
    found.ok_or_else(|| BackupError::Refused(reason()))
}

/// A reader that returns a log stream in portions of a few MiB.
pub(crate) struct Reader<'a> {
    source: &'a LogSource,
    stream: BranchId,
    position: Lsn,
    end: Lsn,
    next_piece: Option<Lsn>,
    pieces: PieceReader,
}

impl Reader<'_> {
    /// The next groups, at least one; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<LogChunk>>, BackupError> {
        let source = self.source;
        let stream = self.stream;
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }
        let mut chunks = match source.survivor.as_ref().filter(|survivor| survivor.first_lsn(stream) <= position) {
            Some(survivor) => survivor.read(stream, position, self.end, PIECE_BYTES)?,
            None => {
                let range = range_with(&source.point, stream, position)?;
                let until = source.survivor.as_ref().map_or(self.end, |node| node.first_lsn(stream).min(self.end));
                let piece = self.pieces.find(&range, position, self.next_piece, until).await?;
                self.next_piece = Some(piece.end_lsn());
                piece.chunks
            }
        };
        chunks.retain(|chunk| end_of(chunk) > position && chunk.start_lsn < self.end);
        self.position = end_of(chunks.last().expect("one group holds the position"));
        Ok(Some(chunks))
    }
}
