//! A subscriber, a replica, a branch and `alluvium.as_of` have the right rows across a change.

use super::{REWRITE, Scene, WRITE, connect, contents};
use crate::harness::api::Api;
use crate::harness::conversation::Conversation;
use crate::harness::gateway::knock;
use crate::harness::schema_changes::tables;
use crate::harness::{Program, wait_for};
use crate::replication::{connection_string, wait_until_equal};

const STATEMENTS: [&str; 7] = [
    REWRITE,
    "ALTER TABLE t ALTER code TYPE bigint USING code * 10",
    "ALTER TABLE t ADD token uuid DEFAULT gen_random_uuid()",
    "CREATE UNIQUE INDEX by_code ON t (code)",
    "ALTER TABLE t ALTER code SET NOT NULL",
    "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY USING INDEX by_code",
    "CLUSTER t USING by_code",
];
const MOVE_KEY: &str = "UPDATE t SET id = id + 100, code = code + 1000 WHERE tag = 5";

#[test]
fn a_subscriber_gets_each_change_in_the_order_of_commits() {
    let mut scene = Scene::start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let target = Program::start(directory.path());
    let mut subscriber = connect(target.address);
    scene.other.text("CREATE PUBLICATION p FOR ALL TABLES WITH (ddl)");
    subscriber.text(&format!("{}; TRUNCATE t, parent", tables(0, false)));
    let source = connection_string(scene.program.address);
    subscriber.text(&format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p WITH (ddl_role = postgres)"));
    wait_for("the first copy", || subscriber.text("SELECT every(srsubstate = 'r') FROM pg_subscription_rel") == "t");
    scene.migrator.text("EXPLAIN ALTER TABLE t ADD never int");
    for statement in STATEMENTS {
        scene.hold(MOVE_KEY, statement);
        assert_eq!(scene.release(), "", "{statement}");
        scene.other.text(WRITE);
        wait_until_equal(scene.program.address, target.address, &["t"]);
        assert_eq!(contents(&mut subscriber), contents(&mut scene.other), "{statement}");
    }
    assert_eq!(subscriber.text("SELECT errors, missing_rows FROM alluvium_subscriptions"), "0|0");
    assert_eq!(target.check(), "");
}

#[test]
fn a_replica_and_the_past_show_the_table_of_their_moment() {
    let mut scene = Scene::start(&["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let mut replica = connect(scene.program.address_of("reads"));
    let mut moments = Vec::new();
    let mut observe = |scene: &mut Scene| {
        let expected = contents(&mut scene.other);
        replica.text(&format!("SET alluvium.read_after = '{}'", scene.other.text("SELECT pg_current_wal_lsn()")));
        assert_eq!(contents(&mut replica), expected);
        moments.push((scene.other.text("SELECT now()"), expected));
    };
    for statement in STATEMENTS {
        scene.hold(MOVE_KEY, statement);
        scene.other.text(WRITE);
        observe(&mut scene);
        assert_eq!(scene.release(), "", "{statement}");
        observe(&mut scene);
    }
    for (time, expected) in moments {
        scene.other.text(&format!("SET alluvium.as_of = '{time}'"));
        assert_eq!(contents(&mut scene.other), expected);
    }
}

#[test]
fn a_branch_from_the_middle_of_a_change_has_the_old_table() {
    let mut scene = Scene::start(&[]);
    let api = Api { address: scene.program.address_of("watch"), token: "" };
    let branch = |name: &'static str, scene: &mut Scene| {
        assert_eq!(api.call("POST", &format!("/v1/clusters/dev/branches?branchId={name}"), "").0, 200);
        (name, contents(&mut scene.other))
    };
    scene.hold(MOVE_KEY, REWRITE);
    scene.other.text(WRITE);
    let during = branch("during", &mut scene);
    assert_eq!(scene.release(), "");
    for (name, expected) in [during, branch("after", &mut scene)] {
        let parameters = format!("user\0postgres\0options\0-calluvium.branch={name}\0");
        let mut session = Conversation::begin(knock(scene.program.address, &parameters));
        assert_eq!(contents(&mut session), expected, "{name}");
        assert_eq!(session.text(&format!("{REWRITE}; COMMIT; SELECT * FROM alluvium_check()")), "", "{name}");
    }
    scene.assert_clean();
}
