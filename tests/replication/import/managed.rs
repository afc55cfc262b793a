//! Sources that resemble a managed service, where the importing role `shop` is no superuser.

use std::net::SocketAddr;

use alluvium_base::meaningful_settings::MEANINGFUL;
use alluvium_settings::{Definition, Effect, Kind};

use super::{BYPASS, CUTOVER, Move, START};
use crate::harness::PASSWORD;
use crate::harness::conversation::Conversation;
use crate::harness::gateway::knock;
use crate::replication::{error_of, run};

/// Runs a script in a new session of a role.
fn run_as(address: SocketAddr, role: &str, database: &str, script: &str) -> String {
    run(address, &format!("\\connect \"dbname={database} user={role} password='{PASSWORD}'\"\n{script}"))
}

/// Returns a value of a setting that Alluvium implements and that is not the default, if there is one.
fn other_value(definition: &Definition) -> Option<&'static str> {
    let candidates: &[&str] = match (definition.name, definition.effect, definition.kind) {
        (_, Effect::Limited(values), _) => values,
        ("default_text_search_config", ..) => &["pg_catalog.german"],
        ("extra_float_digits", ..) => &["2"],
        ("hnsw.ef_search" | "ivfflat.probes", ..) => &["77"],
        ("createrole_self_grant", ..) => &["inherit"],
        ("plpgsql.extra_errors", ..) => &["too_many_rows"],
        ("client_min_messages", ..) => &["error"],
        (.., Kind::Bool) => &["on", "off"],
        (.., Kind::Integer { .. }) => &["123456"],
        (.., Kind::Real { .. }) => &["0.25"],
        (.., Kind::Enum(values) | Kind::Words(values)) => values,
        (.., Kind::TimeZone) => &["Asia/Tokyo"],
        (.., Kind::DateStyle) => &["German, DMY"],
        (.., Kind::SearchPath) => &["tenant"],
        (name, ..) => panic!("the test needs a value for {name}"),
    };
    candidates.iter().copied().find(|value| !value.eq_ignore_ascii_case(definition.default))
}

#[test]
fn every_meaningful_setting_moves_from_every_place() {
    const PLACES: [&str; 4] =
        ["ALTER SYSTEM", "ALTER DATABASE postgres", "ALTER ROLE clerk", "ALTER ROLE clerk IN DATABASE postgres"];
    // The configuration has all settings, because nothing else used to carry it. The other places then override some of them.
    let import = Move::new("shop", "app");
    let known = run(import.source, "SELECT name FROM pg_settings");
    let names = Vec::from_iter(MEANINGFUL.iter().filter(|name| known.lines().any(|line| line == **name)));
    let mut script =
        format!("CREATE ROLE clerk LOGIN PASSWORD '{PASSWORD}'; CREATE ROLE guest LOGIN PASSWORD '{PASSWORD}';");
    for (position, name) in names.iter().enumerate() {
        let definition = Definition::find(name).expect("a meaningful setting is defined");
        let Some(value) = other_value(definition) else { continue };
        // The peer's command line sets the time zone, and overrides its configuration file.
        let place = if **name == "TimeZone" { PLACES[1] } else { PLACES[0] };
        script += &format!("{place} SET {name} = '{value}';");
        if position % 4 != 0 && **name != "search_path" {
            script += &format!("{} SET {name} = '{}';", PLACES[position % 4], definition.default);
        }
    }
    // PostgreSQL accepts a custom setting in its configuration only from a session that knows it.
    script += "SET app.tenant = ''; ALTER SYSTEM SET app.tenant = 'Acme';
        CREATE FUNCTION public.tenant() RETURNS text RETURN current_setting('app.tenant');";
    run(import.source, &(script + "SELECT pg_reload_conf(); ALTER DATABASE postgres RESET search_path"));
    crate::replication::wait_for_rows(import.source, "SHOW search_path", "tenant");

    import.ctl(&START);
    import
        .at_target(&format!("{BYPASS} ALTER ROLE clerk PASSWORD '{PASSWORD}'; ALTER ROLE guest PASSWORD '{PASSWORD}'"));
    import.at_target(&format!("{BYPASS} ALTER ROLE guest SET lock_timeout = 7"));
    assert!(import.status()["sessions"].to_string().contains("SETTING lock_timeout: guest has"));
    import.fails(&["cutover"], &["--accept 'SETTING lock_timeout'"]);
    import.at_target(&format!("{BYPASS} ALTER ROLE guest RESET lock_timeout"));
    import.fails(&["cutover", "--accept", "SETTING lock_timeout"], &["no difference has this label"]);
    import.ctl(&["cutover"]);
    let money = "SET lc_monetary = 'en_US.UTF-8'; SELECT public.tenant(), to_char(1234.5, 'FML9G999D00')";
    assert_eq!(run_as(import.target, "guest", "app", money), "Acme|$1,234.50");
    // The locales of the peer have the same formats, and so need not be carried.
    let compared = names.iter().filter(|name| !name.starts_with("lc_"));
    let show: String = compared.map(|name| format!("SELECT '{name}', current_setting('{name}');")).collect();
    for role in ["clerk", "guest"] {
        assert_eq!(run_as(import.target, role, "app", &show), run_as(import.source, role, "postgres", &show), "{role}");
    }
}

#[test]
fn no_role_is_locked_out_or_promoted() {
    let import = Move::new("shop", "app");
    run(import.source, "CREATE ROLE provider SUPERUSER LOGIN; CREATE ROLE boss; CREATE ROLE clerk LOGIN IN ROLE boss");
    run(import.source, "CREATE ROLE rds_replication; CREATE ROLE feeder LOGIN IN ROLE rds_replication");
    run(import.target, "CREATE ROLE boss SUPERUSER");
    import.fails(&START, &["error: ROLE clerk: is a member of a role that is a superuser only at the target"]);
    run(import.target, "DROP ROLE boss; CREATE ROLE clerk");
    import.ctl(&START);
    let roles =
        "SELECT rolname, rolcanlogin, rolreplication FROM pg_roles WHERE rolname IN ('feeder', 'provider') ORDER BY 1";
    assert_eq!(import.at_target(roles), "feeder|t|t\nprovider|f|f");

    let _session = Conversation::begin(knock(import.source, "user\0clerk\0database\0postgres\0"));
    run(import.source, "GRANT pg_signal_backend TO shop");
    import.fails(&["cutover"], &["LOGIN of clerk: the role has been connected to the source, but lacks LOGIN"]);
    run(import.source, "INSERT INTO audit VALUES (1)");
    import.ctl(&["cutover", "--accept", "LOGIN of clerk"]);
}

#[test]
fn rows_outside_the_stream_and_transaction_ids_move() {
    let import = Move::new("shop", "app");
    run(
        import.source,
        "CREATE ROLE provider; CREATE SCHEMA auth AUTHORIZATION provider; CREATE SCHEMA vault AUTHORIZATION provider;
         SET ROLE provider; CREATE TABLE vault.secrets (id int PRIMARY KEY); CREATE TABLE auth.users (id int PRIMARY KEY);
         INSERT INTO auth.users VALUES (1); GRANT USAGE ON SCHEMA auth TO shop; GRANT SELECT, UPDATE, REFERENCES ON auth.users TO shop;
         SET ROLE shop; CREATE TABLE outbox (id int PRIMARY KEY REFERENCES auth.users, tx xid8 DEFAULT pg_current_xact_id());
         INSERT INTO outbox VALUES (1);
         SELECT lo_from_bytea(70000, 'kept'), lo_from_bytea(70001, 'changed'), lo_from_bytea(70002, 'removed');
         GRANT SELECT ON LARGE OBJECT 70000 TO readers; SELECT lo_put(70000, 3000000, 'far')",
    );
    import.fails(&START, &["vault"]);
    let text = import.ctl(&["--check", "--unkeyed", "full", "--skip-schema", "vault"]);
    assert!(text.contains("SCHEMA vault: is left out") && text.contains("holds transaction IDs"), "{text}");
    import.ctl(&["--unkeyed", "full", "--skip-schema", "vault"]);
    import.at_target(&format!("{BYPASS} INSERT INTO auth.users VALUES (7); SELECT lo_put(70000, 0, 'K')"));
    import.fails(&["verify"], &[r#""auth"."users": differs"#, "large objects: differs"]);
    import.ctl(&["copy", "auth.users", "large objects"]);
    run(
        import.source,
        "INSERT INTO auth.users VALUES (2), (3); SET ROLE shop;
         SELECT lo_put(70001, 0, 'C'), lo_unlink(70002), lo_from_bytea(70003, 'new');
         DO $$ BEGIN FOR i IN 1..20000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$; INSERT INTO outbox VALUES (2)",
    );
    assert!(import.ctl(&["verify"]).contains("large objects: not streamed, and differs until the writes move"));
    import.fails(&["cutover"], &["--accept 'WRITERS of auth.users'"]);
    import.ctl(&["cutover", "--accept", "WRITERS of auth.users"]);
    let objects = "SELECT oid, lomowner::regrole, lomacl, md5(lo_get(oid)) FROM pg_largeobject_metadata ORDER BY 1";
    assert_eq!(import.at_target(objects), run(import.source, objects));
    let events = "INSERT INTO outbox VALUES (3);
        SELECT array_agg(id ORDER BY tx) FROM outbox WHERE tx < pg_snapshot_xmin(pg_current_snapshot())";
    assert_eq!(import.at_target(events), "{1,2,3}");
    let refused = error_of(import.target, "SET ROLE shop; SELECT alluvium_advance_transaction_ids('9999999')");
    assert!(refused.contains("42501"), "{refused}");

    run(
        import.source,
        &format!("{BYPASS} INSERT INTO auth.users VALUES (4); SELECT lo_unlink(70003); DROP VIEW names CASCADE"),
    );
    let labels = ["WRITES to auth.users", "WRITES to large objects", "WRITES to the schema"];
    import.fails(&["finish"], &labels);
    import.ctl(&[&["finish"][..], &labels.map(|label| ["--accept", label]).concat()].concat());
}

#[test]
fn definer_routines_do_not_become_those_of_a_superuser() {
    let import = Move::new("shop", "app");
    run(
        import.source,
        "CREATE FUNCTION is_mighty() RETURNS bool SECURITY DEFINER RETURN (SELECT rolsuper FROM pg_roles WHERE rolname = current_user);
         ALTER FUNCTION is_mighty OWNER TO shop",
    );
    run(import.target, "CREATE ROLE shop SUPERUSER");
    import.fails(&START, &["error: DEFINERS of shop", "FUNCTION public.is_mighty()"]);
    run(import.target, "ALTER ROLE shop RENAME TO admin");
    import.ctl(&START);
    assert_eq!(import.at_target("SELECT is_mighty()"), "f");

    run(import.source, "ALTER ROLE shop SET xmloption = document; ALTER ROLE shop SUPERUSER");
    import.fails(&CUTOVER, &["set xmloption = content"]);
}
