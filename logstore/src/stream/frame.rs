//! Frames: `length u32 LE · CRC-32 u32 LE over kind and payload · kind u8 · payload`. The length counts kind and payload.

use bytes::{Buf, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Longest payload: an append at its limit, or a snapshot, with room for its framing.
pub(super) const MAX_PAYLOAD_BYTES: usize = crate::grpc::MAX_MESSAGE_BYTES;
/// The maximum payload size before the sender has been identified.
pub(super) const MAX_HELLO_BYTES: usize = 16 << 10;
const HEADER_BYTES: usize = 8;
/// The minimum size of one read from the socket.
const READ_BYTES: usize = 64 << 10;
/// The size up to which payloads are copied out of the read buffer. The log keeps recent groups in memory, and a small
/// group would otherwise pin the whole buffer.
const COPIED_BYTES: usize = READ_BYTES / 2;
/// The most memory that is reserved for bytes which a frame has announced and which have not arrived.
const ANNOUNCED_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// `StreamHello`.
    Hello = 1,
    /// `StreamWelcome`.
    Welcome = 2,
    /// A message in raft-rs's own encoding.
    Raft = 3,
    /// `AppendRequest`.
    Append = 4,
    /// `AppendResponse`.
    Answer = 5,
    /// A request for a [`Kind::Pong`]. It has no payload.
    Ping = 6,
    /// The response to a ping. It has no payload.
    Pong = 7,
}

impl Kind {
    fn of(byte: u8) -> Option<Kind> {
        [Kind::Hello, Kind::Welcome, Kind::Raft, Kind::Append, Kind::Answer, Kind::Ping, Kind::Pong]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

fn invalid(reason: impl Into<String>) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, reason.into())
}

/// Appends a frame to `buffer`, and calls `write` to append its payload. Removes the frame again if the payload cannot
/// be written or is too long.
pub(super) fn put_frame(buffer: &mut Vec<u8>, kind: Kind, write: impl FnOnce(&mut Vec<u8>) -> bool) -> bool {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    buffer.push(kind as u8);
    let body = start + HEADER_BYTES;
    if !write(buffer) || buffer.len() - body > MAX_PAYLOAD_BYTES {
        buffer.truncate(start);
        return false;
    }
    let length = u32::try_from(buffer.len() - body).expect("the limit lies far below 4 GiB");
    let crc = crc32fast::hash(&buffer[body..]);
    buffer[start..start + 4].copy_from_slice(&length.to_le_bytes());
    buffer[start + 4..body].copy_from_slice(&crc.to_le_bytes());
    true
}

/// Appends a frame whose payload is an encoded message.
pub(super) fn put_message(buffer: &mut Vec<u8>, kind: Kind, message: &impl Message) -> bool {
    buffer.reserve(HEADER_BYTES + 1 + message.encoded_len());
    put_frame(buffer, kind, |buffer| message.encode(buffer).is_ok())
}

/// A message in a frame's payload.
pub(super) fn decode<M: Message + Default>(payload: Bytes) -> std::io::Result<M> {
    M::decode(payload).map_err(|error| invalid(format!("cannot decode a log service message: {error}")))
}

/// A reader that splits a byte stream into frames.
pub(super) struct FrameReader<R> {
    from: R,
    buffer: BytesMut,
    limit_bytes: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Takes payloads of up to `limit_bytes`.
    pub(super) fn new(from: R, limit_bytes: usize) -> FrameReader<R> {
        FrameReader { from, buffer: BytesMut::new(), limit_bytes }
    }

    pub(super) fn set_limit(&mut self, limit_bytes: usize) {
        self.limit_bytes = limit_bytes;
    }

    /// A frame that has arrived whole, without waiting.
    pub(super) fn buffered(&mut self) -> std::io::Result<Option<(Kind, Bytes)>> {
        if self.buffer.len() < HEADER_BYTES {
            return Ok(None);
        }
        let number = |at: usize| u32::from_le_bytes(self.buffer[at..at + 4].try_into().expect("four bytes"));
        let length = number(0) as usize;
        let crc = number(4);
        if length == 0 || length > self.limit_bytes + 1 {
            return Err(invalid(format!("invalid length of a log service message: {length} bytes")));
        }
        if self.buffer.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        let mut body = if length <= COPIED_BYTES {
            let body = Bytes::copy_from_slice(&self.buffer[HEADER_BYTES..HEADER_BYTES + length]);
            self.buffer.advance(HEADER_BYTES + length);
            body
        } else {
            self.buffer.split_to(HEADER_BYTES + length).freeze().split_off(HEADER_BYTES)
        };
        if crc32fast::hash(&body) != crc {
            return Err(invalid("the checksum of a log service message does not match"));
        }
        let kind = Kind::of(body.get_u8()).ok_or_else(|| invalid("unknown kind of log service message"))?;
        Ok(Some((kind, body)))
    }

    /// Returns the room that the next read should have. A long frame gets room for exactly its missing bytes, so that it is not
    /// copied into a larger buffer again and again while it arrives.
    fn wanted_room(&self) -> usize {
        let length = self.buffer.first_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize);
        let missing_bytes = (HEADER_BYTES + length).saturating_sub(self.buffer.len());
        if length > READ_BYTES && length <= self.limit_bytes + 1 && missing_bytes > 0 {
            missing_bytes.min(ANNOUNCED_BYTES)
        } else {
            READ_BYTES.min(self.limit_bytes + HEADER_BYTES + 1)
        }
    }

    /// Waits for more bytes. Returns false at the end of the stream. This method is cancel safe.
    pub(super) async fn fill(&mut self) -> std::io::Result<bool> {
        self.buffer.reserve(self.wanted_room());
        let count = self.from.read_buf(&mut self.buffer).await?;
        if count == 0 && !self.buffer.is_empty() {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        Ok(count > 0)
    }

    /// Returns the next frame, or `None` at the end of the stream. This method is cancel safe.
    pub(super) async fn next(&mut self) -> std::io::Result<Option<(Kind, Bytes)>> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(Some(frame));
            }
            if !self.fill().await? {
                return Ok(None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: Kind, payload: &[u8]) -> Vec<u8> {
        let mut buffer = b"before".to_vec();
        let put = put_frame(&mut buffer, kind, |buffer| {
            buffer.extend_from_slice(payload);
            true
        });
        assert!(put && buffer.starts_with(b"before"));
        buffer.split_off(6)
    }

    /// Reads bytes in chunks of `piece` bytes, and returns the frames and the final result.
    async fn read(bytes: &[u8], piece: usize, limit_bytes: usize) -> (Vec<(Kind, Bytes)>, Result<(), String>) {
        let (mut sender, receiver) = tokio::io::duplex(piece);
        let bytes = bytes.to_vec();
        let sending = tokio::spawn(async move {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut sender, &bytes).await;
        });
        let mut reader = FrameReader::new(receiver, limit_bytes);
        let mut frames = Vec::new();
        let ended = loop {
            match reader.next().await {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break Ok(()),
                Err(error) => break Err(error.to_string()),
            }
        };
        drop(reader);
        sending.await.expect("sent");
        (frames, ended)
    }

    #[tokio::test]
    async fn frames_come_back_however_they_are_cut() {
        let payloads: [&[u8]; 4] = [b"", b"x", &[7; 300], &[9; 70_000]];
        let kinds = [Kind::Ping, Kind::Append, Kind::Raft, Kind::Answer];
        let bytes: Vec<u8> = kinds.iter().zip(payloads).flat_map(|(kind, payload)| frame(*kind, payload)).collect();
        for piece in [1, 2, 7, 64, 4096, 1 << 20] {
            let (frames, ended) = read(&bytes, piece, 70_000).await;
            let expected: Vec<_> = kinds.iter().zip(payloads).map(|(kind, it)| (*kind, Bytes::from(it))).collect();
            assert!(frames == expected && ended.is_ok(), "pieces of {piece}: {ended:?}");
        }
    }

    /// Small payloads are copied, so that keeping one does not keep the whole read buffer.
    #[tokio::test]
    async fn small_payloads_do_not_hold_the_buffer() {
        let bytes = frame(Kind::Append, &[7; 20_000]);
        let mut reader = FrameReader::new(&bytes[..], MAX_PAYLOAD_BYTES);
        let kept = reader.next().await.expect("a whole frame").expect("a frame");
        assert!(reader.buffer.try_reclaim(READ_BYTES), "read into new memory while {} bytes are kept", kept.1.len());
    }

    #[tokio::test]
    async fn a_long_frame_gets_its_room_at_once_up_to_a_limit() {
        for (payload_bytes, is_whole) in [(1 << 20, true), (3 * ANNOUNCED_BYTES, false)] {
            let bytes = frame(Kind::Append, &vec![7; payload_bytes]);
            let mut reader = FrameReader::new(AsyncReadExt::chain(&bytes[..100], &bytes[100..200]), MAX_PAYLOAD_BYTES);
            assert!(reader.fill().await.expect("bytes") && reader.fill().await.expect("bytes"));
            assert_eq!(reader.buffer.capacity() >= bytes.len(), is_whole);
        }
    }

    #[tokio::test]
    async fn damage_is_told() {
        let good = frame(Kind::Append, b"some payload");
        for position in 0..good.len() {
            for bit in 0..8 {
                let mut bad = good.clone();
                bad[position] ^= 1 << bit;
                let (frames, ended) = read(&bad, 1 << 20, 100).await;
                assert!(frames.is_empty() && ended.is_err(), "bit {bit} of byte {position}: {frames:?}");
            }
        }
        for length in 1..good.len() {
            let (frames, ended) = read(&good[..length], 1 << 20, 100).await;
            assert!(frames.is_empty() && ended.is_err(), "cut after {length} bytes");
        }
        let (frames, ended) = read(&good, 1 << 20, 11).await;
        assert!(frames.is_empty() && ended.is_err(), "one byte too long");
        assert_eq!(read(&good, 1 << 20, 12).await.0.len(), 1);
    }

    #[test]
    fn what_cannot_be_written_leaves_nothing() {
        let mut buffer = b"before".to_vec();
        assert!(!put_frame(&mut buffer, Kind::Raft, |buffer| {
            buffer.push(1);
            false
        }));
        assert_eq!(buffer, b"before");
    }
}
