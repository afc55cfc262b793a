//! Sorts, windows, grouping sets and the other operators over several segments and batches, and with little memory.
//! `tests/sql/differential/analytics.grammar` compares them with PostgreSQL on small tables.

use super::*;

/// Checks that both engines answer alike, and that one part has all of a query's scans, sorts and windows. Returns EXPLAIN ANALYZE.
fn check_whole(session: &mut Session, query: &str) -> String {
    let explained = check(session, query);
    let is_whole = explained.matches("Custom Scan").count() == 1 && !explained.contains("left to the row engine");
    assert!(is_whole && !explained.contains("not used"), "{query}\n{explained}");
    explained
}

/// A query that gives a checksum of another, whose column is `v`.
fn checksum(query: &str) -> String {
    format!("SELECT count(v), sum(v * id) FROM ({query}) AS s")
}

#[test]
fn operators_span_segments_and_batches() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    run(session, "SET timezone = 'Europe/Berlin'");
    for window in [
        "row_number() OVER (ORDER BY amount DESC, id)",
        "rank() OVER (ORDER BY kind) + dense_rank() OVER (PARTITION BY id > 9 ORDER BY day)",
        "sum(amount) OVER (PARTITION BY kind ORDER BY day) - lag(amount, 7, 0) OVER (PARTITION BY kind ORDER BY id)",
        "max(amount) OVER (ORDER BY id ROWS BETWEEN 100 PRECEDING AND 50 FOLLOWING)",
        "avg(amount) OVER (PARTITION BY id % 2 ORDER BY day RANGE '1 day' PRECEDING)",
        "count(*) OVER (ORDER BY day + id % 24 * interval '1 hour' RANGE '1 month' PRECEDING)",
    ] {
        check_whole(session, &checksum(&format!("SELECT id, {window} AS v FROM t")));
    }
    for query in [
        "SELECT id, kind FROM t ORDER BY amount / 3 DESC, id LIMIT 5 OFFSET 9000",
        "SELECT DISTINCT ON (day) day, id FROM t ORDER BY day, amount DESC, id",
        "SELECT * FROM (SELECT id, rank() OVER (PARTITION BY kind ORDER BY amount) AS place FROM t) AS s WHERE place <= 3",
        "SELECT kind, id % 20 / 3.0, count(DISTINCT kind), stddev(amount), sum(coalesce(amount, 0)) FROM t GROUP BY CUBE (1, 2)",
        "SELECT count(*), max(kind), sum(amount::float8) FROM t WHERE id < 0 GROUP BY ROLLUP (kind)",
        "SELECT date_trunc('month', day), percentile_cont(0.9) WITHIN GROUP (ORDER BY id), string_agg(kind, '' ORDER BY id) FROM t GROUP BY 1",
        "WITH w AS (SELECT kind, day, sum(amount) AS s FROM t GROUP BY 1, 2) SELECT a.kind, sum(b.s) FROM w a JOIN w b USING (day) GROUP BY 1",
        "SELECT count(*) FROM (SELECT kind FROM t EXCEPT SELECT kind FROM of_kind) AS s",
        "SELECT n, count(id), sum(amount * r) FROM t RIGHT JOIN (VALUES (1, 1.5), (2, 2), (-1, NULL)) AS v (n, r) ON id % 9 = n GROUP BY 1",
        "SELECT step, count(*) FROM generate_series(0, 3) AS step JOIN t ON amount < step WHERE id % 9 = ANY (ARRAY[1, 2, NULL]) GROUP BY 1",
    ] {
        check_whole(session, query);
    }
}

#[test]
fn joins_that_need_only_existence_remove_duplicate_keys() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    let pairs = |modulus| format!("SELECT nullif(kind, 'kind 1'), id % {modulus} FROM t");
    // The hash table is built from the left side if that side is smaller.
    for query in [
        format!("{} INTERSECT {}", pairs(3), pairs(2)),
        format!("{} EXCEPT {}", pairs(3), pairs(2)),
        format!("{} WHERE id < 500 INTERSECT {}", pairs(3), pairs(2)),
        format!("{} WHERE id < 500 EXCEPT {}", pairs(3), pairs(2)),
        "SELECT count(*) FROM t o WHERE NOT EXISTS (SELECT FROM t WHERE id % 5 = o.id % 7)".to_owned(),
    ] {
        let explained = check_whole(session, &query);
        let (before, _) = explained.split_once(" duplicate join keys removed").expect(&explained);
        let removed: usize = before.rsplit(' ').next().unwrap().parse().unwrap();
        assert!((11_900..12_000).contains(&removed), "{explained}");
    }
    // Rows with equal keys differ for a further condition.
    check(session, "SELECT id FROM t o WHERE NOT EXISTS (SELECT FROM t WHERE day = o.day AND id + o.id = 9000)");
}

#[test]
fn only_the_chosen_partitions_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(
        session,
        "CREATE TABLE p (k int, n numeric) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
         CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2); INSERT INTO p VALUES (1, 1.5), (2, 2.25), (2, NULL)",
    );
    for (bound, read) in [(0, 2), (1, 1), (2, 0)] {
        let explained =
            check_whole(session, &format!("SELECT sum(n), count(*) FROM p WHERE k > (SELECT {bound} OFFSET 0)"));
        assert_eq!(explained.matches("1 segments").count(), read, "{explained}");
    }
}

#[test]
fn operators_spill_or_leave_their_part_to_the_row_engine() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), MUCH, MUCH);
    let session = &mut connect(&server);
    let memory = &server.operator_memory;
    run(session, TABLES);
    // `is_taken`: another statement has taken all of the memory.
    let mut check_with_little_memory = |query: &str, is_taken: bool, expected: &str| {
        memory.set_limit(MUCH);
        let by_rows = run(session, &format!("SET alluvium.columnar = off; {query}"));
        memory.set_limit(16 << 20);
        let taken_bytes = if is_taken { memory.spill_threshold_bytes() } else { 0 };
        memory.force_take(taken_bytes);
        let explained = run(session, &format!("SET alluvium.columnar = force; EXPLAIN ANALYZE {query}")).join("\n");
        assert!(explained.contains(expected), "{query}\n{explained}");
        assert_eq!(run(session, query), by_rows, "{query}");
        memory.give_back(taken_bytes);
    };
    // 14 MB, in 36,000 rows.
    let wide = "(SELECT id * 3 + ascii(right(o.kind, 1)) AS id, repeat(id::text, 90) AS pad FROM t, of_kind o WHERE o.kind < 'kind 3')";
    let sorted = checksum(&format!("SELECT id, row_number() OVER (ORDER BY pad, id) AS v FROM {wide} AS w"));
    check_with_little_memory(&sorted, false, "bytes spilled");
    // 35 MB. With less, the join fits if one thread frees its hash table before the other builds its own.
    // A column that is not strict is computed below a full join.
    let wider = wide.replace("repeat(id::text, 90)", "coalesce(repeat(id::text, 220), '')");
    let join = format!(
        "SELECT count(*), max(r.pad) FROM {wider} l FULL JOIN {wider} r ON l.id = r.id + 900 AND l.pad < r.pad"
    );
    check_with_little_memory(&join, false, "run again with operators that spill");
    check_with_little_memory("SELECT kind, count(*) FROM t GROUP BY 1 ORDER BY 1", true, "3 segments");
    check_with_little_memory(&format!("SELECT bit_xor(id) FROM {wide} AS w, of_kind"), true, "need more memory");
}

#[test]
fn a_shared_cte_computes_what_its_readers_need() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    let pairs = "SELECT a.id, b.n FROM w a JOIN w b ON a.n = b.n WHERE a.id < 3 AND b.id < 3";
    let groups = "SELECT id, count(*) AS n FROM t GROUP BY 1";
    assert!(check_whole(session, &format!("WITH w AS ({groups}) {pairs}")).contains("2 skipped"));
    assert!(check_whole(session, &format!("WITH w AS MATERIALIZED ({groups}) {pairs}")).contains("0 skipped"));
    run(session, "SET alluvium.columnar = off");
    let body = "SELECT day, t.id, 100 / (t.id - 7) AS n, kind FROM t JOIN of_kind USING (kind) WHERE name <> 'name 0'";
    for readers in [
        pairs,
        "SELECT coalesce(id, (SELECT max(id) FROM w WHERE id = current_setting('no.such')::int)) FROM w WHERE id = 2",
        "SELECT (SELECT count(*) FROM w WHERE n = 2), (SELECT max(id) FROM w WHERE n = 3)",
        "SELECT id FROM w WHERE id < 9 AND kind = 'kind 1' UNION ALL SELECT n FROM w WHERE id = 2 AND n < 0",
        "SELECT id, (SELECT count(*) FROM w) FROM w WHERE id < 9",
        "SELECT id, (SELECT max(b.day) FROM w b WHERE b.id = a.id + 7) FROM w a WHERE id < 3",
    ] {
        let [narrowed, whole] =
            ["", "MATERIALIZED"].map(|how| run(session, &format!("WITH w AS {how} ({body}) {readers}")));
        assert_eq!(narrowed, whole, "{readers}");
    }
    // The division shows whether the unread column is computed.
    for (length, is_dropped) in [(1, true), (8, true), (9, false)] {
        let mut query = "WITH w0 AS (SELECT id, 1 / (id - 1) AS unread FROM t WHERE id = 1)".to_owned();
        for at in 1..length {
            query += &format!(", w{at} AS (SELECT a.* FROM w{0} a JOIN w{0} b USING (id))", at - 1);
        }
        query += &format!(" SELECT id FROM w{0} a JOIN w{0} b USING (id)", length - 1);
        assert_eq!(try_run(session, &query).is_ok(), is_dropped, "{query}");
    }
}

#[test]
fn subqueries_in_expressions_become_joins() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    run(session, "INSERT INTO t (id) VALUES (0)");
    // Keys with duplicates, with a NULL, and none.
    for rows in ["id IN (1, 2, 8)", "id < 3", "id < 0"] {
        for test in [
            format!("kind IN (SELECT kind FROM t WHERE {rows})"),
            format!("kind NOT IN (SELECT kind FROM t WHERE {rows})"),
            format!("EXISTS (SELECT FROM t WHERE kind = o.kind AND {rows})"),
            format!("NOT EXISTS (SELECT FROM t WHERE kind = o.kind AND id + 7 = o.id AND {rows})"),
        ] {
            check_whole(session, &format!("SELECT count(*), sum(id) FROM t o WHERE amount > 9 OR {test}"));
            check_whole(session, &format!("SELECT {test}, count(*) FROM t o GROUP BY 1"));
        }
    }
    for readers in [
        "SELECT day FROM w WHERE s = (SELECT max(s) FROM w)",
        "SELECT (SELECT count(*) FROM w), (SELECT max(s) FROM w HAVING count(*) = 0)",
        "SELECT count(*) FROM w WHERE s < 50 OR day IN (SELECT day FROM w WHERE s > 70)",
    ] {
        check_whole(session, &format!("WITH w AS (SELECT day, sum(amount) AS s FROM t GROUP BY 1) {readers}"));
    }
    run(session, "CREATE TYPE pair AS (a int, b int); CREATE TABLE pairs (id int, p pair)");
    run(session, "INSERT INTO pairs VALUES (1, '(,)'), (2, '(1,2)')");
    check(session, "SELECT count(*) FROM pairs WHERE id = 0 OR p NOT IN (SELECT p FROM pairs WHERE id = 1)");
    // No row needs the subquery, which would fail.
    check(session, "SELECT count(*) FROM t WHERE id >= 0 OR id IN (SELECT 1 / id FROM t)");
    for (subqueries, is_refused) in [(32, false), (33, true)] {
        let tests: Vec<_> = (0..subqueries).map(|n| format!("kind IN (SELECT kind FROM t WHERE id = {n})")).collect();
        let explained = check(session, &format!("SELECT count(*) FROM of_kind WHERE {}", tests.join(" OR ")));
        assert_eq!(explained.contains("left to the row engine"), is_refused, "{explained}");
    }
}

#[test]
fn sums_that_share_their_states_keep_their_overflows() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    run(session, "CREATE TABLE s AS SELECT kind, nullif(id % 7 - 3, 0)::int2 AS x FROM t");
    let sums = "sum(x + 1), sum(2 - x), sum(x * -3), sum(x - 4::int8), sum(x + 2147483644), sum(x - 2147483645)";
    for rest in ["", "GROUP BY ROLLUP (kind)", "WHERE x > 3"] {
        check_whole(session, &format!("SELECT {sums} FROM s {rest}"));
    }
    for term in ["x + 2147483645", "x - 2147483646", "x * 11000::int2", "9223372036854775805 - x"] {
        assert_eq!(try_run(session, &format!("SELECT {sums}, sum({term}) FROM s")).unwrap_err().code(), "22003");
    }
}

#[test]
fn extremes_come_from_the_bounds_of_unchanged_segments() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    let extremes = "SELECT min(id), max(id), min(day), max(amount), max(kind) FROM t";
    assert!(check_whole(session, extremes).contains("3 answered by their bounds"));
    assert!(!check_whole(session, &format!("{extremes} WHERE amount < 5")).contains("their bounds"));
    run(session, "DELETE FROM t WHERE id = 1; UPDATE t SET day = '-infinity', amount = 'NaN' WHERE id = 9");
    check_whole(session, extremes);
}

#[test]
fn lengths_of_texts_are_computed_over_arrays() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    run(session, "INSERT INTO t VALUES (0, NULL), (-1, ''), (-2, 'Заголовок страницы ')");
    let explained = check_whole(session, "SELECT length(kind), octet_length(kind), count(*) FROM t GROUP BY 1, 2");
    assert!(!explained.contains("row by row"), "{explained}");
}

#[test]
fn keys_that_depend_on_other_keys_are_computed_for_each_group() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    // The table's batches are too small to be memoized.
    run(session, "CREATE TABLE s AS SELECT kind, round(1, id % 3) AS n FROM t WHERE id <= 40");
    let explained = check_whole(session, "SELECT quote_ident(kind), kind, count(*) FROM s GROUP BY 1, 2");
    assert!(explained.contains(" 7 values computed row by row"), "{explained}");
    run(session, "INSERT INTO t VALUES (0, NULL, 'NaN', 'infinity')");
    for query in [
        "SELECT 1, id % 3, kind IS NULL, extract(year FROM day), sum(amount) FROM t GROUP BY 1, 2, 3, 4, day, kind",
        "SELECT kind, length(kind), count(*) FROM t GROUP BY CUBE (1, 2)",
        "SELECT n::text, count(*) FROM s GROUP BY n, kind, 1",
    ] {
        check_whole(session, query);
    }
    assert_eq!(try_run(session, "SELECT count(*) FROM t GROUP BY id, 1 / id").unwrap_err().code(), "22012");
}

#[test]
fn the_longest_select_list_is_grouped() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    let list = |count: usize, term: &str| (0..count).map(|n| format!("{term} {n}")).collect::<Vec<_>>().join(", ");
    let wide = format!("SELECT DISTINCT kind, (id % 2)::float8, {} FROM t WHERE id < 1200", list(127, "id % 5 +"));
    check_whole(session, &wide);
    check_whole(
        session,
        &format!("SELECT id + 128, count(*) FROM t WHERE id < 600 GROUP BY id, {}", list(129, "id +")),
    );
    for (keys, is_refused) in [(1664, false), (1665, true)] {
        let query = format!("SELECT count(*) FROM t WHERE id < 9 GROUP BY {}", list(keys, "id / 2 +"));
        let explained = if is_refused { check(session, &query) } else { check_whole(session, &query) };
        assert_eq!(explained.contains("too many grouping keys"), is_refused, "{keys}");
    }
}

#[test]
fn subqueries_with_any_correlation_become_joins() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    run(session, "CREATE TABLE s AS SELECT * FROM t WHERE id % 293 = 0; INSERT INTO s (id) VALUES (1), (1), (NULL)");
    run(session, "ANALYZE s");
    for condition in [
        "id > o.id",
        "o.amount >= amount + 5 AND o.id > 900",
        "day < o.day - interval '1 year'",
        "kind <> o.kind AND id < 300",
        "id > o.id AND id < 0",
        "kind = o.kind AND amount < o.amount",
        "kind = o.kind AND id <> o.id AND id < 3000",
        "amount BETWEEN o.amount + 0.1 AND o.amount + 0.2",
        "kind = o.kind AND id > o.id AND day < o.day",
        "(id + o.id = 879 OR o.kind IS NULL AND id = 1)",
    ] {
        let rows = format!("(SELECT kind FROM s WHERE {condition})");
        for test in ["EXISTS", "NOT EXISTS", "kind IN", "kind NOT IN"] {
            check_whole(session, &format!("SELECT count(*), sum(id) FROM s o WHERE {test} {rows}"));
            check_whole(session, &format!("SELECT count(*), sum(id) FROM s o WHERE amount > 9 OR {test} {rows}"));
            check_whole(session, &format!("SELECT {test} {rows}, sum(id) FROM s o GROUP BY 1"));
        }
    }
    let by_extreme = check_whole(session, "SELECT count(*) FROM s o WHERE EXISTS (SELECT FROM t WHERE day > o.day)");
    assert!(by_extreme.contains("answered by their bounds"), "{by_extreme}");
    // Equal numbers that the condition tells apart.
    run(session, "CREATE TABLE scaled (n numeric); INSERT INTO scaled VALUES (1.0), (1.00)");
    check(session, "SELECT count(*) FROM scaled WHERE n = 0 OR EXISTS (SELECT FROM s WHERE scale(n + id) = 2)");
    for (rows, is_refused) in [(90, false), (110, true)] {
        run(session, &format!("CREATE TABLE k{rows} AS SELECT 1 AS k, id FROM t WHERE id <= {rows}; ANALYZE k{rows}"));
        let test = format!("EXISTS (SELECT FROM k{rows} WHERE k = o.id AND id + o.id = 7)");
        let explained = check(session, &format!("SELECT count(*) FROM s o WHERE amount > 9 OR {test}"));
        assert_eq!(explained.contains("left to the row engine"), is_refused, "{explained}");
    }
}

#[test]
fn barriers_take_operands_that_may_fail_and_reveal_no_row() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, EVENTS);
    run(session, "CREATE TABLE shown AS SELECT generate_series(2, 100, 2) AS id");
    run(session, "CREATE VIEW v WITH (security_barrier) AS SELECT e.* FROM e JOIN shown USING (id)");
    for condition in ["at > now() - interval '1 day'", "id > (SELECT 6 + length(current_user))"] {
        check_whole(session, &format!("SELECT m, count(*) FROM v WHERE {condition} GROUP BY m"));
    }
    // A hidden row, a visible one, and a value for which all segments are skipped.
    for id in [7, 8, 77_777] {
        for operand in ["current_setting('no.such')::timestamptz", "(SELECT now() FROM shown)"] {
            check(session, &format!("SELECT count(*) FROM v WHERE id = {id} AND at > {operand}"));
        }
    }
}

#[test]
fn subqueries_that_repeat_a_scan_count_in_the_choice_of_engine() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(session, TABLES);
    // EXPLAIN shows a part only if its columns exist.
    check_whole(session, "SELECT max(id), max(kind), max(amount), max(day) FROM t");
    run(session, "SET alluvium.columnar = on; CREATE TABLE r (n bigint)");
    let count = "SELECT count(*) FROM t o WHERE";
    let later = "EXISTS (SELECT FROM t WHERE day > o.day)";
    for (query, is_columnar) in [
        (format!("{count} amount > 9 OR {later}"), true),
        (format!("{count} id < 500 AND (amount > 9 OR NOT {later})"), true),
        (format!("{count} amount > 9 OR kind NOT IN (SELECT kind FROM t WHERE day = o.day)"), true),
        (format!("{count} amount > 9 OR EXISTS (SELECT FROM t WHERE id + o.id = 7 LIMIT 1)"), true),
        (format!("INSERT INTO r {count} amount > 9 OR {later}"), true),
        (format!("SELECT {later}, count(*) FROM t o GROUP BY 1"), true),
        (format!("SELECT id FROM t o WHERE amount > 9 OR {later} ORDER BY amount LIMIT 20"), true),
        // A page, one row, and no row that reaches the subquery.
        (format!("SELECT id FROM t o WHERE amount > 9 OR {later} ORDER BY id LIMIT 20"), false),
        (format!("{count} id = 7 AND (amount > 9 OR {later})"), false),
        (format!("{count} day IS NOT NULL OR {later}"), false),
        // An index, remembered answers, and a hash set.
        (format!("{count} amount > 9 OR EXISTS (SELECT FROM t WHERE id > o.id)"), false),
        (format!("{count} amount > 9 OR EXISTS (SELECT FROM t WHERE kind > o.kind)"), false),
        (format!("{count} amount > 9 OR EXISTS (SELECT FROM t WHERE day = o.day)"), false),
    ] {
        let explained = run(session, &format!("EXPLAIN {query}")).join("\n");
        assert_eq!(explained.contains("Custom Scan"), is_columnar, "{query}\n{explained}");
    }
}

#[test]
fn text_functions_and_sets_need_no_single_values() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(
        session,
        "CREATE TABLE w (id int, few text, many varchar, tags text[], amount numeric(8, 2));
        INSERT INTO w SELECT g, (ARRAY['', ' Äb c ', 'a text that is too long for a view', 'b%c'])[g % 5],
            CASE WHEN g % 11 > 0 THEN ' ä/' || g || '//Long Path ' || g % 7 END, CASE WHEN g % 3 > 0 THEN ARRAY['t' || g % 4, NULL] END,
            nullif(g % 9, 0) * 1.5 FROM generate_series(1, 5000) g;
        ANALYZE w",
    );
    let expressions = [
        "lower(#) || upper(trim(#)) || id::text",
        "split_part(#, '/', -2) || split_part(#, '//', 1) || replace(#, 'Long', 'ö') || translate(#, 'äb', 'x')",
        "substr(#, 2, 3) || left(#, -3) || right(#, 2) || rtrim(#, ' 1c') || md5(#)",
        "regexp_replace(#, '([0-9]+)|c', '<\\1>', 'g') || coalesce(substring(# FROM '/([0-9]*7)/'), 'none')",
        "# ILIKE '%ä%PATH _' OR # NOT ILIKE '%B%' OR # ~* 'äB' OR starts_with(#, ' ä/1')",
        "strpos(#, 'c') + greatest(id % 7, nullif(id % 5, 0)) + least(amount, 4)",
        "unnest(string_to_array(#, ' '))",
        "round(ln(id::float8) + power(sqrt(length(#)), 3))",
        "(id * (1 - coalesce(amount, 0)) + (id / 8.0)::numeric(6, 2))",
        "floor((1.8e9 + id * 900.000001) / 86400) + round((-1.8e9 - id * 21600.000000) / 86400)",
    ];
    for (expression, column) in
        expressions.into_iter().flat_map(|expression| [(expression, "few"), (expression, "many")])
    {
        let query = format!(
            "SELECT v, count(*), sum(id) FROM (SELECT id, {} AS v FROM w) s GROUP BY 1",
            expression.replace('#', column)
        );
        let explained = check_whole(session, &query);
        assert!(!explained.contains("row by row"), "{explained}");
    }
    check_whole(
        session,
        "SELECT tag, sum(id) FROM w, unnest(tags) tag WHERE tag IS DISTINCT FROM 't' || id % 8 GROUP BY 1",
    );
    check_whole(session, "SELECT n, min(many) FROM (SELECT many, generate_series(1, id % 4) n FROM w) s GROUP BY 1");
    check(session, "SELECT count(*) FROM w WHERE id < 0 AND many ~ '('");
    check(session, "SELECT count(split_part(few, ' ', 0)) FROM w");
}
