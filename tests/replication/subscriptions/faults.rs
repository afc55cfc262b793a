//! Each transaction is applied exactly once, whichever of the primary, the source and the link fails.

use std::io::Write;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use alluvium_protocol::client::testing::framed;
use parking_lot::Mutex;

use super::{Pair, create};
use crate::harness::cluster::Cluster;
use crate::harness::log_nodes::LogNodes;
use crate::harness::postgres::Postgres;
use crate::harness::tools::client_program;
use crate::replication::{run, start_peer, wait_for_rows, wait_until_equal};

/// A relay to a source. The source never learns of a connection that was lost.
struct Link {
    address: SocketAddr,
    /// The sockets to the subscriber and to the source.
    connections: Arc<Mutex<Vec<[Arc<TcpStream>; 2]>>>,
}

impl Link {
    fn to(source: SocketAddr) -> Link {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let link = Link { address: listener.local_addr().expect("it is bound"), connections: Arc::default() };
        let connections = link.connections.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let Ok(far) = TcpStream::connect(source) else { continue };
                let [up, down, kept] = {
                    let both = [near, far].map(Arc::new);
                    [both.clone(), both.clone(), both]
                };
                connections.lock().push(kept);
                std::thread::spawn(move || std::io::copy(&mut &*up[0], &mut &*up[1]));
                std::thread::spawn(move || {
                    let _ = std::io::copy(&mut &*down[1], &mut &*down[0]);
                    down[0].shutdown(Shutdown::Both)
                });
            }
        });
        link
    }

    /// Ends the subscriber's connections, after these bytes.
    fn cut(&self, last_words: &[u8]) {
        for [near, _] in self.connections.lock().iter() {
            let mut near: &TcpStream = near;
            let _ = near.shutdown(Shutdown::Read).and_then(|()| near.write_all(last_words));
            let _ = near.shutdown(Shutdown::Both);
        }
    }
}

/// Starts transactions that go on until the source is killed. A lost or repeated one shows in `history`.
fn start_load(source: &Postgres) {
    let load = "DO $$ BEGIN LOOP
        WITH changed AS (UPDATE account SET n = n + 1 WHERE id = (SELECT (random() * 20)::int) RETURNING *)
        INSERT INTO history SELECT * FROM changed; COMMIT; PERFORM pg_sleep(0.005); END LOOP; END $$";
    let mut command = client_program("psql", source.address);
    std::thread::spawn(move || command.args(["-Xc", load]).output());
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_of_the_primary_the_source_and_the_link_lose_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut peer = start_peer();
    let source = peer.address;
    let link = Link::to(peer.address);
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 3)).await;
    cluster.start_pages("a");
    cluster.compute_options.push("--standby".to_owned());
    let mut primary = cluster.another_compute("127.0.0.1:0", "first");
    let mut target = primary.address("psql");
    wait_for_rows(target, "SELECT pg_is_in_recovery()", "f");
    let schema = "CREATE TABLE account (id int PRIMARY KEY, n int); CREATE TABLE history (id int, n int)";
    run(source, &format!("{schema}; CREATE PUBLICATION p FOR ALL TABLES"));
    run(source, "INSERT INTO account SELECT generate_series(0, 500), 0");
    start_load(&peer);

    // The first failover comes when one table has been copied, and the other waits in the middle for a lock.
    run(target, schema);
    run(target, "ALTER TABLE account ADD CHECK (id <> 400 OR pg_advisory_xact_lock(1)::text = '')");
    let holder = crate::harness::connect(&crate::harness::config(target)).await;
    holder.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    run(target, &create(link.address));
    wait_for_rows(
        target,
        "SELECT string_agg(state, ' ' ORDER BY tablename) FROM alluvium_subscription_tables",
        "copying ready",
    );
    assert_eq!(run(target, "SET lock_timeout = '10s'; SELECT count(*) FROM account"), "0");

    for round in 0..4 {
        match round % 3 {
            0 => {
                let standby = cluster.another_compute("127.0.0.1:0", &format!("standby{round}"));
                target = standby.address("psql");
                wait_for_rows(target, "SELECT state FROM alluvium_subscriptions", "standby");
                std::mem::replace(&mut primary, standby).kill();
            }
            1 => link.cut(b""),
            _ => {
                peer.restart();
                start_load(&peer);
            }
        }
        // The tables agree only once the stream has passed the snapshots of both copies.
        wait_for_rows(target, "SELECT DISTINCT state FROM alluvium_subscription_tables", "ready");
        let written = run(source, "SELECT count(*) + 20 FROM history");
        wait_for_rows(target, &format!("SELECT count(*) > {written} FROM history"), "t");
        assert_eq!(run(target, "SELECT (SELECT sum(n) FROM account) - count(*) FROM history"), "0");
    }
    peer.restart();
    wait_until_equal(source, target, &["account", "history"]);
}

#[test]
fn a_malformed_stream_is_an_error_of_its_subscription_only() {
    let pair = Pair::start("CREATE TABLE t (id int)");
    let link = Link::to(pair.source);
    run(pair.target, &format!("{} WITH (disable_on_error)", create(link.address)));
    let truncated_insert = framed(&[&b"dw"[..], &[0; 24][..], &b"I\0\0"[..]].concat());
    for (bytes, code) in [(truncated_insert, "08P01"), (b"d\x7f\xff\xff\xff".to_vec(), "54000")] {
        pair.wait_for("state", "streaming");
        link.cut(&bytes);
        pair.wait_for("state, error_code", &format!("disabled|{code}"));
        run(pair.target, "ALTER SUBSCRIPTION s ENABLE");
    }
    run(pair.source, "INSERT INTO t VALUES (1)");
    wait_until_equal(pair.source, pair.target, &["t"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_applier_keeps_reporting_and_a_repeated_transaction_shows_its_error() {
    let pair = Pair::start("CREATE TABLE t (id int)");
    run(pair.source, "ALTER DATABASE postgres SET wal_sender_timeout = '2s'");
    pair.subscribe();
    let holder = crate::harness::connect(&crate::harness::config(pair.target)).await;
    holder.batch_execute("BEGIN; LOCK t").await.unwrap();
    run(pair.source, "INSERT INTO t VALUES (1)");
    let waiting = "FROM pg_locks WHERE NOT granted";
    wait_for_rows(pair.target, &format!("SELECT count(*) {waiting}"), "1");
    let since = run(pair.source, "SELECT now()");
    wait_for_rows(pair.source, &format!("SELECT reply_time > '{since}' FROM pg_stat_replication"), "t");

    for expected in ["0|f", "1|t"] {
        let process = run(pair.target, &format!("SELECT pid {waiting}"));
        run(pair.target, &format!("SELECT pg_cancel_backend({process})"));
        wait_for_rows(pair.target, &format!("SELECT pid <> {process} {waiting}"), "t");
        pair.wait_for("errors, error_lsn IS NOT NULL", expected);
    }
    holder.batch_execute("COMMIT").await.unwrap();
    pair.wait_for("state, transactions", "streaming|1");
}
