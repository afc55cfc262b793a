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

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use storage::Lsn;

use super::{Server, Session, SessionContext};
use crate::catalog::Oid;
use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::Interrupt;

/// What all notifications that no client has been told of may take together, bytes. Sessions that listen but never end
/// their transaction keep them.
const MAX_WAITING_BYTES: usize = 64 * 1024 * 1024;
/// The longest payload is a byte shorter, as in PostgreSQL.
const PAYLOAD_LIMIT_BYTES: usize = 8000;
/// The longest name of a channel is a byte shorter.
const CHANNEL_LIMIT_BYTES: usize = 64;

/// A message on a channel.
pub struct Notification {
    /// The session that sent it.
    pub process: u32,
    /// Its channel.
    pub channel: String,
    /// What it says.
    pub payload: String,
    /// The bytes of all notifications, for as long as this one is kept.
    waiting_bytes: Arc<AtomicUsize>,
}

impl Notification {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

impl Drop for Notification {
    fn drop(&mut self) {
        self.waiting_bytes.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}

/// What a transaction does to channels when it commits.
#[derive(Default)]
pub(super) struct Announcements {
    actions: Vec<Action>,
    bytes: usize,
}

enum Action {
    Listen(String),
    /// None: every channel.
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
}

impl Announcements {
    /// Take it at SAVEPOINT.
    pub fn mark(&self) -> usize {
        self.actions.len()
    }

    /// ROLLBACK TO SAVEPOINT.
    pub fn rollback_to(&mut self, mark: usize) {
        self.actions.truncate(mark);
    }

    fn notify(&mut self, channel: String, payload: String) -> Result<()> {
        // Many rows often say the same; what is left of that is dropped at commit.
        if matches!(self.actions.last(), Some(Action::Notify { channel: c, payload: p }) if *c == channel && *p == payload)
        {
            return Ok(());
        }
        self.bytes += channel.len() + payload.len() + size_of::<Action>();
        if self.bytes > MAX_WAITING_BYTES {
            return Err(too_many());
        }
        self.actions.push(Action::Notify { channel, payload });
        Ok(())
    }
}

/// What a session has not told its client of, and the channels that it listens to.
pub(super) struct Inbox {
    interrupt: Arc<Interrupt>,
    notifications: Mutex<VecDeque<Arc<Notification>>>,
    channels: Mutex<BTreeSet<String>>,
}

impl Inbox {
    pub fn new(interrupt: Arc<Interrupt>) -> Self {
        Self { interrupt, notifications: Mutex::default(), channels: Mutex::default() }
    }
}

/// Listeners of all sessions, and notifications whose commit is not durable yet.
#[derive(Default)]
pub(super) struct Channels {
    state: Mutex<ChannelsState>,
    /// Commits under way and in the queue: mostly none, so that others need not lock the state.
    commits: AtomicUsize,
    waiting_bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct ChannelsState {
    listeners: HashMap<(Oid, String), Vec<Arc<Inbox>>>,
    next_number: u64,
    /// Commits whose LSN is not known yet, with what the LSN is not below.
    under_way: BTreeMap<u64, Lsn>,
    /// By LSN; those that wrote nothing share one.
    queue: BTreeMap<(Lsn, u64), (Oid, Vec<Arc<Notification>>)>,
}

/// A commit with notifications that is under way. Dropped without having committed, it announces nothing.
pub(super) struct Announcing {
    server: Arc<Server>,
    number: u64,
    /// LISTEN and UNLISTEN.
    listening: Vec<(String, bool)>,
    notifications: Vec<Arc<Notification>>,
}

impl Announcing {
    /// The transaction has committed, as the last thing before `lsn`.
    pub fn committed(mut self, context: &SessionContext, lsn: Lsn) {
        for (channel, listens) in self.listening.drain(..) {
            if listens { context.start_listening(channel) } else { context.stop_listening(&channel) }
        }
        let notifications = std::mem::take(&mut self.notifications);
        if !notifications.is_empty() {
            let channels = &self.server.channels;
            channels.commits.fetch_add(1, Ordering::Release);
            channels.state.lock().queue.insert((lsn, self.number), (context.database, notifications));
        }
    }
}

impl Drop for Announcing {
    fn drop(&mut self) {
        let channels = &self.server.channels;
        channels.state.lock().under_way.remove(&self.number);
        channels.commits.fetch_sub(1, Ordering::Release);
        channels.pass_on(self.server.store.durable_lsn());
    }
}

impl Channels {
    /// Hands the notifications of durable commits to their listeners.
    pub fn pass_on(&self, durable: Lsn) {
        if self.commits.load(Ordering::Acquire) == 0 {
            return;
        }
        let mut state = self.state.lock();
        let end = state.under_way.values().min().map_or(durable, |lsn| durable.min(*lsn));
        while let Some(commit) = state.queue.first_entry().filter(|commit| commit.key().0 <= end) {
            let (database, notifications) = commit.remove();
            self.commits.fetch_sub(1, Ordering::Release);
            for notification in notifications {
                let listeners = state.listeners.get(&(database, notification.channel.clone()));
                for inbox in listeners.into_iter().flatten() {
                    inbox.notifications.lock().push_back(notification.clone());
                    inbox.interrupt.wake_idle();
                }
            }
        }
    }
}

impl SessionContext {
    /// LISTEN: from the commit on.
    pub(super) fn listen(&self, channel: String) {
        self.announcements.lock().actions.push(Action::Listen(channel));
    }

    /// UNLISTEN of a channel or of all: from the commit on.
    pub(super) fn unlisten(&self, channel: Option<String>) {
        self.announcements.lock().actions.push(Action::Unlisten(channel));
    }

    /// NOTIFY and `pg_notify()`.
    pub(super) fn announce(&self, channel: &str, payload: &str) -> Result<()> {
        self.refuse_during_recovery("NOTIFY")?;
        let invalid = |message| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        match channel.len() {
            0 => return invalid("channel name cannot be empty"),
            CHANNEL_LIMIT_BYTES.. => return invalid("channel name too long"),
            _ => {}
        }
        if payload.len() >= PAYLOAD_LIMIT_BYTES {
            return invalid("payload string too long");
        }
        self.announcements.lock().notify(channel.to_owned(), payload.to_owned())
    }

    /// Begins the commit of a transaction that has something to announce.
    pub(super) fn begin_announcing(&self) -> Result<Option<Announcing>> {
        let announcements = std::mem::take(&mut *self.announcements.lock());
        if announcements.actions.is_empty() {
            return Ok(None);
        }
        let channels = &self.server.channels;
        if channels.waiting_bytes.load(Ordering::Relaxed) + announcements.bytes > MAX_WAITING_BYTES {
            return Err(too_many());
        }
        let (mut listening, mut notifications, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
        for action in announcements.actions {
            match action {
                Action::Listen(channel) => listening.push((channel, true)),
                Action::Unlisten(Some(channel)) => listening.push((channel, false)),
                Action::Unlisten(None) => {
                    listening.clear();
                    listening.extend(self.listening().into_iter().map(|channel| (channel, false)));
                }
                // The same message twice in a transaction is one.
                Action::Notify { channel, payload } => {
                    if seen.insert((channel.clone(), payload.clone())) {
                        let (process, waiting_bytes) = (self.activity.process, channels.waiting_bytes.clone());
                        let notification = Notification { process, channel, payload, waiting_bytes };
                        channels.waiting_bytes.fetch_add(notification.bytes(), Ordering::Relaxed);
                        notifications.push(Arc::new(notification));
                    }
                }
            }
        }
        channels.commits.fetch_add(1, Ordering::Release);
        let mut state = channels.state.lock();
        state.next_number += 1;
        let number = state.next_number;
        state.under_way.insert(number, self.server.store.durable_lsn());
        Ok(Some(Announcing { server: self.server.clone(), number, listening, notifications }))
    }

    fn start_listening(&self, channel: String) {
        let mut state = self.server.channels.state.lock();
        if self.inbox.channels.lock().insert(channel.clone()) {
            state.listeners.entry((self.database, channel)).or_default().push(self.inbox.clone());
        }
    }

    fn stop_listening(&self, channel: &str) {
        let mut state = self.server.channels.state.lock();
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

    /// Listens to nothing any more, at once.
    pub(super) fn stop_listening_to_all(&self) {
        self.listening().iter().for_each(|channel| self.stop_listening(channel));
    }

    /// Channels that this session listens to.
    pub(super) fn listening(&self) -> Vec<String> {
        self.inbox.channels.lock().iter().cloned().collect()
    }

    /// How much of the room for notifications is taken, from 0 to 1.
    pub(super) fn notification_usage(&self) -> f64 {
        self.server.channels.waiting_bytes.load(Ordering::Relaxed) as f64 / MAX_WAITING_BYTES as f64
    }
}

impl Session {
    /// Notifications for the client, in the order of their commits; none amid a transaction.
    pub fn take_notifications(&self) -> VecDeque<Arc<Notification>> {
        if self.block.is_idle() {
            std::mem::take(&mut *self.context.inbox.notifications.lock())
        } else {
            VecDeque::new()
        }
    }
}

impl Server {
    /// Passes on the notifications of commits that are durable by now. Call when one has become so.
    pub fn pass_on_notifications(&self) {
        self.channels.pass_on(self.store.durable_lsn());
    }
}

fn too_many() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many notifications in the NOTIFY queue")
}
