//! The last step of a login: its event triggers, and then the first ReadyForQuery.

use alluvium_base::error::Result;
use alluvium_session::SchedulingClass;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, End};

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Makes the session ready for its first statement. An error of a trigger ends the session.
    pub(super) async fn begin_session(&mut self) -> Result<(), End> {
        if !Box::pin(self.resume_session()).await.map_err(End::Fatal)? {
            if self.session.has_login_triggers() {
                Box::pin(self.fire_login_triggers()).await.map_err(End::Fatal)?;
            }
            self.ready();
        }
        self.report_checkpoint();
        Ok(())
    }

    async fn fire_login_triggers(&mut self) -> Result<()> {
        let fired = self.run_with_notices(SchedulingClass::Normal, |session, _| session.fire_login_triggers()).await;
        let committed = match fired {
            Ok(()) => self.end_group(None, true).await,
            failed => failed,
        };
        let Err(mut error) = committed else { return Ok(()) };
        // An error can tell of any commit that the triggers have seen.
        self.hooks.interrupt.dependencies.require_all();
        // The session's state is unknown after a panic, so nothing more runs in it.
        if !self.hooks.has_panicked() {
            error = self.roll_back_and_confirm(error).await;
            self.tell_notices();
        }
        Err(error)
    }
}
