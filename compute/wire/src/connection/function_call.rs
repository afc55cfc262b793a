//! The FunctionCall message. Like a Query message, it ends an implicit transaction and is answered with ReadyForQuery.

use alluvium_session::SchedulingClass;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, End};
use crate::backend;
use crate::frontend::FunctionCall;
use crate::rows::Rows;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    pub(super) async fn call_function(&mut self, call: FunctionCall<'_>) -> Result<(), End> {
        // The session may wait before it knows the function's name.
        self.begin_activity("");
        let timer = self.statement_timer();
        let called = self
            .run_with_notices(SchedulingClass::Normal, |session, output| {
                let start = output.len();
                match session.call_function(
                    call.oid,
                    &call.formats,
                    &call.arguments,
                    call.result_format,
                    &mut Rows::new(output),
                ) {
                    Ok(()) => backend::row_to_function_result(output, start),
                    Err(error) => {
                        output.truncate(start);
                        Err(error)
                    }
                }
            })
            .await;
        let done = match called {
            Ok(()) => self.end_group(None, true).await,
            failed => failed,
        };
        drop(timer);
        self.after_statement(done.map(|()| true)).await
    }
}
