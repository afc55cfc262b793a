//! The rule for commits that are not durable yet, as clients see it: SQL over the protocol, on a real compute whose log stalls.
//!
//! In each test, a writer commits while the log gives no answer, so its locks are free and its commit is open. A reader then meets that
//! commit. No test measures time: it waits until the reader's session waits for the log, and then lets the log answer.

mod answers;
mod given_up;
mod snapshots;
mod views;

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::interrupt::{Interrupt, Wait};
use alluvium_compute::testing::{Fault, MemoryLog, ReplayPages};
use alluvium_compute::{BackpressureConfig, Compute, ComputeConfig};
use alluvium_session::{ConnectionRequest, Server};
use alluvium_storage::BranchId;
use bytes::BytesMut;
use tokio::io::{AsyncWriteExt, DuplexStream};

use super::client::message;
use super::{next_message, query};
use crate::connection::Connection;

/// The time after which a test counts as hanging.
const PATIENCE: Duration = Duration::from_secs(60);

const TABLES: &str = "
    CREATE TABLE stock (id int PRIMARY KEY, n int CHECK (n >= 0), code int UNIQUE);
    INSERT INTO stock VALUES (1, 1, 10), (2, 1, 20);
    CREATE TABLE sale (id int PRIMARY KEY, stock int REFERENCES stock)";

/// The writer's statement in most tests. It changes `n` from 1 to 0.
const SELL: &str = "UPDATE stock SET n = n - 1 WHERE id = 1";
/// The writer's statement in tests of keys.
const ADD: &str = "INSERT INTO stock VALUES (7, 0, 70)";

/// A server with the [`TABLES`], and its log.
struct Database {
    server: Arc<Server>,
    log: Arc<MemoryLog>,
    /// The directory of temporary files and of exports.
    directory: tempfile::TempDir,
}

impl Database {
    /// Starts a server, and runs `setup` after the tables have been made.
    async fn start(setup: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = Arc::new(MemoryLog::default());
        let pages = Arc::new(ReplayPages::new(log.clone()));
        let config =
            ComputeConfig { backpressure: BackpressureConfig::OFF, ..ComputeConfig::new(BranchId(1), 16 << 20) };
        let compute = Compute::start(config, log.clone(), pages).await.expect("it starts");
        let server = Server::open(compute, directory.path().to_owned(), Arc::new(|| 0)).expect("it opens");
        let server = Arc::new(server.with_export_directory(Some(directory.path().to_owned())));
        let database = Self { server, log, directory };
        let answer = database.connect().await.run(&format!("{TABLES}; {setup}")).await;
        assert!(!answer.contains("ERROR"), "{setup}: {answer}");
        database
    }

    async fn connect(&self) -> Client {
        let request =
            ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
        let session = self.server.connect(request).expect("postgres may connect");
        let interrupt = session.context().interrupt.clone();
        // The pipe takes every answer whole, so a session never waits for its client.
        let (pipe, served) = tokio::io::duplex(1 << 22);
        tokio::spawn(Connection::new(served, BytesMut::new(), Vec::new(), session, None).run());
        let mut client = Client { pipe, interrupt };
        client.answer().await;
        client
    }

    /// Stalls the log, and commits `statements` in a new session, which is returned while it waits for the log.
    async fn commit_undurably(&self, statements: &str) -> Client {
        let mut writer = self.connect().await;
        let begun = writer.run(&format!("BEGIN; {statements}")).await;
        assert!(!begun.contains("ERROR"), "{statements}: {begun}");
        self.log.hold(true);
        writer.send(&query("COMMIT")).await;
        writer.until_it_waits_for_the_log().await;
        writer
    }

    /// [`Database::commit_undurably`] for a commit that the log refuses, as after a failover, when the stall ends.
    async fn commit_in_vain(&self, statements: &str) -> Client {
        self.log.fail_next([Fault::Fenced]);
        self.commit_undurably(statements).await
    }

    fn end_stall(&self) {
        self.log.hold(false);
    }
}

/// The client of a connection that runs on a task of its own.
struct Client {
    pipe: DuplexStream,
    interrupt: Arc<Interrupt>,
}

impl Client {
    async fn send(&mut self, messages: &[u8]) {
        self.pipe.write_all(messages).await.expect("it is sent");
    }

    /// Sends a Query message, and returns the [`Client::answer`].
    async fn run(&mut self, text: &str) -> String {
        self.send(&query(text)).await;
        self.answer().await
    }

    /// Returns when the session waits for the log.
    async fn until_it_waits_for_the_log(&mut self) {
        let waits = async {
            while self.interrupt.wait() != Some(Wait::Log) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let has_waited = tokio::time::timeout(PATIENCE, waits).await.is_ok();
        assert!(has_waited, "the session has not waited, and has answered {:?}", self.answer().await);
    }

    /// The messages up to ReadyForQuery or the end of the connection, separated by `|`: the first column of rows, command tags,
    /// notices, and the codes of errors. Equal messages in a row are shown once.
    async fn answer(&mut self) -> String {
        let mut shown = Vec::new();
        loop {
            let next = tokio::time::timeout(PATIENCE, next_message(&mut self.pipe)).await;
            let Some((kind, body)) = next.unwrap_or_else(|_| panic!("the answer hangs after {shown:?}")) else { break };
            let field = |code| body.split('\0').find_map(|field| field.strip_prefix(code)).expect("the field exists");
            match kind {
                'Z' => break,
                'D' => shown.push(format!("row {}", &body[6..])),
                'd' => shown.push(format!("line {}", body.trim_end())),
                'C' => shown.push(body.replace('\0', "")),
                'N' => shown.push(format!("notice {}", field('M'))),
                'E' => shown.push(format!("{} {}", field('S'), field('C'))),
                _ => {}
            }
        }
        shown.dedup();
        shown.join(" | ")
    }
}

/// Parse, Bind and Execute of one statement, without a Sync.
fn execute(text: &str) -> Vec<u8> {
    let parse = message(b'P', &[b"\0", text.as_bytes(), b"\0\0\0"]);
    [parse, message(b'B', &[&[0; 8]]), message(b'E', &[&[0; 5]])].concat()
}

/// [`execute`] with a Sync.
fn execute_and_sync(text: &str) -> Vec<u8> {
    [execute(text), message(b'S', &[])].concat()
}
