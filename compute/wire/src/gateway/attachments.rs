//! [`Attachments`]: the registry through which a port parks or ends the sessions of gateways.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use alluvium_base::store::{Interrupt, InterruptReason};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// The time after which a login that waits for a slot asks another session to leave.
const VACATE_PATIENCE: Duration = Duration::from_millis(20);
/// The number of terminated sessions that a port remembers.
pub(super) const MAX_TERMINATED: usize = 4096;

/// A request to a session to leave this compute, from the weakest to the strongest.
#[derive(Clone, Copy)]
pub(crate) enum Leave {
    /// Another session needs the slot. A pinned session stays.
    ForSlot = 1,
    /// The port has closed. The session detaches at its next idle point, or ends there if it is pinned.
    AtIdlePoint,
    /// The session is being terminated because the compute stops, and not by a user.
    Now,
}

/// The state of a session at its last checkpoint. The least value is that of the best session to park.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Standing {
    IdleSince(Instant),
    Busy,
    Pinned,
}

/// The part of an attachment that other connections see.
pub(crate) struct Handle {
    pub id: u64,
    pub session: u64,
    /// The name of the session's branch.
    pub branch: String,
    pub standing: Mutex<Standing>,
    interrupt: Arc<Interrupt>,
    /// The strongest [`Leave`] so far, or zero.
    leave: AtomicU8,
    is_terminated: AtomicBool,
    /// A channel that closes when the session has ended.
    ended: watch::Receiver<()>,
}

impl Handle {
    pub fn is_asked(&self, leave: Leave) -> bool {
        self.leave.load(Ordering::Acquire) >= leave as u8
    }

    /// Keeps the session from resuming on this port, in case its gateway does not hear of its end.
    pub fn forbid_resume(&self) {
        self.is_terminated.store(true, Ordering::Release);
    }

    fn ask(&self, leave: Leave) {
        // A session that has been asked as strongly before needs no second wake-up.
        if self.leave.fetch_max(leave as u8, Ordering::AcqRel) < leave as u8 {
            self.interrupt.wake_idle();
        }
    }

    async fn ended(&self) {
        // No value is ever sent, so this always ends with an error.
        let _ = self.ended.clone().changed().await;
    }
}

/// The attachments of a port, by their IDs. The connection limit bounds their number.
#[derive(Default)]
pub(crate) struct Attachments {
    handles: Mutex<BTreeMap<u64, Arc<Handle>>>,
    /// The last sessions that have been terminated, oldest first.
    terminated: Mutex<VecDeque<u64>>,
}

/// The entry of an attachment. It must be dropped only after the session, which can commit until then.
pub(crate) struct Registration<'a> {
    attachments: &'a Attachments,
    pub handle: Arc<Handle>,
    _ended: watch::Sender<()>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        if self.handle.is_terminated.load(Ordering::Acquire) {
            let mut terminated = self.attachments.terminated.lock();
            if terminated.len() == MAX_TERMINATED {
                terminated.pop_front();
            }
            terminated.push_back(self.handle.session);
        }
        // The entry goes last. A resume that no longer finds the attachment must find the termination.
        self.attachments.handles.lock().remove(&self.handle.id);
    }
}

impl Attachments {
    pub fn register(&self, id: u64, session: u64, branch: String, interrupt: Arc<Interrupt>) -> Registration<'_> {
        let (sender, ended) = watch::channel(());
        let standing = Mutex::new(Standing::Busy);
        let leave = AtomicU8::new(0);
        let is_terminated = AtomicBool::new(false);
        let handle = Arc::new(Handle { id, session, branch, standing, interrupt, leave, is_terminated, ended });
        let earlier = self.handles.lock().insert(id, handle.clone());
        // Two attachments with one ID would be answered from each other's receipts.
        assert!(earlier.is_none(), "attachment {id} exists already");
        Registration { attachments: self, handle, _ended: sender }
    }

    /// Ends the attachments that their gateway has given up, and waits until they can commit nothing more.
    pub async fn end(&self, is_meant: impl Fn(&Handle) -> bool) {
        let found: Vec<_> = self.handles.lock().values().filter(|handle| is_meant(handle)).cloned().collect();
        for handle in found {
            handle.interrupt.raise(InterruptReason::ClientGone);
            handle.ended().await;
        }
    }

    /// Whether an attachment of this session has ended after [`Handle::forbid_resume`].
    pub fn was_terminated(&self, session: u64) -> bool {
        self.terminated.lock().contains(&session)
    }

    /// Asks all sessions to leave, and returns their process numbers in ascending order.
    pub fn ask_all(&self, leave: Leave) -> Vec<u32> {
        let handles = self.handles.lock();
        handles.values().for_each(|handle| handle.ask(leave));
        let mut processes: Vec<_> = handles.values().map(|handle| handle.interrupt.process()).collect();
        processes.sort_unstable();
        processes
    }

    /// Asks one of the sessions that are meant for its slot, and waits briefly for its end. Returns false if none can be parked.
    pub async fn vacate(&self, is_meant: &(dyn Fn(&Handle) -> bool + Sync)) -> bool {
        let Some(handle) = self.ask_one(is_meant) else { return false };
        // After a timeout, the caller finds no slot and asks again.
        let _ = tokio::time::timeout(VACATE_PATIENCE, handle.ended()).await;
        true
    }

    fn ask_one(&self, is_meant: &dyn Fn(&Handle) -> bool) -> Option<Arc<Handle>> {
        let handles = self.handles.lock();
        let standings =
            handles.values().filter(|handle| is_meant(handle)).map(|handle| (handle, *handle.standing.lock()));
        let movable = standings.filter(|(_, standing)| *standing != Standing::Pinned);
        // A session that has been asked already comes last, because it may be in a long transaction.
        let (handle, _) = movable.min_by_key(|(handle, standing)| (handle.is_asked(Leave::ForSlot), *standing))?;
        handle.ask(Leave::ForSlot);
        Some(handle.clone())
    }
}
