//! The content of receipts, and the output that a successor reconstructs from them.
//!
//! ```text
//! flags · message [· offset] [· output] [· tag] [· reports] [· unnamed statement]
//! ```
//!
//! The flags say which fields are present. The receipt of a plain COMMIT has only the first three.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::MAX_RECEIPT_BYTES;
use alluvium_protocol::gateway::codec::{Reader, Writer};
use alluvium_protocol::gateway::{Block, Checkpoint, Phase, Report, Resolve, Unnamed};
use alluvium_session::TransactionStatus;

use crate::backend;

/// The maximum amount of output in one receipt.
pub(crate) const MAX_ANSWER_BYTES: usize = 16 << 10;
/// The command tag of COMMIT, which a flag stands for.
pub(crate) const COMMIT_TAG: &str = "COMMIT";
/// BindComplete and NoData, which precede the commit of a prepared COMMIT. A flag stands for them too.
pub(super) const USUAL_OUTPUT: &[u8] = b"2\0\0\0\x04n\0\0\0\x04";

const _: () = assert!(MAX_ANSWER_BYTES < MAX_RECEIPT_BYTES);

const HAS_ANSWER: u16 = 1;
const ENDS_REQUEST: u16 = 1 << 1;
const HAS_COMMIT_TAG: u16 = 1 << 2;
const HAS_OTHER_TAG: u16 = 1 << 3;
const HAS_OUTPUT: u16 = 1 << 4;
const HAS_REPORTS: u16 = 1 << 5;
const HAS_UNNAMED: u16 = 1 << 6;
const IS_CHAINED: u16 = 1 << 7;
const IS_TOO_LARGE: u16 = 1 << 8;
const HAS_USUAL_OUTPUT: u16 = 1 << 9;

/// The record of one commit.
pub(crate) struct Receipt<'a> {
    /// The number of the client's message that has caused the commit.
    pub message: u64,
    pub outcome: Outcome<'a>,
}

/// The knowledge that a receipt has of its message's answer.
pub(crate) enum Outcome<'a> {
    /// The message had more work after the commit.
    Partial,
    /// The changes of the session's state did not fit.
    TooLarge,
    /// The commit was the last work of the message.
    Answered(Answer<'a>),
}

/// The output before a commit, and a description of the output that follows it up to the next checkpoint.
#[derive(Default)]
pub(crate) struct Answer<'a> {
    /// The offset of `output` in the attachment's output.
    pub offset: u64,
    pub output: &'a [u8],
    /// The tag of the CommandComplete message that follows the commit.
    pub tag: Option<&'a str>,
    /// The encoded reports of the state that the commit leaves.
    pub reports: &'a [u8],
    /// Whether ReadyForQuery follows.
    pub ends_request: bool,
    /// Whether the commit opens another transaction block.
    pub is_chained: bool,
    pub unnamed: Option<Unnamed>,
}

impl<'a> Receipt<'a> {
    /// Encodes the receipt in at most [`MAX_RECEIPT_BYTES`].
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32);
        let mut out = Writer(&mut bytes);
        out.number(match &self.outcome {
            Outcome::Partial => 0,
            Outcome::TooLarge => IS_TOO_LARGE,
            Outcome::Answered(answer) => answer.flags(),
        });
        out.number(self.message);
        if let Outcome::Answered(answer) = &self.outcome {
            answer.write(&mut out);
        }
        // The commit must not fail for the size of its receipt. A successor then answers 08007.
        if bytes.len() > MAX_RECEIPT_BYTES {
            return Receipt { message: self.message, outcome: Outcome::TooLarge }.encode();
        }
        bytes
    }

    fn decode(bytes: &'a [u8]) -> Option<Receipt<'a>> {
        let fields = &mut Reader(bytes);
        let flags: u16 = fields.number()?;
        let message = fields.number()?;
        let has = |flag: u16| flags & flag != 0;
        if !has(HAS_ANSWER) {
            let outcome = if has(IS_TOO_LARGE) { Outcome::TooLarge } else { Outcome::Partial };
            return Some(Receipt { message, outcome });
        }
        let implied_output = if has(HAS_USUAL_OUTPUT) { USUAL_OUTPUT } else { &[] };
        let answer = Answer {
            offset: fields.number()?,
            output: if has(HAS_OUTPUT) { fields.bytes()? } else { implied_output },
            tag: if has(HAS_OTHER_TAG) { Some(fields.text()?) } else { has(HAS_COMMIT_TAG).then_some(COMMIT_TAG) },
            reports: if has(HAS_REPORTS) { fields.bytes()? } else { &[] },
            ends_request: has(ENDS_REQUEST),
            is_chained: has(IS_CHAINED),
            unnamed: if has(HAS_UNNAMED) { Some(Unnamed::read(fields)?) } else { None },
        };
        Some(Receipt { message, outcome: Outcome::Answered(answer) })
    }
}

impl Answer<'_> {
    fn other_tag(&self) -> Option<&str> {
        self.tag.filter(|tag| *tag != COMMIT_TAG)
    }

    fn has_other_output(&self) -> bool {
        !self.output.is_empty() && self.output != USUAL_OUTPUT
    }

    fn flags(&self) -> u16 {
        let flags = [
            (ENDS_REQUEST, self.ends_request),
            (HAS_COMMIT_TAG, self.tag == Some(COMMIT_TAG)),
            (HAS_OTHER_TAG, self.other_tag().is_some()),
            (HAS_OUTPUT, self.has_other_output()),
            (HAS_USUAL_OUTPUT, self.output == USUAL_OUTPUT),
            (HAS_REPORTS, !self.reports.is_empty()),
            (HAS_UNNAMED, self.unnamed.is_some()),
            (IS_CHAINED, self.is_chained),
        ];
        flags.into_iter().filter(|(_, is_set)| *is_set).fold(HAS_ANSWER, |all, (flag, _)| all | flag)
    }

    fn write(&self, out: &mut Writer<'_>) {
        out.number(self.offset);
        if self.has_other_output() {
            out.bytes(self.output);
        }
        if let Some(tag) = self.other_tag() {
            out.bytes(tag);
        }
        if !self.reports.is_empty() {
            out.bytes(self.reports);
        }
        if let Some(unnamed) = self.unnamed {
            Unnamed::write(out, unnamed);
        }
    }

    /// Appends the output that would have followed the commit.
    fn finish(&self, messages: u64, position: u64, out: &mut Vec<u8>) {
        if let Some(tag) = self.tag {
            backend::command_complete(out, tag);
        }
        if self.ends_request {
            let status = if self.is_chained { TransactionStatus::InTransaction } else { TransactionStatus::Idle };
            backend::ready_for_query(out, status);
        }
        out.extend_from_slice(self.reports);
        let phase = Phase { block: if self.is_chained { Block::Open } else { Block::None }, ..Phase::default() };
        Report::Checkpoint(Checkpoint { messages, phase, position, unnamed: self.unnamed, ..Checkpoint::default() })
            .encode(out);
    }
}

/// The error that ends a session whose last request cannot be answered.
pub(crate) fn in_doubt(detail: &str) -> SqlError {
    let message = "the compute node was lost, and the last request cannot be answered";
    SqlError::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message).with_detail(detail)
}

/// Returns the output of a lost attachment that the gateway lacks, up to a checkpoint after its last commit. `receipts` are those
/// after the position of the gateway's checkpoint, in the order of the log.
///
/// Fails with 08007 if a commit has happened whose answer is unknown, and with 57P01 if an acknowledged commit has been lost.
pub(crate) fn missing_output(resolve: &Resolve, receipts: &[Vec<u8>]) -> Result<Vec<u8>> {
    let decoded: Option<Vec<_>> = receipts.iter().map(|bytes| Receipt::decode(bytes)).collect();
    let mut receipts = decoded.ok_or_else(|| SqlError::internal("a receipt in the log cannot be decoded"))?;
    let checkpoint = resolve.checkpoint;
    // The client has been told of an asynchronous commit, and the log lacks its receipt.
    if checkpoint.unconfirmed.is_some_and(|message| receipts.iter().all(|receipt| receipt.message < message)) {
        let message = "terminating connection because its asynchronous commit was lost";
        return Err(SqlError::new(SqlState::ADMIN_SHUTDOWN, message));
    }
    // The gateway has the answers of the messages up to its checkpoint.
    receipts.retain(|receipt| receipt.message > checkpoint.messages);
    let too_large = || in_doubt("The request has committed, but its answer was larger than a receipt.");
    // Nothing after the checkpoint has committed, so the gateway can send those messages again.
    let Some(last) = receipts.last() else { return Ok(Vec::new()) };
    let last_answer = match &last.outcome {
        Outcome::Partial => {
            return Err(in_doubt(
                "The request can commit several times or has an effect outside its transaction, and has run in part.",
            ));
        }
        Outcome::TooLarge => return Err(too_large()),
        Outcome::Answered(answer) => answer,
    };
    let mut out = Vec::new();
    for receipt in &receipts {
        let Outcome::Answered(answer) = &receipt.outcome else { continue };
        let reached = resolve.released.saturating_add(out.len() as u64);
        // There is a gap if the receipt has left out the beginning of its output, and the gateway has not received that either.
        let known_bytes = reached.checked_sub(answer.offset).ok_or_else(too_large)?;
        out.extend_from_slice(answer.output.get(known_bytes as usize..).unwrap_or_default());
    }
    last_answer.finish(last.message, checkpoint.position, &mut out);
    Ok(out)
}
