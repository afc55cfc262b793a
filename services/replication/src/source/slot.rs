//! The slot of a subscription: the checks that it continues the origin, and its takeover from an earlier connection.

use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_protocol::client::Client;
use alluvium_storage::Lsn;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::Source;
use crate::OriginProgress;

/// The pauses between the attempts to take a slot that is in use.
const TAKEOVER_PAUSES_MS: [u64; 6] = [20, 50, 100, 300, 1000, 2000];

fn gap(detail: String) -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "the publisher cannot continue the subscription without a gap",
    )
    .with_detail(detail)
}

impl Source {
    /// Fails with 55000 unless the position `origin` belongs to this source's log.
    pub(crate) fn check_system(&self, origin: OriginProgress) -> Result<()> {
        let system = self.system;
        let end = self.log_end;
        if system != origin.system {
            return Err(gap(format!("Its system identifier is {system}, and was {}.", origin.system)));
        }
        if end < origin.last_commit {
            return Err(gap(format!("Its log ends at {end}, before the applied commit at {}.", origin.last_commit)));
        }
        Ok(())
    }

    /// Checks that a slot still has every commit from `origin` on, and returns that origin. If `origin` is `None`, the
    /// slot's position becomes the origin.
    pub(crate) fn check_slot(&mut self, slot: &str, origin: Option<OriginProgress>) -> Result<OriginProgress> {
        origin.map_or(Ok(()), |origin| self.check_system(origin))?;
        let rows = self.client.query(&format!(
            "SELECT confirmed_flush_lsn, wal_status FROM pg_replication_slots
             WHERE slot_name = {} AND plugin = 'pgoutput' AND database = current_database()",
            escape_literal(slot)
        ))?;
        let Some(row) = rows.first() else {
            let message =
                format!("replication slot \"{slot}\" with plugin pgoutput does not exist in the publisher's database");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        };
        if row.optional(1)? == Some("lost") {
            return Err(gap(format!("Replication slot \"{slot}\" has been invalidated.")));
        }
        let confirmed: Lsn = row.parse(0)?;
        let origin = origin.unwrap_or(OriginProgress { system: self.system, lsn: confirmed, last_commit: Lsn::ZERO });
        if confirmed > origin.lsn {
            let applied = origin.lsn;
            return Err(gap(format!(
                "Replication slot \"{slot}\" is at {confirmed}, but changes are applied only up to {applied}."
            )));
        }
        Ok(origin)
    }

    /// The `wal_sender_timeout` of the connection, unless it is disabled.
    pub(crate) fn sender_timeout(&mut self) -> Result<Option<Duration>> {
        let query = "SELECT (extract(epoch FROM current_setting('wal_sender_timeout')::interval) * 1000)::int8";
        let timeout_ms: u64 = self.client.query_one(query)?.parse(0)?;
        Ok((timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)))
    }

    /// Starts streaming from `slot` at the subscription's stored position.
    pub(crate) fn start_stream(mut self, slot: &str, origin: OriginProgress) -> Result<Client> {
        let names: Vec<String> = self.publications.iter().map(|name| escape_identifier(name)).collect();
        // Literals of replication commands have no backslash escapes.
        let command = format!(
            "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names '{}')",
            escape_identifier(slot),
            origin.lsn,
            names.join(",").replace('\'', "''")
        );
        self.take_slot(slot, |source| {
            // The slot's holder may have moved it meanwhile.
            source.check_slot(slot, Some(origin))?;
            source.client.begin_stream(&command)
        })?;
        Ok(self.client)
    }

    /// Runs a command that needs the slot. The sender of a failed primary or link may still hold it, and is terminated. A consumer
    /// with another application name is left alone.
    pub(super) fn take_slot(&mut self, slot: &str, command: impl Fn(&mut Self) -> Result<()>) -> Result<()> {
        let terminate = format!(
            "SELECT pg_terminate_backend(a.pid) FROM pg_replication_slots s JOIN pg_stat_activity a ON a.pid = s.active_pid
             WHERE s.slot_name = {} AND a.pid <> pg_backend_pid() AND a.usename = current_user
                 AND a.application_name = current_setting('application_name')",
            escape_literal(slot)
        );
        for pause_ms in TAKEOVER_PAUSES_MS {
            match command(self) {
                Err(error) if error.state() == SqlState::OBJECT_IN_USE => drop(self.client.query(&terminate)?),
                outcome => return outcome,
            }
            blocking::sleep(Duration::from_millis(pause_ms));
        }
        command(self)
    }
}
