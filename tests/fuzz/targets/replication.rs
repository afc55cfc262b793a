//! The decoders of the replication protocol.

use alluvium_decoding::command::Command;
use alluvium_decoding::protocol::{Message, ReceiverFrame, SenderFrame};

use super::{accepted, client_text, header_and_body};

/// A replication command, or a frame or message, which must encode to the same bytes again. The header tells which.
pub fn replication(input: &[u8]) -> bool {
    let Some((kind, body)) = header_and_body(input) else { return false };
    let mut encoded = Vec::new();
    let decoded = match kind {
        "message" => Message::decode(body).map(|message| message.encode(&mut encoded)),
        "sender" => SenderFrame::decode(body).map(|frame| frame.encode(&mut encoded)),
        "receiver" => ReceiverFrame::decode(body).map(|frame| frame.encode(&mut encoded)),
        _ => return client_text(body).and_then(|text| accepted(Command::parse(text))).flatten().is_some(),
    };
    let is_valid = accepted(decoded).is_some();
    assert!(!is_valid || encoded == body, "encoded as {}", encoded.escape_ascii());
    is_valid
}
