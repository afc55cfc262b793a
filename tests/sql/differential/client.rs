//! Runs steps on one server, and detects statements that wait for a lock.

use std::collections::HashMap;
use std::error::Error;
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use futures::TryStreamExt;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_postgres::types::{Format, FromSql, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, SimpleQueryMessage, Statement};

use super::step::{CONNECTIONS, Outcome, Step, Way};
use crate::harness::{config, connect};

/// A statement that neither ends nor waits for a lock within this time counts as hung.
const PATIENCE: Duration = Duration::from_secs(300);
/// Longest pause between two checks of whether a statement waits for a lock.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// The connections that a run uses, to one server.
pub struct Connections {
    connections: Vec<Arc<Connection>>,
    /// For each connection, the statement whose outcome has not been collected.
    running: Vec<Option<JoinHandle<Outcome>>>,
    /// For each connection, the outcome of a [`Way::Start`] that did not wait.
    finished: Vec<Option<Outcome>>,
    /// Asks which connections wait for locks.
    monitor: Client,
    /// Number of [`Way::Start`] steps that waited.
    pub waits: u64,
}

struct Connection {
    client: Client,
    process: i32,
    /// Statements that stay prepared, by text.
    prepared: Mutex<HashMap<String, Statement>>,
}

/// A parameter sent as text, whatever its type.
#[derive(Debug)]
struct TextParameter(Option<String>);

impl ToSql for TextParameter {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        match &self.0 {
            Some(text) => {
                out.extend_from_slice(text.as_bytes());
                Ok(IsNull::No)
            }
            None => Ok(IsNull::Yes),
        }
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

/// The bytes of a value in binary format.
struct Bytes<'a>(&'a [u8]);

impl<'a> FromSql<'a> for Bytes<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Bytes(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

impl Connections {
    /// Connects anew, and removes the objects of earlier runs.
    pub async fn open(address: SocketAddr) -> Connections {
        let monitor = connect(&config(address)).await;
        monitor.batch_execute(&reset()).await.expect("the servers can be emptied");
        let mut connections = Vec::new();
        for role in CONNECTIONS {
            // A reduced run may lack its SET, and must still make no table that outlives the reset.
            let client = connect(config(address).user(*role).options("-c search_path=s0")).await;
            let process = client.query_one("SELECT pg_backend_pid()", &[]).await.expect("a process id").get(0);
            connections.push(Arc::new(Connection { client, process, prepared: Mutex::default() }));
        }
        let running = CONNECTIONS.iter().map(|_| None).collect();
        Connections { connections, running, finished: vec![None; CONNECTIONS.len()], monitor, waits: 0 }
    }

    /// Runs one step.
    pub async fn run(&mut self, step: &Step) -> Outcome {
        let position = step.connection;
        let earlier = self.settle(position, LONGEST_PAUSE).await;
        if step.way == Way::Finish || self.running[position].is_some() {
            return earlier;
        }
        let connection = self.connections[position].clone();
        let sent = step.clone();
        self.running[position] = Some(tokio::spawn(async move { connection.run(&sent).await }));
        if step.way != Way::Start {
            return self.settle(position, LONGEST_PAUSE).await;
        }
        match self.settle(position, Duration::from_millis(4)).await {
            Outcome::Blocked => self.waits += 1,
            outcome => self.finished[position] = Some(outcome),
        }
        Outcome::EMPTY
    }

    /// Ends all transactions, so that none of them meets the next run.
    pub async fn close(self) {
        let ends = self.connections.iter().map(|connection| connection.client.batch_execute("ROLLBACK"));
        // A lost or hung connection has been reported as the outcome of its step.
        let _ = tokio::time::timeout(PATIENCE, futures::future::join_all(ends)).await;
    }

    /// Waits until the statement of a connection has ended or waits for another connection of the run.
    async fn settle(&mut self, position: usize, mut pause: Duration) -> Outcome {
        let begun = Instant::now();
        while let Some(running) = &mut self.running[position] {
            if let Ok(outcome) = tokio::time::timeout(pause, running).await {
                self.running[position] = None;
                return outcome.expect("the client does not panic");
            }
            let process = self.connections[position].process;
            let blockers: Vec<i32> = match self.monitor.query_one("SELECT pg_blocking_pids($1)", &[&process]).await {
                Ok(row) => row.get(0),
                Err(error) => return Outcome::Lost(format!("{error:?}")),
            };
            if self.connections.iter().any(|other| blockers.contains(&other.process)) {
                return Outcome::Blocked;
            }
            if begun.elapsed() > PATIENCE {
                return Outcome::Lost(format!("still running after {PATIENCE:?}"));
            }
            pause = LONGEST_PAUSE.min(pause * 2);
        }
        self.finished[position].take().unwrap_or(Outcome::EMPTY)
    }
}

impl Connection {
    async fn run(&self, step: &Step) -> Outcome {
        let outcome = if step.way == Way::Extended { self.extended(step).await } else { self.simple(step).await };
        let mut outcome = outcome.unwrap_or_else(|error| match error.as_db_error() {
            Some(error) => {
                Outcome::Failed { state: error.code().code().to_owned(), message: error.message().to_owned() }
            }
            None => Outcome::Lost(error.to_string()),
        });
        if let Outcome::Done { rows, .. } = &mut outcome
            && !step.is_ordered
        {
            rows.sort_unstable();
        }
        outcome
    }

    async fn simple(&self, step: &Step) -> Result<Outcome, tokio_postgres::Error> {
        let mut columns = Vec::new();
        let mut count = 0;
        let mut rows = Vec::new();
        for message in self.client.simple_query(&step.text).await? {
            match message {
                SimpleQueryMessage::RowDescription(described) => {
                    columns.extend(described.iter().map(|column| column.name().to_owned()));
                }
                SimpleQueryMessage::Row(row) => {
                    let values: Vec<_> = (0..row.len()).map(|column| row.get(column).unwrap_or("NULL")).collect();
                    rows.push(values.join("|"));
                }
                SimpleQueryMessage::CommandComplete(affected) => count += affected,
                _ => {}
            }
        }
        Ok(Outcome::Done { columns: columns.join(", "), count, rows })
    }

    async fn extended(&self, step: &Step) -> Result<Outcome, tokio_postgres::Error> {
        let client = &self.client;
        let known = self.prepared.lock().get(&step.text).cloned();
        let statement = match known {
            Some(statement) => statement,
            None => {
                let types: Vec<_> =
                    step.types.iter().map(|oid| Type::from_oid(*oid).unwrap_or(Type::UNKNOWN)).collect();
                let statement = client.prepare_typed(&step.text, &types).await?;
                self.prepared.lock().insert(step.text.clone(), statement.clone());
                statement
            }
        };
        let columns = statement.columns().iter();
        let columns: Vec<_> = columns.map(|column| format!("{} {}", column.name(), column.type_().oid())).collect();
        let types: Vec<_> = statement.params().iter().map(|data_type| data_type.oid().to_string()).collect();
        let parameters = step.parameters.iter().cloned().map(TextParameter).collect::<Vec<_>>();
        let rows = client.query_raw(&statement, parameters).await?;
        let mut rows = std::pin::pin!(rows);
        let mut lines = Vec::new();
        while let Some(row) = rows.try_next().await? {
            let mut line = String::new();
            for column in 0..row.len() {
                match row.get::<_, Option<Bytes<'_>>>(column) {
                    Some(Bytes(bytes)) => bytes.iter().for_each(|byte| _ = write!(line, "{byte:02x}")),
                    None => line.push_str("NULL"),
                }
                line.push('|');
            }
            lines.push(line);
        }
        let columns = format!("{}; parameters {}", columns.join(", "), types.join(", "));
        Ok(Outcome::Done { columns, count: rows.rows_affected().unwrap_or(0), rows: lines })
    }
}

/// Empties a server, and makes the roles and schemas that runs use.
pub fn reset() -> String {
    let mut script =
        "SET client_min_messages = error; DROP SCHEMA IF EXISTS s0 CASCADE; DROP SCHEMA IF EXISTS s1 CASCADE;
        CREATE SCHEMA s0; CREATE SCHEMA s1;"
            .to_owned();
    for role in CONNECTIONS.iter().filter(|role| **role != "postgres") {
        write!(script, "DROP ROLE IF EXISTS {role}; CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA s0, s1 TO {role};")
            .expect("writing to a String cannot fail");
    }
    script
}
