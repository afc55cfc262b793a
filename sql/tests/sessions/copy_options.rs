//! COPY FROM with ON_ERROR and DEFAULT. The answers are those of PostgreSQL 18.

use alluvium_base::error::Result;
use alluvium_compute::testing::empty_store;
use alluvium_session::Session;
use alluvium_session::testing::connect;

use super::{Lines, answer};
use crate::servers::server;

const REASON: &str = "due to data type incompatibility";

fn load(session: &mut Session, statement: &str, data: &str) -> Result<String> {
    for parsed in session.parse_script(statement)? {
        session.run_statement(parsed)?;
        session.fetch_simple(&mut Lines::default())?;
    }
    session.copy_data(data.as_bytes())?;
    let tag = session.copy_done()?;
    session.end_statement_group().map(|()| tag)
}

/// The notices of a COPY FROM STDIN, then its tag or its error with the context.
fn copy(session: &mut Session, table: &str, options: &str, data: &str) -> Vec<String> {
    let outcome = load(session, &format!("copy {table} from stdin ({options})"), data).unwrap_or_else(|error| {
        session.statement_failed();
        format!("{}: {} [{}]", error.code(), error.fields().message, error.fields().context.as_deref().unwrap_or(""))
    });
    session.take_notices().into_iter().map(|notice| notice.fields.message).chain([outcome]).collect()
}

fn with_tables(tables: &str, test: impl FnOnce(&mut Session)) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    let created = answer(&mut session, tables);
    assert!(!created.contains("ERROR"), "{created}");
    test(&mut session);
}

#[test]
fn on_error_skips_only_values_that_a_type_refuses() {
    let tables = "create domain positive as int not null check (value > 0);
        create table t (id serial, a int unique, b varchar(3), c positive) ";
    with_tables(tables, |session| {
        let t = "t (a, b, c)";
        let data = "x\ta\t1\n1\tabcd\t1\n2\ta\t0\n3\ta\t\\N\n4\ta\t1\n";
        let skipping = |line, rest| format!("skipping row {REASON} at line {line} for column {rest}");
        let expected = [
            skipping(1, r#""a": "x""#),
            skipping(2, r#""b": "abcd""#),
            skipping(3, r#""c": "0""#),
            skipping(4, r#""c": null input"#),
            format!("4 rows were skipped {REASON}"),
            "COPY 1".to_owned(),
        ];
        assert_eq!(copy(session, t, "on_error ignore, log_verbosity verbose, reject_limit 4", data), expected);
        assert_eq!(answer(session, "table t"), "1|4|a|1\nSELECT 1");
        let beyond =
            format!(r#"22P02: skipped more than REJECT_LIMIT (1) rows {REASON} [COPY t, line 2, column b: "abcd"]"#);
        assert_eq!(copy(session, t, "on_error ignore, reject_limit 1", data), [beyond]);
        let csv = "format csv, on_error ignore";
        assert_eq!(copy(session, t, csv, "x,a,1\n"), [format!("1 row was skipped {REASON}"), "COPY 0".to_owned()]);
        assert_eq!(copy(session, t, "on_error ignore, log_verbosity silent", "x\ta\t1\n"), ["COPY 0"]);
        let duplicate = r#"23505: duplicate key value violates unique constraint "t_a_key" [COPY t, line 2]"#;
        assert_eq!(copy(session, t, csv, "x,a,1\n4,a,1\n"), [duplicate]);
        assert!(copy(session, t, csv, "5,a\n")[0].starts_with("22P04: missing data"));
        assert!(copy(session, t, "on_error stop", data)[0].starts_with("22P02: invalid input"));
    });
}

#[test]
fn on_error_does_not_hide_the_failure_of_a_routine() {
    let tables = "create table log (a int);
        create function fails(a int) returns bool language plpgsql as 'begin insert into log values (a); return a::text::bool; end';
        create domain checked as int check (fails(value)); create table t (a checked)";
    with_tables(tables, |session| {
        assert!(copy(session, "t", "on_error ignore", "7\n")[0].starts_with("22P02"));
        assert_eq!(answer(session, "table log"), "SELECT 0");
    });
}

#[test]
fn the_default_marker_gives_defaults_also_in_partitions() {
    let tables = "create domain five as int default 5; create domain required as int not null;
        create table p (id int generated always as identity, b text default 'x', c five, d required) partition by list (b);
        create table p1 partition of p default";
    with_tables(tables, |session| {
        assert_eq!(copy(session, "p", r"default '\D'", "\\D\t\\D\t\\D\t1\n9\t\\\\D\t\\N\t2\n"), ["COPY 2"]);
        let options = "format csv, default 'D', on_error ignore, log_verbosity silent";
        assert_eq!(copy(session, "p1", options, "D,D,D,\nD,\"D\",1,3\n"), ["COPY 1"]);
        assert_eq!(answer(session, "select * from p order by d"), "1|x|5|1\n9|\\D|NULL|2\n2|D|1|3\nSELECT 3");
        let missing = r#"22P04: unexpected default marker in COPY data [COPY p, line 1: "1,a,1,D"]"#;
        assert_eq!(copy(session, "p", options, "1,a,1,D\n"), [missing]);
    });
}

#[test]
fn an_array_of_a_domain_over_an_array_is_checked() {
    let tables = "create domain single as int[] check (cardinality(value) = 1); create table t (a single[])";
    with_tables(tables, |session| {
        assert_eq!(copy(session, "t", "format text", "{\"{1}\"}\n"), ["COPY 1"]);
        let refused = copy(session, "t", "format text", "{\"{1,2}\"}\n");
        assert!(refused[0].starts_with("23514"), "{refused:?}");
    });
}

#[test]
fn a_duplicate_that_is_found_late_has_its_line_and_precedes_later_errors() {
    with_tables("create table t (id int primary key, pad text); insert into t values (1, '')", |session| {
        for last_key in ["5901", "x"] {
            let line = |number: u32| match number {
                4000 => "1".to_owned(),
                5900 => last_key.to_owned(),
                _ => (number + 1).to_string(),
            };
            let data: String = (1..=6000).map(|number| line(number) + "\t" + &"x".repeat(1500) + "\n").collect();
            let expected = r#"23505: duplicate key value violates unique constraint "t_pkey" [COPY t, line 4000]"#;
            assert_eq!(copy(session, "t", "format text", &data), [expected]);
        }
    });
}
