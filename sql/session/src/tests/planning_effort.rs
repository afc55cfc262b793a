//! Statements beyond the planner's bounds on alternative plans.

use super::check;

fn check_count(condition: &str, expected: &str) {
    let select = format!("SELECT count(*) FROM t t0 WHERE {condition}");
    check(&[("CREATE TABLE t AS SELECT generate_series(1, 3) n", "SELECT 3"), (select.as_str(), expected)]);
}

#[test]
fn nested_exists_does_not_double_its_plans_at_each_level() {
    let nest = |inner: String, outer: usize| {
        let own = outer + 1;
        format!("t{outer}.n = 1 OR EXISTS (SELECT FROM t t{own} WHERE t{own}.n = t{outer}.n AND ({inner}))")
    };
    check_count(&(0..20).rev().fold("t20.n = 2".to_owned(), nest), "2 SELECT 1");
}

#[test]
fn many_semi_joins_are_planned() {
    let terms: Vec<String> = (3..63).map(|other| format!("n IN (SELECT n FROM t WHERE n <> {other})")).collect();
    check_count(&terms.join(" AND "), "2 SELECT 1");
}
