//! The columnar engine and the row engine are each other's oracle.

use std::time::{Duration, Instant};

use alluvium_workload::tpcc::{self, Size};
use alluvium_workload::{ch, tpch};
use tokio::task::JoinHandle;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::harness::{Program, shapes};

pub async fn rows(client: &Client, query: &str) -> Vec<String> {
    let answer = client.simple_query(query).await.unwrap_or_else(|error| panic!("{error:?}: {query}"));
    let text = |row: &tokio_postgres::SimpleQueryRow| {
        (0..row.len()).map(|at| row.get(at).unwrap_or("NULL").to_owned()).collect::<Vec<_>>().join("|")
    };
    answer
        .iter()
        .filter_map(|message| if let SimpleQueryMessage::Row(row) = message { Some(text(row)) } else { None })
        .collect()
}

/// Both engines' answers, the rows of each in one order, and whether columns were used.
pub async fn both(client: &Client, query: &str) -> ([Vec<String>; 2], bool) {
    let mut answers = [Vec::new(), Vec::new()];
    for (answer, setting) in answers.iter_mut().zip(["off", "force"]) {
        client.batch_execute(&format!("SET alluvium.columnar = {setting}")).await.expect("a setting");
        *answer = rows(client, query).await;
        answer.sort();
    }
    let explained = rows(client, &format!("EXPLAIN ANALYZE {query}")).await.join("\n");
    if std::env::var_os("ALLUVIUM_SHOW_PLANS").is_some() {
        println!("{explained}\n");
    }
    (answers, explained.contains("segments"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_engines_answer_alike() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    tpch::load(&client, 0.01, |_| {}).await.expect("TPC-H is loaded");
    let mut columnar = Vec::new();
    for (name, query) in tpch::QUERIES {
        let ([by_rows, by_columns], is_columnar) = both(&client, query).await;
        assert_eq!(by_rows, by_columns, "{name}");
        columnar.extend(is_columnar.then_some(name));
    }
    println!("of TPC-H by columns: {columnar:?}");
    assert!(columnar.len() >= 18, "{columnar:?}");

    let url = format!("postgres://postgres@{}/postgres", program.address);
    let size = Size { warehouses: 1, items: 1000, customers: 60 };
    tpcc::load(&url, size, 1, |_| {}).await.expect("TPC-C is loaded");
    client.batch_execute("SET search_path = public").await.expect("a setting");
    ch::load(&client).await.expect("CH-benCHmark is loaded");
    let mut columnar = Vec::new();
    for (name, query) in ch::queries() {
        let ([by_rows, by_columns], is_columnar) = both(&client, query).await;
        assert_eq!(by_rows, by_columns, "{name}");
        columnar.extend(is_columnar.then_some(name));
    }
    println!("of CH-benCHmark by columns: {columnar:?}");
    assert!(columnar.len() >= 10, "{columnar:?}");

    client.batch_execute(shapes::CREATE).await.expect("the shapes are loaded");
    let query = "SELECT n % 3, ST_Extent(spot::geometry), count(DISTINCT spot) FROM spots GROUP BY 1";
    let ([by_rows, by_columns], is_columnar) = both(&client, query).await;
    assert_eq!((by_rows, true), (by_columns, is_columnar));
    program.stop();
}

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, kind text, amount numeric(12, 2), day date);
    INSERT INTO t SELECT g, 'kind ' || g % 7, g % 1000 / 100.0, '2020-01-01'::date + g % 900 FROM generate_series(1, 20000) g;
    ANALYZE t";
const QUERY: &str =
    "SELECT kind, count(*), sum(amount), min(day), max(day), avg(amount) FROM t WHERE day > '2020-02-02' GROUP BY kind";

/// Changes the table for some seconds. Answers how often.
async fn write(client: Client) -> usize {
    let seconds = crate::harness::tools::setting("ALLUVIUM_SECONDS", 6);
    let begun = Instant::now();
    let mut round = 0;
    while begun.elapsed() < Duration::from_secs(seconds) {
        round += 1;
        let id = round * 7919 % 20_000;
        let changes = [
            format!("UPDATE t SET amount = amount + 1, kind = 'kind ' || id % 5 WHERE id BETWEEN {id} AND {}", id + 20),
            format!("DELETE FROM t WHERE id = {id}"),
            format!("INSERT INTO t VALUES ({}, 'new', 5.55, '2021-05-05')", 1_000_000 + round),
            format!("BEGIN; UPDATE t SET day = day + 1 WHERE id % 997 = {}; COMMIT", round % 997),
        ];
        client.batch_execute(&changes[round % 4]).await.expect("a change");
    }
    round
}

/// Compares the engines at new and old snapshots for as long as `writing` goes on.
async fn compare_meanwhile(client: &Client, writing: JoinHandle<usize>) {
    let mut compared = 0;
    let mut by_columns = 0;
    while !writing.is_finished() {
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL alluvium.columnar = force";
        client.batch_execute(begin).await.expect("begun");
        // The snapshot is taken now, and grows old.
        rows(client, "SELECT 1 FROM t LIMIT 1").await;
        if compared % 3 == 0 {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let ([by_row, by_column], is_columnar) = both(client, QUERY).await;
        assert_eq!(by_row, by_column, "round {compared}");
        client.batch_execute("COMMIT").await.expect("ended");
        compared += 1;
        by_columns += u32::from(is_columnar);
    }
    let changes = writing.await.expect("no failure");
    println!("{compared} answers compared, {by_columns} of them by columns; {changes} changes");
    assert!(by_columns > 0 && by_columns * 2 > compared, "{by_columns} of {compared}");
}

/// Bytes that came from the object store for a table, once it has been stored there.
pub(crate) async fn loaded_bytes(client: &Client) -> i64 {
    let view =
        "SELECT loaded_bytes, stored_lsn FROM alluvium_columnar_tables WHERE relname = 't' AND stored_lsn IS NOT NULL";
    for _ in 0..300 {
        if let Some(row) = client.query_opt(view, &[]).await.expect("a view") {
            return row.get(0);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the columns are not stored");
}

/// The object store has the columns for a compute that starts, and what has changed since is found.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_outlive_the_process() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute(TABLE).await.expect("a table");
    both(&client, QUERY).await;
    assert_eq!(loaded_bytes(&client).await, 0, "they were made of rows");
    let changes = "UPDATE t SET amount = 7.77 WHERE id % 5000 = 3; DELETE FROM t WHERE id BETWEEN 9000 AND 9100;
        INSERT INTO t SELECT g, 'late', 1.11, '2022-02-02' FROM generate_series(30000, 30100) g";
    client.batch_execute(changes).await.expect("changes");
    program.kill();

    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let replica = crate::harness::connect(&crate::harness::config(program.address_of("reads"))).await;
    for client in [program.connect().await, replica] {
        let ([by_rows, by_columns], is_columnar) = both(&client, QUERY).await;
        assert_eq!(by_rows, by_columns);
        assert!(is_columnar && loaded_bytes(&client).await > 0, "the columns were made of rows again");
    }
    program.stop();
}

/// Old and new snapshots, and a transaction's own writes, while others write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_are_exact_at_any_snapshot() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute(TABLE).await.expect("a table");
    let exporter = program.connect().await;
    exporter.batch_execute("BEGIN").await.expect("begun");
    let snapshot = rows(&exporter, "SELECT pg_export_snapshot()").await.remove(0);
    client.batch_execute("DELETE FROM t WHERE id BETWEEN 5000 AND 6000").await.expect("a change");
    // Numbers keep the digits that each row's own branch gives them.
    let case = "CASE WHEN kind = 'none' THEN amount ELSE 0 END";
    for query in [
        format!("SELECT sum({case}) FROM t"),
        "SELECT sum(CASE WHEN amount > 0 THEN 0 WHEN kind = 'none' THEN amount END) FROM t".to_owned(),
        "SELECT sum(CASE WHEN amount IS NULL THEN amount ELSE 0 END) FROM t".to_owned(),
        format!("SELECT sum(2 * (1 + {case})) FROM t"),
        format!("SELECT kind, sum(x) FROM (SELECT kind, {case} AS x FROM t) AS s GROUP BY kind"),
    ] {
        let ([by_row, by_column], _) = both(&client, &query).await;
        assert_eq!(by_row, by_column, "{query}");
    }
    // A column that no query asks for holds what only rows can.
    let odd = "CREATE TABLE odd (id int PRIMARY KEY, day date); INSERT INTO odd SELECT g, 'infinity' FROM generate_series(1, 100) g";
    client.batch_execute(odd).await.expect("a table");
    let ([by_row, by_column], is_columnar) = both(&client, "SELECT sum(id) FROM odd").await;
    assert_eq!(by_row, by_column);
    assert!(is_columnar);
    // One row in the last batch has a result beyond 128 bits, which the row engine can show.
    let big = "CREATE TABLE big (id int PRIMARY KEY, a numeric(18, 0));
        INSERT INTO big SELECT g, CASE WHEN g < 30000 THEN g ELSE 999999999999999999 END FROM generate_series(1, 30000) g";
    client.batch_execute(big).await.expect("a table");
    let ([by_row, by_column], _) = both(&client, "SELECT id, a * a * a FROM big WHERE a > 7").await;
    assert_eq!(by_row, by_column);
    // From here on it is noted what changes.
    both(&client, QUERY).await;
    let writing = tokio::spawn(write(program.connect().await));
    compare_meanwhile(&client, writing).await;

    // A transaction sees its own writes, and no other does.
    let other = program.connect().await;
    for change in [
        "BEGIN; DELETE FROM t WHERE id % 20 = 0",
        "SAVEPOINT s; UPDATE t SET kind = 'own' WHERE id < 300; INSERT INTO t VALUES (-1, 'first', 1, '2022-02-02')",
        "ROLLBACK TO s",
    ] {
        // The first round commits keys that the transaction then writes, too.
        let commit =
            "UPDATE t SET amount = amount + 1 WHERE id IN (SELECT id FROM t WHERE id < 400 FOR UPDATE SKIP LOCKED)";
        other.batch_execute(commit).await.expect("a change");
        client.batch_execute(change).await.expect("a change");
        for client in [&client, &other] {
            let ([by_row, by_column], is_columnar) = both(client, QUERY).await;
            assert_eq!((by_row, true), (by_column, is_columnar), "{change}");
        }
    }
    // A snapshot from before the columns were read: the keys that have changed since are not known.
    let begin = format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{snapshot}'");
    other.batch_execute(&begin).await.expect("begun");
    let ([by_row, by_column], is_columnar) = both(&other, QUERY).await;
    assert_eq!((by_row, true), (by_column, is_columnar), "at an old snapshot");
    other.batch_execute("COMMIT").await.expect("ended");
    client
        .batch_execute("ROLLBACK; ALTER TABLE t ALTER amount TYPE numeric(14, 3); TRUNCATE t")
        .await
        .expect("a change");
    let ([by_row, by_column], _) = both(&client, QUERY).await;
    assert_eq!((by_row.len(), by_column.len()), (0, 0));
    program.stop();
}

/// A cancelled query gives its threads back, even in the middle of a join that would run for hours.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_queries_stop() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute(TABLE).await.expect("a table");
    both(&client, QUERY).await;
    let endless = "SET statement_timeout = 200; SELECT count(*) FROM t a JOIN t b USING (kind) JOIN t c USING (kind) JOIN t d USING (kind)";
    let without_rows = "SET statement_timeout = 500; SELECT count(*) FROM t a, t b WHERE md5((a.id + b.id)::text) = ''";
    let all = async {
        for endless in [endless, without_rows].repeat(3) {
            let error = client.batch_execute(endless).await.expect_err("a timeout");
            assert_eq!(error.code().map(|code| code.code()), Some("57014"));
        }
        assert!(both(&client, QUERY).await.1);
    };
    tokio::time::timeout(Duration::from_secs(60), all).await.expect("the engine's threads are free");
    program.stop();
}

/// A replica knows which pages have changed, not which keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_answer_by_columns() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let writer = program.connect().await;
    writer.batch_execute(TABLE).await.expect("a table");
    let lsn = rows(&writer, "SELECT pg_current_wal_lsn()").await.remove(0);
    let replica = crate::harness::connect(&crate::harness::config(program.address_of("reads"))).await;
    replica.batch_execute(&format!("SET alluvium.read_after = '{lsn}'")).await.expect("a setting");
    let ([by_row, by_column], is_columnar) = both(&replica, QUERY).await;
    assert_eq!(by_row, by_column);
    assert!(is_columnar);
    compare_meanwhile(&replica, tokio::spawn(write(writer))).await;

    // Leaves become few, and others take the place of all.
    let writer = program.connect().await;
    for change in [
        "DELETE FROM t WHERE id % 100 <> 0",
        "ALTER TABLE t ADD COLUMN more int DEFAULT 7; UPDATE t SET kind = 'other'",
        "INSERT INTO t SELECT g, 'again', 1.11, '2020-05-05' FROM generate_series(2000001, 2030000) g",
        "TRUNCATE t",
    ] {
        writer.batch_execute(change).await.expect("a change");
        let lsn = rows(&writer, "SELECT pg_current_wal_lsn()").await.remove(0);
        replica.batch_execute(&format!("SET alluvium.read_after = '{lsn}'")).await.expect("a setting");
        let ([by_row, by_column], _) = both(&replica, QUERY).await;
        assert_eq!(by_row, by_column, "{change}");
    }
    program.stop();
}

/// Segments without a row that could pass are skipped; what has no operator over columns is computed by rows, within the columnar part.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_skip_segments_and_any_function_may_be_called() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let tables = "CREATE TABLE event (id int PRIMARY KEY, at timestamp NOT NULL, kind text, amount numeric(10, 2), source int);
        INSERT INTO event SELECT g, '2024-01-01'::timestamp + g * interval '1 minute', 'kind ' || g % 9, g % 1009 / 4.0, g % 5000
            FROM generate_series(1, 140000) g;
        CREATE TABLE source (id int PRIMARY KEY, name text); INSERT INTO source SELECT g, 'source ' || g % 900 FROM generate_series(0, 4999) g;
        ANALYZE event; ANALYZE source";
    client.batch_execute(tables).await.expect("tables");
    // Every fourth row would show only a quarter of the sources.
    let sources =
        "SELECT n_distinct BETWEEN 4900 AND 5100 FROM pg_stats WHERE tablename = 'event' AND attname = 'source'";
    assert_eq!(rows(&client, sources).await, ["t"]);
    let queries = [
        "SELECT count(*), sum(amount) FROM event WHERE id > 139000",
        "SELECT kind, max(id) FROM event WHERE at < '2024-01-03' GROUP BY kind",
        "SELECT date_trunc('month', at), upper(kind), avg(length(kind)) FROM event WHERE kind ~ '[13]$' GROUP BY 1, 2",
        "SELECT name, sum(amount) FROM event JOIN source ON source = source.id WHERE name = 'source 7' GROUP BY name",
        "SELECT count(*) FROM event WHERE amount > (SELECT 1.5 * avg(amount) FROM event)",
        "SELECT sum(amount) FROM event, source WHERE source = source.id AND name = 'source 7'
            AND amount < (SELECT 0.9 * avg(amount) FROM event AS other WHERE other.source = source.id)",
    ];
    let mut explained = Vec::new();
    for query in queries {
        let ([by_rows, by_columns], is_columnar) = both(&client, query).await;
        assert_eq!(by_rows, by_columns, "{query}");
        explained.push(rows(&client, &format!("EXPLAIN ANALYZE {query}")).await.join("\n"));
        assert!(is_columnar && explained.iter().all(|plan| plan.contains("Columnar")), "{explained:?}");
    }
    assert!(explained[0].contains("event: 3 segments, 2 skipped"), "{}", explained[0]);
    assert!(explained[1].contains("event: 3 segments, 2 skipped"), "{}", explained[1]);
    // One part, so that the keys of the join leave out most of what the average is of.
    assert_eq!(explained[5].matches("Custom Scan").count(), 1, "{}", explained[5]);
    program.stop();
}
