//! Work that must wait until the client has its answers.
//!
//! A slot that SQL has advanced is an example. If its position were stored first, a crash before the answer would lose the changes.
//! An answer counts as delivered when it has been written to a client's socket, or when a gateway has acknowledged it.

use std::time::Duration;

use alluvium_protocol::gateway::{Command, HEADER_BYTES};
use alluvium_session::SchedulingClass;
use bytes::Buf;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::Instant;

use super::{Arrived, Connection, End, arrived};
use crate::limits;

/// The time for which an open transaction block delays the work. A block that is lost is repeated, and needs the same changes
/// again. But some consumers never end their block, and their slots must not retain the changes for ever.
const MAX_BLOCK_DELAY: Duration = Duration::from_secs(60);
/// The longest wait for an acknowledgement before a session leaves. A gateway of version 0.4.0 sends none without a message.
const MAX_ACKNOWLEDGEMENT_WAIT: Duration = Duration::from_secs(1);

/// A connection's knowledge of the answers that have arrived.
#[derive(Default)]
pub(super) struct Delivery {
    /// The offset up to which a gateway has passed the output on.
    acknowledged: u64,
    /// The time at which the oldest waiting work was first noticed.
    waiting_since: Option<Instant>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Notes that the gateway has the output up to `offset`.
    pub(super) fn acknowledge(&mut self, offset: u64) {
        self.stream.acknowledge(offset);
        self.delivery.acknowledged = offset;
    }

    fn is_delivered(&self) -> bool {
        let is_written = self.output.is_empty() && !self.stream.is_holding() && !self.stream.has_client_left();
        is_written && self.stream.transcript_end().is_none_or(|end| end <= self.delivery.acknowledged)
    }

    /// Runs the waiting work if all answers have been delivered, unless an open transaction delays it.
    pub(super) async fn confirm_delivery(&mut self) {
        let waiting_since = *self.delivery.waiting_since.get_or_insert_with(Instant::now);
        if self.session.is_idle() || waiting_since.elapsed() >= MAX_BLOCK_DELAY {
            self.confirm_delivery_now().await;
        }
    }

    /// Waits for more input. The waiting work runs first if it is due, and otherwise when the client closes its connection.
    pub(super) async fn read_after_delivery(&mut self) -> Result<(), End> {
        self.confirm_delivery().await;
        let read = self.read_more().await;
        // If a gateway's connection ends, its client may go on, and repeat the lost block.
        if matches!(read, Err(End::Closed)) && self.attachment.is_none() && self.session.awaits_delivery() {
            self.confirm_delivery_now().await;
        }
        read
    }

    /// Runs the waiting work if all answers have been delivered.
    async fn confirm_delivery_now(&mut self) {
        if !self.is_delivered() {
            return;
        }
        let session = &mut self.session;
        match self.hooks.run(SchedulingClass::Normal, move || session.confirm_delivery()).await {
            Ok(()) => self.delivery.waiting_since = None,
            // The work stays with the session, and the next wait for input tries it again.
            Err(error) => tracing::warn!(%error, "cannot store the position of a replication slot"),
        }
    }

    /// Delivers the answers and runs the waiting work, because the session ends or moves. It discards the remaining input.
    pub(super) async fn deliver_before_leaving(&mut self) -> Result<(), End> {
        self.flush().await?;
        if let Ok(outcome) = tokio::time::timeout(MAX_ACKNOWLEDGEMENT_WAIT, self.await_acknowledgement()).await {
            outcome?;
        }
        self.confirm_delivery_now().await;
        Ok(())
    }

    async fn await_acknowledgement(&mut self) -> Result<(), End> {
        while !self.is_delivered() {
            let Arrived::Whole(frame_type, body_bytes) = arrived(&self.input)? else {
                self.input.reserve(limits::IDLE_BUFFER_BYTES);
                if self.stream.read_buf(&mut self.input).await? == 0 {
                    return Err(End::Closed);
                }
                continue;
            };
            let size = HEADER_BYTES + body_bytes;
            if let Some(Command::Acknowledge(offset)) = Command::decode(frame_type, &self.input[HEADER_BYTES..size]) {
                self.acknowledge(offset);
            }
            self.input.advance(size);
        }
        Ok(())
    }
}
