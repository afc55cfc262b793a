//! [`Stream`]: feeds a replication stream to an applier, chooses the ends of local transactions, and reports to the source.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_decoding::protocol::{Message, SenderFrame};
use alluvium_protocol::client::copy_data;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::subscription_status::SubscriptionError;

use crate::Applier;
use crate::heartbeat::Heartbeat;
use crate::now;

/// The time after which a local transaction takes no further source transaction. It also stops after `GROUP_BYTES`, or
/// at a gap of `GROUP_GAP` in the stream.
const GROUP_TIME: Duration = Duration::from_millis(50);
const GROUP_BYTES: usize = 4 << 20;
const GROUP_GAP: Duration = Duration::from_millis(2);
/// The maximum wait between checks for an interrupt and for `alluvium_hold`.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two commits that only advance the origin. Without them, idle tables would make the source keep all its log.
const IDLE_COMMIT_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between checks of whether the source is silent. Each check sends a status update.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// The number of status intervals without a byte from the source after which the connection is abandoned.
const MAX_SILENT_INTERVALS: u32 = 30;

/// The source transactions of the open local transaction.
struct Group {
    begun: Instant,
    bytes: usize,
}

impl Group {
    fn is_full(&self, now: Instant) -> bool {
        self.bytes >= GROUP_BYTES || now - self.begun >= GROUP_TIME
    }
}

/// Detection of a dead link. It counts intervals instead of time, so that a long local wait is not taken for silence.
#[derive(Default)]
struct Silence {
    received_bytes: u64,
    intervals: u32,
}

impl Silence {
    /// Ends an interval, and returns whether it was silent.
    fn observe(&mut self, received_bytes: u64) -> Result<bool> {
        let is_silent = std::mem::replace(&mut self.received_bytes, received_bytes) == received_bytes;
        self.intervals = if is_silent { self.intervals + 1 } else { 0 };
        if self.intervals > MAX_SILENT_INTERVALS {
            return Err(SqlError::new(SqlState::CONNECTION_FAILURE, "the publisher has stopped responding"));
        }
        Ok(is_silent)
    }
}

/// Feeds a replication stream to an applier, decides when local transactions commit, and reports progress to the
/// source.
pub(crate) struct Stream<'a> {
    heartbeat: Heartbeat,
    applier: &'a mut Applier,
    /// Source transactions up to this commit are not grouped.
    singly_through: Lsn,
    group: Option<Group>,
    silence: Silence,
    committed_at: Instant,
    reported_at: Instant,
}

impl<'a> Stream<'a> {
    pub fn new(heartbeat: Heartbeat, applier: &'a mut Applier, singly_through: Lsn) -> Self {
        let silence = Silence::default();
        Self { heartbeat, applier, singly_through, group: None, silence, committed_at: now(), reported_at: now() }
    }

    /// Runs until an error or an interrupt.
    pub fn run(mut self, interrupt: &Interrupt) -> Result<Infallible, SubscriptionError> {
        loop {
            let frame =
                self.heartbeat.client().poll_stream(if self.group.is_some() { GROUP_GAP } else { POLL_INTERVAL })?;
            match frame.as_deref().map(SenderFrame::decode).transpose()? {
                Some(SenderFrame::Data { time_us, payload, .. }) => self.apply(payload, time_us, interrupt)?,
                Some(SenderFrame::Keepalive { end, time_us, reply_requested }) => {
                    self.applier.advance(end, time_us);
                    // A source that shuts down waits until its last position has been confirmed.
                    if reply_requested {
                        self.commit_and_report()?;
                    }
                }
                None => {}
            }
            if !self.applier.is_in_transaction() {
                self.between_transactions(frame.is_none())?;
            }
            if now() - self.reported_at >= STATUS_INTERVAL {
                let is_silent = self.silence.observe(self.heartbeat.client().received_bytes())?;
                self.report(is_silent)?;
            }
        }
    }

    fn apply(&mut self, payload: &[u8], sent_us: i64, interrupt: &Interrupt) -> Result<(), SubscriptionError> {
        let message = Message::decode(payload)?;
        if let Message::Begin { commit_lsn, time_us, .. } = message {
            while !self.applier.admit(commit_lsn, time_us)? {
                self.commit_and_report()?;
                std::thread::park_timeout(POLL_INTERVAL);
                interrupt.check()?;
            }
            self.group.get_or_insert_with(|| Group { begun: now(), bytes: 0 });
        }
        if let Some(wanted) = self.applier.changes_to_read_ahead(&message) {
            let arrived = self.heartbeat.client().peek_stream()?;
            let later = copy_data(&arrived).filter_map(|frame| match SenderFrame::decode(frame) {
                Ok(SenderFrame::Data { payload, .. }) => Some(payload),
                _ => None,
            });
            let coming = std::iter::once(payload).chain(later).map_while(|payload| Message::decode(payload).ok());
            self.applier.read_ahead(wanted, coming)?;
        }
        self.applier.apply(&message)?;
        if let Some(group) = &mut self.group {
            group.bytes += payload.len();
        }
        if let Message::Commit { commit_lsn, end_lsn, .. } = message {
            self.applier.advance(end_lsn, sent_us);
            if commit_lsn <= self.singly_through {
                self.commit_and_report()?;
            }
        }
        Ok(())
    }

    fn between_transactions(&mut self, is_idle: bool) -> Result<()> {
        if let Some(group) = &self.group {
            return if is_idle || group.is_full(now()) { self.commit_and_report() } else { Ok(()) };
        }
        self.applier.note_idle();
        let pending = self.applier.pending_lsn();
        let is_due = pending > self.applier.durable_lsn() && now() - self.committed_at >= IDLE_COMMIT_INTERVAL;
        match self.applier.awaited_lsn() {
            _ if is_due => self.commit_and_report(),
            Some(awaited) if awaited <= pending => self.commit_and_report(),
            // The answer has the source's position. The time of the last regular update stays, for the detection of silence.
            Some(_) if is_idle => self.send_status(true),
            _ => Ok(()),
        }
    }

    /// Commits, unless there is nothing to commit or a source transaction is open.
    fn commit_and_report(&mut self) -> Result<()> {
        if !self.applier.is_in_transaction() && self.applier.pending_lsn() > self.applier.durable_lsn() {
            self.applier.commit()?;
            self.group = None;
            self.committed_at = now();
        }
        self.report(false)
    }

    fn report(&mut self, reply_requested: bool) -> Result<()> {
        self.reported_at = now();
        self.send_status(reply_requested)
    }

    fn send_status(&mut self, reply_requested: bool) -> Result<()> {
        self.heartbeat.report(self.applier.durable_lsn(), reply_requested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_bounded_by_time_and_size() {
        let begun = now();
        let small = Group { begun, bytes: GROUP_BYTES - 1 };
        assert!(!small.is_full(begun) && small.is_full(begun + GROUP_TIME));
        assert!(Group { begun, bytes: GROUP_BYTES }.is_full(begun));
    }

    #[test]
    fn only_unbroken_silence_ends_the_connection() {
        let mut silence = Silence::default();
        for received_bytes in [1, 2] {
            assert_eq!(silence.observe(received_bytes), Ok(false));
            assert!((0..MAX_SILENT_INTERVALS).all(|_| silence.observe(received_bytes) == Ok(true)));
        }
        assert_eq!(silence.observe(2).unwrap_err().code(), "08006");
    }
}
