//! Nothing that the planner knows of a built-in function is applied to a user-defined one of its name. The answers of such
//! queries are in `sessions/routines/routine_namesakes.slt`.

use super::engine::Engine;

/// A table, and impostors in `public`. The OFFSET keeps their bodies from being inlined.
fn engine(search_path: &[&str]) -> Engine {
    let mut engine = Engine::new();
    for statement in [
        "create table t (id int primary key, n int, name text)",
        "insert into t select i, i, 'Name' || i from generate_series(1, 30) i",
        "create index on t (n)",
        "create view hiding with (security_barrier) as select * from t where name <> 'Name1'",
        "create function lower(text) returns text language sql immutable as 'select $1 offset 0'",
        "create function same(int, int) returns bool language sql immutable as 'select true offset 0'",
        "create operator = (leftarg = int, rightarg = int, function = same)",
        "create aggregate max(int) (sfunc = int4pl, stype = int)",
        "create function odd(int) returns bool language sql immutable leakproof as 'select $1 % 2 > 0 offset 0'",
        "create function twice(int) returns int language sql return $1 * 2",
    ] {
        assert!(!engine.show(statement).starts_with("ERROR"), "{statement}");
    }
    engine.search_path = search_path.iter().map(|schema| (*schema).to_owned()).collect();
    engine
}

#[test]
fn routines_are_quick_only_if_inlined_and_leakproof_only_if_declared_so() {
    let engine = engine(&["public", "pg_catalog"]);
    let is_point = |query: &str| engine.plan(query).unwrap().plan.is_point();
    let of_row = |value: &str| format!("select {value} from t where id operator(pg_catalog.=) 1");
    for (value, quick) in [
        ("pg_catalog.lower(name)", true),
        ("twice(n)", true),
        ("odd(n)", false),
        ("lower(name)", false),
        ("max(n)", false),
    ] {
        assert_eq!(is_point(&of_row(value)), quick, "{value}");
    }
    let stays_above = |condition: &str| {
        let mut found = false;
        let planned = engine.plan(&format!("select * from hiding where {condition}")).unwrap();
        planned
            .plan
            .for_each_node(&mut |plan| found |= matches!(plan.node, alluvium_planner::plan::Node::Filter { .. }));
        found
    };
    for (condition, leaks) in [("n operator(pg_catalog.=) 1", false), ("odd(n)", false), ("n = 1", true)] {
        assert_eq!(stays_above(condition), leaks, "{condition}");
    }
}

#[test]
fn no_routine_captures_a_named_call_that_postgres_gives_to_a_builtin_function() {
    let engine = Engine::new();
    for line in include_str!("../../planner/src/binder/calls/reserved_names.txt").lines() {
        let (name, signature) = line.split_once(' ').unwrap();
        let mut parameters = Vec::new();
        let mut arguments = Vec::new();
        for text in signature.split(' ') {
            let (parameter, data_type) = text.trim_end_matches(['?', '.']).split_once(':').unwrap();
            let keyword = if text.ends_with("...") { "variadic" } else { "" };
            parameters.push(format!("{keyword} \"{parameter}\" {data_type}"));
            arguments.push(format!("{keyword} \"{parameter}\" => null::{}", data_type.replace("anyelement", "int")));
        }
        let parameters = parameters.join(", ");
        let created =
            engine.show(&format!("create function {name}({parameters}) returns int language sql as 'select 1'"));
        assert!(!created.starts_with("ERROR"), "{line}: {created}");
        let answer = engine.show(&format!("select {name}({})", arguments.join(", ")));
        assert!(answer.contains("with named arguments is not supported"), "{line}: {answer}");
    }
}
