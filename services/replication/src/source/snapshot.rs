//! [`Snapshot`]: the one state of the source at which the jobs of an initial copy read all tables.
//!
//! The creation of a slot gives a snapshot with its position in the log. It waits for the source's open transactions, so only the first
//! job creates one. The others import its snapshot. Each job then stays in one transaction.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::Lsn;
use postgres_protocol::escape::escape_literal;

use super::{Source, qualified};
use crate::RelationName;

const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";

/// An exported snapshot.
pub(crate) struct Snapshot {
    name: String,
    /// The snapshot holds exactly the commits below this position.
    pub lsn: Lsn,
    /// The [`Source::name_digests`] of all tables when the snapshot was taken.
    digests: BTreeSet<String>,
}

impl Source {
    /// Begins a transaction at a new snapshot, which other connections can import while this one lasts.
    pub(crate) fn export_snapshot(&mut self) -> Result<Snapshot> {
        let process: u32 = self.client.query_one("SELECT pg_backend_pid()")?.parse(0)?;
        let slot = format!("copy_{process}_{}", self.log_end.0);
        self.client.query(BEGIN)?;
        let create = format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT");
        let lsn = self.without_timeout(|client| client.query_one(&create))?.parse(1)?;
        // The transaction keeps the snapshot without the slot.
        self.client.query(&format!("DROP_REPLICATION_SLOT {slot}"))?;
        let name = self.client.query_one("SELECT pg_export_snapshot()")?.text(0)?.to_owned();
        Ok(Snapshot { name, lsn, digests: self.name_digests("c.relkind IN ('r', 'p')")? })
    }

    /// Begins a transaction at a snapshot. False if its exporter has ended, or is connected to another server of the source.
    pub(crate) fn import_snapshot(&mut self, snapshot: &Snapshot) -> Result<bool> {
        /// The errors for an unknown snapshot, which differ between versions.
        const UNKNOWN: [SqlState; 3] =
            [SqlState::INVALID_PARAMETER_VALUE, SqlState::UNDEFINED_OBJECT, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE];
        self.client.query(BEGIN)?;
        match self.client.query(&format!("SET TRANSACTION SNAPSHOT {}", escape_literal(&snapshot.name))) {
            Err(error) if UNKNOWN.contains(&error.state()) => self.client.query("ROLLBACK").map(|_| false),
            outcome => outcome.map(|_| true),
        }
    }

    /// Locks a table with its partitions. 40001 if the snapshot cannot read it, so that the next attempt takes another.
    ///
    /// In PostgreSQL, a table that was rewritten after a snapshot looks empty in it, without an error. Queries of `pg_class` see the
    /// snapshot, while names and functions see the present. Alluvium answers 40001 by itself.
    pub(super) fn lock_unchanged(&mut self, name: &RelationName, snapshot: &Snapshot) -> Result<()> {
        let relation = qualified(name);
        let oid = format!("{}::regclass", escape_literal(&relation));
        // LOCK TABLE would need a privilege on the whole table, and the role may have one only on the published columns.
        let lock = if self.client.query_one("SELECT version()")?.text(0)?.contains("Alluvium") {
            // Alluvium takes a statement's locks only when it runs that statement.
            format!("SELECT FROM ONLY {relation} LIMIT 0")
        } else {
            // PostgreSQL's planner would run functions of the table's indexes. `pg_partition_tree` locks the partitions.
            format!("PREPARE locking AS SELECT FROM ONLY {relation}; DEALLOCATE locking")
        };
        self.without_timeout(|client| client.query(&lock))?;
        let changed = self.client.query(&format!(
            "SELECT 1 FROM (SELECT {oid} UNION SELECT relid FROM pg_partition_tree({oid})) present (id)
             WHERE NOT EXISTS (
                 SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
                 WHERE c.oid = id AND (c.relfilenode = 0 OR c.relfilenode = pg_relation_filenode(id))
                     AND CASE WHEN id = {oid} THEN n.nspname = {} AND c.relname = {} ELSE c.relispartition END)",
            escape_literal(&name.schema),
            escape_literal(&name.name)
        ))?;
        if changed.is_empty() && self.has_same_names(&oid, snapshot)? {
            return Ok(());
        }
        let message = format!("table \"{name}\" was altered or replaced at the publisher during the initial copy");
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message))
    }

    /// Whether the names of a table and its columns mean what they did at the snapshot. `oid` is an expression for the table.
    ///
    /// COPY resolves names in the present. If a name has passed to another column, it reads the wrong values without an error.
    fn has_same_names(&mut self, oid: &str, snapshot: &Snapshot) -> Result<bool> {
        // In PostgreSQL, `pg_attribute` shows the snapshot, and `pg_identify_object` the present.
        let renamed = self.client.query(&format!(
            "SELECT 1 FROM pg_attribute, pg_identify_object('pg_class'::regclass, {oid}, 0) whole,
                 pg_identify_object('pg_class'::regclass, {oid}, attnum) part
             WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped
                 AND part.identity IS DISTINCT FROM whole.identity || '.' || quote_ident(attname)"
        ))?;
        // In Alluvium, both show the present.
        Ok(renamed.is_empty() && self.name_digests(&format!("c.oid = {oid}"))?.is_subset(&snapshot.digests))
    }

    /// For each table `c` that meets a condition, its OID with a hash of its name and those of its columns.
    fn name_digests(&mut self, condition: &str) -> Result<BTreeSet<String>> {
        let query = format!(
            "SELECT concat_ws(' ', c.oid, sum(hashtextextended(format('%I.%I.%I', nspname, relname, attname), attnum)))
             FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute ON attrelid = c.oid
             WHERE {condition} AND attnum > 0 AND NOT attisdropped GROUP BY c.oid"
        );
        Ok(self.texts(&query)?.into_iter().collect())
    }
}
