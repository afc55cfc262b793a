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
