//! Queries over several computes, which are servers on one store in memory.

use alluvium_base::store::{Interrupt, Store};
use alluvium_compute::testing::empty_store;
use alluvium_session::Server;
use futures::{StreamExt, stream};

use super::*;
use crate::tests::{EVENTS, MUCH, TABLES, connect, run, server_with};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Does {
    All,
    Nothing,
    /// It panics on the thread of the session that asks.
    Panic,
    /// It ends after so many batches.
    Some(usize),
}

struct Other {
    server: Arc<Server>,
    does: Does,
}

impl Peer for Other {
    fn name(&self) -> &str {
        "other"
    }

    fn take(&self, request: Bytes) -> BoxFuture<'static, std::result::Result<Fragment, FragmentError>> {
        let server = self.server.clone();
        let does = self.does;
        assert_ne!(does, Does::Panic, "a deliberate panic");
        Box::pin(async move {
            if does == Does::Nothing {
                return Err(FragmentError::Reported("it has no time".to_owned()));
            }
            let work = move || {
                let batches = server.run_fragment(&request, &Arc::new(Interrupt::default()));
                batches
                    .map(|batches| batches.collect::<Vec<_>>())
                    .map_err(|error| FragmentError::Reported(error.to_string()))
            };
            let mut batches: Vec<_> = tokio::task::spawn_blocking(work).await.expect("no panic")?;
            if let Does::Some(count) = does {
                batches.truncate(count);
                batches.push(Err(crate::copies::layout::refused("it has ended")));
            }
            Ok(stream::iter(batches)
                .map(|batch| batch.map_err(|error| FragmentError::Reported(error.to_string())))
                .boxed())
        })
    }
}

struct Others(Vec<Arc<dyn Peer>>);

impl Peers for Others {
    fn list(&self) -> BoxFuture<'_, Vec<Arc<dyn Peer>>> {
        Box::pin(async { self.0.clone() })
    }
}

fn server(store: &Arc<dyn Store>, directory: &std::path::Path, others: &[(&Arc<Server>, Does)]) -> Arc<Server> {
    let others = others.iter().map(|(server, does)| {
        let other = Other { server: Arc::clone(server), does: *does };
        Arc::new(other) as Arc<dyn Peer>
    });
    server_with(store, directory, MUCH, MUCH, Some(Arc::new(Others(others.collect()))))
}

#[test]
fn several_computes_answer_as_one_whatever_becomes_of_them() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = empty_store();
    let second = server(&store, directory.path(), &[]);
    let third = server(&store, directory.path(), &[]);
    let mut session = connect(&second);
    run(&mut session, TABLES);
    let queries = [
        "SELECT kind, count(*), sum(amount), min(day), max(day), avg(amount) FROM t WHERE day > '2020-02-02' GROUP BY kind",
        "SELECT count(DISTINCT kind), count(*) FILTER (WHERE id IN (1, 6000, 11999)), max(kind) FROM t",
        "SELECT id % 5000, sum(amount * (1 - 0.1)) FROM t GROUP BY id % 5000",
        "SELECT DISTINCT extract(year FROM day), substring(kind, 1, 4) FROM t",
        "SELECT count(*) FROM t WHERE amount > (SELECT avg(amount) FROM t) AND kind LIKE '%3' IS NOT TRUE",
        "SELECT name, sum(CASE WHEN day < '2021-01-01' THEN amount END), count(coalesce(name, t.kind))
            FROM t LEFT JOIN of_kind ON t.kind = of_kind.kind AND NOT id BETWEEN 5 AND 50 GROUP BY name",
        "SELECT count(*) FROM t WHERE NOT EXISTS (SELECT FROM of_kind WHERE of_kind.kind = t.kind) AND greatest(id, 7) > 7",
        "SELECT kind, id % 3 / 2.0, rank() OVER (ORDER BY stddev(id)), count(DISTINCT kind), sum(id::float8),
            percentile_disc(0.5) WITHIN GROUP (ORDER BY day DESC) FROM t GROUP BY ROLLUP (1, 2) ORDER BY 1, 2 LIMIT 25",
    ];
    // By rows; then by columns, which makes the others read theirs.
    let expected = queries.map(|query| run(&mut session, query));
    for server in [&second, &third] {
        let mut session = connect(server);
        run(&mut session, "SET alluvium.columnar = force");
        assert_eq!(queries.map(|query| run(&mut session, query)), expected);
    }
    for (of_second, of_third, fragments) in [
        (Does::All, Does::All, "2 other computes read t"),
        (Does::All, Does::Nothing, "1 other computes read t"),
        (Does::Nothing, Does::Nothing, "other cannot run its part of a distributed query: it has no time"),
        (Does::All, Does::Panic, "not used: "),
        (Does::All, Does::Some(0), "3 segments"),
        (Does::Some(1), Does::All, "3 segments"),
    ] {
        let first = server(&store, directory.path(), &[(&second, of_second), (&third, of_third)]);
        let mut session = connect(&first);
        run(
            &mut session,
            "SET alluvium.columnar = force; SELECT count(kind), count(id), count(amount), count(day) FROM t",
        );
        run(&mut session, "SET alluvium.distributed = force");
        for (query, expected) in queries.iter().zip(&expected) {
            assert_eq!(run(&mut session, query), *expected, "{of_second:?} {of_third:?} {query}");
            let explained = run(&mut session, &format!("EXPLAIN ANALYZE {query}")).join("\n");
            assert!(explained.contains(fragments), "{of_second:?} {of_third:?} {explained}");
        }
        let own = run(&mut session, "BEGIN; DELETE FROM t WHERE id = 11999; SELECT count(*) FROM t; ROLLBACK");
        assert_eq!(own, ["11999"], "other computes do not see a transaction's writes");
    }
}

#[test]
fn enums_uuids_and_paths_are_sent_to_other_computes() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = empty_store();
    let second = server(&store, directory.path(), &[]);
    let query = "SELECT m, j ->> 'os', count(DISTINCT u), sum(n) FROM e WHERE m > 'sad' AND u < 'c0000000000000000000000000000000' GROUP BY 1, 2";
    let session = &mut connect(&second);
    let expected = run(session, &format!("{EVENTS}; SET alluvium.columnar = off; {query}"));
    run(session, &format!("SET alluvium.columnar = force; {query}"));
    let session = &mut connect(&server(&store, directory.path(), &[(&second, Does::All)]));
    run(session, &format!("SET alluvium.columnar = force; {query}; SET alluvium.distributed = force"));
    assert_eq!(run(session, query), expected);
    let explained = run(session, &format!("EXPLAIN ANALYZE {query}")).join("\n");
    assert!(explained.contains("1 other computes read e"), "{explained}");
}

#[test]
fn damaged_requests_are_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = empty_store();
    let server = server(&store, directory.path(), &[]);
    let mut request = Vec::new();
    for bytes in [&b""[..], b"1", &[0; 8], &[255; 64]] {
        request.extend_from_slice(bytes);
        assert!(server.run_fragment(&request, &Arc::default()).is_err(), "{request:?}");
    }
}

#[test]
fn routines_with_built_in_names_are_neither_translated_nor_sent() {
    use alluvium_catalog::POSTGRES_DATABASE_OID;
    use alluvium_planner::plan::{Expr, PartPlanner};
    use alluvium_types::functions::EvalContext;

    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), MUCH, MUCH, None);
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
    let limits = crate::Limits { memory_bytes: MUCH, disk_bytes: MUCH, directory, headroom: None, operator_memory };
    let engine = crate::Columnar::new(limits, None, None).unwrap();
    let literal = |expr: &Expr| Ok(if let Expr::Literal { value, .. } = expr { Some(value.clone()) } else { None });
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
            let snapshot = Snapshot { database: POSTGRES_DATABASE_OID, lsn: Lsn(0) };
            let is_sent = Request::new(snapshot, &plan, &[0].into(), &literal).is_ok();
            assert_eq!((engine.accept(&plan).is_ok(), is_sent), (is_builtin, is_builtin), "{query} in {path:?}");
        }
    }
}
