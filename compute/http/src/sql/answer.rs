//! [`Answer`]: the JSON of a successful request, written as the session's messages arrive.
//!
//! ```text
//! {"fields":[{"name":"id","dataTypeID":23,…}],"rows":[["1"],[null]],"command":"SELECT","rowCount":2}
//! ```

use std::io::{self, Write};

use bytes::Bytes;
use fallible_iterator::FallibleIterator;
use http::StatusCode;
use postgres_protocol::message::backend::{DataRowBody, RowDescriptionBody};
use serde::Serialize;

use crate::failure::Failure;
use crate::limits::ANSWER_BYTES;
use crate::memory::Memory;

/// The end of the answer to a batch.
const BATCH_END: &[u8] = b"]}";

/// An answer in memory. A write beyond its limit or beyond the memory limit fails with an error that wraps a [`Failure`].
pub struct Answer {
    json: Vec<u8>,
    /// The part of the limit that is kept for the end of a batch. That end must fit, because the last query may have committed.
    withheld_bytes: usize,
    /// The account, which stays open until the answer has been sent.
    memory: Memory,
}

/// The description of a column.
#[derive(Serialize)]
struct Field<'a> {
    name: &'a str,
    #[serde(rename = "tableID")]
    table: u32,
    #[serde(rename = "columnID")]
    column: i16,
    #[serde(rename = "dataTypeID")]
    data_type: u32,
    #[serde(rename = "dataTypeSize")]
    size: i16,
    #[serde(rename = "dataTypeModifier")]
    modifier: i32,
    format: &'static str,
}

/// The error for an answer beyond its limit.
pub fn too_large() -> Failure {
    Failure::too_large(StatusCode::INSUFFICIENT_STORAGE, "answer", ANSWER_BYTES)
}

impl Answer {
    /// An empty answer.
    pub fn new(memory: Memory) -> Answer {
        Answer { json: Vec::new(), withheld_bytes: 0, memory }
    }

    /// Discards the result of a single query.
    pub fn clear(&mut self) {
        self.json.clear();
    }

    /// Begins the list of a batch's results.
    pub fn begin_batch(&mut self) -> io::Result<()> {
        self.withheld_bytes = BATCH_END.len();
        self.write_all(br#"{"results":["#)
    }

    /// Ends the list of a batch's results.
    pub fn end_batch(&mut self) -> io::Result<()> {
        self.withheld_bytes = 0;
        self.write_all(BATCH_END)
    }

    /// Begins the result of a query. A statement that returns no rows has no description.
    pub fn begin_result(&mut self, description: Option<&RowDescriptionBody>) -> io::Result<()> {
        self.separate()?;
        self.write_all(br#"{"fields":["#)?;
        for field in description.into_iter().flat_map(|description| description.fields().iterator()) {
            let field = field?;
            self.separate()?;
            self.value(&Field {
                name: field.name(),
                table: field.table_oid(),
                column: field.column_id(),
                data_type: field.type_oid(),
                size: field.type_size(),
                modifier: field.type_modifier(),
                format: "text",
            })?;
        }
        self.write_all(br#"],"rows":["#)
    }

    /// Adds a row to the current result.
    pub fn row(&mut self, row: &DataRowBody) -> io::Result<()> {
        self.separate()?;
        self.write_all(b"[")?;
        for range in row.ranges().iterator() {
            let text = range?.map(|range| std::str::from_utf8(&row.buffer()[range]));
            self.separate()?;
            self.value(&text.transpose().map_err(io::Error::other)?)?;
        }
        self.write_all(b"]")
    }

    /// Ends a result with its command tag, which an empty query lacks. As in node-postgres, the command is the tag's first word.
    pub fn end_result(&mut self, tag: Option<&str>) -> io::Result<()> {
        let mut words = tag.into_iter().flat_map(|tag| tag.split(' '));
        self.write_all(br#"],"command":"#)?;
        self.value(&words.next())?;
        self.write_all(br#","rowCount":"#)?;
        self.value(&words.next_back().and_then(|count| count.parse::<u64>().ok()))?;
        self.write_all(b"}")
    }

    /// The body of the response. It counts against the memory limit until it is dropped.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }

    /// Writes the comma before an element of a list, unless that element is the first.
    fn separate(&mut self) -> io::Result<()> {
        if matches!(self.json.last(), None | Some(b'[')) { Ok(()) } else { self.write_all(b",") }
    }

    fn value(&mut self, value: &impl Serialize) -> io::Result<()> {
        Ok(serde_json::to_writer(self, value)?)
    }
}

impl Write for Answer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.json.len() + bytes.len() + self.withheld_bytes > ANSWER_BYTES {
            return Err(io::Error::other(too_large()));
        }
        self.memory.append(&mut self.json, bytes).map_err(|error| io::Error::other(Failure::from(error)))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}
