//! The audit log.

use serde_json::Value;

use super::{Files, admin, check, told};
use crate::harness::tools::psql;

/// The records of a file, each as those of `fields` that it has.
fn records(files: &Files, name: &str, fields: &str) -> Vec<String> {
    let text = std::fs::read_to_string(files.path(name)).expect("the file exists");
    let shown = |line: &str| {
        let record: Value = serde_json::from_str(line).expect("each line is JSON");
        let values = fields.split(' ').map(|field| &record[field]).filter(|value| !value.is_null());
        values
            .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            .collect::<Vec<_>>()
            .join(" ")
    };
    text.lines().map(shown).collect()
}

#[test]
fn logins_and_ddl_are_recorded_with_their_outcome_and_without_secrets() {
    let files = Files::new();
    files.set_rules("host all all all scram-sha-256");
    let program = files.start(&format!("--audit-dir {}", files.path("audit")));
    let address = program.address;
    admin(address, "CREATE USER app PASSWORD 'hunter2' /* hunter2 */", "");
    let define = "CREATE FUNCTION f() RETURNS void LANGUAGE plpgsql SECURITY DEFINER
                  AS $$ BEGIN ALTER ROLE app PASSWORD 'hunter2'; END $$";
    admin(address, define, "");
    told(address, "", &["CREATE SUBSCRIPTION s CONNECTION 'hunter2' PUBLICATION p"]);
    told(address, "", &["CREATE VIEW pin AS SELECT 271828 AS n", "ALTER ROLE app SET app.key = hunter2"]);
    let statements = [
        "SELECT f()",
        "GRANT postgres TO app",
        "BEGIN; CREATE TEMP TABLE \"a\n{}\" (); SAVEPOINT s; CREATE TEMP TABLE b (); ROLLBACK TO s; COMMIT",
        "DO $$ BEGIN BEGIN EXECUTE 'CREATE TEMP TABLE c ()'; RAISE 'no'; EXCEPTION WHEN others THEN END; END $$",
        "BEGIN; CREATE TEMP TABLE d (); ROLLBACK",
    ];
    told(address, "user=app password=hunter2", &statements);
    check(address, &[("user=app password=wrong", "password authentication failed")]);
    files.ctl(&program, "branch create trial");
    told(address, "options=-calluvium.branch=trial", &["CREATE SCHEMA tried"]);

    let all = records(&files, "audit/audit.log", "user event method role command sqlstate number first last");
    let own: Vec<_> = all.iter().filter_map(|record| record.strip_prefix("app ")).collect();
    let expected = [
        "login scram-sha-256",
        "ddl postgres ALTER ROLE 1",
        "commit 1 1",
        "ddl_failed app GRANT ROLE 42501",
        "ddl app CREATE TABLE 2",
        "ddl app CREATE TABLE 3",
        "rollback 3 3",
        "commit 2 2",
        "ddl app CREATE TABLE 4",
        "rollback 4 4",
        "ddl app CREATE TABLE 5",
        "rollback 5 5",
    ];
    assert_eq!(own, expected);
    let texts = records(&files, "audit/audit.log", "branch text");
    for expected in [
        "main GRANT postgres TO app",
        "main CREATE SUBSCRIPTION s CONNECTION $1 PUBLICATION p",
        "main CREATE VIEW pin AS SELECT $1 AS n",
        "trial CREATE SCHEMA tried",
    ] {
        assert!(texts.iter().any(|text| text == expected), "{expected}: {texts:#?}");
    }
    assert!(!std::fs::read_to_string(files.path("audit/audit.log")).expect("it exists").contains("hunter2"));
    assert_eq!(records(&files, "audit/refused.log", "event user sqlstate"), ["login_refused app 28P01"]);

    // Padding cannot push a part of a statement out of its record.
    let padded = format!("GRANT USAGE ON SCHEMA public TO {}app", format!("{}, ", "x".repeat(62)).repeat(1 << 14));
    let refused = psql(address, &[], &padded);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("too long for the audit log"));

    // Without the log, nothing that it would record takes effect.
    let directory = files.path("audit");
    let moved = files.path("moved");
    let unrecorded = told(address, "", &[&format!("\\! mv {directory} {moved}"), "CREATE TABLE t ()", "SELECT 7"]);
    assert!(unrecorded.starts_with("7\nERROR:  58030"), "{unrecorded}");
    check(address, &[("", "could not write the audit log")]);
    std::fs::create_dir(&directory).expect("it can be made");
    admin(address, "SELECT to_regclass('t') IS NULL", "t");
}
