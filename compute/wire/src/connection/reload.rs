//! The point at which a connection takes up the values of ALTER SYSTEM: before a message that may begin a transaction.

use alluvium_base::error::SqlState;
use alluvium_session::SchedulingClass;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, End};
use crate::frontend::Frontend;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Returns the scheduling class for reloading the ALTER SYSTEM settings, if a reload is due before `message`.
    #[inline]
    pub(super) fn due_reload(&self, message: &Frontend<'_>) -> Option<SchedulingClass> {
        let may_begin = matches!(
            message,
            Frontend::Query(_) | Frontend::Parse { .. } | Frontend::Bind(_) | Frontend::FunctionCall(_)
        );
        if may_begin { self.session.due_reload() } else { None }
    }

    /// Reloads the session's settings. This must precede the statement's timer and its entry in the server log, both of
    /// which read the settings.
    pub(super) async fn reload_settings(&mut self, class: SchedulingClass) -> Result<(), End> {
        self.forget_late_cancel();
        // The catalog may have to come from page servers.
        let _timer = self.statement_timer();
        let session = &mut self.session;
        match self.hooks.run(class, || session.reload_settings()).await {
            Err(error) if error.state() == SqlState::DATABASE_DROPPED || self.hooks.has_panicked() => {
                return self.fail_statement(error).await;
            }
            // A statement that needs the catalog meets the same error, and reports it.
            Err(error) => tracing::debug!(%error, "cannot reload the settings of a session"),
            Ok(()) => {}
        }
        Ok(())
    }
}
