//! A statement that yields holds up no other session, gives none a deadlock, and shows its progress.

use super::{ALL_ARE_LARGE, REWRITE, Scene, WRITE, connect, contents};
use crate::harness::api::Api;
use crate::harness::postgres::Postgres;
use crate::harness::schema_changes::{CHANGES, tables};
use crate::harness::wait_for;

const ADD_COLUMN: &str = "ALTER TABLE t ADD extra int";

#[test]
fn no_queue_forms_behind_a_statement_that_waits_for_a_reader() {
    let mut scene = Scene::start(&[]);
    for statement in [ADD_COLUMN, REWRITE, "ALTER TABLE t DROP extra", "TRUNCATE t", "DROP TABLE t"] {
        scene.hold("TABLE t", statement);
        scene.other.text("TABLE t");
        scene.other.text(WRITE);
        assert_eq!(scene.release(), "", "{statement}");
    }
}

#[test]
fn a_statement_stops_yielding_and_says_so_before_it_waits_in_the_queue() {
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.ddl_yield_timeout = '20ms'");
    // The second write leaves more rows than a yielding statement would apply under its lock.
    let many_writes = "INSERT INTO t (id) SELECT generate_series(100, 1200)";
    for (write, statement) in [(WRITE, ADD_COLUMN), (many_writes, REWRITE)] {
        scene.hold(write, statement);
        assert_eq!(scene.migrator.read_until(b"NZ").kinds, "N", "{statement}");
        let newcomer = "LOCK t IN ACCESS SHARE MODE NOWAIT; SELECT";
        wait_for("the queue", || scene.other.run(newcomer).state() == Some("55P03"));
        assert_eq!(scene.release(), "", "{statement}");
    }
    scene.writer.text(&format!("BEGIN; {WRITE}"));
    for setting in ["lock_timeout = '100ms'", "alluvium.online_ddl = require"] {
        let reply = scene.migrator.run(&format!("SET LOCAL {setting}; ALTER TABLE t DROP extra"));
        assert_eq!(reply.state(), Some("55P03"), "{setting}");
    }
    scene.assert_clean();
}

#[test]
fn a_concurrent_reindex_never_waits_in_the_queue() {
    let mut scene = Scene::start(&[]);
    scene.other.text("ALTER TABLE t ADD CONSTRAINT late UNIQUE (tag) DEFERRABLE");
    // Under `require`, a statement that stops yielding fails at once.
    scene.migrator.text("SET alluvium.ddl_yield_timeout = '1ms'; SET alluvium.online_ddl = require");
    scene.hold("SELECT FROM t LIMIT 1", "REINDEX INDEX CONCURRENTLY late");
    scene.other.text("SELECT pg_sleep(0.1)");
    assert_eq!(scene.other.run("LOCK t IN ACCESS SHARE MODE NOWAIT; SELECT").state(), None);
    assert_eq!(scene.release(), "");
    scene.assert_clean();
}

#[test]
fn a_statement_in_the_queues_adopts_the_order_in_which_the_application_locks() {
    let mut scene = Scene::start(&[]);
    scene.migrator.text("SET alluvium.ddl_yield_timeout = '20ms'; SET deadlock_timeout = '20ms'");
    scene.hold(WRITE, "ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES parent NOT VALID");
    assert_eq!(scene.migrator.read_until(b"NZ").kinds, "N");
    let writer_of_t = "LOCK t IN ROW EXCLUSIVE MODE NOWAIT; SELECT";
    wait_for("the queue", || scene.other.run(writer_of_t).state() == Some("55P03"));
    scene.writer.text("INSERT INTO parent VALUES (1000)");
    wait_for("the queue", || scene.other.run(writer_of_t).state() == Some("55P03"));
    scene.writer.text("COMMIT");
    // A statement that had started again would have sent a second notice.
    assert_eq!(scene.migrator.read_until(b"NZ").kinds, "CZ");
}

#[test]
fn lock_timeout_bounds_the_sum_of_the_waits() {
    let mut scene = Scene::start(&[]);
    let before = contents(&mut scene.other);
    scene.writer.text(&format!("BEGIN; {WRITE}"));
    scene.migrator.text("SET lock_timeout = '200ms'; SET alluvium.ddl_max_pause = '50ms'");
    for statement in [ADD_COLUMN, REWRITE, "CREATE INDEX ON t (code)"] {
        assert_eq!(scene.migrator.run(statement).state(), Some("55P03"), "{statement}");
    }
    assert_eq!(contents(&mut scene.other), before);
    scene.assert_clean();
}

#[test]
fn the_final_lock_lasts_until_the_commit() {
    let mut scene = Scene::start(&[]);
    scene.hold(WRITE, &format!("BEGIN; {REWRITE}; {WRITE}"));
    assert_eq!(scene.release(), "");
    let read = "LOCK t IN ACCESS SHARE MODE NOWAIT; SELECT sum(amount) FROM t";
    assert_eq!(scene.other.run(read).state(), Some("55P03"));
    scene.migrator.text("COMMIT");
    assert_eq!(scene.other.text(read), "2");
}

#[test]
fn a_writer_that_asks_for_a_stronger_lock_gets_no_deadlock() {
    let mut scene = Scene::start(&[]);
    for (request, new_type) in [("ANALYZE t", "bigint"), (ADD_COLUMN, "integer"), ("CREATE INDEX ON t (id)", "numeric")]
    {
        scene.hold(WRITE, &format!("ALTER TABLE t ALTER id TYPE {new_type}"));
        scene.writer.text(request);
        assert_eq!(scene.release(), "", "{request}");
        assert_eq!(scene.other.text("SELECT pg_typeof(id) FROM t LIMIT 1"), new_type);
    }
    assert_eq!(scene.other.text("SELECT sum(amount), count(extra) FROM t"), "3|0");
    scene.assert_clean();
}

#[test]
fn progress_is_shown_to_the_roles_that_may_see_the_session() {
    let mut scene = Scene::start(&[]);
    let api = Api { address: scene.program.address_of("watch"), token: "" };
    scene.other.text("CREATE ROLE stranger; CREATE ROLE watcher IN ROLE pg_read_all_stats");
    let own = "SELECT datname, relid::regclass, command, method, phase, rows_done, phase_time_left FROM alluvium_schema_changes";
    let standard = "SELECT 'cluster', relid::regclass FROM pg_stat_progress_cluster
        UNION ALL SELECT 'index', relid::regclass FROM pg_stat_progress_create_index";
    for (statement, command, method, shown) in [
        (REWRITE, "ALTER TABLE", "rewrite", "cluster|t"),
        ("CREATE INDEX ON t (code)", "CREATE INDEX", "index build", "index|t"),
        ("ALTER TABLE t ALTER code SET NOT NULL", "ALTER TABLE", "check", ""),
    ] {
        scene.hold(WRITE, statement);
        scene.other.text("SET ROLE watcher");
        let waiting = format!("postgres|t|{command}|{method}|waiting for lock|NULL|NULL");
        wait_for(&waiting, || scene.other.text(own) == waiting);
        assert_eq!(scene.other.text(standard), shown);
        scene.other.text("SET ROLE stranger");
        assert_eq!(scene.other.text(own), "postgres|NULL|NULL|NULL|NULL|NULL|NULL");
        assert_eq!(scene.other.text(standard), shown.replace("|t", "|NULL"));
        let answer = api.get("/v1/clusters/dev/branches/main/sessions");
        let sessions = answer["sessions"].as_array().unwrap();
        assert!(sessions.iter().any(|session| session["schemaChange"]["method"] == method), "{answer}");
        assert_eq!(scene.release(), "");
        assert_eq!(scene.other.text(own), "");
    }
}

#[test]
fn a_statement_holds_no_table_while_it_waits_for_another() {
    let mut scene = Scene::start(&[]);
    for statement in
        ["ALTER TABLE t DETACH PARTITION t1", "DROP TABLE t1", "TRUNCATE parent, t", "DROP TABLE parent, t"]
    {
        scene.other.text(&format!("DROP TABLE IF EXISTS t1; {}", tables(20, true)));
        scene.hold("TABLE t1", statement);
        scene.other.text("TABLE t; TABLE parent");
        assert_eq!(scene.release(), "", "{statement}");
    }
}

#[test]
fn a_finished_statement_stops_the_same_requests_as_on_postgres() {
    let postgres = Postgres::start();
    let scene = Scene::start(&[]);
    let requests = [
        "TABLE t",
        "TABLE t FOR UPDATE",
        "DELETE FROM t WHERE false",
        "TABLE parent",
        "DELETE FROM parent WHERE false",
    ];
    let outcomes = |address, setting: &str| {
        let [mut migrator, mut other] = [address; 2].map(connect);
        migrator.text(setting);
        other.text("SET lock_timeout = 1");
        let mut outcomes = Vec::new();
        for change in CHANGES {
            migrator.text(&tables(2, false));
            migrator.text(change.preparation);
            migrator.text(&format!("BEGIN; {}", change.statement));
            outcomes.push((change.statement, requests.map(|request| other.run(request).state().map(str::to_owned))));
            migrator.text("COMMIT");
        }
        outcomes
    };
    let expected = outcomes(postgres.address, "");
    for setting in ["", ALL_ARE_LARGE] {
        assert_eq!(outcomes(scene.program.address, setting), expected, "{setting}");
    }
}
