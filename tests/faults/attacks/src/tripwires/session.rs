//! A session that collects the reports of tripwires.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use tokio::sync::watch;
use tokio_postgres::{AsyncMessage, Client, NoTls};

use super::script;
use crate::Error;
use crate::server::config;

/// The role that owns the schema.
pub(super) const OWNER: &str = "wired_owner";
/// The superuser.
pub(super) const SUPERUSER: &str = "postgres";
/// The database that has the schema.
pub(super) const DATABASE: &str = "wired";
/// The `application_name` of the generator's own sessions. It tells their lines in the server's log from those of background tasks.
pub(super) const APPLICATION: &str = "tripwires";
/// The data of every COPY FROM: the columns `id` and `a` of one row.
pub(super) const COPIED_ROW: &str = "7\t1\n";

/// The report that a wire has run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Trip {
    pub(super) wire: u32,
    pub(super) role: String,
    pub(super) application: String,
}

impl Trip {
    /// Reads the message of the function `trip`, also within a line of the log.
    pub(super) fn parse(message: &str) -> Option<Trip> {
        let mut words = message.split_once("tripwire ")?.1.split(' ');
        let wire = words.next()?.parse().ok()?;
        Some(Trip { wire, role: words.next()?.to_owned(), application: words.next()?.to_owned() })
    }
}

/// The effects of some statements.
pub(super) struct Outcome {
    /// The first error.
    pub(super) error: Option<String>,
    /// The wires that have run as a role other than their owner.
    pub(super) trips: BTreeSet<Trip>,
}

/// A connection, with the schema first in its search path.
pub(super) struct Session {
    pub(super) client: Client,
    trips: watch::Sender<BTreeSet<Trip>>,
}

impl Session {
    pub(super) async fn connect(address: SocketAddr, role: &str, database: &str) -> Result<Session, Error> {
        let mut config = config(address, role, database);
        config.application_name(APPLICATION).options("-c search_path=app,public -c client_min_messages=log");
        let (client, mut connection) = config.connect(NoTls).await?;
        let trips = watch::Sender::new(BTreeSet::new());
        let collected = trips.clone();
        // The connection yields a notice before it reads on, so the notices of a statement are collected before its answer arrives.
        tokio::spawn(async move {
            let mut messages = futures::stream::poll_fn(|context| connection.poll_message(context));
            while let Some(Ok(message)) = messages.next().await {
                if let AsyncMessage::Notice(notice) = message {
                    let trip = Trip::parse(notice.message()).filter(|trip| trip.role != OWNER);
                    collected.send_modify(|trips| trips.extend(trip));
                }
            }
        });
        Ok(Session { client, trips })
    }

    /// Runs the statements of a text, one after another. All must succeed.
    pub(super) async fn prepare(&self, text: &str) -> Result<(), Error> {
        match self.run_alone(text).await?.error {
            Some(error) => Err(Error::Preparation(format!("{text}: {error}"))),
            None => Ok(()),
        }
    }

    /// Runs the statements of a text in a transaction block, which the statement `end` ends.
    pub(super) async fn run_in_block(&self, text: &str, end: &str) -> Result<Outcome, Error> {
        self.run_alone(&format!("BEGIN; {text}; {end}")).await
    }

    /// Runs the statements of a text, also those after one that fails. Only the loss of the connection is an error.
    pub(super) async fn run_alone(&self, text: &str) -> Result<Outcome, Error> {
        let mut first_error = None;
        for statement in script::statements(text) {
            let Err(error) = self.execute(statement).await else { continue };
            let lost = || Error::Preparation(format!("{statement}: {error:?}"));
            let refusal = error.as_db_error().ok_or_else(lost)?;
            first_error.get_or_insert_with(|| format!("{} ({})", refusal.code().code(), refusal.message()));
        }
        Ok(Outcome { error: first_error, trips: self.trips.send_replace(BTreeSet::new()) })
    }

    async fn execute(&self, statement: &str) -> Result<(), tokio_postgres::Error> {
        if !statement.ends_with("FROM STDIN") {
            return self.client.batch_execute(statement).await;
        }
        let mut sink = std::pin::pin!(self.client.copy_in(statement).await?);
        sink.send(Bytes::from_static(COPIED_ROW.as_bytes())).await?;
        sink.finish().await.map(drop)
    }
}
