//! Searches of GiST and SP-GiST on shapes: each uses its index, and answers as a scan of the table does.

use alluvium_compute::testing::empty_store;

use super::index_scans::{check, run};
use super::{answer, connect, meet_after, server};

/// Places of very different magnitudes, a cluster, 100 rows at one spot, and values that no grid holds.
const PLACES: &str = "create table t (id int primary key, kind int, p point, b box, c circle, g polygon);
    insert into t (id, kind, p) select n, n % 5, case
        when n % 4 = 0 then point(sin(n * 1.1) * 300, cos(n * 7.7) * 300)
        when n % 4 = 1 then point(n % 23 - 11, n % 19 - 9)
        when n % 4 = 2 then point(sin(n) * 10 ^ (n % 17 - 8), cos(n * 3) * 10 ^ (n % 13 - 6))
        when n < 400 then point(7, 7) else point(50 + sin(n) / 1e3, 50 + cos(n * 5) / 1e3) end
    from generate_series(1, 900) n;
    update t set b = box(p, p + point(id % 7, id % 3 * 4)), c = circle(p, id % 6),
        g = polygon(3 + id % 2, circle(p, 1 + id % 9));
    insert into t values (-1, 0, null, null, null, null),
        (-2, 1, '(NaN,1)', '(NaN,1),(0,0)', '<(0,0),NaN>', '((0,0),(NaN,1),(1,1))'),
        (-3, 2, '(Infinity,1)', '(-Infinity,0),(5,Infinity)', '<(0,0),Infinity>', null),
        (-4, 3, '(1e100,-1e100)', '(-1e100,-1e100),(1e100,1e100)', circle('(1,1)', -2), null),
        (-5, 4, '(7.0000009,6.9999991)', '(9.0000009,9),(20,20)', '<(1e15,0),1e15>', '((7,7))')";

const POSITIONS: &[&str] = &["<<", ">>", "<<|", "|>>"];
const OF_AREAS: &[&str] = &["&&", "@>", "<@", "~=", "&<", "&>", "&<|", "|&>"];

fn check_all(setup: &[&str], queries: &[String], parts: &[&str]) {
    check(setup, &queries.iter().map(|query| (query.as_str(), parts)).collect::<Vec<_>>());
}

fn selecting(condition: &str) -> String {
    format!("select count(*), sum(id), sum(id * id) from t where {condition}")
}

#[test]
fn windows_find_the_rows_that_a_scan_finds() {
    let mut conditions = Vec::from(
        [
            "p ~= '(7,7)'",
            "p <^ '(0,-3)'",
            "p >^ '(0,8)'",
            "b @> point '(7,7)'",
            "c @> point '(0,0)'",
            "g @> point '(7,7)'",
        ]
        .map(str::to_owned),
    );
    conditions.extend(POSITIONS.iter().map(|operator| format!("p {operator} '(7,7)'")));
    let values = [
        ("b", "box", ["(7,7),(9,11)", "(-40,-1e-3),(49.9995,1e9)", "(0,0),(Infinity,1)"]),
        ("c", "circle", ["<(7,7),3>", "<(-1,0),0.99999999>", "<(100,100),130>"]),
        ("g", "polygon", ["((7,7))", "((-20,-20),(60,50),(0,90))", "((0,0),(0.1,0),(0,0.1))"]),
    ];
    for (column, name, literals) in values {
        for literal in literals {
            let operators = POSITIONS.iter().chain(OF_AREAS);
            conditions.extend(operators.map(|operator| format!("{column} {operator} {name} '{literal}'")));
            conditions.push(format!("{name} '{literal}' @> p"));
        }
    }
    conditions.push("p >> '(0,0)' and p << '(8,0)' and p <@ circle '<(0,0),12>'".into());
    conditions.push("b && any (array[box '(0,0),(1,1)', '(49,49),(51,51)', null])".into());
    let indexes = "create index on t using gist (p); create index on t using spgist (b);
        create index on t using gist (c); create index on t using spgist (g)";
    check_all(&[PLACES, indexes], &conditions.iter().map(|own| selecting(own)).collect::<Vec<_>>(), &["Index Cond"]);
}

#[test]
fn neighbours_come_in_the_order_of_a_sort() {
    let mut queries = Vec::new();
    for column in ["p", "b", "c", "g"] {
        for (target, count) in [("(7,7)", 130), ("(50,50)", 9), ("(0,0)", 40), ("(-1e9,3)", 5), ("(1,-2)", 1000)] {
            queries.push(format!("select {column} <-> point '{target}' from t order by 1 limit {count}"));
        }
    }
    queries.push("select point '(9,9)' <-> p from t where id % 50 = 1 order by 1 limit 30".into());
    queries.push("select p <-> circle '<(90,90),20>' from t order by 1 limit 30".into());
    queries.push("select p <-> point '(NaN,0)' from t order by 1 limit 3".into());
    let indexes = "create index on t using spgist (p); create index on t using gist (b, c, g)";
    check_all(&[PLACES, indexes], &queries, &["Order By", "!Sort"]);
}

#[test]
fn cubes_of_any_dimensions_are_searched() {
    let setup = [
        "create extension earthdistance cascade",
        "create table t as select n as id, cube_enlarge(cube((array[n % 11, n % 7 - 3, sin(n) * 9, n % 5])[:n % 5]), n % 3, 0) q,
            sin(n) * 80 as lat, cos(n * 3) * 180 as lon from generate_series(1, 600) n",
        "insert into t (id, q) values (-1, '(NaN,1)'), (-2, '(1,1,1,NaN)'), (-3, '(-Infinity),(5)'), (-4, null)",
        "create index on t using gist (q); create index on t using gist (ll_to_earth(lat, lon))",
    ];
    let mut windows = Vec::new();
    let mut nearest = Vec::new();
    for value in ["(4)", "(3,1),(8,2)", "(2,-1,1)", "(0,0,-5,1),(9,3,5,4)", "()"] {
        windows.extend(["&&", "@>", "<@", "="].map(|operator| selecting(&format!("q {operator} '{value}'"))));
        nearest.extend(["<->", "<#>", "<=>"].map(|by| format!("select q {by} '{value}' from t order by 1 limit 200")));
    }
    nearest.push("select '(1,2)' <#> q from t order by 1".into());
    // Adding zero removes the sign of a zero, which has no place in the order.
    let by_bound = |number: i32| format!("select (q ~> {number}) + 0 from t order by q ~> {number} limit 250");
    nearest.extend((1..=8).flat_map(|number| [number, -number]).map(by_bound));
    windows.push(selecting("earth_box(ll_to_earth(75, 170), 900000) @> ll_to_earth(lat, lon)"));
    nearest.push("select id from t order by ll_to_earth(lat, lon) <-> ll_to_earth(48, 11) limit 5".into());
    check_all(&setup, &windows, &["Index Cond"]);
    check_all(&setup, &nearest, &["Order By", "!Sort"]);
}

#[test]
fn searches_beyond_work_mem_read_the_table() {
    let setup = [
        "create table t as select n as id, point(n % 2 * n, 0) as p from generate_series(1, 5000) n",
        "create index on t using gist (p); set work_mem = 64",
    ];
    let nearest = "select p <-> point '(9,0)' from t order by 1 limit 2600";
    check(&setup, &[(&selecting("p <@ box '(0,0),(4000,1)'"), &["Index Cond"]), (nearest, &["Order By"])]);
}

#[test]
fn shapes_share_an_index_with_scalars_and_follow_writes() {
    let setup = [
        PLACES,
        "create extension btree_gist; create index on t using gist (kind, p)",
        "delete from t where id % 3 = 0; update t set p = p + '(1,1)' where id % 3 = 1",
        "begin; insert into t (id, kind, p) select -n, 2, point(n, n) from generate_series(6, 30) n",
    ];
    let nearest = "select p <-> point '(8,8)' from t order by 1 limit 70";
    let within = selecting("kind = 2 and p <@ box '(0,0),(9,9)'");
    check(&setup, &[(&within, &["Index Cond: ((kind = 2) AND (p <@"]), (nearest, &["Order By", "!Sort"])]);
}

#[test]
fn the_neighbours_of_partitions_are_merged() {
    let setup = "create table t (id int, p point) partition by hash (id); create index on t using gist (p);
        create table even partition of t for values with (modulus 2, remainder 0);
        create table odd partition of t for values with (modulus 2, remainder 1);
        insert into t select n, point(sin(n), cos(n * 3)) from generate_series(1, 500) n";
    check(&[setup], &[("select id from t order by p <-> '(0.1,0.2)' limit 20", &["Merge Append", "Order By"])]);
}

#[test]
fn a_search_reads_few_entries() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    run(&mut session, "create table t as select point(n % 70, n / 70) p from generate_series(0, 4899) n");
    run(&mut session, "create index on t using gist (p); analyze t; create sequence tests");
    // The function counts the rows that are fetched. It claims to be stable, which keeps it in the scan.
    run(
        &mut session,
        "create function tested(point) returns bool stable cost 0.001 language plpgsql as 'begin return counted() > 0; end';
         create function counted() returns bigint language sql as $$select nextval('tests')$$",
    );
    run(&mut session, "create extension cube; alter table t add q cube");
    run(
        &mut session,
        "update t set q = cube(array[p[0] + p[1] / 100, p[1]]); create index on t using gist (q); analyze t",
    );
    for query in [
        "order by p <-> point '(31.7,32.1)' limit 10",
        "and p <@ box '(30,30),(34,34)'",
        "order by q <#> '(31.7,32.1)' limit 10",
        "order by q <=> '(31.7,32.1)' limit 10",
        "order by q ~> 1 limit 10",
        "order by q ~> -2 limit 10",
    ] {
        run(&mut session, "select setval('tests', 1)");
        run(&mut session, &format!("select p from t where tested(p) {query}"));
        assert_eq!(answer(&mut session, "select currval('tests') between 10 and 40"), "t\nSELECT 1", "{query}");
    }
}

#[test]
fn writers_of_overlapping_shapes_wait_for_each_other() {
    let setup = "create table plots (b box, c circle, exclude using gist (b with &&), exclude using gist (c with &&))";
    let first = "insert into plots values ('(0,0),(2,2)', '<(0,0),1>')";
    for (values, waits) in
        [("'(1,1),(900,900)', null", true), ("null, '<(2,0),1>'", true), ("'(3,3),(4,4)', '<(1.9,1.9),1>'", false)]
    {
        let (waited, found) = meet_after(setup, first, &format!("insert into plots values ({values})"), "commit");
        assert!(found.contains("23P01") == waits && (waited || !waits), "{values}: {found}");
    }
}

/// Points and areas all over the Earth, also at the poles and the date line, and shapes without an extent.
const SHAPES: &[&str] = &[
    "create extension postgis",
    "create table t as select n as id, case when n % 3 = 0 then st_expand(p, 1 + n % 4) else p end as g
        from generate_series(1, 600) n, st_point(round(cos(n * 3) * 175), round(sin(n) * 84), 4326) p",
    "insert into t values (-1, null), (-2, 'SRID=4326;POINT EMPTY'), (-3, st_point(0, 90, 4326)), (-4, st_point(180, 0, 4326)),
        (-5, st_point(1.00000001, 1, 4326)), (-6, 'SRID=4326;LINESTRING(-60 50,60 50)'),
        (-7, 'SRID=4326;LINESTRING(0 NaN,1 1)')",
    "create index on t using gist (g); create index on t using gist ((g::geography))",
];

#[test]
fn predicates_of_postgis_search_the_index() {
    let mut conditions = Vec::new();
    for shape in ["st_point(1.00000002, 1, 4326)", "st_makeenvelope(100, 40, 175, 84, 4326)"] {
        let operators = ["&&", "~", "@", "~=", "=", "<<", ">>", "&<", "&>", "<<|", "|>>", "&<|", "|&>"];
        conditions.extend(operators.map(|operator| format!("g {operator} {shape}")));
        for name in ["intersects", "contains", "within", "covers", "coveredby", "touches", "overlaps", "equals"] {
            conditions.extend([format!("st_{name}(g, {shape})"), format!("st_{name}({shape}, g)")]);
        }
        conditions.extend([format!("st_dwithin(g, {shape}, 30)"), format!("st_dwithin({shape}, g, 0)")]);
    }
    for place in ["POINT(-179 1)", "POINT(100 89)", "POINT(0 67)", "POINT EMPTY"] {
        conditions.push(format!("st_dwithin(g::geography, '{place}', 900000)"));
        conditions.push(format!("st_dwithin('{place}', geography(g), 300000, false)"));
    }
    conditions.push("st_intersects(g::geography, 'POLYGON((-60 50,60 50,60 80,-60 80,-60 50))'::geography)".into());
    let mut queries: Vec<_> = conditions.iter().map(|own| selecting(own)).collect();
    queries
        .push("select count(*), sum(a.id * b.id) from t a join t b on st_dwithin(a.g, b.g, 5) where a.id < 9".into());
    queries.push("select count(*), sum(a.id * b.id) from t a join t b on st_contains(a.g, b.g) where a.id < 9".into());
    check_all(SHAPES, &queries, &["Index Cond"]);
}

#[test]
fn shapes_of_postgis_come_in_the_order_of_a_sort() {
    let mut queries = Vec::new();
    for (place, count) in [("POINT(-179 1)", 20), ("POINT(100 89)", 5), ("POINT(0 67)", 1000)] {
        queries.push(format!("select g <-> 'SRID=4326;{place}' from t order by 1 limit {count}"));
        queries.push(format!("select g::geography <-> '{place}' from t order by 1 limit {count}"));
    }
    check_all(SHAPES, &queries, &["Order By", "!Sort"]);
}
