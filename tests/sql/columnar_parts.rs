//! Columnar parts of queries: they are chosen by cost, and never make a query fail or answer wrongly.

use tempfile::TempDir;
use tokio_postgres::Client;

use crate::harness::{Program, state};
use crate::sql::columnar::{both, rows};

async fn start(tables: &str) -> (TempDir, Program, Client) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    rows(&client, tables).await;
    (directory, program, client)
}

/// Asserts what EXPLAIN ANALYZE shows; a text after `!` must not occur.
async fn assert_plan(client: &Client, query: &str, expected: &[&str]) {
    let plan = rows(client, &format!("EXPLAIN ANALYZE {query}")).await.join("\n");
    for text in expected {
        let holds = text.strip_prefix('!').map_or_else(|| plan.contains(text), |text| !plan.contains(text));
        assert!(holds, "{text}: {query}\n{plan}");
    }
}

/// Asserts that both engines answer alike, and what EXPLAIN ANALYZE shows by columns.
async fn check(client: &Client, query: &str, expected: &[&str]) {
    let ([by_rows, by_columns], _) = both(client, query).await;
    assert_eq!(by_rows, by_columns, "{query}");
    assert_plan(client, query, expected).await;
}

#[tokio::test]
async fn each_subtree_gets_the_cheaper_engine() {
    let (_directory, program, client) = start(
        "CREATE TABLE reading (id int PRIMARY KEY, device int, value int);
         INSERT INTO reading SELECT g, g % 100, g % 97 FROM generate_series(1, 40000) g;
         CREATE INDEX by_device ON reading (device, id); CREATE INDEX by_root ON reading (sqrt(value)); ANALYZE reading",
    )
    .await;
    let groups = "(SELECT a.device, max(b.id) AS last FROM reading a JOIN reading b ON a.value = b.id GROUP BY 1) AS s";
    let newest = "(SELECT value FROM reading WHERE device = s.device ORDER BY id DESC LIMIT 1)";
    for (query, index) in [
        (format!("SELECT sum(value + last) FROM {groups}, LATERAL {newest} AS r"), "using by_device"),
        (format!("SELECT last, {newest} FROM {groups}"), "using by_device"),
        (
            format!("SELECT last FROM {groups} UNION ALL SELECT sum(value) FROM reading WHERE id = 7"),
            "using reading_pkey",
        ),
        (format!("SELECT last FROM {groups} WHERE last < (SELECT max(id) FROM reading)"), "using reading_pkey"),
        (
            format!("SELECT value FROM reading JOIN (SELECT last FROM {groups} OFFSET 97 LIMIT 3) AS t ON id = last"),
            "using reading_pkey",
        ),
    ] {
        assert_plan(&client, &query, &[" segments, ", index]).await;
    }
    // The columnar engine would compute the indexed expression row by row.
    let roots = (1..=6).map(|root| format!("sqrt(value) = {root}")).collect::<Vec<_>>().join(" OR ");
    let roots = format!("SELECT last FROM {groups} UNION ALL SELECT sum(device) FROM reading WHERE {roots}");
    assert_plan(&client, &roots, &[" segments, ", "using by_root"]).await;
    // A large top-N heap costs more than an index that has the order.
    let page = "(SELECT value FROM reading ORDER BY device, id LIMIT 8000)";
    assert_plan(&client, &format!("SELECT last FROM {groups} UNION ALL {page}"), &[" segments, ", "using by_device"])
        .await;
    let first_rows = "SELECT a.id FROM reading a JOIN reading b USING (device) LIMIT 5";
    assert_plan(&client, first_rows, &["!Columnar"]).await;
    rows(&client, "SET alluvium.columnar = force").await;
    assert_plan(&client, first_rows, &["too large to be buffered"]).await;
    // A part delivers the order of its fallback, and the fallback still stops early.
    let last = "SELECT id FROM reading WHERE value = 1 ORDER BY id DESC LIMIT 2";
    check(&client, last, &[" segments, ", "Sort Key: id DESC"]).await;
    check(&client, "SELECT id FROM reading WHERE 100 / value > 0 ORDER BY id LIMIT 2", &["not used", "!Sort"]).await;
    program.stop();
}

#[tokio::test]
async fn a_join_by_an_index_is_not_replaced_by_a_product() {
    let (_directory, program, client) = start(
        "CREATE EXTENSION pg_trgm;
         CREATE TABLE shop AS SELECT g AS id, point(g % 150, g / 150) AS spot, ARRAY[g, g + 1] AS tags, int4range(g, g + 2) AS span,
             '10.0.0.0'::inet + g AS address, md5(g::text) AS name, jsonb_build_object('id', g) AS facts FROM generate_series(1, 10000) g;
         CREATE TABLE buyer AS SELECT * FROM shop WHERE id % 40 = 0;
         CREATE INDEX ON shop (id); CREATE INDEX ON shop USING gist (spot); CREATE INDEX ON shop USING gin (tags);
         CREATE INDEX ON shop USING spgist (span); CREATE INDEX ON shop USING gist (address inet_ops);
         CREATE INDEX ON shop USING gin (name gin_trgm_ops); CREATE INDEX ON shop USING gin (facts); ANALYZE",
    )
    .await;
    for condition in [
        "s.id BETWEEN b.id AND b.id + 1",
        "s.id > b.id + 9900",
        "s.spot <@ circle(b.spot, 1.2)",
        "s.tags && b.tags",
        "s.span @> b.id",
        "s.address <<= b.address",
        "s.name LIKE left(b.name, 12) || '%'",
        "s.facts @> b.facts",
    ] {
        for query in [
            format!("SELECT count(*) FROM buyer b JOIN shop s ON {condition}"),
            format!("SELECT count(*) FROM buyer b WHERE EXISTS (SELECT FROM shop s WHERE {condition})"),
        ] {
            rows(&client, "SET alluvium.columnar = off").await;
            let by_rows = rows(&client, &format!("EXPLAIN {query}")).await;
            assert!(by_rows.join("\n").contains(" shop_"), "{by_rows:#?}");
            rows(&client, "RESET alluvium.columnar").await;
            // EXPLAIN names a part even while its copies are missing.
            assert_eq!(rows(&client, &format!("EXPLAIN {query}")).await, by_rows);
        }
    }
    program.stop();
}

#[tokio::test]
async fn scan_settings_change_plans() {
    let (_directory, program, client) = start(
        "CREATE TABLE t (id int PRIMARY KEY, n int, tags int[]); CREATE INDEX by_n ON t (n); CREATE INDEX by_tags ON t USING gin (tags);
         INSERT INTO t SELECT g, g, ARRAY[g] FROM generate_series(1, 2000) g; ANALYZE t",
    )
    .await;
    for (setting, query, scan) in [
        ("indexscan", "SELECT * FROM t WHERE id = 7", "t_pkey"),
        ("indexscan", "SELECT * FROM t WHERE n IN (7, 8)", "by_n"),
        ("indexscan", "SELECT max(n) FROM t", "by_n"),
        ("indexonlyscan", "SELECT n FROM t WHERE n = 7", "Index Only Scan"),
        ("bitmapscan", "SELECT * FROM t WHERE tags @> ARRAY[7]", "by_tags"),
        ("seqscan", "SELECT * FROM t WHERE n > 0", "Seq Scan"),
    ] {
        assert_plan(&client, query, &[scan]).await;
        rows(&client, &format!("SET enable_{setting} = off")).await;
        assert_plan(&client, query, &[&format!("!{scan}")]).await;
        rows(&client, "RESET ALL").await;
    }
    program.stop();
}

#[tokio::test]
async fn parts_fall_back_one_by_one_and_ignore_rows_that_do_not_count() {
    let (_directory, program, client) = start(
        "CREATE TABLE line (id int PRIMARY KEY, pieces int, value text, until date);
         INSERT INTO line SELECT g, 1 + g % 7, g % 5, '2030-01-01' FROM generate_series(1, 9000) g;
         INSERT INTO line VALUES (9001, 0, 'hidden', 'infinity')",
    )
    .await;
    let by_columns = &[" segments, ", "!not used", "!left to"][..];
    let many = (0..300).map(|id| format!("id = pieces + {id}")).collect::<Vec<_>>().join(" OR ");
    for query in [
        "SELECT count(*) FROM line WHERE pieces <> 0 AND id / pieces > 5 AND id % pieces = 1",
        "SELECT count(*) FROM line WHERE pieces <> 0 AND value::int > 2",
        "SELECT count(*) FROM line WHERE pieces = 0 OR pieces = 1 OR value::int > 2",
        "SELECT pieces, sum(id / pieces) FILTER (WHERE pieces <> 0) FROM line GROUP BY 1",
        "SELECT left(value, pieces), substr(value, pieces + 1, length(value)), count(*) FROM line GROUP BY 1, 2",
        &format!("SELECT count(*) FROM line WHERE id < 20 AND ({many})"),
        "SELECT extract(year FROM until), date_trunc('month', until), round(sum(id) * 1e9 / 3, 2) FROM line GROUP BY 1, 2",
    ] {
        check(&client, query, by_columns).await;
    }
    for second in [
        "SELECT sum(id * 1e29 * 1e9) FROM line",
        "SELECT count(*) FROM line WHERE EXISTS (SELECT FROM line WHERE value::int = 2)",
    ] {
        check(
            &client,
            &format!("SELECT count(*) FROM line UNION ALL {second}"),
            &[" segments, ", "not used", "!hidden"],
        )
        .await;
    }
    for overflows in
        ["SELECT count(*) FROM line HAVING sum(id) * sum(id) * sum(id) > 0", "SELECT count(id * id * id) FROM line"]
    {
        assert_eq!(state(client.simple_query(overflows).await), "22003", "{overflows}");
    }
    // The first batch fills the memory for results. The second is spilled, or fails.
    let wide = "repeat('x', 4200 + pieces)";
    for (number, expected) in [("id", "bytes spilled"), ("id * 1e29 * 2e5", "not used")] {
        let large = format!("(SELECT {wide} AS text, {number} AS n FROM line WHERE id > 0 OFFSET 0) AS w");
        check(&client, &format!("SELECT count(*), sum(octet_length(text)), sum(n) FROM {large}"), &[expected]).await;
    }
    rows(&client, "DELETE FROM line WHERE pieces = 0").await;
    check(&client, "SELECT count(*) FROM line WHERE id % pieces >= 0 AND value::int > 0", by_columns).await;
    program.stop();
}

#[tokio::test]
async fn a_column_that_is_rolled_back_reaches_no_copy() {
    let (_directory, program, client) = start("CREATE TABLE t AS SELECT generate_series(1, 100) AS id").await;
    check(&client, "SELECT sum(id) FROM t", &[" segments, "]).await;
    rows(&client, "BEGIN; SAVEPOINT s; ALTER TABLE t ADD fee int DEFAULT 1").await;
    check(&client, "SELECT sum(fee) FROM t", &["has created or altered table t"]).await;
    // A wanted column would be built in the background once the transaction has ended.
    assert_eq!(rows(&client, "SELECT count(*) FROM alluvium_columnar_columns").await, ["1"]);
    rows(&client, "ROLLBACK TO s; CREATE TABLE other ()").await;
    check(&client, "SELECT sum(id) FROM t", &[" segments, "]).await;
    rows(&client, "ROLLBACK; ALTER TABLE t ADD fee int DEFAULT 2").await;
    check(&client, "SELECT sum(fee) FROM t", &[" segments, "]).await;
    program.stop();
}

#[tokio::test]
async fn fallbacks_do_not_double_the_work_at_each_level_of_a_recursion() {
    let (_directory, program, client) = start(
        "CREATE TABLE t AS SELECT generate_series(1, 100) AS n;
         CREATE FUNCTION descend(depth int) RETURNS bigint STABLE LANGUAGE plpgsql AS $$
         BEGIN
             IF depth = 0 THEN RAISE 'bottom'; END IF;
             RETURN (SELECT sum(n) FROM t WHERE n > (SELECT descend(depth - 1)));
         END $$;
         SET alluvium.columnar = force",
    )
    .await;
    assert_eq!(state(client.simple_query("SELECT descend(40)").await), "P0001");
    // With an index, the choice between two plans evaluates the bound first.
    client
        .batch_execute("INSERT INTO t SELECT generate_series(101, 2000); ALTER TABLE t ADD doc jsonb; CREATE INDEX ON t (n); ANALYZE t")
        .await
        .expect("the table is changed");
    let by_choice = "CREATE OR REPLACE FUNCTION descend(depth int) RETURNS bigint STABLE LANGUAGE plpgsql AS $$
         BEGIN
             IF depth = 0 THEN RAISE 'bottom'; END IF;
             RETURN (SELECT count(doc) FROM t WHERE n > (SELECT descend(depth - 1)));
         END $$;
         SELECT descend(40)";
    assert_eq!(state(client.simple_query(by_choice).await), "P0001");
    // The next statement may use the columnar engine again.
    check(&client, "SELECT sum(n) FROM t", &[" segments, "]).await;
    program.stop();
}

#[tokio::test]
async fn a_table_of_many_times_the_columnar_memory_keeps_its_copy() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--columnar-memory", "128KiB"]);
    let client = program.connect().await;
    let load = "CREATE TABLE wide (id int PRIMARY KEY, a bigint, b text);
        INSERT INTO wide SELECT g, hashint8(g)::bigint * g, md5(g::text) FROM generate_series(1, 200000) g; ANALYZE wide";
    rows(&client, load).await;
    for change in ["SELECT", "UPDATE wide SET a = 1 WHERE id % 997 = 0", "DELETE FROM wide WHERE id % 5 = 0"] {
        rows(&client, change).await;
        check(&client, "SELECT count(*), sum(a), max(b) FROM wide WHERE id % 3 > 0", &["segments"]).await;
    }
    // The columns that were read last stay in memory, although each of them alone exceeds the limit.
    let sizes = "SELECT bytes > 64 * 128 * 1024, memory_bytes < bytes / 3 * 2 FROM alluvium_columnar_tables";
    assert_eq!(rows(&client, sizes).await, ["t|t"]);
}
