//! Constants, the precedence of operators, and queries.

use super::{check, check_same, outcome};
use crate::{parse, parse_expression};

#[test]
fn operators_bind_as_in_postgres() {
    for (text, grouped) in [
        ("a is not distinct from b and c", "(a is not distinct from b) and c"),
        ("a is not distinct from b = c", "a is not distinct from (b = c)"),
        ("not a = b", "not (a = b)"),
        ("not a is null and b", "(not (a is null)) and b"),
        ("- 2 ^ 2", "(- 2) ^ 2"),
        ("- a::int", "- (a::int)"),
        ("a - b - c", "(a - b) - c"),
        ("a || b like c || d", "(a || b) like (c || d)"),
        ("a ~ b || c", "(a ~ b) || c"),
        ("a -> b = c", "(a -> b) = c"),
        ("a between b + 1 and c or d", "(a between (b + 1) and c) or d"),
        ("a + b operator(pg_catalog.*) c", "(a + b) operator(pg_catalog.*) c"),
    ] {
        assert_eq!(parse_expression(text).unwrap(), parse_expression(grouped).unwrap(), "{text}");
    }
    check(&[
        ("select (a - b) - c, a - (b - c)", "SELECT a - b - c, a - (b - c)"),
        ("select a < b < c", "42601 syntax error at or near \"<\" @14"),
        ("select a like b like c", "42601 syntax error at or near \"like\" @17"),
    ]);
}

#[test]
fn syntax_that_tools_send() {
    for text in [
        "SELECT",
        "SELECT FROM t WHERE a",
        "SELECT a AS table, b AS select FROM t",
        "SELECT ((SELECT 1) UNION (SELECT 2) LIMIT 1)",
        "SELECT * FROM ((SELECT 1) AS a JOIN (SELECT 2) AS b ON true)",
        "SELECT a NOT LIKE b ESCAPE '!', a SIMILAR TO b ESCAPE '!'",
        "SELECT t.a[1], (t.r).f, (t).*, a[1:2]",
        "SELECT f(a => 1, b => 2), count(*) FILTER (WHERE a) OVER w FROM t WINDOW w AS (ORDER BY b)",
        "SELECT DATE '2024-01-01', TIMESTAMP(3) WITH TIME ZONE '2024-01-01', interval FROM t",
        "INSERT INTO s.t (a) VALUES (DEFAULT) ON CONFLICT(a) DO UPDATE SET a = 1 RETURNING s.t.a",
        "INSERT INTO t OVERRIDING SYSTEM VALUE VALUES (1)",
        "SELECT 1 FETCH FIRST ($1) ROWS ONLY",
        "SELECT * FROM ROWS FROM(f(1), g(2)) WITH ORDINALITY AS t (a, b)",
        "SELECT * FROM ONLY t FOR NO KEY UPDATE",
        "SELECT * FROM t FOR KEY SHARE OF t NOWAIT",
        "CREATE TABLE n (a, b) AS VALUES (1, 2)",
        "CREATE TABLE n AS TABLE t WITH NO DATA",
        "SELECT n'x'",
    ] {
        parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        outcome(text);
    }
    check_same(&[
        ("table t", "select * from t"),
        (
            "select from t for update of a, b skip locked limit 1",
            "select from t limit 1 for update of a, b skip locked",
        ),
        ("create table n (a int) without oids", "create table n (a int)"),
        ("create table n (a text array, b national character varying(3))", "create table n (a text[], b varchar(3))"),
    ]);
}

#[test]
fn strings_continue_on_the_next_line() {
    check(&[
        ("select 'a'\n'b'", "SELECT 'ab'"),
        ("select 'a' -- and\n  'b'", "SELECT 'ab'"),
        ("select e'a'\n'\\x41'", "SELECT 'aA'"),
        ("select 'a' 'b'", "42601 syntax error at or near \"'b'\" @12"),
        ("select 'a' /*\n*/ 'b'", "42601 syntax error at or near \"'b'\" @18"),
    ]);
}

#[test]
fn numbers_end_before_a_word() {
    check(&[
        ("select 123abc", "42601 trailing junk after numeric literal at or near \"123abc\" @8"),
        ("select 0x1f, 1_000", "SELECT 31, 1000"),
    ]);
}
