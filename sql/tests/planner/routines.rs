//! Functions from the catalog that have the name of a built-in one: they are found along the search path, and nothing that the
//! planner or the executor knows of the built-in is applied to them.

use std::sync::Arc;

use sql::error::Result;
use sql::functions::{AggregateState, EvalContext, Routine, RoutineBody, Volatility};
use sql::types::{DataType as T, Datum};

use super::engine::Engine;

fn routine(oid: u32, name: &str, args: &[T], result: T, body: RoutineBody) -> Routine {
    Routine {
        oid,
        name: name.to_owned(),
        operator: !name.starts_with(char::is_alphabetic),
        args: args.to_vec(),
        variadic: false,
        result,
        strict: true,
        volatility: Volatility::Immutable,
        leakproof: false,
        quick: false,
        body,
    }
}

fn of_integers(call: impl Fn(&[i64]) -> Datum + Send + Sync + 'static) -> RoutineBody {
    RoutineBody::Scalar(Box::new(move |_, args| Ok(call(&args.iter().filter_map(Datum::as_i64).collect::<Vec<_>>()))))
}

/// An aggregate that counts down from 100.
struct Countdown(i32);

impl AggregateState for Countdown {
    fn update(&mut self, _: &EvalContext, _: &[Datum]) -> Result<()> {
        self.0 -= 1;
        Ok(())
    }

    fn finish(&mut self, _: &EvalContext) -> Result<Datum> {
        Ok(Datum::Int4(self.0))
    }
}

/// A table of the numbers 1 to 30, and impostors in `public`. Their `=` compares last digits; their `<` and `+` mean `>` and `-`.
fn engine(search_path: &[&str]) -> Engine {
    let mut engine = Engine::new();
    for statement in [
        "create table t (id int primary key, n int, name text)",
        "insert into t select i, i, 'Name' || i from generate_series(1, 30) i",
        "create index on t (n)",
        "create view hiding with (security_barrier) as select * from t where name <> 'Name1'",
    ] {
        assert!(!engine.show(statement).starts_with("ERROR"), "{statement}");
    }
    let pair = [T::INT4, T::INT4];
    let columns = vec![("unnest".to_owned(), T::TEXT)];
    let open = Box::new(|_: &EvalContext, _: &[Datum]| Ok(Box::new([Ok(vec![Datum::text("mine")])].into_iter()) as _));
    let routines = [
        routine(20_001, "lower", &[T::TEXT], T::TEXT, RoutineBody::Scalar(Box::new(|_, _| Ok(Datum::text("mine"))))),
        routine(20_002, "max", &[T::INT4], T::INT4, RoutineBody::Aggregate(Box::new(|| Box::new(Countdown(100))))),
        routine(20_003, "=", &pair, T::BOOL, of_integers(|n| Datum::Bool(n[0] % 10 == n[1] % 10))),
        routine(20_004, "<", &pair, T::BOOL, of_integers(|n| Datum::Bool(n[0] > n[1]))),
        routine(20_005, "+", &pair, T::INT4, of_integers(|n| Datum::Int4((n[0] - n[1]) as i32))),
        routine(20_006, "sum", &pair, T::INT4, of_integers(|n| Datum::Int4((n[0] * n[1]) as i32))),
        routine(20_007, "rank", &[T::INT4], T::INT4, of_integers(|n| Datum::Int4(-n[0] as i32))),
        routine(20_008, "unnest", &[T::INT4], T::TEXT, RoutineBody::Table { columns, open }),
        Routine {
            leakproof: true,
            quick: true,
            ..routine(20_009, "odd", &[T::INT4], T::BOOL, of_integers(|n| Datum::Bool(n[0] % 2 == 1)))
        },
    ];
    engine.routines = routines.into_iter().map(Arc::new).collect();
    engine.search_path = search_path.iter().map(|schema| (*schema).to_owned()).collect();
    engine
}

/// Each query, its answer with the built-in functions first in the path, and its answer with the impostors first.
const QUERIES: &[(&str, &str, &str)] = &[
    ("select lower('A'), pg_catalog.lower('A'), public.lower('A')", "a|a|mine", "mine|a|mine"),
    ("select lower(name), lower(int4range(1, 2)) from t order by id limit 1", "name1|1", "mine|1"),
    // Not the last entry of an index, and not NULL over no rows.
    ("select max(n) from t", "30", "70"),
    ("select max(n::bigint), pg_catalog.max(n) from t", "30|30", "30|30"),
    ("select max(n) over () from t limit 1", "30", "70"),
    ("select count((select max(n) from t u where u.name = t.name || '!')) from t", "0", "30"),
    // Not a search, a hash join, a hash set or a comparison without a call.
    ("select count(*) from t where id = 1", "1", "3"),
    ("select count(*) from t where id operator(pg_catalog.=) 1", "1", "1"),
    ("select count(*) from t where id operator(public.=) 1", "3", "3"),
    ("select count(*) from t a join t b on a.id = b.n", "30", "90"),
    ("select count(*) from t a join t b using (n)", "30", "90"),
    ("select count(*) from t where id in (1, 2)", "2", "6"),
    ("select count(*) from t where id = any (array[1, 2])", "2", "6"),
    ("select count(*) from t where id in (select n from t where name = 'Name1')", "1", "3"),
    ("select count(*) from t where id not in (select id from t where name = 'Name1')", "29", "27"),
    ("select count(*) from t where exists (select from t u where u.n = t.id and name = 'Name1')", "1", "3"),
    ("select count(*) from t where (id, n) = (1, 11)", "0", "3"),
    ("select count(*) from t where id is distinct from 1", "29", "27"),
    ("select count(*) from t where nullif(id, 1) is null", "1", "3"),
    ("select null::int is distinct from null::int, 1 is distinct from null::int", "f|t", "f|t"),
    ("select count(*), min(id + n) from t where id < 28", "27|2", "2|0"),
    // The arguments choose among functions of several kinds.
    ("select sum(sum(n, 2)), rank(3), rank() over () from t", "930|-3|1", "930|-3|1"),
    ("select unnest(1), unnest(array[2])", "mine|2", "mine|2"),
    ("select * from unnest(1)", "mine", "mine"),
];

#[test]
fn routines_are_resolved_and_not_taken_for_built_in_functions() {
    let (after, before) = (engine(&["public"]), engine(&["public", "pg_catalog"]));
    for (query, builtin, impostor) in QUERIES {
        assert_eq!((after.show(query).as_str(), before.show(query).as_str()), (*builtin, *impostor), "{query}");
    }
    for (query, error) in [
        ("select sum(sum(n)) from t", "ERROR 42803: aggregate function calls cannot be nested"),
        ("select sum(rank() over ()) from t", "ERROR 42803: aggregate function calls cannot contain window"),
        ("select sum(generate_series(1, 2))", "ERROR 0A000: aggregate function calls cannot contain set-returning"),
        ("select pg_catalog.odd(1)", "ERROR 42883"),
        ("select public.upper('a')", "ERROR 42883"),
    ] {
        assert!(before.show(query).starts_with(error), "{query}: {}", before.show(query));
    }
}

#[test]
fn routines_are_quick_and_leakproof_only_if_declared_so() {
    let engine = engine(&["public", "pg_catalog"]);
    let is_point = |query: &str| engine.plan(query).unwrap().plan.is_point();
    let of_row = |value: &str| format!("select {value} from t where id operator(pg_catalog.=) 1");
    for (value, quick) in
        [("pg_catalog.lower(name)", true), ("odd(n)", true), ("lower(name)", false), ("max(n)", false)]
    {
        assert_eq!(is_point(&of_row(value)), quick, "{value}");
    }
    let stays_above = |condition: &str| {
        let mut found = false;
        let planned = engine.plan(&format!("select * from hiding where {condition}")).unwrap();
        planned.plan.for_each_node(&mut |plan| found |= matches!(plan.node, sql::plan::Node::Filter { .. }));
        found
    };
    for (condition, leaks) in [("n operator(pg_catalog.=) 1", false), ("odd(n)", false), ("n = 1", true)] {
        assert_eq!(stays_above(condition), leaks, "{condition}");
    }
}
