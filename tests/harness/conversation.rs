//! A protocol client over any blocking stream. It pipelines as it is told to, and never reconnects or retries.
//!
//! The simulator includes this file too.

use std::io::{Read, Write};

use bytes::Buf;

/// The message Sync.
pub const SYNC: &[u8] = b"S\0\0\0\x04";
/// The message Flush.
pub const FLUSH: &[u8] = b"H\0\0\0\x04";

/// The messages that answer one request.
#[derive(Debug, Default)]
pub struct Reply {
    /// The type of each message, without notices and reports of parameters.
    pub kinds: String,
    /// The values of each row, with `|` between them.
    pub rows: Vec<String>,
    /// The last command tag.
    pub tag: String,
    /// The fields of the error, with `|` between them.
    pub error: Option<String>,
    /// Whether the connection has ended.
    pub is_closed: bool,
}

impl Reply {
    /// Returns the SQLSTATE of the error.
    pub fn state(&self) -> Option<&str> {
        self.error.as_ref()?.split('|').find_map(|field| field.strip_prefix('C'))
    }
}

/// A connection whose start-up packet has been sent.
pub struct Conversation<S> {
    pub stream: S,
    /// The status of the last ReadyForQuery.
    pub status: u8,
}

impl<S: Read + Write> Conversation<S> {
    /// Waits for the end of a login that needs no password.
    pub fn begin(stream: S) -> Self {
        let mut conversation = Conversation { stream, status: b'I' };
        let reply = conversation.reply();
        assert!(reply.error.is_none() && !reply.is_closed, "the login has failed: {reply:?}");
        conversation
    }

    /// Sends messages in one write. The next reply shows whether the connection has ended.
    pub fn send(&mut self, messages: &[u8]) {
        _ = self.stream.write_all(messages);
    }

    /// Reads up to the next ReadyForQuery.
    pub fn reply(&mut self) -> Reply {
        self.read_until(b"Z")
    }

    /// Reads up to the next message that has one of these types.
    pub fn read_until(&mut self, last_kinds: &[u8]) -> Reply {
        let mut reply = Reply::default();
        while let Some((kind, body)) = self.read() {
            match kind {
                b'N' | b'S' if !last_kinds.contains(&kind) => continue,
                b'D' => reply.rows.push(row(&body)),
                b'C' => reply.tag = String::from_utf8_lossy(&body).replace('\0', ""),
                b'E' => reply.error = Some(String::from_utf8_lossy(&body).replace('\0', "|")),
                b'Z' => self.status = body[0],
                _ => {}
            }
            reply.kinds.push(kind.into());
            if last_kinds.contains(&kind) {
                return reply;
            }
        }
        Reply { is_closed: true, ..reply }
    }

    /// Runs a query string.
    pub fn run(&mut self, sql: &str) -> Reply {
        self.send(&query(sql));
        self.reply()
    }

    /// Runs a query string that must succeed, and returns its rows as `psql -At` prints them.
    #[track_caller]
    pub fn text(&mut self, sql: &str) -> String {
        let reply = self.run(sql);
        assert!(reply.error.is_none() && !reply.is_closed, "{sql:.200}: {reply:?}");
        reply.rows.join("\n")
    }

    fn read(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.read_exact(&mut head)?;
        let mut body = vec![0; (&head[1..]).get_u32() as usize - 4];
        self.read_exact(&mut body)?;
        Some((head[0], body))
    }

    fn read_exact(&mut self, buffer: &mut [u8]) -> Option<()> {
        let outcome = self.stream.read_exact(buffer).map_err(|error| error.kind());
        assert_ne!(outcome, Err(std::io::ErrorKind::WouldBlock), "the server neither answers nor closes");
        outcome.ok()
    }
}

/// Encodes a message.
pub fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

/// Encodes Query.
pub fn query(sql: &str) -> Vec<u8> {
    frame(b'Q', format!("{sql}\0").as_bytes())
}

/// Encodes Parse, without types of parameters.
pub fn parse(name: &str, sql: &str) -> Vec<u8> {
    frame(b'P', format!("{name}\0{sql}\0\0\0").as_bytes())
}

/// Encodes Bind and Execute for the unnamed portal.
pub fn execute(name: &str, parameters: &[&str]) -> Vec<u8> {
    let mut body = format!("\0{name}\0\0\0").into_bytes();
    body.extend((parameters.len() as u16).to_be_bytes());
    for parameter in parameters {
        body.extend((parameter.len() as u32).to_be_bytes());
        body.extend(parameter.bytes());
    }
    body.extend([0, 0]);
    [frame(b'B', &body), frame(b'E', &[0; 5])].concat()
}

/// Returns the values of a DataRow, with `|` between them and `NULL` for NULL.
pub fn row(mut body: &[u8]) -> String {
    let values = (0..body.get_u16()).map(|_| match usize::try_from(body.get_i32()) {
        Ok(length) => String::from_utf8_lossy(&body.copy_to_bytes(length)).into_owned(),
        Err(_) => "NULL".to_owned(),
    });
    values.collect::<Vec<_>>().join("|")
}
