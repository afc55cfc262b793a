//! The committed tail that readers see: each branch's durable end and most recent chunks.
//!
//! Invariants: only committed chunks are here; `chunks` of a branch are contiguous and end at its durable LSN.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use alluvium_logstore_api::client::{LogChunk, LogError};
use alluvium_storage::{BranchId, Lsn};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

use super::journal::Journal;
use crate::history::History;
use crate::liveness::standing::Standing;

/// The memory overhead charged for each chunk in addition to its bytes.
const CHUNK_OVERHEAD_BYTES: usize = 128;

/// The durable end and the most recent chunks of one branch.
pub(crate) struct BranchTail {
    chunks: Mutex<Chunks>,
    durable: watch::Sender<Lsn>,
}

#[derive(Default)]
struct Chunks {
    recent: VecDeque<LogChunk>,
    first_lsn: Lsn,
}

impl BranchTail {
    /// Returns a receiver of the branch's durable end LSN.
    pub(crate) fn watch(&self) -> watch::Receiver<Lsn> {
        self.durable.subscribe()
    }

    /// First LSN that is still in the log.
    pub(crate) fn first_lsn(&self) -> Lsn {
        self.chunks.lock().first_lsn
    }

    /// Chunks from the one that holds `from` on, up to `max_bytes`, if they are in memory.
    pub(crate) fn recent(&self, from: Lsn, max_bytes: usize) -> Vec<LogChunk> {
        let chunks = self.chunks.lock();
        if chunks.recent.front().is_none_or(|front| front.start_lsn > from) {
            return Vec::new();
        }
        let position = chunks.recent.partition_point(|chunk| chunk.start_lsn <= from) - 1;
        let mut bytes = 0;
        let mut taken = Vec::new();
        for chunk in chunks.recent.range(position..) {
            if chunk.start_lsn.advance(chunk.bytes.len() as u64) <= from {
                continue;
            }
            bytes += chunk.bytes.len();
            if bytes > max_bytes && !taken.is_empty() {
                break;
            }
            taken.push(chunk.clone());
        }
        taken
    }
}

/// The chunks in memory, over all branches.
#[derive(Default)]
struct HeldChunks {
    /// The branch of each chunk, oldest first.
    order: VecDeque<BranchId>,
    bytes: usize,
}

fn cost_bytes(chunk: &LogChunk) -> usize {
    chunk.bytes.len() + CHUNK_OVERHEAD_BYTES
}

/// The durable ends and the most recent chunks of all branches, as published to readers.
pub(crate) struct CommittedTail {
    branches: RwLock<HashMap<BranchId, Arc<BranchTail>>>,
    /// Locked before `branches` and before the chunks of any branch.
    held: Mutex<HeldChunks>,
    recent_limit_bytes: usize,
    stopped: watch::Sender<Option<LogError>>,
    leader: Mutex<(bool, Option<String>)>,
    /// The signal for the watches of each prefix of the metadata map.
    watched: Mutex<BTreeMap<String, watch::Sender<()>>>,
    journal: Mutex<Journal>,
    history: Mutex<History>,
    pub(crate) standing: Standing,
}

impl CommittedTail {
    pub(crate) fn new(recent_limit_bytes: usize) -> Arc<CommittedTail> {
        Arc::new(CommittedTail {
            branches: RwLock::default(),
            held: Mutex::default(),
            recent_limit_bytes,
            stopped: watch::Sender::new(None),
            leader: Mutex::default(),
            watched: Mutex::default(),
            journal: Mutex::default(),
            history: Mutex::default(),
            standing: Standing::default(),
        })
    }

    /// A branch's tail; an empty one for a branch that does not exist yet.
    pub(crate) fn branch(&self, branch: BranchId) -> Arc<BranchTail> {
        if let Some(tail) = self.branches.read().get(&branch) {
            return tail.clone();
        }
        let mut branches = self.branches.write();
        let empty = || Arc::new(BranchTail { chunks: Mutex::default(), durable: watch::Sender::new(Lsn::ZERO) });
        branches.entry(branch).or_insert_with(empty).clone()
    }

    /// The first LSN of a branch that is still in the log. A question about a dropped branch does not bring its tail back.
    pub(crate) fn first_lsn(&self, branch: BranchId) -> Lsn {
        self.branches.read().get(&branch).map_or(Lsn::ZERO, |tail| tail.first_lsn())
    }

    /// The durable end of a branch.
    pub(crate) fn end_lsn(&self, branch: BranchId) -> Lsn {
        self.branches.read().get(&branch).map_or(Lsn::ZERO, |tail| *tail.durable.borrow())
    }

    /// Adds a committed chunk. Beyond the limit it forgets the oldest chunks of any branch, so that an idle branch does not keep the
    /// memory from the others.
    pub(crate) fn push(&self, branch: BranchId, chunk: LogChunk) {
        let tail = self.branch(branch);
        let end_lsn = chunk.start_lsn.advance(chunk.bytes.len() as u64);
        let mut held = self.held.lock();
        held.bytes += cost_bytes(&chunk);
        held.order.push_back(branch);
        let mut chunks = tail.chunks.lock();
        if let Some(last) = chunks.recent.back() {
            let last_end = last.start_lsn.advance(last.bytes.len() as u64);
            assert_eq!(chunk.start_lsn, last_end, "the committed chunks of branch {branch} must be contiguous");
        }
        chunks.recent.push_back(chunk);
        drop(chunks);
        while held.bytes > self.recent_limit_bytes {
            let oldest = held.order.pop_front().expect("bytes are held only by chunks");
            let dropped = self.branch(oldest).chunks.lock().recent.pop_front();
            held.bytes -= cost_bytes(&dropped.expect("each entry of the order has its chunk"));
        }
        drop(held);
        tail.durable.send_replace(end_lsn);
    }

    /// Sets where a branch ends, without chunks: at a start, or after a snapshot.
    pub(crate) fn reset(&self, branch: BranchId, end_lsn: Lsn) {
        let tail = self.branch(branch);
        let mut held = self.held.lock();
        let dropped = std::mem::take(&mut tail.chunks.lock().recent);
        if !dropped.is_empty() {
            held.bytes -= dropped.iter().map(cost_bytes).sum::<usize>();
            held.order.retain(|other| *other != branch);
        }
        drop(held);
        tail.durable.send_replace(end_lsn);
    }

    /// Frees the tail of a branch whose stream was dropped. Its readers find nothing more.
    pub(crate) fn remove(&self, branch: BranchId) {
        self.reset(branch, Lsn::ZERO);
        self.set_first_lsn(branch, Lsn::MAX);
        self.branches.write().remove(&branch);
    }

    /// Records that a branch's log now begins at `first_lsn`.
    pub(crate) fn set_first_lsn(&self, branch: BranchId, first_lsn: Lsn) {
        self.branch(branch).chunks.lock().first_lsn = first_lsn;
    }

    /// Publishes that the entry at `index` has set or removed a key. Only the watches of that key wake.
    pub(crate) fn key_changed(&self, index: u64, key: String) {
        for (prefix, signal) in self.watched.lock().iter() {
            if key.starts_with(prefix) {
                signal.send_replace(());
            }
        }
        self.journal().note_key(index, key);
    }

    /// Publishes that the whole state is now that at `index`, after a start or a snapshot.
    pub(crate) fn state_replaced(&self, index: u64) {
        self.journal().restart_at(index);
        self.watched.lock().values().for_each(|signal| signal.send_replace(()));
    }

    /// A signal for each change of a key with `prefix`.
    pub(crate) fn watch_metadata(&self, prefix: &str) -> watch::Receiver<()> {
        let mut watched = self.watched.lock();
        watched.retain(|_, signal| !signal.is_closed());
        watched.entry(prefix.to_owned()).or_default().subscribe()
    }

    /// The recent changes.
    pub(crate) fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock()
    }

    /// The applied commands. A command is added before any of its effects is published or answered.
    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    /// Publishes whether a leader is known, and its address.
    pub(crate) fn set_leader(&self, known: bool, address: Option<String>) {
        *self.leader.lock() = (known, address);
    }

    /// Returns whether a leader is known, and its address.
    pub(crate) fn leader(&self) -> (bool, Option<String>) {
        self.leader.lock().clone()
    }

    /// Ends publishing, and reports `reason` to the readers.
    pub(crate) fn stop(&self, reason: LogError) {
        self.stopped.send_if_modified(|stopped| {
            let first = stopped.is_none();
            stopped.get_or_insert(reason);
            first
        });
    }

    /// Resolves when the node stops.
    pub(crate) fn stopped(&self) -> watch::Receiver<Option<LogError>> {
        self.stopped.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::Epoch;

    use super::*;

    #[test]
    fn idle_and_dropped_branches_give_their_memory_to_the_others() {
        let tails = CommittedTail::new(4 * (1 + CHUNK_OVERHEAD_BYTES));
        let push = |branch, lsn| {
            tails.push(BranchId(branch), LogChunk { start_lsn: Lsn(lsn), epoch: Epoch(1), bytes: vec![0].into() });
        };
        let held = |branch| tails.branch(BranchId(branch)).chunks.lock().recent.len();
        (0..9).for_each(|lsn| push(1, lsn));
        for branch in 2..9 {
            (0..3).for_each(|lsn| push(branch, lsn));
            assert_eq!((held(1), held(branch)), (1, 3));
            tails.remove(BranchId(branch));
            assert_eq!(tails.first_lsn(BranchId(branch)), Lsn::ZERO);
        }
        assert_eq!((tails.branches.read().len(), tails.held.lock().order.len()), (1, 1));
    }
}
