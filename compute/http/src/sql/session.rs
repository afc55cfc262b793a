//! [`Session`]: the client's side of PostgreSQL's protocol, for one request.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_protocol::web::WebConnection;
use bytes::{Buf, Bytes, BytesMut};
use postgres_protocol::message::backend::{Header, Message};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::answer::{self, Answer};
use super::queries::Query;
use crate::failure::{Failure, violation};
use crate::limits;
use crate::memory::{Memory, process};

/// The longest time for which a response waits for the end of its session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const SYNC: &[u8] = b"S\0\0\0\x04";
const TERMINATE: &[u8] = b"X\0\0\0\x04";

/// The state of a session's transaction after a successful statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// No transaction is open.
    Idle,
    /// A transaction block is open.
    InBlock,
}

/// A session of the SQL server. After any error but a loss at [`Session::sync`], it can only be closed.
pub struct Session {
    connection: WebConnection,
    input: BytesMut,
    /// The messages that have not been written yet.
    output: Bytes,
    memory: Memory,
    /// The largest size for which `input` has been counted in `memory`.
    input_bytes: usize,
    is_logged_in: bool,
    /// Whether the last message of the server has ended a statement, so that none is running.
    is_at_rest: bool,
    /// Whether the server has reported that `client_encoding` is UTF-8.
    is_utf8: bool,
    /// Whether the server has reported that it is a replica.
    is_on_replica: bool,
    /// Whether a query has been answered with the tag of COMMIT.
    has_committed: bool,
}

impl Session {
    /// A session that has not logged in.
    pub fn new(connection: WebConnection, memory: Memory) -> Session {
        Session {
            connection,
            input: BytesMut::new(),
            output: Bytes::new(),
            memory,
            input_bytes: 0,
            is_logged_in: false,
            is_at_rest: false,
            is_utf8: false,
            is_on_replica: false,
            has_committed: false,
        }
    }

    /// Sends the start-up packet with the password, and waits until the server is ready.
    pub async fn log_in(&mut self, messages: Bytes) -> Result<(), Failure> {
        self.send(messages);
        if !matches!(self.receive().await?, Message::AuthenticationCleartextPassword) {
            return Err(unexpected());
        }
        self.ready().await?;
        self.is_logged_in = true;
        Ok(())
    }

    /// Whether the session runs on a replica. A gateway never moves it to a primary.
    pub fn is_on_replica(&self) -> bool {
        self.is_on_replica
    }

    /// Whether a query has committed a transaction block.
    pub fn has_committed(&self) -> bool {
        self.has_committed
    }

    /// Runs a query, and adds its result to the answer. An implicit transaction stays open until [`Session::sync`].
    pub async fn execute(&mut self, query: Query, answer: &mut Answer) -> Result<(), Failure> {
        // An earlier query of the batch or a login trigger has changed the encoding. The server would misread this query.
        if !self.is_utf8 {
            return Err(SqlError::unsupported("a client_encoding other than UTF8 over HTTP").into());
        }
        self.send(query.messages);
        loop {
            match self.receive().await? {
                Message::ParseComplete | Message::BindComplete => {}
                Message::RowDescription(description) => answer.begin_result(Some(&description))?,
                Message::NoData => answer.begin_result(None)?,
                Message::DataRow(row) => process(row.buffer().len(), || answer.row(&row))?,
                Message::CommandComplete(complete) => {
                    let tag = complete.tag()?;
                    self.has_committed |= tag == "COMMIT";
                    return Ok(answer.end_result(Some(tag))?);
                }
                Message::EmptyQueryResponse => return Ok(answer.end_result(None)?),
                Message::CopyInResponse(_) | Message::CopyOutResponse(_) => {
                    let error = SqlError::unsupported("COPY with STDIN or STDOUT over HTTP");
                    return Err(error.with_hint("Connect by WebSocket.").into());
                }
                _ => return Err(unexpected()),
            }
        }
    }

    /// Commits an implicit transaction, and waits until the commit is durable.
    pub async fn sync(&mut self) -> Result<Status, Failure> {
        self.send(Bytes::from_static(SYNC));
        self.ready().await
    }

    /// Runs a statement that returns no rows.
    pub async fn command(&mut self, statement: &str) -> Result<Status, Failure> {
        let mut message = BytesMut::new();
        frontend::query(statement, &mut message)?;
        self.send(message.freeze());
        self.ready().await
    }

    /// Ends the session, which rolls back an open transaction. It waits for that end, so that the caller's next request meets neither
    /// the locks of this session nor its share of a connection limit.
    pub async fn close(self) {
        let WebConnection { mut stream, interest, ended } = self.connection;
        // A gateway whose client vanishes does not wait for its compute. After Terminate it does, but it cancels no statement then.
        let terminates = self.is_logged_in && self.is_at_rest && self.output.is_empty();
        let closing = async move {
            if terminates && stream.write_all(TERMINATE).await.is_ok() {
                // An error also means that the session has ended.
                let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
            }
            drop(stream);
            drop(interest);
            ended.await
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }

    /// Queues messages. They are written during the wait for their answer.
    fn send(&mut self, messages: Bytes) {
        self.is_at_rest = false;
        // The server can answer an Execute before the Flush behind it has been written.
        self.output = if self.output.is_empty() { messages } else { [&self.output[..], &messages].concat().into() };
    }

    /// Waits for the end of a request.
    pub async fn ready(&mut self) -> Result<Status, Failure> {
        loop {
            match self.receive().await? {
                Message::AuthenticationOk | Message::BackendKeyData(_) | Message::CommandComplete(_) => {}
                Message::ReadyForQuery(ready) if ready.status() == b'I' => return Ok(Status::Idle),
                Message::ReadyForQuery(ready) if ready.status() == b'T' => return Ok(Status::InBlock),
                _ => return Err(unexpected()),
            }
        }
    }

    /// Returns the next message that answers a request. An ErrorResponse becomes the error.
    async fn receive(&mut self) -> Result<Message, Failure> {
        loop {
            self.buffer_message().await?;
            let message = Message::parse(&mut self.input)?.expect("a whole message is buffered");
            self.is_at_rest = matches!(message, Message::ErrorResponse(_) | Message::ReadyForQuery(_));
            match message {
                Message::ErrorResponse(response) => return Err(Failure::of_session(&response)?),
                Message::ParameterStatus(status) if status.name()? == "client_encoding" => {
                    self.is_utf8 = status.value()? == "UTF8"
                }
                Message::ParameterStatus(status) if status.name()? == "in_hot_standby" => {
                    self.is_on_replica = status.value()? == "on"
                }
                // An answer has no place for these.
                Message::ParameterStatus(_) | Message::NoticeResponse(_) | Message::NotificationResponse(_) => {}
                message => return Ok(message),
            }
        }
    }

    async fn buffer_message(&mut self) -> Result<(), Failure> {
        loop {
            let wanted_bytes = 1 + Header::parse(&self.input)?.map_or(4, |header| header.len() as usize);
            if wanted_bytes <= self.input.len() {
                return Ok(());
            }
            if wanted_bytes > limits::ANSWER_BYTES {
                return Err(answer::too_large());
            }
            if self.input.capacity() < wanted_bytes {
                let room_bytes = wanted_bytes.max(limits::READ_BYTES);
                let kept_bytes = room_bytes.saturating_sub(self.input_bytes);
                self.memory.allocate(room_bytes, kept_bytes, || self.input.reserve(room_bytes))?;
                self.input_bytes += kept_bytes;
            }
            if self.exchange().await? == 0 {
                return Err(self.lost().into());
            }
        }
    }

    /// Writes output until some input has been read, and returns the size of that input. Writing all output first could deadlock, because
    /// the server may report a long error before it has read the rest.
    async fn exchange(&mut self) -> std::io::Result<usize> {
        let stream = &mut self.connection.stream;
        poll_fn(|task| {
            while !self.output.is_empty()
                && let Poll::Ready(written) = Pin::new(&mut *stream).poll_write(task, &self.output)
            {
                match written {
                    Ok(bytes) if bytes < self.output.len() => self.output.advance(bytes),
                    // After a failed write the session has ended, and the input tells why.
                    Ok(_) | Err(_) => self.output = Bytes::new(),
                }
            }
            pin!(stream.read_buf(&mut self.input)).poll(task)
        })
        .await
    }

    /// The error for a session that has ended without giving a reason, as a gateway's does if its compute fails within a large row.
    fn lost(&self) -> SqlError {
        if self.is_logged_in {
            SqlError::new(
                SqlState::TRANSACTION_RESOLUTION_UNKNOWN,
                "the session was lost, and it is not known whether it has committed",
            )
        } else {
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the server closed the session during the login")
        }
    }
}

fn unexpected() -> Failure {
    violation("unexpected message from the session").into()
}
