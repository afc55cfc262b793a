//! The task that moves the frames of a trunk between its channels and its connection.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{Channel, MAX_DATA_BYTES, Trunk, violation};
use crate::gateway::{HEADER_BYTES, header};

/// The longest frame: its header, the number of a channel, and data.
const MAX_FRAME_BYTES: usize = HEADER_BYTES + 10 + MAX_DATA_BYTES;
/// The least room for a read.
const READ_BYTES: usize = 32 << 10;
/// The room for output that is kept after a write.
const KEPT_OUTPUT_BYTES: usize = 512 << 10;
/// The longest time for the last writes, and for the peer to close its side.
const LINGER: Duration = Duration::from_secs(1);

struct Pump<'a, S, F> {
    trunk: &'a Trunk,
    stream: S,
    accept: F,
    input: BytesMut,
    /// The frames that are being written, of which the connection has taken `written_bytes`.
    sending: Vec<u8>,
    written_bytes: usize,
    needs_flush: bool,
    /// The numbers of frames in the last read and in the last write.
    read_frames: usize,
    written_frames: usize,
    /// Whether the queued output has already waited for the other tasks.
    has_waited: bool,
    woken: Vec<Waker>,
}

impl Trunk {
    /// Moves the bytes of all channels until the trunk ends. `input` has been read from `stream` already, and `accept` gets the
    /// channels that the peer opens. When the future ends or is dropped, the remaining channels see the end of their streams.
    pub async fn run(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        input: BytesMut,
        accept: impl FnMut(Channel),
    ) -> io::Result<()> {
        let _ending = Ending(self);
        let mut pump = Pump {
            trunk: self,
            stream,
            accept,
            input,
            sending: Vec::new(),
            written_bytes: 0,
            needs_flush: false,
            read_frames: 0,
            written_frames: 0,
            has_waited: false,
            woken: Vec::new(),
        };
        pump.dispatch()?;
        if std::future::poll_fn(|task| pump.poll(task)).await? == End::Unused {
            tokio::time::timeout(LINGER, pump.close()).await??;
        }
        Ok(())
    }
}

/// Ends a trunk when it is dropped.
struct Ending<'a>(&'a Trunk);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        let mut woken = Vec::new();
        let mut state = self.0.0.lock();
        state.has_ended = true;
        state.output = Vec::new();
        state.channels.values_mut().for_each(|channel| channel.lose_peer(&mut woken));
        woken.extend(state.pump.take());
        drop(state);
        woken.into_iter().for_each(Waker::wake);
    }
}

/// The reason why a trunk ends without an error.
#[derive(PartialEq, Eq)]
enum End {
    /// It has no channel, and will get none.
    Unused,
    ClosedByPeer,
}

impl<S: AsyncRead + AsyncWrite + Unpin, F: FnMut(Channel)> Pump<'_, S, F> {
    fn poll(&mut self, task: &mut Context<'_>) -> Poll<io::Result<End>> {
        // The peer's last frames may still be unread after a failed write, so only a read reports the end of the connection.
        let is_unused = self.write(task).unwrap_or(false);
        if is_unused {
            return Poll::Ready(Ok(End::Unused));
        }
        // The runtime's budget ends this loop for a peer that never pauses.
        loop {
            self.input.reserve(READ_BYTES);
            if std::task::ready!(pin!(self.stream.read_buf(&mut self.input)).poll(task))? == 0 {
                return Poll::Ready(Ok(End::ClosedByPeer));
            }
            self.dispatch()?;
        }
    }

    /// Passes the complete frames of the input to their channels.
    fn dispatch(&mut self) -> io::Result<()> {
        let mut opened = Vec::new();
        let outcome = self.apply_frames(&mut opened);
        self.woken.drain(..).for_each(Waker::wake);
        for number in opened {
            let channel = Channel::new(self.trunk.clone(), number);
            let accepts = self.trunk.0.lock().accepts;
            if accepts && outcome.is_ok() {
                (self.accept)(channel);
            }
        }
        outcome
    }

    fn apply_frames(&mut self, opened: &mut Vec<u64>) -> io::Result<()> {
        let mut state = self.trunk.0.lock();
        self.read_frames = 0;
        while let Some((frame_type, size)) = header(&self.input) {
            if !(HEADER_BYTES..=MAX_FRAME_BYTES).contains(&size) {
                return Err(violation("its length is out of range"));
            }
            let Some(body) = self.input.get(HEADER_BYTES..size) else { break };
            opened.extend(state.receive(frame_type, body, &mut self.woken)?);
            self.input.advance(size);
            self.read_frames += 1;
        }
        Ok(())
    }

    /// Writes what the connection takes. Returns whether the trunk has ended because it is unused.
    fn write(&mut self, task: &mut Context<'_>) -> io::Result<bool> {
        loop {
            let sent = self.poll_send(task);
            let mut state = self.trunk.0.lock();
            if state.channels.is_empty() && !state.accepts {
                state.has_ended = true;
                return Ok(true);
            }
            if !matches!(sent, Poll::Ready(Ok(()))) || state.output.is_empty() {
                state.pump = Some(task.waker().clone());
                return if let Poll::Ready(Err(error)) = sent { Err(error) } else { Ok(false) };
            }
            // A task that wakes itself goes behind all that are ready, whose frames then join this write. On a quiet trunk that
            // would only wake another thread.
            if self.read_frames.max(self.written_frames) > 1 && !std::mem::replace(&mut self.has_waited, true) {
                drop(state);
                task.waker().wake_by_ref();
                return Ok(false);
            }
            self.has_waited = false;
            self.written_frames = std::mem::take(&mut state.output_frames);
            std::mem::swap(&mut self.sending, &mut state.output);
        }
    }

    /// Resolves when the connection has taken all of `sending`, which is then empty.
    fn poll_send(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written_bytes < self.sending.len() {
            match std::task::ready!(Pin::new(&mut self.stream).poll_write(task, &self.sending[self.written_bytes..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written_bytes += count,
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            std::task::ready!(Pin::new(&mut self.stream).poll_flush(task))?;
            self.needs_flush = false;
        }
        self.written_bytes = 0;
        self.sending.clear();
        self.sending.shrink_to(KEPT_OUTPUT_BYTES);
        Poll::Ready(Ok(()))
    }

    /// Writes the last frames. Closing a socket with unread input would reset it and discard them, so the peer closes first.
    async fn close(&mut self) -> io::Result<()> {
        let rest = std::mem::take(&mut self.trunk.0.lock().output);
        self.sending.extend(rest);
        std::future::poll_fn(|task| self.poll_send(task)).await?;
        self.stream.shutdown().await?;
        tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await.map(drop)
    }
}
