//! The state that keeps a session on its compute.

use super::Carried;
use crate::MAX_STATE_BYTES;
use crate::testing::connect_as;
use crate::tests::query;

#[test]
fn a_pin_lasts_as_long_as_its_state() {
    let mut own = Carried::new();
    own.run("CREATE TABLE t (a int)");
    for (reason, begin, end, survives_rollback) in [
        ("temporary objects", "CREATE TEMP TABLE own (a serial); ANALYZE own", "DROP TABLE own", false),
        ("temporary objects", "CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1", "DISCARD TEMP", false),
        ("LISTEN", "LISTEN a; LISTEN b; UNLISTEN a", "LISTEN c; UNLISTEN *", false),
        ("advisory locks", "SELECT pg_advisory_lock(1)", "SELECT pg_advisory_unlock(1)", true),
        ("cursors WITH HOLD", "DECLARE c CURSOR WITH HOLD FOR SELECT 1", "CLOSE c", false),
    ] {
        let pin = Some(reason);
        let in_receipt = |own: &Carried| own.written.composed.lock().pop().unwrap().1.pin;
        assert_eq!(own.run(&format!("BEGIN; {begin}")), pin.filter(|_| survives_rollback), "{begin}");
        assert_eq!(own.run("INSERT INTO t VALUES (1); COMMIT"), pin);
        assert_eq!(in_receipt(&own), pin);
        assert_eq!(own.run(&format!("SET app.last = '{end}'; PREPARE p AS SELECT 1")), pin);
        let is_undone = !survives_rollback && end != "CLOSE c";
        assert_eq!(own.run(&format!("BEGIN; {end}")), pin.filter(|_| is_undone), "{end}");
        assert_eq!(own.run("INSERT INTO t VALUES (1); COMMIT"), None);
        assert_eq!(in_receipt(&own), None);
        own.check(&[("SHOW app.last; EXECUTE p; DEALLOCATE p", &format!("{end} 1 DEALLOCATE"))]);
    }
}

#[test]
fn seeds_aliases_and_replication_pin() {
    let wide = "CREATE TABLE t (a text PRIMARY KEY); INSERT INTO t VALUES (repeat('x', 40)); SELECT ctid FROM t";
    assert_eq!(Carried::new().run(wide), Some("aliases of ctid"));
    assert_eq!(Carried::new().run("BEGIN; SELECT setseed(0)"), Some("setseed"));
    let mut own = Carried::new();
    assert_eq!(own.run("CREATE TEMP TABLE t () ON COMMIT DROP; SELECT pg_advisory_xact_lock(1), random()"), None);
    own.session.context().activity.now.lock().sender = Some(Default::default());
    assert_eq!(own.export(), Some("replication"));
}

#[test]
fn one_byte_beyond_the_bound_pins() {
    let set = |bytes: usize| format!("SELECT length(set_config('app.large', repeat('x', {bytes}), false))");
    let mut own = Carried::new();
    own.run(&format!("PREPARE p AS SELECT '{}'", "x".repeat(500_000)));
    own.run(&set(100_000));
    own.resume().unwrap();
    let used: usize = own.entries.iter().map(|(key, value)| key.len() + value.len()).sum();
    let most = 100_000 + MAX_STATE_BYTES - used;
    assert_eq!(own.run(&set(most)), None);
    assert_eq!(own.run(&set(most + 1)), Some("more than 1 MiB of state"));
    assert_eq!(own.run("DEALLOCATE p"), None);
    own.check(&[
        ("SELECT length(current_setting('app.large'))", &format!("{} SELECT 1", most + 1)),
        ("EXECUTE p", "26000"),
    ]);
}

#[test]
fn the_view_shows_the_reason_to_roles_that_may_see_the_session() {
    const VIEW: &str = "SELECT through_gateway, pinned_by FROM alluvium_sessions ORDER BY pid";
    let mut own = Carried::new();
    own.run("CREATE USER ann; LISTEN a");
    let mut direct = connect_as(&own.session.context().server, "ann");
    assert_eq!(query(&mut own.session, VIEW), "f|NULL t|LISTEN SELECT 2");
    assert_eq!(query(&mut direct, VIEW), "f|NULL NULL|NULL SELECT 2");
}
