//! The log of one stopped node, read without its cluster: for a restore after the majority was lost.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use alluvium_logstore_api::client::LogChunk;
use alluvium_storage::encryption::DataKeys;
use alluvium_storage::{BranchId, Lsn};

use crate::archive::LogState;
use crate::disk::Disk;
use crate::disk::encrypted::with_keys;
use crate::disk::local::LocalDisk;
use crate::segment::{BranchCursor, Recovered, SegmentConfig, SegmentLog, Spare, StoreError};
use crate::state_machine::StateMachine;
use crate::state_machine::command::{Command, split_term_id};
use crate::store::OpenError;

/// The log files of one stopped node, opened for a restore. Opening them truncates a torn tail, as node startup would,
/// and changes nothing else in the log.
pub struct Survivor {
    recovered: Recovered,
    /// Where the streams begin in the files.
    first: BTreeMap<BranchId, Lsn>,
}

fn malformed(source: alluvium_logstore_api::wire::Malformed) -> StoreError {
    StoreError::Io { location: "the surviving log".into(), doing: "decoding", source: std::io::Error::other(source) }
}

impl Survivor {
    /// Opens the directory of the segment files, with `keys` if they are encrypted. Fails while the node runs.
    pub fn open(directory: &Path, keys: Option<DataKeys>) -> Result<Survivor, OpenError> {
        let unusable = |source: std::io::Error| match source.kind() {
            std::io::ErrorKind::WouldBlock => OpenError::InUse { directory: directory.to_owned() },
            _ => OpenError::Directory { directory: directory.to_owned(), source },
        };
        std::fs::metadata(directory).map_err(unusable)?;
        Ok(Survivor::open_on(with_keys(Arc::new(LocalDisk::open(directory).map_err(unusable)?), keys))?)
    }

    /// Opens the segment files of a stopped node on the given disk.
    pub fn open_on(disk: Arc<dyn Disk>) -> Result<Survivor, StoreError> {
        let (raft_id, segment_bytes) = SegmentLog::owner(&disk)?;
        let config = SegmentConfig { segment_bytes, checkpoint_every_bytes: segment_bytes, raft_id };
        let recovered = SegmentLog::open(disk.clone(), config, Spare::new(disk, segment_bytes, false), &[])?;
        let start = StateMachine::decode(recovered.start.machine.clone()).map_err(malformed)?;
        let first = start.branches().map(|(branch, state)| (branch, state.end_lsn)).collect();
        Ok(Survivor { recovered, first })
    }

    /// Whether this log reaches at least as far as `committed`, a state of the same cluster, and continues it.
    pub fn continues(&self, committed: &LogState) -> bool {
        let terms = &self.recovered.terms;
        committed.index <= terms.last_index() && terms.term(committed.index).is_none_or(|term| term == committed.term)
    }

    /// Two states: after the entries that are known to be committed, which those up to `committed_index` are, and after all.
    ///
    /// The entries between them may have been acknowledged, or another leader may have replaced them. The second state has
    /// their effects, except that it drops no stream. The caller must keep their changes of the metadata from destroying data.
    pub fn states(&self, committed_index: u64) -> Result<(LogState, LogState), StoreError> {
        let Recovered { checkpoint, tail, terms, hard_state, .. } = &self.recovered;
        let committed_index = committed_index.max(hard_state.commit);
        let state = |machine: &StateMachine| {
            LogState::of(machine, terms.term(machine.applied_index()).expect("an applied entry is in the log"), &[])
        };
        let mut machine = StateMachine::decode(checkpoint.machine.clone()).map_err(malformed)?;
        let mut committed = None;
        for entry in tail {
            let is_committed = entry.index <= committed_index;
            if !is_committed {
                committed.get_or_insert_with(|| state(&machine));
            }
            let command = match entry.get_entry_type() {
                raft::eraftpb::EntryType::EntryNormal => {
                    Command::decode(entry.context.clone(), entry.data.clone()).map_err(malformed)?
                }
                _ => None,
            };
            if let Some((term_id, _)) = split_term_id(&entry.context) {
                machine.begin_term(term_id);
            }
            let counts = |command: &Command| is_committed || !matches!(command, Command::DropBranch { .. });
            // A command that the state machine refuses is part of the log all the same.
            let _ = machine.apply(entry.index, command.filter(counts).as_ref());
        }
        let all = state(&machine);
        Ok((committed.unwrap_or_else(|| all.clone()), all))
    }

    /// First position of a stream in the files.
    pub fn first_lsn(&self, branch: BranchId) -> Lsn {
        self.first.get(&branch).copied().unwrap_or(Lsn::ZERO)
    }

    /// Reads the groups of a stream, starting with the group that contains `from`. Stops at `end` or after `max_bytes`.
    /// The files must extend to `end`.
    pub fn read(&self, branch: BranchId, from: Lsn, end: Lsn, max_bytes: usize) -> Result<Vec<LogChunk>, StoreError> {
        let mut cursor = BranchCursor::new(self.recovered.log.set(), branch, from)?;
        let mut chunks = Vec::new();
        let mut bytes = 0;
        while cursor.position() < end && bytes < max_bytes {
            let chunk = cursor.next_chunk()?;
            bytes += chunk.bytes.len();
            chunks.push(chunk);
        }
        Ok(chunks)
    }
}
