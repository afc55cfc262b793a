//! Which rights each statement needs. Every statement of the table runs with all of its rights, and then once for each
//! right without that one: 42501. PostgreSQL 18 must agree.

use std::fmt::Write;
use std::net::SocketAddr;

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::tools::psql;

const SETUP: &str = "
CREATE ROLE tester; CREATE ROLE keeper;
CREATE SCHEMA s; CREATE SCHEMA m;
CREATE TABLE s.t (a int PRIMARY KEY, b int CHECK (b > 0)); INSERT INTO s.t VALUES (1, 1);
CREATE TABLE s.u (a int, c int);
CREATE TABLE s.serial (a serial, b int);
CREATE TABLE s.identity (a int GENERATED ALWAYS AS IDENTITY, b int);
CREATE VIEW s.v AS SELECT a, b FROM s.t;
CREATE SEQUENCE s.q;
CREATE TABLE s.kept (a int); ALTER TABLE s.kept OWNER TO keeper;
CREATE MATERIALIZED VIEW s.mv AS SELECT a, b FROM s.t;
CREATE MATERIALIZED VIEW s.kept_mv AS SELECT 1 AS a; ALTER MATERIALIZED VIEW s.kept_mv OWNER TO keeper;
CREATE OPERATOR s.=== (leftarg = int, rightarg = int, function = int4eq); ALTER OPERATOR s.=== (int, int) OWNER TO keeper;
";

/// Statements, each with what its role must be granted.
const NEEDED: &[(&str, &[&str])] = &[
    ("SELECT a FROM s.t", &["USAGE ON SCHEMA s", "SELECT ON s.t"]),
    ("SELECT a FROM s.t WHERE b = 1", &["SELECT (a) ON s.t", "SELECT (b) ON s.t"]),
    ("SELECT a FROM s.t ORDER BY b", &["SELECT (a) ON s.t", "SELECT (b) ON s.t"]),
    ("SELECT count(*) FROM s.t", &["SELECT (b) ON s.t"]),
    ("SELECT t FROM s.t", &["SELECT (a) ON s.t", "SELECT (b) ON s.t"]),
    ("SELECT * FROM s.t JOIN s.u USING (a)", &["SELECT ON s.t", "SELECT ON s.u"]),
    ("SELECT c FROM s.t JOIN s.u USING (a)", &["SELECT (a) ON s.t", "SELECT (a, c) ON s.u"]),
    ("SELECT 1 WHERE EXISTS (SELECT FROM s.t WHERE a = 1)", &["SELECT (a) ON s.t"]),
    ("SELECT a FROM s.v", &["SELECT ON s.v"]),
    ("SELECT a FROM s.v", &["SELECT (a) ON s.v"]),
    ("SELECT a FROM s.mv", &["SELECT (a) ON s.mv"]),
    ("SELECT a FROM s.t FOR UPDATE", &["SELECT ON s.t", "UPDATE (b) ON s.t"]),
    ("SELECT a FROM s.t FOR KEY SHARE", &["SELECT ON s.t", "UPDATE ON s.t"]),
    ("INSERT INTO s.t VALUES (9, 9)", &["INSERT ON s.t"]),
    ("INSERT INTO s.t (a) VALUES (9)", &["INSERT (a) ON s.t"]),
    ("INSERT INTO s.t (a) VALUES (9) RETURNING b", &["INSERT ON s.t", "SELECT (b) ON s.t"]),
    ("INSERT INTO s.t SELECT a FROM s.u", &["INSERT ON s.t", "SELECT ON s.u"]),
    ("INSERT INTO s.t (a) VALUES (1) ON CONFLICT DO NOTHING", &["INSERT ON s.t"]),
    (
        "INSERT INTO s.t (a) VALUES (1) ON CONFLICT (a) DO UPDATE SET b = 2",
        &["INSERT ON s.t", "SELECT (a) ON s.t", "UPDATE (b) ON s.t"],
    ),
    (
        "INSERT INTO s.t (a) VALUES (1) ON CONFLICT (a) DO UPDATE SET b = excluded.b",
        &["INSERT ON s.t", "SELECT (a) ON s.t", "SELECT (b) ON s.t", "UPDATE ON s.t"],
    ),
    ("INSERT INTO s.serial (b) VALUES (1)", &["INSERT ON s.serial", "USAGE ON SEQUENCE s.serial_a_seq"]),
    ("INSERT INTO s.identity (b) VALUES (1)", &["INSERT ON s.identity"]),
    ("UPDATE s.t SET b = 5", &["UPDATE (b) ON s.t"]),
    ("UPDATE s.t SET b = b + 1", &["UPDATE ON s.t", "SELECT (b) ON s.t"]),
    ("UPDATE s.t SET b = 5 WHERE a = 1", &["UPDATE (b) ON s.t", "SELECT (a) ON s.t"]),
    ("UPDATE s.t SET b = 5 RETURNING a", &["UPDATE ON s.t", "SELECT (a) ON s.t"]),
    ("UPDATE s.t SET b = 5 FROM s.u WHERE c = 1", &["UPDATE ON s.t", "SELECT (c) ON s.u"]),
    ("DELETE FROM s.t", &["DELETE ON s.t"]),
    ("DELETE FROM s.t WHERE a = 1", &["DELETE ON s.t", "SELECT (a) ON s.t"]),
    ("DELETE FROM s.t USING s.u WHERE c = 1", &["DELETE ON s.t", "SELECT ON s.u"]),
    ("WITH d AS (DELETE FROM s.t RETURNING a) SELECT * FROM d", &["DELETE ON s.t", "SELECT (a) ON s.t"]),
    ("INSERT INTO s.v VALUES (9, 9)", &["INSERT ON s.v"]),
    ("INSERT INTO s.v (a) VALUES (9) RETURNING b", &["INSERT (a) ON s.v", "SELECT (b) ON s.v"]),
    ("UPDATE s.v SET b = 5", &["UPDATE (b) ON s.v"]),
    ("UPDATE s.v SET b = 5 WHERE a = 1", &["UPDATE ON s.v", "SELECT (a) ON s.v"]),
    ("DELETE FROM s.v", &["DELETE ON s.v"]),
    (
        "MERGE INTO s.t USING s.u ON t.a = u.a WHEN MATCHED THEN UPDATE SET b = 2",
        &["UPDATE (b) ON s.t", "SELECT (a) ON s.t", "SELECT (a) ON s.u"],
    ),
    (
        "MERGE INTO s.t USING s.u ON t.a = u.a WHEN MATCHED THEN DELETE",
        &["DELETE ON s.t", "SELECT (a) ON s.t", "SELECT ON s.u"],
    ),
    (
        "MERGE INTO s.t USING s.u ON t.a = u.a WHEN NOT MATCHED THEN INSERT (a) VALUES (u.c)",
        &["INSERT (a) ON s.t", "SELECT (a) ON s.t", "SELECT (a, c) ON s.u"],
    ),
    ("TRUNCATE s.u", &["TRUNCATE ON s.u"]),
    ("COPY s.t TO STDOUT", &["SELECT ON s.t"]),
    ("COPY s.t (a) TO STDOUT", &["SELECT (a) ON s.t"]),
    ("COPY (SELECT a FROM s.t) TO STDOUT", &["SELECT ON s.t"]),
    ("EXPLAIN SELECT a FROM s.t", &["SELECT ON s.t"]),
    ("DECLARE c CURSOR FOR SELECT a FROM s.t", &["SELECT ON s.t"]),
    ("PREPARE p AS SELECT a FROM s.t; EXECUTE p", &["SELECT ON s.t"]),
    ("LOCK TABLE s.t IN ACCESS SHARE MODE", &["SELECT ON s.t"]),
    ("LOCK TABLE s.t IN ROW EXCLUSIVE MODE", &["INSERT ON s.t"]),
    ("LOCK TABLE s.t", &["TRUNCATE ON s.t"]),
    ("LOCK TABLE s.u", &["USAGE ON SCHEMA s", "UPDATE ON s.u"]),
    ("SELECT last_value FROM s.q", &["SELECT ON SEQUENCE s.q"]),
    ("CREATE TABLE m.x (LIKE s.t)", &["CREATE ON SCHEMA m", "SELECT ON s.t"]),
    ("CREATE EXTENSION hstore SCHEMA m", &["CREATE ON DATABASE postgres"]),
    ("CHECKPOINT", &["pg_checkpoint"]),
    ("REINDEX TABLE s.t", &["MAINTAIN ON s.t"]),
    ("REFRESH MATERIALIZED VIEW s.mv", &["ALL ON s.mv"]),
    ("LOCK TABLE s.t", &["pg_maintain"]),
    ("LOCK TABLE s.t IN ACCESS SHARE MODE", &["DELETE ON s.t"]),
    ("LOCK TABLE s.t IN ROW SHARE MODE", &["INSERT ON s.t"]),
    ("ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT ON LARGE OBJECTS TO PUBLIC", &["keeper"]),
    (
        "CREATE SUBSCRIPTION x CONNECTION 'password=x' PUBLICATION p WITH (connect = false)",
        &["pg_create_subscription", "CREATE ON DATABASE postgres"],
    ),
    ("REINDEX TABLE s.kept", &["keeper"]),
    ("SELECT a FROM s.v FOR UPDATE", &["SELECT ON s.v", "UPDATE ON s.v"]),
    ("SELECT a FROM (SELECT a FROM s.t) q FOR SHARE", &["SELECT ON s.t", "UPDATE ON s.t"]),
    ("SELECT nextval('s.q')", &["USAGE ON SCHEMA s", "USAGE ON SEQUENCE s.q"]),
    ("SELECT nextval('s.q')", &["UPDATE ON SEQUENCE s.q"]),
    ("SELECT setval('s.q', 5)", &["UPDATE ON SEQUENCE s.q"]),
    ("CREATE TABLE m.x (a int)", &["CREATE ON SCHEMA m"]),
    ("CREATE TABLE m.x AS SELECT a FROM s.t", &["CREATE ON SCHEMA m", "SELECT ON s.t"]),
    ("SELECT a INTO m.x FROM s.t", &["CREATE ON SCHEMA m", "SELECT ON s.t"]),
    (
        "CREATE TABLE m.x AS WITH d AS (DELETE FROM s.t RETURNING a) SELECT * FROM d",
        &["CREATE ON SCHEMA m", "SELECT ON s.t", "DELETE ON s.t"],
    ),
    ("CREATE TABLE m.x (a int REFERENCES s.t)", &["CREATE, USAGE ON SCHEMA m", "REFERENCES (a) ON s.t"]),
    ("CREATE VIEW m.x AS SELECT 1 AS a", &["CREATE ON SCHEMA m"]),
    ("CREATE MATERIALIZED VIEW m.x AS SELECT a FROM s.t", &["CREATE ON SCHEMA m", "SELECT ON s.t"]),
    ("REFRESH MATERIALIZED VIEW s.kept_mv", &["keeper"]),
    ("DROP MATERIALIZED VIEW s.kept_mv", &["keeper"]),
    ("CREATE SEQUENCE m.x", &["CREATE ON SCHEMA m"]),
    (
        "CREATE OPERATOR m.!== (leftarg = int, rightarg = int, function = int4ne, negator = OPERATOR(s.===))",
        &["CREATE ON SCHEMA m", "keeper"],
    ),
    (
        "CREATE OPERATOR m.<<< (leftarg = int, rightarg = int, function = int4lt, commutator = OPERATOR(s.>>>))",
        &["CREATE ON SCHEMA m", "CREATE ON SCHEMA s"],
    ),
    ("CREATE SCHEMA x", &["CREATE ON DATABASE postgres"]),
    ("SET ROLE keeper", &["keeper"]),
    ("ALTER TABLE s.kept ADD b int", &["keeper"]),
    ("ALTER TABLE s.kept RENAME TO other", &["keeper", "CREATE ON SCHEMA s"]),
    ("CREATE INDEX ON s.kept (a)", &["keeper", "CREATE ON SCHEMA s"]),
    ("COMMENT ON TABLE s.kept IS 'x'", &["keeper"]),
    ("GRANT SELECT ON s.kept TO PUBLIC", &["keeper"]),
    ("DROP TABLE s.kept", &["keeper"]),
    ("SELECT rolpassword FROM pg_authid", &["postgres"]),
    ("SELECT passwd FROM pg_shadow", &["postgres"]),
];

/// One script for all: a line for each run goes to standard error, before its error if it has one.
fn script() -> String {
    let mut script = format!("\\set VERBOSITY sqlstate\n{SETUP}\n");
    for (statement, rights) in NEEDED {
        for missing in std::iter::once(None).chain(rights.iter().map(Some)) {
            let shown = missing.map_or("with all".to_owned(), |missing| format!("without {missing}"));
            writeln!(script, "\\warn {}", format!("{statement} | {shown}").replace('\'', "''"))
                .expect("a String takes all");
            script.push_str("BEGIN; GRANT USAGE ON SCHEMA s TO tester;\n");
            if missing == Some(&"USAGE ON SCHEMA s") {
                script.push_str("REVOKE USAGE ON SCHEMA s FROM tester;\n");
            }
            for right in rights.iter().filter(|right| Some(*right) != missing && **right != "USAGE ON SCHEMA s") {
                writeln!(script, "GRANT {right} TO tester;").expect("a String takes all");
            }
            writeln!(script, "SET LOCAL SESSION AUTHORIZATION tester;\n{statement};\nROLLBACK; DEALLOCATE ALL;")
                .expect("a String takes all");
        }
    }
    script
}

/// The SQLSTATEs of each run's errors.
fn outcomes(address: SocketAddr) -> Vec<(String, Vec<String>)> {
    let output = psql(address, &["-q", "-v", "ON_ERROR_STOP=0"], &script());
    let mut found: Vec<(String, Vec<String>)> = Vec::new();
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        match (line.split_once("ERROR:  "), found.last_mut()) {
            (Some((_, state)), Some((_, states))) => states.push(state.to_owned()),
            (Some(_), None) => panic!("the setup failed: {line}"),
            (None, _) if line.contains(" | with") => found.push((line.to_owned(), Vec::new())),
            (None, _) => {}
        }
    }
    found
}

#[test]
fn every_statement_needs_each_of_its_rights() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(&directory.path().join("data"));
    let postgres = Postgres::start();
    let servers = [("Alluvium", program.address), ("PostgreSQL", postgres.address)];
    let mut wrong = String::new();
    for (server, address) in servers {
        let outcomes = outcomes(address);
        let runs: usize = NEEDED.iter().map(|(_, rights)| rights.len() + 1).sum();
        assert_eq!(outcomes.len(), runs, "not every run was told of on {server}");
        for (run, states) in outcomes {
            let expected: &[&str] = if run.ends_with("| with all") { &[] } else { &["42501"] };
            if states != expected {
                writeln!(wrong, "{server}: {run}: {states:?}").expect("a String takes all");
            }
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
    program.stop();
}
