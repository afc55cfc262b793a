//! The contents of CopyData messages after START_REPLICATION.

use alluvium_base::error::Result;
use alluvium_storage::ids::Lsn;
use bytes::BufMut;

use super::reader::{Reader, unexpected};

/// A frame from the publisher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SenderFrame<'a> {
    /// XLogData: one message of the output plugin. Both positions are zero in a message that only prepares the next.
    Data { start: Lsn, end: Lsn, time_us: i64, payload: &'a [u8] },
    /// A keepalive. Every commit below `end` has been sent.
    Keepalive { end: Lsn, time_us: i64, reply_requested: bool },
}

impl<'a> SenderFrame<'a> {
    /// Decodes a whole frame, or fails with 08P01.
    pub fn decode(bytes: &'a [u8]) -> Result<Self> {
        let mut input = Reader(bytes);
        let frame = match input.u8()? {
            b'w' => Self::Data { start: input.lsn()?, end: input.lsn()?, time_us: input.i64()?, payload: input.rest() },
            b'k' => Self::Keepalive { end: input.lsn()?, time_us: input.i64()?, reply_requested: input.bool()? },
            other => return Err(unexpected("message type", other)),
        };
        input.finish(frame)
    }

    /// Appends the frame, without the header of CopyData.
    pub fn encode(&self, out: &mut impl BufMut) {
        match *self {
            Self::Data { start, end, time_us, payload } => {
                out.put_u8(b'w');
                out.put_u64(start.0);
                out.put_u64(end.0);
                out.put_i64(time_us);
                out.put_slice(payload);
            }
            Self::Keepalive { end, time_us, reply_requested } => {
                out.put_u8(b'k');
                out.put_u64(end.0);
                out.put_i64(time_us);
                out.put_u8(reply_requested.into());
            }
        }
    }
}

/// The progress of a consumer. A position of zero is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatusUpdate {
    /// The position up to which the stream was received.
    pub written: Lsn,
    /// The position below which the publisher may discard commits.
    pub flushed: Lsn,
    /// The position up to which the stream was applied.
    pub applied: Lsn,
    /// The consumer's clock.
    pub time_us: i64,
    /// Whether the publisher is to answer with a keepalive.
    pub reply_requested: bool,
}

/// A frame from the consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiverFrame {
    /// A standby status update.
    Status(StatusUpdate),
    /// Hot standby feedback. Each horizon is a transaction number and its epoch.
    Feedback { time_us: i64, xmin: (u32, u32), catalog_xmin: (u32, u32) },
}

impl ReceiverFrame {
    /// Decodes a whole frame, or fails with 08P01.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut input = Reader(bytes);
        let frame = match input.u8()? {
            b'r' => Self::Status(StatusUpdate {
                written: input.lsn()?,
                flushed: input.lsn()?,
                applied: input.lsn()?,
                time_us: input.i64()?,
                reply_requested: input.bool()?,
            }),
            b'h' => Self::Feedback {
                time_us: input.i64()?,
                xmin: (input.u32()?, input.u32()?),
                catalog_xmin: (input.u32()?, input.u32()?),
            },
            other => return Err(unexpected("message type", other)),
        };
        input.finish(frame)
    }

    /// Appends the frame, without the header of CopyData.
    pub fn encode(&self, out: &mut impl BufMut) {
        match *self {
            Self::Status(status) => {
                out.put_u8(b'r');
                for position in [status.written, status.flushed, status.applied] {
                    out.put_u64(position.0);
                }
                out.put_i64(status.time_us);
                out.put_u8(status.reply_requested.into());
            }
            Self::Feedback { time_us, xmin, catalog_xmin } => {
                out.put_u8(b'h');
                out.put_i64(time_us);
                for number in [xmin.0, xmin.1, catalog_xmin.0, catalog_xmin.1] {
                    out.put_u32(number);
                }
            }
        }
    }
}
