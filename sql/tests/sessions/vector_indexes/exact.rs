//! Top-N sorts by a distance. Scans test the stored bytes against the sort's last row, which must change no answer and no error.

use super::super::answer;
use super::{Bed, NEAR, insertion};

/// Checks that a query gives the rows of a full sort. `{}` stands for its LIMIT.
fn check(bed: &mut Bed, query: &str) {
    let all = bed.rows(&query.replace("{}", ""));
    for limit in [1, 10, all.len().saturating_sub(3)] {
        let found = bed.rows(&query.replace("{}", &format!("limit {limit}")));
        assert_eq!(found, all[..limit.min(all.len())], "{query}: {limit}");
    }
}

#[test]
fn the_nearest_rows_are_the_first_of_a_full_sort() {
    let mut bed = Bed::new(300);
    bed.run("insert into t select 1000 - id, tenant, n, v from t where id <= 100");
    bed.run("insert into t select i, 0, 1, case when i % 2 = 0 then '[0,0,0,0,0,0,0,0]'::vector end from generate_series(-5, 0) i");
    bed.run("alter table t add h halfvec(8), add s sparsevec, add d vector default '[1,1,1,1,1,1,1,1]'");
    bed.run("update t set h = v, s = v, d = v where id % 5 > 0; create index on t (tenant); analyze t");
    for has_writes in [false, true] {
        if has_writes {
            bed.run(&format!("begin; {}; delete from t where id % 11 = 0", insertion("t", 400, 450)));
        }
        for distance in ["v <-> ?", "? <#> v", "v <=> ?", "v <+> ?", "h <=> ?", "d <-> ?", "v <-> null"] {
            let distance = distance.replace('?', NEAR);
            for order in ["", "desc nulls last", "nulls first"] {
                check(&mut bed, &format!("select id, v from t order by {distance} {order}, id desc {{}}"));
                check(&mut bed, &format!("select n, {distance}, id from t order by 2 {order}, id desc {{}}"));
            }
        }
        for query in [
            "select id from t order by s <-> '{1:3,4:2}/8', id {}",
            "select id from t where tenant = 3 order by v <-> ?, id {}",
            "select id from t where v <-> ? > 4 order by v <-> ?, id {}",
            "select id from t order by v <-> ?, 1 / coalesce(n + 1, 0), id {}",
            "select v <-> ?, 1 / coalesce(n + 1, 0), id from t order by 1, 2, id {}",
            "select a.id, b.id from t a left join t b on b.id = a.n * 4 order by b.v <-> ?, a.id {}",
            "select a.id, b.id from t a join t b on b.id = a.n order by a.v <-> ?, a.id {}",
            "select f.id from t q, lateral (select id from t order by v <=> q.v, id {}) f where q.id = 7",
        ] {
            check(&mut bed, &query.replace('?', NEAR));
        }
    }
}

#[test]
fn far_rows_still_raise_their_errors_and_are_counted() {
    let mut bed = Bed::new(300);
    bed.run("create table u (id int primary key, v vector); insert into u select id, v from t");
    let plan = bed.plan(&format!("select id from u order by v <-> {NEAR} limit 2"));
    assert!(plan.lines().any(|line| line.contains("Seq Scan on u") && line.contains("rows=300.00 ")), "{plan}");
    let error = answer(&mut bed.session, &format!("select v <-> {NEAR}, 1 / (id - 300) from u order by 1, 2 limit 2"));
    assert!(error.contains("division by zero"), "{error}");
    bed.run("insert into u values (301, '[900,900]')");
    for query in ["select id from u order by v <-> ? limit 2", "select v <-> ?, id from u order by 1 limit 2"] {
        let error = answer(&mut bed.session, &query.replace('?', NEAR));
        assert!(error.contains("different vector dimensions 2 and 8"), "{error}");
    }
}

#[test]
fn vectors_in_pieces_or_compressed_are_compared_too() {
    let mut bed = Bed::new(0);
    let vector = |element: &str| format!("(select array_agg({element})::vector from generate_series(1, 1100) j)");
    bed.run("create table u (id int primary key, v vector(1100))");
    let element = "case when i % 2 = 0 then sin(i * j) else (j = i)::int end";
    bed.run(&format!("insert into u select i, {} from generate_series(1, 60) i", vector(element)));
    let near = bed.rows(&format!("select {}", vector("sin(40 * j)"))).remove(0);
    check(&mut bed, &format!("select id from u order by v <-> '{near}', id {{}}"));
}
