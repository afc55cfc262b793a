//! Current reads: with `alluvium.replica_reads = current`, a replica *catches up* with the log before each statement.
//!
//! No statement gets a runner, a plan or a table lock without passing [`SessionContext::catch_up`], which blocks if it must. A connection
//! spares that thread by awaiting [`SessionContext::await_catch_up`] first. Either result holds until the statement ends or more input
//! arrives, so Parse, Bind and Execute share one wait if the client has sent them together.

use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;

use super::SessionContext;

/// The longest wait of a current read if `alluvium.max_lag` is 0.
const DEFAULT_LIMIT: Duration = Duration::from_secs(5);
/// The greatest lag that an idle replica can show although it has the whole log, because it rarely asks for the log's end.
const MAX_IDLE_LAG: Duration = Duration::from_millis(500);

impl SessionContext {
    /// Fails with 55000 if the replica's data may be older than `limit`.
    pub(crate) fn require_lag_within(&self, limit: Duration) -> Result<()> {
        let store = &self.server.store;
        let lag = store.lag();
        if lag <= limit || lag <= MAX_IDLE_LAG && store.block_until_current(limit).is_ok() {
            return Ok(());
        }
        // An interrupt also ends the wait above.
        self.interrupt.check()?;
        let message = format!("this replica is {} ms behind the primary", lag.as_millis());
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Connect to another replica or the primary, or raise alluvium.max_lag."))
    }

    /// Returns the longest wait for a current snapshot, or `None` if the next statement needs none.
    #[inline]
    pub(crate) fn current_read_limit(&self) -> Option<Duration> {
        if self.is_on_replica { self.limit_on_replica() } else { None }
    }

    #[inline(never)]
    fn limit_on_replica(&self) -> Option<Duration> {
        let limit_ms = {
            let settings = self.settings();
            let typed = settings.typed();
            (typed.reads_current && typed.as_of.is_none()).then_some(typed.max_lag_ms)?
        };
        let has_snapshot =
            self.transaction().is_some_and(|transaction| matches!(transaction.transaction_snapshot(), Ok(Some(_))));
        (!has_snapshot).then_some(if limit_ms == 0 { DEFAULT_LIMIT } else { Duration::from_millis(limit_ms) })
    }

    /// Like [`SessionContext::current_read_limit`], but `None` if the replica has caught up for the statement already.
    #[inline]
    pub(crate) fn due_catch_up(&self) -> Option<Duration> {
        if self.statement.has_caught_up.load(Ordering::Relaxed) { None } else { self.current_read_limit() }
    }

    /// Blocks until the replica has every commit that the statement must see. Fails with 55000 or 0A000 if that is not certain.
    #[inline]
    pub(crate) fn catch_up(&self) -> Result<()> {
        self.due_catch_up().map_or(Ok(()), |limit| self.block_until_current(limit))
    }

    #[cold]
    fn block_until_current(&self, limit: Duration) -> Result<()> {
        let _wait = self.interrupt.waiting(Wait::CurrentRead);
        self.server.store.block_until_current(limit)?;
        self.statement.has_caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Catches up without blocking. The caller must drop the future if the statement is interrupted.
    pub async fn await_catch_up(&self) -> Result<()> {
        let Some(limit) = self.due_catch_up() else { return Ok(()) };
        let _wait = self.interrupt.waiting(Wait::CurrentRead);
        self.server.store.wait_current(limit).await?;
        self.statement.has_caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Makes the next read catch up again. A connection must call this when input arrives, because the client may have learned of
    /// another commit before it sent that input.
    #[inline]
    pub fn forget_catch_up(&self) {
        self.statement.has_caught_up.store(false, Ordering::Relaxed);
    }
}
