//! [`Journal`]: the part of an attachment that its session needs during a commit, in order to write the receipt.

use alluvium_base::store;
use alluvium_protocol::gateway::{Report, Unnamed};
use alluvium_session::{CommitKind, ReceiptWriter, Repetition, StateChanges};
use parking_lot::Mutex;

use super::receipt::{Answer, COMMIT_TAG, Outcome, Receipt};
use super::seal::Sealer;

/// The commit that would be the last work of the present message. Any other commit gets a partial receipt, so a path that does
/// not announce its commit can cause 08007, but never a repeated effect.
#[derive(Default)]
pub(crate) enum LastCommit {
    #[default]
    Unknown,
    /// The running statement, if it is COMMIT.
    Statement,
    /// The commit of the implicit transaction, with the command tag that is still to be sent.
    Group(Option<String>),
}

/// The facts about the message that is being processed.
#[derive(Default)]
pub(crate) struct Message {
    pub number: u64,
    pub last_commit: LastCommit,
    /// Whether ReadyForQuery follows `last_commit`.
    pub ends_request: bool,
    pub unnamed: Option<Unnamed>,
    /// The reason for a pin that outlasts `last_commit`, and that only the connection knows.
    pub pin: Option<&'static str>,
    /// Whether a commit has happened whose receipt has the answer.
    pub is_answered_in_log: bool,
    /// Whether a commit has happened whose receipt is partial.
    pub has_partial_commit: bool,
}

/// The mutable part of a [`Journal`].
pub(crate) struct Notes {
    pub sealer: Sealer,
    /// The pin that has been reported last.
    pub pin: Option<&'static str>,
    pub message: Message,
    /// The LSN of the attachment's last commit, or zero.
    pub commit_lsn: u64,
    /// The number of the message that has caused that commit.
    pub commit_message: u64,
    /// The number of the last message that a lost replica may have run already.
    pub doubtful_messages: u64,
    /// The offset after the output in the receipt of the running commit, if that receipt has an answer.
    composed_end: Option<u64>,
    /// The offset after the output in the last receipt that has been committed.
    secured: u64,
}

/// A function that returns the output after an offset that is not acknowledged, with its own offset. It returns `None` while it
/// cannot see all output.
pub(crate) type OutputSource = Box<dyn Fn(u64) -> Option<(u64, Vec<u8>)> + Send + Sync>;

/// The writer of an attachment's receipts.
pub(crate) struct Journal {
    attachment: u64,
    output: OutputSource,
    pub notes: Mutex<Notes>,
}

impl Journal {
    pub fn new(attachment: u64, sealer: Sealer, output: OutputSource) -> Journal {
        let message = Message::default();
        let notes = Notes {
            sealer,
            pin: None,
            message,
            commit_lsn: 0,
            commit_message: 0,
            doubtful_messages: 0,
            composed_end: None,
            secured: 0,
        };
        Journal { attachment, output, notes: Mutex::new(notes) }
    }
}

impl ReceiptWriter for Journal {
    fn compose(&self, kind: CommitKind, changes: StateChanges) -> store::Receipt {
        let notes = &mut *self.notes.lock();
        let message = &notes.message;
        let ending = match (kind, &message.last_commit) {
            (CommitKind::Statement { chain }, LastCommit::Statement) => Some((Some(COMMIT_TAG), chain)),
            (CommitKind::Group, LastCommit::Group(tag)) => Some((tag.as_deref(), false)),
            // The message may go on after this commit, so the rest of its answer is unknown.
            _ => None,
        };
        let output = ending.and_then(|_| (self.output)(notes.secured));
        notes.composed_end = output.as_ref().map(|(offset, bytes)| offset + bytes.len() as u64);
        let mut reports = Vec::new();
        let outcome = match ending.zip(output.as_ref()) {
            None => Outcome::Partial,
            Some(((tag, is_chained), (offset, output))) => {
                notes.sealer.predict(&changes.entries, &mut reports);
                let pin = changes.pin.or(message.pin);
                if pin != notes.pin {
                    Report::Pin(pin).encode(&mut reports);
                }
                Outcome::Answered(Answer {
                    offset: *offset,
                    output,
                    tag,
                    reports: &reports,
                    ends_request: message.ends_request,
                    is_chained,
                    unnamed: message.unnamed,
                })
            }
        };
        store::Receipt { attachment: self.attachment, bytes: Receipt { message: message.number, outcome }.encode() }
    }

    fn committed(&self, lsn: u64) {
        let notes = &mut *self.notes.lock();
        // A successor reads the receipts in the order of the log, and takes the last one for the newest message.
        assert!(notes.message.number >= notes.commit_message, "message {} commits too late", notes.message.number);
        // A transaction whose writes cancel each other logs nothing, and reports the LSN of a commit that it has seen.
        notes.commit_lsn = notes.commit_lsn.max(lsn);
        notes.commit_message = notes.message.number;
        match notes.composed_end.take() {
            Some(end) => {
                // The log now has this output, so later receipts leave it out.
                notes.secured = end;
                notes.message.is_answered_in_log = true;
            }
            None => notes.message.has_partial_commit = true,
        }
    }

    fn repetition(&self) -> Repetition {
        let notes = self.notes.lock();
        if (1..=notes.doubtful_messages).contains(&notes.message.number) {
            // A lost replica may have run the message, and a replica's work leaves no receipt.
            Repetition::InDoubt
        } else if notes.message.has_partial_commit {
            // A part of the message has committed, and would commit again.
            Repetition::Forbidden { lsn: notes.commit_lsn }
        } else {
            Repetition::Possible
        }
    }
}
