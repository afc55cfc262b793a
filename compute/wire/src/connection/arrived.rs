//! The messages Bind, Describe, Execute and Sync, answered in one synchronous call as far as they have arrived.
//!
//! Each message begins here, and goes on until it would have to wait: for a thread, a budget, a lock, the log or the client. It then
//! leaves its [`Rest`] to a future. Point work has no rest, so it runs through no future, and through no code of those waits.

use alluvium_base::error::{Result, SqlError};
use tokio::io::{AsyncRead, AsyncWrite};

use super::execute::Execute;
use super::{Arrived, Connection, End, Mode, arrived};
use crate::frontend::{self, Frontend, Target};
use crate::limits;

/// The part of a message that must be awaited.
pub(super) enum Rest {
    /// The whole message, which is still in the input.
    Message,
    /// The remainder of an Execute message for the unnamed portal.
    Execute(Execute),
    /// The wait of a Sync message for the log.
    Commit,
    /// The failure of the message's statement.
    Failure(SqlError),
    /// The report to the gateway, which follows each message.
    Report,
}

/// A message that has a rest.
pub(super) struct Unfinished {
    message_type: u8,
    body_bytes: usize,
    rest: Rest,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Returns whether the message at the start of the input is one for [`Connection::answer_arrived`].
    #[inline]
    pub(super) fn begins_at_once(&self, message_type: u8) -> bool {
        matches!(message_type, b'B' | b'D' | b'E' | b'S')
            && matches!(self.mode, Mode::Ready)
            && !self.encoding.is_foreign()
            && !self.has_lost_messages()
    }

    /// Answers the message at the start of the input, and those after it up to the end of their request.
    pub(super) fn answer_arrived(&mut self, mut message_type: u8, mut body_bytes: usize) -> Option<Unfinished> {
        loop {
            self.begin_client_message(message_type, body_bytes);
            let rest = self.answer_at_once(message_type, body_bytes);
            if let Some(rest) = rest.or_else(|| (!self.try_end_message(message_type)).then_some(Rest::Report)) {
                return Some(Unfinished { message_type, body_bytes, rest });
            }
            if self.has_answer || self.unyielding >= limits::MESSAGES_BEFORE_YIELD {
                return None;
            }
            (message_type, body_bytes) = match arrived(&self.input) {
                Ok(Arrived::Whole(next, body_bytes)) if self.begins_at_once(next) => (next, body_bytes),
                _ => return None,
            };
            self.unyielding += 1;
        }
    }

    #[inline]
    fn answer_at_once(&mut self, message_type: u8, body_bytes: usize) -> Option<Rest> {
        self.begin_frame(message_type, body_bytes);
        // The frame is taken out of the buffer for as long as its message borrows from it.
        let frame = std::mem::take(&mut self.input);
        let answered: Result<Option<Rest>> = match frontend::decode(message_type, &frame[5..5 + body_bytes]) {
            Ok(Frontend::Bind(bind)) => self.bind_at_once(&bind),
            Ok(Frontend::Describe { target: Target::Portal, name }) => self.describe_portal(name).map(|()| None),
            Ok(Frontend::Execute { portal: "", max_rows }) => self.execute_at_once(max_rows),
            Ok(Frontend::Sync) => self.sync_at_once(),
            _ => Ok(Some(Rest::Message)),
        };
        let rest = answered.unwrap_or_else(|error| Some(Rest::Failure(error)));
        match rest {
            Some(Rest::Message) => self.input = frame,
            Some(_) => self.end_frame(frame, body_bytes),
            None => {
                self.end_frame(frame, body_bytes);
                self.session.end_request();
            }
        }
        rest
    }

    /// Awaits the rest of a message.
    pub(super) async fn finish(
        &mut self,
        Unfinished { message_type, body_bytes, rest }: Unfinished,
    ) -> Result<(), End> {
        match rest {
            Rest::Message => self.serve_frame(message_type, body_bytes).await?,
            Rest::Execute(execute) => {
                let executed = self.finish_execute("", execute).await;
                self.end_extended(executed).await?;
            }
            Rest::Commit => {
                let confirmed = self.confirm_group().await;
                self.end_sync(confirmed).await?;
            }
            Rest::Failure(error) if message_type == b'S' => self.end_sync(Err(error)).await?,
            Rest::Failure(error) => self.end_extended(Err(error)).await?,
            Rest::Report => {}
        }
        self.end_message(message_type).await
    }
}
