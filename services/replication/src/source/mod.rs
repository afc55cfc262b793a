//! [`Source`]: a replication connection to the publisher of a subscription, which is PostgreSQL 14 or later, or Alluvium.

mod copy;
mod slot;
mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::{Catalog, Subscription};
use alluvium_protocol::client::{Client, ConnectionString, Row, violation};
use alluvium_session::Server;
use alluvium_storage::Lsn;
use alluvium_types::functions::system::information::SequencePosition;
use postgres_protocol::escape::{escape_identifier, escape_literal};

pub(crate) use self::snapshot::Snapshot;
use crate::{OriginProgress, Publisher, RelationName, ReplicationService};

/// The time for a command, other than the creation of a slot and COPY.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Settings that make the text of values exact, and keep the defaults of the source's role from cutting a copy short.
const PARAMETERS: [(&str, &str); 11] = [
    ("replication", "database"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("search_path", "pg_catalog"),
    ("row_security", "off"),
    // A repeated copy would begin in the middle of the table, and rows that come after higher keys are not loaded in bulk.
    ("synchronize_seqscans", "off"),
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("idle_session_timeout", "0"),
];

/// A replication connection to the publisher of a subscription, which is PostgreSQL 14 or later, or Alluvium.
pub struct Source {
    client: Client,
    publications: Vec<String>,
    /// The major version.
    version: u32,
    /// The system identifier.
    system: u64,
    /// The end of the source's log when the connection began.
    log_end: Lsn,
}

impl Source {
    /// Connects through the network of `server`. `interrupt` ends every wait of the connection.
    pub fn connect(server: &Server, subscription: &Subscription, interrupt: &Arc<Interrupt>) -> Result<Self> {
        let unreachable = || SqlError::unsupported("connecting to a publisher from a server without a network");
        let network = ReplicationService::of(server).host.as_ref().ok_or_else(unreachable)?.network();
        let mut string = connection_string(&*server.catalogs.committed(subscription.database)?, subscription)?;
        string.set("fallback_application_name", &subscription.name);
        let connected = Client::connect_in(&*network, &string, &PARAMETERS, interrupt);
        interrupt.check()?;
        let mut client = connected.map_err(|error| {
            // Unlike a failed connection, a publisher that asks for no password is not a transient problem.
            if error.state() == SqlState::PROHIBITED_SQL_STATEMENT_ATTEMPTED {
                return password_required("Non-superuser cannot connect if the server does not request a password.");
            }
            let message = format!("could not connect to the publisher: {}", error.message());
            let failure = SqlError::new(SqlState::CONNECTION_FAILURE, message);
            match &error.fields().detail {
                Some(detail) => failure.with_detail(detail),
                None => failure,
            }
        })?;
        client.set_timeout(Some(COMMAND_TIMEOUT));
        let version = client.query_one("SHOW server_version_num")?.parse::<u32>(0)? / 10_000;
        if version < 14 {
            return Err(SqlError::unsupported("a publisher older than PostgreSQL 14"));
        }
        if version >= 17 {
            client.query("SET transaction_timeout = 0")?;
        }
        let identity = client.query_one("IDENTIFY_SYSTEM")?;
        let publications = subscription.publications.clone();
        Ok(Self { client, publications, version, system: identity.parse(0)?, log_end: identity.parse(2)? })
    }

    /// The rows of `pg_publication_tables` that concern the subscription, as the end of a query.
    fn published_tables(&self) -> String {
        let names: Vec<String> = self.publications.iter().map(|name| escape_literal(name)).collect();
        format!("pg_publication_tables WHERE pubname IN ({})", names.join(", "))
    }

    fn require_failover_slots(&self) -> Result<()> {
        if self.version < 17 {
            return Err(SqlError::unsupported("the option failover with a publisher older than PostgreSQL 17"));
        }
        Ok(())
    }

    fn relation_names(&mut self, query: &str) -> Result<Vec<RelationName>> {
        let name = |row: &Row| Ok(RelationName { schema: row.text(0)?.to_owned(), name: row.text(1)?.to_owned() });
        self.client.query(query)?.iter().map(name).collect()
    }

    fn texts(&mut self, query: &str) -> Result<Vec<String>> {
        self.client.query(query)?.iter().map(|row| row.text(0).map(str::to_owned)).collect()
    }

    /// Runs a command that may wait for the source's transactions, or send nothing for a long time.
    fn without_timeout<T>(&mut self, run: impl FnOnce(&mut Client) -> T) -> T {
        self.client.set_timeout(None);
        let result = run(&mut self.client);
        self.client.set_timeout(Some(COMMAND_TIMEOUT));
        result
    }
}

/// Returns the connection string of a subscription. Under `password_required`, it makes the client refuse a publisher that
/// asks for no password. An ordinary role could otherwise use the trust that the publisher places in this server's address.
pub(crate) fn connection_string(catalog: &Catalog, subscription: &Subscription) -> Result<ConnectionString> {
    let mut string = ConnectionString::parse(&subscription.connection.0)?;
    if subscription.password_required && !catalog.is_superuser(subscription.owner) {
        if string.get("password").is_none() {
            return Err(password_required("Non-superusers must provide a password in the connection string."));
        }
        string.set("require_auth", "!none");
    }
    Ok(string)
}

fn password_required(detail: &str) -> SqlError {
    SqlError::new(SqlState::PROHIBITED_SQL_STATEMENT_ATTEMPTED, "password is required").with_detail(detail)
}

/// Returns a qualified name that is always quoted, since the source may have other keywords.
fn qualified(relation: &RelationName) -> String {
    format!("{}.{}", escape_identifier(&relation.schema), escape_identifier(&relation.name))
}

impl Publisher for Source {
    fn publications(&mut self) -> Result<Vec<String>> {
        self.texts("SELECT pubname FROM pg_publication")
    }

    fn tables(&mut self) -> Result<Vec<RelationName>> {
        // A partition is sent as its highest published ancestor, and must not be copied a second time.
        let query = format!(
            "WITH published AS (
                 SELECT c.oid, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
                 WHERE (n.nspname, c.relname) IN (SELECT schemaname, tablename FROM {}))
             SELECT nspname, relname FROM published
             EXCEPT SELECT p.nspname, p.relname FROM published p, pg_partition_ancestors(p.oid) a, published above
             WHERE above.oid = a.relid AND above.oid <> p.oid",
            self.published_tables()
        );
        self.relation_names(&query)
    }

    fn sequences(&mut self) -> Result<Vec<RelationName>> {
        self.relation_names(
            "SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
             WHERE c.relkind = 'S' AND c.relpersistence <> 't'",
        )
    }

    fn positions(&mut self, sequences: &[RelationName]) -> Result<Vec<SequencePosition>> {
        /// The number of sequences that are read in one round trip. Each takes a lock at the source.
        const BATCH: usize = 500;
        let select = |name| format!("SELECT last_value, is_called FROM {}", qualified(name));
        let mut positions = Vec::new();
        for batch in sequences.chunks(BATCH) {
            let rows = self.client.query(&batch.iter().map(select).collect::<Vec<_>>().join(";"))?;
            if rows.len() != batch.len() {
                return Err(violation("expected one row for each sequence"));
            }
            for row in rows {
                positions.push(SequencePosition { last_value: row.parse(0)?, is_called: row.text(1)? == "t" });
            }
        }
        Ok(positions)
    }

    fn create_slot(&mut self, slot: &str, failover: bool) -> Result<OriginProgress> {
        let options = if failover {
            self.require_failover_slots()?;
            "(SNAPSHOT 'nothing', FAILOVER)"
        } else {
            "NOEXPORT_SNAPSHOT"
        };
        let command = format!("CREATE_REPLICATION_SLOT {} LOGICAL pgoutput {options}", escape_identifier(slot));
        let lsn = self.without_timeout(|client| client.query_one(&command))?.parse(1)?;
        Ok(OriginProgress { system: self.system, lsn, last_commit: Lsn::ZERO })
    }

    fn alter_slot(&mut self, slot: &str, failover: bool) -> Result<()> {
        self.require_failover_slots()?;
        self.client
            .query(&format!("ALTER_REPLICATION_SLOT {} (FAILOVER {failover})", escape_identifier(slot)))
            .map(drop)
    }

    fn drop_slot(&mut self, slot: &str) -> Result<()> {
        let command = format!("DROP_REPLICATION_SLOT {}", escape_identifier(slot));
        self.take_slot(slot, |source| source.client.query(&command).map(drop))
    }
}
