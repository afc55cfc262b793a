//! The consumer of a replication slot. It must receive every commit whole and in order, from whichever node serves it.

use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_decoding::protocol::{ReceiverFrame, SenderFrame, StatusUpdate};
use alluvium_directory::record::MAIN_NAME;
use alluvium_storage::Lsn;

use super::Run;
use super::ledger::Account;
use super::network::{Session, check_error};
use crate::world::MAIN;

/// The longest wait for a message, after which the consumer reports its position.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// Streams until the seed ends.
pub fn consume(run: &Run) {
    let uses_replicas = run.percent(30);
    let mut consumer = Consumer { run, position: Lsn::ZERO };
    loop {
        run.sleep(run.between(50, 400));
        let mut ports = run.ports(MAIN_NAME);
        ports.retain(|port| uses_replicas || port.epoch.is_some());
        let Some(port) = run.sim.random(|random| random.one_of(&ports)) else { continue };
        let branch = port.branch;
        let session = Session::open(run, port, &[("replication", "database")]);
        let Err(error) = session.and_then(|session| consumer.stream(session));
        tracing::info!(now = run.sim.now(), code = error.code(), %error, "the consumer's stream has ended");
        match error.code() {
            // The sender of an earlier connection still holds the slot.
            "55006" => {}
            // A restore has lost the slot.
            "55000" if branch != MAIN => {}
            _ => check_error("the stream of the slot", &error),
        }
    }
}

struct Consumer<'a> {
    run: &'a Run,
    /// The end of the last transaction that has been received.
    position: Lsn,
}

/// Returns the value of an integer column in a line of the plugin `test_decoding`.
fn column(line: &str, name: &str) -> i64 {
    let value = line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix("[integer]:")?.parse().ok());
    value.unwrap_or_else(|| panic!("the change {line:?} has no column {name}"))
}

impl Consumer<'_> {
    fn stream(&mut self, mut session: Session) -> Result<std::convert::Infallible> {
        // Without a position, the stream begins where the slot has stored a confirmation.
        let mut streamed_to = if self.run.percent(50) { self.position } else { Lsn::ZERO };
        session.client.begin_stream(&format!("START_REPLICATION SLOT consumer LOGICAL {streamed_to}"))?;
        assert_eq!(session.port.branch, MAIN, "a restored branch serves a slot of its former state");
        self.run.events().replica_streams += u64::from(session.port.epoch.is_none());
        let confirms = self.run.percent(50);
        let mut changes = Vec::new();
        loop {
            let frame = session.client.poll_stream(STATUS_INTERVAL)?;
            let Some(SenderFrame::Data { end, payload, .. }) = frame.as_deref().map(SenderFrame::decode).transpose()?
            else {
                let confirms = confirms || self.must_confirm();
                Self::confirm(&mut session, if confirms { self.position } else { Lsn::ZERO })?;
                continue;
            };
            let line = String::from_utf8_lossy(payload).into_owned();
            if line.starts_with("COMMIT") {
                assert!(end > streamed_to, "the slot sends the commit at {end} after {streamed_to}");
                streamed_to = end;
                self.receive(&std::mem::take(&mut changes), end);
                // The commits of the job may leave no pause that is long enough for a periodic report.
                if self.must_confirm() {
                    Self::confirm(&mut session, self.position)?;
                }
            } else if line.starts_with("table public.transfer:") || line.starts_with("table public.account:") {
                changes.push(line);
            }
        }
    }

    fn must_confirm(&self) -> bool {
        self.run.ledger.lock().must_confirm
    }

    fn confirm(session: &mut Session, lsn: Lsn) -> Result<()> {
        let status = StatusUpdate { written: lsn, flushed: lsn, applied: lsn, time_us: 0, reply_requested: false };
        let mut frame = Vec::new();
        ReceiverFrame::Status(status).encode(&mut frame);
        session.client.write_copy(&frame)
    }

    /// Checks one transaction. Its accounts have the expected values only if no earlier transfer of theirs is missing.
    fn receive(&mut self, changes: &[String], end: Lsn) {
        let is_repeated = end <= self.position;
        self.position = self.position.max(end);
        // The commits of the job change neither table.
        let Some((insert, updates)) = changes.split_first() else { return };
        assert_eq!(updates.len(), 2, "the slot sends a part of a transaction: {changes:?}");
        let number = column(insert, "id") as usize;
        let mut ledger = self.run.ledger.lock();
        ledger.note_seen(MAIN, number);
        let is_new = ledger.streamed.insert(number);
        assert_ne!(is_new, is_repeated, "the slot has skipped or repeated transfer {number}, which ends at {end}");
        if is_repeated {
            ledger.events.streamed_again += 1;
            return;
        }
        ledger.last_streamed = Some(end);
        ledger.events.streamed += 1;
        let expected = ledger.accounts_after(&ledger.streamed);
        for update in updates {
            let account = Account { balance: column(update, "balance"), version: column(update, "version") };
            assert_eq!(account, expected[column(update, "id") as usize], "the slot has a gap before transfer {number}");
        }
    }
}
