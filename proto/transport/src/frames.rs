//! Frames over TCP, for the requests on which the tasks and queues of gRPC would cost more than the work itself.
//!
//! A frame is `length u32 LE · CRC-32 u32 LE over kind and payload · kind u8 · payload`. The length counts kind and payload.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use prost::Message;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

use crate::secret::Secret;
use crate::system;
use crate::tls::{Protocol, TierStream};

/// The timeout of the TCP handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a connection's preface, and for the hello message and its response.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum payload size before the sender has been identified.
pub const MAX_HELLO_BYTES: usize = 16 << 10;
/// The time after which unacknowledged data breaks the connection.
const UNACKNOWLEDGED: Duration = Duration::from_secs(4);
/// An idle connection is probed after this.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
const HEADER_BYTES: usize = 8;
/// The minimum size of one read from the socket.
const READ_BYTES: usize = 64 << 10;
/// The size up to which payloads are copied out of the read buffer. The log keeps recent groups in memory, and a small
/// group would otherwise pin the whole buffer.
const COPIED_BYTES: usize = READ_BYTES / 2;
/// The most memory that is reserved for bytes which a frame has announced and which have not arrived.
const ANNOUNCED_BYTES: usize = 4 << 20;

/// The kinds of frames of one protocol.
pub trait FrameKind: Copy + 'static {
    /// Every kind. A frame with any other byte is an error.
    const ALL: &[Self];
    /// The longest payload that may be written.
    const MAX_PAYLOAD_BYTES: usize;

    /// Returns the byte that precedes the payload.
    fn byte(self) -> u8;
}

/// Opens a connection for frames. `address` is `host:port`.
pub async fn open(address: &str, secret: &Secret) -> std::io::Result<TierStream> {
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    prepare(&stream)?;
    match secret.tls() {
        None => Ok(TierStream::Plain(stream)),
        Some(tls) => tls.connect(stream, address, Protocol::Frames).await,
    }
}

/// Configures a socket to send small frames immediately, and to detect a dead peer.
pub fn prepare(stream: &TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    system::set_user_timeout(&socket, UNACKNOWLEDGED)?;
    let probes = TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(Duration::from_secs(2));
    socket.set_tcp_keepalive(&probes)
}

fn invalid(reason: impl Into<String>) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, reason.into())
}

/// Appends a frame to `buffer`, and calls `write` to append its payload. Removes the frame again if the payload cannot
/// be written or is too long.
pub fn put_frame<K: FrameKind>(buffer: &mut Vec<u8>, kind: K, write: impl FnOnce(&mut Vec<u8>) -> bool) -> bool {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    buffer.push(kind.byte());
    let body = start + HEADER_BYTES;
    if !write(buffer) || buffer.len() - body > K::MAX_PAYLOAD_BYTES {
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
pub fn put_message(buffer: &mut Vec<u8>, kind: impl FrameKind, message: &impl Message) -> bool {
    buffer.reserve(HEADER_BYTES + 1 + message.encoded_len());
    put_frame(buffer, kind, |buffer| message.encode(buffer).is_ok())
}

/// A message in a frame's payload.
pub fn decode<M: Message + Default>(payload: Bytes) -> std::io::Result<M> {
    M::decode(payload).map_err(|error| invalid(format!("cannot decode a frame: {error}")))
}

/// A reader that splits a byte stream into frames.
pub struct FrameReader<R, K> {
    from: R,
    buffer: BytesMut,
    limit_bytes: usize,
    kinds: PhantomData<K>,
}

impl<R: AsyncRead + Unpin, K: FrameKind> FrameReader<R, K> {
    /// Takes payloads of up to `limit_bytes`.
    pub fn new(from: R, limit_bytes: usize) -> FrameReader<R, K> {
        FrameReader { from, buffer: BytesMut::new(), limit_bytes, kinds: PhantomData }
    }

    /// Returns the stream, for writes. Bytes that are read from it directly are lost to the reader.
    pub fn stream(&mut self) -> &mut R {
        &mut self.from
    }

    pub fn set_limit(&mut self, limit_bytes: usize) {
        self.limit_bytes = limit_bytes;
    }

    /// A frame that has arrived whole, without waiting.
    pub fn buffered(&mut self) -> std::io::Result<Option<(K, Bytes)>> {
        if self.buffer.len() < HEADER_BYTES {
            return Ok(None);
        }
        let number = |at: usize| u32::from_le_bytes(self.buffer[at..at + 4].try_into().expect("four bytes"));
        let length = number(0) as usize;
        let crc = number(4);
        if length == 0 || length > self.limit_bytes + 1 {
            return Err(invalid(format!("invalid length of a frame: {length} bytes")));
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
            return Err(invalid("the checksum of a frame does not match"));
        }
        let byte = body.get_u8();
        let kind = K::ALL.iter().find(|kind| kind.byte() == byte).ok_or_else(|| invalid("unknown kind of frame"))?;
        Ok(Some((*kind, body)))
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
    pub async fn fill(&mut self) -> std::io::Result<bool> {
        self.buffer.reserve(self.wanted_room());
        let count = self.from.read_buf(&mut self.buffer).await?;
        if count == 0 && !self.buffer.is_empty() {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        Ok(count > 0)
    }

    /// Returns the next frame, or `None` at the end of the stream. This method is cancel safe.
    pub async fn next(&mut self) -> std::io::Result<Option<(K, Bytes)>> {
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

    const MAX_PAYLOAD_BYTES: usize = 64 << 20;

    type FrameReader<R> = super::FrameReader<R, Kind>;

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Kind {
        Ping,
        Append,
        Raft,
        Answer,
    }

    impl FrameKind for Kind {
        const ALL: &[Kind] = &[Kind::Ping, Kind::Append, Kind::Raft, Kind::Answer];
        const MAX_PAYLOAD_BYTES: usize = MAX_PAYLOAD_BYTES;

        fn byte(self) -> u8 {
            self as u8
        }
    }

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
