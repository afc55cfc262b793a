//! The sessions of one job on one server, and the wait until each of them has answered or is blocked.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, select_all, try_join_all};
use tokio::time::{Instant, timeout};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::schedule::{SESSION_NAMES, Schedule, Step, UNLOCK_ALL};
use crate::schema::DROP_TABLES;

/// The settings that leave PostgreSQL only plans which read rows in the order of an index.
pub(crate) const PLAN_SETTINGS: &str =
    "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_hashjoin = off; SET enable_mergejoin = off";

/// Settings that only save time. A plan that is turned off has a cost at which PostgreSQL would compile it.
const SPEED_SETTINGS: &str = "SET deadlock_timeout = '10ms'; SET jit = off";

/// The bounds of the pause between two questions about the waiting sessions. An answer ends a pause.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(64);

/// The time after which a cycle of waits counts as one that the server does not break.
const CYCLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time after which a statement that neither answers nor waits for a lock counts as hanging.
const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// A failure after which a server's sessions cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServerError {
    #[error("{0:?}")]
    Client(#[from] tokio_postgres::Error),
    #[error("a statement neither answers nor waits for another session")]
    Hang,
}

/// The state of a session's latest statement.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The rows, or else the count of the command tag, as the scripts of `tests/sql/interleavings` write them.
    Answer(String),
    /// The message includes the detail.
    Error {
        state: SqlState,
        message: String,
    },
    Waits,
}

impl Outcome {
    pub(crate) fn is_error(&self, expected: &SqlState) -> bool {
        matches!(self, Outcome::Error { state, .. } if state == expected)
    }

    /// The part that is compared, which leaves out the message of an error.
    pub(crate) fn text(&self) -> &str {
        match self {
            Outcome::Answer(answer) => answer,
            Outcome::Error { state, .. } => state.code(),
            Outcome::Waits => "waits",
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Outcome::Error { state, message } => write!(formatter, "{} ({message})", state.code()),
            _ => formatter.write_str(self.text()),
        }
    }
}

/// The outcomes after a step: of its own session, and of each session that waited before it.
pub(crate) type Outcomes = BTreeMap<usize, Outcome>;

/// For each waiting session, the sessions that it waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Waits(pub(crate) BTreeMap<usize, BTreeSet<usize>>);

impl Waits {
    /// Whether a session waits.
    pub(crate) fn contains(&self, session: usize) -> bool {
        self.0.contains_key(&session)
    }

    /// The sessions that wait for one, directly or through others.
    pub(crate) fn behind(&self, session: usize) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut pending = vec![session];
        while let Some(blocker) = pending.pop() {
            for (waiter, blockers) in &self.0 {
                if blockers.contains(&blocker) && found.insert(*waiter) {
                    pending.push(*waiter);
                }
            }
        }
        found
    }

    fn has_cycle(&self) -> bool {
        self.0.keys().any(|session| self.behind(*session).contains(session))
    }
}

struct Session {
    client: Arc<Client>,
    process: String,
    /// The statement that has not answered yet.
    running: Option<BoxFuture<'static, Result<Outcome, ServerError>>>,
    is_in_block: bool,
    /// Whether it has asked for an advisory lock that outlasts its transaction, since it last released all of them.
    may_hold_advisory_lock: bool,
}

/// One job's database on a server, with its connections.
pub(crate) struct Server {
    address: SocketAddr,
    database: String,
    /// The connection that creates the tables and queries the waiting sessions.
    monitor: Client,
    sessions: Vec<Session>,
    /// The statements that have created the present tables.
    definitions: String,
    waits: Waits,
    /// The time that the latest question about the waiting sessions took.
    question_time: Duration,
}

async fn connect(address: SocketAddr, database: &str) -> Result<Client, ServerError> {
    let mut config = Config::new();
    config.hostaddr(address.ip()).port(address.port()).user("postgres").dbname(database);
    let (client, connection) = config.connect(NoTls).await?;
    // If the connection fails, so does the client's next request.
    tokio::spawn(connection);
    Ok(client)
}

async fn execute(client: Arc<Client>, statement: String) -> Result<Outcome, ServerError> {
    let messages = match client.simple_query(&statement).await {
        Ok(messages) => messages,
        Err(error) => {
            let Some(reported) = error.as_db_error() else { return Err(error.into()) };
            // PostgreSQL sends an error before it releases the transaction's locks. Its next answer comes after that.
            client.batch_execute("").await?;
            let message = format!("{} {}", reported.message(), reported.detail().unwrap_or_default());
            return Ok(Outcome::Error { state: reported.code().clone(), message: message.trim().replace('\n', " ") });
        }
    };
    let mut rows = Vec::new();
    for message in messages {
        match message {
            SimpleQueryMessage::Row(row) => {
                let values: Vec<&str> = (0..row.len()).map(|column| row.get(column).unwrap_or("NULL")).collect();
                rows.push(values.join("|"));
            }
            SimpleQueryMessage::CommandComplete(count) if rows.is_empty() => rows.push(format!("#{count}")),
            _ => {}
        }
    }
    Ok(Outcome::Answer(rows.join("; ")))
}

/// The values of a query's only row.
async fn query_row(client: &Client, query: &str) -> Result<Vec<String>, ServerError> {
    let mut values = Vec::new();
    for message in client.simple_query(query).await? {
        if let SimpleQueryMessage::Row(row) = message {
            values.extend((0..row.len()).map(|column| row.get(column).unwrap_or_default().to_owned()));
        }
    }
    Ok(values)
}

impl Session {
    async fn open(address: SocketAddr, database: &str) -> Result<Session, ServerError> {
        let client = connect(address, database).await?;
        let query = format!("{PLAN_SETTINGS}; {SPEED_SETTINGS}; SELECT pg_backend_pid()");
        let process = query_row(&client, &query).await?.concat();
        Ok(Session {
            client: Arc::new(client),
            process,
            running: None,
            is_in_block: false,
            may_hold_advisory_lock: false,
        })
    }

    fn start(&mut self, step: &Step) {
        assert!(self.running.is_none(), "{step:?} belongs to a session that waits");
        self.running = Some(execute(self.client.clone(), step.statement.clone()).boxed());
        self.is_in_block = step.begins_block() || self.is_in_block && !step.ends_block();
        self.may_hold_advisory_lock =
            step.takes_session_lock() || self.may_hold_advisory_lock && step.statement != UNLOCK_ALL;
    }

    /// Waits for the running statement, and then releases all locks.
    async fn reset(&mut self) -> Result<(), ServerError> {
        if let Some(running) = self.running.take() {
            running.await?;
        }
        if std::mem::take(&mut self.is_in_block) {
            self.client.batch_execute("ROLLBACK").await?;
        }
        if std::mem::take(&mut self.may_hold_advisory_lock) {
            self.client.batch_execute(UNLOCK_ALL).await?;
        }
        Ok(())
    }
}

impl Server {
    /// Creates a database and connects to it. Jobs cannot share one, because advisory locks belong to a database.
    pub(crate) async fn open(address: SocketAddr, database: String) -> Result<Server, ServerError> {
        let administrator = connect(address, "postgres").await?;
        administrator.batch_execute(&format!("CREATE DATABASE {database} TEMPLATE template0")).await?;
        let monitor = connect(address, &database).await?;
        let sessions = try_join_all(SESSION_NAMES.map(|_| Session::open(address, &database))).await?;
        Ok(Server {
            address,
            database,
            monitor,
            sessions,
            definitions: String::new(),
            waits: Waits::default(),
            question_time: Duration::ZERO,
        })
    }

    /// Drops the database.
    pub(crate) async fn close(self) -> Result<(), ServerError> {
        drop(self.sessions);
        drop(self.monitor);
        let administrator = connect(self.address, "postgres").await?;
        Ok(administrator.batch_execute(&format!("DROP DATABASE {} WITH (FORCE)", self.database)).await?)
    }

    /// Ends all transactions, and gives the tables the definitions and the first rows of a schedule.
    pub(crate) async fn prepare(&mut self, schedule: &Schedule) -> Result<(), ServerError> {
        // The sessions end together, because one may wait for another.
        let resets = try_join_all(self.sessions.iter_mut().map(Session::reset));
        timeout(HANG_TIMEOUT, resets).await.map_err(|_| ServerError::Hang)??;
        self.waits = Waits::default();
        let definitions = format!("{}; {}", schedule.layout.create_tables(), schedule.definitions.join("; "));
        if self.definitions != definitions {
            self.monitor.batch_execute(&format!("{DROP_TABLES}; {definitions}")).await?;
            self.definitions = definitions;
        }
        let rows = schedule.rows.join("; ");
        Ok(self.monitor.batch_execute(&format!("DELETE FROM child; DELETE FROM parent; {rows}")).await?)
    }

    /// The waits after the latest step.
    pub(crate) fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Starts a statement, and returns when nothing more can happen without another step.
    pub(crate) async fn run(&mut self, step: &Step) -> Result<Outcomes, ServerError> {
        self.sessions[step.session].start(step);
        let mut outcomes = Outcomes::new();
        self.waits = self.settle(&mut outcomes).await?;
        outcomes.extend(self.waits.0.keys().map(|waiter| (*waiter, Outcome::Waits)));
        Ok(outcomes)
    }

    /// Collects answers until all remaining statements are blocked.
    async fn settle(&mut self, outcomes: &mut Outcomes) -> Result<Waits, ServerError> {
        let start = Instant::now();
        // Frequent questions would slow a busy server further.
        let mut pause = (self.question_time * 2).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        while start.elapsed() < HANG_TIMEOUT {
            if let Ok((session, outcome)) = timeout(pause, self.next_answer()).await {
                outcomes.insert(session, outcome?);
            } else {
                pause = LONGEST_PAUSE.min(pause * 2);
            }
            let Some(waits) = self.read_waits().await? else { continue };
            // The server is about to choose a victim, or to reorder a queue.
            if waits.has_cycle() && start.elapsed() < CYCLE_TIMEOUT {
                continue;
            }
            // The sessions are read one after another, and a later one may have woken an earlier one in between.
            if waits.0.len() < 2 || self.read_waits().await?.as_ref() == Some(&waits) {
                return Ok(waits);
            }
        }
        Err(ServerError::Hang)
    }

    /// The first of the running statements to answer, with its session.
    async fn next_answer(&mut self) -> (usize, Result<Outcome, ServerError>) {
        let sessions = self.sessions.iter_mut().enumerate();
        let running = sessions
            .filter_map(|(index, session)| Some(session.running.as_mut()?.map(move |outcome| (index, outcome))));
        let (index, outcome) = select_all(running).await.0;
        self.sessions[index].running = None;
        (index, outcome)
    }

    /// The waits of all running statements, or `None` if one of them is not blocked by a session of the schedule.
    async fn read_waits(&mut self) -> Result<Option<Waits>, ServerError> {
        let running: Vec<usize> =
            (0..self.sessions.len()).filter(|index| self.sessions[*index].running.is_some()).collect();
        let mut waits = Waits::default();
        if running.is_empty() {
            return Ok(Some(waits));
        }
        let calls: Vec<String> =
            running.iter().map(|index| format!("pg_blocking_pids({})", self.sessions[*index].process)).collect();
        let start = Instant::now();
        let arrays = query_row(&self.monitor, &format!("SELECT {}", calls.join(", "))).await?;
        self.question_time = start.elapsed();
        for (waiter, array) in running.into_iter().zip(arrays) {
            let processes = array.trim_matches(['{', '}']).split(',');
            let session_of = |process| self.sessions.iter().position(|session| session.process == process);
            let blockers: BTreeSet<usize> = processes.filter_map(session_of).collect();
            if blockers.is_empty() {
                return Ok(None);
            }
            waits.0.insert(waiter, blockers);
        }
        Ok(Some(waits))
    }

    /// The number of rows for which a session is first in the queue. PostgreSQL shows each as a granted tuple lock.
    pub(crate) async fn queued_rows(&self) -> Result<usize, ServerError> {
        let processes: Vec<&str> = self.sessions.iter().map(|session| session.process.as_str()).collect();
        let query = format!(
            "SELECT count(*) FROM pg_locks WHERE locktype = 'tuple' AND granted AND pid IN ({})",
            processes.join(", ")
        );
        Ok(query_row(&self.monitor, &query).await?.concat().parse().expect("a count is a number"))
    }

    /// The `locktype` in `pg_locks` of the lock that a session waits for. It is empty if the session does not wait.
    pub(crate) async fn awaited_lock_type(&self, session: usize) -> Result<String, ServerError> {
        let process = &self.sessions[session].process;
        let query = format!("SELECT locktype FROM pg_locks WHERE pid = {process} AND NOT granted");
        Ok(query_row(&self.monitor, &query).await?.concat())
    }
}
