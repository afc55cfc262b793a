//! The shipper: sends groups of batches to the log.
//!
//! ```text
//!   sequencer ──group──► driver task ──append──► log          up to `MAX_GROUPS` under way, in order
//!                             │◄─────durable────┘
//!                             ├─► durable LSN, waiting sessions
//!                             └─► sequencer: ship what has gathered meanwhile
//! ```
//!
//! An idle shipper sends at once; a busy one lets commits gather until an append is answered, and a page is copied once per
//! group, not per commit. A log that is far away has several small groups under way, because a commit that missed one would wait
//! for half a round trip; one that is near has one at a time ([`Shipper::begin_group`]), for which commits gather
//! ([`crate::log::group_commit`]).
//!
//! The durable LSN advances by whole groups only: inside a group a page's versions are not told apart.
//!
//! An append is repeated until its outcome is known. With one writer per epoch that is safe: a gap whose end
//! lies past the group means that the group is in. *Fenced* ends this compute's writing for good; commits
//! whose durability is not confirmed get 08007.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::unsupervised;
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use metrics::{Histogram, histogram};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};

use crate::cache::PageCache;
use crate::log::group_commit::{self, GroupCommit};
use crate::log::in_flight::InFlight;
use crate::log::lone_session::LoneSession;
use crate::positions::Positions;

/// The maximum number of groups in flight. More would hide the latency of a slow log better, but cause smaller groups
/// and more page copies.
const MAX_GROUPS: usize = 4;
/// The latency up to which the log counts as near. A commit that waits for the previous group then waits for at most
/// half this time. In return, all tiers do half as much work per commit, which also lowers latency on busy machines.
const NEAR_LOG: Duration = Duration::from_millis(5);
/// The number of responses whose minimum latency decides whether the log is near. Their mean would measure its load
/// instead.
const ANSWERS_JUDGED: u32 = 64;
/// The size from which a group is worth sending on its own, however low the log's latency is.
const FULL_GROUP_BYTES: usize = 64 << 10;
/// Longest append; the log takes 8 MiB.
const APPEND_LIMIT_BYTES: usize = 6 << 20;
const FIRST_RETRY: Duration = Duration::from_millis(1);
const LAST_RETRY: Duration = Duration::from_millis(200);
/// How long a commit waits for a log that cannot be reached before its client is told that the outcome is
/// unknown.
const UNKNOWN_AFTER: Duration = Duration::from_secs(30);
/// The time that a commit waits for a full log, which may stay full for long, before its outcome is reported as
/// unknown. The commit cannot be rejected, because it is already applied and is logged as soon as there is room.
const UNKNOWN_WHILE_FULL_AFTER: Duration = Duration::from_secs(2);
/// The interval between checks for commits that have waited too long.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The error for commits after writing has stopped for a reason that needs an operator.
pub(crate) const CANNOT_WRITE: &str = "this compute node cannot write any more and must be restarted";
const FENCED: &str = "this compute is no longer the primary: another one has taken over";
const EPOCH_ENDED: &str = "this compute node stops writing: its branch was deleted or restored, or has another primary";

/// A contiguous piece of the log, made of finished commit batches that are sent together.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) start_lsn: Lsn,
    pub(crate) end_lsn: Lsn,
    pub(crate) bytes: Bytes,
    /// The offsets at which the group may be split into appends.
    pub(crate) cuts: Vec<usize>,
    /// The number of page versions that the cache had created when the group was sealed.
    pub(crate) versions_made: u64,
}

/// The component that sends groups of batches to the log.
pub(crate) struct Shipper {
    positions: Arc<Positions>,
    groups: mpsc::Sender<Group>,
    under_way: AtomicUsize,
    /// The log answers quickly.
    log_is_near: AtomicBool,
    pub(crate) group_commit: GroupCommit,
    pub(crate) lone_session: LoneSession,
    /// The log, for groups that bypass the driver. Unset if the runtime has no worker to spare, as in a simulation.
    pub(crate) direct: OnceLock<Destination>,
    waiters: Mutex<Waiters>,
    /// Set once writing has ended, with the reason beside it.
    failed: AtomicBool,
    failure: Mutex<Option<SqlError>>,
    failed_notice: tokio::sync::Notify,
    /// Notified when the durable LSN rises, and when writing ends.
    advanced: tokio::sync::Notify,
    /// The log's disk is full: new commits are refused, those under way wait.
    log_is_full: AtomicBool,
    /// Commits up to here were answered with 08007 while the log could not be reached.
    given_up: AtomicU64,
    /// The applied LSN as sampled between one and two [`LOOK_EVERY`] intervals ago.
    overdue: AtomicU64,
    /// The duration of the slowest append since [`Shipper::take_slowest_append`], in microseconds.
    slowest_append_us: AtomicU64,
    pub(crate) group_count: AtomicU64,
    pub(crate) group_bytes: AtomicU64,
    /// The time from a commit's exit from the sequencer until it is durable.
    commit_latency_us: Histogram,
    group_size_bytes: Histogram,
}

#[derive(Default)]
struct Waiters {
    queue: BinaryHeap<Reverse<Waiter>>,
}

struct Waiter {
    lsn: Lsn,
    waker: Waker,
}

impl PartialEq for Waiter {
    fn eq(&self, other: &Self) -> bool {
        self.lsn == other.lsn
    }
}

impl Eq for Waiter {}

impl PartialOrd for Waiter {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Waiter {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.lsn.cmp(&other.lsn)
    }
}

impl Shipper {
    /// A shipper and the receiving end for [`drive`].
    pub(crate) fn new(positions: Arc<Positions>) -> (Arc<Self>, mpsc::Receiver<Group>) {
        let (groups, receiver) = mpsc::channel(MAX_GROUPS);
        let shipper = Self {
            positions,
            groups,
            under_way: AtomicUsize::new(0),
            log_is_near: AtomicBool::new(false),
            group_commit: GroupCommit::default(),
            lone_session: LoneSession::default(),
            direct: OnceLock::new(),
            waiters: Mutex::default(),
            failed: AtomicBool::new(false),
            failure: Mutex::new(None),
            failed_notice: tokio::sync::Notify::new(),
            advanced: tokio::sync::Notify::new(),
            log_is_full: AtomicBool::new(false),
            given_up: AtomicU64::new(0),
            overdue: AtomicU64::new(0),
            slowest_append_us: AtomicU64::new(0),
            group_count: AtomicU64::new(0),
            group_bytes: AtomicU64::new(0),
            commit_latency_us: histogram!("alluvium_compute_commit_latency_us"),
            group_size_bytes: histogram!("alluvium_compute_group_size_bytes"),
        };
        (Arc::new(shipper), receiver)
    }

    /// The error to refuse a new commit with, if commits are not possible now.
    #[inline]
    pub(crate) fn check(&self) -> Result<()> {
        if self.failed.load(Ordering::Acquire) || self.log_is_full.load(Ordering::Relaxed) {
            return Err(self.refusal());
        }
        Ok(())
    }

    #[cold]
    fn refusal(&self) -> SqlError {
        self.failure.lock().clone().unwrap_or_else(|| {
            SqlError::new(SqlState::DISK_FULL, "the log service is out of space")
                .with_hint("Reads still work. Writes resume automatically when space is available.")
        })
    }

    /// Whether commits are refused until the log has room again.
    pub(crate) fn log_is_full(&self) -> bool {
        self.log_is_full.load(Ordering::Relaxed)
    }

    /// Whether a batch has been waiting for the log for long: true after half a second at the latest.
    pub(crate) fn is_late(&self) -> bool {
        self.overdue.load(Ordering::Relaxed) > self.positions.durable().0
    }

    fn note_append(&self, took: Duration) {
        self.slowest_append_us.fetch_max(took.as_micros() as u64, Ordering::Relaxed);
    }

    /// Returns the duration of the slowest append that has ended since the last call.
    pub(crate) fn take_slowest_append(&self) -> Duration {
        Duration::from_micros(self.slowest_append_us.swap(0, Ordering::Relaxed))
    }

    /// Why writing has ended for good, if it has. A full log is not that: writing resumes.
    pub(crate) fn failure(&self) -> Option<SqlError> {
        self.failure.lock().clone()
    }

    /// Claims the right to send a group with the given size and number of commits. The caller must hold the sequencer
    /// lock.
    pub(crate) fn begin_group(&self, bytes: usize, commits: usize) -> bool {
        let one_at_a_time = bytes < FULL_GROUP_BYTES && self.log_is_near.load(Ordering::Relaxed);
        let limit = if one_at_a_time { 1 } else { MAX_GROUPS };
        if self.under_way.load(Ordering::Acquire) >= limit || self.failed.load(Ordering::Acquire) {
            // The commits gather until the log answers a group. After a failure they are never sent.
            return false;
        }
        if one_at_a_time && !self.group_commit.try_leave(commits, self.positions.shipped()) {
            // Group commit expects more commits shortly. The driver sends the group if they do not come in time.
            return false;
        }
        self.under_way.fetch_add(1, Ordering::AcqRel);
        true
    }

    /// Returns whether a commit group that is about to be sent is small and no other group is in flight.
    pub(crate) fn is_alone(&self, group: &Group) -> bool {
        group.bytes.len() < FULL_GROUP_BYTES && self.under_way.load(Ordering::Acquire) == 1
    }

    /// Makes a group that [`Shipper::is_alone`] durable on this thread, if the log can do that. False: it must still be sent.
    pub(crate) fn write_now(&self, group: &Group, cache: &PageCache) -> bool {
        let Some(to) = self.direct.get() else { return false };
        let is_durable = unsupervised(|| to.log.append_now(to.branch, to.epoch, group.start_lsn, &group.bytes));
        if is_durable {
            self.count(group);
            self.durable(group.end_lsn, group.versions_made, cache);
        }
        is_durable
    }

    fn count(&self, group: &Group) {
        self.group_count.fetch_add(1, Ordering::Relaxed);
        self.group_bytes.fetch_add(group.bytes.len() as u64, Ordering::Relaxed);
        self.group_size_bytes.record(group.bytes.len() as f64);
    }

    /// Sends a group claimed by [`Shipper::begin_group`].
    pub(crate) fn send(&self, group: Group) {
        assert!(group.start_lsn < group.end_lsn, "the group at {} is empty", group.start_lsn);
        self.count(&group);
        if self.groups.try_send(group).is_err() {
            // The channel holds as many as may be under way: it can only be closed.
            self.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, "this compute node is shutting down"));
        }
    }

    /// Ends writing for good, with the error that later commits get.
    pub(crate) fn fail(&self, error: SqlError) {
        self.positions.fail(&error);
        self.failure.lock().get_or_insert(error);
        self.failed.store(true, Ordering::Release);
        self.failed_notice.notify_waiters();
        self.wake(Lsn::MAX);
    }

    /// Resolves when writing has ended for good, with the reason.
    pub(crate) async fn failed(&self) -> SqlError {
        let notice = self.failed_notice.notified();
        tokio::pin!(notice);
        // Before looking: a failure in between wakes it.
        notice.as_mut().enable();
        if self.failure().is_none() {
            notice.await;
        }
        self.failure().expect("set before the notice")
    }

    /// Handles the grant of a higher epoch by the log. This is not necessarily a fault, because deleting or restoring a
    /// branch also causes it.
    pub(crate) fn fenced(&self) {
        if !self.failed.load(Ordering::Acquire) {
            tracing::info!("{EPOCH_ENDED}");
            self.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, FENCED));
        }
    }

    /// Records that a replica has applied the log up to `end_lsn`.
    pub(crate) fn followed(&self, end_lsn: Lsn, cache: &PageCache) {
        self.positions.raise_durable(end_lsn);
        cache.versions_droppable(cache.versions_made().0);
        self.wake(end_lsn);
    }

    fn durable(&self, end_lsn: Lsn, versions_made: u64, cache: &PageCache) {
        let shipped = self.positions.shipped();
        assert!(end_lsn <= shipped, "the log confirms {end_lsn}, but groups were shipped only up to {shipped}");
        self.positions.raise_durable(end_lsn);
        cache.versions_droppable(versions_made);
        let under_way = self.under_way.fetch_sub(1, Ordering::AcqRel);
        assert!((1..=MAX_GROUPS).contains(&under_way), "a group is confirmed while {under_way} are under way");
        self.wake(end_lsn);
    }

    /// Wakes the commits that wait for `upto` or less.
    fn wake(&self, upto: Lsn) {
        let mut woken = Vec::new();
        {
            let mut waiters = self.waiters.lock();
            while waiters.queue.peek().is_some_and(|waiter| waiter.0.lsn <= upto) {
                woken.extend(waiters.queue.pop().map(|waiter| waiter.0.waker));
            }
        }
        woken.into_iter().for_each(Waker::wake);
        self.advanced.notify_waiters();
    }

    /// Resolves when the durable LSN exceeds `position`. Unlike a commit's wait, this wait may never end, and it leaves
    /// no state behind when dropped.
    pub(crate) async fn passed(&self, position: Lsn) -> Result<()> {
        loop {
            // It receives `notify_waiters` from its creation on.
            let advanced = self.advanced.notified();
            if self.failed.load(Ordering::Acquire) {
                return Err(self.refusal());
            }
            if self.positions.durable() > position {
                return Ok(());
            }
            advanced.await;
        }
    }

    /// Returns `Ok` if `lsn` is durable, an error if its outcome is unknown, and `None` while it is pending.
    fn outcome(&self, lsn: Lsn) -> Option<Result<()>> {
        if lsn <= self.positions.durable() {
            return Some(Ok(()));
        }
        if self.failed.load(Ordering::Acquire) || lsn.0 <= self.given_up.load(Ordering::Acquire) {
            // This compute was fenced, or the log has been silent for too long. The group may have reached the log
            // nevertheless, so the client must not be told that its transaction was rolled back.
            return Some(Err(self.unknown(lsn)));
        }
        None
    }

    #[cold]
    fn unknown(&self, lsn: Lsn) -> SqlError {
        let error = SqlError::new(
            SqlState::TRANSACTION_RESOLUTION_UNKNOWN,
            "the outcome of the transaction is unknown: the log service has not confirmed its commit",
        );
        let reason = self.failure.lock().as_ref().map(|failure| format!(" ({})", failure.message()));
        error.with_detail(format!("Its commit record ends at {lsn}{}.", reason.unwrap_or_default()))
    }

    /// Returns the error that replaces a response which depends on the commit at `lsn`, after the wait for that commit
    /// has failed.
    #[cold]
    pub(crate) fn unconfirmed_dependency(&self, lsn: Lsn) -> SqlError {
        // The reason why commits are refused says more than that one of them is unconfirmed.
        self.check().err().unwrap_or_else(|| {
            let text = "the answer depends on a commit that the log service has not confirmed";
            SqlError::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text)
                .with_detail(format!("The commit record ends at {lsn}."))
        })
    }

    /// Resolves when `lsn` is durable, or with 08007.
    pub(crate) fn wait_durable(self: &Arc<Self>, lsn: Lsn) -> DurableWait {
        DurableWait { shipper: self.clone(), lsn, began: Instant::now() }
    }
}

/// A future that resolves when an LSN is durable, or fails with SQLSTATE 08007.
pub(crate) struct DurableWait {
    shipper: Arc<Shipper>,
    lsn: Lsn,
    began: Instant,
}

impl Future for DurableWait {
    type Output = Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        if let Some(outcome) = self.shipper.outcome(self.lsn) {
            self.shipper.commit_latency_us.record(self.began.elapsed().as_micros() as f64);
            return Poll::Ready(outcome);
        }
        let waiter = Waiter { lsn: self.lsn, waker: context.waker().clone() };
        self.shipper.waiters.lock().queue.push(Reverse(waiter));
        // It may have become durable before the waiter was in the queue.
        match self.shipper.outcome(self.lsn) {
            Some(outcome) => Poll::Ready(outcome),
            None => Poll::Pending,
        }
    }
}

/// The log to which commit groups are appended.
#[derive(Clone)]
pub(crate) struct Destination {
    pub(crate) log: Arc<dyn LogClient>,
    pub(crate) branch: BranchId,
    pub(crate) epoch: Epoch,
}

/// A guard that stops this compute's writes when the log shipping task ends for any reason. Commits would otherwise
/// wait forever for an acknowledgement.
struct Driving<'a>(&'a Shipper);

impl Drop for Driving<'_> {
    fn drop(&mut self) {
        // A reason that was given before stays.
        self.0.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, CANNOT_WRITE));
    }
}

/// The interface through which the log shipper asks the commit sequencer for more commits to send.
pub(crate) trait GroupSource {
    /// Makes a group of the commits that have gathered, if the log can take one. It is called when the log has room again.
    fn ship_more(&self);
}

/// Sends groups until the sequencer is gone or the log refuses for good.
pub(crate) async fn drive(
    shipper: Arc<Shipper>,
    mut groups: mpsc::Receiver<Group>,
    to: Destination,
    cache: Arc<PageCache>,
    sequencer: Weak<impl GroupSource>,
) {
    let _driving = Driving(&shipper);
    let mut under_way = InFlight::new();
    let mut answers = Answers::default();
    let mut seen = VecDeque::new();
    let mut last_seen = Lsn::ZERO;
    let mut looks = tokio::time::interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let patience = tokio::time::sleep(group_commit::LONGEST);
    tokio::pin!(patience);
    loop {
        tokio::select! {
            biased;
            (end_lsn, versions_made, took, outcome) = under_way.next() => match outcome {
                Ok(()) => {
                    shipper.note_append(took);
                    if let Some(is_near) = answers.judge(took) {
                        shipper.log_is_near.store(is_near, Ordering::Relaxed);
                    }
                    if shipper.log_is_near.load(Ordering::Relaxed) {
                        shipper.group_commit.answered();
                    }
                    shipper.durable(end_lsn, versions_made, &cache);
                    let Some(sequencer) = sequencer.upgrade() else { continue };
                    sequencer.ship_more();
                    if shipper.group_commit.is_open() {
                        patience.as_mut().reset(Instant::now() + group_commit::LONGEST);
                    }
                }
                // Appends repeat transient errors themselves. This error is final, and usually means a failover.
                Err(error) => return shipper.fail(ended(&error)),
            },
            group = groups.recv() => match group {
                Some(group) => {
                    let append = append(&shipper, &to, group);
                    under_way.push(append);
                }
                None => return,
            },
            // The commits for which group commit has waited have not come.
            () = &mut patience, if shipper.group_commit.is_open() => {
                shipper.group_commit.give_up(shipper.positions.applied() == shipper.positions.shipped());
                let Some(sequencer) = sequencer.upgrade() else { continue };
                sequencer.ship_more();
            }
            _ = looks.tick() => {
                shipper.group_commit.writers().next_period();
                shipper.overdue.store(last_seen.0, Ordering::Relaxed);
                last_seen = shipper.positions.applied();
                shipper.give_up_when_due(&mut seen, shipper.under_way.load(Ordering::Acquire) == 0);
            }
        }
    }
}

impl Shipper {
    /// Reports an unknown outcome to the commits that have waited too long, including those queued behind the groups in
    /// flight. `seen` holds the applied LSN and time of each earlier check, at most over the longest timeout.
    fn give_up_when_due(&self, seen: &mut VecDeque<(Instant, Lsn)>, is_idle: bool) {
        if is_idle {
            seen.clear();
            return;
        }
        let full = self.log_is_full.load(Ordering::Relaxed);
        let patience = if full { UNKNOWN_WHILE_FULL_AFTER } else { UNKNOWN_AFTER };
        seen.push_back((Instant::now(), self.positions.applied()));
        let mut due = None;
        while let Some((_, applied)) = seen.pop_front_if(|(since, _)| since.elapsed() > patience) {
            due = Some(applied);
        }
        let Some(due) = due.filter(|due| *due > self.positions.durable()) else { return };
        if self.given_up.fetch_max(due.0, Ordering::AcqRel) < due.0 {
            tracing::error!(until = %due, full, "cannot confirm commits; reporting an unknown outcome to their \
                clients");
            self.wake(due);
        }
    }
}

/// The error for commits after the log has permanently refused writes.
fn ended(error: &LogError) -> SqlError {
    let text = if let LogError::Fenced { .. } = error {
        tracing::info!(%error, "{EPOCH_ENDED}");
        FENCED
    } else {
        tracing::error!(%error, "the log service refuses WAL from this compute node; writes stop");
        CANNOT_WRITE
    };
    SqlError::new(SqlState::ADMIN_SHUTDOWN, text)
}

/// An estimate of whether the log has low latency, renewed after every [`ANSWERS_JUDGED`] responses.
#[derive(Default)]
struct Answers {
    count: u32,
    quickest: Option<Duration>,
}

impl Answers {
    /// Records the latency of a response. Once there are enough samples, returns whether the log has low latency.
    fn judge(&mut self, took: Duration) -> Option<bool> {
        let quickest = self.quickest.map_or(took, |quickest| quickest.min(took));
        self.count += 1;
        self.quickest = Some(quickest);
        (self.count == ANSWERS_JUDGED).then(|| {
            *self = Answers::default();
            quickest <= NEAR_LOG
        })
    }
}

/// The result of a group's append: its end LSN, the cache's count of page versions, and its duration.
type Appended = (Lsn, u64, Duration, std::result::Result<(), LogError>);

/// Appends a group, in as many pieces as the log's limit makes necessary.
async fn append(shipper: &Shipper, to: &Destination, group: Group) -> Appended {
    assert_eq!(group.start_lsn.advance(group.bytes.len() as u64), group.end_lsn, "an LSN is an offset in the log");
    let began = Instant::now();
    let mut outcome = Ok(());
    for (from, until) in pieces(&group) {
        let start_lsn = group.start_lsn.advance(from as u64);
        outcome = append_piece(shipper, to, start_lsn, group.bytes.slice(from..until)).await;
        if outcome.is_err() {
            break;
        }
    }
    (group.end_lsn, group.versions_made, began.elapsed(), outcome)
}

fn pieces(group: &Group) -> Vec<(usize, usize)> {
    let mut pieces = Vec::new();
    let mut from = 0;
    let mut until = 0;
    for end in group.cuts.iter().copied().skip(1).chain([group.bytes.len()]) {
        if end - from > APPEND_LIMIT_BYTES && until > from {
            // Only large commits and bulk loads make groups that exceed one append.
            pieces.push((from, until));
            from = until;
        }
        until = end;
    }
    pieces.push((from, until));
    pieces
}

async fn append_piece(
    shipper: &Shipper,
    to: &Destination,
    start_lsn: Lsn,
    bytes: Bytes,
) -> std::result::Result<(), LogError> {
    let end_lsn = start_lsn.advance(bytes.len() as u64);
    let mut pause = FIRST_RETRY;
    loop {
        match to.log.append(to.branch, to.epoch, start_lsn, bytes.clone()).await {
            Ok(_) => break,
            // An earlier attempt has succeeded, and its answer was lost. The log checks the epoch before the position,
            // so no other compute can have written these bytes.
            Err(LogError::Gap { end_lsn: end, .. }) if end >= end_lsn => break,
            // This group has overtaken an earlier group, which is being sent again.
            Err(LogError::Gap { end_lsn: end, .. }) if end <= start_lsn => {}
            // The log is electing a leader, or the connection has broken. The outcome of the attempt is unknown.
            Err(LogError::Unavailable { reason }) => {
                tracing::warn!(%start_lsn, reason, "the log service did not acknowledge a WAL write; retrying");
            }
            // The disks of the log are full. The group is applied and cannot be withdrawn, so it waits for space.
            Err(LogError::NoSpace { reason }) => {
                if !shipper.log_is_full.swap(true, Ordering::Relaxed) {
                    tracing::error!(reason, "WAL storage is full; commits are refused until space is available");
                }
            }
            Err(error) => return Err(error),
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(LAST_RETRY);
    }
    shipper.log_is_full.store(false, Ordering::Relaxed);
    Ok(())
}

/// A guard that ends this compute's writing if a panic begins while the guard lives.
///
/// A panic usually closes only one connection. On the commit path it can leave a batch in the buffer that its client believes to be
/// rolled back, and the next commit would send that batch to the log.
pub(crate) struct StopOnPanic<'a> {
    shipper: &'a Shipper,
    /// Whether the thread was unwinding already, as it is during the rollback after an unrelated panic.
    was_panicking: bool,
}

impl<'a> StopOnPanic<'a> {
    #[inline]
    pub(crate) fn new(shipper: &'a Shipper) -> Self {
        Self { shipper, was_panicking: std::thread::panicking() }
    }
}

impl Drop for StopOnPanic<'_> {
    #[inline]
    fn drop(&mut self) {
        if std::thread::panicking() && !self.was_panicking {
            tracing::error!("an invariant of the commit path is broken; this compute node stops writing");
            self.shipper.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, CANNOT_WRITE));
        }
    }
}
