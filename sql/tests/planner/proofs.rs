//! The planner's proofs have one home, and its guards keep the plans that they are meant to keep. The answers are tested in
//! `sql/tests/sessions/expressions/proofs.slt` and `unasked_rows.slt` beside it.

use std::path::Path;

use super::schema::Database;

/// The flags and methods of the catalog that tell of a constraint. Each holds only together with further conditions.
const CONSTRAINT_FLAGS: [&str; 5] = [".unique", ".has_no_nulls()", ".is_key()", ".not_null", ".is_index_complete("];

#[test]
fn only_the_proofs_read_the_flags_of_constraints() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("planner/src");
    // The columns of XMLTABLE have a field `not_null` too, which is syntax.
    let exempt = [source.join("proofs"), source.join("binder/expressions/xml.rs")];
    let mut open = vec![source];
    let mut readers = Vec::new();
    while let Some(path) = open.pop() {
        if exempt.contains(&path) {
            continue;
        }
        if path.is_dir() {
            open.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let code = std::fs::read_to_string(&path).unwrap();
        for flag in CONSTRAINT_FLAGS {
            // A longer name, or a method with the name of a field, is something else.
            let is_flag = |rest: &str| {
                flag.contains('(') || !rest.starts_with(|next: char| next.is_alphanumeric() || "_(".contains(next))
            };
            if code.split(flag).skip(1).any(is_flag) {
                readers.push(format!("{} reads {flag}", path.display()));
            }
        }
    }
    assert!(readers.is_empty(), "ask sql/planner/src/proofs instead: {readers:#?}");
}

#[test]
fn a_correlated_subquery_that_may_fail_is_still_a_hash_join() {
    let database = Database::new(
        "create table a (k int, n int); create table b (k int, v text)",
        &[("a", 100_000.0), ("b", 100_000.0)],
    );
    for query in [
        "select * from a where n in (select v::int from b where b.k = a.k)",
        "select * from a where not exists (select from (select * from b where b.k = a.k) s where v::int > 0)",
    ] {
        let plan = database.explain(query);
        assert!(plan.contains("Hash Cond") && !plan.contains("SubPlan"), "{query}\n{plan}");
    }
}

#[test]
fn a_query_in_which_nothing_may_fail_needs_no_guard() {
    let database = Database::new(
        "create table a (k int not null, n int); create table b (k int not null, v text)",
        &[("a", 100_000.0), ("b", 100_000.0)],
    );
    for query in [
        "select * from a, lateral (with c as (select * from b) select v from c where c.k = a.k) l",
        "select n + 1 from a where k not in (select k from b) and n > 0",
    ] {
        let plan = database.explain(query);
        assert!(plan.contains("Hash Cond") && !plan.contains("SubPlan"), "{query}\n{plan}");
    }
}

#[test]
fn a_join_with_timestamps_searches_an_index_of_dates() {
    let database = Database::new(
        "create table a (at timestamp); create table b (day date primary key)",
        &[("a", 3.0), ("b", 100_000.0)],
    );
    let plan = database.explain("select * from a join b on day = at");
    assert!(plan.contains("Index Cond"), "{plan}");
}
