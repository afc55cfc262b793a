//! A minimal client of a session, for tests.

use std::path::Path;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::Store;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, text};

use crate::client::Session;
use crate::client::connect::ConnectionRequest;
use crate::client::portal::{Fetched, RowSink};
use crate::context::server::Server;
use crate::format::Format;

/// Rows as text, columns joined by `|`.
#[derive(Default)]
pub struct Lines(pub Vec<String>);

impl RowSink for Lines {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        let values = row.iter().zip(columns).map(|(value, column)| match value {
            Datum::Null => Ok("NULL".to_owned()),
            value => text::to_string(value, column.data_type, eval),
        });
        self.0.push(values.collect::<Result<Vec<_>>>()?.join("|"));
        Ok(true)
    }
}

/// A server on a store, with a clock that stands at zero.
pub fn server(store: Arc<dyn Store>, temporary: &Path) -> Arc<Server> {
    Arc::new(open(store, temporary, Arc::new(|| 0)))
}

/// A server on a store, to which the caller can add services.
pub fn open(store: Arc<dyn Store>, temporary: &Path, clock: Arc<dyn Fn() -> i64 + Send + Sync>) -> Server {
    Server::open(store, temporary.to_owned(), clock).expect("the store opens")
}

/// A session of the role `postgres` in the database `postgres`.
pub fn connect(server: &Arc<Server>) -> Session {
    let request =
        ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
    server.connect(request).expect("postgres may connect")
}

/// A session of a role in the database `postgres`, from a client on the loopback interface.
pub fn connect_as(server: &Arc<Server>, user: &str) -> Session {
    let request = ConnectionRequest {
        user: user.to_owned(),
        database: "postgres".to_owned(),
        client: "127.0.0.1:1".to_owned(),
        server: "127.0.0.1:5432".to_owned(),
        ..ConnectionRequest::default()
    };
    server.connect(request).expect("the role may connect")
}

/// Runs a Query message: its rows, then its last tag; or the SQLSTATE of its error.
pub fn query(session: &mut Session, text: &str) -> String {
    rows_and_tag(session, text)
        .map_or_else(|error| error.code().to_owned(), |(rows, tag)| [rows, vec![tag]].concat().join(" "))
}

/// Runs a Query message, and returns its rows and its last command tag.
pub fn rows_and_tag(session: &mut Session, text: &str) -> Result<(Vec<String>, String)> {
    let run = |session: &mut Session| -> Result<_> {
        let mut lines = Lines::default();
        let mut last = String::new();
        if session.run_repeated(text)?.is_some() {
            match session.fetch_simple(&mut lines)? {
                Fetched::Complete(tag) => last = tag,
                _ => panic!("{text} did not complete"),
            }
            session.end_statement_group()?;
            return Ok((lines.0, last));
        }
        for statement in session.parse_script(text)? {
            session.run_statement(statement)?;
            match session.fetch_simple(&mut lines)? {
                Fetched::Complete(tag) => last = tag,
                _ => panic!("{text} did not complete"),
            }
        }
        session.end_statement_group()?;
        Ok((lines.0, last))
    };
    run(session).inspect_err(|_| session.statement_failed())
}
