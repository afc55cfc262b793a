//! `POST /sql`: one query, or a batch of queries, as one transaction of a new session.
//!
//! ```text
//! one query:  login → Parse, Bind, Describe, Execute, Flush → rows → Sync, which commits
//! a batch:    login → BEGIN → (Parse, Bind, Describe, Execute, Flush → rows → Sync) for each query → COMMIT
//! ```
//!
//! After any failure the session is closed without the last step, which rolls its transaction back.
//!
//! A gateway repeats a lost request only if its client has seen nothing of it. Here the rows arrive before the commit, so the gateway
//! answers 40001 to the Sync. The HTTP client has still seen nothing, and a single query is therefore repeated in this file. That is
//! harmless: after an effect that must not be repeated, a primary's session ends with another error. A lost batch gets the 40001, like
//! any transaction block.

mod answer;
mod headers;
pub(crate) mod login;
pub(crate) mod queries;
mod session;

use alluvium_base::error::{SqlError, SqlState};
use http::{HeaderMap, StatusCode};

use self::answer::Answer;
use self::headers::Options;
use self::queries::{Queries, Query};
use self::session::{Session, Status};
use crate::body::RequestBody;
use crate::connection::Connection;
use crate::failure::{Failure, Reply, json_reply};
use crate::memory::{Memory, process};

/// The memory that decoding takes, as a multiple of the body's size: an unescaped text, its copy in the list of parameters, and the
/// message that holds this list.
const DECODING_FACTOR: usize = 3;

/// Answers a request. If the future is dropped, the running statement is cancelled.
pub(crate) async fn respond(
    connection: &Connection<'_>,
    headers: &HeaderMap,
    body: &mut RequestBody,
) -> Result<Reply, Failure> {
    let options = Options::read(headers)?;
    let login = login::login_messages(options.connection_string)?;
    let host = login::host(options.connection_string)?;
    let memory = connection.memory();
    let mut session = Session::new(connection.connect(host.as_deref()).await?, memory.clone());
    let mut answer = Answer::new(memory.clone());
    let work = async {
        session.log_in(login).await?;
        connection.note_login();
        match decode(body.read(&memory).await?, &memory)? {
            Queries::Single(query) => run_single(&mut session, query, &mut answer).await,
            Queries::Batch(queries) => match run_batch(&mut session, &options.begin, queries, &mut answer).await {
                Err(failure) if failure.is_loss() && session.has_committed() => Err(partly_committed().into()),
                outcome => outcome,
            },
        }
    };
    let outcome = work.await;
    session.close().await;
    outcome.map(|()| json_reply(StatusCode::OK, answer.into_bytes()))
}

/// The error for a batch that is lost after a COMMIT AND CHAIN. After 40001, the application would send the committed part again.
fn partly_committed() -> SqlError {
    let message = "the compute node was lost, and the batch has committed in part";
    SqlError::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message)
}

fn decode(body: Vec<u8>, memory: &Memory) -> Result<Queries, SqlError> {
    // The messages take the place of the body.
    process(body.len(), || memory.allocate(DECODING_FACTOR * body.len(), 0, || Queries::decode(&body)))?
}

async fn run_single(session: &mut Session, query: Query, answer: &mut Answer) -> Result<(), Failure> {
    session.execute(query.clone(), answer).await?;
    let status = match session.sync().await {
        // A replica has nothing to commit, so the rows are the whole answer. It would not have recorded an effect such as an export.
        Err(failure) if failure.is_loss() && session.is_on_replica() => session.ready().await?,
        // This happens only once, because the query may be the cause of the loss.
        Err(failure) if failure.is_loss() => {
            session.ready().await?;
            metrics::counter!("alluvium_http_repeated_queries_total").increment(1);
            answer.clear();
            session.execute(query, answer).await?;
            session.sync().await?
        }
        outcome => outcome?,
    };
    match status {
        Status::Idle => Ok(()),
        // The query was BEGIN. A success would let the caller believe that its next requests are atomic.
        Status::InBlock => {
            let error = SqlError::unsupported("a transaction that spans several HTTP requests");
            Err(error.with_hint("Send the statements as one batch, or connect by WebSocket.").into())
        }
    }
}

async fn run_batch(
    session: &mut Session,
    begin: &str,
    queries: Vec<Query>,
    answer: &mut Answer,
) -> Result<(), Failure> {
    let mut status = session.command(begin).await?;
    answer.begin_batch()?;
    for (earlier, query) in queries.into_iter().enumerate() {
        // The previous query was COMMIT or ROLLBACK. Each further query would commit by itself.
        if status == Status::Idle {
            let message = format!("query {earlier} of the batch has ended its transaction");
            let error = SqlError::new(SqlState::INVALID_TRANSACTION_TERMINATION, message);
            return Err(error.with_detail("That query has taken effect. The queries after it were not run.").into());
        }
        session.execute(query, answer).await?;
        status = session.sync().await?;
    }
    answer.end_batch()?;
    if status == Status::InBlock {
        session.command("COMMIT").await?;
    }
    Ok(())
}
