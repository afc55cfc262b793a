//! A *trunk*: one connection between a gateway and a compute that carries many sessions, each in a [`Channel`].
//!
//! A system call and a TLS record cost more than a short request does. On a trunk, the messages of all sessions that are ready at the
//! same time share them. A channel carries the same bytes as a connection of its own would after the TLS handshake.
//!
//! Each direction of a channel has a window. The receiver of a trunk can therefore always read on, and a session that does not read
//! delays no other.

mod channel;
mod pump;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;

pub use self::channel::{Channel, ChannelWatch};
use super::codec::{Reader, frame};
use super::put_token;

/// The first frame of a trunk, after the packet with the token. The compute answers with the same frame.
pub const BEGIN: u8 = 0xF0;
/// The gateway opens a channel. This and all further frames begin with the channel's number.
const OPEN: u8 = 0xF1;
const DATA: u8 = 0xF2;
/// The sender has consumed so many bytes, which may be sent again.
const CREDIT: u8 = 0xF3;
/// The sender writes no more.
const END: u8 = 0xF4;
/// The sender neither writes nor reads any more.
const GONE: u8 = 0xF5;

/// The most open channels of one trunk. One task moves all their bytes.
pub const MAX_CHANNELS: usize = 256;
/// The most bytes of a channel that are sent and not consumed, in each direction.
pub const CHANNEL_WINDOW_BYTES: usize = 256 << 10;
/// The most bytes of a channel in one frame.
const MAX_DATA_BYTES: usize = 32 << 10;

/// Appends the packet with the token, and the frame that begins a trunk.
pub fn encode_opening(token: &str, out: &mut Vec<u8>) {
    put_token(token, out);
    frame(out, BEGIN, |_| {});
}

/// One end of a trunk. Its bytes move while [`Trunk::run`] is polled. Clones refer to the same end.
#[derive(Clone)]
pub struct Trunk(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    channels: BTreeMap<u64, ChannelState>,
    /// The highest number of a channel so far. Numbers are not used again, so a late frame cannot reach another session.
    last_number: u64,
    /// The frames that the pump has not taken yet, and their count.
    output: Vec<u8>,
    output_frames: usize,
    /// The waker of the pump, while it waits for output.
    pump: Option<Waker>,
    /// Whether the peer may open channels. Otherwise the trunk ends with its last channel.
    accepts: bool,
    has_ended: bool,
}

struct ChannelState {
    input: VecDeque<u8>,
    /// The bytes that have been read since the last credit.
    consumed_bytes: usize,
    /// The bytes that may still be written.
    credit_bytes: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
    has_input_ended: bool,
    has_output_ended: bool,
    /// Whether the peer has dropped its end of the channel, or the trunk is lost.
    is_peer_gone: bool,
}

impl ChannelState {
    fn lose_peer(&mut self, woken: &mut Vec<Waker>) {
        self.has_input_ended = true;
        self.is_peer_gone = true;
        woken.extend(self.reader.take().into_iter().chain(self.writer.take()));
    }
}

fn violation(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid frame on the shared connection of a gateway: {reason}"))
}

impl State {
    /// Queues a frame, and returns the waker that the caller must wake after it has released the lock.
    fn send(&mut self, frame_type: u8, number: u64, rest: impl FnOnce(&mut Vec<u8>)) -> Option<Waker> {
        frame(&mut self.output, frame_type, |out| {
            out.number(number);
            rest(out.0);
        });
        self.output_frames += 1;
        self.pump.take()
    }

    fn add_channel(&mut self, number: u64) {
        self.last_number = number;
        let channel = ChannelState {
            input: VecDeque::new(),
            consumed_bytes: 0,
            credit_bytes: CHANNEL_WINDOW_BYTES,
            reader: None,
            writer: None,
            has_input_ended: false,
            has_output_ended: false,
            is_peer_gone: false,
        };
        self.channels.insert(number, channel);
    }

    fn is_full(&self) -> bool {
        self.channels.values().filter(|channel| !channel.is_peer_gone).count() >= MAX_CHANNELS
    }

    /// Applies a frame of the peer. Returns the number of the channel that it opens, if any.
    fn receive(&mut self, frame_type: u8, body: &[u8], woken: &mut Vec<Waker>) -> io::Result<Option<u64>> {
        let mut body = Reader(body);
        let number = body.number().ok_or_else(|| violation("it names no channel"))?;
        if frame_type == OPEN {
            if number <= self.last_number || self.is_full() {
                return Err(violation("it opens an old channel, or one too many"));
            }
            self.add_channel(number);
            return Ok(Some(number));
        }
        // This end may have dropped the channel while the frame was on its way.
        let Some(channel) = self.channels.get_mut(&number) else { return Ok(None) };
        match frame_type {
            DATA if channel.input.len() + channel.consumed_bytes + body.0.len() <= CHANNEL_WINDOW_BYTES => {
                channel.input.extend(body.0);
                woken.extend(channel.reader.take());
            }
            CREDIT => {
                let bytes =
                    body.number::<usize>().filter(|bytes| *bytes <= CHANNEL_WINDOW_BYTES - channel.credit_bytes);
                channel.credit_bytes += bytes.ok_or_else(|| violation("its credit exceeds the window"))?;
                woken.extend(channel.writer.take());
            }
            END => {
                channel.has_input_ended = true;
                woken.extend(channel.reader.take());
            }
            GONE => channel.lose_peer(woken),
            _ => return Err(violation("its type is unknown, or its bytes exceed the window")),
        }
        Ok(None)
    }
}

impl Trunk {
    /// Returns a gateway's end with its first channel. The compute has answered [`BEGIN`].
    pub fn of_gateway() -> (Trunk, Channel) {
        let trunk = Trunk(Arc::default());
        let channel = trunk.open().expect("a new trunk has room");
        (trunk, channel)
    }

    /// Returns a compute's end, which has the answer to [`BEGIN`] queued.
    pub fn of_compute() -> Trunk {
        let mut state = State { accepts: true, ..State::default() };
        frame(&mut state.output, BEGIN, |_| {});
        Trunk(Arc::new(Mutex::new(state)))
    }

    /// Opens a channel. Returns `None` if the trunk has ended or is full, or if its connection does not keep up.
    pub fn open(&self) -> Option<Channel> {
        let mut state = self.0.lock();
        // Dropping a channel does not take back its frames, so without the last condition they could gather without a bound.
        if state.has_ended || state.channels.len() >= MAX_CHANNELS || state.output.len() > CHANNEL_WINDOW_BYTES {
            return None;
        }
        let number = state.last_number + 1;
        state.add_channel(number);
        let pump = state.send(OPEN, number, |_| {});
        drop(state);
        pump.into_iter().for_each(Waker::wake);
        Some(Channel::new(self.clone(), number))
    }

    /// Closes the channels that the peer opens from now on, and ends the trunk with its last channel.
    pub fn stop_accepting(&self) {
        let mut state = self.0.lock();
        state.accepts = false;
        let pump = state.pump.take();
        drop(state);
        pump.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the trunk carries nothing any more.
    pub fn has_ended(&self) -> bool {
        self.0.lock().has_ended
    }
}
