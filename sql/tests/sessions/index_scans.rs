//! Access paths: each query has the expected plan, and the same answer as with a sequential scan and a sort.

use alluvium_compute::testing::empty_store;
use alluvium_session::Session;

use super::{answer, connect, server};

pub(super) const TABLE: &str = "create table t (id int primary key, a int, b int, few int, s text, n numeric);
    insert into t select g, nullif(g % 50, 9), g % 53, nullif(g % 4, 3), 'Name' || g % 997, g / 8.0
    from generate_series(1, 4000) g";

/// A second index pays only where the rows of the first lie on different leaves.
const WIDEN: &str = "update t set s = rpad(s, 300)";

pub(super) fn run(session: &mut Session, statement: &str) -> String {
    let found = answer(session, statement);
    assert!(!found.contains("ERROR"), "{statement}: {found}");
    found
}

/// Each case is a query and texts that its plan has, or after `!` has not.
pub(super) fn check(setup: &[&str], cases: &[(&str, &[&str])]) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    for statement in setup.iter().chain(&["analyze", "set enable_seqscan = off"]) {
        run(&mut session, statement);
    }
    for (query, parts) in cases {
        run(&mut session, "set enable_indexscan = off; set enable_bitmapscan = off");
        let expected = run(&mut session, query);
        assert_ne!(expected, "SELECT 0", "{query}");
        run(&mut session, "set enable_indexscan = on; set enable_bitmapscan = on");
        let mut plan = run(&mut session, &format!("explain (costs off) {query}"));
        // Of several plans, the one that runs is judged.
        if plan.contains("Choose Plan") {
            plan = run(&mut session, &format!("explain (analyze, costs off) {query}"));
        }
        for part in *parts {
            assert_eq!(plan.contains(part.trim_start_matches('!')), !part.starts_with('!'), "{part}: {query}\n{plan}");
        }
        assert_eq!(run(&mut session, query), expected, "{query}\n{plan}");
    }
}

#[test]
fn a_long_list_searches_a_partial_index_of_a_table_without_statistics() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    for statement in [
        "begin",
        "create table jobs (id int primary key, message int, queued bool)",
        "create index on jobs (message) where queued",
        "insert into jobs select g, g, true from generate_series(1, 20000) g",
    ] {
        run(&mut session, statement);
    }
    let list = (1..=200).map(|number| number.to_string()).collect::<Vec<_>>().join(", ");
    for condition in [format!("message in ({list})"), format!("message = any ('{{{list}}}')")] {
        let plan = run(&mut session, &format!("explain select count(*) from jobs where queued and {condition}"));
        assert!(plan.contains("Index Cond"), "{plan}");
    }
}

/// The search alone gives the rows and their order.
const EXACT: &[&str] = &["Index Cond", "!Filter", "!Sort"];

#[test]
fn conditions_and_orders_match_columns_expressions_and_partial_indexes_alike() {
    for (key, index, condition) in
        [("a", "(a)", "true"), ("(a + 1)", "((a + 1))", "true"), ("a", "(a) where b > 9", "b > 9")]
    {
        let conditions = [
            "# in (7, null, 3, 7, 5000000000)",
            "# = any (array(select 9 - g / 2 from generate_series(2, 6) g))",
            "(# = 8 or # = 2)",
            "# between 3 and 4",
            "(#, id) > (48, 2000)",
            "# = 5 and id < 900",
            "# is null",
        ];
        let queries = conditions.map(|own| {
            ["asc", "desc"].map(|way| {
                format!("select id from t where {own} and {condition} order by # {way}, id {way}").replace('#', key)
            })
        });
        let cases: Vec<_> = queries.iter().flatten().map(|query| (query.as_str(), EXACT)).collect();
        check(&[TABLE, &format!("create index on t {index}")], &cases);
    }
    check(
        &[TABLE, "create index on t (lower(s)); create index on t using hash (s); create index on t (a desc, b)"],
        &[
            ("select sum(id) from t where lower(s) like 'name12%'", &["Index Cond"]),
            ("select * from t order by lower(s), id limit 9", &["!Sort"]),
            ("select sum(id) from t where s in ('Name1', 'Name2', 'Name1')", EXACT),
            ("select id from t where (a, b) in ((1, 2), (3, 4), (1, 4)) order by a desc, b, id", EXACT),
            ("select * from t where id in (9, 2, -1, 9) order by id desc", EXACT),
        ],
    );
}

#[test]
fn the_work_of_several_lists_is_bounded_by_the_entries() {
    // There are three billion combinations.
    let lists = ["few", "a", "b"].map(|key| format!("{key} = any (array(select generate_series(0, 3000, 2)))"));
    let query = |order: &str| format!("select * from t where {} order by {order}", lists.join(" and "));
    // Statistics of many rows make the search by all lists the cheapest.
    let more = "insert into t select g, g % 10 * 2, (g - 4000) / 10 * 2, 0 from generate_series(4001, 12000) g";
    check(
        &[TABLE, more, "create index on t (few, a, b)"],
        &[(&query("few, a, b, id"), EXACT), (&query("few desc, a desc, b desc, id desc"), EXACT)],
    );
}

#[test]
fn a_leading_column_with_few_values_is_skipped() {
    check(
        &[TABLE, "create index on t (few, b)"],
        &[
            ("select id from t where b = 7 order by few, id", EXACT),
            ("select id from t where b > 50 order by few desc, b desc, id desc", EXACT),
            ("select id from t where few > 0 and b in (1, 2) order by few, b, id", EXACT),
        ],
    );
}

#[test]
fn abbreviated_primary_keys_keep_their_order_and_their_values() {
    let table = "create table l (k text, n int, a int, primary key (k, n)); create index on l (a);
        insert into l select repeat('x', 3000) || g % 3, g, g % 40 from generate_series(1, 400) g";
    check(
        &[table],
        &[
            ("select right(k, 2), n from l where a = 5 order by k desc, n desc", &["Index Only Scan", "!Sort"]),
            ("select sum(n) from l where ctid = any (array(select ctid from l where a = 5))", &["Tid Scan"]),
        ],
    );
}

#[test]
fn included_columns_follow_every_kind_of_write() {
    let only: &[&str] = &["Index Only Scan"];
    check(
        &[
            TABLE,
            "create index on t (a) include (s); create unique index on t (n) include (s, b)",
            "update t set s = null where id = 1; update t set s = repeat('long', 5000) where id = 51",
            "update t set id = -id where id in (2, 51); delete from t where id = 101",
            "insert into t values (5000, 1, 1, 1, 'new', 0.5), (5001, 1, 1, 1, 'new', null)
             on conflict (n) do update set s = 'conflict'",
        ],
        &[
            ("select id, md5(s) from t where a = 1 order by id", only),
            ("select id, s, b from t where n = 0.5", only),
            ("select sum(id), sum(length(s)), sum(b) from t where n < 9", only),
            ("select id, s from t where n is null", only),
            ("select sum(length(t.s)) from (values (1), (2)) v (x) join t on t.a = v.x", only),
        ],
    );
}

#[test]
fn indexes_are_combined_in_bounded_memory() {
    let branches = |count: usize| {
        let terms: Vec<_> = (0..count).map(|at| format!("{} = {at}", ["id", "n"][at % 2])).collect();
        format!("select sum(b) from t where {}", terms.join(" or "))
    };
    check(
        &[TABLE, WIDEN, "create index on t (a); create index on t (b); create index on t (n); set work_mem = '64kB'"],
        &[
            ("select sum(n) from t where a = 1 and b = 2", &["BitmapAnd"]),
            ("select sum(n) from t where a in (1, 2) and b between 2 and 4", &["BitmapAnd"]),
            ("select * from t where a = 1 or b = 1 or id < 9 or a is null order by id + 0", &["BitmapOr"]),
            ("select sum(n) from t where a > 1 or b > 1 or ctid = '(0,9999)'", &["BitmapOr"]),
            ("select * from t where n = 3 or n < 1 or id = 5 order by id", &["BitmapOr", "!Sort"]),
            (&branches(64), &["BitmapOr"]),
            (&branches(65), &["Seq Scan"]),
        ],
    );
}

#[test]
fn an_intersection_gives_up_a_part_that_is_larger_than_estimated() {
    let large = "b = any (array(select generate_series(1, 4000)))";
    check(
        &[TABLE, WIDEN, "update t set b = id % 400; create index on t (a); create index on t (b)"],
        &[(&format!("select sum(n) from t where a = 0 and {large}"), &["BitmapAnd"])],
    );
}

#[test]
fn trigram_indexes_count_matches_and_order_by_distance() {
    // With little memory, neither all candidates nor their queue fit.
    for memory in ["set work_mem = '4MB'", "set work_mem = '64kB'"] {
        let index = "create extension pg_trgm; create index on t using gist (s gist_trgm_ops)";
        let others = "insert into t (id, s) values (-1, null), (-2, ''), (-3, 'zzz')";
        let same = "update t set s = 'Name12 and more' where id > 3000";
        let ordered: &[&str] = &["Order By", "!Sort"];
        check(
            &[TABLE, index, others, same, memory],
            &[
                ("select count(*), sum(id) from t where s % 'ame123'", &["Index Cond"]),
                ("select count(*), sum(id) from t where 'name12' <% s", &["Index Cond"]),
                ("select s <-> 'name123' from t order by 1 limit 30", ordered),
                ("select 'name12' <-> s from t where id % 7 <> 0 order by 1", ordered),
                ("select 'name12' <<-> s from t order by 1 limit 1200", ordered),
                ("select s <->> 'ame123 mor' from t order by 1 limit 30", ordered),
                ("select 'more' <<<-> s from t order by 1", ordered),
                ("select s <->>> 'name77' from t order by 1 limit 30", ordered),
                ("select s <<-> 'a name12' from t order by 1 limit 30", &["!Order By"]),
                ("select s <-> '' from t order by 1 limit 3", ordered),
            ],
        );
    }
}

#[test]
fn rows_are_found_by_ctid_under_every_kind_of_key() {
    for key in ["", ", primary key (i)", ", primary key (w)", ", primary key (s, i)"] {
        let table = format!(
            "create table c (i int2, w int8, s text{key});
             insert into c select g * 20, g * 5000000000, g from generate_series(-1000, 1000) g"
        );
        let some = "select ctid from c where i in (-20000, -20, 0, 20, 20000)";
        let by_tid: &[&str] = &["Tid Scan"];
        check(
            &[&table],
            &[
                ("select i from c where ctid = (select ctid from c where i = -40)", by_tid),
                ("select count(*) from c where ctid in ('(0,20)', '(0,20)', '(0,0)', '(7,1)', '(0,9999)')", by_tid),
                (&format!("select count(*), sum(abs(w)) from c where ctid = any (array({some}))"), by_tid),
                (&format!("select count(*), sum(abs(w)) from c where ctid in ({some})"), by_tid),
            ],
        );
    }
}

#[test]
fn a_comparison_of_a_composite_value_does_not_imply_that_its_fields_are_set() {
    let table = "create type pair as (x int, y int); create table p (a int, r pair, q pair);
        insert into p values (1, '(1,1)', '(0,0)'), (1, '(1,)', '(0,0)')";
    check(
        &[table, "create index on p (a) where r > q"],
        &[("select count(*) from p where a = 1 and r > q and r is not null", &["Index Cond", "Filter"])],
    );
    check(
        &[table, "create index on p (a) where r is not null"],
        &[("select count(*) from p where a = 1 and r > q", &["Seq Scan"])],
    );
}

#[test]
fn batches_of_lookups_keep_the_order_of_the_index() {
    let own = "begin; update t set s = repeat('own', 300) where id % 3 = 0; delete from t where id % 11 = 0";
    // With little memory, a batch does not hold all its rows.
    for memory in ["set work_mem = '4MB'", "set work_mem = '64kB'"] {
        check(
            &[TABLE, "create index on t (b)", own, memory],
            &[
                ("select id, length(s) from t where b > 1 and a <> 3 order by b desc, id desc", &["Index Scan"]),
                ("select id, n from t where b > 1 order by b, id offset 700 limit 300", EXACT),
                ("select n, id from t where b in (1, 2, 3) and a > 9 order by b, id offset 70", &["Index Scan"]),
                (
                    "select x, n from (values (1), (99)) v (x) left join t on b = x and a > x order by n, x limit 30",
                    &[],
                ),
            ],
        );
    }
}

#[test]
fn a_table_with_a_text_key_is_read_in_batches() {
    let table = "create table k (s text primary key, v text); insert into k select g, g from generate_series(1, 200) g";
    check(&[table], &[("select v from k where s > '1' order by s", &["Index Cond"])]);
}

#[test]
fn lists_and_joins_look_up_their_keys_in_batches() {
    let own = "begin; update t set s = repeat('own', 600) where id % 3 = 0; delete from t where id % 11 = 0";
    let mut queries = Vec::new();
    for (column, key) in [("id", "nullif(g * 37 % 4100, 740)"), ("n", "nullif(g * 37 % 4100, 740) / 8.0")] {
        let series = "generate_series(1, 120) g";
        queries.push(format!(
            "select id, length(s) from t where {column} = any (array(select {key} from {series})) order by id"
        ));
        queries.push(format!("select g, id, length(s) from {series} left join t on {column} = {key} order by g"));
    }
    let cases: Vec<_> = queries.iter().map(|query| (query.as_str(), &["Index Cond"][..])).collect();
    let settings = "set work_mem = '64kB'; set enable_hashjoin = off; set enable_mergejoin = off";
    check(&[TABLE, "create unique index on t (n)", own, settings], &cases);
}

#[test]
fn a_bound_on_a_rank_limits_the_input_of_its_window() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    run(&mut session, TABLE);
    for (calls, key, is_limited) in [
        ("row_number() over w, lag(b) over w", "id", true),
        ("row_number() over w, sum(b) over w", "a", true),
        ("rank() over w, id", "a desc", true),
        ("rank() over (), id", "id", false),
        ("row_number() over w, lead(b) over w", "id", false),
        ("row_number() over w, lag(b, -1) over w", "id", false),
        ("row_number() over w, count(*) over ()", "id", false),
    ] {
        let query =
            format!("select count(*), sum(v) from (select {calls} from t window w as (order by {key})) x (r, v)");
        run(&mut session, &format!("deallocate all; prepare bounded (int8) as {query} where r <= $1"));
        for bound in ["5", "-1", "null", "9223372036854775807"] {
            let expected = run(&mut session, &format!("{query} where abs(r) <= {bound}"));
            assert_eq!(run(&mut session, &format!("{query} where r <= {bound}")), expected, "{calls}: {bound}");
            assert_eq!(run(&mut session, &format!("execute bounded ({bound})")), expected, "{calls}: {bound}");
        }
        let statements = ["5 > r", "r = 5", "r between 2 and 5"].map(|condition| format!("{query} where {condition}"));
        for statement in statements.iter().map(String::as_str).chain(["execute bounded (5)"]) {
            let plan = run(&mut session, &format!("explain {statement}"));
            assert_eq!(plan.matches("Limit").count(), usize::from(is_limited), "{statement}\n{plan}");
        }
    }
}

#[test]
fn any_of_an_array_column_is_estimated_by_its_elements_unless_rows_are_hidden() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    run(&mut session, "create table t as select g, array[g % 2, 10 + g % 20] tags from generate_series(1, 1000) g");
    run(&mut session, "create view v with (security_barrier) as select * from t where g > 500");
    run(&mut session, "analyze");
    let mut rows = |from: &str| {
        let plan = run(&mut session, &format!("explain select g from {from}"));
        plan.split(' ').find(|word| word.starts_with("rows=")).expect("an estimate").to_owned()
    };
    for value in [1, 11, 99] {
        assert_eq!(rows(&format!("t where {value} = any (tags)")), rows(&format!("t where tags @> array[{value}]")));
    }
    assert_eq!(rows("v where 1 = any (tags)"), rows("v where 99 = any (tags)"));
}

#[test]
fn a_full_join_merges_inputs_that_have_the_order_of_its_keys() {
    let other = "create table u (k int8, v int); create index on u (k) include (v);
        insert into u select nullif(g / 2 * 3, 30), g % 53 from generate_series(-9, 4000) g";
    let query = |on: &str| format!("select count(*), sum(id), sum(k), sum(v) from t full join u on {on}");
    check(
        &[TABLE, other],
        &[
            (&query("k = id"), &["Merge Full Join", "!Sort"]),
            (&query("k = id and v < b"), &["Hash Full Join"]),
            (
                "select count(*) from (select id, k from t full join u on k = id and v = b limit 5) x",
                &["Merge Full Join"],
            ),
        ],
    );
}

#[test]
fn inverted_indexes_answer_lists_and_arrays() {
    let indexes = "create extension pg_trgm; create extension btree_gin;
        create table d as select id, a, s, array[a, b] tags, jsonb_build_object(concat('k', a), b) doc from t;
        create index on d using gin (a, tags); create index on d using gin (doc);
        create index on d using gin (s gin_trgm_ops); set work_mem = '64kB'";
    let searched: &[&str] = &["Index Cond", "!Seq Scan"];
    let cases = [
        ("a in (7, null, 3, 7)", searched),
        ("a = any (array(select generate_series(2, 3000)))", searched),
        ("a = any (array(select 1 where false))", searched),
        ("a = any ((select null::int[])::int[])", searched),
        ("a < any ('{{1},{3}}')", searched),
        ("tags in ('{1,1}', '{2,3}')", searched),
        ("doc ? any (array['k1', null, 'k2'])", searched),
        (r#"doc @> any (array['{"k1": 1}', '{"k2": 3}']::jsonb[])"#, searched),
        ("s ilike any (array['%ME12%', '%e123'])", searched),
        // The second pattern has no trigram.
        ("s like any (array['%me12%', '%7%'])", searched),
        ("a in (1, 2) or s ~ any (array['me12', 'me34'])", &["BitmapOr"][..]),
        ("a not in (1, 2)", &["Seq Scan"][..]),
        ("s like all (array['%me12%', '%123'])", &["Seq Scan"][..]),
    ]
    .map(|(condition, parts)| (format!("select count(*), sum(id) from d where {condition}"), parts));
    check(&[TABLE, indexes], &cases.each_ref().map(|(query, parts)| (query.as_str(), *parts)));

    // The keys of a repeated value are collected once, so they fit into memory.
    let repeated = "select sum(id) from t where a = any (array(select g % 2 from generate_series(1, 400) g))";
    let index = "create extension btree_gin; create index on t using gin (a)";
    check(&[TABLE, index, "set work_mem = '256kB'; set temp_file_limit = 0"], &[(repeated, searched)]);
}

#[test]
fn included_composite_values_follow_changes_of_their_type() {
    check(
        &[
            "create type pair as (x int, y text); create type span as range (subtype = float8)",
            "create table p (a int, r pair, rs pair[], s span); create index on p (a) include (r, rs, s)",
            "insert into p values (1, '(1,a)', array['(2,b)'::pair, null], '[1,2)'), (2, '(,)', null, 'empty')",
            "alter type pair add attribute z int",
            "insert into p values (3, '(3,c,4)'), (4, null), (5, '(5,d,6)')",
            "alter type pair drop attribute x",
            "update p set r.z = 7 where a = 5",
            "do $$ begin assert not exists (select from alluvium_check()); end $$",
        ],
        &[("select a, r, (r).z, rs, s from p where a > 0 order by a", &["Index Only Scan"])],
    );
}

#[test]
fn a_window_of_one_partition_ends_at_its_run_condition() {
    let query = |calls: &str, window: &str, condition: &str| {
        let inner = format!("select {calls}, a from t window w as ({window})");
        format!("select count(*), sum(v) from ({inner}) x (r, v) where {condition}")
    };
    let ends: &[&str] = &["Run Condition", "!Sort"];
    let reads_all: &[&str] = &["!Run Condition"];
    let index = "create index on t (a, b)";
    let dense = "dense_rank() over w, id";
    check(
        &[TABLE, index],
        &[
            (&query(dense, "order by a", "r <= 3"), ends),
            (&query(dense, "order by a desc", "r = 2"), ends),
            (&query(dense, "order by a", "0 > r"), ends),
            (&query(dense, "order by s", "r < 4"), &["Run Condition", "Sort"]),
            (&query(dense, "partition by a order by b", "r < 4 and a = 7"), ends),
            (&query("row_number() over w, lead(b) over w", "order by id", "r < 4"), ends),
            (&query("count(few) over w, id", "order by id", "r = 2"), ends),
            (&query("count(few) over w, id", "order by id rows 2 preceding", "r <= 2"), reads_all),
            (&query(dense, "partition by a order by b", "r < 4"), reads_all),
            (&query(dense, "order by a", "r > 3"), reads_all),
        ],
    );

    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    run(&mut session, &format!("{TABLE}; {index}; analyze"));
    let plan = run(&mut session, &format!("explain (analyze, costs off) {}", query(dense, "order by a", "r < 3")));
    // Two groups of 80 rows, and the first row of the third.
    assert!(plan.contains("rows=161.00 "), "{plan}");
}

#[test]
fn a_range_of_ctid_reads_only_its_part_of_the_table() {
    let of_row = |i: i32| format!("(select ctid from c where i = {i})");
    let written = ["(0,0)", "(0,40)", "(0,16383)", "(1,16390)", "(0,30000)", "(1,0)", "(4294967295,16384)"];
    let tids = written.map(|tid| format!("'{tid}'")).into_iter().chain([-20000, -200, 0, 1, 200, 20000].map(of_row));
    let conditions = tids.flat_map(|tid| [format!("ctid >= {tid}"), format!("ctid > '(0,9)' and {tid} >= ctid")]);
    let queries: Vec<_> = conditions.map(|own| format!("select count(*), sum(i) from c where {own}")).collect();
    let cases: Vec<_> = queries.iter().map(|query| (query.as_str(), &["Tid Range Scan"][..])).collect();
    for key in ["", ", primary key (i)", ", primary key (w)", ", primary key (s)"] {
        let table = format!(
            "create table c (i int2, w int8, s text{key});
             insert into c select g * 200, g * 5000000000, g from generate_series(-100, 100) g"
        );
        check(&[&table], &cases);

        let temporary = tempfile::tempdir().expect("a temporary directory");
        let mut session = connect(&server(empty_store(), temporary.path()));
        run(&mut session, &table);
        for range in ["'(1,0)' and '(9,0)'", "'(0,100)' and '(0,400)'"] {
            let plan = run(&mut session, &format!("explain analyze select i from c where ctid between {range}"));
            assert!(!plan.contains("Rows Removed"), "{key}\n{plan}");
        }
    }
    check(
        &["create table c (i int); create index on c (i); insert into c select generate_series(1, 200)"],
        &[("select count(*) from c where ctid > '(0,190)'", &["Tid Range Scan"])],
    );
}
