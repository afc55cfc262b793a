//! Automatic ANALYZE, with rounds and a clock that the tests advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_base::store::{Direction, Interrupt, KeyRange, Store};
use alluvium_catalog::{Catalog, POSTGRES_DATABASE_OID, Table};
use alluvium_compute::testing::{MemoryLog, store_on};
use alluvium_ddl::{gather_statistics, store_statistics};
use alluvium_session::testing::{connect, query};
use alluvium_session::{ConnectionRequest, Server, Session};

use super::server_with_clock;
use crate::{AutoAnalyzer, MaintenanceService};

const TABLE: &str =
    "CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t SELECT n, n FROM generate_series(1, 500) n";

struct World {
    log: Arc<MemoryLog>,
    store: Arc<dyn Store>,
    seconds: Arc<AtomicI64>,
    cpu_seconds: Arc<AtomicI64>,
    server: Arc<Server>,
    analyzer: AutoAnalyzer,
    session: Session,
}

impl World {
    fn new(setup: &str) -> Self {
        let mut world = Self::on(Arc::default());
        world.run(setup);
        world
    }

    fn on(log: Arc<MemoryLog>) -> Self {
        let store = store_on(log.clone());
        let seconds = Arc::new(AtomicI64::new(0));
        let read = seconds.clone();
        let clock = Arc::new(move || read.load(Ordering::Relaxed) * 1_000_000);
        let server = Server::open(store.clone(), std::env::temp_dir(), clock).unwrap();
        let server = Arc::new(server.with_service(MaintenanceService::default()));
        let cpu_seconds = Arc::new(AtomicI64::new(0));
        let read = cpu_seconds.clone();
        let analyzer = AutoAnalyzer::new(server.clone(), Arc::new(move || read.load(Ordering::Relaxed) * 1_000_000));
        Self { log, store, seconds, cpu_seconds, analyzer, session: connect(&server), server }
    }

    fn run(&mut self, text: &str) -> String {
        let answer = query(&mut self.session, text);
        assert_ne!(answer.len(), 5, "{text}: {answer}");
        answer
    }

    /// Runs a round in each of the next seconds, and returns the stored, unchanged and failed tables.
    fn pass(&self, seconds: usize) -> [u64; 3] {
        (0..seconds).fold([0; 3], |[stored, unchanged, failed], _| {
            self.seconds.fetch_add(1, Ordering::Relaxed);
            let round = self.analyzer.run_round();
            [stored + round.stored, unchanged + round.unchanged, failed + round.failed]
        })
    }

    /// The number of keys in the tree of the first index of `t`.
    fn index_keys(&self) -> usize {
        let tree = table(&self.catalog(), "t").unwrap().indexes[0].tree();
        let transaction = self.store.begin(Default::default(), Arc::new(Interrupt::of_process(1))).unwrap();
        let statement = transaction.begin_query().unwrap();
        let mut cursor = statement.scan(tree, KeyRange::ALL, Direction::Forward).unwrap();
        std::iter::from_fn(|| cursor.advance().unwrap().then_some(())).count()
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.server.catalogs.committed(POSTGRES_DATABASE_OID).unwrap()
    }
}

fn table<'c>(catalog: &'c Catalog, name: &str) -> Option<&'c Arc<Table>> {
    catalog.tables().find(|table| table.name == name)
}

#[test]
fn a_table_is_analyzed_beyond_its_threshold() {
    let mut world = World::new(TABLE);
    let shown = "SELECT n_mod_since_analyze, autoanalyze_count, last_autoanalyze IS NULL FROM pg_stat_user_tables";
    assert_eq!(world.run(shown), "500|0|t SELECT 1");
    let connections = world.server.activity.connections();
    assert_eq!(world.pass(1), [1, 0, 0]);
    assert_eq!(world.server.activity.connections(), connections, "suspension depends on them");
    world.run("DELETE FROM t WHERE a <= 100");
    assert_eq!(world.pass(100), [0; 3]);
    assert_eq!(world.run(shown), "100|1|f SELECT 1");
    world.run("DELETE FROM t WHERE a = 101; ALTER TABLE t SET (autovacuum_enabled = off)");
    assert_eq!(world.pass(2), [0; 3]);
    world.run("ALTER TABLE t SET (autovacuum_enabled = on, autovacuum_analyze_scale_factor = 0.2)");
    assert_eq!(world.pass(2), [0; 3]);
    world.run("ALTER TABLE t SET (autovacuum_analyze_threshold = 0)");
    assert_eq!(world.pass(2), [1, 0, 0]);
    world.run("CREATE INDEX ON t ((b % 2))");
    assert_eq!(world.pass(5), [1, 0, 0]);
    world.run("DELETE FROM t");
    world.analyzer.stop();
    assert_eq!(world.pass(2), [0; 3]);
}

#[test]
fn alter_system_changes_the_schedule() {
    let mut world = World::new(TABLE);
    world.run("ALTER SYSTEM SET autovacuum = off");
    world.run("SELECT pg_reload_conf()");
    assert_eq!(world.pass(3), [0; 3]);
    world.run("ALTER SYSTEM SET autovacuum_analyze_threshold = 1000");
    world.run("ALTER SYSTEM RESET autovacuum");
    world.run("SELECT pg_reload_conf()");
    assert_eq!(world.pass(3), [0; 3]);
    world.run("ALTER SYSTEM RESET ALL");
    assert_eq!(world.pass(3), [1, 0, 0]);
}

#[test]
fn parents_and_other_databases_are_analyzed_but_not_temporary_tables() {
    let mut world = World::new("CREATE DATABASE other");
    let request = ConnectionRequest { user: "postgres".into(), database: "other".into(), ..Default::default() };
    world.session = world.server.connect(request).unwrap();
    world.run("CREATE TABLE p (a int) PARTITION BY LIST (a); CREATE TABLE c PARTITION OF p DEFAULT");
    world.run("INSERT INTO p SELECT generate_series(1, 99); CREATE TEMP TABLE own AS SELECT * FROM p");
    assert_eq!(world.pass(3), [2, 0, 0]);
    assert_eq!(world.run("SELECT tablename, n_distinct FROM pg_stats ORDER BY 1"), "c|99 p|99 SELECT 2");
}

#[test]
fn a_small_hot_table_is_rarely_sampled_and_leaves_the_catalog_alone() {
    let mut world = World::new(&format!("{TABLE}; ANALYZE t"));
    let version = world.store.catalog_version();
    let mut sampled = 0;
    for _ in 0..70 {
        world.run("UPDATE t SET b = b + 1000 WHERE a <= 110");
        sampled += world.pass(1)[1];
    }
    assert_eq!((sampled, world.store.catalog_version()), (1, version));
    world.run("INSERT INTO t SELECT generate_series(501, 4000)");
    assert_eq!(world.pass(1), [1, 0, 0], "growth does not wait");
}

#[test]
fn changes_before_a_restart_are_found() {
    for (change, stored) in
        [("SELECT 1", 0), ("UPDATE t SET b = 0", 1), ("INSERT INTO t SELECT generate_series(501, 700)", 1)]
    {
        let before = World::new(&format!("{TABLE}; CREATE TABLE never AS SELECT * FROM t"));
        let mut session = connect(&before.server);
        query(&mut session, "ANALYZE t");
        query(&mut session, change);
        assert_eq!(World::on(before.log.clone()).pass(3), [1 + stored, 0, 0], "{change}");
    }
}

#[test]
fn rows_that_ddl_removes_count_as_changed() {
    let parent =
        "CREATE TABLE p (a int NOT NULL, b int) PARTITION BY LIST (a); ALTER TABLE p ATTACH PARTITION t DEFAULT";
    for (ddl, stored) in [
        ("TRUNCATE t; INSERT INTO t SELECT generate_series(1, 60)", 2),
        ("ALTER TABLE p DETACH PARTITION t", 1),
        ("CREATE TABLE unused PARTITION OF p FOR VALUES IN (0)", 0),
    ] {
        let mut world = World::new(&format!("{TABLE}; {parent}"));
        assert_eq!(world.pass(3), [2, 0, 0]);
        world.run(ddl);
        assert_eq!(world.pass(5), [stored, 0, 0], "{ddl}");
    }
}

#[test]
fn posting_lists_are_shared_by_writers_and_purged_beside_them() {
    let mut world = World::new(TABLE);
    world.run("CREATE INDEX ON t USING gin ((ARRAY[b % 2, 7]))");
    assert!(world.index_keys() < 10);
    let odd = "SET enable_seqscan = off; SELECT count(*) FROM t WHERE ARRAY[b % 2, 7] @> '{1, 7}'";
    let mut other = connect(&world.server);
    query(&mut other, "BEGIN ISOLATION LEVEL REPEATABLE READ");
    assert_eq!(query(&mut other, "DELETE FROM t WHERE a = 101"), "DELETE 1");
    world.run("DELETE FROM t WHERE a <= 100; UPDATE t SET b = 0 WHERE a = 103; INSERT INTO t VALUES (1, 1)");
    assert!(world.index_keys() > 200);
    assert_eq!(world.run(odd), "200 SELECT 1");
    assert_eq!(world.pass(62)[2], 0);
    assert!(world.index_keys() < 13);
    assert_eq!(query(&mut other, odd), "249 SELECT 1");
    assert_eq!(query(&mut other, "COMMIT"), "COMMIT");
    assert_eq!(world.run(odd), "199 SELECT 1");
    assert_eq!(world.run("SELECT * FROM alluvium_check('t')"), "SELECT 0");
}

#[test]
fn loaded_entries_are_compressed_once_no_writer_is_open() {
    let mut world = World::new("CREATE TABLE t (a int PRIMARY KEY, b int[]); CREATE INDEX ON t USING gin (b)");
    world.run("INSERT INTO t SELECT n, ARRAY[n % 2, 7, 8, 9] FROM generate_series(1, 2100) n");
    let odd = "SET enable_seqscan = off; SELECT count(*) FROM t WHERE b @> '{1, 7}'";
    let mut other = connect(&world.server);
    let loaded = world.index_keys();
    query(&mut other, "BEGIN");
    assert_eq!(query(&mut other, "DELETE FROM t WHERE a = 1"), "DELETE 1");
    assert_eq!((world.pass(62)[2], world.index_keys()), (0, loaded));
    query(&mut other, "COMMIT");
    query(&mut other, "BEGIN ISOLATION LEVEL REPEATABLE READ");
    assert_eq!(query(&mut other, odd), "1049 SELECT 1");
    assert_eq!(world.pass(62)[2], 0);
    assert!(world.index_keys() < loaded / 4);
    assert_eq!(query(&mut other, "DELETE FROM t WHERE a = 3"), "DELETE 1");
    assert_eq!(query(&mut other, odd), "1048 SELECT 1");
    assert_eq!(query(&mut other, "COMMIT"), "COMMIT");
    assert_eq!(world.run(odd), "1048 SELECT 1");
    assert_eq!(world.run("SELECT * FROM alluvium_check('t')"), "SELECT 0");
}

#[test]
fn a_new_primary_key_changes_no_rows() {
    for (ddl, stored) in [
        ("ALTER TABLE p ADD PRIMARY KEY (a)", 0),
        ("ALTER TABLE c ADD PRIMARY KEY (b)", 0),
        ("BEGIN; ALTER TABLE c ADD PRIMARY KEY (a); ROLLBACK", 0),
        ("BEGIN; UPDATE c SET b = 0; ALTER TABLE c ADD PRIMARY KEY (a); COMMIT", 2),
        ("BEGIN; UPDATE c SET b = 0; COMMIT; ALTER TABLE c ADD PRIMARY KEY (a)", 2),
    ] {
        let mut world = World::new("CREATE TABLE p (a int, b int) PARTITION BY LIST (a)");
        world.run("CREATE TABLE c PARTITION OF p DEFAULT; INSERT INTO p SELECT n, -n FROM generate_series(1, 500) n");
        assert_eq!(world.pass(3), [2, 0, 0]);
        world.run(ddl);
        assert_eq!(world.pass(5), [stored, 0, 0], "{ddl}");
        world.run("DELETE FROM p WHERE a > 300");
        assert_eq!(world.pass(5), [2, 0, 0], "{ddl}");
    }
}

#[test]
fn no_lock_is_awaited() {
    let mut world = World::new(TABLE);
    world.run("BEGIN; DROP TABLE t");
    assert_eq!(world.pass(1), [0; 3]);
    world.run("ROLLBACK; BEGIN ISOLATION LEVEL SERIALIZABLE; LOCK t; UPDATE t SET b = 0");
    assert_eq!(world.pass(1), [1, 0, 0]);
    world.run("ANALYZE t; DROP TABLE t; COMMIT");
}

#[test]
fn a_sample_of_an_older_definition_is_discarded() {
    for ddl in ["ALTER TABLE t ALTER b TYPE int USING 0", "DROP TABLE t", "ANALYZE t"] {
        let mut world = World::new(TABLE);
        let oid = table(&world.catalog(), "t").unwrap().oid;
        let mut other = connect(&world.server);
        let runner = other.runner().unwrap();
        let gathered = runner.with_ddl(|context| gather_statistics(context, oid)).unwrap().unwrap();
        world.run(ddl);
        assert!(!runner.with_ddl(|context| store_statistics(context, &gathered)).unwrap(), "{ddl}");
    }
}

/// A table of the role `keeper`, with an index on a function that runs these statements.
fn with_index_function(body: &str) -> World {
    let function = "CREATE OR REPLACE FUNCTION f(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS";
    let mut world = World::new(&format!("{TABLE}; CREATE ROLE keeper; ALTER TABLE t OWNER TO keeper"));
    world.run(&format!("{function} $$ BEGIN RETURN 1; END $$; CREATE INDEX ON t (f(b))"));
    world.run(&format!("{function} $$ BEGIN {body} RETURN 1; END $$"));
    world
}

#[test]
fn index_expressions_run_as_the_owner_and_failures_back_off() {
    let mut world = with_index_function("ASSERT current_user = 'keeper';");
    assert_eq!(world.pass(1), [1, 0, 0]);
    world.run("ANALYZE t");
    let world = with_index_function("PERFORM set_config('role', 'postgres', false);");
    assert_eq!(world.pass(60), [0, 0, 4]);
}

/// Moves both clocks in steps until the sampling of an endless expression is cancelled. Then it replaces the table by
/// `own`, which has the same owner, and by `other`.
fn after_a_timeout(step_seconds: i64, step_cpu_seconds: i64) -> World {
    // The function catches every cancellation.
    let body = "LOOP BEGIN LOOP PERFORM 1; END LOOP; EXCEPTION WHEN query_canceled OR OTHERS THEN NULL; END; END LOOP;";
    let mut world = with_index_function(body);
    let analyzer = &world.analyzer;
    std::thread::scope(|scope| {
        let round = scope.spawn(|| analyzer.run_round());
        while !round.is_finished() {
            world.seconds.fetch_add(step_seconds, Ordering::Relaxed);
            world.cpu_seconds.fetch_add(step_cpu_seconds, Ordering::Relaxed);
            analyzer.supervise();
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert_eq!(round.join().unwrap().failed, 1);
    });
    world.run("CREATE TABLE own AS SELECT * FROM t; ALTER TABLE own OWNER TO keeper");
    world.run("CREATE TABLE other AS SELECT * FROM t; DROP TABLE t");
    world
}

#[test]
fn neither_waiting_nor_a_step_of_the_clock_is_charged() {
    for step_seconds in [1, 86_400, -86_400] {
        assert_eq!(after_a_timeout(step_seconds, 0).pass(1), [2, 0, 0], "{step_seconds}");
    }
}

#[test]
fn a_large_table_gets_a_preliminary_sample_and_then_a_full_one() {
    let shown = "SELECT n_distinct, autoanalyze_count FROM pg_stats, pg_stat_user_tables WHERE tablename = relname";
    for restarts in [false, true] {
        let mut world = World::new("CREATE TABLE t AS SELECT n % 7 AS a FROM generate_series(1, 64000) n");
        assert_eq!(world.pass(1), [1, 0, 0]);
        assert_eq!(world.run(shown), "7|0 SELECT 1");
        let mut world = if restarts { World::on(world.log.clone()) } else { world };
        assert_eq!(world.pass(5), [1, 0, 0]);
        assert_eq!(world.run(shown), "7|1 SELECT 1");
    }
}

#[test]
fn an_endless_expression_is_cancelled_and_delays_only_its_owner() {
    let world = after_a_timeout(1, 1);
    assert_eq!(world.pass(2), [1, 0, 0]);
    assert!(table(&world.catalog(), "other").unwrap().statistics.is_some());
    assert_eq!(world.pass(1000), [1, 0, 0]);
}

#[test]
fn a_panic_in_the_examination_of_a_table_spares_the_others() {
    let countdown = Arc::new(AtomicI64::new(0));
    let readings = countdown.clone();
    let server = server_with_clock(Arc::new(move || {
        assert_ne!(readings.fetch_sub(1, Ordering::Relaxed), 1, "an injected panic");
        0
    }));
    query(&mut connect(&server), &format!("{TABLE}; CREATE TABLE other AS SELECT * FROM t"));
    let analyzer = AutoAnalyzer::new(server, Arc::new(|| 0));
    // A round reads the clock at its start, and then for each table.
    countdown.store(2, Ordering::Relaxed);
    let rounds = [analyzer.run_round(), analyzer.run_round()];
    assert_eq!(rounds.map(|round| (round.stored, round.failed)), [(1, 1), (0, 0)]);
}

#[test]
fn a_round_takes_a_bounded_number_of_tables() {
    let create = |number| format!("CREATE TABLE t{number} AS SELECT generate_series(1, 51)");
    let world = World::new(&(0..101).map(create).collect::<Vec<_>>().join(";"));
    assert_eq!([world.pass(1), world.pass(1)], [[100, 0, 0], [1, 0, 0]]);
}

#[test]
fn a_replica_decodes_only_what_has_changed() {
    let mut world = World::new(&format!("{TABLE}; CREATE TABLE kept (); CREATE TABLE gone ()"));
    let before = world.catalog();
    world.run("DROP TABLE gone");
    world.pass(1);
    let mut after = Catalog::clone(&before);
    let transaction = world.store.begin(Default::default(), Default::default()).unwrap();
    after.catch_up(&transaction.begin_query().unwrap(), &*world.store).unwrap();
    assert!(table(&after, "t").unwrap().statistics.is_some() && table(&after, "gone").is_none());
    assert!(Arc::ptr_eq(table(&before, "kept").unwrap(), table(&after, "kept").unwrap()));
}
