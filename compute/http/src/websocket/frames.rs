//! The frames of a WebSocket, as a stream of bytes.
//!
//! Only the headers of frames are left to tungstenite, whose own reader collects each message in memory. The driver sends its password
//! and its first query in one message. A limit on the size of a message would therefore either refuse a large first query, or let
//! clients without a password fill the memory. Here a payload is passed on as it arrives, and needs no limit.

use std::io::Cursor;

use bytes::{Buf, BufMut, BytesMut};
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

/// The maximum size of the payload of a control frame (RFC 6455, section 5.5).
const CONTROL_BYTES: u64 = 125;

/// An event in the input from a client.
#[derive(Debug, PartialEq, Eq)]
pub enum Received {
    /// A part of a binary message.
    Data(BytesMut),
    /// A ping, with the payload that the pong must repeat.
    Ping(BytesMut),
    /// The end of the input, with the code for the server's Close frame. The client has either closed or broken the protocol.
    End(CloseCode),
}

/// The decoder of the frames that one client sends.
#[derive(Default)]
pub struct FrameDecoder {
    /// The part of the current data frame's payload that has not been returned.
    missing_bytes: u64,
    /// The mask of the current frame, rotated so that it begins at the next byte.
    mask: [u8; 4],
    /// Whether the next data frame must continue a message.
    is_in_message: bool,
}

impl FrameDecoder {
    /// Takes the next event from `input`. Returns `None` if it needs more input. What it then leaves is shorter than a control frame.
    pub fn decode(&mut self, input: &mut BytesMut) -> Option<Received> {
        let broken = Some(Received::End(CloseCode::Protocol));
        while self.missing_bytes == 0 {
            let mut cursor = Cursor::new(&input[..]);
            let Ok(parsed) = FrameHeader::parse(&mut cursor) else { return broken };
            let (header, payload_bytes) = parsed?;
            let header_bytes = cursor.position() as usize;
            // A client must mask its frames, and no extension has been agreed on.
            let Some(mask) = header.mask.filter(|_| !(header.rsv1 || header.rsv2 || header.rsv3)) else {
                return broken;
            };
            self.mask = mask;
            match (header.opcode, self.is_in_message) {
                (OpCode::Data(Data::Binary), false) | (OpCode::Data(Data::Continue), true) => {
                    input.advance(header_bytes);
                    self.is_in_message = !header.is_final;
                    self.missing_bytes = payload_bytes;
                }
                (OpCode::Data(Data::Text), false) => return Some(Received::End(CloseCode::Unsupported)),
                (OpCode::Control(control), _) if header.is_final && payload_bytes <= CONTROL_BYTES => {
                    if input.len() < header_bytes + payload_bytes as usize {
                        return None;
                    }
                    input.advance(header_bytes);
                    let payload = self.unmask(input.split_to(payload_bytes as usize));
                    match control {
                        Control::Ping => return Some(Received::Ping(payload)),
                        Control::Pong => {}
                        Control::Close => return Some(Received::End(CloseCode::Normal)),
                        Control::Reserved(_) => return broken,
                    }
                }
                _ => return broken,
            }
        }
        let arrived_bytes = self.missing_bytes.min(input.len() as u64);
        self.missing_bytes -= arrived_bytes;
        (arrived_bytes > 0).then(|| Received::Data(self.unmask(input.split_to(arrived_bytes as usize))))
    }

    fn unmask(&mut self, mut payload: BytesMut) -> BytesMut {
        let (words, rest) = payload.as_chunks_mut::<4>();
        let mask = u32::from_ne_bytes(self.mask);
        for word in words {
            *word = (u32::from_ne_bytes(*word) ^ mask).to_ne_bytes();
        }
        rest.iter_mut().zip(self.mask).for_each(|(byte, mask)| *byte ^= mask);
        self.mask.rotate_left(rest.len());
        payload
    }
}

/// Appends a whole message of the server.
pub(crate) fn encode(opcode: OpCode, payload: &[u8], output: &mut BytesMut) {
    let header = FrameHeader { opcode, ..FrameHeader::default() };
    header.format(payload.len() as u64, &mut output.writer()).expect("a write to memory succeeds");
    output.extend_from_slice(payload);
}
