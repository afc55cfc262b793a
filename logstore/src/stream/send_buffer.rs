//! The send buffer: the caller writes as much as the socket accepts, and the connection's task writes the rest.

use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;

use alluvium_transport::tls::WriteHalf;
use tokio::sync::Notify;

/// The capacity that an empty buffer retains. The bursts of a load fit into it, so the buffer need not grow again for each.
const KEPT_BYTES: usize = 4 << 20;

/// A buffer of outgoing frames. The caller writes as much as the socket accepts, and the connection's task writes the
/// rest. Frames also wait here while there is no connection.
#[derive(Default)]
pub(super) struct SendBuffer {
    /// The encoded frames. The first `written_bytes` have been written to the socket.
    frames: Vec<u8>,
    written_bytes: usize,
    connection: Option<Arc<WriteHalf>>,
}

impl SendBuffer {
    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        self.frames.len() - self.written_bytes
    }

    /// Starts sending frames to `connection`, beginning with those already buffered.
    pub(super) fn attach(&mut self, connection: Arc<WriteHalf>) {
        self.connection = Some(connection);
    }

    /// Detaches a closed connection and discards the unwritten data.
    pub(super) fn detach(&mut self) {
        self.connection = None;
        self.clear();
    }

    /// Discards the buffered frames. Allowed only without a connection, because the peer must not receive a partial
    /// frame.
    pub(super) fn clear(&mut self) {
        assert!(self.connection.is_none(), "a frame may have been sent in part");
        self.emptied();
    }

    fn emptied(&mut self) {
        self.frames.clear();
        self.frames.shrink_to(KEPT_BYTES);
        self.written_bytes = 0;
    }

    /// Removes the written bytes once they make up half of the buffer. This keeps a buffer that never drains from
    /// growing forever, and moves each byte less than once on average.
    fn forget_written(&mut self) {
        if self.written_bytes >= self.frames.len().div_ceil(2) {
            self.frames.drain(..self.written_bytes);
            self.written_bytes = 0;
        }
    }

    /// Appends the bytes that `put` writes, and sends them if nothing is queued ahead. Notifies `help` if the
    /// connection's task must send them. Returns false if `put` wrote nothing.
    pub(super) fn add(&mut self, help: &Notify, put: impl FnOnce(&mut Vec<u8>) -> bool) -> bool {
        let was_empty = self.is_empty();
        if !put(&mut self.frames) {
            return false;
        }
        // What broke, the task will find when it writes.
        if was_empty && !matches!(self.write(), Ok(true)) {
            help.notify_one();
        }
        true
    }

    /// Writes as much as the socket accepts. False if some is left. After an error the connection is unusable: a caller that
    /// tried again would try for ever, because a broken socket counts as writable.
    pub(super) fn write(&mut self) -> Result<bool> {
        let Some(connection) = &self.connection else { return Ok(self.is_empty()) };
        while self.written_bytes < self.frames.len() {
            match connection.try_write(&self.frames[self.written_bytes..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.written_bytes += count,
                Err(error) if blocks(&error) => {
                    self.forget_written();
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
        let flushed = connection.try_flush();
        self.emptied();
        match flushed {
            Ok(()) => Ok(true),
            Err(error) if blocks(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn blocks(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// A sender that is always ahead of its connection, as one with a window of appends under way is.
    #[tokio::test]
    async fn a_buffer_that_is_never_empty_holds_what_waits() {
        const FRAME_BYTES: usize = 1 << 20;
        const WAITING_BYTES: usize = 16 << 20;
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let sender = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
        let (mut receiver, _) = listener.accept().await.expect("connected");
        let (_, write) = sender.into_split();
        let write = Arc::new(WriteHalf::Plain(write));
        let help = Notify::new();
        let mut buffer = SendBuffer::default();
        buffer.attach(write.clone());
        let mut sent = 0;
        let mut received = 0;
        let mut read = vec![0; 1 << 20];
        while received < 4 * WAITING_BYTES {
            while buffer.unwritten_bytes() < WAITING_BYTES {
                let byte = (sent / FRAME_BYTES) as u8;
                assert!(buffer.add(&help, |frames| {
                    frames.resize(frames.len() + FRAME_BYTES, byte);
                    true
                }));
                sent += FRAME_BYTES;
            }
            let held_bytes = buffer.frames.len();
            assert!(held_bytes <= 2 * (WAITING_BYTES + FRAME_BYTES), "{held_bytes} after {received}");
            tokio::select! {
                biased;
                ready = write.writable() => {
                    ready.expect("open");
                    assert!(!buffer.write().expect("open"), "the socket takes less");
                }
                count = receiver.read(&mut read) => {
                    let count = count.expect("open");
                    for (place, byte) in read[..count].iter().enumerate().step_by(511) {
                        assert_eq!(*byte, ((received + place) / FRAME_BYTES) as u8, "at {}", received + place);
                    }
                    received += count;
                }
            }
        }
    }
}
