//! The changes that statements leave in the change feed, read without an output plugin from a compute in this process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use alluvium_base::error::Result;
use alluvium_base::store::Interrupt;
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_catalog::changes::{Change, ChangeReader, Route, RowChange, Value};
use alluvium_compute::testing::{MemoryLog, ReplayPages};
use alluvium_compute::{BackpressureConfig, Compute, ComputeConfig};
use alluvium_node::testing::open_server;
use alluvium_session::testing::{Lines, connect};
use alluvium_session::{Fetched, Server, Session};
use alluvium_storage::{BranchId, Lsn};
use alluvium_types::functions::EvalContext;

/// An expression for 6,400 bytes that are stored apart from their row.
const LONG: &str = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 200) i)";

struct Bed {
    server: Arc<Server>,
    compute: Arc<Compute>,
    runtime: tokio::runtime::Runtime,
    _temporary: tempfile::TempDir,
}

impl Bed {
    fn new(setup: &str) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
        let log = Arc::new(MemoryLog::default());
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let config =
            ComputeConfig { backpressure: BackpressureConfig::OFF, ..ComputeConfig::new(BranchId(1), 32 << 20) };
        let compute = runtime
            .block_on(Compute::start(config, log.clone(), Arc::new(ReplayPages::new(log))))
            .expect("the compute starts");
        let begun = Instant::now();
        let clock = move || begun.elapsed().as_micros() as i64;
        let server = Arc::new(
            open_server(compute.clone(), temporary.path().to_owned(), Arc::new(clock)).expect("the store opens"),
        );
        let bed = Self { server, compute, runtime, _temporary: temporary };
        bed.run(&mut connect(&bed.server), setup).expect("the setup runs");
        bed
    }

    /// Runs a script and waits for its commit. COPY gets one row.
    fn run(&self, session: &mut Session, script: &str) -> Result<()> {
        for statement in session.parse_script(script)? {
            session.run_statement(statement)?;
            if matches!(session.fetch_simple(&mut Lines::default())?, Fetched::CopyIn { .. }) {
                session.copy_data(b"7\tcopied\n")?;
                session.copy_done()?;
            }
        }
        session.end_statement_group()?;
        self.server.store.block_until_durable(self.compute.positions().0)
    }

    /// The changes from a position on, as publication `p` sends them.
    fn changes(&self, from: Lsn) -> Vec<String> {
        let mut reader = ChangeReader::new(self.server.store.change_feed().read(from));
        let mut shown = Vec::new();
        while let Some(commit) = reader.next_commit().expect("the feed is readable") {
            assert_eq!(commit.xid != 0, commit.is_transactional);
            while let Some((_, change)) = reader.next_change().expect("the change is sound") {
                shown.extend(match change {
                    Change::Row(change) => show(&change),
                    Change::Truncate { tables, .. } => Some(format!("Truncate {}", tables.len())),
                    Change::Message { prefix, content } => Some(format!("{prefix} {}", content.escape_ascii())),
                });
            }
        }
        shown
    }

    /// Runs scripts in one session, each with its changes or its SQLSTATE.
    fn check(&self, cases: &[(&str, &str)]) {
        let mut session = connect(&self.server);
        for (script, expected) in cases {
            let before = self.server.store.durable_lsn();
            let outcome =
                self.run(&mut session, &script.replace("LONG", LONG)).inspect_err(|_| session.statement_failed());
            let mut found = self.changes(before);
            found.extend(outcome.err().map(|error| error.code().to_owned()));
            assert_eq!(found.join("; "), *expected, "{script}");
        }
    }

    /// Checks that `start` waits for a transaction that has run `script`.
    fn check_waits_for(&self, script: &str, start: impl FnOnce() + Send) {
        std::thread::scope(|scope| {
            let mut writer = connect(&self.server);
            self.run(&mut writer, &format!("BEGIN; {script}")).expect("the script runs");
            let started = scope.spawn(start);
            wait_until(|| started.is_finished() || self.server.store.locks(None).iter().any(|lock| !lock.granted));
            assert!(!started.is_finished(), "{script}");
            self.run(&mut writer, "COMMIT").expect("the writer commits");
        });
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        _ = self.runtime.block_on(self.compute.shutdown());
    }
}

pub(super) fn wait_until(is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done() {
        assert!(Instant::now() < deadline, "the condition was not met in time");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The action, the table, and the old and new rows. A long value is shown as its length.
fn show(change: &RowChange) -> Option<String> {
    let description = &change.description;
    let Some(route) = Route::new(description, &["p".to_owned()]).expect("one publication has one column list") else {
        return Some(format!("unpublished {}", description.table.name));
    };
    let mut shown = format!("{:?} {}", route.action(change)?, description.at_level(route.level).name);
    for row in change.old.iter().chain(&change.new) {
        let values = route.columns.iter().map(|(_, at)| match &row[*at] {
            Value::Null => String::new(),
            Value::Unchanged => "unchanged".to_owned(),
            Value::Datum(value) => {
                let mut text = String::new();
                description.table.columns[*at]
                    .text(value, &EvalContext::detached(), &mut text)
                    .expect("the value has a text");
                if text.len() > 100 { format!("#{}", text.len()) } else { text }
            }
        });
        shown += &format!(" ({})", values.collect::<Vec<_>>().join(","));
    }
    Some(shown)
}

#[test]
fn every_write_path_is_captured() {
    let bed = Bed::new(
        "CREATE TABLE t (id int PRIMARY KEY, gone int, v text); ALTER TABLE t DROP gone;
         CREATE TABLE child (id int PRIMARY KEY REFERENCES t ON DELETE CASCADE); CREATE PUBLICATION p FOR ALL TABLES",
    );
    bed.check(&[
        ("COPY t FROM STDIN", "Insert t (7,copied)"),
        ("INSERT INTO t SELECT i, 'a' FROM generate_series(1, 2) i", "Insert t (1,a); Insert t (2,a)"),
        ("INSERT INTO t VALUES (1, 'b') ON CONFLICT (id) DO UPDATE SET v = 'c'", "Update t (1,c)"),
        ("MERGE INTO t USING (VALUES (7)) s (id) ON t.id = s.id WHEN MATCHED THEN DELETE", "Delete t (7,)"),
        ("UPDATE t SET id = id + 1", "Update t (2,) (3,a); Update t (1,) (2,c)"),
        (
            "INSERT INTO child VALUES (2); DELETE FROM t WHERE id = 2",
            "Insert child (2); Delete t (2,); Delete child (2)",
        ),
        ("BEGIN; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; UPDATE t SET v = NULL; COMMIT", "Update t (3,)"),
        ("INSERT INTO t VALUES (4), (3)", "23505"),
        ("CREATE TABLE copied AS SELECT 1", "Insert copied (1)"),
        ("CREATE TEMP TABLE own AS SELECT 1; CREATE MATERIALIZED VIEW m AS SELECT 1", ""),
        ("ALTER TABLE t ADD r float8 DEFAULT random()", ""),
        ("TRUNCATE t CASCADE", "Truncate 2"),
        ("SELECT pg_logical_emit_message(true, 'a', 'x'), pg_logical_emit_message(false, 'b', 'y')", "b y; a x"),
        ("BEGIN; SELECT pg_logical_emit_message(true, 'a', 'x'); ROLLBACK", ""),
        (
            "CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE pair AS (m mood[], n int); CREATE TABLE typed (p pair);
             INSERT INTO typed VALUES ('({sad},1)'); DROP TABLE typed; DROP TYPE pair; DROP TYPE mood",
            "Insert typed (({sad},1))",
        ),
    ]);
}

#[test]
fn a_unique_key_is_given_up_before_it_is_taken() {
    let bed = Bed::new(
        "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2);
         CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
         CREATE PUBLICATION p FOR TABLE t; CREATE PUBLICATION other FOR TABLE t WITH (publish = 'insert')",
    );
    bed.check(&[
        ("UPDATE t SET u = u + 1", "Update t (2,3); Update t (1,2)"),
        // Each row waits for the other, in different indexes.
        ("UPDATE t SET id = id + 1, u = u - 1", "Delete t (1,); Delete t (2,); Insert t (2,1); Insert t (3,2)"),
        (
            "MERGE INTO t USING (VALUES (2), (3), (9)) s (id) ON t.id = s.id
             WHEN MATCHED THEN UPDATE SET u = u + 1 WHEN NOT MATCHED THEN INSERT VALUES (9, 1)",
            "Update t (3,3); Update t (2,2); Insert t (9,1)",
        ),
        ("CREATE TRIGGER k BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION keep()", ""),
        // Beside a trigger, a blocked update is held until the others are written. Only a swap still has to be split.
        ("UPDATE t SET id = id + 1 WHERE id < 9", "Update t (3,) (4,3); Update t (2,) (3,2)"),
        ("UPDATE t SET id = 7 - id WHERE id < 9", "Delete t (3,); Update t (4,) (3,3); Insert t (4,2)"),
        ("ALTER PUBLICATION p SET (publish = 'insert'); ALTER PUBLICATION other SET (publish = 'update')", ""),
        ("UPDATE t SET id = id + 1 WHERE id < 9", ""),
    ]);
}

#[test]
fn updates_are_split_if_their_order_exceeds_work_mem() {
    let bed = Bed::new(
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 5000); CREATE PUBLICATION p FOR TABLE t",
    );
    for (work_mem, count, last) in [("128kB", 5000, "Update t (1) (2)"), ("64kB", 10_000, "Insert t (5002)")] {
        let before = bed.server.store.durable_lsn();
        bed.run(&mut connect(&bed.server), &format!("SET work_mem = '{work_mem}'; UPDATE t SET id = id + 1")).unwrap();
        let changes = bed.changes(before);
        assert_eq!((changes.len(), changes.last().unwrap().as_str()), (count, last));
    }
}

#[test]
fn unlogged_tables_are_not_published() {
    Bed::new("CREATE UNLOGGED TABLE t (id serial UNIQUE); CREATE PUBLICATION p FOR ALL TABLES").check(&[
        ("INSERT INTO t VALUES (1); DELETE FROM t; CREATE UNLOGGED TABLE u AS SELECT 1 AS id", ""),
        ("CREATE TABLE marked AS SELECT count(*) FROM pg_class WHERE relpersistence = 'u'", "Insert marked (4)"),
        ("CREATE PUBLICATION q FOR TABLE t", "22023"),
        ("CREATE TABLE child (id int REFERENCES t (id))", "42P16"),
        ("ALTER TABLE u ADD FOREIGN KEY (id) REFERENCES t (id) NOT VALID; ALTER TABLE u SET LOGGED", "42P16"),
        ("ALTER TABLE t SET LOGGED; INSERT INTO t VALUES (2)", "Insert t (2)"),
        ("ALTER TABLE t SET UNLOGGED; TRUNCATE t", ""),
    ]);
}

#[test]
fn a_publication_of_ddl_sends_the_rows_of_a_table_that_becomes_logged() {
    let bed = Bed::new("CREATE PUBLICATION p FOR ALL TABLES WITH (ddl = true)");
    bed.run(&mut connect(&bed.server), "CREATE UNLOGGED TABLE t AS SELECT 1 AS a; ALTER TABLE t SET LOGGED").unwrap();
    let changes = bed.changes(Lsn::ZERO).join("; ");
    assert!(changes.contains("CREATE UNLOGGED TABLE") && changes.ends_with("Truncate 1; Insert t (1)"), "{changes}");
}

#[test]
fn long_values_follow_the_identity_and_the_filter() {
    let bed = Bed::new(
        "CREATE TABLE t (id int PRIMARY KEY, a text, b text); CREATE PUBLICATION p FOR TABLE t WHERE (id > 0)",
    );
    bed.check(&[
        ("INSERT INTO t VALUES (0, LONG, repeat('x', 9000))", ""),
        ("UPDATE t SET id = 1", "Insert t (0,,) (1,#6400,#9000)"),
        ("UPDATE t SET id = 1", "Update t (1,unchanged,#9000)"),
        ("ALTER TABLE t REPLICA IDENTITY FULL; UPDATE t SET id = 2", "Update t (1,#6400,#9000) (2,unchanged,#9000)"),
        ("DELETE FROM t", "Delete t (2,#6400,#9000)"),
    ]);
}

#[test]
fn partitions_are_published_as_their_root() {
    let bed = Bed::new(
        "CREATE TABLE t (id int PRIMARY KEY, v text, secret int) PARTITION BY RANGE (id);
         CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10); CREATE TABLE high (secret int, v text, id int PRIMARY KEY);
         CREATE PUBLICATION p FOR TABLE t (id, v) WHERE (id <> 13) WITH (publish_via_partition_root)",
    );
    bed.check(&[
        ("INSERT INTO high VALUES (0, 'a', 10)", ""),
        ("ALTER TABLE t ATTACH PARTITION high DEFAULT", ""),
        ("INSERT INTO high VALUES (0, 'a', 11)", "Insert t (11,a)"),
        ("INSERT INTO t VALUES (1, 'b', 0), (13, 'c', 0)", "Insert t (1,b)"),
        ("UPDATE t SET id = 12 WHERE id = 1", "Delete t (1,); Insert t (12,b)"),
        ("ALTER TABLE high REPLICA IDENTITY FULL; DELETE FROM t", "42P10"),
    ]);
}

#[test]
fn updates_and_deletions_need_a_replica_identity() {
    Bed::new("CREATE TABLE t (id int, v int); CREATE PUBLICATION p FOR TABLE t").check(&[
        ("UPDATE t SET v = 1", "55000"),
        ("DELETE FROM t", "55000"),
        ("ALTER TABLE t ADD PRIMARY KEY (id); DELETE FROM t", ""),
        ("ALTER PUBLICATION p SET TABLE t (v); DELETE FROM t", "42P10"),
        ("ALTER PUBLICATION p SET TABLE t WHERE (v > 0)", ""),
        ("INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET v = 2", "42P10"),
        ("ALTER PUBLICATION p SET (publish = 'insert'); INSERT INTO t VALUES (1, 1); DELETE FROM t", "Insert t (1,1)"),
    ]);
}

#[test]
fn capture_begins_after_the_present_writers() {
    let bed = Bed::new("CREATE TABLE t (id int); CREATE TABLE moved (id int); CREATE SCHEMA s");
    let mut old = connect(&bed.server);
    bed.run(&mut old, "PREPARE w AS INSERT INTO t VALUES (1); EXECUTE w").unwrap();
    bed.run(&mut old, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t").unwrap();
    let catalogs = &bed.server.catalogs;
    let interrupt = Arc::new(Interrupt::of_process(9999));
    for script in ["INSERT INTO t VALUES (0)", "CREATE TABLE first AS SELECT 1"] {
        bed.check_waits_for(script, || _ = catalogs.start_capturing_all(POSTGRES_DATABASE_OID, &interrupt).unwrap());
        for (is_needed, expected) in [(true, "unpublished t"), (false, "")] {
            catalogs.stop_capturing_all(POSTGRES_DATABASE_OID, &interrupt, &mut || Ok(is_needed)).unwrap();
            bed.check(&[("INSERT INTO t VALUES (0)", expected)]);
        }
    }
    for (script, ddl) in [
        ("INSERT INTO t VALUES (0)", "CREATE PUBLICATION p FOR TABLE t WITH (publish = 'truncate')"),
        ("INSERT INTO t VALUES (0)", "ALTER PUBLICATION p SET (publish = 'insert')"),
        ("ALTER TABLE moved SET SCHEMA s", "ALTER PUBLICATION p ADD TABLES IN SCHEMA s"),
        ("CREATE TABLE second (id int)", "CREATE PUBLICATION q FOR ALL TABLES"),
    ] {
        bed.check_waits_for(script, || bed.run(&mut connect(&bed.server), ddl).unwrap());
    }
    let before = bed.server.store.durable_lsn();
    bed.run(&mut old, "EXECUTE w; COMMIT").unwrap();
    assert_eq!(bed.changes(before), ["Insert t (1)"]);
}

#[test]
fn a_publication_is_created_beside_writers_that_lock_in_opposite_orders() {
    let bed = Bed::new("CREATE TABLE a (id int); CREATE TABLE b (id int)");
    let is_published = AtomicBool::new(false);
    let commits = AtomicUsize::new(0);
    let write = |first: &str, second: &str| {
        let script = format!("INSERT INTO {first} VALUES (1); SELECT pg_sleep(0.005); INSERT INTO {second} VALUES (1)");
        let mut session = connect(&bed.server);
        let mut is_last = false;
        while !is_last {
            is_last = is_published.load(Ordering::Acquire);
            bed.run(&mut session, &script).unwrap();
            commits.fetch_add(1, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for (first, second) in [("a", "b"), ("b", "a")].repeat(2) {
            scope.spawn(move || write(first, second));
        }
        wait_until(|| commits.load(Ordering::Relaxed) > 8);
        let created = bed.run(&mut connect(&bed.server), "CREATE PUBLICATION p FOR TABLE a, b");
        is_published.store(true, Ordering::Release);
        created.unwrap();
    });
    let changes = bed.changes(Lsn::ZERO);
    assert!(changes.len() >= 8 && changes.chunks(2).all(|pair| pair[0] != pair[1]), "{changes:?}");
}

#[test]
fn a_published_rename_follows_the_changes_that_have_the_old_name() {
    let bed = Bed::new(
        "CREATE TYPE mood AS ENUM ('calm'); CREATE SCHEMA s; CREATE TABLE s.t (moods mood[]);
         CREATE PUBLICATION p FOR ALL TABLES WITH (ddl)",
    );
    for ddl in ["ALTER TYPE mood RENAME VALUE 'calm' TO 'quiet'", "ALTER SCHEMA s RENAME TO other"] {
        bed.check_waits_for("INSERT INTO s.t VALUES (NULL)", || bed.run(&mut connect(&bed.server), ddl).unwrap());
    }
}

#[test]
fn statements_about_owned_objects_keep_the_definition_that_they_waited_for() {
    let bed = Bed::new(
        "CREATE ROLE reader; CREATE ROLE keeper; CREATE TABLE t (id int); ALTER TABLE t OWNER TO keeper;
         GRANT SELECT ON t TO reader; CREATE PUBLICATION p FOR TABLE t; CREATE TYPE e AS ENUM (); ALTER TYPE e OWNER TO keeper",
    );
    for (script, ddl) in [
        ("ALTER TABLE t ADD a int", "DROP OWNED BY reader"),
        ("ALTER TABLE t ADD b int", "REASSIGN OWNED BY keeper TO reader"),
        ("ALTER TYPE e ADD VALUE 'a'", "REASSIGN OWNED BY reader TO keeper"),
    ] {
        bed.check_waits_for(script, || bed.run(&mut connect(&bed.server), ddl).unwrap());
    }
    bed.check(&[("INSERT INTO t VALUES (1, 2, 3)", "Insert t (1,2,3)"), ("SELECT 'a'::e", "")]);
}

#[test]
fn statements_about_owned_objects_undo_no_drop_or_rename() {
    let objects = "CREATE OPERATOR === (function = same, leftarg = int, rightarg = int); CREATE COLLATION c FROM \"C\";
        CREATE TEXT SEARCH CONFIGURATION s (COPY = simple); CREATE EXTENSION pgcrypto";
    let bed = Bed::new(&format!(
        "CREATE ROLE a SUPERUSER; CREATE ROLE b SUPERUSER; CREATE FUNCTION same(int, int) RETURNS bool RETURN true;
         SET ROLE a; {objects}; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO b; RESET ROLE"
    ));
    for (script, ddl) in [
        ("DROP OPERATOR === (int, int)", "REASSIGN OWNED BY a TO b"),
        ("DROP COLLATION c", "REASSIGN OWNED BY b TO a"),
        ("DROP TEXT SEARCH CONFIGURATION s", "REASSIGN OWNED BY a TO b"),
        ("DROP EXTENSION pgcrypto", "REASSIGN OWNED BY b TO a"),
        ("ALTER ROLE a RENAME TO renamed", "DROP OWNED BY b"),
    ] {
        bed.check_waits_for(script, || bed.run(&mut connect(&bed.server), ddl).unwrap());
    }
    bed.run(&mut connect(&bed.server), &format!("SET ROLE renamed; {objects}")).unwrap();
}
