//! The FunctionCall message, by which libpq and pgjdbc use large objects. It runs as a query, so it has that query's checks.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::system::DirectCall;

use super::Session;
use super::portal::{Fetched, RowSink};
use super::statement_log::Request;
use crate::features::portals::INTERNAL_NAME as NAME;
use crate::format::Format;

impl Session {
    /// Calls a function with values from the wire, and gives `sink` one row of one column. It may block.
    /// On an error the caller must call [`Session::statement_failed`].
    pub fn call_function(
        &mut self,
        oid: u32,
        formats: &[Format],
        arguments: &[Option<&[u8]>],
        result: Format,
        sink: &mut dyn RowSink,
    ) -> Result<()> {
        self.check_not_failed()?;
        self.context.catch_up()?;
        let call = DirectCall::new(&*self.context.catalog()?, oid)?;
        let given = arguments.len();
        let wanted = call.parameters.len();
        if given != wanted {
            let message = format!("function call message contains {given} arguments but function requires {wanted}");
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        self.context.begin_activity(&call.text);
        self.begin_request(Request::Query(&call.text));
        self.prepare(NAME, &call.text, &call.parameters)?;
        let bound = self.bind(NAME, NAME, formats, arguments, &[result]);
        self.close_statement(NAME);
        let mut limit = u64::MAX;
        let done = bound.and_then(|()| {
            while let Fetched::Paused = self.fetch(NAME, &mut limit, sink)? {}
            Ok(())
        });
        self.close_portal(NAME);
        done
    }
}
