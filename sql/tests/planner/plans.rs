//! Golden plans: `golden/plans.txt` holds statements (lines that begin with `> `) with their EXPLAIN. `BLESS=1` writes
//! it anew.

use super::schema::Database;

fn database() -> Database {
    Database::new(
        "create table t (id int primary key, a int, b text, c numeric(10,2), d date not null);
         create index t_a on t (a);
         create table u (id int primary key, t_id int not null, x text);
         create table pgbench_accounts (aid int primary key, bid int, abalance int, filler char(84))",
        &[("t", 10_000.0), ("u", 50_000.0), ("pgbench_accounts", 100_000.0)],
    )
}

#[test]
fn plans_are_as_recorded() {
    let database = database();
    let recorded = include_str!("golden/plans.txt");
    let mut found = String::new();
    for part in recorded.split("\n> ") {
        let part = part.strip_prefix("> ").unwrap_or(part).trim_end();
        let statement = part.lines().next().unwrap_or_default();
        found += &format!("> {statement}\n{}\n", database.explain(statement));
    }
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/planner/golden/plans.txt"), found).unwrap();
        return;
    }
    for (found, recorded) in found.split("\n> ").zip(recorded.split("\n> ")) {
        assert_eq!(found.trim_end(), recorded.trim_end(), "for {}", found.lines().next().unwrap_or_default());
    }
}

#[test]
fn the_length_of_a_series_is_computed() {
    let database = database();
    for (query, rows) in [
        ("select * from generate_series(1, 2 * 25000)", 50_000.0),
        ("select * from generate_series(10, 1, -4)", 3.0),
        ("select * from generate_series(10, 1)", 1.0),
        ("select * from generate_series(0, 1, 0.25)", 5.0),
        ("select * from generate_series(timestamp '2024-01-01', '2024-12-31', '1 day')", 366.0),
        ("select generate_series(1, 7), generate_series(1, 20)", 20.0),
        ("select * from generate_series(1, 9, 0)", 100.0),
        ("select * from generate_series(timestamp '2024-01-01', 'infinity', '1 day')", 100.0),
        ("select * from generate_series(1, (select max(id) from t))", 100.0),
    ] {
        assert_eq!(database.plan(query).unwrap().plan.rows, rows, "{query}");
    }
}

#[test]
fn equalities_in_lateral_subqueries_and_short_lists_are_hashed() {
    let database = database();
    for query in [
        "select * from t join lateral (select * from u where u.x = t.b) s on true",
        "select * from t left join lateral (select u.id + t.a as n from u where u.x = t.b) s on n > 0",
        "select * from t, lateral (select v.x from u join u v on v.id = u.id and v.x = t.b) s",
        "select * from t join u on t.b in (u.x)",
    ] {
        let plan = database.explain(query);
        assert!(plan.contains("Hash Cond") && !plan.contains("Nested Loop"), "{query}\n{plan}");
    }
}
