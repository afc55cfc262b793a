//! [`Server`]: a session on one side, with settings that no default of a role or database can disturb.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_protocol::client::{Client, Row};
use postgres_protocol::escape::escape_literal;

use crate::{Address, failure, now};

/// The settings of every session. The owner of a database can store `role`. The session would then take that owner for the importing
/// role and trust its code, which could return to the role of the login.
const SETTINGS: &str = "SET ROLE NONE; SET search_path = ''; SET default_transaction_read_only = off;
    SET default_transaction_isolation = 'read committed'; SET statement_timeout = 0; SET lock_timeout = 0;
    SET idle_in_transaction_session_timeout = 0; SET idle_session_timeout = 0; SET row_security = off;
    SET check_function_bodies = off; SET standard_conforming_strings = on; SET client_min_messages = notice;
    SET DateStyle = ISO; SET IntervalStyle = postgres; SET extra_float_digits = 3; SET bytea_output = hex;
    SET array_nulls = on; SET xmloption = content; SET transform_null_equals = off; SET quote_all_identifiers = off;
    SET exit_on_error = off; SET synchronous_commit = on; SET alluvium_import.bypass = on";

/// The setting under which both sides print a time alike.
pub(crate) const UTC: &str = "SET TimeZone = 'UTC'";

/// Settings that keep a statement with a password out of PostgreSQL's log and statistics.
const UNLOGGED: [&str; 6] = [
    "log_statement = none",
    "log_min_error_statement = panic",
    "log_min_duration_statement = -1",
    "log_min_duration_sample = -1",
    "log_transaction_sample_rate = 0",
    "pg_stat_statements.track = none",
];

/// The time that a lock, a slot or the end of a session is waited for.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// The interval between polls of a condition that writers may be waiting for.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The longest time for which a request for a table's lock holds up the application.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);

/// One of the two databases.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Target,
}

impl std::fmt::Display for Side {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(if *self == Self::Source { "source" } else { "target" })
    }
}

impl Side {
    /// Returns `error` with a message that names the source or target and includes all details.
    fn explain(self, error: &SqlError) -> SqlError {
        let fields = error.fields();
        let parts = [Some(error.message()), fields.detail.as_deref(), fields.hint.as_deref()];
        SqlError::new(error.state(), format!("{self}: {}", parts.into_iter().flatten().collect::<Vec<_>>().join("; ")))
    }
}

/// Returns an SQL expression for an array of texts.
pub(crate) fn text_array(texts: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let literals = Vec::from_iter(texts.into_iter().map(|text| escape_literal(text.as_ref())));
    format!("ARRAY[{}]::pg_catalog.text[]", literals.join(", "))
}

/// A session at the source or the target, with settings that no default of a role or database can disturb.
pub(crate) struct Server {
    client: Client,
    address: Address,
    interrupt: Arc<Interrupt>,
    pub side: Side,
    /// Whether the server is Alluvium rather than PostgreSQL.
    pub is_alluvium: bool,
    /// The major version.
    pub version: u32,
    /// Whether `session_replication_role` could be set, so that triggers and foreign keys ignore this session.
    pub is_replica: bool,
    /// The time after which every call fails.
    pub deadline: Option<Instant>,
}

impl Server {
    pub fn connect(side: Side, address: &Address, interrupt: &Arc<Interrupt>) -> Result<Self> {
        Self::connect_with(side, address, interrupt, &[])
    }

    fn connect_with(
        side: Side,
        address: &Address,
        interrupt: &Arc<Interrupt>,
        parameters: &[(&str, &str)],
    ) -> Result<Self> {
        let client =
            Client::connect(&address.for_client()?, parameters, interrupt).map_err(|error| side.explain(&error))?;
        let address = address.clone();
        let interrupt = interrupt.clone();
        let mut server = Self {
            client,
            address,
            interrupt,
            side,
            is_alluvium: false,
            version: 0,
            is_replica: false,
            deadline: None,
        };
        server.version = server.value::<u32>("SHOW server_version_num")? / 10_000;
        let is_alluvium = server.value::<String>("SELECT pg_catalog.version()")?.contains("Alluvium");
        if server.version < 14 {
            return Err(failure(format!("the {side} is older than PostgreSQL 14")));
        }
        server.is_alluvium = is_alluvium;
        server.run(SETTINGS)?;
        if is_alluvium || server.version >= 17 {
            server.run("SET transaction_timeout = 0")?;
        }
        server.is_replica = server.run_if_permitted("SET session_replication_role = replica")?;
        if is_alluvium && !server.is_replica {
            return Err(failure(format!("the role at the {side} must be a superuser")));
        }
        if is_alluvium {
            // An imported event trigger that is enabled as ALWAYS would run its function as the importing role.
            server.run("SET event_triggers = off")?;
            // A statement that the command has given up must neither keep its locks nor take effect later.
            server.run("SET client_connection_check_interval = 250")?;
        }
        // Each side has a fence of its own.
        server.run("SET alluvium.publish_ddl = off")?;
        Ok(server)
    }

    /// Opens another session of the same kind.
    pub fn sibling(&self) -> Result<Self> {
        Self::connect(self.side, &self.address, &self.interrupt)
    }

    /// Runs a query in a new session, which has the settings that the application would have with this role.
    pub fn fresh_rows(&self, sql: &str) -> Result<Vec<Row>> {
        let rows = Client::connect(&self.address.for_client()?, &[], &self.interrupt).and_then(|mut client| {
            client.set_timeout(Some(PATIENCE));
            client.query(sql)
        });
        rows.map_err(|error| self.side.explain(&error))
    }

    /// Returns whether the server answers a login of `role` by saying that `password` is wrong.
    pub fn refuses_password(&self, role: &str, password: &str) -> bool {
        let address = self.address.with_role(role).with("password", password);
        let login = address.for_client().and_then(|string| Client::connect(&string, &[], &self.interrupt));
        login.is_err_and(|error| {
            error.state() == SqlState::INVALID_PASSWORD || error.message().contains("password authentication failed")
        })
    }

    /// The keyword `options` of the connection string.
    pub fn startup_options(&self) -> &str {
        self.address.get("options").unwrap_or_default()
    }

    /// Opens a session that also takes replication commands.
    pub fn replication_sibling(&self) -> Result<Self> {
        Self::connect_with(self.side, &self.address, &self.interrupt, &[("replication", "database")])
    }

    /// Connects for the import `name`, and ends the sessions of its earlier commands, which may still be running a statement.
    /// Two commands that do so at once cannot both keep their session.
    pub fn claim(side: Side, address: &Address, name: &str, interrupt: &Arc<Interrupt>) -> Result<Self> {
        let application = format!("{name}_ctl");
        let mut server = Self::connect(side, &address.with("application_name", &application), interrupt)?;
        let terminate = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = {} AND pid <> pg_backend_pid()",
            escape_literal(&application)
        );
        server.wait_until("the end of an earlier command", |server| Ok(!server.exists(&terminate)?))?;
        Ok(server)
    }

    /// Makes one call of the client within the deadline.
    pub fn call<T>(&mut self, call: impl FnOnce(&mut Client) -> Result<T>) -> Result<T> {
        self.client.set_timeout(self.deadline.map(|deadline| deadline.saturating_duration_since(now())));
        call(&mut self.client).map_err(|error| self.side.explain(&error))
    }

    pub fn rows(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.call(|client| client.query(sql))
    }

    pub fn row(&mut self, sql: &str) -> Result<Row> {
        self.call(|client| client.query_one(sql))
    }

    /// Runs statements. Outside a transaction block they commit together.
    pub fn run(&mut self, sql: &str) -> Result<()> {
        self.rows(sql).map(drop)
    }

    /// Runs statements, and returns false if the role lacks a privilege.
    pub fn run_if_permitted(&mut self, sql: &str) -> Result<bool> {
        match self.run(sql) {
            Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    /// Keeps later statements out of PostgreSQL's log, as far as the role may.
    pub fn stop_logging(&mut self) -> Result<()> {
        UNLOGGED.iter().try_for_each(|setting| self.run_if_permitted(&format!("SET {setting}")).map(drop))
    }

    pub fn value<T: std::str::FromStr>(&mut self, sql: &str) -> Result<T> {
        self.row(sql)?.parse(0)
    }

    /// The values of the first column.
    pub fn names(&mut self, sql: &str) -> Result<BTreeSet<String>> {
        self.rows(sql)?.iter().map(|row| row.parse(0)).collect()
    }

    pub fn exists(&mut self, sql: &str) -> Result<bool> {
        Ok(!self.rows(sql)?.is_empty())
    }

    /// A random text of 32 hexadecimal digits.
    pub fn random_text(&mut self) -> Result<String> {
        self.value("SELECT replace(gen_random_uuid()::text, '-', '')")
    }

    pub fn database(&self) -> &str {
        self.address.database()
    }

    /// The notices of the last statements.
    pub fn notices(&self) -> &[SqlError] {
        self.client.notices()
    }

    /// Polls a condition for up to [`PATIENCE`].
    pub fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> Result<bool>) -> Result<()> {
        let begun = now();
        let explain =
            |error: SqlError| SqlError::new(error.state(), format!("{}, while waiting for {what}", error.message()));
        while !holds(self).map_err(explain)? {
            if now() - begun > PATIENCE {
                return Err(explain(failure(format!("{}: timeout expired", self.side))));
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Runs DDL on a table that the application is using, without letting its statements queue up behind the lock.
    pub fn alter_busy_table(&mut self, table: &str, ddl: &str) -> Result<()> {
        self.begin_on_busy_table(table, &format!("{ddl}; COMMIT"))
    }

    /// Begins a transaction with statements that lock a table which the application is using.
    pub fn begin_on_busy_table(&mut self, table: &str, statements: &str) -> Result<()> {
        // The first lock blocks no reader or writer, and is awaited for long enough to cancel an autovacuum.
        let script = format!(
            "BEGIN; SET LOCAL lock_timeout = '10s'; LOCK TABLE ONLY {table} IN SHARE UPDATE EXCLUSIVE MODE;
             SET LOCAL lock_timeout = {}; {statements}",
            LOCK_TIMEOUT.as_millis()
        );
        self.wait_until(&format!("the transactions that use {table}"), |server| match server.run(&script) {
            Err(error) if [SqlState::LOCK_NOT_AVAILABLE, SqlState::DEADLOCK_DETECTED].contains(&error.state()) => {
                server.run("ROLLBACK")?;
                std::thread::park_timeout(LOCK_TIMEOUT * 4);
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        })
    }
}
