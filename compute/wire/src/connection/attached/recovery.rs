//! The beginning of a resumed session: the phase in which its previous compute has left it, and the failure of lost work.

use alluvium_base::connection::lost_request;
use alluvium_base::error::Result;
use alluvium_protocol::gateway::Block;
use alluvium_session::{SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::progress::Progress;
use crate::connection::{Connection, End, Mode, violation};
use crate::frontend::{self, Frontend};
use crate::rows::Rows;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Enters the phase of the session's last checkpoint. Returns false if the session is a new one.
    pub(in crate::connection) async fn resume_session(&mut self) -> Result<bool> {
        let Some(resume) = self.attachment.as_mut().and_then(|attachment| attachment.resume.take()) else {
            return Ok(false);
        };
        if let Some((parse, unnamed)) = resume.unnamed.zip(resume.checkpoint.unnamed) {
            self.restore_unnamed(&parse, unnamed.signature)?;
        }
        let phase = resume.checkpoint.phase;
        if phase.block != Block::None {
            let enter = || self.session.enter_lost_block(phase.block == Block::Failed);
            self.hooks.run(SchedulingClass::Normal, enter).await?;
        }
        if phase.can_begin_again() && self.hooks.run(SchedulingClass::Normal, || begin_again(&mut self.session)).await?
        {
            self.attachment().progress = Progress::Begun;
        }
        if phase.is_skipping {
            self.mode = Mode::SkipToSync;
        } else if phase.is_unfinished {
            self.attachment().unfinished = Some(phase);
        }
        self.attachment().refused_messages = resume.refused_messages;
        // The receipts of a primary would have shown an effect of these messages. A replica leaves none.
        if resume.attachment.epoch.is_none() {
            self.attachment().journal.notes.lock().doubtful_messages = resume.repeated_messages;
        }
        // The client has heard the warnings of the login and of the unnamed statement before.
        self.session.take_notices();
        Ok(true)
    }

    fn restore_unnamed(&mut self, parse: &[u8], signature: u32) -> Result<()> {
        let converted = frontend::in_utf8(b'P', parse, self.encoding)?;
        let decoded = frontend::decode(b'P', converted.as_deref().unwrap_or(parse));
        let Ok(Frontend::Parse { query, parameter_types, .. }) = decoded else {
            return Err(violation("the unnamed statement of the session cannot be read"));
        };
        let query = self.session.conforming(query);
        self.session.restore_unnamed(&query, &parameter_types, signature);
        let syntax = super::syntax_of(&query, &self.session);
        self.attachment().unnamed_syntax = syntax;
        Ok(())
    }

    /// Answers a message with 40001, because it continues a lost request or has itself been lost.
    pub(super) async fn fail_lost_message(&mut self, message_type: u8) -> Result<(), End> {
        let unfinished = self.attachment().unfinished;
        let is_simple_copy = unfinished.is_some_and(|phase| phase.is_simple_copy);
        let ends_request = match (&self.mode, message_type) {
            (Mode::SkipToSync, _) => return Ok(()),
            (Mode::CopyIn { simple, .. }, _) => *simple,
            // A COPY ignores these messages.
            (Mode::Ready, b'H' | b'S') if is_simple_copy => return Ok(()),
            // The data belongs to a COPY that has failed already.
            (Mode::Ready, b'd') if unfinished.is_none() => return Ok(()),
            (Mode::Ready, _) => is_simple_copy || matches!(message_type, b'Q' | b'F' | b'S'),
        };
        self.attachment().unfinished = None;
        // A later Bind must not run the statement that this message was to replace.
        if message_type == b'P' {
            self.session.close_statement("");
        }
        self.session.lose_statement();
        self.fail_request(lost_request(), ends_request).await
    }
}

/// Replaces a lost block by a new one with the same modes. Returns false if none can begin, as on a replica beyond
/// `alluvium.max_lag`. The block then stays lost, and its client gets 40001.
fn begin_again(session: &mut Session) -> Result<bool> {
    for statement in session.parse_script("ROLLBACK AND CHAIN")? {
        let chained =
            session.run_statement(statement).and_then(|_| session.fetch_simple(&mut Rows::new(&mut Vec::new())));
        if chained.is_err() {
            session.statement_failed();
            return session.enter_lost_block(false).map(|()| false);
        }
        session.close_simple();
    }
    session.end_statement_group()?;
    Ok(true)
}
