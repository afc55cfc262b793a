//! The translation of a request's JSON into messages of the extended protocol.
//!
//! No tree of JSON values is built, because millions of empty parameters would then take many times the size of the request. Lists are
//! counted as they are read, and parameters go straight into the form that they have in a Bind message.

use std::fmt;

use alluvium_base::error::SqlError;
use bytes::{BufMut, Bytes};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::failure::violation;
use crate::limits;

/// The content of a request.
pub enum Queries {
    /// `{"query": …, "params": […]}`.
    Single(Query),
    /// `{"queries": […]}`, whose elements have the form of a single query.
    Batch(Vec<Query>),
}

/// A statement with its parameters.
#[derive(Clone)]
pub struct Query {
    /// The messages Parse, Bind, Describe, Execute and Flush. There is no Sync, so they commit no implicit transaction.
    pub messages: Bytes,
}

impl Queries {
    /// Decodes a body that is within the limit on a request. Fails with 08P01 if it is malformed, or has too many queries or parameters.
    pub fn decode(body: &[u8]) -> Result<Queries, SqlError> {
        assert!(body.len() <= limits::REQUEST_BYTES, "a body of {} bytes", body.len());
        match serde_json::from_slice(body).map_err(|error| violation(format!("invalid request: {error}")))? {
            Body { query: Some(query), params, queries: None } => {
                Statement { query, params }.encode().map(Queries::Single)
            }
            Body { query: None, params: None, queries: Some(Statements(statements)) } => {
                statements.into_iter().map(Statement::encode).collect::<Result<_, _>>().map(Queries::Batch)
            }
            _ => Err(violation("invalid request: expected either \"query\" or \"queries\"")),
        }
    }
}

#[derive(Deserialize)]
struct Body {
    query: Option<String>,
    params: Option<Parameters>,
    queries: Option<Statements>,
}

#[derive(Deserialize)]
struct Statement {
    query: String,
    params: Option<Parameters>,
}

impl Statement {
    fn encode(self) -> Result<Query, SqlError> {
        const UNNAMED: &[u8] = b"\0";
        // An empty list of types lets the server infer them, and an empty list of formats means text.
        const EMPTY_LIST: &[u8] = &[0; 2];
        const ALL_ROWS: &[u8] = &[0; 4];
        if self.query.contains('\0') {
            return Err(violation("invalid request: a query contains a zero byte"));
        }
        let Parameters { count, values } = self.params.unwrap_or_default();
        let mut messages = Vec::with_capacity(self.query.len() + values.len() + 64);
        let mut append = |message_type: u8, parts: &[&[u8]]| {
            messages.put_u8(message_type);
            messages.put_i32(length(4 + parts.iter().map(|part| part.len()).sum::<usize>()));
            parts.iter().for_each(|part| messages.put_slice(part));
        };
        append(b'P', &[UNNAMED, self.query.as_bytes(), b"\0", EMPTY_LIST]);
        append(b'B', &[UNNAMED, UNNAMED, EMPTY_LIST, &count.to_be_bytes(), &values, EMPTY_LIST]);
        append(b'D', &[b"P", UNNAMED]);
        append(b'E', &[UNNAMED, ALL_ROWS]);
        append(b'H', &[]);
        Ok(Query { messages: messages.into() })
    }
}

fn length(bytes: usize) -> i32 {
    i32::try_from(bytes).expect("a request is far smaller than 2 GiB")
}

/// The parameters of one statement.
#[derive(Default)]
struct Parameters {
    count: u16,
    /// Each value after its length, which is -1 for NULL.
    values: Vec<u8>,
}

impl<'de> Deserialize<'de> for Parameters {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_seq(Parameters::default())
    }
}

impl<'de> Visitor<'de> for Parameters {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an array of strings and nulls")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(value) = list.next_element::<Option<String>>()? {
            let too_many = || A::Error::custom(format_args!("a query has more than {} parameters", u16::MAX));
            self.count = self.count.checked_add(1).ok_or_else(too_many)?;
            self.values.put_i32(value.as_ref().map_or(-1, |text| length(text.len())));
            self.values.put_slice(value.unwrap_or_default().as_bytes());
        }
        Ok(self)
    }
}

/// The statements of a batch.
struct Statements(Vec<Statement>);

impl<'de> Deserialize<'de> for Statements {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_seq(Statements(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Statements {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an array of queries")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(statement) = list.next_element()? {
            if self.0.len() == limits::QUERIES {
                return Err(A::Error::custom(format_args!("a batch has more than {} queries", limits::QUERIES)));
            }
            self.0.push(statement);
        }
        Ok(self)
    }
}
