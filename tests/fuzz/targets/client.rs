//! The PostgreSQL client of subscriptions: its connection strings, and the answers of a hostile server.

use alluvium_base::error::Result;
use alluvium_protocol::client::ConnectionString;
use alluvium_protocol::client::testing::{connect, framed};

use super::{SEPARATOR, accepted, client_text, header_and_body};

/// The header names a call. The body is a connection string, or a server's messages without their lengths; for `raw`, with them.
pub fn client(input: &[u8]) -> bool {
    match header_and_body(input) {
        Some(("string", body)) => client_text(body).is_some_and(connection_string),
        Some(("raw", body)) => converse("query", body.to_vec()).is_ok(),
        Some((call, body)) => converse(call, body.split(|byte| *byte == SEPARATOR).flat_map(framed).collect()).is_ok(),
        None => false,
    }
}

fn connection_string(text: &str) -> bool {
    let Some(parsed) = accepted(ConnectionString::parse(text)) else { return false };
    accepted(parsed.check());
    assert!(ConnectionString::parse(&parsed.reveal()) == Ok(parsed), "changed by printing: {text}");
    true
}

fn converse(call: &str, answers: Vec<u8>) -> Result<()> {
    let mut client = connect("password=secret", answers)?;
    match call {
        "copy" => {
            client.begin_copy_out("")?;
            while client.read_copy()?.is_some() {}
            Ok(())
        }
        "stream" => {
            client.begin_stream("")?;
            client.poll_stream(std::time::Duration::MAX).map(drop)
        }
        _ => client.query("").map(drop),
    }
}
