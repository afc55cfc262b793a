//! A minimal client of a session, for tests.

use std::path::Path;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::testing::MemoryStore;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, text};

use crate::{ConnectionRequest, Format, RowSink, Server, Session};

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

/// A server on an empty store in memory, with a clock that stands at zero.
pub fn server(temporary: &Path) -> Arc<Server> {
    let store = Arc::new(MemoryStore::default());
    let server = Server::open(store, temporary.to_owned(), Arc::new(|| 0)).expect("an empty store opens");
    Arc::new(server)
}

/// A session of the role `postgres` in the database `postgres`.
pub fn connect(server: &Arc<Server>) -> Session {
    let request =
        ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
    server.connect(request).expect("postgres may connect")
}
