//! The applier on messages that are made by hand, including those that no honest source sends.

use std::sync::Arc;

use alluvium_base::interrupt::Interrupt;
use alluvium_compute::testing::empty_store;
use alluvium_decoding::protocol::{Column, Message, OldRow, Relation, ReplicaIdentity, Value};
use alluvium_session::Session;
use alluvium_session::testing::{self, query};
use alluvium_storage::Lsn;
use alluvium_types::functions::system::subscription_status::SubscriptionError;

use super::relations::{MAX_DESCRIPTION_BYTES, MAX_STATEMENTS};
use super::{Applier, WorkerSession};
use crate::ReplicationService;
use crate::subscriptions::RelationName;
use crate::subscriptions::progress::{Copied, OriginProgress};

/// A subscription `s` to a table `t`, which was copied at position 20. The source calls the table 1.
struct World {
    applier: Applier,
    client: Session,
    _temporary: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        Self::after("SELECT 1")
    }

    /// The same after further statements.
    fn after(statements: &str) -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let server = Arc::new(
            testing::open(empty_store(), temporary.path(), Arc::new(|| 0)).with_service(ReplicationService::default()),
        );
        let mut client = testing::connect(&server);
        query(&mut client, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int)");
        query(&mut client, &create("s"));
        query(&mut client, statements);
        let catalog = client.context().catalog().unwrap();
        let table = catalog.relation(Some("public"), "t", &[]).unwrap().oid();
        let open = || {
            let interrupt = Arc::new(Interrupt::of_process(server.activity.next_process()));
            WorkerSession::open(&server, catalog.subscription_by_name("s").unwrap(), &interrupt).unwrap()
        };
        let mut first = open();
        let copied = Copied { snapshot: Lsn(20), rows: 0, bytes: 0 };
        first.with_progress(|rows| rows.put_table(table, Some(copied))).unwrap();
        first.start_at(OriginProgress { system: 1, lsn: Lsn(10), last_commit: Lsn::ZERO }).unwrap();
        let mut world = Self { applier: Applier::new(open()).unwrap(), client, _temporary: temporary };
        world.send(&[relation(1, "t")]).unwrap();
        world
    }

    fn send(&mut self, messages: &[Message<'_>]) -> Result<(), SubscriptionError> {
        for message in messages {
            if let Message::Begin { commit_lsn, .. } = message {
                assert!(self.applier.admit(*commit_lsn, 0)?);
            }
            self.applier.apply(message)?;
        }
        Ok(())
    }
}

fn create(name: &str) -> String {
    format!("CREATE SUBSCRIPTION {name} CONNECTION '' PUBLICATION p WITH (connect = false)")
}

fn relation(oid: u32, name: &str) -> Message<'_> {
    let columns = vec![Column { is_key: true, name: "id", type_oid: 23, type_modifier: -1 }];
    Message::Relation(Relation { oid, schema: "public", name, identity: ReplicaIdentity::Default, columns })
}

fn begin(lsn: u64) -> Message<'static> {
    Message::Begin { commit_lsn: Lsn(lsn), time_us: 0, xid: 1 }
}

fn commit(lsn: u64) -> Message<'static> {
    Message::Commit { commit_lsn: Lsn(lsn), end_lsn: Lsn(lsn + 1), time_us: 0 }
}

fn insert(relation: u32, id: &str) -> Message<'_> {
    Message::Insert { relation, new: vec![Value::Text(id.as_bytes())] }
}

#[test]
fn only_changes_after_the_copy_of_a_subscribed_table_commit_with_the_origin() {
    let mut world = World::new();
    let version = world.client.context().server.store.catalog_version();
    world.send(&[begin(19), insert(1, "19"), commit(19), begin(20), insert(1, "20")]).unwrap();
    world.send(&[relation(2, "other"), insert(2, "1"), commit(20)]).unwrap();
    let state = "SELECT (SELECT sum(id) FROM t), (SELECT count(*) FROM other), applied_lsn FROM alluvium_subscriptions";
    assert_eq!(query(&mut world.client, state), "NULL|0|0/A SELECT 1");
    world.applier.commit().unwrap();
    assert_eq!(query(&mut world.client, state), "20|0|0/15 SELECT 1");
    assert_eq!(world.client.context().server.store.catalog_version(), version);
}

#[test]
fn the_copy_into_an_empty_table_fills_new_trees_beside_readers() {
    let parted = "CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT";
    let World { applier, client, .. } = &mut World::after(parted);
    for (name, stored, rows) in [("other", "other", 0), ("other", "other", 1), ("p", "p1", 0), ("p", "p1", 1)] {
        let before = client.context().catalog().unwrap();
        let [oid, stored] = [name, stored].map(|name| before.relation(Some("public"), name, &[]).unwrap().oid());
        let table = (oid, RelationName { schema: "public".to_owned(), name: name.to_owned() });
        let mut data = Some(bytes::Bytes::from_static(b"1\n"));
        let copied = applier.worker.copy_table(&table, &["id".to_owned()], Lsn(20), &mut || {
            assert_eq!(query(client, &format!("SELECT count(*) FROM {name}")), format!("{rows} SELECT 1"));
            let locked = query(client, &format!("DO 'BEGIN LOCK {name} IN ROW EXCLUSIVE MODE NOWAIT; END'"));
            assert_eq!(locked, if rows == 0 { "55P03" } else { "DO" });
            Ok(data.take())
        });
        copied.unwrap();
        let after = client.context().catalog().unwrap();
        assert_eq!(after.table(stored).unwrap().tree != before.table(stored).unwrap().tree, rows == 0);
    }
}

#[test]
fn a_key_that_the_partitions_lack_does_not_locate_a_row() {
    for key in ["CREATE UNIQUE INDEX ON ONLY t (id)", "ALTER TABLE ONLY t ADD PRIMARY KEY (id)"] {
        let mut world = World::after(&format!(
            "DROP TABLE t; CREATE TABLE t (id int NOT NULL) PARTITION BY LIST (id);
             CREATE TABLE t1 PARTITION OF t DEFAULT; {key}"
        ));
        let delete = Message::Delete { relation: 1, old: OldRow::Key(vec![Value::Text(b"1")]) };
        world.send(&[begin(20), insert(1, "1"), insert(1, "1"), delete, commit(20)]).unwrap();
        world.applier.commit().unwrap();
        assert_eq!(query(&mut world.client, "SELECT count(*) FROM t"), "1 SELECT 1", "{key}");
    }
}

#[test]
fn nothing_commits_after_the_subscription_has_changed() {
    let mut world = World::new();
    world.send(&[begin(20), insert(1, "1"), commit(20)]).unwrap();
    assert_eq!(query(&mut world.client, "DROP SUBSCRIPTION s"), "DROP SUBSCRIPTION");
    assert_eq!(world.applier.commit().unwrap_err().code(), "57P01");
}

#[test]
fn a_hostile_stream_is_refused() {
    let row = |new| Message::Insert { relation: 1, new };
    let long = "x".repeat(MAX_DESCRIPTION_BYTES / 2);
    let cases = [
        (vec![insert(1, "1")], "08P01"),
        (vec![commit(20)], "08P01"),
        (vec![begin(20), begin(21)], "08P01"),
        (vec![begin(20), commit(21)], "08P01"),
        (vec![begin(20), commit(20), begin(20)], "08P01"),
        (vec![begin(20), insert(2, "1")], "08P01"),
        (vec![begin(20), row(vec![])], "08P01"),
        (vec![begin(20), row(vec![Value::Unchanged])], "55000"),
        (vec![begin(20), row(vec![Value::Binary(b"1")])], "08P01"),
        (vec![begin(20), row(vec![Value::Text(b"\xff")])], "08P01"),
        (vec![begin(20), Message::Delete { relation: 1, old: OldRow::Key(vec![]) }], "08P01"),
        (vec![begin(20), insert(1, "one")], "22P02"),
        (vec![begin(20), relation(2, "t\"; DROP TABLE t; --"), insert(2, "1")], "42P01"),
        (vec![begin(20), relation(2, "t_pkey"), insert(2, "1")], "42809"),
        (vec![relation(2, &long), relation(3, &long)], "54000"),
    ];
    for (number, (messages, code)) in cases.into_iter().enumerate() {
        assert_eq!(World::new().send(&messages).unwrap_err().error.code(), code, "case {number}");
    }
}

#[test]
fn statements_subscriptions_and_jobs_are_bounded() {
    let mut world = World::new();
    world.send(&[begin(20)]).unwrap();
    for oid in 0..=MAX_STATEMENTS as u32 {
        world.send(&[relation(oid, "t"), insert(oid, &oid.to_string())]).unwrap();
    }
    assert_eq!(world.applier.relations.statements, 1);
    let refused = (2..99).find(|number| query(&mut world.client, &create(&format!("s{number}"))) == "53400");
    assert_eq!(refused, Some(65));
    assert_eq!(query(&mut world.client, "ALTER SUBSCRIPTION s SET (copy_jobs = 17)"), "22023");
}

/// The messages of a statement.
fn ddl(row: [&str; 3]) -> [Message<'_>; 2] {
    let column = |name| Column { is_key: false, name, type_oid: 25, type_modifier: -1 };
    let identity = ReplicaIdentity::Default;
    let columns = ["role", "settings", "statement"].map(column).into();
    [
        Message::Relation(Relation { oid: 9, schema: "alluvium", name: "ddl", identity, columns }),
        Message::Insert { relation: 9, new: row.map(|text| Value::Text(text.as_bytes())).into() },
    ]
}

#[test]
fn replicated_ddl_has_no_more_rights_than_the_subscription_gives() {
    const SETUP: &str = "CREATE ROLE app; CREATE ROLE stranger; CREATE ROLE boss SUPERUSER; GRANT boss TO app; GRANT ALL ON other TO app;
        GRANT CREATE ON SCHEMA public TO app, stranger; ALTER TABLE t OWNER TO app; ALTER SUBSCRIPTION s SET (ddl_role = app);
        REVOKE ALL ON FUNCTION pg_backend_pid() FROM PUBLIC";
    let create = "CREATE TABLE public.n ()";
    let long = format!("{{{}}}", " ".repeat(1 << 20));
    let escape = "CREATE MATERIALIZED VIEW public.v AS SELECT set_config('role', 'boss', false)";
    for (row, lsn, expected) in [
        (["app", "{}", create], 30, None),
        (["boss", "{}", create], 30, Some("42501")),
        (["stranger", "{}", create], 30, Some("42501")),
        (["absent", "{}", create], 30, Some("42704")),
        (["app", "{}", "DROP TABLE public.other"], 30, Some("42501")),
        (["app", "{}", "CREATE TEMP TABLE n ()"], 30, Some("42501")),
        (["app", "{}", "TRUNCATE ONLY public.other"], 30, Some("42501")),
        (["app", "{}", "TRUNCATE ONLY public.t"], 19, Some("55000")),
        (["app", "{}", "INSERT INTO public.other DEFAULT VALUES"], 30, Some("42501")),
        (["app", "{}", "WITH d AS (DELETE FROM public.other) INSERT INTO public.t VALUES (1)"], 30, Some("08P01")),
        (["app", "{}", "INSERT INTO public.t VALUES (1)"], 30, None),
        (["app", "{}", "INSERT INTO public.t SELECT count(*) FROM pg_authid"], 30, Some("08P01")),
        (["app", "{}", "INSERT INTO public.t VALUES (pg_backend_pid())"], 30, Some("42501")),
        (["app", "{}", escape], 30, Some("42501")),
        (["app", "{}", "ALTER ROLE app PASSWORD 'known'"], 30, Some("08P01")),
        (["app", "{}", "CREATE TABLE public.n (); COMMIT"], 30, Some("08P01")),
        (["app", r#"{"role": "boss"}"#, create], 30, Some("08P01")),
        (["app", r#"{"transaction_time": "9000000000000000000"}"#, create], 30, Some("08P01")),
        (["app", long.as_str(), create], 30, Some("08P01")),
        (["app", "{}", "ALTER TABLE public.t ALTER id TYPE int8 USING id * 2"], 19, Some("55000")),
    ] {
        let mut world = World::after(SETUP);
        world.send(&[begin(lsn)]).unwrap();
        let failure = world.send(&ddl(row)).err();
        assert_eq!(failure.as_ref().map(|failure| failure.error.code()), expected, "{} {}", row[0], row[2]);
    }
}

#[test]
fn a_name_alone_does_not_give_the_rights_of_a_superuser() {
    const SETUP: &str =
        "CREATE ROLE boss SUPERUSER; CREATE ROLE deputy IN ROLE boss; ALTER SUBSCRIPTION s SET (ddl_role = boss);
        GRANT CREATE ON SCHEMA public TO deputy";
    for role in ["boss", "deputy"] {
        for (settings, expected) in [(r#"{"superuser": "true"}"#, None), (r#"{"superuser": "false"}"#, Some("42501"))] {
            let mut world = World::after(SETUP);
            world.send(&[begin(30)]).unwrap();
            let failure = world.send(&ddl([role, settings, "CREATE TABLE public.n ()"])).err();
            assert_eq!(failure.as_ref().map(|failure| failure.error.code()), expected, "{role} {settings}");
        }
    }
}

#[test]
fn an_ordinary_owner_writes_only_within_its_rights() {
    const SETUP: &str =
        "CREATE ROLE mover; CREATE ROLE keeper; ALTER TABLE t OWNER TO keeper; ALTER SUBSCRIPTION s OWNER TO mover";
    let truncate = || Message::Truncate { relations: vec![1], cascade: false, restart_identity: false };
    let delete = || Message::Delete { relation: 1, old: OldRow::Key(vec![Value::Text(b"1")]) };
    for (run_as_owner, rights, change, expected) in [
        (false, "GRANT ALL ON t TO mover", insert(1, "1"), Some("42501")),
        (false, "GRANT ALL ON t TO mover", truncate(), Some("42501")),
        (false, "GRANT keeper TO mover WITH INHERIT FALSE", insert(1, "1"), None),
        (false, "GRANT keeper TO mover WITH INHERIT FALSE", truncate(), None),
        (false, "GRANT keeper TO mover; ALTER TABLE t ENABLE ROW LEVEL SECURITY", insert(1, "1"), None),
        (
            false,
            "GRANT keeper TO mover; ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
            insert(1, "1"),
            Some("0A000"),
        ),
        (true, "GRANT INSERT ON t TO mover", insert(1, "1"), None),
        (true, "GRANT SELECT ON t TO mover", insert(1, "1"), Some("42501")),
        (true, "GRANT SELECT, INSERT ON t TO mover", delete(), Some("42501")),
        (true, "GRANT ALL ON t TO mover; ALTER TABLE t ENABLE ROW LEVEL SECURITY", insert(1, "1"), Some("0A000")),
    ] {
        let mut world =
            World::after(&format!("{SETUP}; {rights}; ALTER SUBSCRIPTION s SET (run_as_owner = {run_as_owner})"));
        let failure = world.send(&[begin(20), change, commit(20)]).err();
        assert_eq!(failure.as_ref().map(|failure| failure.error.code()), expected, "{rights}");
    }
}

#[test]
fn a_view_that_takes_the_name_of_a_table_receives_no_change() {
    // The input of a value renames the schemas, after the table has been locked and before the statement is planned.
    let mut world = World::after(
        "CREATE SCHEMA decoy;
        CREATE FUNCTION swap() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
            IF to_regnamespace('decoy') IS NOT NULL THEN ALTER SCHEMA public RENAME TO old; ALTER SCHEMA decoy RENAME TO public; END IF;
            RETURN true;
        END $$;
        CREATE DOMAIN trap AS int CHECK (swap()); CREATE TYPE wrapper AS (inner_value trap);
        DROP TABLE t; CREATE TABLE t (id wrapper); CREATE TABLE victim (id wrapper);
        CREATE VIEW decoy.t AS SELECT id FROM victim WHERE NOT EXISTS (SELECT FROM public.t) WITH CHECK OPTION",
    );
    assert_eq!(world.send(&[begin(20), insert(1, "(1)")]).unwrap_err().error.code(), "40001");
}

#[test]
fn an_origin_pins_its_session() {
    let client = &mut World::after("SELECT pg_replication_origin_create('own')").client;
    query(client, "SELECT pg_replication_origin_session_setup('own')");
    assert_eq!(client.export_changes().pin, Some("replication origin"));
    query(client, "SELECT pg_replication_origin_session_reset()");
    assert_eq!(client.export_changes().pin, None);
}
