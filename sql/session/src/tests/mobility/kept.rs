//! The state that a resumed session has, and the changes that end a session instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::Store;
use alluvium_storage::Lsn;

use super::Carried;
use crate::testing::Lines;
use crate::tests::{connect, query, rows_and_tag, server, server_with_clock};
use crate::{History, Session};

/// Binds and runs a statement. Returns its rows, or the SQLSTATE of its error.
fn execute(session: &mut Session, name: &str, values: &[Option<&[u8]>]) -> String {
    let mut lines = Lines::default();
    let bound = session.bind("", name, &[], values, &[]);
    let fetched = bound.and_then(|()| session.fetch("", &mut 100, &mut lines));
    let ended = fetched.and_then(|_| session.end_statement_group()).inspect_err(|_| session.statement_failed());
    ended.map_or_else(|error| error.code().to_owned(), |()| lines.0.join(" "))
}

#[test]
fn settings_keep_their_values_sources_and_reset_values() {
    const ALL: &str = "SELECT name, setting, source, reset_val FROM pg_settings";
    let server = server();
    let admin = &mut connect(&server);
    rows_and_tag(admin, "ALTER DATABASE postgres SET DateStyle = DMY; ALTER ROLE postgres SET work_mem = '7MB'")
        .unwrap();
    let mut own = Carried::connect(&server, "postgres", &[("DateStyle", "SQL"), ("app.first", "1")]);
    own.run("SET work_mem = '9MB'; SET TIME ZONE -7; SET search_path = \"A b\", public; SET app.first = 2");
    let before = query(&mut own.session, ALL);
    rows_and_tag(admin, "ALTER ROLE postgres RESET ALL; ALTER ROLE postgres SET lock_timeout = 5").unwrap();
    own.check(&[
        (ALL, &before),
        ("SHOW DateStyle", "SQL, DMY SHOW"),
        ("SHOW app.first", "2 SHOW"),
        ("SELECT set_config('app.local', 'x', true)", "x SELECT 1"),
        ("SHOW app.local", " SHOW"),
        ("RESET ALL", "RESET"),
        ("SHOW work_mem; SHOW app.first; SHOW search_path", "7MB 1 \"$user\", public SHOW"),
    ]);
    own.run("BEGIN; SET work_mem = '1MB'; SET app.first = 3");
    own.resume().unwrap();
    assert!(!own.session.context().settings().has_changed_reports());
    own.check(&[("SHOW work_mem; SHOW app.first", "7MB 1 SHOW")]);
}

#[test]
fn the_values_of_the_server_are_those_of_the_new_one() {
    let mut own = Carried::new();
    own.session.context().settings().overwrite("in_hot_standby", "on");
    own.run("ALTER SYSTEM SET TimeZone = 'Asia/Tokyo'");
    own.resume().unwrap();
    assert_eq!(own.session.context().settings().take_changed_reports(), [("TimeZone", "Asia/Tokyo".into())]);
    own.check(&[("SHOW in_hot_standby", "off SHOW")]);
    assert!(!own.session.context().settings().has_changed_reports());
}

#[test]
fn unknown_or_damaged_entries_end_the_session() {
    let mut own = Carried::new();
    own.run("SET work_mem = '9MB'; PREPARE p (int) AS SELECT $1");
    let good = own.entries.clone();
    let unknown = [&b"sno_such_setting"[..], b"?"].map(|key| (key, &good[&b"swork_mem"[..]][..]));
    let statement = &good[&b"pp"[..]];
    for (key, value) in (0..statement.len()).map(|length| (&b"pp"[..], &statement[..length])).chain(unknown) {
        own.entries.clone_from(&good);
        own.entries.insert(key.to_vec(), value.to_vec());
        assert_eq!(own.resume().unwrap_err(), "57P01");
    }
}

#[test]
fn roles_are_checked_anew() {
    for (choice, change, wanted) in [
        ("SET ROLE team", "ALTER ROLE ann NOSUPERUSER CONNECTION LIMIT 0", "ann|team SELECT 1"),
        ("SET ROLE team", "ALTER ROLE team RENAME TO crew; CREATE ROLE team", "ann|crew SELECT 1"),
        ("SET ROLE team", "ALTER ROLE ann NOSUPERUSER; REVOKE team FROM ann", "57P01"),
        ("SET ROLE team", "DROP ROLE team; CREATE ROLE team", "57P01"),
        ("SET SESSION AUTHORIZATION bob; SET ROLE team", "", "bob|team SELECT 1"),
        ("SET SESSION AUTHORIZATION bob; SET ROLE team", "REVOKE team FROM bob", "57P01"),
        ("SET SESSION AUTHORIZATION bob", "ALTER ROLE ann NOSUPERUSER", "57P01"),
        ("", "ALTER ROLE ann NOLOGIN", "57P01"),
        ("", "DROP ROLE ann; CREATE USER ann", "57P01"),
        ("", "ALTER ROLE ann NOSUPERUSER; REVOKE CONNECT ON DATABASE postgres FROM PUBLIC", "57P01"),
    ] {
        let server = server();
        let admin = &mut connect(&server);
        rows_and_tag(admin, "CREATE USER ann SUPERUSER; CREATE ROLE bob; CREATE ROLE team ROLE ann, bob").unwrap();
        let mut own = Carried::connect(&server, "ann", &[]);
        own.run(choice);
        rows_and_tag(admin, change).unwrap();
        let answer = own.resume().err().unwrap_or_else(|| query(&mut own.session, "SELECT session_user, current_user"));
        assert_eq!(answer, wanted, "{choice}; {change}");
    }
}

#[test]
fn a_session_keeps_its_number_and_its_start() {
    const OWN: &str = "SELECT pid, backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid() AND pid > 2 ^ 28";
    let ticks = AtomicI64::new(0);
    let server = server_with_clock(Arc::new(move || ticks.fetch_add(1, Ordering::Relaxed)));
    let [mut own, mut other] = [(); 2].map(|()| Carried::connect(&server, "postgres", &[]));
    assert_ne!(own.session.context().activity.process, other.session.context().activity.process);
    other.run(
        "CREATE FUNCTION f() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
         CREATE EVENT TRIGGER e ON login EXECUTE FUNCTION f()",
    );
    own.export();
    assert_eq!(own.successor().err().unwrap().code(), "57P03");
    let before = query(&mut own.session, OWN);
    assert!(before.ends_with("SELECT 1"), "{before}");
    own.check(&[(OWN, &before)]);
    assert_eq!(server.activity.connections(), (true, 3));
    assert!(!own.session.has_login_triggers());
}

#[test]
fn sequences_keep_currval_and_lastval() {
    Carried::new().check(&[
        ("CREATE SEQUENCE up; CREATE SEQUENCE down INCREMENT -1", "CREATE SEQUENCE"),
        ("BEGIN; SELECT nextval('up'), nextval('down'); ROLLBACK", "1|-1 ROLLBACK"),
        ("SELECT currval('up'), lastval(), setval('up', 9)", "1|-1|9 SELECT 1"),
        ("SELECT currval('up')", "9 SELECT 1"),
        ("DISCARD SEQUENCES", "DISCARD SEQUENCES"),
        ("SELECT currval('up')", "55000"),
        ("SELECT lastval()", "55000"),
    ]);
}

#[test]
fn prepared_statements_keep_their_description_and_are_planned_at_first_use() {
    const ALL: &str = "SELECT name, statement, parameter_types, result_types, from_sql FROM pg_prepared_statements";
    let mut own = Carried::new();
    own.run(
        "CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN code AS varchar(3); CREATE TABLE t (a int, m mood, c code[]);
         INSERT INTO t VALUES (1, 'ok', '{é}'); PREPARE script AS SELECT t, c FROM t WHERE m = $1;
         DO 'BEGIN PREPARE nested AS SELECT 5; EXECUTE ''PREPARE dynamic AS SELECT 6''; END'",
    );
    for (name, text) in [("wire", " SELECT * FROM t WHERE a = $1;"), ("empty", ""), ("show", "SHOW role")] {
        own.session.prepare(name, text, &[]).unwrap();
    }
    let columns = own.session.describe_statement("wire").unwrap().columns;
    let before = query(&mut own.session, ALL);
    own.check(&[
        (ALL, &before),
        ("EXECUTE script('ok'); EXECUTE nested; EXECUTE dynamic", "(1,ok,{é})|{é} 5 6 SELECT 1"),
    ]);
    assert_eq!(execute(&mut own.session, "wire", &[Some(b"1")]), "1|ok|{é}");
    assert_eq!(execute(&mut own.session, "empty", &[]), "");
    assert_eq!(execute(&mut own.session, "show", &[]), "none");
    own.check(&[
        ("ALTER TABLE t ADD b int", "ALTER TABLE"),
        ("EXECUTE wire(1)", "0A000"),
        ("DROP TABLE t; DROP TYPE mood", "DROP TYPE"),
        ("EXECUTE wire(1)", "42P01"),
        ("DEALLOCATE nested; PREPARE nested AS SELECT 7; PREPARE brief AS SELECT; DEALLOCATE brief", "DEALLOCATE"),
        ("EXECUTE nested", "7 SELECT 1"),
    ]);
    assert_eq!(own.session.describe_statement("wire").unwrap().columns, columns);
    own.check(&[("DISCARD ALL", "DISCARD ALL"), (ALL, "SELECT 0")]);
}

#[test]
fn a_restored_statement_uses_the_plan_cache() {
    let mut own = Carried::new();
    for name in ["first", "second", "third"] {
        own.session.prepare(name, "SELECT $1 + 1", &[]).unwrap();
    }
    let shared = own.session.statement("third").unwrap();
    own.export();
    own.resume().unwrap();
    assert!(Arc::ptr_eq(&own.session.statement("first").unwrap(), &shared));
}

#[test]
fn the_unnamed_statement_must_keep_its_signature() {
    const TEXT: &str = "SELECT a FROM t WHERE a = $1";
    let session = &mut connect(&server());
    rows_and_tag(session, "CREATE TABLE t AS SELECT 1 a").unwrap();
    session.prepare("", TEXT, &[]).unwrap();
    let signature = session.unnamed_signature().unwrap();
    assert_eq!(signature, 0x8392_5850, "other releases compute this number");
    session.restore_unnamed(TEXT, &[], signature);
    assert_eq!(execute(session, "", &[Some(b"1")]), "1");
    rows_and_tag(session, "ALTER TABLE t ALTER a TYPE bigint").unwrap();
    session.restore_unnamed(TEXT, &[], signature);
    assert_eq!(execute(session, "", &[Some(b"1")]), "0A000");
    assert_eq!(session.describe_statement("").err().unwrap().code(), "0A000");
    assert_eq!(session.unnamed_signature(), Some(signature));
    session.close_statement("");
    assert_eq!(session.unnamed_signature(), None);
}

/// A history in which every time is the present, as it is for the value `now`.
struct Present(Arc<dyn Store>);

impl History for Present {
    fn lsn_at(&self, _: i64) -> Result<Lsn> {
        Ok(self.0.visible_lsn())
    }

    fn require_readable(&self, _: Lsn) -> Result<()> {
        Ok(())
    }

    fn create_restore_point(&self, _: &str) -> Result<Lsn> {
        self.lsn_at(0)
    }
}

#[test]
fn a_relative_time_in_the_past_stays_where_it_was() {
    let store = alluvium_compute::testing::empty_store();
    let directory = tempfile::tempdir().unwrap();
    let server = crate::testing::open(store.clone(), directory.path(), Arc::new(|| 0));
    let server = Arc::new(server.with_history(Arc::new(Present(store))));
    let [mut writer, mut holder] = [(); 2].map(|()| connect(&server));
    rows_and_tag(&mut writer, "CREATE TABLE t AS SELECT 1 a").unwrap();
    rows_and_tag(&mut holder, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t").unwrap();
    let mut own = Carried::connect(&server, "postgres", &[("alluvium.as_of", "now")]);
    own.check(&[("TABLE t", "1 SELECT 1")]);
    rows_and_tag(&mut writer, "UPDATE t SET a = 2").unwrap();
    own.check(&[
        ("TABLE t", "1 SELECT 1"),
        ("SET alluvium.as_of = ''", "SET"),
        ("TABLE t", "2 SELECT 1"),
        ("RESET alluvium.as_of; TABLE t", "1 SELECT 1"),
    ]);
}
