//! The effects of rewrites on plans. Their answers are tested in `sql/tests/sessions/queries/rewrites.slt`.

use super::schema::Database;

fn database() -> Database {
    Database::new(
        "create table t (id int primary key, a int, b text); create index on t (a);
         create table u (id bigint primary key, late int unique deferrable, part int, words tsvector);
         create unique index on u (part) where part > 0; create index on u using gin (words);
         create table parent (id int primary key); create table child () inherits (parent);
         create table spot (id int primary key, p point); create index on spot using gist (p)",
        &[("t", 100_000.0), ("u", 100_000.0), ("spot", 100_000.0)],
    )
}

#[test]
fn conditions_reach_indexes() {
    let database = database();
    for query in [
        "select * from t where 5 is null or a = 5",
        "select * from t where case when 1 in (1, 2) then a = coalesce(null, 5, id) else true end",
        "select * from t, (select 5 as n) p where n is null or a = n",
        "select id from u, plainto_tsquery('simple', 'word') q where words @@ q",
        "select id from u, plainto_tsquery('simple', $1) q where words @@ q",
        "select n from u join (select id, b::int as n from t) v on v.id = part where u.id = 5",
        "select * from (select a, rank() over (partition by a order by b) from t) s where a = 5",
        "select * from (select distinct on (a) a, b from t order by a, b) s where a = 5",
        "select * from (select id from t union all select a from t) s where id = (select 5)",
        "select * from (select 1 as kind, id from t union all select 2, part from u) s where kind = 1 and id = 5",
    ] {
        let plan = database.explain(query);
        assert!(plan.contains("Cond") && !plan.contains("Seq Scan"), "{query}\n{plan}");
    }
}

#[test]
fn constants_cross_joins_once() {
    let database = database();
    for query in [
        "select * from t join u on late = a where a = 77",
        "select * from t left join u on late = a where a = 77",
        "select * from t where a = 77 and not exists (select from u where late = a)",
        "select n + 1 from (select a, id + 1 as n from t where a = 77) s join u on late = a",
    ] {
        let plan = database.explain(query);
        assert_eq!(plan.matches("late = 77").count(), 1, "{query}\n{plan}");
    }
}

#[test]
fn unread_left_joins_on_unique_keys_are_removed() {
    let database = database();
    for (from, is_removed) in [
        ("t left join u on u.id = a", true),
        ("t left join u on u.id = a left join u v on v.id = u.part", true),
        ("(select b, part + 1 from t left join u on u.id = a) s", true),
        ("t left join (select part, count(*) from u group by part) g on part = a", true),
        ("t left join u on u.id = a where part is null", false),
        ("t left join u on u.id = a::float8", false),
        ("t left join u on late = a", false),
        ("t left join u on part = a", false),
        ("t left join parent on parent.id = a", false),
        ("t left join (select 1 from u limit 1 for update) l on true", false),
    ] {
        let query = format!("select b from {from}");
        assert!(database.plan(&query).unwrap().tables.len() >= 2, "{query} must lock both tables");
        let plan = database.explain(&query);
        assert_eq!(plan.matches("Scan").count() == 1, is_removed, "{query}\n{plan}");
    }
}

#[test]
fn pulled_up_columns_do_not_double_with_each_level() {
    let layer = |inner: String, _| format!("select a + id as a, a - id as id from ({inner}) s");
    let planned = database().plan(&(0..20).fold("select a, id from t".to_owned(), layer)).unwrap();
    let calls = format!("{:?}", planned.plan).matches("Call").count();
    assert!((40..10_000).contains(&calls), "{calls} calls");
}

#[test]
fn only_the_last_union_of_a_chain_removes_duplicates() {
    let database = database();
    for (query, tables) in [
        ("select 1 union select 2 union all select 3 union (select 4 union select 5)", 1),
        ("select (select 1 union select 1 union select 1)", 1),
        ("select 1 union select 2 union all select 3", 1),
        ("select 1 union select 2 union select 3.5", 2),
    ] {
        let plan = database.explain(query);
        assert_eq!(plan.matches("SetOp").count(), tables, "{query}\n{plan}");
    }
}

#[test]
fn a_subquery_gives_the_centre_of_a_search_by_distance() {
    let database = database();
    for query in [
        "select id from spot order by p <-> (select p from spot where id = 7) limit 1",
        "select id, (select p from spot where id = 7) <-> p as distance from spot order by distance limit 1",
    ] {
        let plan = database.explain(query);
        assert!(plan.contains("Order By") && !plan.contains("Sort"), "{query}\n{plan}");
    }
    let plan = database.explain("select id from spot order by p <-> (select point(random(), 0)) limit 1");
    assert!(plan.contains("Sort"), "{plan}");
}
