//! The `enable_*` settings of operators: each changes the plan of a prepared statement, and not its answer.

use alluvium_compute::testing::empty_store;

use super::index_scans::{TABLE, run};
use super::{connect, server};

/// Each case is the settings that are turned off, a query, and a text that its plan gains by that, or after `!` loses.
fn check(cases: &[(&str, &str, &str)]) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    run(&mut session, TABLE);
    run(&mut session, "create table u as select * from t where id <= 60; create index on t (b); analyze");
    for (settings, query, part) in cases {
        let text = part.trim_start_matches('!');
        let is_lost = part.starts_with('!');
        run(&mut session, &format!("reset all; deallocate all; prepare q as {query}"));
        let explain = "explain (analyze, costs off) execute q";
        let expected = run(&mut session, "execute q");
        let before = run(&mut session, explain);
        for setting in settings.split(' ') {
            run(&mut session, &format!("set enable_{setting} = off"));
        }
        let after = run(&mut session, explain);
        assert_eq!((before.contains(text), after.contains(text)), (is_lost, !is_lost), "{settings}\n{before}\n{after}");
        assert_eq!(run(&mut session, "execute q"), expected, "{settings}: {query}");
    }
}

#[test]
fn a_disabled_join_method_is_replaced() {
    let join = |kind: &str| {
        format!("select count(*), sum(x.id), sum(y.id) from u x {kind} join u y on x.a + 4 = y.a and x.few = y.few")
    };
    let anti = "select sum(id) from u x where not exists (select from u y where y.a = x.few and y.id > x.id)";
    let lateral = "select sum(m) from t, lateral (select id m from u where u.a > t.few order by id limit 1) x";
    check(&[
        ("hashjoin", &join("inner"), "Merge Join"),
        ("hashjoin", &join("right"), "Merge Left Join"),
        ("hashjoin", &join("full"), "Merge Full Join"),
        ("hashjoin", anti, "Merge Anti Join"),
        ("hashjoin mergejoin", &join("left"), "Nested Loop"),
        ("mergejoin", "select sum(x.a + y.a) from t x full join t y using (id)", "Hash Full Join"),
        ("nestloop", "select sum(t.a) from u join t on t.id = u.b where u.id < 3", "!Nested Loop"),
        ("nestloop material", "select count(*) from u x join u y on x.a < y.b", "loops=60"),
        ("memoize", lateral, "!Memoize"),
    ]);
}

#[test]
fn disabled_sorts_aggregations_and_scans_are_replaced() {
    check(&[
        ("hashagg", "select a % 7, few, sum(id) from u group by 1, 2 order by 2 desc, 1", "GroupAggregate"),
        ("hashagg", "select distinct few from u order by 1", "Unique"),
        ("sort", "select s from t where id < 30 order by b, id", "!Sort"),
        ("incremental_sort", "select id from t order by b, n limit 3", "!Incremental Sort"),
        ("tidscan", "select id from t where ctid = '(0,7)'", "!Tid Scan"),
        ("tidscan", "select sum(a) from t where ctid < '(0,7)'", "!Tid Range Scan"),
    ]);
}
