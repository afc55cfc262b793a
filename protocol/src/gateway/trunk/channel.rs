//! [`Channel`]: the byte stream of one session on a trunk.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{CHANNEL_WINDOW_BYTES, CREDIT, ChannelState, DATA, END, GONE, MAX_DATA_BYTES, State, Trunk};
use crate::gateway::codec::Writer;

/// The room for input that an empty channel keeps.
const IDLE_INPUT_BYTES: usize = 4 << 10;

/// A byte stream on a trunk. Written bytes need no flush, and reach the peer even if the channel is dropped first.
pub struct Channel(ChannelWatch);

/// The means to see whether the peer of a channel has left.
#[derive(Clone)]
pub struct ChannelWatch {
    trunk: Trunk,
    number: u64,
}

impl ChannelWatch {
    /// Returns whether the peer writes no more, even if unread input remains.
    pub fn has_peer_left(&self) -> bool {
        self.trunk.0.lock().channels.get(&self.number).is_none_or(|channel| channel.has_input_ended)
    }
}

impl Channel {
    pub(super) fn new(trunk: Trunk, number: u64) -> Channel {
        Channel(ChannelWatch { trunk, number })
    }

    /// Returns a watch, which does not keep the channel open.
    pub fn watch(&self) -> ChannelWatch {
        self.0.clone()
    }

    /// Runs `step` under the trunk's lock, and then wakes the pump if the step has queued a frame.
    fn locked<T>(&self, step: impl FnOnce(&mut State, u64) -> (T, Option<Waker>)) -> T {
        let (outcome, pump) = step(&mut self.0.trunk.0.lock(), self.0.number);
        pump.into_iter().for_each(Waker::wake);
        outcome
    }
}

fn own(state: &mut State, number: u64) -> &mut ChannelState {
    state.channels.get_mut(&number).expect("only its drop removes a channel")
}

/// Registers a waker. A session is polled for many reasons, and mostly with the same waker.
fn register(slot: &mut Option<Waker>, task: &Context<'_>) {
    match slot {
        Some(known) => known.clone_from(task.waker()),
        None => *slot = Some(task.waker().clone()),
    }
}

impl AsyncRead for Channel {
    fn poll_read(self: Pin<&mut Self>, task: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.locked(|state, number| {
            let channel = own(state, number);
            if channel.input.is_empty() && !channel.has_input_ended {
                register(&mut channel.reader, task);
                return (Poll::Pending, None);
            }
            let count = channel.input.len().min(out.remaining());
            let (first, second) = channel.input.as_slices();
            out.put_slice(&first[..count.min(first.len())]);
            out.put_slice(&second[..count.saturating_sub(first.len())]);
            channel.input.drain(..count);
            if channel.input.is_empty() {
                channel.input.shrink_to(IDLE_INPUT_BYTES);
            }
            channel.consumed_bytes += count;
            if channel.consumed_bytes < CHANNEL_WINDOW_BYTES / 4 || channel.is_peer_gone {
                return (Poll::Ready(Ok(())), None);
            }
            let bytes = std::mem::take(&mut channel.consumed_bytes);
            (Poll::Ready(Ok(())), state.send(CREDIT, number, |out| Writer(out).number(bytes as u64)))
        })
    }
}

impl AsyncWrite for Channel {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.locked(|state, number| {
            let channel = own(state, number);
            if channel.is_peer_gone || channel.has_output_ended {
                return (Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())), None);
            }
            if channel.credit_bytes == 0 {
                register(&mut channel.writer, task);
                return (Poll::Pending, None);
            }
            let taken = &bytes[..bytes.len().min(channel.credit_bytes)];
            channel.credit_bytes -= taken.len();
            let send = |piece| state.send(DATA, number, |out| out.extend_from_slice(piece));
            (Poll::Ready(Ok(taken.len())), taken.chunks(MAX_DATA_BYTES).map(send).fold(None, Option::or))
        })
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.locked(|state, number| {
            let channel = own(state, number);
            let is_news = !std::mem::replace(&mut channel.has_output_ended, true) && !channel.is_peer_gone;
            (Poll::Ready(Ok(())), if is_news { state.send(END, number, |_| {}) } else { None })
        })
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        // The wakers are dropped outside the lock, because one may hold the last reference to a task with another channel.
        let _removed = self.locked(|state, number| {
            let channel = state.channels.remove(&number).expect("only its drop removes a channel");
            // The pump must also learn that its last channel has ended.
            let pump = if channel.is_peer_gone { state.pump.take() } else { state.send(GONE, number, |_| {}) };
            (channel, pump)
        });
    }
}
