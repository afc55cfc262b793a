//! Durability in a node: which thread syncs, and what waits for it.
//!
//! ```text
//!   work ─► written ─► unsynced ──one sync at a time──► settled: acknowledgements go out, entries count as held here
//!                          └─ a leader's entries that a majority of others holds settle at once
//! ```
//!
//! Invariant: as long as this node is not the leader, nothing settles before a sync that began after it was written
//! has ended. At a change of segments that is a sync of both: the end of the old one and what is written into the new one
//! settle together.

use std::collections::VecDeque;
use std::sync::mpsc::SyncSender;

use super::Node;
use crate::cluster::transport::Transport;
use crate::segment::{StoreError, Unsynced};

/// The duration of a single sync after which the next sync is moved off the node's thread.
const SLOW_SYNC_US: u64 = 10_000;
/// The duration that many consecutive syncs must reach before a leader with peers moves them off its thread. A busy
/// machine makes some syncs slow on any disk, and offloading those costs more than it saves.
const QUICK_SYNC_US: u64 = 1_000;
const SYNCS_IN_A_ROW: u32 = 16;
/// The size from which a write is always synced off the node's thread, so that heartbeats do not wait for a bulk load.
const LARGE_WRITE_BYTES: u64 = 256 << 10;
/// The number of ticks without a write after which the marker of the log's durable end is synced by itself.
const END_MARK_TICKS: u32 = 20;
/// A leader does not run ahead of its own disk by more than this.
const MAX_AHEAD_BYTES: u64 = 32 << 20;

/// A sync for another thread: [`Unsynced::sync`], and then [`Node::synced`].
pub struct SyncRequest {
    pub unsynced: Unsynced,
    /// The number of the last unit of work that the sync makes durable.
    number: u64,
}

/// Work that was written and waits for a sync.
struct Waiting {
    /// The number of the unit of work that made the write.
    number: u64,
    /// The last unit of work that becomes durable with this write. Later work may have written nothing.
    until: u64,
    /// The last entry, if this node led when it wrote it.
    led_index: Option<u64>,
    /// Whether a majority holds these entries without counting the leader's own copy.
    is_settled: bool,
}

/// The sync state of a node: which thread syncs, and which work waits for a sync.
#[derive(Default)]
pub(super) struct Syncs {
    waiting: VecDeque<Waiting>,
    /// The queue of the thread that syncs while the disk is slow. Without it, the caller's thread always syncs.
    syncer: Option<SyncSender<SyncRequest>>,
    is_under_way: bool,
    /// The number of consecutive syncs that took at least `QUICK_SYNC_US`.
    not_quick: u32,
    /// Whether the last sync took at least `SLOW_SYNC_US`.
    is_slow: bool,
    /// For how many ticks the end mark has been waiting for a sync.
    end_mark_ticks: u32,
    completed: u64,
}

impl Syncs {
    /// Whether syncs are currently fast.
    pub(super) fn are_quick(&self) -> bool {
        !self.is_slow && self.not_quick < SYNCS_IN_A_ROW && !self.is_under_way
    }
}

impl Node {
    /// While the disk is slow, `syncer` does the syncs from now on, and answers with [`Node::synced`]. One is under
    /// way at a time.
    pub fn set_syncer(&mut self, syncer: SyncSender<SyncRequest>) {
        self.syncs.syncer = Some(syncer);
    }

    /// Returns the number of syncs that this thread has done itself. The caller times them, and reports the durations
    /// with [`Node::synced_in`].
    pub fn syncs(&self) -> u64 {
        self.syncs.completed
    }

    /// Records the duration of the last sync, which determines the thread that performs the next sync.
    pub(super) fn took(&mut self, us: u64) {
        let syncs = &mut self.syncs;
        syncs.not_quick = if us < QUICK_SYNC_US { 0 } else { syncs.not_quick.saturating_add(1) };
        syncs.is_slow = us >= SLOW_SYNC_US;
    }

    /// Returns whether this node is the only member of its cluster.
    pub(super) fn has_no_peers(&self) -> bool {
        let members = self.core.index().conf_state();
        members.get_voters() == [self.raft_id()] && members.get_learners().is_empty()
    }

    /// Returns whether the thread that runs the node should sync a small write itself, which saves two changes of threads.
    ///
    /// A leader with peers has useful work during a sync: it replicates further entries, and commits those that its followers hold.
    /// Any other node can acknowledge nothing before the sync ends, so it hands over only syncs that would delay heartbeats and reads.
    pub(super) fn syncs_in_place(&self) -> bool {
        if self.syncs.is_slow || self.syncs.is_under_way {
            return false;
        }
        // At a change of segments two files are synced, of which one is new: slower than usual on any disk.
        !self.log.is_changing() && (self.syncs.are_quick() || !self.core.is_leader() || self.has_no_peers())
    }

    /// Records that a unit of work has appended data, which must be durable before the work is acknowledged.
    pub(super) fn wrote(
        &mut self,
        number: u64,
        last_index: Option<u64>,
        transport: &mut dyn Transport,
    ) -> Result<(), StoreError> {
        let syncs = &self.syncs;
        let is_slow = !self.syncs_in_place() || self.unwritten_bytes >= LARGE_WRITE_BYTES;
        let elsewhere = syncs.is_under_way || is_slow && syncs.syncer.is_some();
        if elsewhere {
            // A slow sync on this thread would delay heartbeats, and the followers would elect another leader.
            let last_waiting = syncs.waiting.back().map(|waiting| waiting.number);
            assert!(last_waiting <= Some(number), "work {number} is written after work {last_waiting:?}");
            self.log.flush()?;
            let led_index = last_index.filter(|_| self.core.is_leader());
            self.syncs.waiting.push_back(Waiting { number, until: number, led_index, is_settled: false });
            return Ok(());
        }
        self.sync_now()?;
        // What else was waiting is durable as well.
        self.forget_unsynced();
        self.settle(number, transport);
        Ok(())
    }

    /// Acknowledges a unit of work that wrote nothing, together with the writes that precede it.
    pub(super) fn settle_after_writes(&mut self, number: u64, transport: &mut dyn Transport) {
        match self.syncs.waiting.back_mut() {
            // The messages of this work may acknowledge entries that are still being synced.
            Some(waiting) if !waiting.is_settled => waiting.until = number,
            _ => self.settle(number, transport),
        }
    }

    /// Writes and syncs on this thread.
    pub(super) fn sync_now(&mut self) -> Result<(), StoreError> {
        let started = self.metrics.start();
        let outcome = self.log.sync();
        self.metrics.synced(started);
        self.syncs.completed += 1;
        outcome
    }

    /// Updates the mark of the log's durable end after a tick. The mark becomes durable with the next group, or gets
    /// its own sync if no group arrives for a while.
    pub(super) fn write_end_mark(&mut self) -> Result<(), StoreError> {
        let is_news = self.log.mark()?;
        let is_idle = self.syncs.waiting.is_empty() && !self.syncs.is_under_way;
        let waits = !is_news && is_idle && self.log.has_unsynced_mark();
        self.syncs.end_mark_ticks = if waits { self.syncs.end_mark_ticks + 1 } else { 0 };
        if self.syncs.end_mark_ticks < END_MARK_TICKS {
            return Ok(());
        }
        let Some(syncer) = &self.syncs.syncer else { return self.sync_now() };
        // No work waits for it.
        let request = SyncRequest { unsynced: self.log.unsynced(), number: 0 };
        self.syncs.is_under_way = syncer.try_send(request).is_ok();
        Ok(())
    }

    /// Forgets the writes that wait for a sync, because the whole log is being replaced.
    pub(super) fn forget_unsynced(&mut self) {
        self.syncs.waiting.clear();
    }

    pub(super) fn settle(&mut self, number: u64, transport: &mut dyn Transport) {
        for message in self.core.persisted(number) {
            transport.send(message);
        }
    }

    /// Requests a sync of the written data, unless a sync is already in progress.
    pub(super) fn begin_sync(&mut self) {
        let Some(last) = self.syncs.waiting.back() else { return };
        let Some(syncer) = self.syncs.syncer.as_ref().filter(|_| !self.syncs.is_under_way) else { return };
        let request = SyncRequest { unsynced: self.log.unsynced(), number: last.number };
        // The syncer is gone only when the node is about to end.
        self.syncs.is_under_way = syncer.try_send(request).is_ok();
    }

    /// Handles the completion of a sync that took `us` microseconds. The caller must then call [`Node::run`].
    pub fn synced(
        &mut self,
        request: &SyncRequest,
        outcome: std::io::Result<()>,
        us: u64,
        transport: &mut dyn Transport,
    ) -> Result<(), StoreError> {
        self.syncs.is_under_way = false;
        self.metrics.synced_in(us);
        self.log.synced(&request.unsynced, outcome)?;
        while let Some(done) = self.syncs.waiting.pop_front_if(|waiting| waiting.number <= request.number) {
            // The work of a leader has settled already if the followers were faster than its own disk.
            if !done.is_settled {
                self.settle(done.until, transport);
            }
        }
        self.synced_in(us);
        Ok(())
    }

    /// Lets the leader apply and answer entries that are already on disk on a majority of nodes, before its own sync
    /// completes. A slow leader disk then delays no commit. This is safe because the entries are committed without the
    /// leader's copy. If the leader crashes and loses them, it rejoins as part of the minority that never reported
    /// having them.
    pub(super) fn settle_what_followers_hold(&mut self, transport: &mut dyn Transport) {
        if !self.core.is_leader() || self.log.unsynced_bytes() > MAX_AHEAD_BYTES {
            // A follower must not acknowledge before its sync. A leader whose disk is far behind waits for the disk.
            return;
        }
        let committed = self.core.committed_index();
        let held = |waiting: &Waiting| waiting.led_index.is_some_and(|index| index <= committed);
        let settled: Vec<u64> = self
            .syncs
            .waiting
            .iter_mut()
            .take_while(|waiting| waiting.is_settled || held(waiting))
            .filter(|waiting| !waiting.is_settled)
            .map(|waiting| {
                waiting.is_settled = true;
                waiting.until
            })
            .collect();
        for number in settled {
            self.settle(number, transport);
        }
    }
}
