//! The plans that `alluvium_statement_plans` shows.

use super::{connect, query, server};

const SETUP: &str = "CREATE TABLE t (id int PRIMARY KEY, a int, \"it's\" text);
    INSERT INTO t SELECT n, n, 'row' || n FROM generate_series(1, 3000) n; ANALYZE t; SELECT pg_stat_statements_reset()";

#[test]
fn a_change_of_plan_and_the_return_are_marked() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, SETUP);
    for (step, calls) in [("SELECT", 2), ("CREATE INDEX by_a ON t (a)", 4), ("ANALYZE t", 1), ("DROP INDEX by_a", 3)] {
        query(&mut session, step);
        (0..calls).for_each(|number| _ = query(&mut session, &format!("SELECT * FROM t WHERE a = {}", number + 1)));
    }
    let periods = "SELECT split_part(plan, ' ', 1), p.calls, p.rows, previous_planid = lag(planid) OVER (), s.calls
        FROM alluvium_statement_plans p, LATERAL (SELECT calls FROM pg_stat_statements WHERE queryid = p.queryid LIMIT 1) s
        WHERE p.query = 'SELECT * FROM t WHERE a = $1'";
    assert_eq!(query(&mut session, periods), "Seq|2|2|NULL|10 Index|5|5|t|10 Seq|3|3|t|10 SELECT 3");
    query(&mut session, "SELECT pg_stat_statements_reset()");
    assert_eq!(query(&mut session, periods), "SELECT 0");
    query(&mut session, "SET pg_stat_statements.track = none; SELECT * FROM t WHERE a = 77");
    assert_eq!(query(&mut session, periods), "SELECT 0");
}

#[test]
fn plans_have_no_constants_and_other_roles_see_none() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, SETUP);
    let statements =
        "CREATE INDEX ON t ((\"it's\" || 'secret')); CREATE ROLE app; CREATE ROLE watcher IN ROLE pg_read_all_stats;
        CREATE VIEW v AS SELECT * FROM t WHERE \"it's\" <> 'secret';
        SELECT id FROM v WHERE \"it's\" || 'secret' = 'secret' ORDER BY a + 987654;
        SELECT id FROM t WHERE id IN (987654, 5) OR \"it's\" IN ('secret', 'b');
        SELECT id FROM t WHERE a > (SELECT max(a) FROM t WHERE \"it's\" LIKE 'secret%');
        PREPARE p (text) AS SELECT id FROM t WHERE \"it's\" = $1; EXECUTE p ('secret')";
    assert_eq!(query(&mut session, statements), "5 SELECT 0");
    assert_eq!(query(&mut session, "SELECT id FROM t WHERE 987654 / (a - a) = 1"), "22012");
    let seen =
        "SELECT count(*), count(*) FILTER (WHERE calls = 0), bool_or(plan ~ 'secret|987654'), bool_and(plan ~ '[?$]')
        FROM alluvium_statement_plans WHERE query ~ '^(SELECT id|EXECUTE)'";
    assert_eq!(query(&mut session, seen), "5|1|f|t SELECT 1");
    query(&mut session, "SET ROLE watcher");
    assert_eq!(query(&mut session, seen), "5|1|f|t SELECT 1");
    query(&mut session, "SET ROLE app");
    let others = "SELECT DISTINCT query, queryid, planid, previous_planid, plan FROM alluvium_statement_plans
        WHERE userid <> 'app'::regrole";
    assert_eq!(query(&mut session, others), "<insufficient privilege>|NULL|NULL|NULL|NULL SELECT 1");
    let own = "SELECT count(plan) FROM alluvium_statement_plans WHERE userid = 'app'::regrole";
    assert_eq!(query(&mut session, own), "2 SELECT 1");
}

#[test]
fn partitions_share_a_plan_and_a_large_plan_has_no_text() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE p (k int, a int) PARTITION BY LIST (k); CREATE INDEX ON p (a)");
    for key in 0..3 {
        query(&mut session, &format!("CREATE TABLE p{key} PARTITION OF p FOR VALUES IN ({key})"));
    }
    (0..3).for_each(|key| _ = query(&mut session, &format!("SELECT k, a FROM p WHERE k >= {key}")));
    let plans = "SELECT calls FROM alluvium_statement_plans WHERE query LIKE 'SELECT k, a%'";
    assert_eq!(query(&mut session, plans), "3 SELECT 1");
    query(&mut session, &format!("SELECT a AS deep FROM p0 WHERE {}a{} = 1", "abs(".repeat(60), ")".repeat(60)));
    query(&mut session, &format!("SELECT a AS wide FROM p0 WHERE k IN (a{})", ", a + k".repeat(4000)));
    let plans = "SELECT plan FROM alluvium_statement_plans WHERE query LIKE 'SELECT a AS%'";
    assert_eq!(query(&mut session, plans), "<plan too large> <plan too large> SELECT 2");
}
