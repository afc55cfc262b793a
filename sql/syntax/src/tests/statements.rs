//! The ends of statements, utility statements, routines and PL/pgSQL.

use super::{check, check_same};
use crate::ast::{PlRoutine, Statement};
use crate::{Print, parse, parse_plpgsql};

fn texts(text: &str) -> Vec<String> {
    parse(text).unwrap().into_iter().map(|statement| statement.text).collect()
}

#[test]
fn statements_are_split_and_keep_their_text() {
    assert_eq!(texts("select 1;; select 'a;b' ; -- end\n"), ["select 1", "select 'a;b'"]);
    assert!(texts("").is_empty());
    assert!(texts(" -- nothing\n").is_empty());
    for statement in [
        "create function f() returns int begin atomic select case when a then 1 end;; return 2; end",
        "create rule r as on insert to t do (notify a; notify b)",
    ] {
        assert_eq!(texts(&format!("{statement}; end")), [statement, "end"]);
    }
}

#[test]
fn errors_read_like_postgres() {
    check(&[
        ("selec 1", "42601 syntax error at or near \"selec\" @1"),
        ("select 1 from", "42601 syntax error at end of input @14"),
        ("select (1", "42601 syntax error at end of input @10"),
        ("select 1 1", "42601 syntax error at or near \"1\" @10"),
        ("select 'abc", "42601 unterminated quoted string at or near \"'abc\" @8"),
        ("select 1;\nselect é from )", "42601 syntax error at or near \")\" @25"),
        ("checkpoint now", "42601 syntax error at or near \"now\" @12"),
        ("set constraints all", "42601 syntax error at end of input @20"),
        ("begin read only,", "42601 syntax error at end of input @17"),
        ("create text search engine e", "42601 syntax error at or near \"engine\" @20"),
        ("create rule r as (notify a;", "42601 syntax error at end of input @28"),
        ("explain create view v as select", "42601 syntax error at or near \"view\" @16"),
        ("copy t to stdout where a", "42601 WHERE clause not allowed with COPY TO @18"),
        ("declare c scroll no scroll cursor for select", "42P11 cannot specify both SCROLL and NO SCROLL"),
    ]);
}

#[test]
fn utility_statements_have_one_spelling() {
    check(&[
        ("abort", "ROLLBACK"),
        ("end work and chain", "COMMIT AND CHAIN"),
        ("begin isolation level repeatable read read only", "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY"),
        ("begin read only, not deferrable", "BEGIN READ ONLY, NOT DEFERRABLE"),
        ("set time zone local", "SET timezone TO DEFAULT"),
        ("set local schema 'a'", "SET LOCAL search_path TO 'a'"),
        ("set session session authorization r", "SET session_authorization TO 'r'"),
        ("set a.b = -1, On, 'x'", "SET a.b TO -1, 'on', 'x'"),
        ("set constraints all immediate", "SET CONSTRAINTS ALL IMMEDIATE"),
        ("show transaction isolation level", "SHOW transaction_isolation"),
        ("copy t from stdin with (freeze on)", "COPY t FROM STDIN (freeze 'on')"),
        ("copy t to stdout csv header force quote *", "COPY t TO STDOUT (format 'csv', header, force_quote *)"),
        ("move prior in c", "MOVE BACKWARD 1 FROM c"),
        ("explain analyse verbose select 1", "EXPLAIN (analyze, verbose) SELECT 1"),
        ("explain (select 1)", "EXPLAIN SELECT 1"),
        ("lock a, only b nowait", "LOCK TABLE a, ONLY b IN ACCESS EXCLUSIVE MODE NOWAIT"),
        ("do $$ a $$ language l", "DO LANGUAGE 'l' ' a '"),
    ]);
    check_same(&[("select a into n from t where b", "create table n as select a from t where b")]);
}

#[test]
fn keywords_are_names_where_they_can_be() {
    check(&[
        ("set local = 1", "SET local TO 1"),
        ("set local role to r", "SET LOCAL role TO 'r'"),
        ("set constraints.a from current", "SET constraints.a FROM CURRENT"),
        ("fetch last", "FETCH FORWARD 1 FROM last"),
        ("fetch last last", "FETCH ABSOLUTE -1 FROM last"),
        ("release savepoint", "RELEASE SAVEPOINT savepoint"),
        ("deallocate prepare", "DEALLOCATE prepare"),
        ("prepare transaction as select 1", "PREPARE transaction AS SELECT 1"),
    ]);
}

#[test]
fn routines_triggers_and_policies_have_trees() {
    check_same(&[
        (
            "create function f(a int = 1) returns null on null input external security definer return a",
            "create function f(a integer default 1) strict security definer return (a)",
        ),
        (
            "create function f() returns table (a t.a%type) language sql set a = b as $$x$$",
            "create function f() returns table (a t.a%type) language 'sql' set a to 'b' as 'x'",
        ),
        ("alter routine f(int) not leakproof reset all restrict", "alter routine f(integer) not leakproof reset all"),
        (
            "create trigger g after insert or update of a on t referencing new table n execute procedure f(1, a)",
            "create trigger g after insert or update of a on t referencing new table as n for statement \
             execute function f('1', 'a')",
        ),
        (
            "create constraint trigger g after delete on t initially deferred for each row execute function f()",
            "create constraint trigger g after delete on t deferrable initially deferred for each row execute function f()",
        ),
        ("create policy p on t as permissive for all to r using (a)", "create policy p on t to r using ((a))"),
    ]);
}

#[test]
fn statements_without_a_tree_are_known_by_name() {
    for (text, name) in [
        ("create or replace trusted procedural language l", "CREATE LANGUAGE"),
        ("create operator class c for type int using btree as operator 1 <", "CREATE OPERATOR CLASS"),
        ("create user mapping for r server s", "CREATE USER MAPPING"),
        ("prepare transaction 'x'", "PREPARE TRANSACTION"),
    ] {
        let Statement::Unsupported(statement) = parse(text).unwrap().remove(0).ast else { panic!("{text} has a tree") };
        assert_eq!((statement.feature.as_str(), statement.text.as_str()), (name, text));
    }
}

#[test]
fn plpgsql_expressions_are_queries() {
    let parse_plpgsql = |body: &str| parse_plpgsql(body, &PlRoutine::default());
    let program = parse_plpgsql("begin if case when a then b end from t then perform 1, 2; end if; end").unwrap();
    let [condition, performed] = program.queries.as_slice() else { panic!("{program:?}") };
    assert_eq!(condition.parsed.ast.to_sql(), "SELECT CASE WHEN a THEN b END FROM t");
    assert_eq!(performed.parsed.text, "SELECT 1, 2");
    for (body, message) in [
        ("begin loop end; end", "syntax error at or near \";\""),
        ("begin if true; end", "missing \"THEN\" at end of SQL expression"),
        ("begin select 1 into a; end", "\"a\" is not a known variable"),
        ("begin if then null; end if; end", "missing expression at or near \"then\""),
        ("begin null;", "syntax error at end of input"),
    ] {
        assert_eq!(parse_plpgsql(body).unwrap_err().message(), message, "{body}");
    }
}
