//! One statement for each mechanism that protects the server, with the answer that it must get.

use std::time::Duration;

use tokio_postgres::NoTls;

use super::{Server, Stop};

async fn check(patience: Duration, cases: &[(&str, &str)]) {
    let mut server = Server::start().await;
    for (statement, expected) in cases {
        let outcome = server.run(statement, patience, false).await;
        assert!(outcome.as_ref().is_ok_and(|state| expected.contains(state)), "{outcome:?}: {statement:.300}");
    }
}

const LONG: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_at_the_end_of_the_stack_has_room() {
    let deep_value = "SELECT length((repeat('[', 990) || repeat(']', 990))::jsonb::text)";
    let deepening = "DO $$ DECLARE j jsonb = '[1]'; p text[] = '{0}';
        BEGIN FOR i IN 1..19 LOOP j = jsonb_set(j, p, j); p = p || p; END LOOP; END $$";
    let cases = [
        (&*format!("SELECT deepest($${deep_value}$$)"), "00000"),
        (deepening, "54001"),
        ("SELECT ('1' || repeat(' + 1', 1000000))::jsonpath", "54001"),
    ];
    check(LONG, &cases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_and_variables_count_against_the_memory_limit() {
    let hoard = "CREATE FUNCTION pg_temp.hoard(s text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN pg_temp.hoard(s || 'x'); END $$";
    let cases = [
        ("SELECT replace(repeat('x', 100000), 'x', repeat('x', 100000))", "54000"),
        ("DO $$ DECLARE s text = 'x'; BEGIN LOOP s = s || s; END LOOP; END $$", "54000 53200"),
        ("DO $$ DECLARE j jsonb = '[]'; BEGIN j[2000000000] = '1'; END $$", "54000"),
        ("DO $$ DECLARE a int[] = '{1}'; BEGIN a[130000000] = 1; END $$", "54000"),
        (
            "DO $$ DECLARE a text[]; s text = repeat('x', 9000000); BEGIN FOR i IN 1..99 LOOP a[i] = s; END LOOP; END $$",
            "54000",
        ),
        (
            "DO $$ DECLARE r record = ROW(repeat('x', 99999)); BEGIN FOR i IN 1..60 LOOP r = ROW(r, r); END LOOP; END $$",
            "54000",
        ),
        ("SELECT 1 / (length(format('%2000000s', 'x')) = 2000000)::int", "00000"),
        ("SELECT 1 / (md5(sqrt(2 + 1e-3000)::text) = '38db443347cfe007f366606742fca719')::int", "00000"),
        (
            &format!("SELECT {} FROM (SELECT repeat('x', 20000000 + n) s FROM few OFFSET 0) t", ["s"; 100].join(",")),
            "53200",
        ),
        (hoard, "00000"),
        // Each value is small, and nothing asks for its memory.
        ("SELECT pg_temp.hoard(repeat('x', 500000))", "53200"),
        (
            "DO $$ BEGIN PERFORM pg_temp.hoard(repeat('x', 500000)); EXCEPTION WHEN out_of_memory THEN PERFORM 1; END $$",
            "00000",
        ),
    ];
    check(LONG, &cases).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_columns_of_a_stored_row_are_bounded_together() {
    let columns: Vec<_> = (0..1500).map(|number| format!("c{number} pg_temp.words")).collect();
    let create = format!(
        "CREATE TYPE pg_temp.words AS RANGE (SUBTYPE = text); CREATE TEMPORARY TABLE wide ({})",
        columns.join(", ")
    );
    // All columns share one value, so the row takes a megabyte until it is encoded.
    let shared = "(SELECT pg_temp.words(repeat('x', 1000000), NULL) AS v OFFSET 0) AS s";
    let insert = format!("INSERT INTO wide SELECT {} FROM {shared}", ["v"; 1500].join(", "));
    check(LONG, &[(&create, "00000"), (&insert, "54000")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_calls_obey_the_timeout() {
    let cases = [
        "SELECT regexp_replace(repeat('a', 200000), 'a*b|a', 'x', 'g')",
        r"SELECT repeat('a', 999) ~ '^(a*)(a*)(a*)(a*)\1\2\3\4$'",
        "SELECT repeat('a', 1000000) ~ '(?=a*b)'",
        "SELECT array_position(array_fill(1::numeric, ARRAY[900000]), ('1.' || repeat('3', 16000))::numeric)",
        "SELECT gcd(random(0.5, repeat('9', 131000)::numeric), random(0.5, repeat('9', 131000)::numeric))",
        "SELECT repeat('a', 1000000) LIKE '%' || repeat('a', 100000) || 'b'",
        "SELECT jsonb_path_exists((repeat('[', 900) || repeat(']', 900))::jsonb, 'strict $.**.**.**.**.** ? (@ == 1)')",
        "SELECT xpath(repeat('count(//*[', 40) || '1' || repeat('])', 40), '<a><b/><b/></a>')",
        "SELECT (repeat('a.', 60000) || 'a')::ltree ~ (repeat('*.a.', 30000) || 'b')::lquery",
        "SELECT array_fill(0, ARRAY[300000]) && array_fill(1, ARRAY[300000])",
    ];
    check(Duration::from_millis(200), &cases.map(|statement| (statement, "57014"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nested_constructs_do_not_double_with_each_level() {
    let nest = |construct: &str, innermost: &str| {
        (0..40).fold(innermost.to_owned(), |inner, _| construct.replace('@', &inner))
    };
    let constructs = [
        "nullif(@, false)",
        "CASE @ WHEN false THEN false WHEN true THEN true END",
        "(@) BETWEEN SYMMETRIC true AND b",
        "(@, b) IN ((b, b), (b, NOT b))",
        "twice(@)",
    ];
    // A wrong answer divides by zero.
    let mut statements = constructs
        .map(|construct| format!("SELECT 1 / coalesce({}, false)::int FROM few", nest(construct, "b")))
        .to_vec();
    for layer in [
        "SELECT n + n AS n FROM (@) s",
        "SELECT s.n + s.n AS n FROM (@) s, few t",
        "SELECT s.n + s.n AS n FROM (SELECT n FROM few WHERE n IN (@)) s, few t WHERE t.b",
    ] {
        statements.push(format!("SELECT n FROM ({}) s WHERE n >= 0 ORDER BY n", nest(layer, "SELECT n FROM few")));
    }
    check(LONG, &statements.iter().map(|statement| (statement.as_str(), "00000")).collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inlining_builds_no_tree_deeper_than_the_stack() {
    let function = |level, body| {
        format!("CREATE FUNCTION pg_temp.f{level}(x int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT {body}';")
    };
    let mut setup = function(0, format!("x{}", "+1".repeat(600)));
    (0..4).for_each(|level| setup += &function(level + 1, format!("pg_temp.f{level}(pg_temp.f{level}(x))")));
    let server = Server::start().await;
    server.hostile.batch_execute(&setup).await.expect("the functions are made");
    let plan = server.hostile.query("EXPLAIN SELECT FROM few WHERE pg_temp.f4(n) > 0", &[]).await.expect("a plan");
    let additions: usize = plan.iter().map(|line| line.get::<_, &str>(0).matches('+').count()).sum();
    assert!(additions <= 1000, "{additions} additions in one expression");
    let sum = server.hostile.query_one("SELECT pg_temp.f4(n) FROM few", &[]).await.expect("the sum");
    assert_eq!(sum.get::<_, i32>(0), 9600);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_text_of_a_value_counts_against_the_memory_limit() {
    let cases = [
        ("SELECT to_jsonb(repeat(chr(1), 80000000))", "53200"),
        ("SELECT length(to_json(repeat(chr(1), 80000000))::text)", "53200"),
        ("SET bytea_output = escape; SELECT convert_to(repeat(chr(1), 70000000), 'UTF8')", "53200"),
    ];
    check(LONG, &cases).await;
}

/// Values just below a size class of the allocator.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_values_count_against_the_memory_limit() {
    let hoard = "CREATE FUNCTION pg_temp.hoard(depth int) RETURNS int LANGUAGE plpgsql AS $$
        DECLARE kept text[] := (SELECT array_agg(repeat('x', 7900 + g * 0)) FROM generate_series(1, 1000) g);
        BEGIN RETURN CASE WHEN depth > 0 THEN pg_temp.hoard(depth - 1) END + cardinality(kept); END $$;
        SELECT pg_temp.hoard(150)";
    check(LONG, &[(hoard, "53200")]).await;
}

/// Each statement has batches whose views point to several times the server's memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_of_the_columnar_engine_count_against_the_memory_limit() {
    let mut server = Server::start().await;
    let tables = "CREATE TABLE long AS SELECT repeat('x', 700000) AS s;
        CREATE TABLE document AS SELECT jsonb_build_array(repeat('x', 9000000)) AS d; GRANT SELECT ON long, document TO hostile";
    server.program.connect().await.batch_execute(tables).await.expect("the tables are made");
    server.hostile.batch_execute("SET alluvium.columnar = force").await.expect("the setting exists");
    let keys: Vec<_> = (0..120).map(|key| format!("coalesce(nothing, '{key}' || repeat('x', 1700))")).collect();
    let paths: Vec<_> = (1..600).map(|zeros| format!("count(d #>> '{{{}}}')", "0".repeat(zeros))).collect();
    let statements = [
        "SELECT count(DISTINCT s) FROM (SELECT l.s FROM many, long l ORDER BY l.s, m LIMIT 2) t".to_owned(),
        "SELECT max(coalesce(nothing, repeat('x', 700000))) FROM many GROUP BY m LIMIT 1".to_owned(),
        "SELECT max(length(v)) FROM (SELECT m, max(CASE m WHEN 1 THEN repeat('x', 700000) END) OVER () v FROM many) t"
            .to_owned(),
        "SELECT m FROM many ORDER BY repeat(coalesce(nothing, 'x'), 700000), m LIMIT 1".to_owned(),
        "SELECT string_agg(m::text, repeat('x', 1000000) ORDER BY m) FROM many GROUP BY m / 2 ORDER BY 1 LIMIT 1"
            .to_owned(),
        format!("SELECT count(*) FROM many GROUP BY m, {} LIMIT 1", keys.join(", ")),
    ];
    let refused_parts = || {
        let metrics = server.program.admin_get("/metrics");
        metrics.lines().find_map(|line| line.strip_prefix("alluvium_columnar_out_of_memory_total ")).map(str::to_owned)
    };
    let session = server.target.hostile.cancel_token();
    for statement in statements {
        let before = refused_parts();
        // The row engine takes over after the refusal, and would run long.
        let cancel_after_refusal = async {
            loop {
                tokio::time::sleep(Duration::from_millis(100)).await;
                if refused_parts() != before {
                    session.cancel_query(NoTls).await.expect("the server takes a cancel request");
                }
            }
        };
        let outcome = tokio::select! {
            outcome = server.target.run(&statement, Stop::Timeout(LONG)) => outcome,
            never = cancel_after_refusal => never,
        };
        let is_bounded = outcome.as_ref().is_ok_and(|state| ["00000", "53200", "57014"].contains(&state.as_str()));
        assert!(is_bounded, "{outcome:?}: {statement:.300}");
        assert_ne!(refused_parts(), before, "its part was not refused: {statement:.300}");
    }
    let by_paths = format!("SELECT {} FROM document", paths.join(", "));
    let outcome = server.run(&by_paths, Duration::from_secs(2), false).await;
    assert!(outcome.is_ok(), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_columnar_engine_does_not_run_on_after_a_timeout() {
    let mut server = Server::start().await;
    let table = "CREATE TABLE long AS SELECT 0 AS n, repeat('x', 4000000) AS s; GRANT SELECT ON long TO hostile";
    server.program.connect().await.batch_execute(table).await.expect("the table is made");
    let prepare = "SET alluvium.columnar = force; SELECT max(n), min(length(s)) FROM long; SELECT max(m) FROM many";
    server.hostile.batch_execute(prepare).await.expect("the columns are read");
    let keys: Vec<_> = (0..1280).map(|key| format!("m + {key}")).collect();
    let join = |count: usize, key: &str| {
        let equal = |at: usize| ["a", "b"].map(|side| key.replace('@', side).replace('#', &at.to_string())).join(" = ");
        let keys: Vec<_> = (0..count).map(equal).collect();
        format!("SELECT count(*) FROM many a JOIN many b ON {}", keys.join(" AND "))
    };
    for statement in [
        &join(10, "CASE WHEN @.m > -# THEN repeat('x', 900000) ELSE @.nothing END"),
        &join(4000, "@.m * 0 + #"),
        "SELECT count(*) FROM long WHERE s LIKE '%' || repeat('x_', 2000) || 'b%'",
        "SELECT count(*) FROM many JOIN long ON m / 9000 = n AND (s LIKE '%x_y%' OR m < 0)",
        "SELECT percentile_disc(array_fill(0.5, ARRAY[100000])) WITHIN GROUP (ORDER BY m) IS NULL FROM many GROUP BY m",
        &format!("SELECT count(*) FROM many, many again GROUP BY {}", keys.join(", ").replace('m', "many.m")),
    ] {
        let outcome = server.run(statement, Duration::from_millis(500), false).await;
        assert_eq!(outcome.as_deref(), Ok("57014"), "{statement:.200}");
        let used = || super::usage(server.program.id()).expect("it runs").1;
        let stopped_at = used();
        // The server is idle once half a second costs it next to nothing.
        loop {
            let before = used();
            tokio::time::sleep(Duration::from_millis(500)).await;
            assert!(used() - stopped_at < Duration::from_secs(5), "it runs on: {statement:.200}");
            if used() - before < Duration::from_millis(100) {
                break;
            }
        }
    }
}
