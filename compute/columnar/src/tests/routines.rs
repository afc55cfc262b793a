//! Routines of users, which the engine must not take for the built-in ones of the same names.

use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_types::functions::EvalContext;

use super::*;

#[test]
fn routines_with_built_in_names_are_not_translated() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), MUCH, MUCH);
    // The OFFSET keeps a body from being inlined.
    for statement in [
        "CREATE TABLE t (n int, kind text)",
        "CREATE AGGREGATE max(int) (SFUNC = int4pl, STYPE = int)",
        "CREATE FUNCTION lower(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'SELECT $1 OFFSET 0'",
        "CREATE FUNCTION same(int, int) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT true OFFSET 0'",
        "CREATE OPERATOR = (LEFTARG = int, RIGHTARG = int, FUNCTION = same)",
    ] {
        run(&mut connect(&server), statement);
    }
    let catalog = server.catalogs.committed(POSTGRES_DATABASE_OID).unwrap();
    let directory = directory.path().to_owned();
    let operator_memory = server.operator_memory.clone();
    let limits = Limits { memory_bytes: MUCH, disk_bytes: MUCH, directory, headroom: None, operator_memory };
    let engine = Columnar::new(limits, None).unwrap();
    for query in ["SELECT max(n) FROM t", "SELECT count(lower(kind)) FROM t", "SELECT count(*) FROM t WHERE n = 1"] {
        for (path, is_builtin) in [(["pg_catalog", "public"], true), (["public", "pg_catalog"], false)] {
            let context = alluvium_planner::PlanContext {
                catalog: catalog.clone(),
                search_path: &path.map(str::to_owned),
                eval: Arc::new(EvalContext::detached()).into(),
                parameter_hints: &[],
                variables: Default::default(),
                source: query,
                row_estimate: None,
                cache_pages: None,
                other_engine: None,
                scans: Default::default(),
                operators: Default::default(),
            };
            let parsed = alluvium_syntax::parse(query).unwrap();
            let alluvium_syntax::ast::Statement::Dml(dml) = &parsed[0].ast else { panic!("{query} is a query") };
            let plan = alluvium_planner::plan(dml, &context).unwrap().plan;
            assert_eq!(engine.accept(&plan).is_ok(), is_builtin, "{query} in {path:?}");
        }
    }
}
