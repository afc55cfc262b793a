//! Databases of 0.5.0 keep their treatment of text until they are converted. `text.sql` has made them.

use super::{assert_sound, unpack};
use crate::harness::Program;
use crate::harness::tools::{psql, psql_text, repository};

const QUESTIONS: &str = r#"SET enable_seqscan = off;
    SELECT string_agg(name, ';' ORDER BY name) FROM person;
    SELECT name FROM person WHERE name > 'Delgado';
    SELECT name FROM person WHERE lower(name) < 'dean' ORDER BY lower(name);
    SELECT data FROM person WHERE data < '"b"' ORDER BY data;
    SELECT key FROM document ORDER BY key LIMIT 1;
    SELECT name FROM person WHERE words @@ to_tsquery('english', 'add');
    SELECT count(*) FROM document WHERE to_tsvector('english', body) @@ to_tsquery('english', 'ads');"#;
/// The answers of version 0.5.0.
const OLD_ANSWERS: &str = "de la Cruz;De Witt;Dean;Delgado\nde la Cruz\nDe Witt\n\"Bob\"\n\"alice\"\n\"Bob\"\n2\n";
/// The answers of PostgreSQL 18 with glibc 2.36.
const NEW_ANSWERS: &str = "Dean;de la Cruz;Delgado;De Witt\nDe Witt\n\"alice\"\n\"alice\"\nDe Witt\n1\n";
const CONVERT: &str = "ALTER DATABASE people TEXT_VERSION 2";

#[test]
fn a_database_keeps_its_answers_until_it_is_converted() {
    let unpacked = unpack(&repository().join("tests/formats/text-0.5.0.tar.xz"));
    let program = Program::start_with(&unpacked.path().join("text"), &["--autovacuum", "off"]);
    let run = |database: &str, script: &str| psql_text(program.address, &["-Atq", "-d", database], script);
    assert_eq!(run("people", QUESTIONS), OLD_ANSWERS);
    assert_sound(&program);

    // Only a template with tables passes on its version. The locale C keeps its letters in every case.
    run("postgres", "CREATE DATABASE fresh; CREATE DATABASE twin TEMPLATE people");
    let letters =
        "SELECT alluvium_text_version(), datctype, lower('É') FROM pg_database WHERE datname = current_database();";
    assert_eq!(run("fresh", letters), "2|C.UTF-8|é\n");
    assert_eq!(run("twin", QUESTIONS), OLD_ANSWERS);
    run("postgres", "CREATE DATABASE only_ascii LOCALE 'C'");
    let refusal = psql(program.address, &["-d", "only_ascii"], "CREATE EXTENSION citext");
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("citext in a database with LC_CTYPE C"));
    let converted = run("plain", &format!("{letters} ALTER DATABASE plain TEXT_VERSION 2; {letters}"));
    assert_eq!(converted, "1|C.UTF-8|é\n2|C.UTF-8|é\n");

    let fails = |obstacle: &str, expected: &str| {
        let output = psql(program.address, &["-d", "people"], &format!("{obstacle}; {CONVERT}"));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(expected), "{errors}");
        assert_eq!(run("people", QUESTIONS), OLD_ANSWERS);
    };
    fails("", "could not create unique index \"tag_stem\"");
    fails("DELETE FROM tag", "partition constraint of relation \"town_early\" is violated");
    run("people", "DELETE FROM town WHERE name = 'New York'");
    fails("BEGIN; CREATE TABLE bad (t text CHECK (t < 'ab')); INSERT INTO bad VALUES ('a c')", "\"bad_t_check\"");
    fails("BEGIN; CREATE TABLE bad (t early); INSERT INTO bad VALUES ('-y')", "violate the new constraint");
    let narrow = "BEGIN; CREATE TABLE bad (t text) PARTITION BY RANGE (t); CREATE TABLE narrow PARTITION OF bad FOR VALUES FROM ('a c') TO ('ab')";
    fails(narrow, "partition \"narrow\" would be empty");

    let before = run("people", "SELECT pg_current_wal_flush_lsn()");
    let prepared = format!("PREPARE early AS SELECT 'a c' < 'ab'; EXECUTE early; {CONVERT}; EXECUTE early");
    assert_eq!(run("people", &prepared), "t\nf\n");
    assert_eq!(run("people", QUESTIONS), NEW_ANSWERS);
    assert_eq!(run("people", &format!("SET alluvium.as_of = '{}'; {QUESTIONS}", before.trim())), OLD_ANSWERS);
    assert_eq!(run("people", "INSERT INTO town VALUES ('New York') RETURNING tableoid::regclass"), "town_late\n");
    assert_sound(&program);
    program.stop();
}
