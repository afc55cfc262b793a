//! What parses, into how many statements, and which errors the rest gives.

use super::*;

fn check(text: &str, expected: &str) {
    let found = match parse(text) {
        Ok(statements) => statements.iter().map(|statement| statement.ast.to_string()).collect::<Vec<_>>().join("; "),
        Err(error) => {
            let position = error.fields().position.map_or(String::new(), |position| format!(" @{position}"));
            format!("{} {}{position}", error.state().0, error.message())
        }
    };
    assert_eq!(found, expected, "for {text}");
}

#[test]
fn statements_are_split_and_keep_their_text() {
    let statements = parse("select 1;; select 'a;b' ; -- end\n").unwrap();
    let texts: Vec<_> = statements.iter().map(|statement| statement.text.as_str()).collect();
    assert_eq!(texts, ["select 1", "select 'a;b'"]);
    assert!(parse("").unwrap().is_empty());
    assert!(parse(" -- nothing\n").unwrap().is_empty());
}

#[test]
fn postgres_syntax_that_is_rewritten() {
    check("select * from only t for no key update", "SELECT * FROM t FOR UPDATE OF \"\u{1}key\"");
    check("select * from t for key share of t nowait", "SELECT * FROM t FOR SHARE OF \"\u{1}key\".t NOWAIT");
    check("abort", "ROLLBACK");
    check("copy t from stdin with (freeze on)", "COPY t FROM STDIN (FREEZE)");
    check("begin isolation level repeatable read read only", "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY");
    check("select a into n from t where b", "CREATE TABLE n AS SELECT a FROM t WHERE b");
    check("table t", "SELECT * FROM t");
    check("create table n (a, b) as values (1, 2)", "CREATE TABLE n AS SELECT * FROM (VALUES (1, 2)) AS query (a, b)");
    check(
        "create table n as table t with no data",
        "CREATE TABLE n AS SELECT * FROM (SELECT * FROM t) AS query LIMIT 0",
    );
    check("create table n (a int, b text) without oids", "CREATE TABLE n (a INT, b TEXT)");
    check("select 1 operator(pg_catalog.+) 2", "SELECT 1 OPERATOR(pg_catalog.+) 2");
}

#[test]
fn commands_without_a_tree_are_carried() {
    let found = |text: &str| parse(text).map(|statements| command(&statements[0].ast));
    for (text, wanted) in [
        (
            "create or replace function f() returns int as '' language sql",
            Some(Command::Refused("CREATE FUNCTION".into())),
        ),
        ("alter default privileges grant select on tables to r", None),
        ("prepare transaction 'x'", Some(Command::Refused("PREPARE TRANSACTION".into()))),
        ("prepare transaction as select 1", None),
        ("checkpoint", Some(Command::Checkpoint)),
        ("set constraints all immediate", Some(Command::SetConstraints { names: Vec::new(), deferred: false })),
        ("select 1", None),
    ] {
        assert_eq!(found(text).unwrap(), wanted, "for {text}");
    }
    for text in ["checkpoint now", "set constraints all"] {
        assert_eq!(found(text).unwrap_err().state(), SqlState::SYNTAX_ERROR, "for {text}");
    }
}

#[test]
fn overriding_is_kept() {
    let statements = parse("insert into t overriding system value values (1)").unwrap();
    let Statement::Insert(insert) = &statements[0].ast else { panic!("not an INSERT") };
    assert_eq!(overriding(insert), Some(Overriding::System));
}

#[test]
fn errors_read_like_postgres() {
    check("selec 1", "42601 syntax error at or near \"selec\" @1");
    check("select 1 from", "42601 syntax error at end of input @14");
    check("select (1", "42601 syntax error at end of input @10");
    check("select 1 1", "42601 syntax error at or near \"1\" @10");
    check("select 'abc", "42601 unterminated quoted string at or near \"'abc\" @8");
    check("select 1;\nselect é from )", "42601 syntax error at or near \")\" @25");
}

#[test]
fn operators_bind_as_in_postgres() {
    let value = |text: &str| {
        fn grouped(expr: &ast::Expr) -> String {
            match expr {
                ast::Expr::BinaryOp { left, op, right } => format!("({} {op} {})", grouped(left), grouped(right)),
                ast::Expr::UnaryOp { op, expr } => format!("({op} {})", grouped(expr)),
                ast::Expr::IsNotDistinctFrom(left, right) => format!("({} is {})", grouped(left), grouped(right)),
                ast::Expr::IsNull(expr) => format!("({} is null)", grouped(expr)),
                ast::Expr::Like { expr, pattern, .. } => format!("({} like {})", grouped(expr), grouped(pattern)),
                ast::Expr::Between { expr, low, high, .. } => {
                    format!("({} between {} and {})", grouped(expr), grouped(low), grouped(high))
                }
                ast::Expr::Cast { expr, data_type, .. } => format!("({}::{data_type})", grouped(expr)),
                other => other.to_string(),
            }
        }
        grouped(&parse_expression(text).unwrap())
    };
    for (text, wanted) in [
        ("a is not distinct from b and c", "((a is b) AND c)"),
        ("a is not distinct from b = c", "(a is (b = c))"),
        ("not a = b", "(NOT (a = b))"),
        ("not a is null and b", "((NOT (a is null)) AND b)"),
        ("- 2 ^ 2", "((- 2) ^ 2)"),
        ("- a::int", "(- (a::INT))"),
        ("a - b - c", "((a - b) - c)"),
        ("a || b like c || d", "((a || b) like (c || d))"),
        ("a ~ b || c", "((a ~ b) || c)"),
        ("a -> b = c", "((a -> b) = c)"),
        ("a between b + 1 and c or d", "((a between (b + 1) and c) OR d)"),
        ("a + b operator(pg_catalog.*) c", "((a + b) OPERATOR(pg_catalog.*) c)"),
    ] {
        assert_eq!(value(text), wanted, "for {text}");
    }
    check("select a < b < c", "42601 syntax error at or near \"<\" @14");
    check("select a like b like c", "42601 syntax error at or near \"like\" @17");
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
        "SELECT 1 FETCH FIRST ($1) ROWS ONLY",
        "SELECT * FROM ROWS FROM(f(1), g(2)) WITH ORDINALITY AS t (a, b)",
    ] {
        check(text, text);
    }
    check(
        "select * from t for update of a, b skip locked limit 1",
        "SELECT * FROM t LIMIT 1 FOR UPDATE OF a SKIP LOCKED FOR UPDATE OF b SKIP LOCKED",
    );
    check("begin read only, not deferrable", "BEGIN READ ONLY");
    check(
        "create table n (a text array, b national character varying(3))",
        "CREATE TABLE n (a TEXT[], b CHARACTER VARYING(3))",
    );
    check("select n'x'", "SELECT bpchar 'x'");
    check("explain (select 1)", "EXPLAIN (SELECT 1)");
}

#[test]
fn strings_continue_on_the_next_line() {
    check("select 'a'\n'b'", "SELECT 'ab'");
    check("select 'a' -- and\n  'b'", "SELECT 'ab'");
    check("select e'a'\n'\\x41'", "SELECT E'aA'");
    check("select 'a' 'b'", "42601 syntax error at or near \"'b'\" @12");
    check("select 'a' /*\n*/ 'b'", "42601 syntax error at or near \"'b'\" @18");
    check("select 123abc", "42601 trailing junk after numeric literal at or near \"123abc\" @8");
    check("select 0x1f", "42601 trailing junk after numeric literal at or near \"0x1f\" @8");
}

/// Runs on a stack like that of the server's threads.
fn with_server_stack(work: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().stack_size(crate::stack::STACK_BYTES).spawn(work);
    thread.unwrap().join().unwrap();
}

#[test]
fn deep_statements_are_refused_not_overrun() {
    with_server_stack(|| {
        // A subquery takes much more stack than an expression, most of all without optimisation.
        for (open, inner, close, depth) in [
            ("(", "1", ")", 2_000),
            ("f(", "1", ")", 2_000),
            ("", "1", "+1", 2_000),
            ("not ", "a", "", 2_000),
            ("(select ", "1", ")", 500),
        ] {
            let nested = |depth: usize| format!("select {}{inner}{}", open.repeat(depth), close.repeat(depth));
            parse(&nested(depth)).unwrap_or_else(|error| panic!("{open}: {error}"));
            assert_eq!(parse(&nested(1_000_000)).unwrap_err().state(), SqlState::STATEMENT_TOO_COMPLEX, "{open}");
        }
        // Lists are no nests.
        parse(&format!("select {}true", "a = 1 and ".repeat(100_000))).unwrap();
    });
}

/// The work that a text takes, in operands, queries and FROM entries read.
fn steps(text: &str) -> u64 {
    let tokens = tokenize(text).unwrap();
    let dialect = Postgres::new(&tokens);
    let _ = Parser::new(&dialect).with_tokens_with_locations(tokens).parse_statement();
    dialect.steps()
}

#[test]
fn the_work_grows_with_the_length() {
    // The last of each pair ends in an error: nothing is read again in the hope of another meaning.
    let shapes = [
        ("select ", "replace(", "a", ", 'b', 'c')", ""),
        ("select ", "position(", "a", " in b)", " +"),
        ("select ", "substring(", "a", ", 1)", ""),
        ("select ", "cast(", "a", " as int)", ""),
        ("select ", "cast(", "a", " as int)", " +"),
        ("select ", "(", "a", ")", ""),
        ("select ", "(1, ", "a", ")", ""),
        ("select ", "case when ", "a", " then 1 end", ""),
        ("select ", "case ", "a", " when 1 then 2 end", " +"),
        ("select ", "a in (", "b", ")", ""),
        ("select ", "(select ", "1", ")", ""),
        ("select ", "a.", "b", "", " +"),
        ("select ", "interval(", "1", ")", ""),
        ("select ", "array[", "1", "]", ""),
        ("select * from ", "((select * from ", "t", ") a join t on true)", ""),
        ("select * from ", "((select * from ", "t", ") a join t on true)", " where"),
        ("insert into t select * from ", "(", "a join b on true", ")", ""),
    ];
    for (head, open, inner, close, tail) in shapes {
        let work = |depth: usize| steps(&format!("{head}{}{inner}{}{tail}", open.repeat(depth), close.repeat(depth)));
        let (once, twice) = (work(10), work(20));
        assert!(twice <= 2 * once + 8, "{open}: {once} steps for 10 levels, {twice} for 20");
    }
}
