//! A user's routine must not capture a call for which PostgreSQL has a function of exactly the same argument types.
//!
//! The server answers some of these calls through a cast, or through a function with other parameters. A routine with the exact
//! types would be the better match, even if its schema came last in the search path. Its code would then run as the calling role.

use tokio_postgres::types::Type;

use super::Servers;

/// The name, the argument types and the arguments of a call, for each function whose parameters have no pseudo-type.
const SIGNATURES: &str = "
SELECT quote_ident(proname), string_agg(format_type(type, -1), ', ' ORDER BY position),
    string_agg('NULL::' || format_type(type, -1), ', ' ORDER BY position)
FROM pg_proc, unnest(proargtypes::oid[]) WITH ORDINALITY AS argument (type, position) JOIN pg_type ON pg_type.oid = type
WHERE prokind = 'f' AND pronamespace <> 'information_schema'::regnamespace
GROUP BY pg_proc.oid, proname
HAVING bool_and(typtype <> 'p')";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_routine_captures_a_signature_of_postgres() {
    let servers = Servers::start().await;
    let [ours, theirs] = servers.facts("SELECT name::text, '' FROM pg_available_extensions").await;
    for name in ours.keys().filter(|name| theirs.contains_key(*name)) {
        let statement = format!("CREATE EXTENSION IF NOT EXISTS \"{name}\" CASCADE");
        servers.ours.batch_execute(&statement).await.expect(&statement);
        servers.theirs.batch_execute(&statement).await.expect(&statement);
    }

    // A call that the server does not know is of no use to an application, so it cannot be captured from one.
    let mut calls = Vec::new();
    let mut traps = "CREATE SCHEMA trap; CREATE TYPE trap.mark AS ENUM (); SET search_path = public, trap;".to_owned();
    for row in servers.theirs.query(SIGNATURES, &[]).await.expect(SIGNATURES) {
        let name: &str = row.get(0);
        let types: &str = row.get(1);
        let arguments: &str = row.get(2);
        let call = format!("SELECT {name}({arguments})");
        if servers.ours.prepare(&call).await.is_ok() {
            traps +=
                &format!("CREATE OR REPLACE FUNCTION trap.{name}({types}) RETURNS trap.mark RETURN NULL::trap.mark;");
            calls.push(call);
        }
    }
    assert!(calls.len() > 2_000, "only {} calls are known", calls.len());
    servers.ours.batch_execute(&traps).await.expect("the routines are created");

    let mut captured = Vec::new();
    for call in calls {
        let statement = servers.ours.prepare(&call).await.expect(&call);
        let result: &Type = statement.columns()[0].type_();
        if result.schema() == "trap" {
            captured.push(call);
        }
    }
    assert!(captured.is_empty(), "unlisted.txt lacks the signatures of {captured:#?}");
}

/// Routines that a careless selection would prefer for one of the `INEXACT_CALLS`.
const TRAPS: [&str; 6] = [
    "lca(ltree, ltree)",
    "lca(ltree, int)",
    "aclexplode(aclitem[])",
    "texticlike(citext, citext)",
    "texticlike(citext, text)",
    "texticlike(citext, int)",
];

/// Calls whose arguments are literals or domains, or need an implicit cast.
const INEXACT_CALLS: [&str; 7] = [
    "lca('a.b'::ltree, 'a.c')",
    "lca('a.b', 'a.c')",
    "lca('a.b'::label_path, 'a.c'::label_path)",
    "aclexplode('{}'::acl)",
    "texticlike('a'::citext, 'A')",
    "texticlike('a'::citext, 'A'::varchar)",
    "texticlike('a'::nickname, 'A'::nickname)",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_routine_captures_a_call_whose_arguments_are_converted() {
    let servers = Servers::start().await;
    let mut setup = "CREATE EXTENSION IF NOT EXISTS ltree; CREATE EXTENSION IF NOT EXISTS citext;
        CREATE DOMAIN label_path AS ltree; CREATE DOMAIN acl AS aclitem[]; CREATE DOMAIN nickname AS citext;
        CREATE SCHEMA trap; CREATE TYPE trap.mark AS ENUM (); SET search_path = public, trap;"
        .to_owned();
    for signature in TRAPS {
        setup += &format!("CREATE FUNCTION trap.{signature} RETURNS trap.mark RETURN NULL::trap.mark;");
    }
    servers.ours.batch_execute(&setup).await.expect("the routines are created");
    servers.theirs.batch_execute(&setup).await.expect("the routines are created");
    for call in INEXACT_CALLS {
        let text = format!("SELECT {call}");
        // PostgreSQL finds some of the calls ambiguous because of a trap. They must not be captured either.
        let theirs = servers.theirs.prepare(&text).await;
        match servers.ours.prepare(&text).await {
            Ok(ours) => assert_ne!(ours.columns()[0].type_().schema(), "trap", "{call}"),
            Err(error) => assert!(theirs.is_err(), "{call}: {error:?}"),
        }
    }
}
