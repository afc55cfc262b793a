//! The Postgres client behind the console's SQL editor.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::{ErrorPosition, SqlState};
use tokio_postgres::tls::NoTlsStream;
use tokio_postgres::{AsyncMessage, Client, Config, Connection, NoTls, SimpleQueryMessage};
use utoipa::ToSchema;

use super::Backend;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
const RUN_TIMEOUT: Duration = Duration::from_secs(300);
/// Limits of an answer. Rows and results beyond them are read and dropped, so that the statements complete.
const MAX_ROWS: usize = 1000;
const MAX_RESULTS: usize = 100;
const MAX_NOTICES: usize = 100;
const MAX_ANSWER_BYTES: usize = 4 << 20;
const MAX_NOTICE_BYTES: usize = 4096;
/// The connection ends after so many bytes from the server. This bounds the memory for a row, which is read whole.
const MAX_READ_BYTES: u64 = 64 << 20;

/// SQL, and the role that runs it.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SqlRequest {
    /// The role.
    pub user: String,
    /// The role's password. It is optional only in `alluvium dev` without tokens.
    pub password: Option<String>,
    /// The database; postgres by default.
    pub database: Option<String>,
    /// One or more statements. A transaction that they leave open is rolled back.
    pub sql: String,
    /// Return the plan of one statement instead of its rows.
    pub explain: Option<Explain>,
}

/// `PLAN` only plans a statement. `ANALYZE` runs it, in a transaction that is rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[allow(missing_docs)]
pub enum Explain {
    Plan,
    Analyze,
}

/// The result of one statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SqlResult {
    /// The column names.
    pub columns: Vec<String>,
    /// The first rows, as text: at most 1,000 per statement, and 4 MiB in total.
    pub rows: Vec<Vec<Option<String>>>,
    /// The number of rows that it returned or changed.
    pub row_count: u64,
}

/// An error from the database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SqlFailure {
    /// The SQLSTATE.
    pub sqlstate: String,
    /// The message.
    pub message: String,
    /// The detail and hint.
    pub details: Vec<String>,
    /// The character of `sql` that it refers to, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<u32>,
}

/// The result of a SQL request. Database errors, including a failed login, are reported here and not as HTTP errors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SqlAnswer {
    /// A result for each statement that completed, up to 100.
    pub results: Vec<SqlResult>,
    /// The plan, as `EXPLAIN (FORMAT JSON)` gives it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub plan: Option<Value>,
    /// Notices and warnings, up to 100.
    pub notices: Vec<String>,
    /// The error that ended the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<SqlFailure>,
    /// The execution time, excluding the login.
    pub duration_ms: f64,
}

/// The compute that runs a request, and the client that it runs for.
pub struct SqlTarget {
    /// The `host:port` of the compute's Postgres port.
    pub address: String,
    /// The fingerprint of the certificate that the compute has published; none if it offers no TLS.
    pub certificate: Option<String>,
    /// The branch to which the port at `address` belongs.
    pub port_branch: String,
    /// The requested branch. If it differs from `port_branch`, the primary of `main` hosts it.
    pub branch: String,
    /// The address of the API's caller.
    pub client: SocketAddr,
    /// The caller is on this machine and has shown no token, so it has the rights of any other client on loopback.
    pub is_local: bool,
}

/// A connection with or without TLS.
pub trait SqlStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> SqlStream for S {}

fn failure(sqlstate: &str, message: String) -> SqlFailure {
    SqlFailure { sqlstate: sqlstate.to_owned(), message, ..SqlFailure::default() }
}

/// Converts a client error to the API's format. `prefix` is the number of characters that were put before the request's
/// text.
fn failure_of(error: &tokio_postgres::Error, prefix: usize) -> SqlFailure {
    let Some(told) = error.as_db_error() else {
        let limit = MAX_READ_BYTES >> 20;
        let details = vec![format!(
            "COPY to or from the client, and results above {limit} MiB, also close the connection. A commit may or may not have happened."
        )];
        return SqlFailure {
            details,
            ..failure("08006", format!("the connection to the database was closed: {error}"))
        };
    };
    SqlFailure {
        sqlstate: told.code().code().to_owned(),
        message: told.message().to_owned(),
        details: [told.detail(), told.hint(), told.where_()].into_iter().flatten().map(str::to_owned).collect(),
        position: match told.position() {
            Some(ErrorPosition::Original(position)) => {
                position.checked_sub(prefix as u32).filter(|position| *position > 0)
            }
            _ => None,
        },
    }
}

/// Runs a request in a session of its own. Dropping the future closes the connection, which cancels the statement.
pub(super) async fn run(backend: &dyn Backend, target: &SqlTarget, request: &SqlRequest) -> SqlAnswer {
    let mut answer = SqlAnswer::default();
    let limits = Limits { max_rows: MAX_ROWS, max_bytes: MAX_ANSWER_BYTES };
    answer.failure = session(backend, target, request, limits, &mut answer).await.err();
    answer
}

/// Runs a request in its own session, and returns all rows. Fails with 54000 if they take more than `max_bytes` of
/// memory.
pub(super) async fn read_all(
    backend: &dyn Backend,
    target: &SqlTarget,
    request: &SqlRequest,
    max_bytes: usize,
) -> Result<Vec<SqlResult>, SqlFailure> {
    let mut answer = SqlAnswer::default();
    session(backend, target, request, Limits { max_rows: usize::MAX, max_bytes }, &mut answer).await?;
    require_whole(answer.results, max_bytes)
}

fn require_whole(results: Vec<SqlResult>, max_bytes: usize) -> Result<Vec<SqlResult>, SqlFailure> {
    if results.iter().all(|result| result.rows.len() as u64 == result.row_count) {
        return Ok(results);
    }
    Err(failure(SqlState::PROGRAM_LIMIT_EXCEEDED.code(), format!("the result exceeds {} MiB", max_bytes >> 20)))
}

/// The limits of the results that an answer keeps.
#[derive(Clone, Copy)]
struct Limits {
    /// The number of rows of each result.
    max_rows: usize,
    /// The size of all results together.
    max_bytes: usize,
}

/// SQL whose results are not needed.
pub(super) struct Step<'a> {
    pub(super) sql: &'a str,
    /// The words that complete the sentence "The error occurred while …".
    pub(super) purpose: &'a str,
}

/// Runs steps in one session with the login of `request`, without a time limit, until one of them fails.
pub(super) async fn run_steps(
    backend: &dyn Backend,
    target: &SqlTarget,
    request: &SqlRequest,
    steps: &[Step<'_>],
) -> Result<(), SqlFailure> {
    let (client, mut connection) = log_in(backend, target, request).await?;
    let running = async move {
        for Step { sql, purpose } in steps {
            if let Err(error) = client.batch_execute(sql).await {
                let mut failure = failure_of(&error, 0);
                let line_of =
                    |position: u32| 1 + sql.chars().take(position as usize - 1).filter(|one| *one == '\n').count();
                let place = failure.position.map(|position| format!(", at line {}", line_of(position)));
                failure.details.push(format!("The error occurred while {purpose}{}.", place.unwrap_or_default()));
                return Err(failure);
            }
        }
        Ok(())
    };
    // Notices may quote values, so they are dropped. A broken connection fails the running step.
    let receiving = async move {
        while let Some(Ok(_)) = std::future::poll_fn(|context| connection.poll_message(context)).await {}
    };
    tokio::join!(running, receiving).0
}

/// The start-up option that selects a branch. Unlike a user name with a branch, it also works with MD5 passwords and with computes of
/// version 0.4.0. Without its escapes, a name with a blank or a backslash would select another branch.
fn branch_option(branch: &str) -> String {
    let escaped = |one: char| (one == '\\' || one.is_whitespace()).then_some('\\').into_iter().chain([one]);
    "-c alluvium.branch=".chars().chain(branch.chars().flat_map(escaped)).collect()
}

async fn log_in(
    backend: &dyn Backend,
    target: &SqlTarget,
    request: &SqlRequest,
) -> Result<(Client, Connection<Box<dyn SqlStream>, NoTlsStream>), SqlFailure> {
    let mut config = Config::new();
    config.user(&request.user).dbname(request.database.as_deref().unwrap_or("postgres"));
    // The backend has negotiated TLS already.
    config.application_name("Alluvium console").ssl_mode(SslMode::Disable);
    if let Some(password) = &request.password {
        config.password(password);
    }
    // The option is also sent for the port's own branch, so that a user name cannot select another one.
    // The other setting cancels even a write when the request is dropped or has timed out.
    config.options(format!("{} -c client_connection_check_interval=250", branch_option(&target.branch)));
    let login = async {
        let stream = backend.connect(target, MAX_READ_BYTES).await;
        let stream =
            stream.map_err(|error| failure("08001", format!("cannot connect to {}: {error}", target.address)))?;
        config.connect_raw(stream, NoTls).await.map_err(|error| match error.as_db_error() {
            Some(_) => failure_of(&error, 0),
            None if request.password.is_none() && !error.is_closed() => {
                failure("28P01", format!("role \"{}\" requires a password", request.user))
            }
            None => failure("08001", format!("cannot log in: {error}")),
        })
    };
    let late = |_| failure("08001", "the database does not answer".to_owned());
    timeout(LOGIN_TIMEOUT, login).await.map_err(late)?
}

async fn session(
    backend: &dyn Backend,
    target: &SqlTarget,
    request: &SqlRequest,
    limits: Limits,
    answer: &mut SqlAnswer,
) -> Result<(), SqlFailure> {
    let (client, mut connection) = log_in(backend, target, request).await?;
    let notices = Mutex::new(Vec::new());
    let fatal = Mutex::new(None);
    let begun = Instant::now();
    let receiving = async {
        // Dropped at the end of this block, which fails the statements that wait.
        let mut messages = pin!(futures::stream::poll_fn(move |context| connection.poll_message(context)));
        while let Some(message) = messages.next().await {
            match message {
                Ok(AsyncMessage::Notice(notice)) => {
                    let mut notices = notices.lock();
                    let text = notice.message();
                    if notices.len() < MAX_NOTICES {
                        notices.push(format!(
                            "{}: {}",
                            notice.severity(),
                            &text[..text.floor_char_boundary(MAX_NOTICE_BYTES)]
                        ));
                    }
                }
                Ok(_) => {}
                Err(error) => {
                    *fatal.lock() = Some(error);
                    break;
                }
            }
        }
    };
    let running = async {
        let outcome = timeout(RUN_TIMEOUT, statements(&client, request, limits, answer)).await;
        answer.duration_ms = begun.elapsed().as_micros() as f64 / 1e3;
        let late = |_| failure("57014", format!("the request was cancelled after {} s", RUN_TIMEOUT.as_secs()));
        outcome.map_err(late)??;
        if request.explain.is_none() && leaves_transaction_open(&client, &notices).await {
            notices.lock().push("WARNING: the transaction was not committed, and has been rolled back".to_owned());
        }
        Ok::<(), SqlFailure>(())
    };
    let receiving = async {
        receiving.await;
        std::future::pending().await
    };
    let outcome = tokio::select! {
        outcome = running => outcome,
        outcome = receiving => outcome,
    };
    answer.notices = notices.into_inner();
    // An error that ends the session while no statement waits comes to the connection, not to the client.
    let fatal = fatal.into_inner().filter(|error| error.as_db_error().is_some());
    outcome.map_err(|found| fatal.map_or(found, |error| failure_of(&error, 0)))
}

/// Rolls back, and returns whether a transaction was open. Outside a transaction, ROLLBACK gives a warning, which is
/// kept out of the request's notices.
async fn leaves_transaction_open(client: &Client, notices: &Mutex<Vec<String>>) -> bool {
    let own = std::mem::take(&mut *notices.lock());
    let ended = timeout(LOGIN_TIMEOUT, client.batch_execute("SET client_min_messages = warning")).await;
    let ended = matches!(ended, Ok(Ok(())))
        && matches!(timeout(LOGIN_TIMEOUT, client.batch_execute("ROLLBACK")).await, Ok(Ok(())));
    let warnings = std::mem::replace(&mut *notices.lock(), own);
    ended && warnings.is_empty()
}

async fn statements(
    client: &Client,
    request: &SqlRequest,
    limits: Limits,
    answer: &mut SqlAnswer,
) -> Result<(), SqlFailure> {
    let Some(explain) = request.explain else {
        return read_results(client, &request.sql, limits, &mut answer.results)
            .await
            .map_err(|error| failure_of(&error, 0));
    };
    let prefix = if explain == Explain::Analyze { "EXPLAIN (ANALYZE, FORMAT JSON) " } else { "EXPLAIN (FORMAT JSON) " };
    let text = format!("{prefix}{}", request.sql);
    let mut results = Vec::new();
    let explained = async {
        // Parse refuses a second statement, which a simple query would run. The transaction ends with the connection.
        client.prepare(&text).await?;
        client.batch_execute("BEGIN").await?;
        read_results(client, &text, limits, &mut results).await
    };
    explained.await.map_err(|error| failure_of(&error, prefix.len()))?;
    let plan = results.first().and_then(|result| serde_json::from_str(result.rows.first()?.first()?.as_ref()?).ok());
    let too_large = || failure(SqlState::PROGRAM_LIMIT_EXCEEDED.code(), "the query plan is too large".to_owned());
    answer.plan = Some(plan.ok_or_else(too_large)?);
    Ok(())
}

async fn read_results(
    client: &Client,
    text: &str,
    limits: Limits,
    results: &mut Vec<SqlResult>,
) -> Result<(), tokio_postgres::Error> {
    let Limits { max_rows, max_bytes } = limits;
    let mut messages = pin!(client.simple_query_raw(text).await?);
    let mut result = SqlResult::default();
    let mut bytes = 0;
    while let Some(message) = messages.try_next().await? {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                result.columns = columns.iter().map(|column| column.name().to_owned()).collect();
            }
            SimpleQueryMessage::Row(row) => {
                result.row_count += 1;
                if result.rows.len() < max_rows && bytes <= max_bytes {
                    let values = (0..row.len()).map(|at| row.try_get(at)).collect::<Result<Vec<_>, _>>()?;
                    bytes += values.iter().map(|value| size_of::<String>() + value.map_or(0, str::len)).sum::<usize>();
                    if bytes <= max_bytes {
                        result.rows.push(values.into_iter().map(|value| value.map(str::to_owned)).collect());
                    }
                }
            }
            SimpleQueryMessage::CommandComplete(count) => {
                let complete = std::mem::take(&mut result);
                if results.len() < MAX_RESULTS {
                    // The tags of SHOW and EXPLAIN have no count.
                    results.push(SqlResult { row_count: count.max(complete.row_count), ..complete });
                }
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_with_dropped_rows_is_not_whole() {
        let result = |row_count| vec![SqlResult { rows: vec![vec![None]], row_count, ..SqlResult::default() }];
        assert_eq!(require_whole(result(1), 0), Ok(result(1)));
        assert_eq!(require_whole(result(2), 0).map_err(|failure| failure.sqlstate), Err("54000".to_owned()));
    }
}
