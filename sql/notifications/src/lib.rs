//! LISTEN and NOTIFY: messages of committed transactions to the sessions that listen to their channel.
//!
//! A transaction keeps what it announces until it commits. Its notifications then wait in one queue, in the order of commits,
//! and are passed on when the commit is durable: a listener that looks at the tables finds what it was told of.
//!
//! ```text
//! NOTIFY → Announcements ─ commit → Channels::queue ─ durable → Inbox of each listener ─ between transactions → client
//! ```
//!
//! While a commit's place is not known yet, later ones wait for it: it cannot lie before the end of the durable log as
//! it was when the commit began. The session that completes such a commit delivers the notifications that waited for
//! it.
//!
//! # Invariants
//!
//! - Notifications stay in the memory and the temporary files of one primary. Every queue of notifications spills to
//!   disk (`sql/notifications/src/spool.rs`).
//! - A commit never fails because of a listener. A listener that falls too far behind is terminated
//!   (`sql/notifications/src/inbox.rs`).
//! - **Absent:** sessions and SQL. A session holds a [`Listener`], and its transaction holds the [`Announcements`].

mod inbox;
mod spool;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::Store;
use alluvium_catalog::Oid;
use alluvium_storage::Lsn;
use alluvium_storage::spill::SpillSpace;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

pub use self::inbox::Inbox;
use self::spool::{CurrentFile, Entry, Spool};

/// A payload must be shorter than this, as in PostgreSQL.
const PAYLOAD_LIMIT_BYTES: usize = 8000;
/// A channel name must be shorter than this.
const CHANNEL_LIMIT_BYTES: usize = 64;

/// The limits on the temporary files that hold notifications.
#[derive(Clone, Copy)]
pub struct Limits {
    /// The disk space beyond which a listener that has stopped reading receives no notifications of further commits.
    pub backlog_bytes: usize,
    /// The number of blocks in one file. A file is removed when all its blocks have been read.
    pub file_blocks: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { backlog_bytes: 1 << 30, file_blocks: 256 }
    }
}

/// A message on a channel.
pub struct Notification {
    /// The process number of the session that sent the notification.
    pub process: u32,
    /// The name of the channel.
    pub channel: String,
    /// The text of the message, which may be empty.
    pub payload: String,
}

/// The LISTEN, UNLISTEN and NOTIFY actions of a transaction, which take effect when it commits.
#[derive(Default)]
pub struct Announcements {
    subscriptions: Vec<Subscription>,
    notifications: Spool,
    /// The channel and payload of the last notification, unless it was rolled back.
    last: Option<(String, String)>,
}

enum Subscription {
    Listen(String),
    /// UNLISTEN of one channel, or of all channels for `None`.
    Unlisten(Option<String>),
}

/// A position in a transaction's LISTEN and NOTIFY actions ([`Announcements`]), to which a rollback can return.
#[derive(Clone, Copy, Default)]
pub struct AnnouncementsMark {
    subscriptions: usize,
    notification_bytes: usize,
}

impl Announcements {
    /// Returns a mark of the current state. Call this at SAVEPOINT.
    #[inline]
    pub fn mark(&self) -> AnnouncementsMark {
        AnnouncementsMark { subscriptions: self.subscriptions.len(), notification_bytes: self.notifications.bytes() }
    }

    /// Discards the LISTEN, UNLISTEN and NOTIFY actions since `mark`, for ROLLBACK TO SAVEPOINT.
    pub fn rollback_to(&mut self, mark: AnnouncementsMark) {
        self.subscriptions.truncate(mark.subscriptions);
        self.notifications.truncate(mark.notification_bytes);
        self.last = None;
    }

    /// Runs LISTEN, which takes effect at commit.
    pub fn listen(&mut self, channel: String) {
        self.subscriptions.push(Subscription::Listen(channel));
    }

    /// Runs UNLISTEN for one channel or for all, which takes effect at commit.
    pub fn unlisten(&mut self, channel: Option<String>) {
        self.subscriptions.push(Subscription::Unlisten(channel));
    }

    /// Executes NOTIFY and `pg_notify()`.
    pub fn announce(
        &mut self,
        process: u32,
        channel: &str,
        payload: &str,
        space: impl Fn() -> Arc<SpillSpace>,
    ) -> Result<()> {
        let invalid = |message| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        match channel.len() {
            0 => return invalid("channel name cannot be empty"),
            CHANNEL_LIMIT_BYTES.. => return invalid("channel name too long"),
            _ => {}
        }
        if payload.len() >= PAYLOAD_LIMIT_BYTES {
            return invalid("payload string too long");
        }

        // Many rows often say the same; what is left of that is dropped at commit.
        if self.last.as_ref().is_none_or(|last| last.0 != channel || last.1 != payload) {
            let entry = Entry { process, channel, payload };
            self.notifications.push(entry, space)?;
            self.last = Some((channel.to_owned(), payload.to_owned()));
        }
        Ok(())
    }
}

/// The distinct notifications of a commit: all in memory, or all on disk.
#[derive(Default)]
struct Batch {
    notifications: Spool,
    /// For each channel, the numbers of the blocks that have its notifications, ascending.
    channels: BTreeMap<String, Vec<usize>>,
}

/// Listeners of all sessions, and notifications whose commit is not durable yet.
#[derive(Default)]
pub struct Channels {
    state: Mutex<ChannelsState>,
    /// The number of commits with notifications that are in progress or queued. It is usually 0, and other commits then
    /// need not lock the state.
    commits: AtomicUsize,
    /// The current spill file for notifications. All commits spill to one file at a time, so that listeners keep few
    /// files open.
    file: CurrentFile,
    limits: Limits,
}

#[derive(Default)]
struct ChannelsState {
    listeners: HashMap<(Oid, String), Vec<Arc<Inbox>>>,
    next_number: u64,
    /// The commits whose LSN is not known yet, each with a lower bound for that LSN.
    under_way: BTreeMap<u64, Lsn>,
    /// The notifications of commits, ordered by LSN. Commits that wrote nothing can share an LSN.
    queue: BTreeMap<(Lsn, u64), (Oid, Batch)>,
}

/// A commit with notifications that is in progress. If it is dropped before the transaction has committed, nothing is
/// sent.
pub struct Announcing<'a> {
    listener: &'a Listener,
    number: u64,
    /// The transaction's LISTEN and UNLISTEN actions.
    listening: Vec<(String, bool)>,
    batch: Batch,
}

impl Announcing<'_> {
    /// Whether the session will listen to any channel after this commit.
    pub fn leaves_listening(&self) -> bool {
        let last: HashMap<&String, bool> =
            self.listening.iter().map(|(channel, listens)| (channel, *listens)).collect();
        last.values().any(|listens| *listens)
            || self.listener.inbox.channels.lock().iter().any(|channel| !last.contains_key(channel))
    }

    /// Applies LISTEN and UNLISTEN and queues the notifications, after the transaction has committed. The commit ends
    /// at `lsn`.
    pub fn committed(mut self, lsn: Lsn) {
        for (channel, listens) in self.listening.drain(..) {
            if listens { self.listener.start_listening(channel) } else { self.listener.stop_listening(&channel) }
        }
        let batch = std::mem::take(&mut self.batch);
        if batch.notifications.bytes() > 0 {
            let channels = &self.listener.channels;
            channels.commits.fetch_add(1, Ordering::Release);
            channels.state.lock().queue.insert((lsn, self.number), (self.listener.database, batch));
        }
    }
}

impl Drop for Announcing<'_> {
    fn drop(&mut self) {
        let channels = &self.listener.channels;
        channels.state.lock().under_way.remove(&self.number);
        channels.commits.fetch_sub(1, Ordering::Release);
        channels.pass_on(self.listener.store.durable_lsn());
    }
}

impl Channels {
    /// Creates the channels of a server, with other limits than the default ones.
    pub fn with_limits(limits: Limits) -> Self {
        Self { file: CurrentFile::new(limits.file_blocks), limits, ..Self::default() }
    }

    /// Returns the limits that apply to each listener.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// Hands the notifications of durable commits to their listeners.
    #[inline]
    pub fn pass_on(&self, durable: Lsn) {
        if self.commits.load(Ordering::Acquire) != 0 {
            self.deliver_queued(durable);
        }
    }

    fn deliver_queued(&self, durable: Lsn) {
        let mut state = self.state.lock();
        let end = state.under_way.values().min().map_or(durable, |lsn| durable.min(*lsn));
        while let Some(commit) = state.queue.first_entry().filter(|commit| commit.key().0 <= end) {
            let (database, batch) = commit.remove();
            self.commits.fetch_sub(1, Ordering::Release);
            state.deliver(database, batch);
        }
    }

    /// Returns the size of the largest notification backlog of any listener, as a fraction of its limit from 0 to 1.
    pub fn usage(&self) -> f64 {
        self.state.lock().listeners.values().flatten().map(|inbox| inbox.usage()).fold(0.0, f64::max)
    }
}

impl ChannelsState {
    fn deliver(&self, database: Oid, Batch { mut notifications, channels }: Batch) {
        let listeners = |channel: &str| self.listeners.get(&(database, channel.to_owned())).into_iter().flatten();
        if notifications.has_spilled() {
            let mut seen = HashSet::new();
            let inboxes = channels.keys().flat_map(|channel| listeners(channel));
            let inboxes = inboxes.filter(|inbox| seen.insert(Arc::as_ptr(inbox)));
            return inboxes.for_each(|inbox| inbox.add_shared(&notifications, &channels));
        }
        let added = notifications.pop(|entry| {
            listeners(entry.channel).for_each(|inbox| inbox.add(entry));
            Ok(())
        });
        added.expect("no file is read");
    }
}

/// One session's handle for LISTEN and NOTIFY. The session receives notifications through it, and its commits publish
/// through it.
pub struct Listener {
    store: Arc<dyn Store>,
    channels: Arc<Channels>,
    database: Oid,
    inbox: Arc<Inbox>,
}

impl Listener {
    /// Creates the handle of a session, which does not listen to any channel yet.
    pub fn new(store: Arc<dyn Store>, channels: Arc<Channels>, database: Oid, inbox: Inbox) -> Self {
        Self { store, channels, database, inbox: Arc::new(inbox) }
    }

    /// Takes notifications that have been delivered, about 1 MiB at most.
    #[inline]
    pub fn take(&self) -> Vec<Notification> {
        self.inbox.take()
    }

    /// Begins the commit of a transaction that has LISTEN, UNLISTEN or NOTIFY actions. Listeners may keep the files in
    /// `space` for long, so that space must not be the session's own.
    pub fn begin_announcing(
        &self,
        announcements: Announcements,
        space: &Arc<SpillSpace>,
        interrupt: &Interrupt,
    ) -> Result<Option<Announcing<'_>>> {
        // A rollback to a savepoint may have undone all actions.
        if announcements.subscriptions.is_empty() && announcements.notifications.bytes() == 0 {
            return Ok(None);
        }
        let channels = &self.channels;
        let batch = self.batch_of(announcements.notifications, space, interrupt)?;
        let mut listening = Vec::new();
        let mut subscriptions = announcements.subscriptions;
        let last_reset = subscriptions.iter().rposition(|found| matches!(found, Subscription::Unlisten(None)));
        for subscription in subscriptions.drain(last_reset.unwrap_or(0)..) {
            match subscription {
                Subscription::Listen(channel) => listening.push((channel, true)),
                Subscription::Unlisten(Some(channel)) => listening.push((channel, false)),
                Subscription::Unlisten(None) => {
                    listening.extend(self.listening().into_iter().map(|channel| (channel, false)));
                }
            }
        }
        channels.commits.fetch_add(1, Ordering::Release);
        let mut state = channels.state.lock();
        state.next_number += 1;
        let number = state.next_number;
        state.under_way.insert(number, self.store.durable_lsn());
        Ok(Some(Announcing { listener: self, number, listening, batch }))
    }

    /// Drops repeated notifications, which are recognised by 128 bits of keyed hashes.
    fn batch_of(&self, mut notifications: Spool, space: &Arc<SpillSpace>, interrupt: &Interrupt) -> Result<Batch> {
        let mut batch = Batch { notifications: Spool::writing_to(&self.channels.file), ..Batch::default() };
        let mut seen = HashSet::new();
        let keys = [RandomState::new(), RandomState::new()];
        let mut add = |entry: Entry<'_>| {
            if seen.insert(keys.each_ref().map(|key| key.hash_one(entry))) {
                batch.notifications.push(entry, || space.clone())?;
                let block = batch.notifications.blocks();
                match batch.channels.get_mut(entry.channel) {
                    Some(blocks) if blocks.last() == Some(&block) => {}
                    Some(blocks) => blocks.push(block),
                    None => drop(batch.channels.insert(entry.channel.to_owned(), vec![block])),
                }
            }
            Ok(())
        };
        while notifications.pop(&mut add)? {
            interrupt.check()?;
        }
        if batch.notifications.has_spilled() {
            batch.notifications.spill(|| space.clone())?;
        }
        Ok(batch)
    }

    fn start_listening(&self, channel: String) {
        let mut state = self.channels.state.lock();
        if self.inbox.channels.lock().insert(channel.clone()) {
            state.listeners.entry((self.database, channel)).or_default().push(self.inbox.clone());
        }
    }

    fn stop_listening(&self, channel: &str) {
        let mut state = self.channels.state.lock();
        if self.inbox.channels.lock().remove(channel) {
            let key = (self.database, channel.to_owned());
            let left = state.listeners.get_mut(&key).map(|listeners| {
                listeners.retain(|inbox| !Arc::ptr_eq(inbox, &self.inbox));
                listeners.len()
            });
            if left == Some(0) {
                state.listeners.remove(&key);
            }
        }
    }

    /// Stops listening to all channels immediately.
    pub fn stop_listening_to_all(&self) {
        self.listening().iter().for_each(|channel| self.stop_listening(channel));
    }

    /// Whether this session listens to any channel.
    pub fn is_listening(&self) -> bool {
        !self.inbox.channels.lock().is_empty()
    }

    /// Channels that this session listens to.
    pub fn listening(&self) -> Vec<String> {
        self.inbox.channels.lock().iter().cloned().collect()
    }
}
