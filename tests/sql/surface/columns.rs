//! Each computed column of each system relation gets a value from a running server.
//!
//! A column that its producer does not set is NULL, or zero if it is NOT NULL. The test therefore brings a server into a state in
//! which every column has another value in some row. It does not check that the value is right.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use tokio_postgres::Client;

use super::description::{self, Column, Content, Relation};
use crate::harness::tools::{repository, succeeded};
use crate::harness::{Program, binary, config, connect};

/// The kind of reason for which a column shows no value.
#[derive(Clone, Copy)]
enum Gap {
    /// The server never has a value.
    Unset,
    /// The value needs a state that the test does not create. The producer's file must at least name the column.
    Unreached(&'static str),
    /// Like `Unreached`, but the state can arise by chance, so a value does not make the entry stale.
    Occasional(&'static str),
}

/// The relations and columns that need not show a value.
const GAPS: &[(&str, &str, Gap)] = &[
    // ALTER SYSTEM refuses an invalid value, and there is no file that could be edited.
    ("pg_file_settings", "error", Gap::Unset),
    // These counters cannot be reset. PostgreSQL also shows NULL until the first reset.
    ("pg_stat_subscription_stats", "stats_reset", Gap::Unset),
    // System tables are computed, so they have no indexes, and are neither counted nor analyzed.
    ("pg_stat_sys_tables", "idx_scan last_idx_scan idx_tup_fetch", Gap::Unset),
    ("pg_stat_sys_tables", "n_live_tup n_mod_since_analyze last_analyze last_autoanalyze", Gap::Unset),
    ("pg_stat_xact_sys_tables", "idx_scan idx_tup_fetch", Gap::Unset),
    ("pg_statio_sys_tables", "idx_blks_read idx_blks_hit", Gap::Unset),
    // The slot must have fallen so far behind that it is lost.
    ("pg_replication_slots", "invalidation_reason", Gap::Unreached("replication/slots.rs")),
    // The test stops a rewrite while it scans the old table, which is before it loads the new one.
    ("pg_stat_progress_cluster", "heap_tuples_written", Gap::Unreached("schema_changes.rs")),
    // Only VACUUM FULL counts indexes, and it calls no function in which the test could stop it.
    ("pg_stat_progress_cluster", "index_rebuild_count", Gap::Unreached("schema_changes.rs")),
    // The session must come through a gateway.
    ("alluvium_sessions", "pinned_by", Gap::Unreached("cluster.rs")),
    // An external object store must have been registered.
    ("alluvium_stores", "name url acl", Gap::Unreached("replication/stores.rs")),
    // A columnar copy must have been stored in the background, or refused.
    ("alluvium_columnar_tables", "stored_lsn refusal", Gap::Occasional("cluster.rs")),
    // The view has rows only while writers are throttled.
    ("alluvium_log_rate", "component reason lag_bytes limit_bytes delay_us_per_kib", Gap::Occasional("cluster.rs")),
    ("alluvium_log_rate", "drain_bytes_per_second append_bytes_per_second", Gap::Occasional("cluster.rs")),
];

const ACCESS_RULES: &str = "host all all 127.0.0.1/32 trust\nhostssl all all all trust clientcert=verify-ca\n";

/// The publications to which `columns.sql` subscribes.
const PUBLICATIONS: &str = "
    CREATE TABLE sent (id int PRIMARY KEY); INSERT INTO sent VALUES (0); CREATE PUBLICATION sent FOR TABLE sent;
    CREATE TABLE refused (id int PRIMARY KEY); CREATE PUBLICATION refused FOR TABLE refused;
    CREATE TABLE copied AS SELECT 5000 AS id; CREATE PUBLICATION copied FOR TABLE copied";

/// A query that lacks an index, and one that needs a columnar copy.
const QUERIES: &str = "
    SET alluvium.columnar = off; SELECT a FROM replanned WHERE id = 7;
    SET alluvium.columnar = force; SELECT sum(a) FROM busy; RESET alluvium.columnar";

/// Statements that stop in the function `pause`, so that the views of progress have rows.
const PAUSED: [&str; 4] = [
    "ANALYZE sampled",
    "COPY (SELECT pause(5000)) TO STDOUT",
    "CREATE INDEX ON indexed (pause(id))",
    "ALTER TABLE rewritten ALTER a TYPE bigint USING pause(a)",
];

/// The time for which background work may delay a value.
const PATIENCE: Duration = Duration::from_secs(40);

fn gap(relation: &str, column: &str) -> Option<Gap> {
    let found = GAPS.iter().find(|(name, columns, _)| *name == relation && columns.split(' ').any(|it| it == column));
    found.map(|(.., gap)| *gap)
}

/// Returns an aggregate that counts the rows in which a column differs from the default of `Rows::new`.
fn count_values(column: &Column) -> String {
    const WITH_ZERO: [&str; 11] =
        ["bool", "int2", "int4", "int8", "float4", "float8", "oid", "regproc", "xid", "name", "char"];
    if column.not_null && WITH_ZERO.contains(&column.type_name) {
        format!("count(*) FILTER (WHERE r.{}::text NOT IN ('0', '-', 'false', ''))", column.name)
    } else {
        format!("count(r.{})", column.name)
    }
}

/// Removes the columns that show a value. Background work sets some values, so this repeats `activity` and reads again until
/// only gaps remain or the time is over.
async fn remove_produced(client: &Client, relations: &mut [Relation], activity: &[(&Client, &str)]) {
    let begun = Instant::now();
    loop {
        for (session, statements) in activity {
            run(session, statements).await;
        }
        let mut is_complete = true;
        for Relation { schema, name, columns, .. } in
            relations.iter_mut().filter(|relation| !relation.columns.is_empty())
        {
            let counts: Vec<String> = columns.iter().map(count_values).collect();
            let query = format!("SELECT ARRAY[{}] FROM {schema}.{name} r", counts.join(", "));
            let row = client.query_one(&query, &[]).await.expect(&query);
            let mut counts = row.get::<_, Vec<i64>>(0).into_iter();
            columns.retain(|_| counts.next() == Some(0));
            is_complete &= columns.iter().all(|column| gap(name, column.name).is_some());
        }
        if is_complete || begun.elapsed() > PATIENCE {
            return;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

async fn run(client: &Client, statements: &str) {
    client.batch_execute(statements).await.expect(statements);
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Starts a server with a replica, TLS and access rules.
fn start(directory: &Path) -> Program {
    let made = Command::new(binary()).args(["ctl", "certificates"]).arg(directory.join("tls")).output();
    succeeded("ctl certificates", made.expect("the program starts"));
    let rules = directory.join("rules");
    std::fs::write(&rules, ACCESS_RULES).expect("the rules can be written");
    let options = format!(
        "--replicas 1 --read-listen 127.0.0.1:0 --autovacuum-naptime 1s --hba-file {0}/rules --tls-key {0}/tls/key.pem
         --tls-certificate {0}/tls/certificate.pem --tls-client-authority {0}/tls/authority.pem",
        directory.display()
    );
    Program::start_with(&directory.join("data"), &Vec::from_iter(options.split_whitespace()))
}

/// Runs `columns.sql`, and returns a connection to the database to which it subscribes.
async fn create_objects(program: &Program, client: &Client, directory: &Path) -> Client {
    run(client, "CREATE DATABASE source").await;
    let source = connect(program.config().dbname("source")).await;
    run(&source, PUBLICATIONS).await;
    let connection = format!(
        "'host=127.0.0.1 port={} user=postgres dbname=source sslmode=require sslcert=''{}'' sslkey=''{}'''",
        program.address.port(),
        read(&directory.join("tls/certificate.pem")),
        read(&directory.join("tls/key.pem"))
    );
    for request in include_str!("columns.sql").split_terminator(";\n") {
        run(client, &request.replace("'$SOURCE'", &connection)).await;
    }
    run(&source, "INSERT INTO refused VALUES (1)").await;
    source
}

/// Returns the computed columns that show no value, each after the name of its relation.
async fn columns_without_values() -> BTreeSet<(&'static str, &'static str)> {
    let mut relations = description::read();
    relations.retain(|relation| !relation.is_empty);
    for relation in &mut relations {
        relation.columns.retain(|column| column.content == Content::Computed);
    }
    let shows_progress = |name: &str| name.starts_with("pg_stat_progress_") || name == "alluvium_schema_changes";
    let mut of_progress: Vec<_> = relations.extract_if(.., |relation| shows_progress(relation.name)).collect();
    let mut of_replica: Vec<_> = relations.extract_if(.., |relation| relation.name == "pg_stat_wal_receiver").collect();

    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = start(directory.path());
    let client = program.connect().await;
    let replica = connect(&config(program.address_of("reads"))).await;
    remove_produced(&replica, &mut of_replica, &[]).await;

    let source = create_objects(&program, &client, directory.path()).await;
    let member = connect(program.config().user("member")).await;
    run(&member, "BEGIN; SELECT pg_current_xact_id()").await;
    // The server shows the error in the new file, and keeps the earlier rules.
    let malformed = directory.path().join("malformed");
    std::fs::write(&malformed, format!("{ACCESS_RULES}malformed\n")).expect("the rules can be written");
    std::fs::rename(malformed, directory.path().join("rules")).expect("the rules can be replaced");
    let activity = [(&source, "INSERT INTO sent SELECT max(id) + 1 FROM sent"), (&client, QUERIES)];
    remove_produced(&client, &mut relations, &activity).await;

    // These statements come last, because their locks could block a reader of the other relations.
    for statement in PAUSED {
        let session = program.connect().await;
        tokio::spawn(async move {
            // The connection stays open even if the client gives up the request, as it does for COPY.
            let _ = session.batch_execute(statement).await;
            std::future::pending::<()>().await;
        });
    }
    remove_produced(&client, &mut of_progress, &[]).await;

    let all = relations.iter().chain(&of_progress).chain(&of_replica);
    all.flat_map(|relation| relation.columns.iter().map(move |column| (relation.name, column.name))).collect()
}

#[tokio::test]
async fn every_column_is_produced_or_has_a_reason() {
    let mut missing = columns_without_values().await;
    let producers = repository().join("sql/catalog/src/system");
    let mut wrong = Vec::new();
    for &(relation, columns, gap) in GAPS {
        for column in columns.split(' ') {
            if !missing.remove(&(relation, column)) && !matches!(gap, Gap::Occasional(_)) {
                wrong.push(format!("{relation}.{column}: the entry in GAPS is no longer needed"));
            }
            if let Gap::Unreached(file) | Gap::Occasional(file) = gap
                && !read(&producers.join(file)).contains(&format!(" {column}: "))
            {
                wrong.push(format!("{relation}.{column}: {file} does not set it"));
            }
        }
    }
    let advice = "set it in the producer and use it in columns.sql, or give it a note in differences.txt";
    wrong.extend(missing.iter().map(|(relation, column)| format!("{relation}.{column} has no value: {advice}")));
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
