//! Connections to a real compute.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::interrupt::{Interrupt, Wait};
use alluvium_compute::testing::{MemoryLog, ReplayPages};
use alluvium_compute::{BackpressureConfig, Compute, ComputeConfig};
use alluvium_session::{ConnectionRequest, Server};
use alluvium_storage::BranchId;
use bytes::BytesMut;
use tokio::io::{AsyncWriteExt, DuplexStream};

use super::{next_message, query};
use crate::connection::{Connection, End};

/// A server with a table `t (id, n)` of the rows (1, 0) and (2, 0), and a client of it.
pub async fn start() -> (Arc<Server>, Client, tempfile::TempDir) {
    start_on(Arc::default()).await
}

/// [`start`] with a log that the test controls.
pub async fn start_on(log: Arc<MemoryLog>) -> (Arc<Server>, Client, tempfile::TempDir) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let pages = Arc::new(ReplayPages::new(log.clone()));
    let config = ComputeConfig { backpressure: BackpressureConfig::OFF, ..ComputeConfig::new(BranchId(1), 32 << 20) };
    let compute = Compute::start(config, log, pages).await.expect("it starts");
    let server = Arc::new(Server::open(compute, temporary.path().to_owned(), Arc::new(|| 0)).expect("it opens"));
    let mut client = Client::connect(&server).await;
    client.check("CREATE TABLE t (id int PRIMARY KEY, n bigint)", "CREATE TABLE").await;
    client.check("INSERT INTO t VALUES (1, 0), (2, 0)", "INSERT 0 2").await;
    (server, client, temporary)
}

pub struct Client {
    connection: Pin<Box<dyn Future<Output = End> + Send>>,
    pipe: DuplexStream,
    pub interrupt: Arc<Interrupt>,
}

impl Client {
    /// A client whose connection is a task of the runtime.
    pub async fn connect(server: &Arc<Server>) -> Self {
        let mut client = Self::connect_unspawned(server).await;
        let task = tokio::spawn(client.connection);
        client.connection = Box::pin(async { task.await.expect("the connection does not panic") });
        client
    }

    /// A client whose connection runs on the test's thread, while the test awaits an answer.
    pub async fn connect_unspawned(server: &Arc<Server>) -> Self {
        let request =
            ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
        let session = server.connect(request).expect("postgres may connect");
        let interrupt = session.context().interrupt.clone();
        let (pipe, served) = tokio::io::duplex(1 << 16);
        let connection = Box::pin(Connection::new(served, BytesMut::new(), Vec::new(), session, None).run());
        let mut client = Self { connection, pipe, interrupt };
        client.answer().await;
        // An unexpected wait then fails its test instead of hanging it.
        client.check("SET lock_timeout = '60s'", "SET").await;
        client
    }

    /// Sends a Query message, and returns the [`Client::answer`].
    pub async fn run(&mut self, text: &str) -> String {
        self.send(&query(text)).await
    }

    pub async fn check(&mut self, text: &str, expected: &str) {
        assert_eq!(self.run(text).await, expected, "{text}");
    }

    /// Sends a Query message, and checks that its statement waits for a lock. The caller reads the answer later.
    pub async fn check_waits(&mut self, text: &str) {
        self.send_only(text).await;
        self.await_lock_wait(text).await;
    }

    /// Prepares the statement that [`Client::execute`] runs.
    pub async fn prepare(&mut self, text: &str) {
        let parse = message(b'P', &[b"s\0", text.as_bytes(), b"\0\0\0"]);
        assert_eq!(self.send(&[parse, message(b'S', &[])].concat()).await, "", "{text}");
    }

    /// Sends Bind with one parameter, Describe, Execute and Sync, and returns the [`Client::answer`].
    pub async fn execute(&mut self, value: &str) -> String {
        self.send(&execution(value)).await
    }

    /// Like [`Client::check_waits`], for the statement that [`Client::execute`] runs.
    pub async fn check_execution_waits(&mut self, value: &str) {
        self.pipe.write_all(&execution(value)).await.expect("it is sent");
        self.await_lock_wait("the prepared statement").await;
    }

    /// Sends CopyData and CopyDone, and returns the [`Client::answer`].
    pub async fn copy(&mut self, lines: &str) -> String {
        let messages = [message(b'd', &[lines.as_bytes()]), message(b'c', &[])];
        self.pipe.write_all(&messages.concat()).await.expect("it is sent");
        self.answer().await
    }

    /// Sends a FunctionCall with binary values, and returns the result or the SQLSTATE.
    pub async fn call(&mut self, oid: u32, arguments: &[&[u8]]) -> String {
        let values = arguments.iter().map(|value| [&(value.len() as u32).to_be_bytes()[..], value].concat());
        let values = values.collect::<Vec<_>>().concat();
        let counts = [0, 1, 0, 1, 0, arguments.len() as u8];
        self.pipe
            .write_all(&message(b'F', &[&oid.to_be_bytes(), &counts, &values, &[0, 1]]))
            .await
            .expect("it is sent");
        self.answer().await
    }

    /// Sends a Query message without waiting for its answer.
    pub async fn send_only(&mut self, text: &str) {
        self.pipe.write_all(&query(text)).await.expect("it is sent");
    }

    /// Sends messages, and returns the [`Client::answer`].
    pub async fn send(&mut self, bytes: &[u8]) -> String {
        self.pipe.write_all(bytes).await.expect("it is sent");
        self.answer().await
    }

    /// Resolves when the session waits for a lock, and panics if `statement` is answered first.
    async fn await_lock_wait(&mut self, statement: &str) {
        let interrupt = self.interrupt.clone();
        let waits = async {
            while interrupt.wait() != Some(Wait::Lock) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            biased;
            answer = self.answer() => panic!("{statement} has not waited, and has answered: {answer}"),
            () = waits => {}
        }
    }

    /// The rows up to ReadyForQuery, which have one column, and then the last command tag or the SQLSTATE.
    pub async fn answer(&mut self) -> String {
        tokio::select! {
            biased;
            end = &mut self.connection => panic!("the connection has ended: {end:?}"),
            answer = read_answer(&mut self.pipe) => answer,
        }
    }
}

/// The messages that run the prepared statement with one parameter.
fn execution(value: &str) -> Vec<u8> {
    let bind = message(b'B', &[b"\0s\0\0\0\0\x01", &(value.len() as u32).to_be_bytes(), value.as_bytes(), b"\0\0"]);
    [bind, message(b'D', &[b"P\0"]), message(b'E', &[&[0; 5]]), message(b'S', &[])].concat()
}

pub fn message(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&[kind][..], &(body.len() as u32 + 4).to_be_bytes()[..], &body[..]].concat()
}

async fn read_answer(pipe: &mut DuplexStream) -> String {
    let mut rows = String::new();
    let mut end = String::new();
    loop {
        match next_message(pipe).await.expect("a message") {
            ('D', body) => rows.extend([&body[6..], " "]),
            ('V', body) => end = body[4..].to_owned(),
            ('C', body) => end = body.replace('\0', ""),
            ('E', body) => end = body.split('\0').filter_map(|field| field.strip_prefix('C')).collect(),
            ('Z', _) => return format!("{rows}{end}").trim_start().to_owned(),
            _ => {}
        }
    }
}
