//! The point at which a connection takes up the values of ALTER SYSTEM: before a message that may begin a transaction.

use alluvium_base::error::SqlState;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, End};
use crate::frontend::Frontend;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Reloads the session's settings, if that is due. It precedes the statement's timer and its entry in the log, which read them.
    #[inline]
    pub(super) fn reload_settings(&mut self, message: &Frontend<'_>) -> Result<(), End> {
        if !matches!(
            message,
            Frontend::Query(_) | Frontend::Parse { .. } | Frontend::Bind(_) | Frontend::FunctionCall(_)
        ) {
            return Ok(());
        }
        let Some(class) = self.session.due_reload() else { return Ok(()) };
        self.forget_late_cancel();
        // The catalog may have to come from page servers.
        let _timer = self.statement_timer();
        let session = &mut self.session;
        match self.hooks.run(class, || session.reload_settings()) {
            Err(error) if error.state() == SqlState::DATABASE_DROPPED || self.hooks.has_panicked() => {
                return self.tell_error(&error);
            }
            // A statement that needs the catalog meets the same error, and reports it.
            Err(error) => tracing::debug!(%error, "cannot reload the settings of a session"),
            Ok(()) => {}
        }
        Ok(())
    }
}
