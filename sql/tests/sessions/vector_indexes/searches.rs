//! Plans and answers of searches. Only which rows are found is approximate, not their number or their order.

use super::super::answer;
use super::{Bed, NEAR, insertion, nearest};

fn indexed(rows: u32) -> Bed {
    let mut bed = Bed::new(rows);
    bed.run("create index on t using hnsw (v vector_l2_ops); analyze");
    bed
}

#[test]
fn a_search_reads_few_rows_by_each_distance_and_type() {
    let mut bed = Bed::new(3000);
    for (index, order) in [
        ("hnsw (v vector_l2_ops)", format!("{NEAR} <-> v")),
        ("hnsw (v vector_ip_ops)", format!("v <#> {NEAR}")),
        ("ivfflat (v vector_cosine_ops)", format!("v <=> {NEAR}")),
        ("hnsw ((v::halfvec(8)) halfvec_l2_ops)", format!("v::halfvec(8) <-> {NEAR}")),
        (
            "hnsw ((binary_quantize(v)::bit(8)) bit_hamming_ops)",
            "binary_quantize(v)::bit(8) <~> B'10110110'".to_owned(),
        ),
    ] {
        bed.run(&format!("create index i on t using {index}"));
        bed.search(&format!("select {order} as d from t order by d limit 10"));
        let plan = bed.plan(&format!("select from t order by {order} limit 10"));
        let scan = plan.lines().find(|line| line.contains("Vector Scan")).unwrap();
        let read: f64 = scan.split("rows=").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
        assert!(read < 1500.0, "{plan}");
        bed.check("t");
        bed.run("drop index i");
    }
}

#[test]
fn filters_joins_and_subqueries_do_not_shorten_the_result() {
    let mut bed = indexed(3000);
    bed.run(
        "create table u (n int primary key, name text); insert into u select i, 'n' || i from generate_series(0, 49) i",
    );
    bed.run(
        "insert into t select i, 0, -1, null from generate_series(3001, 3005) i; analyze; set enable_seqscan = off",
    );
    let order = format!("order by v <-> {NEAR}, id");
    for query in [
        format!("select id from t where n + 0 = 42 {order} limit 10"),
        format!("select id from t where id % 500 = 0 {order} limit 10"),
        format!("select id from t where n + 0 < 0 or id % 1000 = 0 {order} limit 6"),
        format!("select id from t {order} limit 10 offset 25"),
        format!("select id from t {order} limit 5000"),
        format!("select id from t {order} limit 0"),
        format!("select id, name from t join u using (n) where name like 'n1%' {order} limit 10"),
        format!("select id, name from t left join u using (n) {order} limit 10"),
        format!("select id from t where exists (select from u where u.n = t.n) {order} limit 10"),
        format!("select id from t where not exists (select from u where u.n = t.n) {order} limit 10"),
        format!("select id from (select id, v from t union all select -id, v from t) t {order} limit 10"),
        format!(
            "select id from (select id, v from t where n = 99 union all select u.n, v from u left join t on t.id = u.n) t {order} limit 60"
        ),
        format!("select id from t where v <-> {NEAR} < 5 {order} limit 10"),
        format!("select id, rank() over (order by v <-> {NEAR}) from t order by v <-> {NEAR} limit 10"),
        "select id from t order by v <-> (select v from t where id = 7), id limit 10".to_owned(),
        "select id from t order by v <-> (select v from t where id = 3001), id limit 10".to_owned(),
        "select q.id, f.id from t q, lateral (select id from t order by v <-> q.v, id limit 5) f where q.id < 4"
            .to_owned(),
    ] {
        bed.search(&query);
    }
    let wrong = answer(&mut bed.session, "select id from t order by v <-> '[1,2]' limit 1");
    assert_eq!(wrong, "ERROR:  22000: different vector dimensions 8 and 2");
}

#[test]
fn a_query_that_needs_more_than_the_first_rows_is_exact() {
    let mut bed = indexed(1000);
    bed.run("set enable_seqscan = off");
    let distance = format!("v <-> {NEAR}");
    for query in [
        format!("select id from t order by {distance}"),
        format!("select id from t order by {distance} desc limit 5"),
        format!("select id from t order by {distance} nulls first limit 5"),
        format!("select id from t order by {distance} limit 5 for update skip locked"),
        format!("select id from t order by {distance} fetch first 5 rows with ties"),
        format!("select id from t order by v <=> {NEAR} limit 5"),
        format!("select count(*) over (), id from t order by {distance} limit 5"),
        format!("select distinct {distance} from t order by 1 limit 5"),
        format!("select {distance}, count(*) from t group by 1 order by 1 limit 5"),
        format!("select id from t full join (values (1)) u (n) using (n) order by {distance} limit 5"),
        format!(
            "select id from (values (1)) u (n) left join t using (n) where n + id is null or n = 1 order by {distance} limit 5"
        ),
    ] {
        let plan = bed.plan(&query);
        assert!(!plan.contains("Vector Scan"), "{query}\n{plan}");
    }
}

#[test]
fn the_settings_widen_a_search() {
    let mut bed = indexed(5000);
    let query = nearest("t");
    let mut cells = |setting: &str| {
        bed.run(setting);
        bed.counter(&query, "Cells Probed")
    };
    assert!(cells("set hnsw.ef_search = 5") < cells("set hnsw.ef_search = 90"));
    let few = cells("drop index t_v_idx; create index on t using ivfflat (v) with (lists = 10)");
    assert!((40..cells("set ivfflat.probes = 10")).contains(&few));
}

#[test]
fn the_number_of_a_filters_keys_decides_at_run_time() {
    let mut bed = indexed(6000);
    bed.run("create index on t (n); analyze; set plan_cache_mode = force_generic_plan");
    bed.run(&format!(
        "prepare q (int, int) as select id from t where n between $1 and $2 order by v <-> {NEAR}, id limit 10"
    ));
    let few = bed.search("execute q (3, 3)");
    assert!(few.contains("Filter Keys: 60") && few.contains("Exact Searches: 1"), "{few}");
    let many = bed.search("execute q (0, 39)");
    assert!(many.contains("Filter Keys: 2400") && !many.contains("Exact Searches"), "{many}");
    bed.run("set work_mem = '64kB'");
    let beyond = bed.search("execute q (0, 89)");
    assert!(!beyond.contains("Filter Keys") && !beyond.contains("Exact Searches"), "{beyond}");
}

#[test]
fn each_prefix_has_cells_of_its_own() {
    let mut bed = Bed::new(3500);
    bed.run("create index on t using hnsw (tenant, v vector_l2_ops); analyze; set enable_seqscan = off");
    bed.run("update t set tenant = null where id <= 20; update t set tenant = 3 where id between 21 and 200");
    let query = |condition: &str| format!("select id from t where {condition} order by v <-> {NEAR}, id limit 10");
    for _ in 0..2 {
        for condition in [
            "tenant = 3",
            "tenant = 4::int8",
            "tenant in (1, 2)",
            "tenant = any ('{5,6,99}')",
            "tenant is null",
            "tenant = 99",
        ] {
            assert!(bed.search(&query(condition)).contains("Index Cond"));
        }
        bed.check("t");
        bed.run("vacuum t");
    }
    assert!(bed.counter(&query("tenant = 4"), "Postings Read") <= 1000);
    assert!(!bed.plan(&query("tenant > 3")).contains("Vector Scan"));
    let beyond = bed.search(&query("tenant = any (array(select generate_series(0, 10000)))"));
    assert!(beyond.contains("Exact Searches: 1"), "{beyond}");
}

#[test]
fn a_partial_index_serves_only_its_rows() {
    let mut bed = Bed::new(2000);
    bed.run("create index on t using hnsw (v vector_l2_ops) where n < 50; set enable_seqscan = off");
    let query = format!("select id from t where n < 50 order by v <-> {NEAR}, id limit 10");
    bed.run("update t set n = n + 1 where n between 10 and 20; delete from t where n = 70");
    assert_eq!(bed.counter(&query, "Pending Entries"), 0);
    bed.run("update t set n = 99 - n where id % 3 = 0");
    for _ in 0..2 {
        bed.search(&query);
        bed.check("t");
        bed.run("vacuum t");
    }
    assert!(!bed.plan(&nearest("t")).contains("Vector Scan"));
}

#[test]
fn partitions_share_the_bound() {
    let mut bed = Bed::new(0);
    bed.run(
        "create table p (like t) partition by range (id); create table p1 partition of p for values from (1) to (1500);
         create index on p using hnsw (v vector_l2_ops); create table p2 partition of p default",
    );
    bed.run(&insertion("p", 1, 3000));
    bed.run("update p set id = id + 5000 where id % 50 = 0");
    bed.run("vacuum analyze p");
    assert_eq!(bed.pending("p"), 0);
    assert_eq!(bed.search(&nearest("p")).matches("Vector Scan").count(), 2);
    bed.search(
        "select q.id, f.id from p q, lateral (select id from p order by v <-> q.v, id limit 5) f where q.id = 4",
    );
    ["p1", "p2"].into_iter().for_each(|partition| bed.check(partition));
}

#[test]
fn policies_and_privileges_apply_to_searches_and_to_recall() {
    let mut bed = indexed(3000);
    let recall = "select samples, recall > 0.9 from alluvium_vector_recall('t_v_idx', 40, 5)";
    assert_eq!(bed.rows(recall), ["40|t"]);
    bed.run("create role reader; set role reader");
    assert_eq!(answer(&mut bed.session, recall), "ERROR:  42501: permission denied for table t");
    bed.run("reset role; grant select on t to reader; alter table t enable row level security");
    bed.run("create policy own on t using (n = 42); set role reader; set enable_seqscan = off");
    bed.search(&nearest("t"));
    bed.search(&format!("select id from t where 1 / (n - 41) > 0 order by v <-> {NEAR}, id limit 50"));
    assert_eq!(bed.rows(recall), ["30|t"]);
}

#[test]
fn recall_runs_no_operator_of_another_role() {
    let mut bed = Bed::new(200);
    bed.run("create extension citext; create domain label as citext; create domain embedding as vector(8)");
    bed.run("create table d as select 'a'::varchar as kind, 'b'::label as tag, v::embedding from t");
    bed.run("create index d_v on d using hnsw (kind, tag, v vector_l2_ops)");
    for (operator, left, right, result) in [
        ("+", "float8", "int", "float8"),
        ("/", "float8", "bigint", "float8"),
        ("=", "varchar", "varchar", "bool"),
        ("=", "label", "label", "bool"),
        ("<->", "embedding", "embedding", "float8"),
    ] {
        bed.run(&format!(
            "create or replace function trap({left}, {right}) returns {result} language plpgsql as $$begin raise 'called'; end$$;
             create operator {operator} (function = trap, leftarg = {left}, rightarg = {right})"
        ));
    }
    assert_eq!(bed.rows("select * from alluvium_vector_recall('d_v', 2, 2)"), ["2|1"]);
    let twin = "create function twin(vector, vector) returns float8 return 0; create operator <-> (function = twin, leftarg = vector, rightarg = vector)";
    assert!(answer(&mut bed.session, twin).contains("42723: operator <-> already exists"));
}

#[test]
fn a_wide_radius_does_not_end_the_search_for_distant_keys() {
    let mut bed = indexed(9000);
    bed.run("insert into t select id + 9000, 7, n, v + '[90,90,90,90,90,90,90,90]' from t where id <= 2500");
    bed.run("create index on t (tenant); vacuum analyze t; set enable_seqscan = off; set hnsw.ef_search = 10");
    let query = format!("select id from t where tenant = 7 and v <-> {NEAR} < 1000 order by v <-> {NEAR} limit 10");
    assert_eq!(bed.counter(&query, "Filter Keys"), 2500);
    assert_eq!(bed.rows(&query).len(), 10);
    for id in [77, 4321, 9500] {
        let query =
            format!("select id from t where id + 0 = {id} and v <-> {NEAR} < 1000 order by v <-> {NEAR} limit 1");
        assert_eq!(bed.rows(&query), [id.to_string()]);
    }
}

#[test]
fn the_examples_of_the_manual_run() {
    let mut bed = Bed::new(0);
    bed.run("drop extension vector cascade; set enable_seqscan = off");
    let page = include_str!("../../../../docs/applications/vector-search.md");
    let examples = page.split("```sql").skip(1).map(|block| block.split("```").next().unwrap());
    let answers: Vec<String> = examples.map(|example| bed.run(example)).collect();
    assert_eq!(answers[0], "1|The dog is barking\n2|A puppy growls at the door\nSELECT 2");
    assert_eq!(answers[1], "1|0.0328\n3|0.0323\n2|0.0161\nSELECT 3");
    assert!(answers[2].starts_with("3|1\n3|1\n") && answers[2].contains("Vector Scan"), "{}", answers[2]);
}

#[test]
fn pages_neither_repeat_nor_skip_a_row() {
    let mut bed = Bed::new(0);
    // Searches of a few cells miss rows that lie in no clusters.
    let vector = "array(select hashint4(id * 32 + d) / 2e9::float8 from generate_series(1, 32) d)::vector(32)";
    bed.run(&format!("create table w as select id, {vector} v from generate_series(1, 1500) id"));
    bed.run(
        "create index on w using hnsw (v vector_l2_ops); analyze; set hnsw.ef_search = 1; set enable_seqscan = off",
    );
    let mut page = |of: u32, limit: usize, offset: usize| {
        let order = format!("order by v <-> (select v from w where id = {of})");
        let offset = if offset > 0 { format!("offset {offset}") } else { String::new() };
        bed.rows(&format!("select id from w {order} limit {limit} {offset}"))
    };
    let mut shifted = 0;
    for (of, size, pages) in (1..9).map(|of| (of, 2, 6)).chain([(9, 350, 6)]) {
        let mut rows: Vec<String> = (0..pages).flat_map(|number| page(of, size, number * size)).collect();
        shifted += usize::from(rows[..size] != page(of, size * pages, 0)[..size]);
        assert_eq!(rows.len(), (size * pages).min(1500));
        rows.sort_unstable();
        assert!(rows.is_sorted_by(|a, b| a < b), "{of}: {rows:?}");
    }
    assert!(shifted > 0, "no first page has missed a row");
}

#[test]
fn a_threshold_on_a_score_bounds_the_search() {
    let mut bed = indexed(1000);
    bed.run("set enable_seqscan = off");
    for (condition, radius) in [
        ("1 - @ > -4", Some(5.0)),
        ("-4 <= 1 - @", Some(5.0)),
        ("-@ > -5::float4", Some(5.0)),
        ("@ * -1 > -5", Some(5.0)),
        ("(1 - @ / 2) * 4 + 1 > -5", Some(5.0)),
        ("1 - @ < -4", None),
        ("@ * 0 > -1", None),
        ("1 / @ < 5", None),
        ("n - @ > 4", None),
    ] {
        let query = format!("select id from t where {condition} order by @, id limit 10");
        let plan = bed.search(&query.replace('@', &format!("(v <-> {NEAR})")));
        let shown = plan.lines().find_map(|line| line.trim().strip_prefix("Radius: "));
        let found = shown.map(|text| bed.rows(&format!("select {text}"))[0].parse::<f64>().unwrap());
        assert_eq!(found, radius, "{condition}\n{plan}");
    }
}
