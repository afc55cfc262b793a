//! The waits and the writes that keep a server's [roster](alluvium_monitoring::roster) of gateways' sessions true. All may block.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_monitoring::activity::SessionActivity;
use alluvium_monitoring::roster::Ticket;
use alluvium_storage::TreeId;

use super::server::Server;

/// The key of the record in the counters tree.
const RECORD_KEY: &[u8] = b"gateways";
/// The pause between two checks for a gateway's answer.
const POLL: Duration = Duration::from_millis(5);
/// The number of checks after which a gateway counts as unreachable. They take five seconds.
const MAX_POLLS: u32 = 1000;

impl Server {
    /// Makes the server keep the sessions of gateways in its roster. It must be called before the first session begins.
    pub fn serve_gateways(&self) {
        self.activity.roster().open(self.store.is_standby());
    }

    /// Reads the roster's record if that has not happened yet, and makes its changes durable.
    #[expect(clippy::disallowed_methods, reason = "a repeated request finds its terminated sessions gone")]
    pub fn synchronize_roster(&self) -> Result<()> {
        self.read_roster()?;
        if !self.activity.roster().has_changes() {
            return Ok(());
        }
        let tree = self.counters_tree()?;
        let branch = self.store.branch();
        // The lock keeps an older version from replacing a newer one.
        let writing = self.roster_writer.lock();
        let Some((record, version)) = self.activity.roster().changed_record(&branch) else { return Ok(()) };
        let lsn = self.store.put_immediate(tree, RECORD_KEY, record.into())?;
        drop(writing);
        self.store.block_until_durable(lsn)?;
        self.activity.roster().note_stored(version);
        Ok(())
    }

    pub(crate) fn read_roster(&self) -> Result<()> {
        if self.activity.roster().is_unread() {
            let record = self.store.get_newest(self.counters_tree()?, RECORD_KEY)?;
            self.activity.roster().read_record(&self.store.branch(), &record.unwrap_or_default());
        }
        Ok(())
    }

    fn counters_tree(&self) -> Result<TreeId> {
        Ok(self.catalogs.committed(POSTGRES_DATABASE_OID)?.counters())
    }

    /// Returns the ticket for a session of a gateway, after the gateway is in the durable record. Fails with 53300 if the roster is
    /// full, and with the error of the write if the record cannot be stored.
    pub fn enroll(&self, gateway: u64, number: u64, random_bits: u64) -> Result<Ticket> {
        self.read_roster()?;
        self.activity.roster().enroll(gateway, random_bits);
        self.synchronize_roster()?;
        let ticket = self.activity.roster().ticket(gateway, number);
        ticket.ok_or_else(|| SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "the roster of gateways' sessions is full"))
    }

    /// Waits until every session that can still resume has an entry. Call this before sessions are listed or counted. A gateway that
    /// supplies nothing for five seconds is given up.
    pub fn await_gateways(&self, interrupt: &Interrupt) -> Result<()> {
        if self.activity.roster().is_settled() {
            return Ok(());
        }
        self.read_roster()?;
        self.activity.roster().demand();
        let mut polls = 0;
        while self.activity.roster().is_awaiting() {
            interrupt.check()?;
            blocking::sleep(POLL);
            polls += 1;
            // The roster's ticks usually end the wait. They do not come while its server stops, or while the log is stalled.
            if polls == 3 * MAX_POLLS {
                self.activity.roster().stop_awaiting();
            }
        }
        // Only the end of a tenure must be durable. The view must not wait for a stalled log because of a termination.
        if self.activity.roster().is_settled() {
            return Ok(());
        }
        // An administrator must see the sessions of a server whose log is full. The write is tried again in the background.
        if let Err(error) = self.synchronize_roster() {
            tracing::warn!(%error, "cannot store the record of gateways");
        }
        interrupt.check()
    }

    /// Terminates sessions, and returns whether it is certain that none of them can resume on any compute. That is so when the
    /// terminations are durable, or when the gateways have acknowledged them. `interrupt` is that of the caller, which may be among them.
    pub fn terminate(&self, sessions: &[Arc<SessionActivity>], interrupt: &Interrupt) -> Result<bool> {
        let tickets: Vec<Ticket> = sessions.iter().filter_map(|session| self.activity.terminate(session)).collect();
        interrupt.check()?;
        // A session without a ticket has ended, has an older gateway, or has a gateway whose tenure has ended in memory.
        if tickets.is_empty() && !self.activity.roster().has_changes() {
            return Ok(true);
        }
        if !self.store.is_standby() && self.synchronize_roster().is_ok() {
            return Ok(true);
        }
        for _ in 0..MAX_POLLS {
            interrupt.check()?;
            if tickets.iter().all(|ticket| self.activity.roster().is_acknowledged(*ticket)) {
                return Ok(true);
            }
            blocking::sleep(POLL);
        }
        Ok(false)
    }
}
