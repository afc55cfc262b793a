//! The limits of SQL in `docs/reference/limits.md`: a statement far beyond each gets the error that the page gives for it.

use alluvium_compute::testing::empty_store;

use super::{answer, connect, server};

/// `count` copies of `item` with commas between them, in each of which `#` is its number.
fn list(count: usize, item: &str) -> String {
    (0..count).map(|number| item.replace('#', &number.to_string())).collect::<Vec<_>>().join(", ")
}

/// A block that runs `step` so many times; `%1$s` in it is the round, and `%2$s` the one before.
fn repeated(rounds: usize, first: &str, step: &str, last: &str) -> String {
    format!(
        "do $$ begin {first}; for n in 1..{rounds} loop execute format('{step}', n, n - 1); end loop; {last}; end $$"
    )
}

/// The beginning of a row of the page, and a statement that is ten times beyond its limit unless that takes long.
fn cases() -> Vec<(&'static str, String)> {
    let six = "'{{{{{{1}}}}}}'::int[]";
    vec![
        ("columns of a table", format!("create table t ({})", list(4000, "c# int"))),
        ("columns of a table", format!("create type t as ({})", list(4000, "c# int"))),
        ("columns of a query", format!("select {}", list(16_640, "#"))),
        ("columns of a query", format!("values ({})", list(70_000, "#"))),
        ("columns of a query", format!("select {} from wide", list(200, "*"))),
        ("columns of an index", format!("create index on wide ({})", list(320, "c#"))),
        ("columns of an index", format!("alter table wide add primary key ({})", list(320, "c#"))),
        ("columns of CREATE STATISTICS", format!("create statistics s on {} from wide", list(80, "c#"))),
        ("arguments", format!("create function f({}) returns int language sql as 'select 1'", list(1000, "a# int"))),
        ("grouping sets", format!("select 1 from wide group by {}", list(4, "cube (c#, c10, c11, c12)"))),
        (
            "levels of inheritance",
            repeated(640, "create table h0 ()", "create table h%1$s () inherits (h%2$s)", "null"),
        ),
        (
            "nesting of composite types",
            repeated(240, "create type n0 as (a int)", "create type n%1$s as (a n%2$s)", "create table t (a n240)"),
        ),
        ("dimensions", format!("select {}1{}", "array[".repeat(60), "]".repeat(60))),
        ("dimensions", format!("select array_agg(a) from (values ({six})) as v (a)")),
        ("dimensions", format!("select array(select {six})")),
        ("dimensions", format!("do $$ declare a int[]; begin a{} = 1; end $$", "[1]".repeat(60))),
        (
            "values of one row of a query",
            format!("select distinct {} from (select repeat('x', 20 << 20) a offset 0) s", list(1000, "a")),
        ),
        ("elements", "select array_fill(0, array[1342177270])".into()),
        ("nesting of a `jsonb`", "select (repeat('[', 10000) || repeat(']', 10000))::jsonb".into()),
        ("nesting of a `jsonpath`", "select (repeat('(', 2000) || '1' || repeat(')', 2000))::jsonpath".into()),
        ("nesting of XML", "select (repeat('<a>', 2560) || repeat('</a>', 2560))::xml".into()),
        ("nesting of an XPath", "select xpath(repeat('(', 1000) || '1' || repeat(')', 1000), '<a/>')".into()),
        ("digits of a `numeric`", "select repeat('9', 1310720)::numeric".into()),
        ("digits of a `numeric`", "select ('0.' || repeat('9', 163830))::numeric".into()),
        ("digits of a hexadecimal", format!("select 0x{}", "f".repeat(40_960))),
        ("last `date`", "select '58748970-01-01'::date".into()),
        ("last `date`", "select '2942760-01-01'::timestamp".into()),
        ("nesting in the text of a `tsquery`", "select (repeat('(', 10 << 20) || 'a')::tsquery".into()),
        ("text of a regular", "select 'a' ~ repeat('a', 2560 << 10)".into()),
        ("a regular expression with", "select 'a' ~ '((a{255}){255}){40}'".into()),
        ("a regular expression with", "select 'a' ~ (repeat('(', 2500) || repeat(')', 2500))".into()),
        ("labels of an `ltree`", "select repeat('a', 10000)::ltree".into()),
        ("dimensions of a `vector`", "select array_fill(1, array[160000])::vector".into()),
        ("dimensions of a `sparsevec`", "select array_fill(1, array[160000])::sparsevec".into()),
        ("dimensions of a `sparsevec`", "select '{}/10000000000'::sparsevec".into()),
        ("settings stored", format!("alter role postgres set search_path = '{}'", "a".repeat(2560 << 10))),
        (
            "settings stored",
            format!(
                "create function g() returns int language sql {} as 'select 1'",
                list(5000, "set a.b# = 1").replace(',', "")
            ),
        ),
        ("settings stored", format!("alter database postgres set a.b = '{}'", "a".repeat(2560 << 10))),
        ("schemas in", format!("set search_path = {}", list(10_000, "s#"))),
        ("`TimeZone`", format!("set timezone = '<{}>+1'", "a".repeat(2550))),
        ("lexeme", "select repeat('a', 20460)::tsvector".into()),
        (
            "`tsvector`",
            "select string_agg(repeat('a', 1000) || n, ' ')::tsvector from generate_series(1, 1500) n".into(),
        ),
        ("labels of an `ltree`", "select (repeat('a.', 655350) || 'a')::ltree".into()),
        ("payload", "select pg_notify('a', repeat('a', 80000))".into()),
        ("payload", "select pg_notify(repeat('a', 640), 'a')".into()),
        ("primary key", "insert into keyed values (repeat('a', 10 << 20), '')".into()),
        ("primary key", "insert into keyed values ('a', repeat('a', 10485760))".into()),
        ("setting that is a list of key words", format!("set createrole_self_grant = '{}set'", "set,".repeat(256))),
        (
            "password hash",
            format!("create role r password 'SCRAM-SHA-256$4096:{0}${1}=:{1}='", "A".repeat(500), "A".repeat(43)),
        ),
    ]
}

#[test]
fn statements_beyond_a_limit_get_the_documented_error() {
    let page = include_str!("../../../docs/reference/limits.md");
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    let schema = format!(
        "create extension ltree; create extension vector; create table wide ({});
        create table keyed (k text primary key, v text unique)",
        list(400, "c# int")
    );
    assert_eq!(answer(&mut session, &schema), "CREATE TABLE");
    let mut failures = String::new();
    for (limit, statement) in cases() {
        let row = page.lines().find(|line| line.starts_with(&format!("| {limit}"))).expect(limit);
        let beyond = row.rsplit('|').nth(1).expect("a row has cells");
        let found = answer(&mut session, &statement);
        if !found.split_once("ERROR:  ").is_some_and(|(_, error)| beyond.contains(&error[..5])) {
            failures += &format!("{row}\n    {statement:.100}\n    {found:.200}\n");
        }
    }
    assert!(failures.is_empty(), "\n{failures}");
}

#[test]
fn a_long_message_is_cut() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let found = answer(&mut connect(&server(empty_store(), temporary.path())), "select repeat('é', 5 << 20)::int");
    assert!(found.contains("22P02") && found.contains("é...") && found.len() < (1 << 20) + 100, "{found:.100}");
}

#[test]
fn a_long_application_name_is_cut() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let statement = "select length(set_config('application_name', repeat('é', 630), false))";
    assert_eq!(
        answer(&mut connect(&server(empty_store(), temporary.path())), statement)
            .lines()
            .find(|line| line.starts_with('3')),
        Some("31")
    );
}
