//! Connections to the SQL ports of nodes. A connection delays its bytes, stalls in a partition, and ends with either process.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_protocol::client::{Client, ConnectionString, Network, Row, Transport};
use alluvium_storage::BranchId;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc;

use super::Run;
use crate::checks::hash;
use crate::pages::process::Process;
use crate::threads::block_on;

/// The bytes that each end of a connection buffers.
pub const BUFFER_BYTES: usize = 16 << 10;
/// The interval at which stalled bytes are sent again.
const RETRANSMIT_MS: u64 = 100;

/// The open port of a node. A node opens a new one for each of its roles.
#[derive(Clone)]
pub struct Port {
    pub process: Arc<Process>,
    pub branch: BranchId,
    /// The epoch of a primary. A replica has none.
    pub epoch: Option<u64>,
    pub streams: mpsc::Sender<DuplexStream>,
}

fn refused() -> SqlError {
    SqlError::new(SqlState::CONNECTION_FAILURE, "the connection was refused")
}

impl Port {
    /// Opens a connection from the process `client`.
    pub fn open(&self, client: &Arc<Process>) -> Result<Box<dyn Transport>> {
        Ok(Box::new(Socket::new(self.connect(client)?)))
    }

    /// Opens a connection for a task of the process `client`.
    pub fn connect(&self, client: &Arc<Process>) -> Result<DuplexStream> {
        let (client_end, towards_client) = tokio::io::duplex(BUFFER_BYTES);
        let (server_end, towards_server) = tokio::io::duplex(BUFFER_BYTES);
        self.streams.try_send(server_end).map_err(|_| refused())?;
        let client = client.clone();
        let server = self.process.clone();
        tokio::spawn(async move {
            let (from_client, to_client) = tokio::io::split(towards_client);
            let (from_server, to_server) = tokio::io::split(towards_server);
            let requests = carry(&client, from_client, &server, to_server);
            let answers = carry(&server, from_server, &client, to_client);
            tokio::select! {
                biased;
                () = client.ended() => {}
                () = server.ended() => {}
                _ = futures::future::join(requests, answers) => {}
            }
        });
        Ok(client_end)
    }
}

/// Carries one direction of a connection until it is closed.
async fn carry(
    sender: &Process,
    mut input: ReadHalf<DuplexStream>,
    receiver: &Process,
    mut output: WriteHalf<DuplexStream>,
) -> io::Result<()> {
    let sim = &sender.sim;
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = input.read(&mut buffer).await?;
        sim.note("sql bytes", &[sender.id, receiver.id, hash(0, &buffer[..length])]);
        sim.sleep(sim.random(|random| random.between(0, 2))).await;
        while !sim.with(|world| world.links.carry(sender.id, receiver.id)) {
            sim.sleep(RETRANSMIT_MS).await;
        }
        if length == 0 {
            return output.shutdown().await;
        }
        output.write_all(&buffer[..length]).await?;
    }
}

/// The client's end of a connection.
pub struct Socket {
    stream: DuplexStream,
    read_wait: std::cell::Cell<Duration>,
}

impl Socket {
    /// Wraps a stream for a thread, whose reads wait without a limit.
    pub fn new(stream: DuplexStream) -> Socket {
        Socket { stream, read_wait: Duration::MAX.into() }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = tokio::time::timeout(self.read_wait.get(), self.stream.read(buffer));
        block_on(read).map_err(|_| ErrorKind::WouldBlock)?
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let write = tokio::time::timeout(Duration::from_millis(RETRANSMIT_MS), self.stream.write(bytes));
        block_on(write).map_err(|_| ErrorKind::WouldBlock)?
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Transport for Socket {
    fn set_read_wait(&self, wait: Duration) -> io::Result<()> {
        self.read_wait.set(wait);
        Ok(())
    }
}

/// The network as one node sees it. The name of a host is the number of a node.
pub struct NodeNetwork {
    pub run: Arc<Run>,
    pub process: Arc<Process>,
}

impl Network for NodeNetwork {
    fn connect(
        &self,
        host: &ConnectionString,
        parameters: &[(&str, &str)],
        interrupt: &Arc<Interrupt>,
    ) -> Result<Client> {
        let id = host.get("host").and_then(|name| name.parse().ok()).expect("a host is the number of a node");
        let port = self.run.node(id).port().ok_or_else(refused)?;
        Client::over(port.open(&self.process)?, host, parameters, interrupt)
    }
}

/// The session of a simulated client.
pub struct Session {
    pub client: Client,
    pub port: Port,
}

impl Session {
    /// Logs in as the superuser. `parameters` are added to the startup packet.
    pub fn open(run: &Run, port: Port, parameters: &[(&str, &str)]) -> Result<Session> {
        let string = ConnectionString::parse("connect_timeout=1")?;
        let client = Client::over(port.open(&run.clients)?, &string, parameters, &Arc::default());
        Ok(Session { client: client.inspect_err(|error| check_error("a login", error))?, port })
    }

    /// Runs statements. It panics at an error that no fault or conflict explains.
    pub fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        let outcome = self.client.query(sql);
        let process = &self.port.process;
        let answer = outcome.as_ref().map(Vec::len).map_err(|error| (error.code(), error.message()));
        tracing::info!(now = process.sim.now(), node = process.id, sql, ?answer);
        outcome.inspect_err(|error| check_error(sql, error))
    }

    /// Runs statements, and returns their rows as `psql -At` prints them.
    pub fn text(&mut self, sql: &str) -> Result<String> {
        let line = |row: Row| row.0.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|");
        Ok(self.query(sql)?.into_iter().map(line).collect::<Vec<_>>().join("\n"))
    }
}

/// Returns a column that must be a number.
pub fn number(row: &Row, column: usize) -> i64 {
    row.parse(column).expect("the column is a number")
}

/// Whether an error is a serialization failure or a deadlock, after which the session goes on.
pub fn is_conflict(error: &SqlError) -> bool {
    matches!(error.code(), "40001" | "40P01")
}

/// Panics unless the manual tells applications to expect the error.
pub fn check_error(action: &str, error: &SqlError) {
    let is_of_fault = matches!(error.code(), "08006" | "08007" | "57P01" | "57P03");
    assert!(is_of_fault || is_conflict(error), "{action} has failed with {}: {error:?}", error.code());
}
