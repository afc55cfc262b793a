//! The plans that statements keep for classes of values. EXPLAIN shows `$1` in a kept plan, and the value in a custom one.

use super::{connect, query, server};
use crate::Session;

/// Tenant 0 has three quarters of the rows, and a thousand others have one each.
fn with_statement(statement: &str) -> Session {
    let mut session = connect(&server());
    let setup = "CREATE TABLE t (n int PRIMARY KEY, tenant int, state int);
        INSERT INTO t SELECT n, CASE WHEN n <= 1000 THEN n ELSE 0 END, n % 100 FROM generate_series(1, 4000) n;
        CREATE INDEX by_tenant ON t (tenant); CREATE INDEX ready ON t (n) WHERE state = 7; ANALYZE t";
    assert_eq!(query(&mut session, setup), "ANALYZE");
    assert_eq!(query(&mut session, &format!("PREPARE s {statement}")), "PREPARE");
    session
}

/// The plan for some values once their class is known.
fn settled_plan(session: &mut Session, values: &str) -> String {
    let [.., plan] = [(); 3].map(|()| query(session, &format!("EXPLAIN (COSTS off) EXECUTE s ({values})")));
    plan
}

#[test]
fn large_and_small_tenants_keep_different_plans() {
    let mut session = with_statement("(int) AS SELECT sum(state) FROM t WHERE tenant = $1");
    for (tenant, scan) in [("5", "by_tenant"), ("6", "by_tenant"), ("0", "Seq Scan"), ("7", "by_tenant")] {
        let plan = settled_plan(&mut session, tenant);
        assert!(plan.contains(scan) && plan.contains("$1"), "{tenant}: {plan}");
    }
    assert_eq!(query(&mut session, "EXECUTE s (42)"), "42 SELECT 1");
}

#[test]
fn an_optional_filter_is_decided_for_each_class() {
    let mut session = with_statement("(int) AS SELECT count(*) FROM t WHERE $1 IS NULL OR n = $1");
    for _ in 0..3 {
        for (value, count) in [("NULL", 4000), ("5", 1), ("-5", 0)] {
            assert_eq!(query(&mut session, &format!("EXECUTE s ({value})")), format!("{count} SELECT 1"));
        }
    }
    let plan = settled_plan(&mut session, "9");
    assert!(plan.contains("t_pkey") && plan.contains("$1"), "{plan}");
}

#[test]
fn a_limit_chooses_the_plan_but_stays_a_parameter() {
    let mut session = with_statement("(bigint) AS SELECT state FROM t ORDER BY tenant DESC LIMIT $1");
    assert!(settled_plan(&mut session, "4000").contains("Sort"));
    assert!(settled_plan(&mut session, "2").contains("by_tenant"));
    assert_eq!(query(&mut session, "EXECUTE s (3)"), "0 99 98 SELECT 3");
}

#[test]
fn the_value_of_a_partial_index_gets_custom_plans() {
    let mut session = with_statement("(int) AS SELECT count(*) FROM t WHERE state = $1");
    assert!(settled_plan(&mut session, "8").contains("$1"));
    assert!(settled_plan(&mut session, "7").contains("ready"));
    assert_eq!(query(&mut session, "EXECUTE s (100)"), "0 SELECT 1");
}

#[test]
fn values_beyond_the_kept_classes_get_custom_plans() {
    let terms: Vec<_> = (0..6).map(|bit| format!("(($1 & {}) = 0 OR state + {bit} > 0)", 1 << bit)).collect();
    let mut session =
        with_statement(&format!("(int) AS SELECT n FROM t WHERE state + 1 > $1 AND {}", terms.join(" AND ")));
    let kept = (0..40).filter(|value| settled_plan(&mut session, &value.to_string()).contains("$1")).count();
    assert_eq!(kept, 32);
}

#[test]
fn a_simple_query_reuses_only_the_plan_of_its_class() {
    let mut session = with_statement("AS SELECT 1");
    let text = |tenant: i32| format!("SELECT state FROM t WHERE tenant = {tenant}");
    for tenant in 1..6 {
        assert_eq!(query(&mut session, &text(tenant)), format!("{tenant} SELECT 1"));
    }
    assert!(session.run_repeated(&text(0)).unwrap().is_none());
    assert!(session.run_repeated(&text(9)).unwrap().is_some());
}

#[test]
fn a_cast_that_depends_on_settings_is_left_to_the_execution() {
    let mut session = with_statement("(text) AS SELECT count(*) FROM t WHERE $1::date > '2000-02-01' OR state + 1 = 0");
    let plan = settled_plan(&mut session, "'01/03/2000'");
    assert!(plan.contains("2000-02-01"), "{plan}");
}
