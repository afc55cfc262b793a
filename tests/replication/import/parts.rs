//! The parts of an import that need no server: the division of a dump, and the lines about progress.

use std::time::{Duration, Instant};

use alluvium_import::testing::{Definition, Meter, adapt, rows, split};

#[test]
fn a_script_is_divided_only_outside_quotes() {
    let header = "-- Name: it's; Type: FUNCTION; Schema: s; Owner: o\n";
    for quote in ["'", "\"", "$$", "$_X$"] {
        let quoted = header.replace('\'', "");
        let sql = format!("SELECT $1, 'é''', {quote}$_$\n\n{quoted}\\x{quote};\n");
        let script = format!("SET a = 1;\n{header}--\n{sql}SET default_tablespace = '';\n{header}\\unrestrict k\n");
        let found = split(&script).unwrap();
        let found: Vec<_> = found.iter().map(|found| (found.label.as_str(), found.sql.as_str())).collect();
        assert_eq!(found, [("FUNCTION s.it's", sql.as_str()), ("(2) FUNCTION s.it's", "")]);
        assert!(split(&format!("{header}SELECT {quote}\n")).is_none());
    }
}

#[test]
fn a_name_cannot_pass_for_an_owner() {
    let owner =
        |rest: &str| split(&format!("-- Name: t; Type: TABLE; {rest}\n")).map(|mut found| found.remove(0).owner);
    assert_eq!(owner("Schema: s; Owner: o "), Some(Some("o ".to_owned())));
    assert_eq!(owner("Schema: -; Owner: -"), Some(None));
    assert_eq!(owner("Schema: s; Owner: o; Type: T; Schema: s; Owner: postgres"), None);
}

#[test]
fn the_rate_counts_from_the_first_sample() {
    let mut meter = Meter::new(rows);
    let begun = Instant::now();
    let mut at = |seconds, done| meter.sample(done, 1000, begun + Duration::from_secs(seconds)).unwrap_or_default();
    assert_eq!(at(0, 100), "");
    assert_eq!(at(2, 100), "100 rows of 1000 rows, 0 rows/s");
    assert_eq!(at(3, 110), "");
    assert_eq!(at(10, 200), "200 rows of 1000 rows, 10 rows/s, about 1m 20s left");
    assert_eq!(at(20, 1100), "1100 rows of 1100 rows, 50 rows/s");
}

#[test]
fn definitions_are_adapted_to_the_version_of_the_target() {
    let check = |kind: &str, version: u32, sql: &str, expected: &str| {
        let definition = Definition { kind: kind.to_owned(), sql: sql.to_owned(), ..Definition::default() };
        assert_eq!(adapt(&definition, version), expected);
    };
    let grants = "GRANT SELECT,MAINTAIN,UPDATE ON TABLE t TO r;\nGRANT MAINTAIN ON TABLE t TO s;\n";
    check("ACL", 16, grants, "GRANT SELECT,UPDATE ON TABLE t TO r;\n");
    check("ACL", 17, grants, grants);
    let quoted = "GRANT SELECT(\"a,MAINTAIN,b\") ON TABLE \" MAINTAIN ON \" TO r;\n";
    check("ACL", 16, quoted, quoted);

    let child = "CREATE TABLE c (\n    NOT NULL a,\n    b integer NOT NULL,\n    CONSTRAINT n NOT NULL \"x y\"\n);\n";
    let separate = "CREATE TABLE c (\n    b integer NOT NULL\n);\nALTER TABLE ONLY c ALTER COLUMN a SET NOT NULL;\n\
        ALTER TABLE ONLY c ALTER COLUMN \"x y\" SET NOT NULL;\n";
    check("TABLE", 17, child, separate);
    check("TABLE", 18, child, child);

    let partitioned = "TABLE p (\n    a integer\n)\nPARTITION BY LIST (a);\n";
    check("TABLE", 18, &format!("CREATE UNLOGGED {partitioned}"), &format!("CREATE {partitioned}"));
    let plain = "CREATE UNLOGGED TABLE t (\n    a text DEFAULT '\nPARTITION BY '\n);\n";
    check("TABLE", 18, plain, plain);
}
