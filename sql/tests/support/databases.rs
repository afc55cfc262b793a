//! A name may begin with the current database, and with no other.
//!
//! The test tries a qualifier before every word of the example statements. The grammar decides where a qualified name can stand, so a
//! new statement is covered as soon as it has an example.

use alluvium_compute::testing::empty_store;
use alluvium_session::testing::connect;
use alluvium_session::{Session, TransactionStatus};

use super::{STATEMENTS, run, run_one, split};
use crate::servers::server;

/// Positions of names that the examples of the manual lack.
const FURTHER: &str = "!
CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql RETURN 2 * $1;
SELECT twice(1), item.id, item.*, count(item.*) OVER (), 1 OPERATOR(+) 1, OPERATOR(-) 1, 1::int4, int4 '1' FROM item;
SELECT 1 OPERATOR(=) ANY (ARRAY[1]), 1 OPERATOR(=) ANY (SELECT 1), 'a' COLLATE ucs_basic ORDER BY 1 USING OPERATOR(<);
SELECT * FROM twice(1) one, generate_series(1, 2) two, item TABLESAMPLE system (50);
CREATE TABLE positions (a text COLLATE ucs_basic DEFAULT lower('A') CHECK (a OPERATOR(<>) ''), EXCLUDE (a WITH OPERATOR(=)));
CREATE INDEX ON positions (a text_pattern_ops);
COPY positions TO STDOUT;
COMMENT ON COLUMN positions.a IS 'a';
DROP TABLE positions;
DROP FUNCTION twice;";

/// Returns the offsets at which a word or the symbol of `OPERATOR(…)` begins.
fn beginnings(statement: &str) -> Vec<usize> {
    let is_in_name = |letter: char| letter.is_alphanumeric() || "_.\"".contains(letter);
    let begins = |(at, letter): &(usize, char)| {
        let before = &statement[..*at];
        before.ends_with("OPERATOR(") || (is_in_name(*letter) && !before.ends_with(is_in_name))
    };
    statement.char_indices().filter(begins).map(|(at, _)| at).collect()
}

/// Runs a statement, takes it back, and returns its SQLSTATE.
fn try_out(session: &mut Session, statement: &str) -> String {
    let is_idle = session.transaction_status() == TransactionStatus::Idle;
    run_one(session, if is_idle { "BEGIN" } else { "SAVEPOINT trial" }).expect("transaction control succeeds");
    let outcome = run_one(session, statement).inspect_err(|_| session.statement_failed());
    run_one(session, if is_idle { "ROLLBACK" } else { "ROLLBACK TO trial; RELEASE trial" })
        .expect("transaction control succeeds");
    outcome.map_or_else(|error| error.code().to_string(), |()| "00000".to_owned())
}

/// Tries the names of a statement. Returns their number, and adds those that misbehave to `failures`.
fn try_names(session: &mut Session, statement: &str, failures: &mut Vec<String>) -> usize {
    let mut names = 0;
    for at in beginnings(statement) {
        let with = |prefix: &str| format!("{}{prefix}{}", &statement[..at], &statement[at..]);
        for schema in ["public.", "pg_catalog."] {
            let foreign = with(&format!("elsewhere.{schema}"));
            let Ok(parsed) = session.parse_script(&foreign) else { continue };
            let tree = format!("{:?}", parsed[0].ast);
            let is_name =
                tree.contains("qualifiers: [\"elsewhere\"") || tree.contains("parts: [Ident { name: \"elsewhere\"");
            // A rollback does not take PREPARE back, the columns of a skipped table are not read, and a parameter has no schema.
            let is_exempt = statement.starts_with("PREPARE")
                || (statement.starts_with("CREATE TABLE IF NOT EXISTS") && statement[..at].contains('('))
                || statement.contains(" ON PARAMETER ");
            if !is_name || is_exempt || try_out(session, &with(schema)) != "00000" {
                continue;
            }
            names += 1;
            for (variant, expected) in [(foreign, "0A000"), (with(&format!("postgres.{schema}")), "00000")] {
                let found = try_out(session, &variant);
                failures.extend((found != expected).then(|| format!("{found} instead of {expected}: {variant}")));
            }
        }
    }
    names
}

#[test]
fn every_name_is_checked_for_its_database() {
    let temporary = tempfile::tempdir().unwrap();
    let mut session = connect(&server(empty_store(), temporary.path()));
    let mut failures = Vec::new();
    let mut names = 0;
    for block in STATEMENTS.split("\n\n").chain([FURTHER]) {
        let lines: Vec<&str> =
            block.lines().filter(|line| !line.starts_with("--") && !line.starts_with("## ")).collect();
        for statement in split(lines.get(1..).unwrap_or_default()) {
            names += try_names(&mut session, &statement, &mut failures);
            if run_one(&mut session, &statement).is_err() {
                assert_ne!(block, FURTHER, "{statement}");
                session.statement_failed();
                break;
            }
        }
        run(&mut session, &[]).unwrap();
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(names > 400, "only {names} names were tried");
}
