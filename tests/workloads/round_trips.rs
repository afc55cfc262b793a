//! Reads in batches: on a compute with nothing in memory, a statement over 1,000 scattered rows waits for few round trips.

use crate::harness::cluster::Cluster;
use crate::harness::log_nodes::LogNodes;
use crate::harness::tools::psql_text;

const MAX_ROUND_TRIPS: u64 = 20;

/// The first removal from a GIN index reads the root and the leaf of its summary, whatever the number of rows.
const SUMMARY_ROUND_TRIPS: u64 = 2;

/// The table of `benches/storage/beyond_memory` with 20,000 rows, and what refers to it.
const SCHEMA: &str = "
    CREATE TABLE orders (id bigint PRIMARY KEY, shop int NOT NULL, token uuid NOT NULL, parent bigint, total int, note text);
    INSERT INTO orders SELECT i, i * 7919 % 20, md5(i::text)::uuid, i * 104729 % 20000 + 1, 1, repeat('n', 600)
        FROM generate_series(1::bigint, 20000) i;
    CREATE INDEX ON orders (shop);
    CREATE UNIQUE INDEX ON orders (token);
    CREATE INDEX ON orders USING gin ((ARRAY[shop]));
    CREATE TABLE lines (id int PRIMARY KEY, order_id bigint REFERENCES orders ON DELETE CASCADE, note text);
    CREATE INDEX ON lines (order_id);
    CREATE TABLE documents AS
        SELECT i AS id, (SELECT string_agg(md5((i * 1000 + j)::text), '') FROM generate_series(1, 90) j) || repeat('d', 3000) AS body
        FROM generate_series(1, 200) i;
    CREATE EXTENSION btree_gist;
    CREATE TABLE bookings (room int, during int4range, note text, EXCLUDE USING gist (room WITH =, during WITH &&));
    INSERT INTO bookings SELECT i, int4range(i * 10, i * 10 + 3), repeat('b', 1500) FROM generate_series(1, 300) i;
    CREATE TABLE codes (code text, EXCLUDE (code WITH =));
    INSERT INTO codes SELECT repeat(md5(i::text), 12) FROM generate_series(1, 2000) i;
    ANALYZE;";

/// Statements, what psql prints for them, and the pages that they must fetch at least: without batches, as many round trips.
const CASES: [(&str, &str, u64); 23] = [
    ("SELECT sum(total) FROM orders WHERE shop = 1", "1000", 900),
    ("SELECT sum(total) FROM orders WHERE id = ANY (ARRAY(SELECT i * 19 FROM generate_series(1::bigint, 1000) i))", "1000", 900),
    ("SELECT sum(p.total) FROM orders o JOIN orders p ON p.id = o.parent WHERE o.id BETWEEN 5000 AND 5999", "1000", 500),
    ("SELECT sum(total) FROM orders WHERE ARRAY[shop] @> ARRAY[2]", "1000", 900),
    ("SELECT sum((SELECT total FROM orders WHERE id = i * 19)) FROM generate_series(1, 1000) i", "1000", 900),
    (
        "SELECT count(*) FROM orders o
         WHERE id BETWEEN 5000 AND 5999 AND total > 0 AND (SELECT total FROM orders WHERE id = o.parent) = 1",
        "1000",
        500,
    ),
    (
        "SELECT count(*) FROM generate_series(1, 1000) i
         WHERE i % 2 = 1 OR EXISTS (SELECT FROM orders WHERE token = md5((i * 19)::text)::uuid AND total < i)",
        "1000",
        450,
    ),
    (
        "SELECT sum(total) FROM generate_series(1, 1000) i,
         LATERAL (SELECT total FROM orders WHERE token <= md5((i * 19)::text)::uuid ORDER BY token DESC LIMIT 1) o",
        "1000",
        900,
    ),
    (
        "UPDATE orders o SET total = (SELECT total FROM orders WHERE id = o.parent) WHERE id BETWEEN 5000 AND 5999",
        "UPDATE 1000",
        500,
    ),
    (
        "INSERT INTO bookings SELECT i, int4range(i * 10, i * 10 + 2), 'x' FROM generate_series(1, 300) i ON CONFLICT DO NOTHING",
        "INSERT 0 0",
        50,
    ),
    ("INSERT INTO bookings SELECT i, int4range(i * 10 + 4, i * 10 + 6), 'x' FROM generate_series(1, 300) i", "INSERT 0 300", 50),
    ("INSERT INTO codes SELECT repeat(md5(i::text), 12) FROM generate_series(2001, 2300) i", "INSERT 0 300", 60),
    ("SELECT sum(length(body)) FROM documents", "1176000", 60),
    ("SELECT sum(length(body)) FROM (SELECT * FROM documents ORDER BY md5(id::text) OFFSET 0) d", "1176000", 60),
    ("SELECT sum(n) FROM (SELECT length(body) AS n FROM documents ORDER BY random() LIMIT 200 OFFSET 1) d", "1170120", 60),
    ("SELECT sum(total) > 1000 FROM orders TABLESAMPLE SYSTEM (20)", "t", 150),
    ("UPDATE orders SET total = total + 1 WHERE shop = 3", "UPDATE 1000", 900),
    (
        "INSERT INTO orders SELECT i, 20, md5(i::text)::uuid, 1, 1, 'x' FROM generate_series(20001, 21000) i",
        "INSERT 0 1000",
        60,
    ),
    (
        "INSERT INTO orders SELECT i, 21, md5((i % 1000 * 19 + 1)::text)::uuid, 1, 1, 'x' FROM generate_series(30001, 31000) i
         ON CONFLICT (token) DO UPDATE SET total = 5",
        "INSERT 0 1000",
        900,
    ),
    (
        "INSERT INTO orders SELECT i, 21, md5('')::uuid, 1, 1, 'x' FROM generate_series(20001, 20100) i
         ON CONFLICT (id) DO UPDATE SET token = md5(orders.token::text)::uuid",
        "INSERT 0 100",
        60,
    ),
    (
        "INSERT INTO lines SELECT i, (i * 20)::bigint + (random() * 0)::int, repeat('l', 600) FROM generate_series(1, 1000) i",
        "INSERT 0 1000",
        900,
    ),
    ("UPDATE lines SET order_id = order_id - 1", "UPDATE 1000", 900),
    ("DELETE FROM orders WHERE shop = 5", "DELETE 1000", 900),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_scattered_rows_take_few_round_trips() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    // An automatic ANALYZE could fetch a table's pages before the statement does.
    let options = ["--memory", "128MiB", "--disk-cache", "0", "--no-warm-up", "--autovacuum", "off"];
    cluster.compute_options = options.map(str::to_owned).into();
    cluster.start_pages("one");
    cluster.start_compute();
    cluster.query(SCHEMA);
    let mut cold = |script: &str| {
        cluster.kill_compute();
        cluster.start_compute();
        let settings = "SET alluvium.columnar = off; SET enable_seqscan = off; SET enable_hashjoin = off;";
        let text = psql_text(cluster.address(), &["-At", "-v", "ON_ERROR_STOP=1"], &format!("{settings}\n{script}"));
        text.lines().skip(3).map(str::to_owned).collect::<Vec<_>>()
    };
    for (statement, expected, least_pages) in CASES {
        let counters = "SELECT sum(round_trips), sum(page_server_blks_read) FROM pg_stat_statements";
        let lines = cold(&format!("BEGIN; {statement}; COMMIT; {counters};"));
        let [_, printed, _, counted] = &lines[..] else { panic!("{statement}: {lines:?}") };
        assert_eq!(printed, expected, "{statement}");
        let counted: Vec<u64> = counted.split('|').map(|count| count.parse().expect("a number")).collect();
        let limit = MAX_ROUND_TRIPS + if statement.starts_with("DELETE") { SUMMARY_ROUND_TRIPS } else { 0 };
        assert!(counted[0] <= limit && counted[1] >= least_pages, "{statement}: {counted:?}");
    }

    // A referential action adds the round trips of a second statement.
    let lines = cold(&format!(
        "DELETE FROM orders WHERE shop = 1;
         SELECT sum(round_trips) <= 30 + {SUMMARY_ROUND_TRIPS} FROM pg_stat_statements; SELECT count(*) FROM lines;"
    ));
    assert_eq!(lines, ["DELETE 1000", "t", "0"]);

    // An error in a row that was read ahead is raised only if that row is needed.
    let join = "SELECT count(*) FROM (SELECT total FROM (SELECT i, 1000 / (7 - i) AS x FROM generate_series(1, 100) i OFFSET 0) g
        JOIN orders ON id = i * 200 AND x IS NOT NULL LIMIT 6) s;";
    assert_eq!(cold(join), ["6"]);

    // No row is read ahead of a trigger that changes a setting which the statement reads.
    let lines = cold(
        "CREATE TABLE marks (id bigint PRIMARY KEY);
         CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS
             $$ BEGIN PERFORM set_config('app.most', '0', false); RETURN NEW; END $$;
         CREATE TRIGGER stop BEFORE INSERT ON marks FOR EACH ROW WHEN (NEW.id = 400) EXECUTE FUNCTION stop();
         SET app.most = 200;
         INSERT INTO marks SELECT id FROM generate_series(1, 200) i JOIN orders ON id = i * 80
             WHERE i <= current_setting('app.most')::int;",
    );
    assert_eq!(lines[4..], ["INSERT 0 5"]);

    // A key that fails is not an error for a row that never runs the subquery, and a volatile one is computed once.
    let lines = cold(
        "SELECT count(CASE WHEN i <> 7 THEN (SELECT total FROM orders WHERE id = 1000 + 600 / (7 - i)) END) > 0
            FROM generate_series(1, 100) i;
         CREATE SEQUENCE s;
         SELECT count((SELECT note FROM orders WHERE id = i * 200 + 3 AND nextval('s') > 0)) = currval('s') FROM generate_series(1, 90) i;",
    );
    assert_eq!(lines, ["t", "CREATE SEQUENCE", "t"]);

    // A subquery that few rows run is not read ahead.
    let lines = cold(
        "SELECT count(CASE WHEN i % 100 = 99 THEN (SELECT total FROM orders WHERE id = i * 19) END) > 0 FROM generate_series(1, 1000) i;
         SELECT sum(page_server_blks_read) < 40 FROM pg_stat_statements;",
    );
    assert_eq!(lines, ["t", "t"]);

    // LIMIT keeps the window small.
    let plan =
        cold("EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT total FROM orders WHERE shop = 4 LIMIT 3;").concat();
    let plan: serde_json::Value = serde_json::from_str(&plan).expect("JSON");
    let count = |name: &str| plan[0]["Plan"][name].as_u64().unwrap_or_else(|| panic!("{name} in {plan}"));
    assert!((3..=12).contains(&count("Page Server Blocks")), "{plan}");
    assert_eq!(count("Shared Read Blocks"), count("Page Server Blocks"));
    assert_eq!(count("Shared Written Blocks"), 0);
    assert!(count("Shared Hit Blocks") > 0 && count("Round Trips") > 0, "{plan}");

    // ANALYZE reads 300 leaves for each unit of the statistics target.
    let columns =
        ["id", "shop", "token", "parent", "total", "note"].map(|name| format!("ALTER {name} SET STATISTICS 1"));
    let lines = cold(&format!(
        "ALTER TABLE orders {}; ANALYZE orders;
         SELECT page_server_blks_read BETWEEN 150 AND 700, round_trips <= 20 FROM pg_stat_statements WHERE query LIKE 'ANALYZE%';
         SELECT reltuples BETWEEN 15000 AND 23000 FROM pg_class WHERE relname = 'orders';",
        columns.join(", ")
    ));
    assert_eq!(lines[2..], ["t|t", "t"]);

    // The removal of GIN entries that were added after the build does not read their leaves one by one.
    cold(
        "CREATE TABLE tagged (id int PRIMARY KEY, tags text[]); INSERT INTO tagged VALUES (30000, '{last}');
         CREATE INDEX ON tagged USING gin (tags);
         INSERT INTO tagged SELECT i, ARRAY[repeat(md5(i::text), 2)] FROM generate_series(1, 20000) i;",
    );
    let lines = cold("DELETE FROM tagged WHERE id <= 500; SELECT sum(round_trips) <= 30 FROM pg_stat_statements;");
    assert_eq!(lines, ["DELETE 500", "t"]);
}

/// New pages come with the log, whether a commit splits leaves or writes them anew. Those of a table that it never read are not kept.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_reads_loaded_rows_without_the_page_server() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    cluster.start_pages("one");
    cluster.start_compute();
    cluster.query("CREATE TABLE read (id int PRIMARY KEY, note text); CREATE TABLE unread (LIKE read INCLUDING ALL)");
    cluster.query("INSERT INTO read VALUES (0, ''); INSERT INTO unread VALUES (0, '')");
    cluster.compute_options = ["--replica", "--memory", "128MiB", "--no-warm-up"].map(str::to_owned).into();
    let replica = cluster.another_compute("127.0.0.1:0", "replica");
    // The sum of the keys, and the pages that were fetched for it.
    let scan = |table: &str| {
        let script = format!(
            "SET alluvium.read_after = '{}'; SET alluvium.columnar = off; SELECT FROM pg_stat_statements_reset();
             SELECT sum(id) FROM {table}; SELECT sum(page_server_blks_read) FROM pg_stat_statements;",
            cluster.query("SELECT pg_current_wal_lsn()").trim()
        );
        let text = psql_text(replica.address("psql"), &["-At", "-v", "ON_ERROR_STOP=1"], &script);
        text.lines().filter_map(|line| line.parse().ok()).collect::<Vec<u64>>()
    };
    assert_eq!(scan("read")[0], 0);
    for (table, keys) in [("read", "1, 1000"), ("read", "1001, 10000"), ("unread", "1, 1000")] {
        cluster.query(&format!("INSERT INTO {table} SELECT i, repeat('n', 600) FROM generate_series({keys}) i"));
    }
    let read = scan("read");
    let unread = scan("unread");
    assert!(read[0] == 50_005_000 && read[1] < 10, "{read:?}");
    assert!(unread[0] == 500_500 && unread[1] > 50, "{unread:?}");
}
