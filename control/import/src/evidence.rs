//! [`Evidence`]: the tables whose rows are known to be equal on both sides.
//!
//! Equal definitions do not prove equal rows. DDL can compute new values, and none of them is in the stream. So a comparison is stored
//! with the [`Stamp`] of its table, which covers the ways in which rows change outside the stream. It counts only while the table has
//! that stamp. Stamps are read before the snapshots of a comparison, so a change in between outdates it.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use serde::{Deserialize, Serialize};

use crate::server::Server;
use crate::stream::Stream;
use crate::{dump, fence};

/// A fingerprint of a table in the source and the target, which changes when rows may have changed outside replication.
/// A comparison of the table is valid only while the fingerprint stays the same.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// A hash of the versions of the table's columns and their types.
    definition: String,
    /// The numbers of the table's data files.
    files: String,
    /// A hash of the counts of the events that may have affected any table.
    incidents: String,
}

/// The fingerprints of the replicated tables, by quoted name. A changed fingerprint invalidates an earlier comparison.
pub(crate) type Stamps = BTreeMap<String, Stamp>;

/// A reason to doubt that a table has the same rows on both sides.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Doubt {
    /// The table has not been compared since its copy, or since a schema change was accepted.
    Unverified,
    /// The table's last comparison found differences, or its rows are being replaced.
    Differs,
    /// DDL has changed the table on one of the sides.
    Altered,
    /// Replication may have lost a change, or a session has bypassed the block on writes.
    Disturbed,
    /// Only the table's data file is new, as after TRUNCATE or VACUUM FULL. Applications do that routinely, so a
    /// cutover or rollback compares such a table itself.
    NewFile,
}

impl std::fmt::Display for Doubt {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Unverified => "has not been verified",
            Self::Differs => "has rows that differ",
            Self::Altered => "has been created, altered or rewritten",
            Self::Disturbed => "has not been verified since a restart, a fault of the stream or a write by hand",
            Self::NewFile => "has been truncated or compacted",
        })
    }
}

/// For each table by quoted name, the reason why its rows may differ between source and target.
pub(crate) type Doubts = BTreeMap<String, Doubt>;

#[derive(Serialize, Deserialize)]
struct Record {
    stamp: Stamp,
    /// The reason why the table may differ, or `None` if its rows were equal under this stamp.
    doubt: Option<Doubt>,
}

/// The verification state of each table of one stream.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Evidence(BTreeMap<String, Record>);

impl Evidence {
    /// Creates a record with the same verification result for every table.
    pub fn uniform(stamps: Stamps, doubt: Option<Doubt>) -> Self {
        Self(stamps.into_iter().map(|(table, stamp)| (table, Record { stamp, doubt })).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn record(&mut self, table: &str, stamp: &Stamp, doubt: Option<Doubt>) {
        self.0.insert(table.to_owned(), Record { stamp: stamp.clone(), doubt });
    }

    /// Invalidates every earlier result that found a table's rows equal.
    pub fn expire(&mut self) {
        for record in self.0.values_mut() {
            record.doubt.get_or_insert(Doubt::Unverified);
        }
    }

    /// Returns the tables whose rows are not known to be equal in both databases, given the tables' current
    /// fingerprints.
    pub fn doubts(&self, stamps: &Stamps) -> Doubts {
        stamps.iter().filter_map(|(table, stamp)| Some((table.clone(), self.doubt(table, stamp)?))).collect()
    }

    fn doubt(&self, table: &str, stamp: &Stamp) -> Option<Doubt> {
        match self.0.get(table).filter(|record| record.stamp.definition == stamp.definition) {
            None => Some(Doubt::Altered),
            Some(record) if record.doubt.is_some() => record.doubt,
            Some(record) if record.stamp.incidents != stamp.incidents => Some(Doubt::Disturbed),
            Some(record) => (record.stamp.files != stamp.files).then_some(Doubt::NewFile),
        }
    }
}

/// Reads the current fingerprints of the replicated tables, which show whether earlier comparisons are still valid.
pub(crate) fn stamps(stream: &mut Stream<'_>) -> Result<Stamps> {
    let incidents = incidents(stream)?;
    let published = versions(stream.from, &stream.name)?;
    let subscribed = versions(stream.to, &stream.name)?;
    let stamp = |table: String| {
        // A table that has just been created lacks a version, and gets a stamp that it will never have again.
        let sides = [&published, &subscribed].map(|side| side.get(&table).cloned().unwrap_or_default());
        let definition = dump::hash(&format!("{};{}", sides[0].definition, sides[1].definition));
        let files = format!("{} {}", sides[0].file, sides[1].file);
        (table, Stamp { definition, files, incidents: incidents.clone() })
    };
    Ok(stream.tables()?.into_iter().map(stamp).collect())
}

/// The definition and the data file of a table in one of the two databases.
#[derive(Clone, Default)]
struct Version {
    definition: String,
    file: u32,
}

/// The expression for the version of a row of a catalog. Alluvium's catalogs have none, and it counts a table's rewrites instead.
fn row_version(server: &Server) -> &'static str {
    if server.is_alluvium { "0" } else { "xmin" }
}

fn versions(server: &mut Server, stream: &str) -> Result<BTreeMap<String, Version>> {
    let rewrites = "UNION ALL SELECT relid, rewrites::text FROM alluvium_table_rewrites";
    let query = include_str!("sql/stamps.sql")
        .replace("{relations}", include_str!("sql/relations.sql"))
        .replace("{version}", row_version(server))
        .replace("{rewrites}", if server.is_alluvium { rewrites } else { "" })
        .replace("{stream}", stream);
    let rows = server.rows(&query)?;
    rows.iter().map(|row| Ok((row.parse(0)?, Version { definition: row.parse(1)?, file: row.parse(2)? }))).collect()
}

/// Returns a hash of the counts of events that may have affected any table. Subscription errors are included, because
/// the user may have resolved one by skipping a transaction.
fn incidents(stream: &mut Stream<'_>) -> Result<String> {
    let Stream { name, from, to, .. } = stream;
    let version = row_version(from);
    let publication = from.names(&format!(
        "SELECT concat_ws(' ', oid, pubinsert, pubupdate, pubdelete, pubtruncate, {version}) FROM pg_publication WHERE pubname = '{name}'"
    ))?;
    let counts = if to.is_alluvium {
        // The counts begin at zero in another process, which would hide the events before a restart or a failover.
        "concat_ws(' ', subid, errors, missing_rows, extract(epoch FROM pg_postmaster_start_time())) FROM alluvium_subscriptions"
    } else if to.version >= 15 {
        // A crash resets all statistics. Only those of the whole server show when that was.
        "concat_ws(' ', subid, apply_error_count, extract(epoch FROM stats_reset), (SELECT extract(epoch FROM stats_reset) FROM pg_stat_archiver))
         FROM pg_stat_subscription_stats"
    } else {
        "oid FROM pg_subscription"
    };
    let subscription = to.names(&format!("SELECT {counts} WHERE subname = '{name}'"))?;
    let parts = Vec::from_iter(publication.into_iter().chain(subscription));
    Ok(dump::hash(&format!("{};{}", parts.join(";"), fence::bypasses(to)?)))
}
